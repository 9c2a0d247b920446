/**
 * Hunts: planted bugs (`bugs/`) that the oracles must find. A suite that lets a known bug pass proves nothing about
 * unknown ones.
 *
 * Each bug comes with the kind of plan that reveals it and a budget of seeds. The same plans are run without the bug
 * too, and must pass: else it is the harness that fails.
 */

import { UNDECIDED } from './linearizability/checker.ts';
import { bugNamed, loadWithBug } from './mutants/load.ts';
import type { Finding } from './oracles/oracle.ts';
import { drawPlan, type PlanBias } from './plan.ts';
import { runPlan } from './run.ts';

export interface Hunt {
  /** Its name. */
  readonly bug: string;
  readonly bias: PlanBias;
  /** Seeds within which it must be found. */
  readonly seedsMax: number;
}

const REGISTERS = { read: 1, write: 1 } as const;

/** Three nodes, linearizable, one or two hot keys, many requests at once. */
const STRICT: PlanBias = {
  nodes: [3],
  n: 3,
  r: 2,
  w: 2,
  strict: true,
  keys: 2,
  ops: 300,
  opKinds: REGISTERS,
};
/** Counters, and keys that are set if nothing is there: two who both believe to be in charge spoil them. */
const UPDATES: PlanBias = { ...STRICT, opKinds: { read: 1, write: 0.5, setnx: 1, incr: 3 }, calm: false };
/** The same between flushes, by clocks that differ. */
const FLUSHES: PlanBias = {
  ...UPDATES,
  opKinds: { read: 1, write: 0.5, setnx: 1, incr: 3, flush: 0.2 },
  skewMs: 200,
  faultKinds: ['cut', 'cut-one-way', 'slow'],
  faults: [2, 6],
};
const LOOSE: PlanBias = { ...STRICT, strict: false, keys: 4 };
/** One replica a key, of four nodes: while it is away, a hint is the only copy. */
const ONE_COPY: PlanBias = {
  ...LOOSE,
  nodes: [4],
  n: 1,
  r: 1,
  w: 1,
  keys: 6,
  opKinds: { read: 1, write: 2 },
};
/** Deletes whose tombstones are collected within the run. */
const DELETES: PlanBias = {
  ...LOOSE,
  opKinds: { write: 1, delete: 1 },
  durationMs: 6000,
  upkeep: { repairIntervalMs: 300, horizonIntervalMs: 100, horizonMarginMs: 100, lingerMs: 3000 },
};
/** Keys under policy `siblings`, hot enough for concurrent writes. */
const SIBLINGS: PlanBias = {
  ...LOOSE,
  siblings: true,
  keys: 3,
  ops: 300,
  opKinds: { read: 3, write: 3, delete: 0.5 },
};
/** Collections on both sides of cuts: one replica is enough. */
const COLLECTIONS: PlanBias = {
  ...LOOSE,
  r: 1,
  w: 1,
  keys: 1,
  ops: 10,
  calm: false,
  faultKinds: ['cut', 'isolate', 'split'],
  faults: [3, 8],
};
const CUTS = ['cut', 'cut-one-way', 'isolate', 'break'] as const;
/** Members come and go, one replica a key: what a change leaves behind is nowhere else. */
const MOVES: PlanBias = {
  ...STRICT,
  n: 1,
  r: 1,
  w: 1,
  keys: 12,
  ops: 400,
  durationMs: 1500,
  calm: false,
  churn: true,
  changes: [2, 4],
  changeKinds: ['join', 'leave'],
  faultsNearChanges: true,
};
/** One replica a key, in stores whose files come and go: nobody else has what an engine loses. */
const ENGINE: PlanBias = {
  ...LOOSE,
  n: 1,
  r: 1,
  w: 1,
  keys: 60,
  ops: 600,
  opKinds: { read: 1, write: 3 },
  durability: 'always',
  faults: [6, 12],
};
/** Rows are where they were written: nobody hands them over or compares. */
const NO_UPKEEP = { hintBytesMax: 1, repairIntervalMs: 600_000 } as const;

