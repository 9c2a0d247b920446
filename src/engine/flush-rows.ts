/**
 * The rows of a memtable, as the worker that flushes it sees them. The main thread sends only their locations in the WAL
 * file, so the worker neither hashes keys nor visits overwritten rows.
 *
 * The worker rereads the keys and values from the page cache. Copying them would block the main thread for milliseconds,
 * and shared memory is freed only after both threads have collected garbage.
 */

import { type ByteString, byteString, writeText } from '../base/bytes.ts';
import type { DiskFile } from '../ports/disk.ts';
import { FRAME_KIND, parseFrame, readOrZero, saltOf } from './frame.ts';
import { type IsBefore, mergeRowsInto, sortRows } from './ordered-keys.ts';
import { PackedRows } from './packed-rows.ts';
import type { Task } from './task.ts';
import { INLINE_VALUE_BYTES_MAX, WAL_FIRST_COMMIT_OFFSET, type WalEnd } from './wal-format.ts';
import type { RowLocations, WalRow } from './worker-port.ts';

const readChunkBytes = 256 * 1024;
/** Bytes read or checksummed per unit of task cost. */
const bytesPerCost = 2048;

/** The fields of a row; see `RowLocations`. */
const AT = 1;
const KEY_LENGTH = 2;
const LENGTH = 3;
const KEY_END = 4;

const rowsPerBucketingStep = 512;
const rowsPerSortingStep = 256;
/** The rows of a slice are loaded together, so that their cache misses overlap. */
const sliceRowsMin = 32;
const cacheLineBytes = 64;
/** Receives what `#preload` reads, so that the compiler cannot omit the reads. */
const preloaded = new Uint8Array(1);

/**
 * Reads a WAL file, and verifies every commit. Returns false if it is damaged.
 * @param memory a buffer at least as long as the file
 */
export function* loadWalFile(file: DiskFile, store: number, end: WalEnd, memory: Uint8Array): Task<boolean> {
  const salt = saltOf(store, end.log);
  let verified = WAL_FIRST_COMMIT_OFFSET;
  for (let at = WAL_FIRST_COMMIT_OFFSET; at < end.bytes; at += readChunkBytes) {
    const chunk = memory.subarray(at, Math.min(end.bytes, at + readChunkBytes));
    if (!readOrZero(file, at, chunk)) return false;
    // Verify the complete commits now, while they are in the processor's cache.
    for (;;) {
      const frame = parseFrame(memory, verified, at + chunk.length, salt, verified);
      if (frame?.kind !== FRAME_KIND.commit) break;
      verified = frame.end;
    }
    yield (2 * chunk.length) / bytesPerCost;
  }
  return verified >= end.bytes;
}

/** Copies rows to their offsets in the WAL file, to flush a memtable whose file is damaged. */
export function restoreWalRows(rows: readonly WalRow[], memory: Uint8Array): void {
  for (const { key, keyEnd, value, at } of rows) {
    writeText(memory, keyEnd - key.length, key);
    if (value !== undefined) memory.set(value, at);
  }
}

export class FlushRows {
  /** The total length of the values that are too long to be inlined. */
  separatedBytes = 0;
  readonly #memory: Uint8Array;
  readonly #rows: PackedRows = new PackedRows(4);
  /** The rows of lower prefixes have been returned. */
  #prefix = 0;

  private constructor(memory: Uint8Array) {
    this.#memory = memory;
  }

  /** Groups rows by their keys' prefixes. @param memory the contents of the WAL file */
  static *of(memory: Uint8Array, locations: RowLocations): Task<FlushRows> {
    const rows = new FlushRows(memory);
    const prefixes = new Uint16Array(rowsPerBucketingStep);
    for (let first = 0; first < locations.offsets.length; first += rowsPerBucketingStep) {
      const count = Math.min(rowsPerBucketingStep, locations.offsets.length - first);
      rows.#add(locations, first, count, prefixes);
      yield count / 8;
    }
    return rows;
  }

