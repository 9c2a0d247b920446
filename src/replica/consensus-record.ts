/**
 * A consensus record, the entry of a slot's Paxos log, and its encoding. Messages and storage use the same
 * one. See docs/internals/consensus.md.
 */

import { type ByteReader, type ByteString, type ByteWriter, byteString } from '../base/bytes.ts';
import { type Ballot, compareBallots, readBallot, writeBallot } from '../paxos/ballot.ts';
import { rowTime, TIMESTAMP_BYTES } from '../rows/row.ts';
import { type FlushMark, NO_FLUSHES, readFlushMarks, writeFlushMarks } from './flush-marks.ts';
import { NO_ROWS, type RecordRow, readRows, rowsBytes, writeRows } from './record-rows.ts';

/** Identifies a record. Numbers start at 1 in each ballot. */
export interface RecordId {
  readonly ballot: Ballot;
  readonly number: number;
}

export interface ConsensusRecord extends RecordId {
  /** The slot's flush marks that the leader computed the rows under. Empty once the record is truncated. */
  readonly flushes: readonly FlushMark[];
  /** Empty once the record is truncated, that is, once a write quorum has applied the rows. */
  readonly rows: readonly RecordRow[];
  /**
   * The ids and replies of executed requests that may still be retried (`src/node/consensus/receipts.ts`).
   * They outlast truncation.
   */
  readonly receipts: ByteString;
  /**
   * The slot's loan number: odd while the slot is lent to the wide leader, and 0 if it never was
   * (docs/internals/cross-slot.md). It outlasts truncation.
   */
  readonly loan: number;
}

export function isLent(loan: number): boolean {
  return loan % 2 === 1;
}

/** What remains of a record after truncation. */
export type TruncatedRecord = Pick<ConsensusRecord, 'ballot' | 'number' | 'receipts' | 'loan'>;

/** An acceptor keeps a truncated record's receipts for at least this long, in milliseconds. */
export const RECEIPTS_KEPT_MS = 30_000;

/** The first peer protocol whose records have bases and receipts. */
export const RECEIPTS_PROTOCOL = 7;

/**
 * Marks the current layout. In protocol 6 and data format 2, this byte counts the record ids that follow it,
 * which are at most 8 and optional.
 */
const withReceipts = 255;
/** Like `withReceipts`, and followed by the loan number. */
const withLoan = 254;

/** Orders records by ballot, then number. Undefined sorts before every record. */
export function compareRecords(a: RecordId | undefined, b: RecordId | undefined): number {
  if (a === undefined || b === undefined) return (a === undefined ? 0 : 1) - (b === undefined ? 0 : 1);
  return compareBallots(a.ballot, b.ballot) || a.number - b.number;
}

export function withoutRows({ ballot, number, receipts, loan }: TruncatedRecord): ConsensusRecord {
  return { ballot, number, flushes: NO_FLUSHES, rows: NO_ROWS, receipts, loan };
}

/** Returns the time of the record's oldest row, or Infinity if it has none. */
export function oldestRowTime({ rows }: ConsensusRecord): number {
  let oldest = Number.POSITIVE_INFINITY;
  for (const { row } of rows) oldest = Math.min(oldest, rowTime(row));
  return oldest;
}

/** Returns an upper bound on the size of the record's encoding. */
export function recordBytes({ ballot, flushes, rows, receipts, loan }: ConsensusRecord): number {
  let bytes = 24 + 3 * ballot.node.length + (1 + TIMESTAMP_BYTES) * flushes.length + receipts.length;
  if (loan !== 0) bytes += 12;
  return bytes + rowsBytes(rows);
}

export function writeRecordId(writer: ByteWriter, { ballot, number }: RecordId): void {
  writeBallot(writer, ballot);
  writer.u32(number);
}

export function readRecordId(reader: ByteReader): RecordId {
  return { ballot: readBallot(reader), number: reader.u32() };
}

/** @param protocol the receiver's peer protocol */
export function writeRecord(
  writer: ByteWriter,
  record: ConsensusRecord,
  protocol: number = RECEIPTS_PROTOCOL,
): void {
  const isCurrent = protocol >= RECEIPTS_PROTOCOL;
  writeRecordId(writer, record);
  const hasLoan = isCurrent && record.loan !== 0;
  writer.u8(hasLoan ? withLoan : isCurrent ? withReceipts : 0);
  if (hasLoan) writer.u48(record.loan);
  writeFlushMarks(writer, record.flushes);
  writeRows(writer, record.rows, isCurrent);
  if (!isCurrent) return;
  writer.u32(record.receipts.length);
  writer.rawText(record.receipts);
}

/**
 * @param isShared the reader's buffer will be reused, so the rows must be copied
 * @param keepsReceipts false to skip them
 */
export function readRecord(reader: ByteReader, isShared = true, keepsReceipts = true): ConsensusRecord {
  const { ballot, number } = readRecordId(reader);
  const layout = reader.u8();
  const isCurrent = layout >= withLoan;
  const loan = layout === withLoan ? reader.u48() : 0;
  if (!isCurrent) for (let left = layout; left > 0; left--) readRecordId(reader);
  const flushes = readFlushMarks(reader);
  const rows = readRows(reader, isCurrent, isShared);
  const length = isCurrent ? reader.u32() : 0;
  reader.skip(length);
  const receipts = !keepsReceipts ? '' : byteString(reader.bytes, reader.offset - length, reader.offset);
  return { ballot, number, flushes, rows, receipts, loan };
}
