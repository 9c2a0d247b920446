/**
 * The storage port: an ordered map from byte strings to bytes, with atomic write batches.
 *
 * Point reads (`get`) are synchronous, write batches (`write`) are acknowledged once durable, and ranges (`range`)
 * are read in pages. Every engine, real or simulated, passes `test/conformance/storage.ts`.
 *
 * Callbacks (`done`) run in a later event-loop iteration or, if the engine has nothing to wait for, before
 * the call returns; callers must handle both.
 */

import type { ByteString } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';

/**
 * How durable a write batch is when `done` is called.
 * - `always`: fsynced, with one fsync for the whole write batch. Survives a power loss.
 * - `interval`: written to the operating system, and fsynced within the engine's interval. Survives
 *   `kill -9`, but not a power loss within the interval.
 */
export type Durability = 'always' | 'interval';

/**
 * A put, or a delete if `value` is undefined. The bytes must not change before `done` is called; the engine
 * does not reference them afterwards.
 */
export interface StorageWrite {
  readonly key: ByteString;
  readonly value: Uint8Array | undefined;
  /** Receives the location of the value, so that later writes can name it as their `source`. */
  readonly place?: ValuePlace;
  /**
   * States that the value equals a part of one that was submitted earlier, possibly in this write batch. The engine may then store a
   * reference instead of a copy. It makes no difference whether the earlier write has failed, or its key has changed since.
   */
  readonly source?: ValueSource | undefined;
}

/** Where an engine has written a value. Only the engine uses the fields. */
export class ValuePlace {
  file: object | undefined = undefined;
  at = 0;
}

export interface ValueSource {
  readonly place: ValuePlace;
  /** The offset of the part in the earlier value. */
  readonly offset: number;
}

export interface StorageEntry {
  readonly key: ByteString;
  readonly value: Uint8Array;
  /** The length of the whole value, if `value` is only its head. */
  readonly valueLength?: number;
}

export interface RangeQuery {
  /** Start key, inclusive. */
  readonly from: ByteString;
  /** End key, exclusive. */
  readonly to: ByteString;
  /** At most this many entries (1 to 10,000). */
  readonly limit: number;
  /**
   * The page ends after the entry with which its values reach this many bytes, so it is never empty for lack
   * of room. A caller that sets it detects the last page with `isPageFull`.
   */
  readonly bytesMax?: number;
  /** Only the first `VALUE_HEAD_BYTES` of each value are needed; the engine may omit the rest. */
  readonly headsOnly?: boolean;
  /** The page need not reflect write batches that are not acknowledged yet, so the engine does not wait for them. */
  readonly skipsUnacknowledged?: boolean;
}

/** `Storage.sampleKeys` returns at most one key for about this many rows. */
export const SAMPLE_GAP_ROWS_MIN = 128;

export const VALUE_HEAD_BYTES = 32;

/** The `bytesMax` of background scans. Reading such a page takes a few milliseconds. */
export const PAGE_BYTES: number = 512 * 1024;

/** Returns true if the page ended at one of the query's limits, so that the range may have more entries. */
export function isPageFull(
  { limit, bytesMax }: Pick<RangeQuery, 'limit' | 'bytesMax'>,
  entries: readonly StorageEntry[],
): boolean {
  if (entries.length >= limit) return true;
  if (bytesMax === undefined || entries.length === 0) return false;
  let bytes = 0;
  for (const { value } of entries) bytes += value.length;
  return bytes >= bytesMax;
}

/**
 * Additional statistics of a file-based engine. Cumulative since startup, except `bytesLive` and `bytesDead`.
 */
export interface FileStats {
  /** Uncompressed live keys and values, plus unflushed WAL files: the baseline for space amplification. */
  readonly bytesLive: number;
  /** Disk bytes of overwritten or deleted data, which compaction and value-log garbage collection reclaim. */
  readonly bytesDead: number;
  /** Point reads, and how many of them had to read a file. */
  readonly gets: number;
  readonly getsFromFiles: number;
  /**
   * Key and value bytes ingested, and total bytes written to files. Their ratio is the write amplification.
   */
  readonly bytesTaken: number;
  readonly bytesWritten: number;
  /** The number of write stalls. */
  readonly stalls: number;
}

