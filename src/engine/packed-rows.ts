/**
 * Rows as numbers in typed arrays, gathered by the first two bytes of their keys. An object for each row would live long enough to be
 * copied by the garbage collector again and again, and that stops the event loop. The arrays come in pages, so nothing is ever moved.
 */

import { PrefixSet } from './prefix.ts';

const pageBits = 9;
const pageMask = (1 << pageBits) - 1;

/** Rows are numbered in the order they came. Each has some fields of 32 bits. */
export class PackedRows {
  size = 0;
  readonly prefixes: PrefixSet = new PrefixSet();
  readonly #width: number;
  readonly #pages: Uint32Array[] = [];
  /** The last row of each prefix plus one, by its first byte and its second. Each row names the one before it so, in its first word. */
  readonly #last: (Uint32Array | undefined)[] = new Array(256).fill(undefined);

  /** @param fields of each row */
  constructor(fields: number) {
    this.#width = fields + 1;
  }

  /** Adds a row whose fields are 0. @param prefix the first two bytes of its key @returns its number */
  add(prefix: number): number {
    const row = this.size++;
    if ((row & pageMask) === 0) this.#pages.push(new Uint32Array(this.#width << pageBits));
    this.#last[prefix >>> 8] ??= new Uint32Array(256);
    const last = this.#last[prefix >>> 8]!;
    const before = last[prefix & 0xff]!;
    if (before === 0) this.prefixes.add(prefix);
    else this.#pages[row >>> pageBits]![(row & pageMask) * this.#width] = before;
    last[prefix & 0xff] = row + 1;
    return row;
  }

  /** @param field from 1 on */
  get(row: number, field: number): number {
    return this.#pages[row >>> pageBits]![(row & pageMask) * this.#width + field]!;
  }

  set(row: number, field: number, value: number): void {
    this.#pages[row >>> pageBits]![(row & pageMask) * this.#width + field] = value;
  }

  /** Sets the first fields of a row. */
  fill(row: number, first: number, second: number, third: number, fourth: number): void {
    const page = this.#pages[row >>> pageBits]!;
    const at = (row & pageMask) * this.#width;
    page[at + 1] = first;
    page[at + 2] = second;
    page[at + 3] = third;
    page[at + 4] = fourth;
  }

  /** The rows of a prefix from row number `from` on, the last first. */
  rowsOf(prefix: number, from = 0): number[] {
    const rows: number[] = [];
    const last = this.#last[prefix >>> 8]?.[prefix & 0xff] ?? 0;
    for (let row = last - 1; row >= from; row = this.get(row, 0) - 1) rows.push(row);
    return rows;
  }
}
