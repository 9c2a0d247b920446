/**
 * The memtable: the newest version of each row in one unflushed WAL file. Keys and values are not copied;
 * they stay in the WAL's write buffers, which are never reused, so views of them remain valid.
 *
 * Point lookups use a hash index. For ordered access, rows are grouped by two-byte key prefix, and a group is
 * sorted only when it is scanned, so writes do not pay for ordering.
 */

import { type ByteString, byteString, isTextAt } from '../base/bytes.ts';
import type { PackedKey } from '../base/packed-key.ts';
import { RowIndex } from '../base/row-index.ts';
import type { Cursor, Direction } from './cursor.ts';
import { type IsBefore, sortRows } from './ordered-keys.ts';
import { PackedRows } from './packed-rows.ts';
import { prefixOf } from './prefix.ts';

/** A buffer that holds part of a WAL file. */
export interface WalBuffer {
  readonly bytes: Uint8Array;
  /** The file offset of its first byte. */
  readonly base: number;
}

/** The fields of a row, the first four in the order of `PackedRows.fill`. */
const BUFFER = 1;
/** The value's offset in its buffer. The key directly precedes it. */
const AT = 2;
/** The value length plus one, or 0 for a deletion. */
const LENGTH = 3;
const KEY_LENGTH = 4;
/** The row's effect on the row count (-1, 0 or 1) plus two, or 0 if that is not known yet. */
const COUNTED = 5;

/** The cached sort order of a prefix's rows with numbers below `end`. */
interface Sorted {
  readonly rows: readonly number[];
  readonly end: number;
}

/** The order of fewer rows than this is not cached. */
const sortedMin = 32;

export type OrderedMemtable = Pick<Memtable, 'cursor'>;

export class Memtable {
  readonly log: number;
  /** The known change to the tree's row counts, by prefix. */
  readonly counts: Map<number, number> = new Map();
  /** The number of rows whose effect on the counts is not known yet. */
  uncounted = 0;
  /** The same by prefix, indexed by its first and second byte. */
  readonly #uncounted: (Int32Array | undefined)[] = new Array(256).fill(undefined);
  readonly #keys: PackedKey;
  /** Maps key hashes to row numbers plus one. */
  readonly #index: RowIndex = new RowIndex();
  readonly #rows: PackedRows;
  readonly #buffers: WalBuffer[];
  readonly #sorted: Map<number, Sorted> = new Map();

