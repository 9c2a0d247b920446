/**
 * A multi-value register (a CRDT) for cluster metadata in the policy document that must not lose concurrent
 * changes.
 *
 * Policies are last-write-wins. That is wrong for a user's permissions: a slightly later grant on the other
 * side of a network partition would undo a revocation. So a register keeps all concurrent versions, and the
 * reader combines them. A write replaces the versions that it has observed.
 *
 * A version is identified by its HLC time and node. The register also keeps a version vector: the latest
 * version it has ever held from each node. That shows whether a version missing from another copy is new to
 * that copy or was replaced there.
 *
 * ```
 * u16 count, then per writing node:    text node, u48 time, u16 logical of its latest version
 * u16 count, then per current version: text node, u48 time, u16 logical, blob
 * ```
 */

import { ByteReader, type ByteString, ByteWriter } from '../base/bytes.ts';

/** When and on which node a version was written. */
export interface NoteStamp {
  readonly time: number;
  readonly logical: number;
  readonly node: ByteString;
}

interface Version extends NoteStamp {
  readonly content: Uint8Array;
}

interface Joined {
  readonly last: ReadonlyMap<ByteString, NoteStamp>;
  /** Oldest first. */
  readonly versions: readonly Version[];
}

const EMPTY: Joined = { last: new Map(), versions: [] };

function compareStamps(a: NoteStamp, b: NoteStamp): number {
  return a.time - b.time || a.logical - b.logical || (a.node < b.node ? -1 : a.node > b.node ? 1 : 0);
}

function readStamp(reader: ByteReader): NoteStamp {
  return { node: reader.text(), time: reader.u48(), logical: reader.u16() };
}

function writeStamp(writer: ByteWriter, { node, time, logical }: NoteStamp): void {
  writer.text(node);
  writer.u48(time);
  writer.u16(logical);
}

/** @throws CodedError `protocol` */
function decode(note: Uint8Array | undefined): Joined {
  if (note === undefined) return EMPTY;
  const reader = new ByteReader(note);
  const last = new Map<ByteString, NoteStamp>();
  for (let left = reader.u16(); left > 0; left--) {
    const stamp = readStamp(reader);
    last.set(stamp.node, stamp);
  }
  const versions: Version[] = [];
  for (let left = reader.u16(); left > 0; left--) {
    versions.push({ ...readStamp(reader), content: reader.blob().slice() });
  }
  return { last, versions };
}

/** The encoding is canonical: equal registers yield equal bytes. */
function encode({ last, versions }: Joined): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u16(last.size);
  for (const stamp of [...last.values()].sort((a, b) => (a.node < b.node ? -1 : 1)))
    writeStamp(writer, stamp);
  writer.u16(versions.length);
  for (const version of [...versions].sort(compareStamps)) {
    writeStamp(writer, version);
    writer.blob(version.content);
  }
  return writer.take();
}

/**
 * Returns the current versions, oldest first.
 * @throws CodedError `protocol`
 */
export function versionsOf(note: Uint8Array | undefined): readonly Uint8Array[] {
  return decode(note).versions.map(({ content }) => content);
}

/**
 * Returns the register with all current versions replaced by `content`. The timestamp must exceed all earlier
 * ones of its node.
 */
export function replacedNote(
  note: Uint8Array | undefined,
  content: Uint8Array,
  { time, logical, node }: NoteStamp,
): Uint8Array {
  const stamp = { time, logical, node };
  const last = new Map(decode(note).last);
  last.set(node, stamp);
  return encode({ last, versions: [{ ...stamp, content }] });
}

/** Merges two copies into their least upper bound. Commutative, associative and idempotent. */
export function joinedNote(a: Uint8Array, b: Uint8Array): Uint8Array {
  const [one, two] = [decode(a), decode(b)];
  const last = new Map(one.last);
  for (const [node, stamp] of two.last) {
    const known = last.get(node);
    if (known === undefined || compareStamps(stamp, known) > 0) last.set(node, stamp);
  }
  return encode({ last, versions: [...standing(one, two), ...standing(two, one, true)] });
}

/**
 * Returns the versions of `one` that `two` also holds or has never seen.
 * @param excludeShared omit the versions that both hold
 */
function standing(one: Joined, two: Joined, isOnlyOwn = false): readonly Version[] {
  return one.versions.filter((version) => {
    const known = two.last.get(version.node);
    if (known === undefined || compareStamps(version, known) > 0) return true;
    return !isOnlyOwn && two.versions.some((other) => compareStamps(other, version) === 0);
  });
}