/** Engine statistics for INFO and metrics. Counters are cumulative since startup. */
export interface StorageStats {
  /** Bytes of keys and values held in memory by the engine. */
  readonly bytesMemory: number;
  /** Bytes on disk, 0 for a memory engine. Approximate. */
  readonly bytesDisk: number;
  /** Write batches committed, and fsyncs issued. */
  readonly commits: number;
  readonly syncs: number;
  /** True while writes are rejected for lack of space. Omitted by engines that cannot fill up. */
  readonly full?: boolean;
  readonly files?: FileStats;
}

/** The number of rows in a range that count as keys. */
export interface RowCount {
  readonly rows: number;
  /** False while recent writes have not been counted yet; `rows` is then an estimate. */
  readonly isExact: boolean;
}

/** The content of a store at one instant. It does not survive a restart. */
export interface StorageSnapshot {
  /**
   * Like `Storage.range`.
   * @throws CodedError if the rows are unreadable, or the engine has given up the snapshot to make room for writes
   */
  range(query: RangeQuery): readonly StorageEntry[];
  /** Releases the memory and disk space that the snapshot holds. */
  close(): void;
}

/** How much of a value a read needs: the first `VALUE_HEAD_BYTES`, or all. */
export type ReadExtent = 'header' | 'value';

/** Lets a caller wait for a slow disk without blocking. It only affects how long a later `get` or `head` takes. */
export interface Prefetcher {
  /** True while reads often wait for the device. */
  readonly hasSlowReads: boolean;
  /** Returns true if the read would access a file. */
  isCold(key: ByteString, extent: ReadExtent): boolean;
  /** Calls `done` when the read is unlikely to wait for the device. */
  prefetch(key: ByteString, extent: ReadExtent, done: () => void): void;
}

/** One place that a lookup visited. */
export interface LookupStep {
  readonly place: 'memtable' | 'sstable';
  /** The SSTable, or the memtable's WAL file. */
  readonly file: string;
  /** `filtered`: the SSTable's Bloom filter ruled the key out. A deletion marker counts as `found`. */
  readonly result: 'found' | 'absent' | 'filtered';
  readonly fileReads: number;
}

export interface StorageLayout {
  /** The current WAL file, and the number of its last commit. */
  readonly wal: { readonly file: string; readonly bytes: number; readonly commit: number };
  /** The number of rows in all memtables. */
  readonly memtableRows: number;
  readonly sstables: number;
}

/** Shows the inside of an LSM tree, for the guided tours. */
export interface StorageInspector {
  layout(): StorageLayout;
  /**
   * Looks a key up, bypassing the row cache, and returns the places visited, in order.
   * @throws CodedError as `Storage.get`
   */
  trace(key: ByteString): readonly LookupStep[];
  /** Starts a new memtable, as if the current one were full. Its flush continues after `done`. */
  flushMemtable(done: (error?: CodedError) => void): void;
}

/** Temporary data that does not fit into memory. It is no part of the store, and does not survive a restart. */
export interface ScratchSpace {
  /** Returns an empty file, which costs nothing until its first append. */
  create(): ScratchFile;
  /** Calls `proceed` once few appends wait for the device. A bulk writer waits for this, or its appends may be refused. */
  afterWrites(proceed: () => void): void;
}

export interface ScratchFile {
  /** True once the file is closed, a read has failed, or the engine has taken the space back. It must not be read then. */
  readonly isLost: boolean;
  /** Stores a copy, which is readable at once, and returns its offset. Returns undefined if the disk is too full or too slow. */
  append(bytes: Uint8Array): number | undefined;
  /**
   * Returns the bytes of one append. They are never overwritten.
   * @throws CodedError if they are unreadable or damaged
   */
  read(at: number, length: number): Uint8Array;
  close(): void;
}

