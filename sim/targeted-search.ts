/** For each mutant (`mutants/`) that ordinary plans expose too rarely: a bias towards plans that do, and a budget of seeds. */

import { smallParts } from './collection-plan.ts';
import type { FailoverBias } from './failover-plan.ts';
import type { PlanBias } from './plan.ts';

export interface TargetedSearch {
  /** The mutant's name. */
  readonly mutant: string;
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
/** The same keys on plain quorums, which the log would otherwise bypass. */
const QUORUM: PlanBias = { ...STRICT, leaderless: true };
const SLOPPY: PlanBias = { ...QUORUM, strict: false, keys: 4 };
/** N=1 on four nodes: while a key's replica is unavailable, a hint is the only copy. */
const ONE_COPY: PlanBias = {
  ...SLOPPY,
  nodes: [4],
  n: 1,
  r: 1,
  w: 1,
  keys: 6,
  opKinds: { read: 1, write: 2 },
};
/** Snapshots of transactions whose databases have different replicas. */
const BACKUPS: PlanBias = { ...ONE_COPY, nodes: [5], ops: 20, durationMs: 1500, calm: true, backups: true };
/** Transactions over slots with different replicas, beside updates of the same slots. */
const TRANSFERS: PlanBias = {
  ...STRICT,
  nodes: [5],
  ops: 100,
  opKinds: { read: 1, write: 1, incr: 1 },
  durationMs: 1500,
  calm: true,
  skewMs: 200,
  transfers: true,
};
/** Like `TRANSFERS`, with slow links, and with leaders that change. */
const SLOW_TRANSFERS: PlanBias = { ...TRANSFERS, calm: false, faultKinds: ['delay'], faults: [8, 14] };
const CRASHING_TRANSFERS: PlanBias = { ...TRANSFERS, calm: false, faultKinds: ['crash'], faults: [4, 10] };
/** Deletes whose tombstones are collected within the run. */
const DELETES: PlanBias = {
  ...SLOPPY,
  opKinds: { write: 1, delete: 1 },
  durationMs: 6000,
  upkeep: { repairIntervalMs: 300, horizonIntervalMs: 100, horizonMarginMs: 100, lingerMs: 3000 },
};
/** Keys under policy `siblings`, hot enough for concurrent writes. */
const SIBLINGS: PlanBias = {
  ...SLOPPY,
  siblings: true,
  leaderless: false,
  keys: 3,
  ops: 300,
  opKinds: { read: 3, write: 3, delete: 0.5 },
};
/** Collections with R=W=1, which are written on both sides of network partitions. */
const COLLECTIONS: PlanBias = {
  ...SLOPPY,
  r: 1,
  w: 1,
  keys: 1,
  ops: 10,
  calm: false,
  faultKinds: ['cut', 'isolate', 'split'],
  faults: [3, 8],
};
const LINK_FAULTS = ['cut', 'cut-one-way', 'isolate', 'break'] as const;
/** Topology changes with N=1: a row that rebalancing misses has no other copy. */
const REBALANCING: PlanBias = {
  ...QUORUM,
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
/** The same changes under the log, with slow deliveries between the groups. */
const HANDOVER: PlanBias = {
  ...REBALANCING,
  leaderless: false,
  durationMs: 500,
  opKinds: { incr: 1 },
  faultKinds: ['delay'],
  faults: [2, 4],
};
/**
 * N=1 with enough writes for memtable flushes and compactions: data that an engine loses has no other copy.
 */
const ENGINE: PlanBias = {
  ...SLOPPY,
  n: 1,
  r: 1,
  w: 1,
  keys: 60,
  ops: 600,
  opKinds: { read: 1, write: 3 },
  durability: 'always',
  faults: [6, 12],
};
/** A cache beside protected keys. */
const EVICTION: PlanBias = {
  ...SLOPPY,
  leaderless: false,
  ops: 40,
  durationMs: 2000,
  calm: true,
  eviction: true,
};
/** Three sites of one node. */
const SITES: PlanBias = {
  nodes: [3],
  n: 1,
  r: 1,
  w: 1,
  keys: 2,
  ops: 80,
  durationMs: 2000,
  sites: { n: 1, sizes: [1, 1, 1] },
};
const SITES_LINEARIZABLE: PlanBias = { ...SITES, strict: true, faultKinds: ['cut', 'isolate'] };
const SITES_WITH_COUNTERS: PlanBias = {
  ...SITES,
  ...{ nodes: [6], n: 3, r: 2, w: 2, strict: false, siblings: false, faults: [0, 0] },
  sites: { n: 3, sizes: [3, 3] },
  opKinds: { incr: 1 },
};
const SITES_WITH_DELETES: PlanBias = {
  ...SITES,
  strict: false,
  keys: 8,
  opKinds: { write: 1, delete: 1 },
  faultKinds: ['isolate'],
  upkeep: { horizonIntervalMs: 100, horizonMarginMs: 300 },
};
const SITES_FAILOVER: PlanBias = {
  failover: { nodes: 6, n: 3, preset: 'PA/EC', churn: false },
  sites: { n: 3, sizes: [3, 3] },
};
/** A replica that is cut off evicts values that the others have replaced. */
const EVICTION_WHILE_CUT_OFF: PlanBias = {
  ...EVICTION,
  calm: false,
  faultKinds: ['isolate', 'cut-one-way', 'delay'],
  faults: [3, 6],
};
/** Disables hinted handoff and anti-entropy, so rows stay where they were written. */
const NO_REPAIR = { hintBytesMax: 1, repairIntervalMs: 600_000 } as const;

/** Returns a bias for failover plans of three nodes under the default policy, with overlapping faults. */
function failover(bias: FailoverBias): PlanBias {
  return {
    failover: { mode: 'overlapping', preset: 'PA/EC', nodes: 3, churn: false, requestIds: false, ...bias },
  };
}

export const TARGETED_SEARCHES: readonly TargetedSearch[] = [
  { mutant: 'moving-rows-not-copied', bias: HANDOVER, seedsMax: 60 },
  { mutant: 'served-before-acquired', bias: HANDOVER, seedsMax: 60 },
  { mutant: 'released-before-delivery', bias: HANDOVER, seedsMax: 60 },
  { mutant: 'lent-key-read-at-replicas', bias: TRANSFERS, seedsMax: 60 },
  { mutant: 'loan-used-after-return', bias: TRANSFERS, seedsMax: 60 },
  { mutant: 'undelivered-rows-unread', bias: TRANSFERS, seedsMax: 60 },
  { mutant: 'groups-read-once', bias: SLOW_TRANSFERS, seedsMax: 60 },
  { mutant: 'loan-granted-before-applied', bias: SLOW_TRANSFERS, seedsMax: 60 },
  { mutant: 'loan-returned-before-delivery', bias: SLOW_TRANSFERS, seedsMax: 60 },
  {
    mutant: 'flush-around-log',
    bias: {
      ...STRICT,
      nodes: [5],
      opKinds: { read: 1, write: 1, incr: 1, flush: 0.2 },
      skewMs: 200,
      calm: true,
    },
    seedsMax: 60,
  },
  {
    mutant: 'piece-not-logged',
    bias: {
      ...STRICT,
      keys: 1,
      ops: 10,
      calm: true,
      collections: { families: ['set', 'list'], ops: 40, parts: smallParts(1, 60) },
    },
    seedsMax: 60,
  },
  { mutant: 'request-id-ignored', bias: failover({ faultKinds: ['crash'], requestIds: true }), seedsMax: 60 },
  {
    mutant: 'request-id-reused-blindly',
    bias: failover({ faultKinds: ['freeze'], requestIds: true }),
    seedsMax: 60,
  },
  {
    mutant: 'write-forwarded-again',
    bias: { ...ONE_COPY, n: 2, calm: false, faultKinds: ['break'], faults: [20, 40] },
    seedsMax: 60,
  },
  {
    mutant: 'quorum-write-one-short',
    bias: { ...QUORUM, r: 1, w: 3, faultKinds: [...LINK_FAULTS, 'slow'], faults: [4, 10] },
    seedsMax: 60,
  },
  {
    mutant: 'quorum-read-one-short',
    bias: { ...QUORUM, faultKinds: [...LINK_FAULTS, 'slow'], faults: [4, 10] },
    seedsMax: 60,
  },
  {
    mutant: 'ack-before-commit',
    // With N=1, no other replica has the acknowledged write.
    bias: {
      ...SLOPPY,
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
    mutant: 'dot-reused',
    bias: { ...SLOPPY, faultKinds: ['crash', 'stop'], faults: [3, 6] },
    seedsMax: 60,
  },
  {
    mutant: 'merge-last-arrival',
    bias: {
      ...SLOPPY,
      keys: 12,
      opKinds: { write: 1 },
      bursts: 5,
      faultKinds: ['slow', 'disk-slow'],
      faults: [3, 8],
    },
    seedsMax: 60,
  },
  {
    mutant: 'repair-skipped',
    // Disable hints and anti-entropy, which would mask the bug.
    bias: {
      ...SLOPPY,
      upkeep: { hintBytesMax: 1, repairIntervalMs: 600_000 },
      faultKinds: [...LINK_FAULTS, 'crash'],
      faults: [4, 8],
    },
    seedsMax: 60,
  },
  {
    mutant: 'repair-not-blocking',
    bias: {
      ...QUORUM,
      r: 1,
      w: 3,
      keys: 1,
      opKinds: { read: 3, write: 1 },
      faultKinds: [...LINK_FAULTS, 'slow'],
      faults: [4, 8],
    },
    seedsMax: 60,
  },
  {
    mutant: 'write-without-learning',
    bias: { ...QUORUM, skewMs: 200, faultKinds: ['cut', 'isolate'], faults: [0, 3] },
    seedsMax: 60,
  },
  {
    mutant: 'fail-after-send',
    bias: { ...SLOPPY, faultKinds: [...LINK_FAULTS, 'crash'], faults: [5, 10] },
    seedsMax: 60,
  },
  {
    mutant: 'floor-forgotten',
    bias: {
      ...SLOPPY,
      opKinds: { read: 1, write: 2, flush: 0.05 },
      faultKinds: [...LINK_FAULTS, 'crash'],
      faults: [3, 8],
    },
    seedsMax: 60,
  },
  {
    mutant: 'frame-unchecked',
    bias: { ...STRICT, faultKinds: ['corrupt'], faults: [12, 20] },
    seedsMax: 60,
  },
  {
    mutant: 'shared-read-stale',
    bias: { ...QUORUM, keys: 1, nodes: [3], faultKinds: ['slow'], faults: [2, 6], iterationUs: 0 },
    seedsMax: 60,
  },
  {
    mutant: 'batched-read-unchecked',
    bias: { ...QUORUM, keys: 1, nodes: [3], faultKinds: ['slow'], faults: [2, 6], iterationUs: 0 },
    seedsMax: 60,
  },
  {
    mutant: 'hlc-not-observed',
    bias: { ...SLOPPY, r: 1, w: 3, skewMs: 200, faultKinds: ['cut', 'isolate'], faults: [0, 3] },
    seedsMax: 60,
  },
  {
    mutant: 'frame-sequence-unchecked',
    // A forwarded request that is duplicated executes twice.
    bias: { ...QUORUM, nodes: [5], faultKinds: ['double', 'reorder'], faults: [6, 12] },
    seedsMax: 60,
  },
  {
    mutant: 'hint-deleted-unacknowledged',
    bias: { ...ONE_COPY, faultKinds: ['isolate', 'disk-full', 'crash'], faults: [10, 16] },
    seedsMax: 60,
  },
  {
    mutant: 'hint-dropped',
    bias: { ...ONE_COPY, faultKinds: ['isolate', 'crash'], faults: [4, 10] },
    seedsMax: 60,
  },
  {
    mutant: 'strict-counts-hint',
    bias: {
      ...QUORUM,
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
    mutant: 'actor-kept-after-loss',
    bias: { ...SLOPPY, faultKinds: ['restore', 'crash'], faults: [3, 6] },
    seedsMax: 60,
  },
  {
    mutant: 'damaged-row-served',
    bias: { ...SLOPPY, faultKinds: ['rot'], faults: [4, 10] },
    seedsMax: 60,
  },
  {
    mutant: 'sync-skips-older',
    bias: { ...SLOPPY, upkeep: { hintBytesMax: 1 }, faultKinds: ['isolate', 'crash'], faults: [4, 8] },
    seedsMax: 60,
  },
  {
    mutant: 'tombstone-dropped-early',
    bias: { ...DELETES, keys: 8, ops: 300, faultKinds: ['isolate', 'crash'], faults: [4, 8] },
    seedsMax: 60,
  },
  {
    mutant: 'horizon-not-caught-up',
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
    mutant: 'sibling-dropped',
    bias: { ...SIBLINGS, faultKinds: [...LINK_FAULTS], faults: [1, 4] },
    seedsMax: 30,
  },
  {
    mutant: 'sibling-laid-blindly',
    bias: { ...SIBLINGS, faultKinds: [...LINK_FAULTS, 'slow'], faults: [3, 8] },
    seedsMax: 30,
  },
  {
    mutant: 'sibling-context-ignored',
    bias: { ...SIBLINGS, faultKinds: [...LINK_FAULTS], faults: [0, 3] },
    seedsMax: 30,
  },
  {
    mutant: 'sibling-stand-in-continues',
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
    mutant: 'collection-side-dropped',
    bias: { ...COLLECTIONS, collections: { families: ['set'], ops: 60, deeds: ['add'] } },
    seedsMax: 30,
  },
  {
    mutant: 'collection-removes-unseen',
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
    mutant: 'part-missed-by-load',
    bias: {
      ...{ ...STRICT, keys: 1, ops: 10, faults: [0, 0] },
      ...{ iterationUs: 1500, durability: 'interval', durationMs: 300 },
      collections: {
        families: ['set', 'list', 'sorted', 'stream'],
        ops: 40,
        isGrowing: false,
        parts: {
          headBytes: 40,
          partBytes: 200,
          standbyBytes: 100_000,
          cachedBytesMax: 1,
          partsPerIteration: 1,
        },
      },
    },
    seedsMax: 200,
  },
  {
    mutant: 'collection-returns',
    bias: { ...COLLECTIONS, collections: { families: ['list'], ops: 40 } },
    seedsMax: 30,
  },
  {
    mutant: 'added-again-unwritten',
    bias: {
      ...COLLECTIONS,
      faults: [10, 16],
      durationMs: 6000,
      collections: { families: ['set'], ops: 150, deeds: ['add', 'add', 'remove'], reAddShare: 1 },
    },
    seedsMax: 80,
  },
  {
    mutant: 'score-not-replaced',
    bias: { ...COLLECTIONS, collections: { families: ['sorted'], ops: 40, deeds: ['add'] } },
    seedsMax: 30,
  },
  {
    mutant: 'parts-not-staged',
    bias: {
      ...{ ...STRICT, keys: 1, ops: 10 },
      collections: { families: ['set', 'list'], ops: 40, parts: smallParts(0, 60) },
    },
    seedsMax: 30,
  },
  {
    mutant: 'scores-unordered',
    bias: { ...COLLECTIONS, collections: { families: ['sorted'], ops: 40 } },
    seedsMax: 30,
  },
  {
    mutant: 'collection-outlives-expiry',
    bias: {
      ...COLLECTIONS,
      durationMs: 6000,
      collections: { families: ['list', 'set', 'hash', 'stream'], ops: 40, isGrowing: true },
    },
    seedsMax: 150,
  },
  {
    mutant: 'list-position-reused',
    bias: { ...COLLECTIONS, durationMs: 300, collections: { families: ['list'], ops: 120, deeds: ['add'] } },
    seedsMax: 150,
  },
  {
    mutant: 'group-skips-other-side',
    bias: { ...COLLECTIONS, collections: { families: ['stream'], ops: 50 } },
    seedsMax: 60,
  },
  {
    mutant: 'joint-write-one-list',
    bias: { ...REBALANCING, faultKinds: ['disk-full'], faults: [14, 24], upkeep: NO_REPAIR },
    seedsMax: 100,
  },
  {
    mutant: 'copy-from-one',
    // Not strict: a strict write reaches a majority, which with N=2 is both replicas, so copying from one
    // would suffice.
    bias: {
      ...REBALANCING,
      strict: false,
      n: 2,
      r: 2,
      keys: 100,
      faultKinds: ['disk-full'],
      faults: [12, 20],
      faultsNearChanges: false,
      upkeep: NO_REPAIR,
    },
    seedsMax: 100,
  },
  {
    mutant: 'copy-before-all-know',
    // A node with a full disk cannot persist the new epoch, and keeps using the previous one.
    bias: { ...REBALANCING, keys: 20, durability: 'always', faultKinds: ['disk-full'], faults: [6, 12] },
    seedsMax: 100,
  },
  {
    mutant: 'epoch-skips-adoption',
    bias: { ...REBALANCING, faultKinds: ['isolate', 'cut', 'delay'], faults: [3, 8] },
    seedsMax: 60,
  },
  { mutant: 'log-not-synced', bias: { ...ENGINE, faultKinds: ['power'] }, seedsMax: 60 },
  { mutant: 'names-not-synced', bias: { ...ENGINE, faultKinds: ['power'] }, seedsMax: 60 },
  { mutant: 'live-values-uncounted', bias: { ...ENGINE, faultKinds: ['crash'] }, seedsMax: 60 },
  { mutant: 'log-memory-reused', bias: { ...ENGINE, faultKinds: ['crash'] }, seedsMax: 60 },
  { mutant: 'cache-name-reused', bias: { ...ENGINE, faultKinds: ['crash'] }, seedsMax: 60 },
  { mutant: 'lent-slot-runs-updates', bias: TRANSFERS, seedsMax: 20 },
  { mutant: 'read-without-loan', bias: TRANSFERS, seedsMax: 20 },
  { mutant: 'slots-read-one-by-one', bias: TRANSFERS, seedsMax: 30 },
  {
    mutant: 'loan-forgotten-by-new-leader',
    bias: CRASHING_TRANSFERS,
    seedsMax: 60,
  },
  { mutant: 'snapshot-without-hold', bias: BACKUPS, seedsMax: 60 },
  { mutant: 'snapshot-shares-memtable', bias: BACKUPS, seedsMax: 60 },
  {
    mutant: 'hint-quota-splits-transaction',
    bias: { ...BACKUPS, calm: false, faultKinds: ['crash'], faults: [4, 8], upkeep: { hintBytesMax: 300 } },
    seedsMax: 60,
  },
  { mutant: 'majority-per-site', bias: SITES_LINEARIZABLE, seedsMax: 20 },
  { mutant: 'read-quorum-of-one-site', bias: SITES_LINEARIZABLE, seedsMax: 20 },
  { mutant: 'horizon-per-site', bias: SITES_WITH_DELETES, seedsMax: 40 },
  { mutant: 'counter-latest-wins', bias: SITES_WITH_COUNTERS, seedsMax: 20 },
  { mutant: 'counter-shares-added', bias: SITES_WITH_COUNTERS, seedsMax: 20 },
  { mutant: 'home-ignored', bias: SITES_FAILOVER, seedsMax: 5 },
  { mutant: 'protected-prefix-evicted', bias: EVICTION, seedsMax: 20 },
  { mutant: 'persistent-key-evicted', bias: EVICTION, seedsMax: 20 },
  { mutant: 'eviction-reported-by-all', bias: { ...EVICTION, faults: [0, 0] }, seedsMax: 20 },
  { mutant: 'evicted-without-tombstone', bias: EVICTION_WHILE_CUT_OFF, seedsMax: 60 },
  { mutant: 'evicted-with-new-timestamp', bias: EVICTION_WHILE_CUT_OFF, seedsMax: 60 },
];
