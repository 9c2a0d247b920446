/**
 * Decides when to run compaction and value-log garbage collection (GC), and on what.
 *
 * Compaction is size-tiered and bounds the number of sorted runs. It picks four or more of the newest runs
 * when none is larger than all newer ones together, so a row is rewritten once each time the data newer than
 * it grows to the size of its run. Small compactions preempt a large one in progress.
 *
 * Value-log GC bounds disk use to a multiple of the live bytes plus four WAL files (`SpacePolicy`).
 */

import type { CompactionWindow } from './compaction.ts';
import type { LsmTree, TreeState } from './lsm-tree.ts';
import type { SortedRun } from './sorted-run.ts';
import type { ValueLogFile } from './value-log-file.ts';
import type { TaskSpec } from './worker-port.ts';

/** The properties of a run that the compaction picker needs. */
export type CompactionRun = Pick<SortedRun, 'bytes' | 'from'>;

const compactionRunsMin = 4;
/** With more runs than this, compaction takes priority over value-log GC. */
export const runsMax = 32;
/** A file with a smaller fraction of garbage is not worth rewriting. */
const garbageRatioMin = 0.1;
const victimsMax = 16;
/**
 * Limits the victims' total size to this multiple of the output size, because GC holds all their keys in
 * memory.
 */
const victimSizeFactorMax = 4;

/** Returns the newest runs that are partly compacted, if any. */
function compactionInProgress(runs: readonly CompactionRun[]): CompactionWindow | undefined {
  const first = runs.findIndex(({ from }) => from !== '');
  if (first < 0) return undefined;
  let count = 1;
  while (runs[first + count]?.from === runs[first]!.from) count++;
  return { first, count };
}

/** Returns the runs to compact next, if any. */
export function pickCompaction(runs: readonly CompactionRun[]): CompactionWindow | undefined {
  const inProgress = compactionInProgress(runs);
  return sizeTieredWindow(runs.slice(0, inProgress?.first).map(({ bytes }) => bytes)) ?? inProgress;
}

/** @param sizes the size of each run in bytes, newest first */
function sizeTieredWindow(sizes: readonly number[]): CompactionWindow | undefined {
  let count = 0;
  let sum = 0;
  while (count < sizes.length && (count === 0 || sizes[count]! <= sum)) sum += sizes[count++]!;
  if (count >= compactionRunsMin) return { first: 0, count };
  return sizes.length > runsMax ? { first: 0, count: sizes.length } : undefined;
}

/** How much garbage a store may keep. More of it saves CPU time, because GC finds fewer live values to move. */
export interface SpacePolicy {
  /** The most disk use for each live byte. */
  readonly amplification: number;
  /** The garbage that even a small store may keep, in WAL files, but at most an eighth of the free space. */
  readonly allowanceWalFiles: number;
}

export const SPACE_POLICY_DEFAULT: SpacePolicy = { amplification: 1.5, allowanceWalFiles: 8 };

export interface SpaceTargets {
  readonly gcStart: number;
  readonly stall: number;
}

/**
 * Returns the disk usage at which value-log GC starts, and at which writes stall. They are about one WAL file
 * apart, because a task frees nothing until it ends. A running task's output, up to two WAL files, comes on
 * top.
 */
export function spaceTargets(
  { amplification, allowanceWalFiles }: SpacePolicy,
  liveBytes: number,
  walBytes: number,
  freeBytes: number,
): SpaceTargets {
  const allowance = Math.min(allowanceWalFiles * walBytes, freeBytes / 8);
  const garbageMax = Math.max((amplification - 1) * liveBytes, allowance);
  return {
    gcStart: liveBytes + 0.84 * garbageMax + 0.8 * walBytes,
    stall: liveBytes + garbageMax + 1.8 * walBytes,
  };
}

/**
 * A store is *large* when its live bytes exceed this many WAL files, apart from those that it expects to be deleted. Values
 * are then long-lived, so a memtable flush rewrites them in key order; otherwise a range scan would need a random read per
 * value. Only a large store compresses values.
 */
export const largeStoreWalFiles = 8;

/**
 * Returns the task that reclaims the most space: value-log GC, or a compaction if most garbage is in SSTables.
 */
export function pickSpaceReclamation(tree: LsmTree, walBytes: number): TaskSpec | undefined {
  const { state } = tree;
  const { inTables, inValues } = tree.bytesDead;
  if (inTables > inValues) {
    const window = compactionInProgress(state.runs) ?? { first: 0, count: state.runs.length };
    return state.runs.length > 1 ? { kind: 'compact', window } : undefined;
  }
  const victims = pickGcVictims(state, tree.damagedFiles, walBytes).map(({ info }) => info);
  return victims.length > 0 ? { kind: 'value-log-gc', victims } : undefined;
}

/** Picks the value log files to collect: those with the least live data, until that fills one output file. */
function pickGcVictims(
  { valueLogFiles }: TreeState,
  excluded: ReadonlySet<number>,
  bytesMax: number,
): readonly ValueLogFile[] {
  // Live data of a former WAL file shrinks when compressed, so on equal garbage it is preferred.
  const liveRatioOf = ({ info }: ValueLogFile): number => info.liveBytes / info.bytes;
  const candidates = [...valueLogFiles.values()]
    .filter((file) => !excluded.has(file.info.number) && file.deadBytes / file.info.bytes > garbageRatioMin)
    .sort((a, b) => liveRatioOf(a) - liveRatioOf(b));
  const victims: ValueLogFile[] = [];
  let bytes = 0;
  let bytesLive = 0;
  for (const file of candidates) {
    bytes += file.info.rowBytes;
    bytesLive += file.info.liveBytes;
    const isTooMuch = bytesLive > bytesMax || bytes > victimSizeFactorMax * bytesMax;
    if (victims.length > 0 && (isTooMuch || victims.length === victimsMax)) break;
    victims.push(file);
  }
  return victims;
}
