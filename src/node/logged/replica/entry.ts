/**
 * The content of a log entry: what a leader has done in one event-loop iteration. A checkpoint has the same format.
 *
 *   u48 time | u16 logical | u32 count, changes | u32 count, receipts | rows up to the end
 *   change: blob JSON | blob rows
 *   row:    u8 flags | text key | blob row, or u32 length and u32 offset of a nested one | the base's timestamp, if flagged
 *
 * A row is *nested* if its bytes lie within the last row before it that is not. The change feed's rows contain large values in that way.
 */

import type { ByteString, ByteWriter } from '../../../base/bytes.ts';
import { ByteReader, byteString, bytesOf, transientWriter } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { HlcReading } from '../../../causality/hlc.ts';
import type { EntryDecoder } from '../../../log/codec.ts';
import type { Ballot, Entry, Position } from '../../../log/messages.ts';
import type { ValuePlace } from '../../../ports/storage.ts';
import type { FlushMark } from '../../../replica/flush-marks.ts';
import { LARGE_VALUE_BYTES_MIN } from '../../../rows/feed-rows.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { Row, Timestamp } from '../../../rows/row.ts';
import { rowLogical, rowTime, TIMESTAMP_BYTES, timestampLogical, timestampTime } from '../../../rows/row.ts';
import type { LoanKey } from '../loan-key.ts';
import { type Answered, readOpenNumbers, TIME_NONE, writeAnswered } from '../messages.ts';

export interface LoggedRow {
  readonly rowKey: RowKey;
  readonly row: Row;
  /** The timestamp of the version from which the leader derived this row. A replica that has exactly that version need not merge. */
  readonly base: Timestamp | undefined;
  /** True if the row was written in a site's lane. The leader relays such a row to the other sites once it is committed. */
  readonly isSiteRow: boolean;
}

/** Rows that this group must pass to the log of group `to`: its writes to a borrowed partition, or copies for a moving one. */
export interface Delivery {
  readonly type: 'send';
  readonly to: number;
  /** The index of the entry that logs this delivery. The rows must not be sent before that entry is committed. */
  readonly index: number;
  readonly epoch: number;
  readonly isCopy: boolean;
  readonly rows: readonly LoggedRow[];
}

/**
 * A change of the `GroupState`. Changes are stored as JSON, so their field names are part of the format.
 * - `epoch`, `acquire`: the group enters an epoch, and a group that it awaits has released its moving partitions.
 * - `lend`, `reclaim`: the loans of some partitions begin and end. The field `units` holds their loan keys.
 * - `send`, `delivered`: a delivery joins the queue of its recipient, and the recipient has confirmed the oldest `count`.
 * - `pause`, `resume`: the group stops and resumes executing requests, while the origin of a flush chooses its mark.
 * - `flush`: a flush mark rises.
 * - `feed`: the group follows another generation of the change feed.
 * - `forget`: the receipts of an origin that has gone silent are dropped.
 */
export type Change =
  | {
      readonly type: 'epoch';
      readonly epoch: number;
      readonly awaited: readonly number[];
      readonly hasSwitched: boolean;
    }
  | { readonly type: 'acquire'; readonly from: number }
  | { readonly type: 'lend'; readonly units: readonly LoanKey[]; readonly to: number; readonly epoch: number }
  | { readonly type: 'reclaim'; readonly units: readonly LoanKey[] }
  | Delivery
  | { readonly type: 'delivered'; readonly to: number; readonly count: number }
  | { readonly type: 'pause'; readonly id: number; readonly timeoutMs: number; readonly time: HlcReading }
  | { readonly type: 'resume'; readonly id: number }
  | FlushMark
  | { readonly type: 'feed'; readonly generation: number }
  /** The blocked clients of a leader that begins to transfer its leadership, for its successor (`leader/moving-waits.ts`). */
  | { readonly type: 'waits'; readonly keys: readonly LoggedWaits[] }
  | { readonly type: 'forget'; readonly origin: number };

