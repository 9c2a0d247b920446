/**
 * Reads and writes the records of one replica's log: a header, a checkpoint of the group state, one record for each entry,
 * and the records of `stored-receipts.ts`. Each has a CRC-32. The records go into the same write batches as the node's rows,
 * so after a crash the applied index in the header agrees with the rows on the disk.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { ByteReader, ByteWriter, bytesOf, readU48, transientWriter } from '../../../base/bytes.ts';
import {
  appendChecksum,
  CHECKSUM_BYTES,
  fillChecksum,
  verifiedBody,
  withChecksum,
} from '../../../base/checksummed-record.ts';
import { caughtOr } from '../../../base/errors.ts';
import { readEntry, readPosition, writeEntry, writePosition } from '../../../log/codec.ts';
import type { Ballot, Position } from '../../../log/messages.ts';
import { isPageFull, type Storage, type StorageWrite, ValuePlace } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { WriteBatch } from '../../../replica/write-batch.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import type { EntryContent, GroupEntry } from './entry.ts';
import { decodeContent, decodeEntry, encodeContent, forEachRowOffset } from './entry.ts';
import { StoredReceipts } from './stored-receipts.ts';

export const LOG_PREFIX: ByteString = `${META_PREFIX}group`;
/**
 * The offset in a key of the kind of record, after the group's id: `h` (header), `c` (checkpoint), `e` (entry) or `r` (receipts).
 */
const kindAt = LOG_PREFIX.length + 6;
/** The offset of the payload in an entry's record. */
const payloadAt = 13;
/** The bytes of an entry's record besides its payload. */
const entryOverheadBytes = payloadAt + CHECKSUM_BYTES;
/** The records that `deleteUnusedRecords` reads at a time. */
const pageRecords = 1024;

/** The positions and flags from which a replica resumes. `group-replica.ts` defines the positions. */
export interface LogHeader {
  readonly promised: Ballot;
  readonly base: Position;
  readonly evicted: Position;
  readonly last: number;
  readonly commit: number;
  readonly applied: number;
  readonly isComplete: boolean;
  readonly isRecovering: boolean;
  /**
   * The number of times that the node had lost data when it wrote this header. If the node's count differs at startup, the previous
   * process ended before it had marked this log, and `Members.start` begins the recovery.
   */
  readonly generation: number;
}

/** The group state as of a position. */
export interface Checkpoint {
  readonly position: Position;
  readonly content: EntryContent;
}

export interface StoredLog {
  readonly header: LogHeader;
  readonly checkpoint: Checkpoint;
  /** The position before the first of `entries`. Both the checkpoint and the stored rows include everything up to it. */
  readonly start: Position;
  readonly entries: readonly GroupEntry[];
}

export function encodeCheckpoint({ position, content }: Checkpoint): Uint8Array {
  const writer = new ByteWriter(256);
  writePosition(writer, position);
  writer.raw(encodeContent(content));
  return writer.view();
}

export function decodeCheckpoint(bytes: Uint8Array): Checkpoint {
  const reader = new ByteReader(bytes);
  return { position: readPosition(reader), content: decodeContent(reader.rest()) };
}

function keyOfNumber(value: number): ByteString {
  const high = Math.floor(value / 2 ** 32);
  return String.fromCharCode(
    high >> 8,
    high & 255,
    value >>> 24,
    (value >> 16) & 255,
    (value >> 8) & 255,
    value & 255,
  );
}

function numberAt(key: ByteString, at: number): number {
  return readU48(bytesOf(key), at);
}

