/**
 * Fixed-width rows in one typed array, grouped by two-byte key prefix. An object per row would live long enough
 * to be copied repeatedly by the garbage collector, which pauses the event loop.
 */

import { PrefixSet } from './prefix.ts';

const rowsInitial = 512;

/** A table of rows with 32-bit fields, numbered in insertion order. */
export class PackedRows {
  size: number;
  readonly prefixes: PrefixSet;
  readonly #width: number;
  #fields: Uint32Array;
  /**
   * The head of each prefix's linked list (row number plus one), indexed by first and second byte. Field 0 of
   * a row links to the previous one.
   */
  readonly #last: (Uint32Array | undefined)[];

  /**
   * @param fields the number of fields per row
   * @param original a table to copy
   */
  constructor(fields: number, original?: PackedRows) {
    this.#width = fields + 1;
    this.size = original?.size ?? 0;
    this.prefixes = new PrefixSet(original?.prefixes);
    this.#fields =
      original === undefined ? new Uint32Array(rowsInitial * this.#width) : original.#fields.slice();
    this.#last =
      original === undefined ? new Array(256).fill(undefined) : original.#last.map((last) => last?.slice());
  }

  /** Adds a zeroed row for a key with the given two-byte prefix, and returns its number. */
  add(prefix: number): number {
    const row = this.size++;
    if (row * this.#width === this.#fields.length) {
      const larger = new Uint32Array(2 * this.#fields.length);
      larger.set(this.#fields);
      this.#fields = larger;
    }
    this.#last[prefix >>> 8] ??= new Uint32Array(256);
    const last = this.#last[prefix >>> 8]!;
    const before = last[prefix & 0xff]!;
    if (before === 0) this.prefixes.add(prefix);
    else this.#fields[row * this.#width] = before;
    last[prefix & 0xff] = row + 1;
    return row;
  }

  /** @param field 1-based */
  get(row: number, field: number): number {
    return this.#fields[row * this.#width + field]!;
  }

  set(row: number, field: number, value: number): void {
    this.#fields[row * this.#width + field] = value;
  }

  /** Sets the first four fields of a row. */
  fill(row: number, first: number, second: number, third: number, fourth: number): void {
    const fields = this.#fields;
    const at = row * this.#width;
    fields[at + 1] = first;
    fields[at + 2] = second;
    fields[at + 3] = third;
    fields[at + 4] = fourth;
  }

  /** Returns the prefix's rows with numbers from `from` on, newest first. */
  rowsOf(prefix: number, from = 0): number[] {
    const rows: number[] = [];
    const last = this.#last[prefix >>> 8]?.[prefix & 0xff] ?? 0;
    for (let row = last - 1; row >= from; row = this.get(row, 0) - 1) rows.push(row);
    return rows;
  }
}
