/** Binary search in sorted keys, and sorting of rows by key. */

import type { ByteString } from '../base/bytes.ts';
import { prefixOf } from './prefix.ts';

/** Returns the number of sorted `keys` below `key` (lower bound). */
export function countBelow(keys: readonly ByteString[], key: ByteString): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (keys[middle]! < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Sorted keys with their first bytes in a flat array, so that a search rarely has to load a string. */
export class SortedKeys {
  readonly #keys: readonly ByteString[];
  readonly #prefixes: Uint16Array;

  constructor(keys: readonly ByteString[]) {
    this.#keys = keys;
    this.#prefixes = Uint16Array.from(keys, prefixOf);
  }

  /** Returns the number of keys at or below `key` (upper bound). */
  countUpTo(key: ByteString): number {
    const prefix = prefixOf(key);
    let low = 0;
    let high = this.#keys.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const order = this.#prefixes[middle]! - prefix;
      if (order < 0 || (order === 0 && this.#keys[middle]! <= key)) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/**
 * Up to this many rows, insertion sort beats `Array.sort`, which copies its input and calls back for each
 * comparison.
 */
const insertionSortMax = 24;

/** Returns true if the first row's key sorts before the second's. */
export type IsBefore = (one: number, other: number) => boolean;

/** Sorts rows in place by their keys. */
export function sortRows(rows: number[], isBefore: IsBefore): void {
  if (rows.length > insertionSortMax) {
    rows.sort((a, b) => (isBefore(a, b) ? -1 : 1));
    return;
  }
  for (let i = 1; i < rows.length; i++) {
    const row = rows[i]!;
    let at = i;
    for (; at > 0 && isBefore(row, rows[at - 1]!); at--) rows[at] = rows[at - 1]!;
    rows[at] = row;
  }
}

/** Inserts sorted rows into a sorted list that lacks their keys. Binary search keeps the comparisons few if the list is long. */
export function mergeRowsInto(rows: number[], added: readonly number[], isBefore: IsBefore): void {
  let end = rows.length;
  for (const row of added) rows.push(row);
  for (let left = added.length; left > 0; left--) {
    const row = added[left - 1]!;
    let at = 0;
    for (let high = end; at < high;) {
      const middle = (at + high) >>> 1;
      if (isBefore(rows[middle]!, row)) at = middle + 1;
      else high = middle;
    }
    for (; end > at; end--) rows[end - 1 + left] = rows[end - 1]!;
    rows[at + left - 1] = row;
  }
}
