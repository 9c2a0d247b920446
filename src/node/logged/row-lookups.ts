/**
 * The control request `look-up`, with which an origin fetches the rows for its wide reads (`origin/shared-reads.ts`) from a group's
 * leader, if it has no replica that can serve them.
 *
 *   request: change count | for each key: u8 flags | text row key
 *   reply:   change count | for each key: u8 status | blob row, if it was found
 *   change count: u16 member | u32 boot id | u48 count
 *
 * The request repeats the change count of an earlier reply, and the status says whether the key's slot has changed since.
 */

import { ByteReader, type ByteWriter, transientWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Member } from '../../log/messages.ts';
import { isRowKey, type RowKey, rowKeySlot } from '../../rows/key.ts';
import { ROW_HEADER_BYTES, type Row } from '../../rows/row.ts';
import { readRowReply } from '../execution/remote/call-codec.ts';
import { committedHeaderOf, committedRowOf } from './committed-rows.ts';
import type { LoggedLane } from './dependencies.ts';
import type { Environment } from './environment.ts';
import { type LoanKey, loanKeyOf } from './loan-key.ts';
import type { GroupReplica } from './replica/group-replica.ts';

/** The size at which the leader stops adding rows to a reply. It reports the remaining keys as unknown, and the origin reads them singly. */
const replyBytesMax = 1024 * 1024;

const flag = { headerOnly: 1, siteLane: 2 } as const;
const status = { known: 1, found: 2, unchanged: 4 } as const;

/** A moment in a leader's history of changes: its `SlotChanges.count`. Each process counts for itself, so the count names its process. */
export interface ChangeCount {
  readonly member: Member;
  readonly bootId: number;
  readonly count: number;
}

/** The change count of a first request. It names no member, so no leader reports a key as unchanged since then. */
export const CHANGES_NONE: ChangeCount = { member: 0xffff, bootId: 0, count: 0 };

export interface LookupReply {
  readonly changes: ChangeCount;
  /** For each key, its row, null if it has none, or undefined if the leader could not read it at once (`committedRowOf`). */
  readonly rows: readonly (Row | null | undefined)[];
  /** For each row, whether it is unchanged since the change count of the request. */
  readonly areUnchanged: readonly boolean[];
}

export function writeChangeCount(writer: ByteWriter, { member, bootId, count }: ChangeCount): void {
  writer.u16(member);
  writer.u32(bootId);
  writer.u48(count);
}

function readChangeCount(reader: ByteReader): ChangeCount {
  return { member: reader.u16(), bootId: reader.u32(), count: reader.u48() };
}

export function writeLookup(
  writer: ByteWriter,
  { scope }: LoggedLane,
  rowKey: RowKey,
  isHeaderEnough: boolean,
): void {
  writer.u8((isHeaderEnough ? flag.headerOnly : 0) | (scope === 'site' ? flag.siteLane : 0));
  writer.text(rowKey);
}

/** Returns undefined if the reply is malformed. */
export function decodeLookupReply(reply: Uint8Array, count: number): LookupReply | undefined {
  const reader = new ByteReader(reply);
  const rows: (Row | null | undefined)[] = new Array(count);
  const areUnchanged: boolean[] = new Array(count);
  try {
    const changes = readChangeCount(reader);
    for (let at = 0; at < count; at++) {
      const bits = reader.u8();
      if ((bits & status.known) !== 0) rows[at] = (bits & status.found) === 0 ? null : readRowReply(reader);
      areUnchanged[at] = (bits & status.unchanged) !== 0;
    }
    return { changes, rows, areUnchanged };
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return undefined;
  }
}

/**
 * Answers the request at a leader, from its committed rows. The reply is sent only once the leader's ballot is confirmed, so
 * the rows were the latest when they were read.
 * @param onRead called for each key whose value is read, so that the read counts as the owner's demand for that partition
 * @throws CodedError `protocol`
 */
export function lookUpRows(
  environment: Environment,
  replica: GroupReplica,
  request: Uint8Array,
  onRead: (loanKey: LoanKey) => void,
): Uint8Array {
  const writer = transientWriter(4096);
  const { replica: rows, links } = environment.context;
  const reader = new ByteReader(request);
  const changes = readChangeCount(reader);
  const isOwnCount = changes.member === replica.self && changes.bootId === links.bootId;
  writeChangeCount(writer, { member: replica.self, bootId: links.bootId, count: rows.changes.count });
  const allFlags: number[] = [];
  const rowKeys: RowKey[] = [];
  while (reader.remaining > 0) {
    allFlags.push(reader.u8());
    rowKeys.push(reader.text());
  }
  rows.preload(rowKeys);
  for (let at = 0; at < rowKeys.length; at++) {
    const flags = allFlags[at]!;
    const rowKey = rowKeys[at]!;
    if (!isRowKey(rowKey)) throw new CodedError('protocol', 'none', 'a lookup of an invalid row key');
    const lane = environment.lane((flags & flag.siteLane) === 0 ? 'cluster' : 'site');
    const isHeaderEnough = (flags & flag.headerOnly) !== 0;
    const read = isHeaderEnough ? committedHeaderOf : committedRowOf;
    const row = writer.length < replyBytesMax ? read(lane, replica, rowKey) : undefined;
    if (row === undefined) {
      writer.u8(0);
      continue;
    }
    const slot = rowKeySlot(rowKey);
    const isUnchanged = isOwnCount && rows.changes.isUnchangedSince(slot, changes.count);
    writer.u8(status.known | (row === null ? 0 : status.found) | (isUnchanged ? status.unchanged : 0));
    if (row !== null) writer.blob(isHeaderEnough ? row.subarray(0, ROW_HEADER_BYTES) : row);
    if (!isHeaderEnough) onRead(loanKeyOf(lane, slot));
  }
  return writer.view();
}
