/**
 * Rows: the unit of storage, replication, merging and repair.
 *
 * A row *is* its encoded bytes: it is read, compared, merged, sent and stored without being decoded.
 *
 * ```
 * offset size
 *  0     1   format version (1)
 *  1     1   kind: 0 tombstone, 1 string, 2 siblings, 3 siblings with no value, 16+ collections (`names.ts`)
 *  2     6   timestamp: time in milliseconds (HLC)    ┐
 *  8     2   timestamp: logical counter (HLC)         │ 20 bytes whose byte order is timestamp order;
 * 10     6   timestamp: actor                         │ in a siblings row, actor and counter
 * 16     6   timestamp: the actor's dot counter       ┘ hold a digest (see `siblings.ts`)
 * 22     6   expireAt, milliseconds since 1970; 0 for never
 * 28     4   CRC-32 of the row key, the preceding 28 bytes and the value
 * 32     …   value
 * ```
 */

import { readU32, readU48, writeU32, writeU48 } from '../base/bytes.ts';
import { crc32Of, crc32Text } from '../base/crc32.ts';
import { copyBytes, Slab } from '../base/slab.ts';
import type { WriteEvent } from '../causality/version-set.ts';
import type { RowKey } from './key.ts';

/** An encoded row. Immutable. */
export type Row = Uint8Array;

/** The 20 timestamp bytes of a row. */
export type Timestamp = Uint8Array;

export const ROW_HEADER_BYTES = 32;
export const TIMESTAMP_BYTES = 20;
const formatVersion = 1;
const timestampStart = 2;
const timestampEnd = timestampStart + TIMESTAMP_BYTES;

/** The latest expiry time that a row can store, in Unix milliseconds (the year 10889). Later times are clamped to it. */
export const EXPIRE_AT_MAX: number = 2 ** 48 - 1;

export const KIND_TOMBSTONE = 0;
export const KIND_STRING = 1;
/** A version set (`siblings.ts`) with live values, and one without. */
export const KIND_SIBLINGS = 2;
export const KIND_SIBLINGS_DEAD = 3;

/** The minimum timestamp, used for a missing row. */
export const TIMESTAMP_NONE: Timestamp = new Uint8Array(TIMESTAMP_BYTES);

/** A row's contents without its timestamp: what a request writes and a transaction sees. */
export interface RowBody {
  /** `KIND_STRING`, or `KIND_TOMBSTONE` for a delete. */
  readonly kind: number;
  readonly value: Uint8Array;
  /** The wall-clock time in milliseconds at which the row expires; 0 for never. */
  readonly expireAt: number;
}

/** The body of a delete. */
export const BODY_TOMBSTONE: RowBody = { kind: KIND_TOMBSTONE, value: new Uint8Array(0), expireAt: 0 };

/**
 * The body that a command writes to delete a key that it found absent; compared by identity. Keyspace events do
 * not see it as a change, nor does WATCH unless it removes an expired value. The update batch checks that no
 * other replica holds the key (`src/node/leaderless/updates/unseen-rows.ts`).
 */
export const BODY_DELETE_UNSEEN: RowBody = { ...BODY_TOMBSTONE };

/** The decoded fields of a timestamp. */
export type TimestampParts = WriteEvent;

const slab = new Slab();
const scratchBytes = 65_536;
const scratchBuffer = new ArrayBuffer(scratchBytes);

/**
 * Encodes a row, copying the value. The row is allocated from a shared slab, so long-term holders, such as
 * storage engines, must copy it.
 */
export function encodeRow(rowKey: RowKey, body: RowBody, timestamp: TimestampParts): Row {
  return encodeInto(slab.take(ROW_HEADER_BYTES + body.value.length), rowKey, body, timestamp);
}

/** Encodes a row only for reading its body. It has no timestamp or checksum, so no replica accepts it. */
export function rowOfBody({ kind, value, expireAt }: RowBody): Row {
  const row = slab.take(ROW_HEADER_BYTES + value.length);
  row[1] = kind;
  writeU48(row, 22, expireAt);
  row.set(value, ROW_HEADER_BYTES);
  return row;
}

let scratch: Row = new Uint8Array(0);

/** Like `encodeRow`, but into a shared buffer that is valid only until the next call. */
export function encodeRowTransient(rowKey: RowKey, body: RowBody, timestamp: TimestampParts): Row {
  const length = ROW_HEADER_BYTES + body.value.length;
  if (length > scratchBytes) return encodeRow(rowKey, body, timestamp);
  if (scratch.length !== length) scratch = new Uint8Array(scratchBuffer, 0, length);
  return encodeInto(scratch, rowKey, body, timestamp);
}

function encodeInto(row: Uint8Array, rowKey: RowKey, body: RowBody, timestamp: TimestampParts): Row {
  row[0] = formatVersion;
  row[1] = body.kind;
  writeU48(row, 2, timestamp.time);
  row[8] = timestamp.logical >>> 8;
  row[9] = timestamp.logical;
  writeU48(row, 10, timestamp.actor);
  writeU48(row, 16, timestamp.counter);
  writeU48(row, 22, body.expireAt);
  copyBytes(body.value, row, ROW_HEADER_BYTES);
  writeU32(row, 28, checksum(rowKey, row));
  return row;
}