export const HUNTS: readonly Hunt[] = [
  { bug: 'updates-not-led', bias: { ...UPDATES, faultKinds: CUTS, faults: [4, 10] }, seedsMax: 60 },
  { bug: 'record-applied-undecided', bias: { ...UPDATES, faultKinds: CUTS, faults: [8, 16] }, seedsMax: 150 },
  { bug: 'record-half-merged', bias: UPDATES, seedsMax: 20 },
  {
    bug: 'own-copy-believed',
    bias: { ...UPDATES, faultKinds: [...CUTS, 'crash'], faults: [4, 10] },
    seedsMax: 60,
  },
  {
    bug: 'record-guards-ignored',
    bias: { ...UPDATES, faultKinds: [...CUTS, 'crash'], faults: [4, 10] },
    seedsMax: 150,
  },
  {
    bug: 'record-not-carried',
    bias: { ...UPDATES, faultKinds: [...CUTS, 'crash'], faults: [4, 10] },
    seedsMax: 100,
  },
  {
    bug: 'open-record-unread',
    bias: {
      ...STRICT,
      calm: false,
      opKinds: { read: 3, write: 2 },
      faultKinds: ['delay', 'slow'],
      faults: [4, 10],
    },
    seedsMax: 100,
  },
  {
    bug: 'record-below-promise',
    bias: { ...UPDATES, faultKinds: [...CUTS, 'slow'], faults: [4, 10] },
    seedsMax: 100,
  },
  {
    bug: 'quorum-write-one-short',
    bias: { ...STRICT, r: 1, w: 3, faultKinds: [...CUTS, 'slow'], faults: [4, 10] },
    seedsMax: 60,
  },
  {
    bug: 'quorum-read-one-short',
    bias: { ...STRICT, faultKinds: [...CUTS, 'slow'], faults: [4, 10] },
    seedsMax: 60,
  },
  {
    bug: 'ack-before-commit',
    // One replica a key: nobody else has what it acknowledged.
    bias: {
      ...LOOSE,
      n: 1,
      r: 1,
      w: 1,
      opKinds: { read: 1, write: 3 },
      durability: 'always',
      faultKinds: ['power', 'disk-slow'],
      faults: [8, 14],
    },
    seedsMax: 60,
  },
  {
    bug: 'dot-reused',
    bias: { ...LOOSE, faultKinds: ['crash', 'stop'], faults: [3, 6] },
    seedsMax: 60,
  },
  {
    bug: 'merge-last-arrival',
    bias: {
      ...LOOSE,
      keys: 12,
      opKinds: { write: 1 },
      bursts: 5,
      faultKinds: ['slow', 'disk-slow'],
      faults: [3, 8],
    },
    seedsMax: 60,
  },
  {
    bug: 'repair-skipped',
    // Neither hints nor anti-entropy make up for it.
    bias: {
      ...LOOSE,
      upkeep: { hintBytesMax: 1, repairIntervalMs: 600_000 },
      faultKinds: [...CUTS, 'crash'],
      faults: [4, 8],
    },
    seedsMax: 60,
  },
  {
    bug: 'repair-not-blocking',
    bias: {
      ...STRICT,
      r: 1,
      w: 3,
      keys: 1,
      opKinds: { read: 3, write: 1 },
      faultKinds: [...CUTS, 'slow'],
      faults: [4, 8],
    },
    seedsMax: 60,
  },
  {
    bug: 'write-without-learning',
    bias: { ...STRICT, skewMs: 200, faultKinds: ['cut', 'isolate'], faults: [0, 3] },
    seedsMax: 60,
  },
  {
    bug: 'fail-after-send',
    bias: { ...LOOSE, faultKinds: [...CUTS, 'crash'], faults: [5, 10] },
    seedsMax: 60,
  },
  { bug: 'record-before-flush', bias: FLUSHES, seedsMax: 60 },
  { bug: 'vote-during-flush', bias: FLUSHES, seedsMax: 60 },
  {
    bug: 'floor-forgotten',
    bias: {
      ...LOOSE,
      opKinds: { read: 1, write: 2, flush: 0.05 },
      faultKinds: [...CUTS, 'crash'],
      faults: [3, 8],
    },
    seedsMax: 60,
  },
  {
    bug: 'frame-unchecked',
    bias: { ...STRICT, faultKinds: ['corrupt'], faults: [12, 20] },
    seedsMax: 60,
  },
  {
    bug: 'shared-read-stale',
    bias: { ...STRICT, keys: 1, nodes: [3], faultKinds: ['slow'], faults: [2, 6], turnUs: 0 },
    seedsMax: 60,
  },
  {
    bug: 'hlc-not-observed',
    bias: { ...LOOSE, r: 1, w: 3, skewMs: 200, faultKinds: ['cut', 'isolate'], faults: [0, 3] },
    seedsMax: 60,
  },
  {
    bug: 'frame-sequence-unchecked',
    // A request forwarded twice is done twice.
    bias: { ...STRICT, nodes: [5], faultKinds: ['double', 'reorder'], faults: [6, 12] },
    seedsMax: 60,
  },
  {
    bug: 'guard-ignored',
    bias: {
      ...LOOSE,
      keys: 40,
      opKinds: { write: 1, setnx: 1 },
      faultKinds: [...CUTS, 'slow'],
      faults: [4, 10],
    },
    seedsMax: 60,
  },
  {
    bug: 'hint-deleted-unacknowledged',
    bias: { ...ONE_COPY, faultKinds: ['isolate', 'disk-full', 'crash'], faults: [10, 16] },
    seedsMax: 60,
  },
  {
    bug: 'hint-dropped',
    bias: { ...ONE_COPY, faultKinds: ['isolate', 'crash'], faults: [4, 10] },
    seedsMax: 60,
  },
  {
    bug: 'strict-counts-hint',
    bias: {
      ...STRICT,
      nodes: [4],
      r: 1,
      w: 3,
      keys: 1,
      ops: 600,
      faultKinds: ['cut', 'isolate'],
      faults: [12, 20],
    },
    seedsMax: 100,
  },
  {
    bug: 'amnesiac-answers',
    bias: {
      ...STRICT,
      keys: 3,
      ops: 600,
      upkeep: { hintBytesMax: 1, repairIntervalMs: 600_000 },
      faultKinds: ['wipe', 'isolate', 'slow'],
      faults: [20, 30],
    },
    seedsMax: 60,
  },
  {
    bug: 'actor-kept-after-loss',
    bias: { ...LOOSE, faultKinds: ['restore', 'crash'], faults: [3, 6] },
    seedsMax: 60,
  },
  {
    bug: 'damaged-row-served',
    bias: { ...LOOSE, faultKinds: ['rot'], faults: [4, 10] },
    seedsMax: 60,
  },
  {
    bug: 'sync-skips-older',
    bias: { ...LOOSE, upkeep: { hintBytesMax: 1 }, faultKinds: ['isolate', 'crash'], faults: [4, 8] },
    seedsMax: 60,
  },
  {
    bug: 'tombstone-dropped-early',
    bias: { ...DELETES, keys: 8, ops: 300, faultKinds: ['isolate', 'crash'], faults: [4, 8] },
    seedsMax: 60,
  },
  {
    bug: 'horizon-not-caught-up',
    // A copy of a disk is 2 s old at most: in a long run more deletes fall between a copy and its return.
    bias: {
      ...DELETES,
      nodes: [3],
      n: 3,
      skewMs: 0,
      keys: 60,
      ops: 150,
      durationMs: 12_000,
      faultKinds: ['restore'],
      faults: [2, 4],
    },
    seedsMax: 60,
  },
  {
    bug: 'sibling-dropped',
    bias: { ...SIBLINGS, faultKinds: [...CUTS], faults: [1, 4] },
    seedsMax: 30,
  },
  {
    bug: 'sibling-laid-blindly',
    bias: { ...SIBLINGS, faultKinds: [...CUTS, 'slow'], faults: [3, 8] },
    seedsMax: 30,
  },
  {
    bug: 'sibling-context-ignored',
    bias: { ...SIBLINGS, faultKinds: [...CUTS], faults: [0, 3] },
    seedsMax: 30,
  },
  {
    bug: 'sibling-stand-in-continues',
    bias: {
      ...SIBLINGS,
      nodes: [5],
      n: 2,
      r: 1,
      w: 1,
      keys: 8,
      ops: 500,
      opKinds: { read: 0.3, write: 5 },
      faultKinds: ['isolate'],
      faults: [12, 20],
      durationMs: 6000,
    },
    seedsMax: 30,
  },
  {
    bug: 'collection-side-dropped',
    bias: { ...COLLECTIONS, collections: { families: ['set'], ops: 60, deeds: ['add'] } },
    seedsMax: 30,
  },
  {
    bug: 'collection-removes-unseen',
    // A stand-in reads from another node what it does not keep itself: all of it in one row.
    bias: {
      ...COLLECTIONS,
      nodes: [5],
      n: 1,
      faultKinds: ['isolate', 'slow'],
      faults: [12, 20],
      durationMs: 6000,
      collections: {
        families: ['set'],
        ops: 200,
        deeds: ['add', 'remove'],
        parts: { headBytes: 100_000, partBytes: 4096, standbyBytes: 100_000 },
      },
    },
    seedsMax: 150,
  },
  {
    bug: 'collection-returns',
    bias: { ...COLLECTIONS, collections: { families: ['list'], ops: 40 } },
    seedsMax: 30,
  },
  {
    bug: 'added-again-unwritten',
    bias: {
      ...COLLECTIONS,
      faults: [10, 16],
      durationMs: 6000,
      collections: { families: ['set'], ops: 150, deeds: ['add', 'add', 'remove'], againShare: 1 },
    },
    seedsMax: 80,
  },
  {
    bug: 'score-not-replaced',
    bias: { ...COLLECTIONS, collections: { families: ['sorted'], ops: 40, deeds: ['add'] } },
    seedsMax: 30,
  },
  {
    bug: 'scores-unordered',
    bias: { ...COLLECTIONS, collections: { families: ['sorted'], ops: 40 } },
    seedsMax: 30,
  },
  {
    bug: 'collection-outlives-expiry',
    bias: {
      ...COLLECTIONS,
      durationMs: 6000,
      collections: { families: ['list', 'set', 'hash', 'stream'], ops: 40, isGrowing: true },
    },
    seedsMax: 60,
  },
  {
    bug: 'pop-answered-early',
    bias: {
      ...STRICT,
      ops: 10,
      calm: false,
      faultKinds: ['cut', 'isolate', 'crash'],
      faults: [4, 10],
      collections: { families: ['list'], ops: 60 },
    },
    seedsMax: 30,
  },
  {
    bug: 'list-position-reused',
    bias: { ...COLLECTIONS, bursts: 5, collections: { families: ['list'], ops: 80, deeds: ['add'] } },
    seedsMax: 60,
  },
  {
    bug: 'group-skips-other-side',
    bias: { ...COLLECTIONS, collections: { families: ['stream'], ops: 50 } },
    seedsMax: 60,
  },
  {
    bug: 'joint-write-one-list',
    bias: { ...MOVES, faultKinds: ['disk-full'], faults: [14, 24], upkeep: NO_UPKEEP },
    seedsMax: 100,
  },
  {
    bug: 'copy-from-one',
    // Strict writes are on a majority of the owners, which are two here: each of them has them all.
    bias: {
      ...MOVES,
      strict: false,
      n: 2,
      r: 2,
      keys: 100,
      faultKinds: ['disk-full'],
      faults: [12, 20],
      faultsNearChanges: false,
      upkeep: NO_UPKEEP,
    },
    seedsMax: 100,
  },
  {
    bug: 'copy-before-all-know',
    // A node whose disk is full cannot note the epoch, and goes by the one before.
    bias: { ...MOVES, keys: 20, durability: 'always', faultKinds: ['disk-full'], faults: [6, 12] },
    seedsMax: 100,
  },
  {
    bug: 'epoch-skips-adoption',
    bias: { ...MOVES, faultKinds: ['isolate', 'cut', 'delay'], faults: [3, 8] },
    seedsMax: 60,
  },
  {
    bug: 'hint-of-gone-dropped',
    // Many keys: what a later write replaces is not missed.
    bias: {
      ...MOVES,
      nodes: [4],
      strict: false,
      keys: 120,
      ops: 240,
      opKinds: { write: 1 },
      faultKinds: ['stop', 'isolate'],
      faults: [6, 12],
      changes: [1, 2],
      changeKinds: ['leave'],
    },
    seedsMax: 60,
  },
  { bug: 'log-not-synced', bias: { ...ENGINE, faultKinds: ['power'] }, seedsMax: 60 },
  { bug: 'names-not-synced', bias: { ...ENGINE, faultKinds: ['power'] }, seedsMax: 60 },
  { bug: 'live-values-uncounted', bias: { ...ENGINE, faultKinds: ['crash'] }, seedsMax: 60 },
  { bug: 'log-memory-reused', bias: { ...ENGINE, faultKinds: ['crash'] }, seedsMax: 60 },
  { bug: 'cache-name-reused', bias: { ...ENGINE, faultKinds: ['crash'] }, seedsMax: 60 },
];

