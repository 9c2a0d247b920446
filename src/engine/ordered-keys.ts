/** Searches in sorted lists of keys, and sorting them. */

import type { ByteString } from '../base/bytes.ts';

/** How many of the sorted `keys` are below `key`. */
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

/** How many of the sorted `keys` are at or below `key`. */
export function countUpTo(keys: readonly ByteString[], key: ByteString): number {
  const count = countBelow(keys, key);
  return keys[count] === key ? count + 1 : count;
}

/** `Array.sort` copies what it sorts, and calls back for each comparison: up to so many are sorted by insertion. */
const fewRows = 24;

/** Whether the key of a row comes before that of another. */
export type IsBefore = (one: number, other: number) => boolean;

/** Sorts rows in place by their keys. */
export function sortRows(rows: number[], isBefore: IsBefore): void {
  if (rows.length > fewRows) {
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
