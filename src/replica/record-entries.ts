/**
 * The storage entries that hold consensus records (`record-journal.ts` writes them). Each ends with a CRC-32.
 *
 * | Entry | Key suffix | Content |
 * |---|---|---|
 * | journal entry | sequence number | the records that one write batch accepted, and the ids of those truncated |
 * | checkpoint page | page number | the slots of the page |
 * | slot entry | slot | one large record; after a clean stop, and in release 0.2.0, every record |
 * | piece | slot, sequence number | rows of a large record, which a journal entry or page names (`record-pieces.ts`) |
 *
 * Record ids only grow, so the order of entries does not matter: a slot's record is the highest in any entry.
 */

import {
  ByteReader,
  type ByteString,
  ByteWriter,
  byteString,
  transientWriter,
  writeU48,
} from '../base/bytes.ts';
import { appendChecksum, verifiedBody } from '../base/checksummed-record.ts';
import { crc32Of } from '../base/crc32.ts';
import { CodedError } from '../base/errors.ts';
import { type Ballot, readBallot, writeBallot } from '../paxos/ballot.ts';
import type { StorageEntry } from '../ports/storage.ts';
import { META_PREFIX } from '../rows/key.ts';
import { TIMESTAMP_BYTES } from '../rows/row.ts';
import {
  type ConsensusRecord,
  compareRecords,
  RECEIPTS_PROTOCOL,
  readRecord,
  recordBytes,
  type TruncatedRecord,
  withoutRows,
  writeRecord,
} from './consensus-record.ts';
import { readRows } from './record-rows.ts';

export const JOURNAL_PREFIX: ByteString = `${META_PREFIX}journal`;
export const CHECKPOINT_PREFIX: ByteString = `${META_PREFIX}checkpoint`;
export const SLOT_ENTRY_PREFIX: ByteString = `${META_PREFIX}record`;
export const PIECE_PREFIX: ByteString = `${META_PREFIX}piece`;
/** The prefixes of the entries that hold records, rather than pieces. */
export const RECORD_PREFIXES: readonly ByteString[] = [SLOT_ENTRY_PREFIX, CHECKPOINT_PREFIX, JOURNAL_PREFIX];

/**
 * Exists while pages or journal entries are in use. Release 0.2.0 does not read those, so it must not vote with
 * the records that it finds. To it, the marker is a damaged slot entry: it deletes it and rebuilds from its peers.
 * Pages and journal entries without the marker are therefore obsolete.
 */
export const JOURNAL_MARKER: StorageEntry = { key: `${SLOT_ENTRY_PREFIX}\xff\x00`, value: new Uint8Array(1) };

/** Returns the key of a slot, page or group under a prefix. */
export function numberedKey(prefix: ByteString, number: number): ByteString {
  return prefix + String.fromCharCode(number >> 8, number & 0xff);
}

function sequenceKey(prefix: ByteString, sequence: number): ByteString {
  const key = new Uint8Array(6);
  writeU48(key, 0, sequence);
  return prefix + byteString(key);
}

export function journalKey(sequence: number): ByteString {
  return sequenceKey(JOURNAL_PREFIX, sequence);
}

export function pieceKey(slot: number, sequence: number): ByteString {
  return sequenceKey(numberedKey(PIECE_PREFIX, slot), sequence);
}

export function slotOfPiece(key: ByteString): number {
  return numberOfKey(PIECE_PREFIX, key.slice(0, -6));
}

export function sequenceOfPiece(key: ByteString): number {
  return numberOfKey('', key.slice(-6));
}

/** Returns the number that follows the prefix in a key. */
export function numberOfKey(prefix: ByteString, key: ByteString): number {
  let number = 0;
  for (let at = prefix.length; at < key.length; at++) number = number * 256 + key.charCodeAt(at);
  return number;
}

/** The tag that follows each slot number in a journal entry or page. */
const tags = { record: 0, truncated: 1, truncatedInSameBallot: 2, withPieces: 3 } as const;
/** Added to the tag of a truncated record that ends with a loan number. */
const loanFlag = 4;