export class LogStore {
  readonly #storage: Pick<Storage, 'get'>;
  readonly #prefix: ByteString;
  readonly #headerKey: ByteString;
  /** The retained entries, if the node uses the memory engine. No log survives a restart then, so no records are written. */
  readonly #volatile: Map<number, GroupEntry> | undefined;
  readonly #receipts: StoredReceipts = new StoredReceipts(
    ({ origin, lowest }) => `${this.#prefix}r${keyOfNumber(origin)}${keyOfNumber(lowest)}`,
  );
  /** The buffer for the entries of one write. It is reused, because allocating one each time causes major garbage collections. */
  #records: ByteWriter | undefined = undefined;
  readonly #referenceBytesMin: number;
  /** The disk holds the entries after `#base`, up to and including `#last`. */
  #base = 0;
  #last = 0;

  constructor(storage: Pick<Storage, 'get' | 'durable' | 'referenceBytesMin'>, group: number) {
    this.#storage = storage;
    this.#referenceBytesMin = storage.referenceBytesMin ?? Number.POSITIVE_INFINITY;
    this.#prefix = LOG_PREFIX + keyOfNumber(group);
    this.#headerKey = `${this.#prefix}h`;
    this.#volatile = storage.durable ? undefined : new Map();
  }

  /** Reads the log at startup. Returns undefined if none was ever stored, and `damaged` if a necessary record is unreadable. */
  load(): StoredLog | 'damaged' | undefined {
    const headerBody = this.#read(this.#headerKey);
    const checkpointBody = this.#read(`${this.#prefix}c`);
    if (headerBody === undefined && checkpointBody === undefined) return undefined;
    if (!headerBody || !checkpointBody) return 'damaged';
    const header = readHeader(new ByteReader(headerBody));
    const { position, content } = decodeCheckpoint(checkpointBody);
    const receipts = this.#receipts.load(content.receipts, (key) => this.#read(key));
    const checkpoint = { position, content: { ...content, receipts } };
    this.written(header);
    // Every write that drops entries also stores a checkpoint that includes them. An older checkpoint means that the disk has
    // lost a write, and the group state cannot be rebuilt.
    if (checkpoint.position.index < header.base.index) return 'damaged';
    const start = checkpoint.position.index < header.evicted.index ? checkpoint.position : header.evicted;
    const entries: GroupEntry[] = [];
    for (let index = start.index + 1; index <= header.last; index++) {
      const entry = this.entry(index);
      if (entry === undefined) return 'damaged';
      entries.push(entry);
    }
    return { header, checkpoint, start, entries };
  }

  /** Returns undefined if the entry is missing or damaged. */
  entry(index: number): GroupEntry | undefined {
    if (this.#volatile !== undefined) return this.#volatile.get(index);
    const body = this.#read(this.#keyOf(index));
    return body ? readEntry(new ByteReader(body), index, decodeEntry) : undefined;
  }

  /** Returns the body of a record, undefined if there is none, or null if it is unreadable or fails its checksum. */
  #read(key: ByteString): Uint8Array | null | undefined {
    const record = caughtOr(() => this.#storage.get(key), null);
    return record && (verifiedBody(record) ?? null);
  }

  #keyOf(index: number): ByteString {
    return `${this.#prefix}e${keyOfNumber(index)}`;
  }

  /**
   * Adds the log's records to a write batch, and deletes the entries that the header no longer covers. The write batch of the
   * previous call must have completed, because this call reuses the buffer that holds its records.
   */
  write(
    writes: StorageWrite[],
    header: LogHeader,
    entries: readonly GroupEntry[],
    checkpoint?: () => Checkpoint,
  ): void {
    this.#deleteEntries(writes, this.#base, Math.min(header.base.index, this.#last));
    this.#deleteEntries(writes, Math.max(header.last, this.#base), this.#last);
    if (this.#volatile !== undefined) {
      for (const entry of entries)
        this.#volatile.set(entry.index, decodeEntry(entry, entry.isContinued, entry.payload));
      return;
    }
    if (entries.length > 0) this.#writeEntries(writes, entries);
    this.#receipts.beginWrite();
    if (checkpoint !== undefined) this.#writeCheckpoint(writes, checkpoint());
    writes.push({ key: this.#headerKey, value: encodeHeader(header) });
  }

  #writeEntries(writes: StorageWrite[], entries: readonly GroupEntry[]): void {
    let bytes = 0;
    for (const { payload } of entries) bytes += entryOverheadBytes + payload.length;
    this.#records ??= new ByteWriter(bytes);
    const records = this.#records;
    records.clear();
    records.reserve(bytes);
    for (const entry of entries) {
      const start = records.length;
      writeEntry(records, entry);
      records.u32(0);
      const record = fillChecksum(records.bytes.subarray(start, records.length));
      const key = this.#keyOf(entry.index);
      writes.push({ key, value: record, place: placeOf(entry) });
    }
  }

  /**
   * Tells the storage engine that rows of a write batch are already in an entry's record, so that it can store references
   * instead of a second copy. A row that the merge has changed differs from the logged bytes, and is stored in full.
   */
  addSources(batch: WriteBatch, entry: GroupEntry): void {
    if (entry.payload.length < this.#referenceBytesMin) return;
    const place = placeOf(entry);
    forEachRowOffset(entry, (rowKey, row, offset) => {
      const write = row.length < this.#referenceBytesMin ? undefined : batch.rows.get(rowKey);
      if (write?.value === row) write.source = { place, offset: payloadAt + offset };
    });
  }

  /** Frees the buffer of the records. Call it periodically, so that one burst of writes does not hold memory for good. */
  dropBuffer(): void {
    this.#records = undefined;
  }

  #writeCheckpoint(writes: StorageWrite[], { position, content }: Checkpoint): void {
    const receipts = this.#receipts.write(writes, content.receipts);
    const body = encodeCheckpoint({ position, content: { ...content, receipts } });
    writes.push({ key: `${this.#prefix}c`, value: withChecksum(body) });
  }

  #deleteEntries(writes: StorageWrite[], after: number, upTo: number): void {
    for (let index = after + 1; index <= upTo; index++) {
      if (this.#volatile === undefined) writes.push({ key: this.#keyOf(index), value: undefined });
      else this.#volatile.delete(index);
    }
  }

  /**
   * Returns true if a record of this log is in use.
   * @param isRetained returns true for an entry that may be about to be stored
   */
  uses(key: ByteString, isRetained: (index: number) => boolean): boolean {
    if (key[kindAt] === 'r') return this.#receipts.uses(key);
    if (key[kindAt] !== 'e') return true;
    const index = numberAt(key, kindAt + 1);
    return (this.#base < index && index <= this.#last) || isRetained(index);
  }

  /** Call it when the write batch that `write` has added to is stored. */
  written({ base, last }: LogHeader): void {
    this.#base = base.index;
    this.#last = last;
    this.#receipts.written();
  }
}

function placeOf(entry: GroupEntry): ValuePlace {
  entry.place ??= new ValuePlace();
  return entry.place;
}

function encodeHeader(header: LogHeader): Uint8Array {
  const writer = transientWriter(64);
  writer.f64(header.promised);
  writePosition(writer, header.base);
  writePosition(writer, header.evicted);
  writer.u48(header.last);
  writer.u48(header.commit);
  writer.u48(header.applied);
  writer.u8(Number(header.isComplete));
  writer.u8(Number(header.isRecovering));
  writer.u32(header.generation);
  return appendChecksum(writer);
}

function readHeader(reader: ByteReader): LogHeader {
  return {
    promised: reader.f64(),
    base: readPosition(reader),
    evicted: readPosition(reader),
    last: reader.u48(),
    commit: reader.u48(),
    applied: reader.u48(),
    isComplete: reader.u8() === 1,
    isRecovering: reader.u8() === 1,
    generation: reader.u32(),
  };
}

/** Deletes the records that no log uses, a page at a time: those of retired groups, and of a log that was damaged. */
export function deleteUnusedRecords(
  storage: Storage,
  replica: Replica,
  isUsed: (group: number, key: ByteString) => boolean,
  from: ByteString = LOG_PREFIX,
): void {
  const query = { from, to: LOG_PREFIX + '\xff'.repeat(7), limit: pageRecords, headsOnly: true };
  storage.range(query, (error, found) => {
    if (error !== undefined) return;
    for (const { key } of found) {
      if (!isUsed(numberAt(key, LOG_PREFIX.length), key))
        replica.writeMetadata(key, undefined, { stored: () => {} });
    }
    if (isPageFull(query, found))
      replica.afterWrites(() => deleteUnusedRecords(storage, replica, isUsed, `${found.at(-1)!.key}\0`));
  });
}
