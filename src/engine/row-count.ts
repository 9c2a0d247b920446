/**
 * Row counts without a scan. The tree keeps exact counts; the effect of memtable rows is determined while
 * writes are idle or at their flush, and is estimated until then.
 */

import type { RowCount } from '../ports/storage.ts';
import type { IsCounted } from './flush.ts';
import { type Job, READ_COST } from './job.ts';
import type { LsmTree } from './lsm-tree.ts';
import type { Memtable } from './memtable.ts';

/** The number of memtable rows to sample for the estimate, across all memtables. */
const sampleRows = 100;
/** Sampling stops early after this many block reads. */
const sampleReads = 16;

/**
 * Counts the rows whose two-byte key prefix is in one of `ranges`, given as (start, end) pairs.
 * @param memtables newest first
 */
export function countRows(
  memtables: readonly Memtable[],
  tree: LsmTree,
  isCounted: IsCounted,
  ranges: readonly number[],
): RowCount {
  let rows = 0;
  let sampled = 0;
  let added = 0;
  const uncountedByMemtable = memtables.map(() => 0);
  const { numbers } = tree.state.counts;
  // Visit only the requested prefixes: INFO asks twice for the slot of each database.
  for (let i = 0; i < ranges.length; i += 2) {
    for (let prefix = ranges[i]!; prefix < ranges[i + 1]!; prefix++) {
      rows += numbers[prefix]!;
      for (let at = 0; at < memtables.length; at++) {
        rows += memtables[at]!.countDeltaOf(prefix);
        uncountedByMemtable[at]! += memtables[at]!.uncountedOf(prefix);
      }
    }
  }
  const uncounted = uncountedByMemtable.reduce((sum, count) => sum + count, 0);
  if (uncounted === 0) return { rows, isExact: true };
  const readsMax = sampleReads / memtables.length;
  for (const [i, memtable] of memtables.entries()) {
    let left = Math.min(uncountedByMemtable[i]!, Math.ceil(sampleRows / memtables.length));
    const reads = tree.fileReads;
    for (let row = 0; row < memtable.size && left > 0 && tree.fileReads - reads < readsMax; row++) {
      if (memtable.isCounted(row) || !isIn(ranges, memtable.prefixOf(row))) continue;
      left--;
      sampled++;
      added += countDeltaOf(row, memtables.slice(i), tree, isCounted);
    }
  }
  // The mean effect of the sampled rows stands for all. So a load of new keys is counted exactly.
  return { rows: Math.max(0, Math.round(rows + (uncounted * added) / sampled)), isExact: false };
}

function isIn(ranges: readonly number[], prefix: number): boolean {
  for (let i = 0; i < ranges.length; i += 2) if (prefix < ranges[i + 1]!) return prefix >= ranges[i]!;
  return false;
}

/**
 * Returns the effect of a row of the first memtable on the count: 1, 0 or -1. The other memtables are older.
 */
function countDeltaOf(
  row: number,
  [newest, ...older]: readonly Memtable[],
  tree: LsmTree,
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

/** Determines the effect of every memtable row on the counts. @param memtables newest first */
export function* countMemtableRows(memtables: readonly Memtable[], tree: LsmTree, isCounted: IsCounted): Job {
  for (const [i, memtable] of memtables.entries()) {
    if (memtable.uncounted === 0) continue;
    const tables = memtables.slice(i);
    let cost = 0;
    for (let row = 0; row < memtable.size; row++) {
      if (memtable.isCounted(row)) continue;
      const reads = tree.fileReads;
      memtable.setCountDelta(row, countDeltaOf(row, tables, tree, isCounted));
      cost += 4 + (tree.fileReads - reads) * READ_COST;
      if (cost < 50) continue;
      yield cost;
      cost = 0;
    }
  }
}