/** A `MovingKey` in JSON. */
export type LoggedWaits = readonly [loanKey: LoanKey, key: ByteString, waits: readonly number[]];

/**
 * The results of one origin's requests in one entry, with the range of their request numbers. Only a new leader decodes them.
 * The fields of `Answered` tell the replicas which earlier receipts of that origin they may drop.
 */
export interface Receipts extends Answered {
  readonly origin: number;
  readonly lowest: number;
  readonly highest: number;
  readonly results: Uint8Array;
}

export interface EntryContent {
  /**
   * An upper bound on the timestamps of the rows in this and all earlier entries. A follower advances its clock to it, and so writes
   * later rows if it becomes the leader. The exception is a new leader's empty first entry, whose time is 0.
   */
  readonly time: HlcReading;
  readonly changes: readonly Change[];
  readonly receipts: readonly Receipts[];
  readonly rows: readonly LoggedRow[];
}

export const CONTENT_NONE: EntryContent = { time: TIME_NONE, changes: [], receipts: [], rows: [] };

export class GroupEntry implements Entry {
  readonly index: number;
  readonly ballot: Ballot;
  readonly isContinued: boolean;
  readonly payload: Uint8Array;
  /** The place at which the storage engine has written the entry's record, if rows refer to it. See `LogStore.addSources`. */
  place: ValuePlace | undefined = undefined;
  #content: EntryContent | undefined;

  constructor(
    { index, ballot }: Position,
    isContinued: boolean,
    payload: Uint8Array,
    content?: EntryContent,
  ) {
    this.index = index;
    this.ballot = ballot;
    this.isContinued = isContinued;
    this.payload = payload;
    this.#content = content;
  }

  get content(): EntryContent {
    this.#content ??= decodeContent(this.payload);
    return this.#content;
  }

  /** Drops the content of a continued entry whose leader was deposed before it had logged the rest (`Entry.isContinued`). */
  makeVoid(): void {
    this.#content = CONTENT_NONE;
  }
}

export const decodeEntry: EntryDecoder<GroupEntry> = (position, isContinued, payload) =>
  new GroupEntry(position, isContinued, payload);

/** The size of a row's flags, the length of its key and its own length. */
const rowHeaderBytes = 7;

const flags = { base: 1, siteRow: 2, nested: 4 } as const;

/** Returns the offset of a row in another one, or -1 if it is not a view of that one's bytes. */
export function offsetWithin(outer: Row | undefined, row: Row): number {
  if (outer === undefined || row.length < LARGE_VALUE_BYTES_MIN) return -1;
  const offset = row.byteOffset - outer.byteOffset;
  return offset > 0 && offset + row.length <= outer.length && row.buffer === outer.buffer ? offset : -1;
}

/** Calls `visit` with each row and the offset of its bytes in the encoding of the list, whose size it returns. */
function layOutRows(
  rows: readonly LoggedRow[],
  visit?: (rowKey: RowKey, row: Row, offset: number) => void,
): number {
  let [end, outerAt] = [0, 0];
  let outer: Row | undefined;
  for (const { rowKey, row, base } of rows) {
    end += rowHeaderBytes + rowKey.length;
    const offset = offsetWithin(outer, row);
    if (offset < 0) {
      outer = row;
      outerAt = end;
    }
    visit?.(rowKey, row, outerAt + Math.max(offset, 0));
    end += (offset < 0 ? row.length : 4) + (base?.length ?? 0);
  }
  return end;
}

export function bytesOfRows(rows: readonly LoggedRow[]): number {
  return layOutRows(rows);
}

/** Calls `visit` with each row of an entry whose payload holds its rows, and the row's offset in the payload. */
export function forEachRowOffset(
  { payload, content }: GroupEntry,
  visit: (rowKey: RowKey, row: Row, offset: number) => void,
): void {
  const start = payload.length - bytesOfRows(content.rows);
  layOutRows(content.rows, (rowKey, row, offset) => visit(rowKey, row, start + offset));
}