/** In a slot entry, a loan number precedes the receipts, followed by six zero bytes: no receipt has the number 0. */
const loanMarker: ByteString = '\0'.repeat(6);

/** A larger buffer is not kept for the next entries. */
const bufferBytesMax = 1024 * 1024;

/** Writes a record as it appears in an entry. An ACCEPT uses this layout too, so that an acceptor can copy it. */
export function writeSlotRecord(writer: ByteWriter, slot: number, record: ConsensusRecord): void {
  writer.u16(slot);
  writer.u8(tags.record);
  writeRecord(writer, record);
}

/** Reads what `writeSlotRecord` wrote after the slot. The rows are views of the reader's buffer. */
export function readSlotRecord(reader: ByteReader, keepsReceipts = true): ConsensusRecord {
  if (reader.u8() !== tags.record) throw new CodedError('protocol', 'none', 'not a consensus record');
  return readRecord(reader, false, keepsReceipts);
}

/** Encodes journal entries and pages, one after the other, into one buffer. */
export class EntryWriter {
  #writer: ByteWriter = new ByteWriter();
  #start = 0;
  /** The ballot of the entry's last truncated record. Adjacent slots usually share it. */
  #ballot: Ballot | undefined = undefined;

  /** Discards the contents, which invalidates the views that `end` returned. */
  clear(): void {
    if (this.#writer.bytes.length > bufferBytesMax) this.#writer = new ByteWriter();
    this.#writer.clear();
    this.#start = 0;
    this.#ballot = undefined;
  }

  record(slot: number, record: ConsensusRecord): void {
    writeSlotRecord(this.#writer, slot, record);
  }

  /** Adds a record whose last rows are in pieces. @param rest the record without those rows */
  withPieces(slot: number, rest: ConsensusRecord, pieceKeys: readonly ByteString[]): void {
    const writer = this.#writer;
    writer.u16(slot);
    writer.u8(tags.withPieces);
    writeRecord(writer, rest);
    writer.u32(pieceKeys.length);
    for (const key of pieceKeys) writer.u48(sequenceOfPiece(key));
  }

  /** Adds records that `writeSlotRecord` wrote. */
  encodedRecords(encoded: Uint8Array): void {
    this.#writer.raw(encoded);
  }

  truncated(slot: number, { ballot, number, loan }: TruncatedRecord, receipts: ByteString): void {
    const writer = this.#writer;
    writer.u16(slot);
    const tag = ballot === this.#ballot ? tags.truncatedInSameBallot : tags.truncated;
    writer.u8(loan === 0 ? tag : tag + loanFlag);
    if (ballot !== this.#ballot) writeBallot(writer, ballot);
    this.#ballot = ballot;
    writer.u32(number);
    writer.text(receipts);
    if (loan !== 0) writer.u48(loan);
  }

  /** Ends the entry and returns a view of it, or undefined if it is empty. */
  end(): Uint8Array | undefined {
    const writer = this.#writer;
    const start = this.#start;
    if (writer.length === start) return undefined;
    writer.u32(crc32Of(writer.bytes, start, writer.length));
    this.#start = writer.length;
    this.#ballot = undefined;
    return writer.bytes.subarray(start, writer.length);
  }
}

/** Uses the layout of release 0.2.0, which ignores the bases, loan and receipts that follow it. */
export function encodeSlotEntry(record: ConsensusRecord): Uint8Array {
  const writer = transientWriter(recordBytes(record) + 4);
  writeRecord(writer, record, RECEIPTS_PROTOCOL - 1);
  for (const { base } of record.rows) {
    writer.u8(base === undefined ? 0 : 1);
    if (base !== undefined) writer.raw(base);
  }
  if (record.loan !== 0) {
    writer.u48(record.loan);
    writer.rawText(loanMarker);
  }
  writer.rawText(record.receipts);
  return appendChecksum(writer);
}

/** Returns undefined if the entry is damaged. */
export function decodeSlotEntry(value: Uint8Array): ConsensusRecord | undefined {
  const body = verifiedBody(value);
  if (body === undefined) return undefined;
  const reader = new ByteReader(body);
  const record = readRecord(reader);
  if (reader.remaining === 0) return record;
  const rows = record.rows.map((each) =>
    reader.u8() === 1 ? { ...each, base: reader.raw(TIMESTAMP_BYTES).slice() } : each,
  );
  const rest = byteString(body, reader.offset);
  if (!rest.startsWith(loanMarker, 6)) return { ...record, rows, receipts: rest };
  return { ...record, rows, loan: reader.u48(), receipts: rest.slice(12) };
}

export type SlotRecord = readonly [slot: number, record: ConsensusRecord];

export function isRecordEntry(key: ByteString): boolean {
  return key !== JOURNAL_MARKER.key && RECORD_PREFIXES.some((prefix) => key.startsWith(prefix));
}

/** Returns the stored piece with a key. */
export type PieceOf = (key: ByteString) => Uint8Array | undefined;

/** Reads what `EntryWriter.withPieces` wrote after the tag. Returns undefined if a piece is missing or damaged. */
function readWithPieces(reader: ByteReader, slot: number, pieceOf: PieceOf): ConsensusRecord | undefined {
  const rest = readRecord(reader);
  const lists = [rest.rows];
  for (let left = reader.u32(); left > 0; left--) {
    const value = pieceOf(pieceKey(slot, reader.u48()));
    const body = value && verifiedBody(value);
    if (body === undefined) return undefined;
    lists.push(readRows(new ByteReader(body), true, false));
  }
  return { ...rest, rows: lists.flat() };
}

/** Returns the records in a journal entry, page or slot entry, or undefined if it or one of its pieces is damaged. */
export function decodeEntry(
  key: ByteString,
  value: Uint8Array,
  pieceOf: PieceOf,
): readonly SlotRecord[] | undefined {
  if (key.startsWith(SLOT_ENTRY_PREFIX)) {
    const record = decodeSlotEntry(value);
    return record === undefined ? undefined : [[numberOfKey(SLOT_ENTRY_PREFIX, key), record]];
  }
  const body = verifiedBody(value);
  if (body === undefined) return undefined;
  const records: SlotRecord[] = [];
  let ballot: Ballot | undefined;
  for (const reader = new ByteReader(body); reader.remaining > 0; ) {
    const [slot, tag] = [reader.u16(), reader.u8()];
    if (tag === tags.record) records.push([slot, readRecord(reader)]);
    else if (tag === tags.withPieces) {
      const record = readWithPieces(reader, slot, pieceOf);
      if (record === undefined) return undefined;
      records.push([slot, record]);
    } else {
      if ((tag & ~loanFlag) === tags.truncated || ballot === undefined) ballot = readBallot(reader);
      const [number, receipts] = [reader.u32(), reader.text()];
      const loan = (tag & loanFlag) === 0 ? 0 : reader.u48();
      records.push([slot, withoutRows({ ballot, number, receipts, loan })]);
    }
  }
  return records;
}

/**
 * Returns the record that counts when both are stored: the higher one. If they are the same, it is truncated if
 * either copy is, and has the receipts of both. A journal entry omits them when it truncates a record.
 */
export function mergeStored(record: ConsensusRecord, other: ConsensusRecord | undefined): ConsensusRecord {
  const order = compareRecords(record, other);
  if (other === undefined || order !== 0) return order > 0 ? record : other!;
  const { receipts } = record.receipts.length > other.receipts.length ? record : other;
  return { ...(record.rows.length === 0 ? record : other), receipts };
}

/** Returns the records that a restart would find among these storage entries. For test oracles. */
export function storedRecords(
  entries: Iterable<readonly [ByteString, Uint8Array]>,
): ReadonlyMap<number, ConsensusRecord> {
  const records: Map<number, ConsensusRecord> = new Map();
  const stored = new Map(entries);
  for (const [key, value] of stored)
    for (const [slot, record] of (isRecordEntry(key) &&
      decodeEntry(key, value, (piece) => stored.get(piece))) ||
      [])
      records.set(slot, mergeStored(record, records.get(slot)));
  return records;
}
