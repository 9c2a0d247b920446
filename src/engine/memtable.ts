/**
 * The memtable: the newest version of each row in one unflushed WAL file. Keys and values are not copied;
 * they stay in the WAL's write buffers, which are never reused, so views of them remain valid.
 *
 * Point lookups use a hash index. For ordered access, rows are grouped by two-byte key prefix. A small bucket
 * is sorted only when it is scanned, so writes do not pay for ordering. A large one is sorted as it grows, since sorting it at
 * once would block the node.
 */

import { type ByteString, byteString, isTextAt } from '../base/bytes.ts';
import type { PackedKey } from '../base/packed-key.ts';
import { RowIndex } from '../base/row-index.ts';
import type { Cursor } from './cursor.ts';
import { type IsBefore, mergeRowsInto, sortRows } from './ordered-keys.ts';
import { PackedRows } from './packed-rows.ts';
import { prefixOf } from './prefix.ts';
import { PRELOAD_KEYS_MAX, preloadBytes } from './preload.ts';
import type { RowLocations, WalRow } from './worker-port.ts';

/** A buffer that holds part of a WAL file. */
export interface WalBuffer {
  readonly bytes: Uint8Array;
  /** The file offset of its first byte. */
  readonly base: number;
}

/** The fields of a row, the first four in the order of `PackedRows.fill`. */
const BUFFER = 1;
/** The end of the key in its buffer. The value follows, unless the row is a reference. */
const AT = 2;
/** The value length plus one, or 0 for a deletion. */
const LENGTH = 3;
const KEY_LENGTH = 4;
/**
 * The low two bits are the row's effect on the row count (-1, 0 or 1) plus two. The next two are the count of its key before this
 * memtable (0 or 1) plus one, which stays valid when the row is replaced. Each pair is 0 while its value is not known.
 */
const COUNTED = 5;
const DELTA_MASK = 3;
const EARLIER_SHIFT = 2;
/** For a reference (`wal-format.ts`), the value's offset in the WAL file. Otherwise 0. */
const REFERENCE = 6;

/** The cached sort order of a prefix's rows with numbers below `end`. */
interface Sorted {
  readonly rows: number[];
  readonly end: number;
}

/** The order of fewer rows than this is not cached. */
const sortedMin = 32;
/** The sampling interval of new keys, which are chosen by hash. The bucket of a sampled key is sorted if it has as many unsorted rows. */
const sortEvery = 256;

/** Receives what `preload` reads, so that the compiler cannot omit the reads. */
const preloaded = { rows: new Int32Array(PRELOAD_KEYS_MAX), ends: new Int32Array(PRELOAD_KEYS_MAX) };

export type OrderedMemtable = Pick<Memtable, 'cursor'>;

export class Memtable {
  readonly log: number;
  /** The number of rows whose effect on the counts is not known yet. */
  uncounted = 0;
  /**
   * For each prefix, its share of `uncounted` and the known change to the tree's row count, side by side. Indexed by the
   * prefix's first byte, and then by twice its second.
   */
  readonly #counts: (Int32Array | undefined)[] = new Array(256).fill(undefined);
  readonly #keys: PackedKey;
  /** Maps key hashes to row numbers plus one. */
  readonly #index: RowIndex = new RowIndex();
  readonly #rows: PackedRows;
  /** `#buffers` and `#bases` hold the two fields of each `WalBuffer`. */
  readonly #buffers: Uint8Array[];
  readonly #bases: number[];
  #lastBuffer: WalBuffer | undefined = undefined;
  readonly #sorted: Map<number, Sorted> = new Map();