export interface Verdict {
  /** The seed that found the bug, and what was found. */
  readonly caughtBy: number | undefined;
  readonly finding: string;
  /** Seeds whose plans fail without the bug, among those run. */
  readonly falseAlarms: readonly number[];
}

/** Carries out a plan by nodes with a planted bug. */
export async function runnerWithBug(bug: string): Promise<typeof runPlan> {
  const broken = await loadWithBug<{ runPlan: typeof runPlan }>(bug, 'sim/run.ts');
  return broken.runPlan;
}

/** Hunts one bug: seeds from 1 until it is found, and the same plans without it. */
/** Whether a history took too long to judge: that is no fault. */
function isUndecided({ text }: Finding): boolean {
  return text.includes(UNDECIDED);
}

export async function hunt({ bug, bias, seedsMax }: Hunt): Promise<Verdict> {
  const runBroken = await runnerWithBug(bug);
  const falseAlarms: number[] = [];
  for (let seed = 1; seed <= seedsMax; seed++) {
    const plan = drawPlan(seed, bias);
    const sound = runPlan(plan).findings;
    // Whoever could not judge it without the bug says nothing of it with the bug.
    if (sound.some(isUndecided)) continue;
    if (sound.length > 0) falseAlarms.push(seed);
    const found = runBroken(plan).findings.find((finding) => !isUndecided(finding));
    if (found === undefined) continue;
    return { caughtBy: seed, finding: `${found.oracle}: ${found.text.split('\n')[0]}`, falseAlarms };
  }
  return { caughtBy: undefined, finding: '', falseAlarms };
}

/** @throws Error for a bug that is unknown, or that simulated runs do not look for. */
export function huntOf(bug: string): Hunt {
  const found = HUNTS.find((one) => one.bug === bugNamed(bug).name);
  if (found !== undefined) return found;
  throw new Error(
    `no plans for ${bug}, which other tests find; there are for: ${HUNTS.map((one) => one.bug).join(', ')}`,
  );
}