export interface Storage {
  /** Name of the engine, for INFO: `memory`, `disk`, … */
  readonly engine: string;
  /** True if data survives a process restart. */
  readonly durable: boolean;
  /** The bytes that a row takes beyond its key and value, if they count towards the size limit. */
  readonly rowOverheadBytes?: number;
  /** The length from which a value gains from `StorageWrite.source`. Omitted by engines that ignore it. */
  readonly referenceBytesMin?: number;
  /**
   * Set, to a description, if the engine may have lost acknowledged data. Reported on every open until
   * `lossRecorded` is called.
   */
  readonly loss?: string | undefined;
  /** False if only unsynced write batches may be missing, so that the store is in a state that it once had. */
  readonly isLossCertain?: boolean;
  /** Confirms that the loss is durably recorded elsewhere, so the next open need not report it. */
  lossRecorded?(): void;
  /**
   * Set by the node. Called when the engine reopens its files at runtime: either a full disk has space again,
   * and rejected write batches may have been stored after all, or damaged files were repaired, and `loss` describes
   * what is gone.
   */
  onReopened?: (() => void) | undefined;
  /**
   * Returns the value of `key`, or undefined. Sees every acknowledged write batch, and may see one in flight. The
   * returned bytes are read-only.
   * @param isBrief the caller uses the bytes only until the next write, so the engine may then overwrite them
   * @throws CodedError `corrupt` or `storage-failed` if the engine cannot guarantee a correct result
   */
  get(key: ByteString, isBrief?: boolean): Uint8Array | undefined;
  /**
   * Like `get`, but may return only the first `VALUE_HEAD_BYTES`, valid until the next call to the engine.
   * Implemented only where it is cheaper than `get`.
   */
  head?(key: ByteString): Uint8Array | undefined;
  /** A hint that these keys are about to be read. The engine loads its memory for them into the processor's cache, all at once. */
  preload?(keys: readonly ByteString[]): void;
  /**
   * Notes a time, a 32-bit integer, with a stored key. Returns false if there is no such key. Implemented only where it
   * costs next to nothing after `get`.
   */
  touch?(key: ByteString, time: number): boolean;
  /** Returns the last time that `touch` noted, or 0. */
  touchedAt?(key: ByteString): number;
  /**
   * By how many milliseconds fsyncs are overdue, which is sooner if `afterSync` waits for them. On a slow or hung device, write batches
   * of durability `interval` still complete, and only this shows it. Omitted by engines that write no files.
   */
  readonly syncOverdueMs?: number;
  /** Omitted by engines that read no files. */
  readonly prefetcher?: Prefetcher;
  /** Omitted by engines that write no files. */
  readonly scratch?: ScratchSpace;
  /** Omitted by engines that are not LSM trees. */
  readonly inspector?: StorageInspector;
  /**
   * Returns the length of the value without reading it, or 0 if there is none. Omitted by engines that cannot.
   * @throws CodedError as `get`
   */
  sizeOf?(key: ByteString): number;
  /** Applies `batch` atomically. Write batches are applied in submission order. */
  write(batch: readonly StorageWrite[], durability: Durability, done: (error?: CodedError) => void): void;
  /**
   * Calls `done` once all acknowledged write batches are fsynced, or the engine has failed for good. Unlike a write batch of durability
   * `always`, it delays no later write batch. Omitted by engines that write no files.
   */
  afterSync?(done: (error?: CodedError) => void): void;
  /**
   * Announces that about `bytes` of the stored data will soon be deleted, which replaces the previous estimate. It affects only
   * how the engine arranges its files. Omitted by engines that write none.
   */
  expectDeletions?(bytes: number): void;
  /** Stores one value synchronously. Omitted by engines that must wait for durability. */
  put?(key: ByteString, value: Uint8Array): void;
  /**
   * Reads a key range in byte order. Sees every write batch submitted before the call. Returns all entries up to
   * the limits, or an error: unreadable entries are never skipped silently.
   */
  range(
    query: RangeQuery,
    done: (error: CodedError | undefined, entries: readonly StorageEntry[]) => void,
  ): void;
  /**
   * Returns a snapshot of all acknowledged write batches. No write batch may be in flight.
   * @throws CodedError `storage-failed`
   */
  snapshot(): StorageSnapshot;
  /**
   * Returns the number of keys without a scan. Omitted by engines that keep no counts.
   * @param ranges sorted (start, end) pairs over the first two bytes of the key
   */
  countRows?(ranges: readonly number[]): RowCount;
  /**
   * Returns at most `countMax` keys, in any order, such that the ranges between them take similar times to read. Some may no
   * longer exist. It reads no file.
   */
  sampleKeys?(countMax: number): ByteString[];
  stats(): StorageStats;
  /** Waits for operations in flight, makes them durable, and closes the engine. No calls may follow. */
  close(done: (error?: CodedError) => void): void;
}
