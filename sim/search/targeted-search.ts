/** For each mutant (`mutants/`) that ordinary plans expose too rarely: a bias towards plans that do. */

import { isFaultFree } from '../oracles/fault-free.ts';
import { smallParts } from '../plans/collection-plan.ts';
import type { FailoverBias } from '../plans/failover-plan.ts';
import type { LivenessBias } from '../plans/liveness-plan.ts';
import type { Plan, PlanBias } from '../plans/plan.ts';
import { LONG_OUTAGE } from '../plans/stress-plan.ts';

export interface TargetedSearch {
  /** The mutant's name. */
  readonly mutant: string;
  readonly bias: PlanBias;
  /** See `MutantSearch`. */
  readonly oracle?: string;
  readonly mayDetect?: (plan: Plan) => boolean;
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
/** `PA/EC`. */
const AVAILABLE: PlanBias = { ...STRICT, strict: false, ops: 100, durationMs: 1500 };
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
/** Changes of the cluster state under default settings, with few other requests. */
const STATE: PlanBias = {
  defaults: true,
  state: true,
  nodes: [3],
  ops: 20,
  durationMs: 1500,
  faultFree: true,
  hazards: [],
};
const FOREIGN_DISK: PlanBias = { ...STATE, hazards: ['foreign-disk'] };
const PARTITIONED_STATE: PlanBias = { ...STATE, faultFree: false, faultKinds: ['isolate'], faults: [2, 4] };
/** Snapshots of transactions whose databases have different replicas. */
const BACKUPS: PlanBias = {
  ...ONE_COPY,
  nodes: [5],
  ops: 20,
  durationMs: 1500,
  faultFree: true,
  backups: true,
};
/** Transactions over slots with different replicas, beside updates of the same slots. */
const TRANSFERS: PlanBias = {
  ...STRICT,
  nodes: [5],
  ops: 100,
  opKinds: { read: 1, write: 1, incr: 1 },
  durationMs: 1500,
  faultFree: true,
  skewMs: 200,
  transfers: true,
};
/** The change feed of several groups, whose clocks differ. */
const FEED: PlanBias = {
  ...TRANSFERS,
  defaults: true,
  ops: 60,
  tickMs: 20,
  transfers: false,
  changeFeed: true,
};
/** Deletes whose tombstones are collected within the run. */
const DELETES: PlanBias = {
  ...SLOPPY,
  opKinds: { write: 1, delete: 1 },
  durationMs: 6000,
  maintenance: { repairIntervalMs: 300, horizonIntervalMs: 100, horizonMarginMs: 100, lingerMs: 3000 },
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
  faultFree: false,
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
  faultFree: false,
  churn: true,
  changes: [2, 4],
  changeKinds: ['join', 'leave'],
  faultsNearChanges: true,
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
  faultFree: true,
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
const SITES_FAILOVER: PlanBias = {
  failover: { nodes: 6, n: 3, preset: 'PA/EC', churn: false },
  sites: { n: 3, sizes: [3, 3] },
};
/** A replica that is cut off evicts values that the others have replaced. */
const EVICTION_WHILE_ISOLATED: PlanBias = {
  ...EVICTION,
  faultFree: false,
  faultKinds: ['isolate', 'cut-one-way', 'delay'],
  faults: [3, 6],
};
/** A cache of two sites, whose counters have a share for each. */
const EVICTION_AT_SITES: PlanBias = {
  ...SITES,
  nodes: [2],
  sites: { n: 1, sizes: [1, 1], roundTripMs: 80 },
  strict: false,
  ops: 10,
  faultFree: true,
  eviction: true,
  isVaried: true,
};

/** The connections of `sim/workloads/pipelines.ts`, nearly alone on five healthy nodes. */
const PIPELINES: PlanBias = {
  defaults: true,
  pipelines: true,
  nodes: [5],
  ops: 10,
  opKinds: REGISTERS,
  durationMs: 500,
  faultFree: true,
};

const evictsOnlyVolatile = ({ eviction }: Plan): boolean => eviction!.limit.policy.startsWith('volatile');

/** Returns a bias for failover plans of three nodes under `PA/EC`, with overlapping faults. */
function failover(bias: FailoverBias): PlanBias {
  return {
    failover: { mode: 'overlapping', preset: 'PA/EC', nodes: 3, churn: false, requestIds: false, ...bias },
  };
}

/** A liveness plan on three nodes. */
function livenessOf(bias: LivenessBias): PlanBias {
  return { ops: 0, faultFree: true, liveness: { mode: 'member', nodes: 3, ...bias } };
}

export const TARGETED_SEARCHES: readonly TargetedSearch[] = [
  {
    mutant: 'fragment-not-logged',
    bias: {
      ...STRICT,
      keys: 1,
      ops: 10,
      faultFree: true,
      collections: { families: ['set', 'list'], ops: 40, parts: smallParts(1, 60) },
    },
  },
  {
    mutant: 'wait-withdrawn-at-origin',
    oracle: 'exactly-once',
    bias: { ...AVAILABLE, ops: 20, durationMs: 400, faultFree: true, blockedClients: true },
  },
  {
    mutant: 'wide-waits-at-origin',
    oracle: 'liveness',
    bias: { ...AVAILABLE, nodes: [5], n: 3, ops: 20, durationMs: 400, faultFree: true, blockedClients: true },
  },
  { mutant: 'request-id-ignored', bias: failover({ faultKinds: ['crash'], requestIds: true }) },
  {
    mutant: 'request-id-reused-blindly',
    bias: failover({ faultKinds: ['freeze'], requestIds: true }),
  },
  {
    mutant: 'write-forwarded-again',
    bias: { ...ONE_COPY, n: 2, faultFree: false, faultKinds: ['break'], faults: [20, 40] },
  },
  {
    mutant: 'quorum-write-one-short',
    bias: { ...QUORUM, r: 1, w: 3, faultKinds: [...LINK_FAULTS, 'slow'], faults: [4, 10] },
  },
  {
    mutant: 'quorum-read-one-short',
    bias: { ...QUORUM, faultKinds: [...LINK_FAULTS, 'slow'], faults: [4, 10] },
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
  },
  {
    mutant: 'dot-reused',
    bias: { ...SLOPPY, faultKinds: ['crash', 'stop'], faults: [3, 6] },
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
  },
  {
    mutant: 'repair-skipped',
    // Disable hints and anti-entropy, which would mask the bug.
    bias: {
      ...SLOPPY,
      maintenance: { hintBytesMax: 1, repairIntervalMs: 600_000 },
      faultKinds: [...LINK_FAULTS, 'crash'],
      faults: [4, 8],
    },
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
  },
  {
    mutant: 'write-without-timestamp-query',
    bias: { ...QUORUM, skewMs: 200, faultKinds: ['cut', 'isolate'], faults: [0, 3] },
  },
  {
    mutant: 'fail-after-send',
    bias: { ...SLOPPY, faultKinds: [...LINK_FAULTS, 'crash'], faults: [5, 10] },
  },
  {
    mutant: 'flush-mark-ignored',
    bias: {
      ...SLOPPY,
      opKinds: { read: 1, write: 2, flush: 0.05 },
      faultKinds: [...LINK_FAULTS, 'crash'],
      faults: [3, 8],
    },
  },
  {
    mutant: 'frame-unchecked',
    bias: { ...STRICT, faultKinds: ['corrupt'], faults: [12, 20] },
  },
  {
    mutant: 'shared-read-stale',
    bias: { ...QUORUM, keys: 1, nodes: [3], faultKinds: ['slow'], faults: [2, 6], iterationUs: 0 },
  },
  {
    mutant: 'hlc-not-observed',
    bias: { ...SLOPPY, r: 1, w: 3, skewMs: 200, faultKinds: ['cut', 'isolate'], faults: [0, 3] },
  },
  {
    mutant: 'hint-deleted-unacknowledged',
    bias: { ...ONE_COPY, faultKinds: ['isolate', 'disk-full', 'crash'], faults: [10, 16] },
  },
  {
    mutant: 'hint-dropped',
    bias: { ...ONE_COPY, faultKinds: ['isolate', 'crash'], faults: [4, 10] },
  },
  {
    mutant: 'actor-kept-after-loss',
    bias: { ...SLOPPY, faultKinds: ['restore', 'crash'], faults: [3, 6] },
  },
  {
    mutant: 'damaged-row-served',
    bias: { ...SLOPPY, faultKinds: ['rot'], faults: [4, 10] },
  },
  {
    mutant: 'sync-skips-older',
    bias: { ...SLOPPY, maintenance: { hintBytesMax: 1 }, faultKinds: ['isolate', 'crash'], faults: [4, 8] },
  },
  {
    mutant: 'tombstone-dropped-early',
    bias: { ...DELETES, keys: 8, ops: 300, faultKinds: ['isolate', 'crash'], faults: [4, 8] },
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
  },
  {
    mutant: 'sibling-dropped',
    bias: { ...SIBLINGS, faultKinds: [...LINK_FAULTS], faults: [1, 4] },
  },
  {
    mutant: 'sibling-row-overwrites',
    bias: { ...SIBLINGS, faultKinds: [...LINK_FAULTS, 'slow'], faults: [3, 8] },
  },
  {
    mutant: 'sibling-context-ignored',
    bias: { ...SIBLINGS, faultKinds: [...LINK_FAULTS], faults: [0, 3] },
  },
  {
    mutant: 'sibling-fallback-reuses-actor',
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
  },
  {
    mutant: 'concurrent-adds-dropped',
    bias: { ...COLLECTIONS, collections: { families: ['set'], ops: 60, operations: ['add'] } },
  },
  {
    mutant: 'epoch-drops-indexes',
    oracle: 'indexes',
    bias: {
      ...AVAILABLE,
      ops: 10,
      faultFree: true,
      churn: true,
      collections: { families: ['set'], ops: 40, operations: ['add'], parts: smallParts(3, 60) },
    },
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
  },
  {
    mutant: 'removed-element-resurrected',
    bias: { ...COLLECTIONS, collections: { families: ['list'], ops: 40 } },
  },
  {
    mutant: 're-add-not-written',
    bias: {
      ...COLLECTIONS,
      faults: [10, 16],
      durationMs: 6000,
      collections: { families: ['set'], ops: 150, operations: ['add', 'add', 'remove'], reAddShare: 1 },
    },
  },
  {
    mutant: 'score-not-replaced',
    bias: { ...COLLECTIONS, collections: { families: ['sorted'], ops: 40, operations: ['add'] } },
  },
  {
    mutant: 'parts-not-staged',
    bias: {
      ...{ ...STRICT, keys: 1, ops: 10 },
      collections: { families: ['set', 'list'], ops: 40, parts: smallParts(0, 60) },
    },
  },
  {
    mutant: 'scores-unordered',
    bias: { ...COLLECTIONS, collections: { families: ['sorted'], ops: 40 } },
  },
  {
    mutant: 'list-position-reused',
    bias: {
      ...COLLECTIONS,
      durationMs: 300,
      collections: { families: ['list'], ops: 120, operations: ['add'] },
    },
  },
  {
    mutant: 'epoch-skips-adoption',
    bias: { ...REBALANCING, faultKinds: ['isolate', 'cut', 'delay'], faults: [3, 8] },
  },
  { mutant: 'log-not-synced', bias: { ...ENGINE, faultKinds: ['power'] } },
  { mutant: 'names-not-synced', bias: { ...ENGINE, faultKinds: ['power'] } },
  { mutant: 'live-values-uncounted', bias: { ...ENGINE, faultKinds: ['crash'] } },
  { mutant: 'log-memory-reused', bias: { ...ENGINE, faultKinds: ['crash'] } },
  {
    mutant: 'reference-leaves-file',
    bias: { ...STRICT, keys: 60, ops: 600, faultKinds: ['crash'] },
  },
  { mutant: 'cache-name-reused', bias: { ...ENGINE, faultKinds: ['crash'] } },
  { mutant: 'groups-overtake', oracle: 'one-redis', bias: PIPELINES },
  { mutant: 'transaction-divided', oracle: 'one-redis', bias: PIPELINES },
  { mutant: 'lent-slot-runs-updates', bias: TRANSFERS },
  { mutant: 'read-without-loan', bias: TRANSFERS },
  { mutant: 'shared-write-overtaken', bias: { ...TRANSFERS, connections: true } },
  { mutant: 'returned-shared-write-acknowledged', bias: { ...TRANSFERS, connections: true } },
  { mutant: 'rerun-sees-later-time', bias: { ...TRANSFERS, ops: 20 }, oracle: 'machine' },
  { mutant: 'handler-throws', bias: { ...STRICT, ops: 20, opKinds: { incr: 1 } }, oracle: 'machine' },
  { mutant: 'logs-not-synced', bias: { ...TRANSFERS, durability: 'interval', ops: 20 }, oracle: 'P9' },
  { mutant: 'snapshot-without-hold', bias: BACKUPS },
  { mutant: 'snapshot-shares-memtable', bias: BACKUPS },
  {
    mutant: 'hint-quota-splits-transaction',
    bias: {
      ...BACKUPS,
      faultFree: false,
      faultKinds: ['crash'],
      faults: [4, 8],
      maintenance: { hintBytesMax: 300 },
    },
  },
  { mutant: 'majority-per-site', bias: SITES_LINEARIZABLE },
  { mutant: 'counter-latest-wins', bias: SITES_WITH_COUNTERS },
  { mutant: 'counter-shares-added', bias: SITES_WITH_COUNTERS },
  { mutant: 'home-ignored', bias: SITES_FAILOVER },
  {
    mutant: 'eviction-becomes-base',
    bias: EVICTION_AT_SITES,
    mayDetect: ({ sites }) => sites!.home === undefined,
  },
  { mutant: 'restore-stops-at-limit', bias: EVICTION },
  { mutant: 'restore-ignores-excess', bias: EVICTION },
  { mutant: 'counter-not-evicted', bias: EVICTION_AT_SITES, mayDetect: evictsOnlyVolatile },
  {
    mutant: 'evicted-with-new-timestamp',
    bias: { ...EVICTION_WHILE_ISOLATED, r: 1, w: 1, faults: [6, 10], faultKinds: ['isolate'] },
    mayDetect: evictsOnlyVolatile,
  },
  { mutant: 'protected-prefix-evicted', bias: EVICTION },
  { mutant: 'persistent-key-evicted', bias: EVICTION, mayDetect: evictsOnlyVolatile },
  { mutant: 'eviction-reported-by-all', bias: EVICTION, mayDetect: isFaultFree },
  { mutant: 'evicted-without-tombstone', bias: EVICTION_WHILE_ISOLATED },
  { mutant: 'slow-leader-kept', oracle: 'P15', bias: livenessOf({ kinds: ['starved'], target: 'leader' }) },
  {
    mutant: 'awaited-sync-ignored',
    oracle: 'P15',
    bias: {
      ...livenessOf({ nodes: 5, kinds: ['sync-slow'], target: 'leader' }),
      durability: 'interval',
      transfers: true,
    },
  },
  { mutant: 'slow-by-threshold', oracle: 'P15', bias: livenessOf({ mode: 'uniform', kinds: ['delay'] }) },
  { mutant: 'detour-never-taken', oracle: 'P15', bias: livenessOf({ kinds: ['cut'], links: 'one' }) },
  {
    mutant: 'election-causes-fallback',
    oracle: 'fallback',
    bias: { ...AVAILABLE, faultKinds: ['crash'], faults: [1, 1] },
  },
  {
    mutant: 'timeout-causes-split',
    oracle: 'fallback',
    bias: { ...TRANSFERS, strict: false, stress: 'long-commands' },
  },
  {
    mutant: 'update-from-nothing',
    oracle: 'from-nothing',
    bias: { ...AVAILABLE, ...LONG_OUTAGE, nodes: [5], keys: 12, faults: [0, 0] },
  },
  {
    mutant: 'string-chunks-mixed',
    bias: {
      ...AVAILABLE,
      ...LONG_OUTAGE,
      stress: 'large-strings',
      nodes: [3],
      ops: 20,
      faultKinds: ['isolate'],
      faults: [3, 6],
      leaderless: true,
    },
  },
  {
    mutant: 'trim-forgets-acknowledged',
    bias: { stress: 'pending-entries', nodes: [3], ops: 20, faults: [0, 0] },
  },
  {
    mutant: 'pending-index-misses-followed',
    bias: {
      ...AVAILABLE,
      stress: 'pending-entries',
      nodes: [3],
      ops: 20,
      faultKinds: ['isolate'],
      faults: [3, 6],
      leaderless: true,
    },
  },
  { mutant: 'foreign-cluster-admitted', bias: FOREIGN_DISK },
  { mutant: 'unnamed-stranger-admitted', bias: FOREIGN_DISK },
  { mutant: 'empty-node-admits-all', bias: FOREIGN_DISK },
  { mutant: 'empty-node-joins-first', oracle: 'P16', bias: FOREIGN_DISK },
  { mutant: 'served-without-state', oracle: 'P16', bias: STATE },
  { mutant: 'restarted-voter-trusted', oracle: 'P16', bias: { ...STATE, ops: 0, hazards: ['lost-vote'] } },
  { mutant: 'emptied-voter-trusted', oracle: 'P16', bias: { ...STATE, hazards: ['lost-vote'] } },
  {
    mutant: 'accepted-change-fails',
    oracle: 'P16',
    bias: { ...PARTITIONED_STATE, faultKinds: ['isolate', 'cut-one-way'] },
  },
  { mutant: 'displaced-change-acknowledged', oracle: 'P16', bias: STATE },
  { mutant: 'missed-member-not-named', oracle: 'P16', bias: PARTITIONED_STATE },
  { mutant: 'one-edited-file-wins', oracle: 'P16', bias: { ...STATE, hazards: ['edit'] } },
  {
    mutant: 'removal-takes-quorum',
    bias: { ...STATE, nodes: [5], keys: 12, ops: 100, durationMs: 6000, hazards: ['removal'] },
  },
  ...[
    ...['feed-record-dropped', 'feed-record-repeated', 'feed-records-reordered'].map((mutant) => ({
      mutant,
      bias: { ...FEED, nodes: [3], bursts: 5, iterationUs: 1500 },
    })),
    { mutant: 'feed-position-of-batch-start', bias: FEED },
    { mutant: 'feed-request-without-time', bias: FEED },
    {
      mutant: 'feed-read-during-handover',
      bias: {
        ...FEED,
        nodes: [3],
        n: 1,
        ops: 300,
        bursts: 0,
        churn: true,
        changeKinds: ['join', 'leave'] as const,
        changes: [3, 4] as const,
      },
      mayDetect: ({ changes }: Plan) => changes!.readers > 1,
    },
    { mutant: 'feed-time-resolved-early', bias: FEED },
    { mutant: 'feed-passes-slow-group', bias: FEED },
    {
      mutant: 'feed-gap-is-silent',
      bias: { ...FEED, nodes: [3], durationMs: 6000 },
      mayDetect: ({ changes }: Plan) => changes!.options.retentionMs !== undefined && changes!.readers > 1,
    },
    {
      mutant: 'snapshot-lists-no-records',
      bias: { ...FEED, nodes: [3], ops: 300, bursts: 0 },
      mayDetect: ({ changes }: Plan) => changes!.snapshots > 1,
    },
  ].map((search) => ({ ...search, oracle: 'P17' })),
  { mutant: 'entries-retained-too-long', oracle: 'cost', bias: { ...AVAILABLE, faultFree: true } },
  { mutant: 'entries-stored-repeatedly', oracle: 'cost', bias: { ...AVAILABLE, faultFree: true } },
];
