/**
 * How many rows there are, without a walk over them. The tree keeps counts; what the rows in memory add to them is found out while
 * nothing is written, or when they are flushed.
 */

import type { RowCount } from '../ports/storage.ts';
import type { IsCounted } from './flush.ts';
import { type Job, READ_COST } from './job.ts';
import type { Tree } from './lsm-tree.ts';
import type { Memtable } from './memtable.ts';
import { prefixOf } from './prefix.ts';

/** So many rows in memory are looked at, in all tables, for an estimate of what the others add. */
const sampleRows = 100;
/** But not if too many blocks must be read for it. */
const sampleReads = 16;

/**
 * Rows whose keys begin with two bytes in one of `ranges`, which are pairs of start and end.
 * @param memtables newest first
 */
export function countRows(
  memtables: readonly Memtable[],
  tree: Tree,
  isCounted: IsCounted,
  ranges: readonly number[],
): RowCount {
  let [rows, uncounted, seen, added] = [0, 0, 0, 0];
  const { numbers } = tree.state.counts;
  // No more than is asked for: INFO asks for the slot of each database, twice.
  for (let i = 0; i < ranges.length; i += 2) {
    for (let prefix = ranges[i]!; prefix < ranges[i + 1]!; prefix++) {
      rows += numbers[prefix]!;
      for (const { counts } of memtables) rows += counts.get(prefix) ?? 0;
    }
  }
  const readsMax = sampleReads / memtables.length;
  for (const [i, memtable] of memtables.entries()) {
    uncounted += memtable.uncounted;
    let left = Math.min(memtable.uncounted, Math.ceil(sampleRows / memtables.length));
    const reads = tree.fileReads;
    for (let row = 0; row < memtable.size && left > 0 && tree.fileReads - reads < readsMax; row++) {
      if (memtable.isCounted(row)) continue;
      left--;
      seen++;
      if (isIn(ranges, prefixOf(memtable.keyOf(row))))
        added += addedBy(row, memtables.slice(i), tree, isCounted);
    }
  }
  if (uncounted === 0) return { rows, isExact: true };
  return { rows: Math.max(0, Math.round(rows + (uncounted * added) / seen)), isExact: false };
}

function isIn(ranges: readonly number[], prefix: number): boolean {
  for (let i = 0; i < ranges.length; i += 2) if (prefix < ranges[i + 1]!) return prefix >= ranges[i]!;
  return false;
}

/** What a row of the first table adds to the count: 1, 0 or -1. @param memtables with what was written before it */
function addedBy(
  row: number,
  [newest, ...older]: readonly Memtable[],
  tree: Tree,
  isCounted: IsCounted,
): number {
  const key = newest!.keyOf(row);
  const countIn = (table: Memtable, at: number): number => {
    const value = table.valueOf(at);
    return value !== undefined && isCounted(key, value) ? 1 : 0;
  };
  const count = countIn(newest!, row);
  for (const table of older) {
    const before = table.find(key);
    if (before !== undefined) return count - countIn(table, before);
  }
  return count - (tree.find(key)?.counted ?? 0);
}

/** Finds out what each row in memory adds to the count. @param memtables newest first */
export function* settleCounts(memtables: readonly Memtable[], tree: Tree, isCounted: IsCounted): Job {
  for (const [i, memtable] of memtables.entries()) {
    if (memtable.uncounted === 0) continue;
    const tables = memtables.slice(i);
    let cost = 0;
    for (let row = 0; row < memtable.size; row++) {
      if (memtable.isCounted(row)) continue;
      const reads = tree.fileReads;
      memtable.settle(row, addedBy(row, tables, tree, isCounted));
      cost += 4 + (tree.fileReads - reads) * READ_COST;
      if (cost < 50) continue;
      yield cost;
      cost = 0;
    }
  }
}
