/**
 * Reads the consensus records of data format 2, in which each slot has a Paxos log and stores only its latest record.
 *
 * | Entry | Key suffix | Content, followed by a CRC-32 |
 * |---|---|---|
 * | `piece` | u16 slot, u48 number | a fragment: rows of a large record, which a page or journal entry names |
 * | `record` | u16 slot | one record; release 0.2.0 has no other entries, nor has 0.3.0 after a clean stop |
 * | `checkpoint` | u16 page | the records of 64 slots |
 * | `journal` | u48 number | the records that one write batch accepted or truncated |
 *
 * The keys of a site's logs have the prefix `site:`.
 */

import { ByteReader, type ByteString, byteString } from '../../../base/bytes.ts';
import { verifiedBody } from '../../../base/checksummed-record.ts';
import { CodedError } from '../../../base/errors.ts';
import { type Ballot, compareBallots, readBallot } from '../../../paxos/ballot.ts';
import type { StorageEntry } from '../../../ports/storage.ts';
import { type FlushMark, readFlushMarks } from '../../../replica/flush-marks.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import { TIMESTAMP_BYTES } from '../../../rows/row.ts';

export interface SlotRecord {
  readonly slot: number;
  readonly ballot: Ballot;
  readonly number: number;
  /** The flush marks under which the rows were computed. */
  readonly flushes: readonly FlushMark[];
  /** Empty if the record is truncated: a majority has applied its rows. */
  readonly rows: readonly StorageEntry[];
}

export interface EntryRange {
  readonly kind: 'piece' | 'record' | 'checkpoint' | 'journal' | 'promise';
  readonly lane: '' | 'site:';
  readonly prefix: ByteString;
}

/** All consensus state, in the order in which `EntryDecoder` needs it. Promises are only deleted. */
export const ENTRY_RANGES: readonly EntryRange[] = (['', 'site:'] as const).flatMap((lane) =>
  (['piece', 'record', 'checkpoint', 'journal', 'promise'] as const).map((kind) => ({
    kind,
    lane,
    prefix: META_PREFIX + lane + kind,
  })),
);

/** Without this `record` entry, pages and journal entries are obsolete: release 0.2.0 has run since they were written. */
const journalMarker: ByteString = '\xff\x00';
/** The tag after each slot number in a page or journal entry. Tag 2 is a truncated record with the ballot of the previous one. */
const tags = { record: 0, truncated: 1, withFragments: 3 } as const;
/** Added to the tag of a truncated record that ends with a loan number. */
const loanFlag = 4;
/** A record's layout byte is this or 255 if it has receipts. Otherwise it counts the record ids that follow. */
const layoutWithLoan = 254;

/** Returns true if `record` replaces `other`: it is higher, or it is the same record after truncation. */
export function supersedes(record: SlotRecord, other: SlotRecord | undefined): boolean {
  if (other === undefined) return true;
  const order = compareBallots(record.ballot, other.ballot) || record.number - other.number;
  return order > 0 || (order === 0 && record.rows.length === 0);
}

/** Decodes the entries of one node. */
export class EntryDecoder {
  readonly #fragments: Map<ByteString, Uint8Array> = new Map();
  readonly #lanesWithJournal: Set<string> = new Set();

  /** @throws CodedError if the entry or one of its fragments is damaged */
  decode({ kind, lane, prefix }: EntryRange, { key, value }: StorageEntry): readonly SlotRecord[] {
    const suffix = key.slice(prefix.length);
    if (kind === 'piece') this.#fragments.set(lane + suffix, value);
    else if (kind === 'record' && suffix === journalMarker) this.#lanesWithJournal.add(lane);
    else if (kind === 'record')
      return [readRecord(bodyOf(value), suffix.charCodeAt(0) * 256 + suffix.charCodeAt(1))];
    else if (kind !== 'promise' && this.#lanesWithJournal.has(lane))
      return this.#readList(bodyOf(value), lane);
    return [];
  }

  #readList(reader: ByteReader, lane: string): SlotRecord[] {
    const records: SlotRecord[] = [];
    let ballot: Ballot | undefined;
    while (reader.remaining > 0) {
      const slot = reader.u16();
      const tag = reader.u8();
      if (tag === tags.record) records.push(readRecord(reader, slot));
      else if (tag === tags.withFragments) records.push(this.#readWithFragments(reader, slot, lane));
      else {
        if ((tag & ~loanFlag) === tags.truncated || ballot === undefined) ballot = readBallot(reader);
        records.push({ slot, ballot, number: reader.u32(), flushes: [], rows: [] });
        reader.text(); // receipts
        if ((tag & loanFlag) !== 0) reader.u48();
      }
    }
    return records;
  }

  #readWithFragments(reader: ByteReader, slot: number, lane: string): SlotRecord {
    const record = readRecord(reader, slot);
    const lists = [record.rows];
    for (let left = reader.u32(); left > 0; left--) {
      const suffix = String.fromCharCode(slot >> 8, slot & 0xff) + byteString(reader.raw(6));
      lists.push(readRows(bodyOf(this.#fragments.get(lane + suffix)), true));
    }
    return { ...record, rows: lists.flat() };
  }
}

function bodyOf(value: Uint8Array | undefined): ByteReader {
  const body = value && verifiedBody(value);
  if (body === undefined)
    throw new CodedError('corrupt', 'none', 'an entry is missing or fails its checksum');
  return new ByteReader(body);
}

/** Skips the loan and the receipts, which are void because every node has restarted. */
function readRecord(reader: ByteReader, slot: number): SlotRecord {
  const ballot = readBallot(reader);
  const number = reader.u32();
  const layout = reader.u8();
  const hasReceipts = layout >= layoutWithLoan;
  if (layout === layoutWithLoan) reader.u48();
  for (let left = hasReceipts ? 0 : layout; left > 0; left--) {
    readBallot(reader);
    reader.u32();
  }
  const flushes = readFlushMarks(reader);
  const rows = readRows(reader, hasReceipts);
  if (hasReceipts) reader.skip(reader.u32());
  return { slot, ballot, number, flushes, rows };
}

/** @param hasBases each row may be followed by the timestamp of its previous version */
function readRows(reader: ByteReader, hasBases: boolean): StorageEntry[] {
  const rows: StorageEntry[] = [];
  for (let left = reader.u32(); left > 0; left--) {
    // A view would keep the whole page in memory.
    rows.push({ key: reader.text(), value: new Uint8Array(reader.blob()) });
    if (hasBases && reader.u8() !== 0) reader.skip(TIMESTAMP_BYTES);
  }
  return rows;
}
