/**
 * Row counts without a scan. The tree keeps exact counts; the effect of memtable rows is determined while
 * writes are idle or at their flush, and is estimated until then.
 */

import type { ByteString } from '../base/bytes.ts';
import type { RowCount } from '../ports/storage.ts';
import type { IsCounted } from './flush.ts';
import type { LsmTree } from './lsm-tree.ts';
import type { Memtable } from './memtable.ts';
import { READ_COST, type Task } from './task.ts';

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
    const older = memtables.slice(i + 1);
    const reads = tree.fileReads;
    for (let row = 0; row < memtable.size && left > 0 && tree.fileReads - reads < readsMax; row++) {
      if (memtable.isCounted(row) || !isIn(ranges, memtable.prefixOf(row))) continue;
      left--;
      sampled++;
      const key = memtable.keyOf(row);
      const earlier = memtable.earlierCountOf(row) ?? lookUpCount(key, older, tree, isCounted);
      added += countOf(memtable, row, key, isCounted) - earlier;
    }
  }
  // The mean effect of the sampled rows stands for all. So a load of new keys is counted exactly.
  return { rows: Math.max(0, Math.round(rows + (uncounted * added) / sampled)), isExact: false };
}

function isIn(ranges: readonly number[], prefix: number): boolean {
  for (let i = 0; i < ranges.length; i += 2) if (prefix < ranges[i + 1]!) return prefix >= ranges[i]!;
  return false;
}

/** Returns 1 if a row of a memtable counts, and otherwise 0. */
function countOf(memtable: Memtable, row: number, key: ByteString, isCounted: IsCounted): number {
  const value = memtable.valueOf(row);
  return value !== undefined && isCounted(key, value) ? 1 : 0;
}

/** Looks up the count of a key in older memtables, newest first, and in the tree. */
function lookUpCount(
  key: ByteString,
  older: readonly Memtable[],
  tree: LsmTree,
  isCounted: IsCounted,
): number {
  for (const memtable of older) {
    const row = memtable.find(key);
    if (row !== undefined) return countOf(memtable, row, key, isCounted);
  }
  return tree.find(key)?.counted ?? 0;
}

/** Determines the effect of every memtable row on the counts. @param memtables newest first */
export function* countMemtableRows(
  memtables: readonly Memtable[],
  tree: LsmTree,
  isCounted: IsCounted,
): Task {
  for (const [i, memtable] of memtables.entries()) {
    if (memtable.uncounted === 0) continue;
    const older = memtables.slice(i + 1);
    let cost = 0;
    for (let row = 0; row < memtable.size; row++) {
      if (memtable.isCounted(row)) continue;
      const reads = tree.fileReads;
      const key = memtable.keyOf(row);
      const earlier = memtable.earlierCountOf(row) ?? lookUpCount(key, older, tree, isCounted);
      memtable.setCounts(row, countOf(memtable, row, key, isCounted), earlier);
      cost += 4 + (tree.fileReads - reads) * READ_COST;
      if (cost < 50) continue;
      yield cost;
      cost = 0;
    }
  }
}