export function encodeContent({ time, changes, receipts, rows }: EntryContent): Uint8Array {
  let bytes = 16 + 128 * changes.length + bytesOfRows(rows);
  for (const { open, results } of receipts) bytes += 30 + 6 * open.length + results.length;
  const writer = transientWriter(bytes);
  writer.u48(time.time);
  writer.u16(time.logical);
  writer.u32(changes.length);
  for (const change of changes) {
    writer.blob(bytesOf(JSON.stringify({ ...change, rows: undefined })));
    const at = writer.blobBegin();
    if (change.type === 'send') writeRows(writer, change.rows);
    writer.blobEnd(at);
  }
  writer.u32(receipts.length);
  for (const each of receipts) {
    writer.u48(each.origin);
    writer.u48(each.lowest);
    writer.u48(each.highest);
    writeAnswered(writer, each);
    writer.blob(each.results);
  }
  writeRows(writer, rows);
  return writer.view();
}

export function decodeContent(payload: Uint8Array): EntryContent {
  const reader = new ByteReader(payload);
  const time = { time: reader.u48(), logical: reader.u16() };
  const changes: Change[] = [];
  for (let left = reader.u32(); left > 0; left--)
    changes.push({ ...parseObject<Change>(reader.blob()), rows: readRows(reader.blobReader()) } as Change);
  const receipts: Receipts[] = [];
  for (let left = reader.u32(); left > 0; left--) {
    receipts.push({
      origin: reader.u48(),
      lowest: reader.u48(),
      highest: reader.u48(),
      floor: reader.u48(),
      open: readOpenNumbers(reader),
      results: reader.blob(),
    });
  }
  return { time, changes, receipts, rows: readRows(reader) };
}

/** Parses JSON that a member has written. @throws CodedError `protocol` */
export function parseObject<T extends object>(bytes: Uint8Array): T {
  try {
    return { ...JSON.parse(byteString(bytes)) };
  } catch {
    throw new CodedError('protocol', 'none', 'a message of a group with malformed JSON');
  }
}

export function writeRows(writer: ByteWriter, rows: readonly LoggedRow[]): void {
  let outer: Row | undefined;
  for (const { rowKey, row, base, isSiteRow } of rows) {
    const offset = offsetWithin(outer, row);
    writer.u8(
      (base === undefined ? 0 : flags.base) |
        (isSiteRow ? flags.siteRow : 0) |
        (offset < 0 ? 0 : flags.nested),
    );
    writer.text(rowKey);
    writer.u32(row.length);
    if (offset < 0) {
      outer = row;
      writer.raw(row);
    } else writer.u32(offset);
    if (base !== undefined) writer.raw(base);
  }
}

/** @throws CodedError `protocol` */
export function readRows(reader: ByteReader): LoggedRow[] {
  const rows: LoggedRow[] = [];
  let outer: Row | undefined;
  while (reader.remaining > 0) {
    const own = reader.u8();
    const rowKey = reader.text();
    const length = reader.u32();
    const isNested = (own & flags.nested) !== 0;
    const row = isNested ? nestedRow(outer, reader.u32(), length) : reader.raw(length);
    if (!isNested) outer = row;
    const base = (own & flags.base) === 0 ? undefined : reader.raw(TIMESTAMP_BYTES);
    rows.push({ rowKey, row, base, isSiteRow: (own & flags.siteRow) !== 0 });
  }
  return rows;
}

function nestedRow(outer: Row | undefined, offset: number, length: number): Row {
  const row = outer?.subarray(offset, offset + length);
  if (row?.length === length && offsetWithin(outer, row) === offset) return row;
  throw new CodedError('protocol', 'none', 'a nested row lies outside the row before it');
}

export function timeOfRow(row: Row): HlcReading {
  return { time: rowTime(row), logical: rowLogical(row) };
}

export function timeOfMark(mark: Timestamp): HlcReading {
  return { time: timestampTime(mark), logical: timestampLogical(mark) };
}
