/**
 * What is merged and cleaned, and when.
 *
 * Merging keeps the runs few: a window of the newest runs is merged when there are four or more of which none is larger than all
 * newer ones together. A row is so merged once each time the rows newer than it have become as many as those with it. Small merges go
 * before large ones that are under way.
 *
 * Cleaning keeps the space within a target: what counts, half as much again, and four logs.
 */

import type { MergeWindow } from './compaction.ts';
import type { Tree, TreeState } from './lsm-tree.ts';
import type { Run } from './run.ts';
import type { ValueFile } from './value-file.ts';
import type { Work } from './worker-port.ts';

/** What counts of a run when it is said which are merged. */
export type MergeRun = Pick<Run, 'bytes' | 'from'>;

const windowMin = 4;
/** More runs than this are merged before anything else. */
export const runsMax = 32;
/** A file with less than this share to gain is not worth moving the rest. */
const deadShareMin = 0.1;
const victimsMax = 16;
/** Their keys are in memory while they are cleaned: so many times what they may fill. */
const victimShareMax = 4;

/** The newest runs of which a part is merged already. */
function mergeBegun(runs: readonly MergeRun[]): MergeWindow | undefined {
  const first = runs.findIndex(({ from }) => from !== '');
  if (first < 0) return undefined;
  let count = 1;
  while (runs[first + count]?.from === runs[first]!.from) count++;
  return { first, count };
}

/** The runs to merge next. */
export function nextMerge(runs: readonly MergeRun[]): MergeWindow | undefined {
  const begun = mergeBegun(runs);
  return mergeWindow(runs.slice(0, begun?.first).map(({ bytes }) => bytes)) ?? begun;
}

/** @param sizes bytes of the runs, newest first */
function mergeWindow(sizes: readonly number[]): MergeWindow | undefined {
  let count = 0;
  let sum = 0;
  while (count < sizes.length && (count === 0 || sizes[count]! <= sum)) sum += sizes[count++]!;
  if (count >= windowMin) return { first: 0, count };
  return sizes.length > runsMax ? { first: 0, count: sizes.length } : undefined;
}

/**
 * Bytes on disk at which cleaning begins, and at which writes wait for it. There must be room for a log between them: a job
 * frees nothing before it ends. What a job writes meanwhile comes on top: up to two logs.
 */
export function spaceTargets(liveBytes: number, logBytes: number): { clean: number; wait: number } {
  return { clean: liveBytes * 1.42 + 0.8 * logBytes, wait: liveBytes * 1.5 + 1.8 * logBytes };
}

/**
 * A store with more live bytes than so many logs is a large one: a value stays there for long before it is replaced, so flushes write
 * values in the order of their keys. Else who goes through a part of the keys would read each value from another place of the disk.
 */
export const largeLogs = 8;

/** What frees most space: cleaning, or a merge if it is key tables in which most is dead. */
export function nextCleaning(tree: Tree, logBytes: number): Work | undefined {
  const { state } = tree;
  const { inTables, inValues } = tree.bytesDead;
  if (inTables > inValues) {
    const window = mergeBegun(state.runs) ?? { first: 0, count: state.runs.length };
    return state.runs.length > 1 ? { kind: 'merge', window } : undefined;
  }
  const victims = victimsOf(state, tree.damagedFiles, logBytes).map(({ info }) => info);
  return victims.length > 0 ? { kind: 'clean', victims } : undefined;
}

/** The files to clean together: those with the most to gain, up to as many as fill a file again. */
function victimsOf(
  { valueFiles }: TreeState,
  excluded: ReadonlySet<number>,
  bytesMax: number,
): readonly ValueFile[] {
  // What counts of a log takes less once it is packed, so of two files with as much to gain the log comes first.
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
