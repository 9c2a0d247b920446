/**
 * The rows of one commit log that are not in a key table yet, newest version of each. Keys and values are not copied: they lie in the
 * memory from which the log was written. That memory is never used again, so views of it stay true.
 *
 * An index of hashes finds a row by its key. For the order, rows are gathered by the first two bytes of their keys, and sorted there only when
 * somebody goes through them: writes do not pay for it.
 */

import { type ByteString, byteString, isTextAt } from '../base/bytes.ts';
import type { KeyWords } from '../base/key-words.ts';
import { RowIndex } from '../base/row-index.ts';
import type { Cursor, Direction } from './cursor.ts';
import { type IsBefore, sortRows } from './ordered-keys.ts';
import { PackedRows } from './packed-rows.ts';
import { prefixOf } from './prefix.ts';

/** A stretch of a log in memory. */
export interface LogMemory {
  readonly bytes: Uint8Array;
  /** Where its first byte lies in the log. */
  readonly base: number;
}

/** Fields of a row, the first four in the order in which they are filled; see `PackedRows`. */
const MEMORY = 1;
/** Where the value lies in its memory; the key lies right before it. */
const AT = 2;
/** Length of the value plus one, or 0: the key is deleted. */
const LENGTH = 3;
const KEY_LENGTH = 4;
/** What the row adds to the count of rows, plus two, once it is known what was there before; else 0. */
const COUNTED = 5;

/** Rows of a prefix that were sorted, from the first row up to below `end`. */
interface Sorted {
  readonly rows: readonly number[];
  readonly end: number;
}

/** The order of so few is found again each time. */
const sortedMin = 32;

export class Memtable {
  readonly log: number;
  /** What the rows here add to the counts of the tree, by prefix, as far as it is known. */
  readonly counts: Map<number, number> = new Map();
  /** Rows of which it is not known. */
  uncounted = 0;
  readonly #keys: KeyWords;
  /** Holds the numbers of rows plus one. */
  readonly #index: RowIndex = new RowIndex();
  readonly #rows: PackedRows = new PackedRows(5);
  readonly #memories: LogMemory[] = [];
  readonly #sorted: Map<number, Sorted> = new Map();

  /** @param log number of the log the rows are in */
  constructor(log: number, keys: KeyWords) {
    this.log = log;
    this.#keys = keys;
  }

  /** How many rows there are; they are numbered from 0 on. */
  get size(): number {
    return this.#rows.size;
  }

  /** The row of a key. */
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

  #bytesOf(row: number): Uint8Array {
    return this.#memories[this.#rows.get(row, MEMORY)]!.bytes;
  }

  /** Whether the key of a row comes before that of another. */
  readonly #isBefore: IsBefore = (one, other) => {
    const rows = this.#rows;
    const [a, b] = [this.#bytesOf(one), this.#bytesOf(other)];
    const [aEnd, bEnd] = [rows.get(one, AT), rows.get(other, AT)];
    let i = aEnd - rows.get(one, KEY_LENGTH);
    let j = bEnd - rows.get(other, KEY_LENGTH);
    for (; i < aEnd && j < bEnd; i++, j++) if (a[i] !== b[j]) return a[i]! < b[j]!;
    return j < bEnd;
  };

  /** Undefined if the key is deleted. */
  valueOf(row: number): Uint8Array | undefined {
    const length = this.#rows.get(row, LENGTH) - 1;
    if (length < 0) return undefined;
    const bytes = this.#bytesOf(row);
    return new Uint8Array(bytes.buffer, bytes.byteOffset + this.#rows.get(row, AT), length);
  }

  /** Where the value lies in the log. */
  placeOf(row: number): number {
    return this.#memories[this.#rows.get(row, MEMORY)]!.base + this.#rows.get(row, AT);
  }

  isCounted(row: number): boolean {
    return this.#rows.get(row, COUNTED) !== 0;
  }

  /**
   * @param at where the value lies in the memory
   * @param length of the value, or -1: the key is deleted
   */
  put(key: ByteString, memory: LogMemory, at: number, length: number): void {
    const rows = this.#rows;
    let row = this.find(key);
    if (row === undefined) {
      row = rows.add(prefixOf(key));
      this.#index.insert(this.#keys.hashOf(key), row + 1);
      this.uncounted++;
    } else {
      const counted = rows.get(row, COUNTED);
      if (counted !== 0) {
        this.uncounted++;
        this.#count(key, 2 - counted);
        rows.set(row, COUNTED, 0);
      }
    }
    if (this.#memories.at(-1) !== memory) this.#memories.push(memory);
    rows.fill(row, this.#memories.length - 1, at, length + 1, key.length);
  }

  /** It is known now what a row adds to the count. */
  settle(row: number, counted: number): void {
    this.#rows.set(row, COUNTED, counted + 2);
    this.uncounted--;
    this.#count(this.keyOf(row), counted);
  }

  /** The first key at or above `from`, or with `backward` the last one below it, and on from there. Good until a key is added. */
  cursor(from: ByteString, direction: Direction): MemoryCursor {
    return new MemoryCursor(this, from, direction);
  }

  /** The next prefix there is; see `PrefixSet`. */
  nextPrefix(prefix: number, step: 1 | -1): number {
    return this.#rows.prefixes.next(prefix, step);
  }

  /** The rows of a prefix in the order of their keys. */
  rowsOf(prefix: number): readonly number[] {
    const sorted = this.#sorted.get(prefix);
    const added = this.#rows.rowsOf(prefix, sorted?.end);
    if (added.length === 0) return sorted?.rows ?? [];
    sortRows(added, this.#isBefore);
    const rows = sorted === undefined ? added : merged(sorted.rows, added, this.#isBefore);
    if (rows.length >= sortedMin) this.#sorted.set(prefix, { rows, end: this.size });
    return rows;
  }

  #count(key: ByteString, change: number): void {
    if (change === 0) return;
    const prefix = prefixOf(key);
    this.counts.set(prefix, (this.counts.get(prefix) ?? 0) + change);
  }
}

/** Two ordered lists, which share no key, as one. */
function merged(a: readonly number[], b: readonly number[], isBefore: IsBefore): number[] {
  const out: number[] = [];
  for (let i = 0, j = 0; i < a.length || j < b.length; ) {
    out.push(j === b.length || (i < a.length && isBefore(a[i]!, b[j]!)) ? a[i++]! : b[j++]!);
  }
  return out;
}

export class MemoryCursor implements Cursor {
  key: ByteString | undefined;
  /** The row it stands on. */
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
    this.#settle();
  }

  /** Undefined if the key is deleted. */
  get value(): Uint8Array | undefined {
    return this.#table.valueOf(this.row);
  }

  next(): void {
    this.#at += this.#step;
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
    if (this.#at < 0 || this.#at >= this.#rows.length) {
      const prefix = this.#table.nextPrefix(this.#prefix + this.#step, this.#step);
      // No prefix is without rows.
      this.#rows = prefix < 0 ? [] : this.#table.rowsOf(prefix);
      if (prefix >= 0) this.#prefix = prefix;
      this.#at = this.#step > 0 ? 0 : this.#rows.length - 1;
    }
    const row = this.#rows[this.#at];
    this.key = row === undefined ? undefined : this.#table.keyOf(row);
    this.row = row ?? -1;
  }
}