  /**
   * @param log the number of the WAL file
   * @param original see `copy`
   */
  constructor(log: number, keys: PackedKey, original?: Memtable) {
    this.log = log;
    this.#keys = keys;
    this.#rows = new PackedRows(6, original === undefined ? undefined : original.#rows);
    this.#buffers = original === undefined ? [] : [...original.#buffers];
    this.#bases = original === undefined ? [] : [...original.#bases];
    for (const [prefix, { rows, end }] of original === undefined ? [] : original.#sorted)
      this.#sorted.set(prefix, { rows: rows.slice(), end });
  }

  /** Returns a copy that later writes do not change. It shares the keys and values, and has no hash index. */
  copy(): OrderedMemtable {
    return new Memtable(this.log, this.#keys, this);
  }

  /** The number of rows. Rows are numbered from 0. */
  get size(): number {
    return this.#rows.size;
  }

  /** Returns the row number of a key, if present. */
  find(key: ByteString, hash: number = this.#keys.hashOf(key)): number | undefined {
    const index = this.#index;
    for (let found = index.find(hash); found !== 0; found = index.find(hash, found)) {
      const row = found - 1;
      if (this.#rows.get(row, KEY_LENGTH) !== key.length) continue;
      if (isTextAt(this.#bytesOf(row), this.#rows.get(row, AT) - key.length, key)) return row;
    }
    return undefined;
  }

  /** Reads the memory that `find` needs for several keys; see `preload.ts`. */
  preload(hashes: Int32Array, count: number): void {
    const { rows, ends } = preloaded;
    for (let i = 0; i < count; i++) rows[i] = this.#index.find(hashes[i]!) - 1;
    for (let i = 0; i < count; i++) ends[i] = rows[i]! < 0 ? 0 : this.#rows.get(rows[i]!, AT);
    for (let i = 0; i < count; i++) if (ends[i]! > 0) ends[i] = this.#bytesOf(rows[i]!)[ends[i]! - 1]!;
  }

  /** Like `preload`, and also for `valueOf`. */
  preloadValues(hashes: Int32Array, count: number): void {
    this.preload(hashes, count);
    for (let i = 0; i < count; i++) {
      const row = preloaded.rows[i]!;
      if (row < 0) continue;
      const buffer = this.#valueBufferOf(row);
      preloadBytes(
        this.#buffers[buffer]!,
        this.walOffsetOf(row) - this.#bases[buffer]!,
        this.#rows.get(row, LENGTH),
      );
    }
  }

  keyOf(row: number): ByteString {
    const end = this.#rows.get(row, AT);
    return byteString(this.#bytesOf(row), end - this.#rows.get(row, KEY_LENGTH), end);
  }

  prefixOf(row: number): number {
    const end = this.#rows.get(row, AT);
    const start = end - this.#rows.get(row, KEY_LENGTH);
    const bytes = this.#bytesOf(row);
    return (start < end ? bytes[start]! << 8 : 0) | (start + 1 < end ? bytes[start + 1]! : 0);
  }

  #bytesOf(row: number): Uint8Array {
    return this.#buffers[this.#rows.get(row, BUFFER)]!;
  }

  /** Compares two rows by key. */
  readonly #isBefore: IsBefore = (one, other) => {
    const rows = this.#rows;
    const a = this.#bytesOf(one);
    const b = this.#bytesOf(other);
    const aEnd = rows.get(one, AT);
    const bEnd = rows.get(other, AT);
    let i = aEnd - rows.get(one, KEY_LENGTH);
    let j = bEnd - rows.get(other, KEY_LENGTH);
    for (; i < aEnd && j < bEnd; i++, j++) if (a[i] !== b[j]) return a[i]! < b[j]!;
    return j < bEnd;
  };

  /** Returns the row's value, or undefined for a deletion. */
  valueOf(row: number): Uint8Array | undefined {
    const length = this.#rows.get(row, LENGTH) - 1;
    if (length < 0) return undefined;
    const buffer = this.#valueBufferOf(row);
    const at = this.walOffsetOf(row) - this.#bases[buffer]!;
    return this.#buffers[buffer]!.subarray(at, at + length);
  }

  /** Returns the number of the buffer that holds the row's value. */
  #valueBufferOf(row: number): number {
    let buffer = this.#rows.get(row, BUFFER);
    const reference = this.#rows.get(row, REFERENCE);
    if (reference !== 0) while (this.#bases[buffer]! > reference) buffer--;
    return buffer;
  }

  /** Returns where the rows lie in the WAL file, for the flush. */
  locations(): RowLocations {
    const offsets = new Uint32Array(this.size);
    const keyEnds = new Uint32Array(this.size);
    const keyLengths = new Uint32Array(this.size);
    const valueLengths = new Int32Array(this.size);
    for (let row = 0; row < offsets.length; row++) {
      offsets[row] = this.walOffsetOf(row);
      keyEnds[row] = this.#keyEndOf(row);
      keyLengths[row] = this.#rows.get(row, KEY_LENGTH);
      valueLengths[row] = this.#rows.get(row, LENGTH) - 1;
    }
    return { offsets, keyEnds, keyLengths, valueLengths };
  }

  /** Exports the rows as plain data, to flush them when their WAL file is damaged. */
  walRows(): WalRow[] {
    return Array.from({ length: this.size }, (_, row) => ({
      key: this.keyOf(row),
      keyEnd: this.#keyEndOf(row),
      value: this.valueOf(row),
      at: this.walOffsetOf(row),
    }));
  }

  /** Returns the value's offset in the WAL file. */
  walOffsetOf(row: number): number {
    return this.#rows.get(row, REFERENCE) || this.#keyEndOf(row);
  }

  /** Returns the offset in the WAL file at which the key ends. */
  #keyEndOf(row: number): number {
    return this.#bases[this.#rows.get(row, BUFFER)]! + this.#rows.get(row, AT);
  }

  isCounted(row: number): boolean {
    return (this.#rows.get(row, COUNTED) & DELTA_MASK) !== 0;
  }

  /** Returns the count of a row's key before this memtable, if the key has been counted. */
  earlierCountOf(row: number): number | undefined {
    const earlier = this.#rows.get(row, COUNTED) >> EARLIER_SHIFT;
    return earlier === 0 ? undefined : earlier - 1;
  }

  /**
   * Inserts or replaces a row. Returns true if the key is new.
   * @param at the end of the key in the buffer
   * @param length the value length, or -1 for a deletion
   * @param reference the value's offset in the WAL file, if it does not follow the key
   */
  put(
    key: ByteString,
    buffer: WalBuffer,
    at: number,
    length: number,
    reference?: number,
    hash: number = this.#keys.hashOf(key),
  ): boolean {
    const rows = this.#rows;
    let row = this.find(key, hash);
    const isNew = row === undefined;
    if (row === undefined) {
      row = rows.add(prefixOf(key));
      this.#index.insert(hash, row + 1);
      this.#count(prefixOf(key), 1, 0);
    } else {
      const counted = rows.get(row, COUNTED);
      if ((counted & DELTA_MASK) !== 0) {
        this.#count(prefixOf(key), 1, 2 - (counted & DELTA_MASK));
        rows.set(row, COUNTED, counted & ~DELTA_MASK);
      }
    }
    if (this.#lastBuffer !== buffer) {
      this.#lastBuffer = buffer;
      this.#buffers.push(buffer.bytes);
      this.#bases.push(buffer.base);
    }
    rows.fill(row, this.#buffers.length - 1, at, length + 1, key.length);
    rows.set(row, REFERENCE, reference ?? 0);
    if (isNew && hash % sortEvery === 0) this.#sort(prefixOf(key), sortEvery);
    return isNew;
  }

  /** Records the count of a row, and that of its key before this memtable. Each is 0 or 1. */
  setCounts(row: number, count: number, earlier: number): void {
    this.#rows.set(row, COUNTED, ((earlier + 1) << EARLIER_SHIFT) | (count - earlier + 2));
    this.#count(this.prefixOf(row), -1, count - earlier);
  }

  uncountedOf(prefix: number): number {
    return this.#counts[prefix >>> 8]?.[2 * (prefix & 0xff)] ?? 0;
  }

  /** Returns the known change to the tree's row count of a prefix. */
  countDeltaOf(prefix: number): number {
    return this.#counts[prefix >>> 8]?.[2 * (prefix & 0xff) + 1] ?? 0;
  }

  #count(prefix: number, uncounted: number, delta: number): void {
    this.uncounted += uncounted;
    this.#counts[prefix >>> 8] ??= new Int32Array(2 * 256);
    const counts = this.#counts[prefix >>> 8]!;
    counts[2 * (prefix & 0xff)]! += uncounted;
    counts[2 * (prefix & 0xff) + 1]! += delta;
  }

  /** Returns a cursor at the first key at or above `from`. Valid until a key is added. */
  cursor(from: ByteString): MemtableCursor {
    return new MemtableCursor(this, from);
  }

  /** Returns the next prefix in use; see `PrefixSet`. */
  nextPrefix(prefix: number): number {
    return this.#rows.prefixes.next(prefix);
  }

  /** Returns the rows of a prefix in key order. */
  rowsOf(prefix: number): readonly number[] {
    return this.#sort(prefix, 1);
  }

  /** Returns the prefix's sorted rows. The unsorted ones join them if there are at least `unsortedMin`. */
  #sort(prefix: number, unsortedMin: number): readonly number[] {
    const sorted = this.#sorted.get(prefix);
    const added = this.#rows.rowsOf(prefix, sorted?.end);
    if (added.length < unsortedMin) return sorted?.rows ?? [];
    sortRows(added, this.#isBefore);
    if (sorted !== undefined) mergeRowsInto(sorted.rows, added, this.#isBefore);
    const rows = sorted?.rows ?? added;
    if (rows.length >= sortedMin) this.#sorted.set(prefix, { rows, end: this.size });
    return rows;
  }
}

export class MemtableCursor implements Cursor {
  key: ByteString | undefined;
  /** The current row. */
  row = -1;
  readonly #table: Memtable;
  #prefix: number;
  #rows: readonly number[];
  #at: number;

  constructor(table: Memtable, from: ByteString) {
    this.#table = table;
    this.#prefix = prefixOf(from);
    this.#rows = table.rowsOf(this.#prefix);
    this.#at = this.#rowsBelow(from);
    this.#settle();
  }

  /** Undefined for a deletion. */
  get value(): Uint8Array | undefined {
    return this.#table.valueOf(this.row);
  }

  next(): void {
    this.#at++;
    this.#settle();
  }

  #rowsBelow(key: ByteString): number {
    let low = 0;
    let high = this.#rows.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#table.keyOf(this.#rows[middle]!) < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #settle(): void {
    if (this.#at >= this.#rows.length) {
      const prefix = this.#table.nextPrefix(this.#prefix + 1);
      // Every prefix in the set has at least one row.
      this.#rows = prefix < 0 ? [] : this.#table.rowsOf(prefix);
      if (prefix >= 0) this.#prefix = prefix;
      this.#at = 0;
    }
    const row = this.#rows[this.#at];
    this.key = row === undefined ? undefined : this.#table.keyOf(row);
    this.row = row ?? -1;
  }
}
