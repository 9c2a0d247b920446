/**
 * The storage port: an ordered map of byte strings to bytes, with atomic batches.
 *
 * Reads of one key are answered at once (`get`); batches are acknowledged later, when they are safe (`write`); ranges
 * are listed in pages (`range`). Every engine, real or simulated, passes one conformance suite
 * (`test/conformance/storage.ts`).
 *
 * Completions (`done`) come on a later turn or, for an engine that has nothing to wait for, before
 * `write` returns; a caller must bear both.
 */

import type { ByteString } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';

/**
 * How safe a batch is when `done` is called.
 * - `always`: on stable storage (fsync, shared by everything in the batch). Survives power loss.
 * - `interval`: handed to the operating system; fsync follows within the engine's interval. Survives
 *   `kill -9`, not a power loss within the interval.
 */
export type Durability = 'always' | 'interval';

/**
 * One change: `value` undefined deletes the key. The bytes must not change before `done` is called; the
 * engine keeps no hold on them after it.
 */
export interface StorageWrite {
  readonly key: ByteString;
  readonly value: Uint8Array | undefined;
}

export interface StorageEntry {
  readonly key: ByteString;
  readonly value: Uint8Array;
}

export interface RangeQuery {
  /** First key, included. */
  readonly from: ByteString;
  /** End, excluded. */
  readonly to: ByteString;
  /** At most this many entries (1 to 10,000). */
  readonly limit: number;
  /** The first `VALUE_HEAD_BYTES` of each value are enough: an engine may leave out the rest. */
  readonly headsOnly?: boolean;
}

export const VALUE_HEAD_BYTES = 32;

/** What an engine with files of its own tells besides. Bytes and counts since start, but for `bytesLive` and `bytesDead`. */
export interface FileFigures {
  /** Keys and values that are there, unpacked, and logs that are not flushed: what `bytesDisk` is held against. */
  readonly bytesLive: number;
  /** Bytes on disk of what was replaced or deleted: merging and cleaning free them. */
  readonly bytesDead: number;
  /** Rows asked for one by one, and those for which a file had to be read. */
  readonly gets: number;
  readonly getsFromFiles: number;
  /** Keys and values that were handed in, and all bytes that were written to files for them. */
  readonly bytesTaken: number;
  readonly bytesWritten: number;
  /** How often writes had to wait for work on the files. */
  readonly stalls: number;
}

/** Figures an engine tells about itself, for INFO and metrics. Bytes and counts since start. */
export interface StorageFigures {
  /** Bytes of keys and values held in memory by the engine. */
  readonly bytesMemory: number;
  /** Bytes on disk, 0 for a memory engine. Approximate. */
  readonly bytesDisk: number;
  /** Rows evicted to stay below `memoryBytesMax`. */
  readonly evictions: number;
  /** Batches committed, and fsyncs among them. */
  readonly commits: number;
  readonly syncs: number;
  /** Whether writes are refused for want of space now; left out by an engine that cannot be full. */
  readonly full?: boolean;
  readonly files?: FileFigures;
}

/** How many rows of a stretch count as keys. */
export interface RowCount {
  readonly rows: number;
  /** False while rows are written that were not looked at yet: then it is an estimate. */
  readonly isExact: boolean;
}

export interface Storage {
  /** Name of the engine, for INFO: `memory`, `disk`, … */
  readonly engine: string;
  /** Whether data outlives the process. */
  readonly durable: boolean;
  /** Whether it drops rows by itself to stay below a bound: a cache. Left out by one that never does. */
  readonly evicts?: boolean;
  /**
   * Why the engine cannot say that it still holds all it acknowledged, in words; left out when it can.
   * It says so at each opening until `lossNoted`.
   */
  readonly loss?: string | undefined;
  /** The loss is written down elsewhere, durably: the next opening need not tell of it. */
  lossNoted?(): void;
  /**
   * Set by the node; called when the engine opened its files anew while it ran: a disk that was full has room again,
   * and batches that were refused may be there after all; or damaged files were mended, and `loss` says what is gone.
   */
  onReopened?: (() => void) | undefined;
  /** Set by the node; called by an engine that `evicts` for each row it drops by itself. It must not call the engine. */
  onEvicted?: ((key: ByteString) => void) | undefined;
  /**
   * The value of `key`, or undefined. Sees every batch whose `done` was called; may or may not see
   * one that is still under way. The bytes belong to the caller only for reading.
   * @param isBrief they are looked at before the next write only: an engine may write over them then
   * @throws CodedError `corrupt` or `storage-failed` when the engine cannot tell whether the answer is right.
   */
  get(key: ByteString, isBrief?: boolean): Uint8Array | undefined;
  /**
   * As `get`, where the first `VALUE_HEAD_BYTES` of the value are enough, and are looked at before the engine is called again. Only of
   * engines for which that is less work.
   */
  head?(key: ByteString): Uint8Array | undefined;
  /** Applies all of `batch` or nothing. Batches are applied in the order they are handed in. */
  write(batch: readonly StorageWrite[], durability: Durability, done: (error?: CodedError) => void): void;
  /**
   * Stores one value before it returns, as `write` would; false if it does not take it, and `write` says why. Left out
   * by an engine that has to wait for something before a value is safe.
   */
  put?(key: ByteString, value: Uint8Array): boolean;
  /**
   * Entries of a range of keys, in byte order. Sees every batch handed in before the call. All that are there up to
   * the limit, or an error: entries that cannot be read are never left out.
   */
  range(
    query: RangeQuery,
    done: (error: CodedError | undefined, entries: readonly StorageEntry[]) => void,
  ): void;
  /**
   * How many keys there are, told without a walk over them. Left out by an engine that keeps no count.
   * @param ranges of what their first two bytes may be: pairs of start and end, in order
   */
  countRows?(ranges: readonly number[]): RowCount;
  figures(): StorageFigures;
  /** Waits for what is under way, makes it durable, and closes. Nothing may be called after it. */
  close(done: (error?: CodedError) => void): void;
}

/**
 * Optional interface of an engine that may drop rows to bound its memory (a cache): it then tells how a
 * row was used, for `OBJECT FREQ` and `OBJECT IDLETIME`.
 */
export interface StorageUsage {
  /** Seconds since the row was last read or written, or undefined when it is not there. */
  idleSeconds(key: ByteString): number | undefined;
  /** Logarithmic access counter as in Redis (0 to 255), or undefined when it is not there. */
  frequency(key: ByteString): number | undefined;
}