/** Encodes a standalone 20-byte timestamp. */
export function encodeTimestamp(timestamp: TimestampParts): Timestamp {
  const bytes = new Uint8Array(TIMESTAMP_BYTES);
  writeU48(bytes, 0, timestamp.time);
  bytes[6] = timestamp.logical >>> 8;
  bytes[7] = timestamp.logical;
  writeU48(bytes, 8, timestamp.actor);
  writeU48(bytes, 14, timestamp.counter);
  return bytes;
}

/** Returns true if the bytes are a row of this format whose checksum matches this row key. */
export function isRowIntact(rowKey: RowKey, row: Row): boolean {
  return (
    row.length >= ROW_HEADER_BYTES && row[0] === formatVersion && readU32(row, 28) === checksum(rowKey, row)
  );
}

function checksum(rowKey: RowKey, row: Row): number {
  return crc32Of(row, ROW_HEADER_BYTES, row.length, crc32Of(row, 0, 28, crc32Text(rowKey)));
}

export function rowKind(row: Row): number {
  return row[1]!;
}

/** Returns the time of the row's timestamp, in milliseconds. */
export function rowTime(row: Row): number {
  return readU48(row, 2);
}

export function rowLogical(row: Row): number {
  return (row[8]! << 8) | row[9]!;
}

export function rowActor(row: Row): number {
  return readU48(row, 10);
}

export function rowCounter(row: Row): number {
  return readU48(row, 16);
}

/** Returns the wall-clock expiry in milliseconds, or 0 for never. */
export function rowExpireAt(row: Row): number {
  return readU48(row, 22);
}

/** Returns a view of the value. */
export function rowValue(row: Row): Uint8Array {
  return new Uint8Array(row.buffer, row.byteOffset + ROW_HEADER_BYTES, row.length - ROW_HEADER_BYTES);
}

/** Returns a view of the timestamp. */
export function rowTimestamp(row: Row): Timestamp {
  return new Uint8Array(row.buffer, row.byteOffset + timestampStart, TIMESTAMP_BYTES);
}

/** Returns the time of a standalone timestamp, in milliseconds. */
export function timestampTime(timestamp: Timestamp): number {
  return readU48(timestamp, 0);
}

export function timestampLogical(timestamp: Timestamp): number {
  return (timestamp[6]! << 8) | timestamp[7]!;
}

/** Compares timestamps by time, logical counter, actor and dot counter. */
export function compareTimestamps(a: Timestamp, b: Timestamp): number {
  for (let i = 0; i < TIMESTAMP_BYTES; i++) {
    const difference = a[i]! - b[i]!;
    if (difference !== 0) return difference;
  }
  return 0;
}

/** Compares a row's timestamp with a standalone one. */
export function compareRowTimestamp(row: Row, timestamp: Timestamp): number {
  for (let i = 0; i < TIMESTAMP_BYTES; i++) {
    const difference = row[timestampStart + i]! - timestamp[i]!;
    if (difference !== 0) return difference;
  }
  return 0;
}

/** Compares two rows by timestamp. */
export function compareRowTimestamps(a: Row, b: Row): number {
  for (let i = timestampStart; i < timestampEnd; i++) {
    const difference = a[i]! - b[i]!;
    if (difference !== 0) return difference;
  }
  return 0;
}

/** Returns true if the row only records a deletion. */
export function isTombstone(row: Row): boolean {
  return row[1] === KIND_TOMBSTONE || row[1] === KIND_SIBLINGS_DEAD;
}

/**
 * Returns true for a string row that expired before `wall`, whose value can be dropped. Siblings rows keep
 * their values until the whole row is collected, because their timestamp is derived from them.
 */
export function isExpired(row: Row, wall: number): boolean {
  const expireAt = rowExpireAt(row);
  return row[1] === KIND_STRING && expireAt !== 0 && expireAt < wall;
}

/**
 * Returns when a row died or will die, as a timestamp time in milliseconds: its own time for a tombstone, its
 * expiry (but not before its own time) if it has one, and otherwise Infinity.
 * @param offsetMs the cluster's timestamp offset, which converts the wall-clock expiry
 */
export function rowDeathTime(row: Row, offsetMs: number): number {
  const expireAt = rowExpireAt(row);
  if (expireAt === 0) return isTombstone(row) ? rowTime(row) : Number.POSITIVE_INFINITY;
  return Math.max(expireAt + offsetMs, rowTime(row));
}

/**
 * Returns a tombstone with the row's own timestamp. It keeps the expiry, so that all replicas agree on when
 * the row died.
 */
export function tombstoneOf(rowKey: RowKey, row: Row): Row {
  const time = rowTime(row);
  const body: RowBody = { kind: KIND_TOMBSTONE, value: BODY_TOMBSTONE.value, expireAt: rowExpireAt(row) };
  return encodeRow(rowKey, body, {
    time,
    logical: rowLogical(row),
    actor: rowActor(row),
    counter: rowCounter(row),
  });
}

/** Returns true if the row exists, is not a tombstone, and has not expired. */
export function isRowLive(row: Row | undefined, wall: number): row is Row {
  if (row === undefined || isTombstone(row)) return false;
  const expireAt = rowExpireAt(row);
  return expireAt === 0 || expireAt > wall;
}

/** Returns the body of a live row, or undefined. */
export function liveBody(row: Row | undefined, wall: number): RowBody | undefined {
  if (!isRowLive(row, wall)) return undefined;
  return { kind: rowKind(row), value: rowValue(row), expireAt: rowExpireAt(row) };
}
