/**
 * Decides when to run compaction and value-log garbage collection (GC), and on what.
 *
 * Compaction is size-tiered and bounds the number of sorted runs. It picks four or more of the newest runs
 * when none is larger than all newer ones together, so a row is rewritten once each time the data newer than
 * it grows to the size of its run. Small compactions preempt a large one in progress.
 *
 * Value-log GC bounds disk use to 1.5 times the live bytes plus four WAL files.
 */

import type { MergeWindow } from './compaction.ts';
import type { Tree, TreeState } from './lsm-tree.ts';
import type { Run } from './run.ts';
import type { ValueFile } from './value-file.ts';
import type { Work } from './worker-port.ts';

/** The properties of a run that the compaction picker needs. */
export type MergeRun = Pick<Run, 'bytes' | 'from'>;

const windowMin = 4;
/** With more runs than this, compaction takes priority over value-log GC. */
export const runsMax = 32;
/** A file with a smaller fraction of garbage is not worth rewriting. */
const deadShareMin = 0.1;
const victimsMax = 16;
/**
 * Limits the victims' total size to this multiple of the output size, because GC holds all their keys in
 * memory.
 */
const victimShareMax = 4;

/** Returns the newest runs that are partly compacted, if any. */
function mergeBegun(runs: readonly MergeRun[]): MergeWindow | undefined {
  const first = runs.findIndex(({ from }) => from !== '');
  if (first < 0) return undefined;
  let count = 1;
  while (runs[first + count]?.from === runs[first]!.from) count++;
  return { first, count };
}

/** Returns the runs to compact next, if any. */
export function nextMerge(runs: readonly MergeRun[]): MergeWindow | undefined {
  const begun = mergeBegun(runs);
  return mergeWindow(runs.slice(0, begun?.first).map(({ bytes }) => bytes)) ?? begun;
}

/** @param sizes the size of each run in bytes, newest first */
function mergeWindow(sizes: readonly number[]): MergeWindow | undefined {
  let count = 0;
  let sum = 0;
  while (count < sizes.length && (count === 0 || sizes[count]! <= sum)) sum += sizes[count++]!;
  if (count >= windowMin) return { first: 0, count };
  return sizes.length > runsMax ? { first: 0, count: sizes.length } : undefined;
}

/**
 * Returns the disk usage at which value-log GC starts, and at which writes stall. They are about one WAL file
 * apart, because a job frees nothing until it ends. A running job's output, up to two WAL files, comes on
 * top.
 */
export function spaceTargets(liveBytes: number, logBytes: number): { clean: number; wait: number } {
  return { clean: liveBytes * 1.42 + 0.8 * logBytes, wait: liveBytes * 1.5 + 1.8 * logBytes };
}

/**
 * A store is *large* when its live bytes exceed this many WAL files. Values are then long-lived, so a
 * memtable flush rewrites them in key order; otherwise a range scan would need a random read per value.
 */
export const largeLogs = 8;

/**
 * Returns the job that reclaims the most space: value-log GC, or a compaction if most garbage is in SSTables.
 */
export function nextCleaning(tree: Tree, logBytes: number): Work | undefined {
  const { state } = tree;
  const { inTables, inValues } = tree.bytesDead;
  if (inTables > inValues) {
    const window = mergeBegun(state.runs) ?? { first: 0, count: state.runs.length };
    return state.runs.length > 1 ? { kind: 'compact', window } : undefined;
  }
  const victims = victimsOf(state, tree.damagedFiles, logBytes).map(({ info }) => info);
  return victims.length > 0 ? { kind: 'value-log-gc', victims } : undefined;
}

/** Picks the value log files to collect: those with the least live data, until that fills one output file. */
function victimsOf(
  { valueFiles }: TreeState,
  excluded: ReadonlySet<number>,
  bytesMax: number,
): readonly ValueFile[] {
  // Live data of a former WAL file shrinks when compressed, so on equal garbage it is preferred.
  const liveShareOf = ({ info }: ValueFile): number => info.liveBytes / info.bytes;
  const candidates = [...valueFiles.values()]
    .filter((file) => !excluded.has(file.info.number) && file.deadBytes / file.info.bytes > deadShareMin)
    .sort((a, b) => liveShareOf(a) - liveShareOf(b));
  const victims: ValueFile[] = [];
  let bytes = 0;
  let bytesLive = 0;
  for (const file of candidates) {
    bytes += file.info.rowBytes;
    bytesLive += file.info.liveBytes;
    const isTooMuch = bytesLive > bytesMax || bytes > victimShareMax * bytesMax;
    if (victims.length > 0 && (isTooMuch || victims.length === victimsMax)) break;
    victims.push(file);
  }
  return victims;
}
