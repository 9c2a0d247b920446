/**
 * The gossip encoding, carried in every PING and PONG. The sender's entry comes first, then a bounded number
 * of other entries, so the message size does not depend on the cluster size.
 *
 * A member is identified by its index in the sorted list of ids if both sides have the same list hash, and by
 * its full id otherwise:
 *
 *   message = u8 form (2: ids, 3: indexes) · u32 hash of the sender's list · own entry
 *             · u8 count · count × (member, entry)
 *   member  = u16 index | u8 length, chars
 *   entry   = u8 status and flags · u48 incarnation · u32 counter · u32 epoch · u32 settled epoch
 *             · u48 hintsClosedUpTo · u48 rebuildingSince (only if flagged)
 */

import { type ByteReader, type ByteWriter, byteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { murmur3 } from '../base/murmur3.ts';
import { type GossipEntry, type GossipStatus, INCARNATION_MAX } from './entry.ts';

const formNamed = 2;
const formNumbered = 3;

/** The low bits of the first byte. The bits above the flags are reserved. */
const statusMask = 0b11;
const flagRebuilding = 0b100;
const flagRoom = 0b1000;

/** The sorted member ids. A member's number is its index. */
export class MemberIndex {
  readonly ids: readonly string[];
  readonly hash: number;
  readonly #numbers: ReadonlyMap<string, number>;

  /** @param ids every member once, in any order; at most 65,536. */
  constructor(ids: readonly string[]) {
    this.ids = [...ids].sort();
    this.hash = murmur3(this.ids.join('\n'));
    this.#numbers = new Map(this.ids.map((id, number) => [id, number]));
  }

  numberOf(id: string): number | undefined {
    return this.#numbers.get(id);
  }
}

export function writeGossipHeader(writer: ByteWriter, index: MemberIndex, numbered: boolean): void {
  writer.u8(numbered ? formNumbered : formNamed);
  writer.u32(index.hash);
}

export function writeMember(writer: ByteWriter, index: MemberIndex, numbered: boolean, member: number): void {
  if (numbered) {
    writer.u16(member);
    return;
  }
  const id = index.ids[member]!;
  writer.u8(id.length);
  writer.rawText(id);
}

export function writeEntry(writer: ByteWriter, entry: GossipEntry): void {
  const isRebuilding = entry.rebuildingSince > 0;
  writer.u8(entry.status | (isRebuilding ? flagRebuilding : 0) | (entry.hasRoom ? flagRoom : 0));
  writer.u48(entry.incarnation);
  writer.u32(entry.counter);
  writer.u32(entry.epoch);
  writer.u32(entry.settledEpoch);
  writer.u48(entry.hintsClosedUpTo);
  if (isRebuilding) writer.u48(entry.rebuildingSince);
}

/**
 * Reads a message's header into `header`.
 *
 * @throws CodedError `protocol` for an unknown form
 */
export function readGossipHeader(reader: ByteReader, index: MemberIndex, header: GossipHeader): void {
  const form = reader.u8();
  header.hash = reader.u32();
  header.numbered = form === formNumbered;
  if (form !== formNumbered && form !== formNamed) throw invalidGossip(`form ${form}`);
  header.isForeign = header.numbered && header.hash !== index.hash;
}

export class GossipHeader {
  hash = 0;
  numbered = false;
  /** True if the message is indexed by a different member list: one side has changed epoch meanwhile. */
  isForeign = false;
}

/**
 * Reads the member of the next entry. Returns its number, or -1 if it is not in the local list.
 *
 * @throws CodedError `protocol` for an index out of range
 */
export function readMember(reader: ByteReader, index: MemberIndex, numbered: boolean): number {
  if (numbered) {
    const member = reader.u16();
    if (member >= index.ids.length) throw invalidGossip(`member ${member} of ${index.ids.length}`);
    return member;
  }
  const length = reader.u8();
  const chars = reader.raw(length);
  return index.numberOf(byteString(chars)) ?? -1;
}

/**
 * Reads an entry into `entry`.
 *
 * @throws CodedError `protocol` for an incarnation above `INCARNATION_MAX`
 */
export function readEntry(reader: ByteReader, entry: GossipEntry): void {
  const header = reader.u8();
  entry.status = (header & statusMask) as GossipStatus;
  entry.hasRoom = (header & flagRoom) !== 0;
  entry.incarnation = reader.u48();
  entry.counter = reader.u32();
  entry.epoch = reader.u32();
  entry.settledEpoch = reader.u32();
  entry.hintsClosedUpTo = reader.u48();
  entry.rebuildingSince = (header & flagRebuilding) === 0 ? 0 : reader.u48();
  if (entry.incarnation > INCARNATION_MAX) throw invalidGossip(`incarnation ${entry.incarnation}`);
}

function invalidGossip(problem: string): CodedError {
  return new CodedError('protocol', 'none', `malformed gossip: ${problem}`);
}