  /**
   * @param log the number of the WAL file
   * @param original see `copy`
   */
  constructor(log: number, keys: PackedKey, original?: Memtable) {
    this.log = log;
    this.#keys = keys;
    this.#rows = new PackedRows(5, original === undefined ? undefined : original.#rows);
    this.#buffers = original === undefined ? [] : [...original.#buffers];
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
  find(key: ByteString): number | undefined {
    const hash = this.#keys.hashOf(key);
    const index = this.#index;
    for (let found = index.find(hash); found !== 0; found = index.find(hash, found)) {
      const row = found - 1;
      if (this.#rows.get(row, KEY_LENGTH) !== key.length) continue;
      if (isTextAt(this.#bytesOf(row), this.#rows.get(row, AT) - key.length, key)) return row;
    }
    return undefined;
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
    return this.#buffers[this.#rows.get(row, BUFFER)]!.bytes;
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
    const bytes = this.#bytesOf(row);
    return new Uint8Array(bytes.buffer, bytes.byteOffset + this.#rows.get(row, AT), length);
  }

  /** Returns the total length of the values that are longer than `bytes`. */
  valueBytesAbove(bytes: number): number {
    let total = 0;
    for (let row = 0; row < this.size; row++) {
      const length = this.#rows.get(row, LENGTH) - 1;
      if (length > bytes) total += length;
    }
    return total;
  }

  /** Returns the value's offset in the WAL file. */
  walOffsetOf(row: number): number {
    return this.#buffers[this.#rows.get(row, BUFFER)]!.base + this.#rows.get(row, AT);
  }

  isCounted(row: number): boolean {
    return this.#rows.get(row, COUNTED) !== 0;
  }

  /**
   * Inserts or replaces a row. Returns true if the key is new.
   * @param at the value's offset in the buffer
   * @param length the value length, or -1 for a deletion
   */
  put(key: ByteString, buffer: WalBuffer, at: number, length: number): boolean {
    const rows = this.#rows;
    let row = this.find(key);
    const isNew = row === undefined;
    if (row === undefined) {
      row = rows.add(prefixOf(key));
      this.#index.insert(this.#keys.hashOf(key), row + 1);
      this.#addUncounted(key, 1);
    } else {
      const counted = rows.get(row, COUNTED);
      if (counted !== 0) {
        this.#addUncounted(key, 1);
        this.#count(key, 2 - counted);
        rows.set(row, COUNTED, 0);
      }
    }
    if (this.#buffers.at(-1) !== buffer) this.#buffers.push(buffer);
    rows.fill(row, this.#buffers.length - 1, at, length + 1, key.length);
    return isNew;
  }

  /** Records the row's effect on the row count. */
  setCountDelta(row: number, counted: number): void {
    this.#rows.set(row, COUNTED, counted + 2);
    const key = this.keyOf(row);
    this.#addUncounted(key, -1);
    this.#count(key, counted);
  }

  uncountedOf(prefix: number): number {
    return this.#uncounted[prefix >>> 8]?.[prefix & 0xff] ?? 0;
  }

  #addUncounted(key: ByteString, change: number): void {
    const prefix = prefixOf(key);
    this.uncounted += change;
    this.#uncounted[prefix >>> 8] ??= new Int32Array(256);
    this.#uncounted[prefix >>> 8]![prefix & 0xff]! += change;
  }

  /**
   * Returns a cursor at the first key at or above `from`, or going `backward`, at the last key below it.
   * Valid until a key is added.
   */
  cursor(from: ByteString, direction: Direction): MemtableCursor {
    return new MemtableCursor(this, from, direction);
  }

  /** Returns the next prefix in use; see `PrefixSet`. */
  nextPrefix(prefix: number, step: 1 | -1): number {
    return this.#rows.prefixes.next(prefix, step);
  }

  /** Returns the rows of a prefix in key order. */
  rowsOf(prefix: number): readonly number[] {
    const sorted = this.#sorted.get(prefix);
    const added = this.#rows.rowsOf(prefix, sorted?.end);
    if (added.length === 0) return sorted?.rows ?? [];
    sortRows(added, this.#isBefore);
    const rows = sorted === undefined ? added : mergeSorted(sorted.rows, added, this.#isBefore);
    if (rows.length >= sortedMin) this.#sorted.set(prefix, { rows, end: this.size });
    return rows;
  }

  #count(key: ByteString, change: number): void {
    if (change === 0) return;
    const prefix = prefixOf(key);
    this.counts.set(prefix, (this.counts.get(prefix) ?? 0) + change);
  }
}

/** Merges two sorted lists with disjoint keys. */
function mergeSorted(a: readonly number[], b: readonly number[], isBefore: IsBefore): number[] {
  const out: number[] = [];
  for (let i = 0, j = 0; i < a.length || j < b.length; ) {
    out.push(j === b.length || (i < a.length && isBefore(a[i]!, b[j]!)) ? a[i++]! : b[j++]!);
  }
  return out;
}

export class MemtableCursor implements Cursor {
  key: ByteString | undefined;
  /** The current row. */
  row = -1;
  readonly #table: Memtable;
  readonly #step: 1 | -1;
  #prefix: number;
  #rows: readonly number[];
  #at: number;

  constructor(table: Memtable, from: ByteString, direction: Direction) {
    this.#table = table;
    this.#step = direction === 'forward' ? 1 : -1;
    this.#prefix = prefixOf(from);
    this.#rows = table.rowsOf(this.#prefix);
    const below = this.#rowsBelow(from);
    this.#at = direction === 'forward' ? below : below - 1;
    this.#setCountDelta();
  }

  /** Undefined for a deletion. */
  get value(): Uint8Array | undefined {
    return this.#table.valueOf(this.row);
  }

  next(): void {
    this.#at += this.#step;
    this.#setCountDelta();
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

  #setCountDelta(): void {
    if (this.#at < 0 || this.#at >= this.#rows.length) {
      const prefix = this.#table.nextPrefix(this.#prefix + this.#step, this.#step);
      // Every prefix in the set has at least one row.
      this.#rows = prefix < 0 ? [] : this.#table.rowsOf(prefix);
      if (prefix >= 0) this.#prefix = prefix;
      this.#at = this.#step > 0 ? 0 : this.#rows.length - 1;
    }
    const row = this.#rows[this.#at];
    this.key = row === undefined ? undefined : this.#table.keyOf(row);
    this.row = row ?? -1;
  }
}
