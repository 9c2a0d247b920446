/**
 * Targeted searches for the mutants (`mutants/`) that the oracles must detect. A suite that misses a known
 * bug proves nothing about unknown ones.
 *
 * Each search has a bias towards plans that expose its mutant, and a budget of seeds. The same plans must
 * pass on the original code; otherwise the findings are false positives.
 */

import { UNDECIDED } from './linearizability/checker.ts';
import { bugNamed, loadWithBug } from './mutants/load.ts';
import type { Finding } from './oracles/oracle.ts';
import { drawPlan, type PlanBias } from './plan.ts';
import { runPlan } from './run.ts';

export interface Hunt {
  /** The mutant's name. */
  readonly bug: string;
  readonly bias: PlanBias;
  /** Number of seeds within which the mutant must be detected. */
  readonly seedsMax: number;
}

const REGISTERS = { read: 1, write: 1 } as const;

/** Three nodes and two hot linearizable keys, with many concurrent requests. */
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
/** Adds INCR and SETNX, which expose two nodes acting as leader at once. */
const UPDATES: PlanBias = { ...STRICT, opKinds: { read: 1, write: 0.5, setnx: 1, incr: 3 }, calm: false };
/** Like `UPDATES`, with flushes and clock skew. */
const FLUSHES: PlanBias = {
  ...UPDATES,
  opKinds: { read: 1, write: 0.5, setnx: 1, incr: 3, flush: 0.2 },
  skewMs: 200,
  faultKinds: ['cut', 'cut-one-way', 'slow'],
  faults: [2, 6],
};
const LOOSE: PlanBias = { ...STRICT, strict: false, keys: 4 };
/** N=1 on four nodes: while a key's replica is unavailable, a hint is the only copy. */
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
/** Collections with R=W=1, which are written on both sides of network partitions. */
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
/** Topology changes with N=1: a row that rebalancing misses has no other copy. */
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
/**
 * N=1 with enough writes for memtable flushes and compactions: data that an engine loses has no other copy.
 */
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
/** Disables hinted handoff and anti-entropy, so rows stay where they were written. */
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
    // With N=1, no other replica has the acknowledged write.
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
    // Disable hints and anti-entropy, which would mask the bug.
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
    // A forwarded request that is duplicated executes twice.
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
    // A disk snapshot is at most 2 s old. In a long run, more deletes fall between a snapshot and its
    // restore.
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
    // A fallback node reads the collection from another node, all in one row.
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
    // Not strict: a strict write reaches a majority, which with N=2 is both replicas, so copying from one
    // would suffice.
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
    // A node with a full disk cannot persist the new epoch, and keeps using the previous one.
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
    // Many keys, because a lost write goes unnoticed if a later one overwrites it.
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
  /** The seed that detected the mutant, and its finding. */
  readonly caughtBy: number | undefined;
  readonly finding: string;
  /** The seeds, among those run, that fail on the original code. */
  readonly falseAlarms: readonly number[];
}

/** Returns a `runPlan` that runs the mutant. */
export async function runnerWithBug(bug: string): Promise<typeof runPlan> {
  const broken = await loadWithBug<{ runPlan: typeof runPlan }>(bug, 'sim/run.ts');
  return broken.runPlan;
}

/** Returns true if the linearizability search reached its limit, which is not a violation. */
function isUndecided({ text }: Finding): boolean {
  return text.includes(UNDECIDED);
}

/** Runs seeds from 1 on both the original code and the mutant, until the mutant is detected. */
export async function hunt({ bug, bias, seedsMax }: Hunt): Promise<Verdict> {
  const runBroken = await runnerWithBug(bug);
  const falseAlarms: number[] = [];
  for (let seed = 1; seed <= seedsMax; seed++) {
    const plan = drawPlan(seed, bias);
    const sound = runPlan(plan).findings;
    // A plan that is undecided on the original code says nothing about the mutant.
    if (sound.some(isUndecided)) continue;
    if (sound.length > 0) falseAlarms.push(seed);
    const found = runBroken(plan).findings.find((finding) => !isUndecided(finding));
    if (found === undefined) continue;
    return { caughtBy: seed, finding: `${found.oracle}: ${found.text.split('\n')[0]}`, falseAlarms };
  }
  return { caughtBy: undefined, finding: '', falseAlarms };
}

/** @throws Error if the mutant is unknown or has no targeted search */
export function huntOf(bug: string): Hunt {
  const found = HUNTS.find((one) => one.bug === bugNamed(bug).name);
  if (found !== undefined) return found;
  throw new Error(
    `no targeted search for ${bug}, which other tests detect; searches exist for: ${HUNTS.map((one) => one.bug).join(', ')}`,
  );
}