  #add(
    { offsets, keyEnds, keyLengths, valueLengths }: RowLocations,
    first: number,
    count: number,
    prefixes: Uint16Array,
  ): void {
    const memory = this.#memory;
    const rows = this.#rows;
    // A loop of its own, so that the cache misses overlap.
    for (let i = 0; i < count; i++) {
      const end = keyEnds[first + i]!;
      const start = end - keyLengths[first + i]!;
      prefixes[i] = (start < end ? memory[start]! << 8 : 0) | (start + 1 < end ? memory[start + 1]! : 0);
    }
    for (let i = 0; i < count; i++) {
      const row = rows.add(prefixes[i]!);
      const length = valueLengths[first + i]!;
      rows.set(row, AT, offsets[first + i]!);
      rows.set(row, KEY_END, keyEnds[first + i]!);
      rows.set(row, KEY_LENGTH, keyLengths[first + i]!);
      rows.set(row, LENGTH, length + 1);
      if (length > INLINE_VALUE_BYTES_MAX) this.separatedBytes += length;
    }
  }

  /** Returns the next rows in key order, or none at the end. */
  *nextSlice(): Task<readonly number[]> {
    const buckets: number[][] = [];
    let count = 0;
    while (count < sliceRowsMin) {
      const prefix = this.#rows.prefixes.next(this.#prefix);
      if (prefix < 0) break;
      this.#prefix = prefix + 1;
      const bucket = this.#rows.rowsOf(prefix);
      buckets.push(bucket);
      count += bucket.length;
    }
    for (const bucket of buckets) if (bucket.length <= rowsPerSortingStep) this.#preload(bucket);
    const slice: number[] = [];
    for (let bucket of buckets) {
      if (bucket.length <= rowsPerSortingStep) sortRows(bucket, this.#isBefore);
      else bucket = yield* this.#sortInSteps(bucket);
      for (const row of bucket) slice.push(row);
    }
    return slice;
  }

  /** Sorting a large bucket at once would block the node, if the task runs on the main thread. */
  *#sortInSteps(bucket: readonly number[]): Task<number[]> {
    const sorted: number[] = [];
    for (let first = 0; first < bucket.length; first += rowsPerSortingStep) {
      const added = bucket.slice(first, first + rowsPerSortingStep);
      sortRows(added, this.#isBefore);
      mergeRowsInto(sorted, added, this.#isBefore);
      yield added.length;
    }
    return sorted;
  }

  /** Reads each cache line of the rows' keys and inlined values. */
  #preload(bucket: readonly number[]): void {
    const memory = this.#memory;
    const rows = this.#rows;
    let sum = 0;
    for (const row of bucket) {
      const at = rows.get(row, KEY_END);
      const last = at + Math.min(rows.get(row, LENGTH), INLINE_VALUE_BYTES_MAX) - 2;
      for (let line = at - rows.get(row, KEY_LENGTH); line < last; line += cacheLineBytes)
        sum ^= memory[line]!;
      sum ^= memory[last]!;
    }
    preloaded[0] = sum;
  }

  readonly #isBefore: IsBefore = (one, other) => {
    const memory = this.#memory;
    const rows = this.#rows;
    const oneEnd = rows.get(one, KEY_END);
    const otherEnd = rows.get(other, KEY_END);
    let i = oneEnd - rows.get(one, KEY_LENGTH);
    let j = otherEnd - rows.get(other, KEY_LENGTH);
    for (; i < oneEnd && j < otherEnd; i++, j++) if (memory[i] !== memory[j]) return memory[i]! < memory[j]!;
    return j < otherEnd;
  };

  keyOf(row: number): ByteString {
    const end = this.#rows.get(row, KEY_END);
    return byteString(this.#memory, end - this.#rows.get(row, KEY_LENGTH), end);
  }

  /** Returns the row's value, or undefined for a deletion. */
  valueOf(row: number): Uint8Array | undefined {
    const length = this.#rows.get(row, LENGTH) - 1;
    const at = this.#rows.get(row, AT);
    return length < 0 ? undefined : this.#memory.subarray(at, at + length);
  }

  /** Returns the value's offset in the WAL file. */
  walOffsetOf(row: number): number {
    return this.#rows.get(row, AT);
  }
}
