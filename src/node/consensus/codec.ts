/** Encodes and decodes ACCEPT and COMMIT (`src/wire/consensus-messages.ts`). */

import { type ByteReader, type ByteWriter, transientWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { appended } from '../../base/short-list.ts';
import { readBallot, writeBallot } from '../../paxos/ballot.ts';
import type { ProposedRecord } from '../../replica/consensus-log.ts';
import {
  type ConsensusRecord,
  type RecordId,
  readRecordId,
  recordBytes,
  writeRecordId,
} from '../../replica/consensus-record.ts';
import { readSlotRecord, writeSlotRecord } from '../../replica/record-entries.ts';
import type { Piece } from '../../replica/record-pieces.ts';
import { type RecordRow, readRows, writeRows } from '../../replica/record-rows.ts';
import { SLOT_COUNT, WIDE_SLOT } from '../../ring/slots.ts';
import { isRowKey, type RowKey, rowKeySlot } from '../../rows/key.ts';
import { ROW_HEADER_BYTES } from '../../rows/row.ts';
import { ACCEPT, AFTER_PIECES, BUNDLE, COMMIT, PIECE } from '../../wire/consensus-messages.ts';
import { writeFamilyHeader } from '../../wire/messages.ts';
import {
  NO_PRECONDITIONS,
  type Precondition,
  readPreconditions,
  writePreconditions,
} from './preconditions.ts';

export interface ConditionalRecord extends ProposedRecord {
  readonly preconditions: readonly Precondition[];
}

export interface Accept {
  readonly proposed: readonly ConditionalRecord[];
  /** See `encodeRecords`. Undefined in protocol 6. */
  readonly encoded: Uint8Array | undefined;
}

/** How an ACCEPT names the pieces that hold the last rows of its record. */
export interface PiecesName {
  /** See `TransferId`. */
  readonly number: number;
  readonly rowCount: number;
}

export interface Commit {
  readonly slot: number;
  readonly record: RecordId;
  /** The number of records in its bundle. */
  readonly count: number;
  readonly isClear: boolean;
  /** True if neither WAIT nor truncation needs the reply soon, so the rows may be stored later too. */
  readonly mayDelayReply: boolean;
}

const delayReplyFlag = 128;

/** Encodes the records of a bundle, for ACCEPT and for the journal. */
export function encodeRecords(proposed: readonly ProposedRecord[]): Uint8Array {
  let bytes = 0;
  for (const { record } of proposed) bytes += 3 + recordBytes(record);
  const writer = transientWriter(bytes);
  for (const { slot, record } of proposed) writeSlotRecord(writer, slot, record);
  return writer.view();
}

/** @param isConditional false to omit the preconditions */
export function writeAccept(
  writer: ByteWriter,
  id: number,
  proposed: readonly ConditionalRecord[],
  encoded: Uint8Array,
  isConditional: boolean,
): void {
  writeFamilyHeader(writer, ACCEPT, id);
  writer.u16(BUNDLE);
  writeBundle(writer, proposed, encoded, isConditional);
}

/** Like `writeAccept`, to an acceptor that has stored the record's last rows as pieces. */
export function writeAcceptAfterPieces(
  writer: ByteWriter,
  id: number,
  { slot, record, lastCommitted, preconditions }: ConditionalRecord,
  { number, rowCount }: PiecesName,
  isConditional: boolean,
): void {
  writeFamilyHeader(writer, ACCEPT, id);
  writer.u16(AFTER_PIECES);
  writer.u32(number);
  writer.u32(rowCount);
  const rest = { ...record, rows: record.rows.slice(0, -rowCount) };
  const proposed = [{ slot, record: rest, lastCommitted, preconditions }];
  writeBundle(writer, proposed, encodeRecords(proposed), isConditional);
}

/** Reads what follows `AFTER_PIECES`, up to the part that `readAccept` reads. */
export function readPiecesName(reader: ByteReader): PiecesName {
  return { number: reader.u32(), rowCount: reader.u32() };
}

export function writePiece(writer: ByteWriter, id: number, { transfer, offset, rows }: Piece): void {
  writeFamilyHeader(writer, ACCEPT, id);
  writer.u16(PIECE);
  writer.u16(transfer.slot);
  writeBallot(writer, transfer.ballot);
  writer.u32(transfer.number);
  writer.u32(offset);
  writeRows(writer, rows, true);
}

/**
 * Reads a piece, after `PIECE`. The rows are views of the frame.
 * @throws CodedError `protocol` for a malformed piece
 */
export function readPiece(reader: ByteReader): Piece {
  const transfer = { slot: readSlot(reader), ballot: readBallot(reader), number: reader.u32() };
  const piece = { transfer, offset: reader.u32(), rows: readRows(reader, true, false) };
  if (piece.rows.length === 0) throw new CodedError('protocol', 'none', 'a piece of a record without rows');
  return checkedRecord(transfer.slot, piece);
}

function writeBundle(
  writer: ByteWriter,
  proposed: readonly ConditionalRecord[],
  encoded: Uint8Array,
  isConditional: boolean,
): void {
  writer.blob(encoded);
  for (const { record, lastCommitted, preconditions } of proposed) {
    writer.u32(lastCommitted?.number ?? 0);
    writePreconditions(writer, isConditional ? preconditions : NO_PRECONDITIONS, firstKeyOf(record));
  }
}

/**
 * Reads an ACCEPT, after `BUNDLE`. The rows are views of the frame.
 * @throws CodedError `protocol` for a malformed bundle
 */
export function readAccept(reader: ByteReader): Accept {
  const records = reader.blobReader();
  const encoded = records.rest();
  let proposed: ConditionalRecord[] = [];
  do {
    const slot = records.u16();
    for (const other of proposed)
      if (other.slot === slot)
        throw new CodedError('protocol', 'none', 'a bundle with two records of one slot');
    const record = readSlotRecord(records);
    const number = reader.u32();
    const preconditions = readPreconditions(reader, firstKeyOf(record));
    proposed = appended(proposed, conditionalRecord(slot, record, number, preconditions));
  } while (records.remaining > 0);
  return { proposed, encoded };
}

function firstKeyOf({ rows }: ConsensusRecord): RowKey | undefined {
  return rows[0]?.rowKey;
}

/** @throws CodedError `protocol` for a malformed row, or one of another slot */
export function conditionalRecord(
  slot: number,
  record: ConsensusRecord,
  committedNumber: number,
  preconditions: readonly Precondition[],
): ConditionalRecord {
  const lastCommitted =
    committedNumber === 0 ? undefined : { ballot: record.ballot, number: committedNumber };
  return { slot: checkedSlot(slot), record: checkedRecord(slot, record), lastCommitted, preconditions };
}

function checkedRecord<T extends { readonly rows: readonly RecordRow[] }>(slot: number, record: T): T {
  for (const { rowKey, row } of record.rows) {
    if (
      !isRowKey(rowKey) ||
      (rowKeySlot(rowKey) !== slot && slot !== WIDE_SLOT) ||
      row.length < ROW_HEADER_BYTES
    )
      throw new CodedError('protocol', 'none', 'a record with a truncated row or a row of another slot');
  }
  return record;
}

/** @param count the number of records in the bundle */
export function writeCommit(
  writer: ByteWriter,
  id: number,
  { slot, record }: ProposedRecord,
  count: number,
  isClear: boolean,
  mayDelayReply = false,
): void {
  writeFamilyHeader(writer, COMMIT, id);
  writer.u16(slot);
  writer.u8(2 * (count - 1) + (isClear ? 1 : 0) + (mayDelayReply ? delayReplyFlag : 0));
  writeRecordId(writer, record);
}

/** Writes the COMMIT for a learner. */
export function writeCommittedRecords(writer: ByteWriter, id: number, encoded: Uint8Array): void {
  writeFamilyHeader(writer, COMMIT, id);
  writer.u16(BUNDLE);
  writer.blob(encoded);
}

/** Reads the COMMIT for a learner, after `BUNDLE`. */
export function readCommittedRecords(reader: ByteReader): readonly ConsensusRecord[] {
  let records: ConsensusRecord[] = [];
  for (const bundle = reader.blobReader(); bundle.remaining > 0; ) {
    const slot = bundle.u16();
    records = appended(records, checkedRecord(slot, readSlotRecord(bundle, false)));
  }
  return records;
}

/** Reads the COMMIT for an acceptor, after its slot. */
export function readCommit(reader: ByteReader, slot: number): Commit {
  const flags = reader.u8();
  return {
    slot: checkedSlot(slot),
    record: readRecordId(reader),
    count: ((flags & ~delayReplyFlag) >> 1) + 1,
    mayDelayReply: (flags & delayReplyFlag) !== 0,
    isClear: (flags & 1) === 1,
  };
}

export function readSlot(reader: ByteReader): number {
  return checkedSlot(reader.u16());
}

/** @throws CodedError `protocol` for a slot number that is out of range */
export function checkedSlot(slot: number): number {
  if (slot < SLOT_COUNT) return slot;
  throw new CodedError('protocol', 'none', `a message about slot ${slot}`);
}
