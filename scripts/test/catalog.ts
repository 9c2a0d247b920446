/**
 * Which test files run at which level, and which of them guard each promise.
 *
 * A test is named by its path below `test/`, without `.test.ts`; a `*` matches any part of a file name.
 * `test/unit/scripts/test-selection.test.ts` checks that every name matches a file, and that every promise has tests.
 */

/** Returns the paths of several names, separated by spaces, in one folder. */
function under(folder: string, names: string): string[] {
  return names.split(' ').map((name) => `${folder}/${name}`);
}

/** These folders hold the in-process tests. `npm test` runs those that no list below moves to a later level. */
export const IN_PROCESS_FOLDERS: readonly string[] = ['unit', 'property', 'sim'];

/** The other tests that `npm test` runs. This list takes precedence. */
export const QUICK: readonly string[] = [
  ...under('integration', 'clients monitoring sources tutorial'),
  'unit/sim/knobs',
  ...under('unit/node/logged', 'consensus leader-change linearizable retries'),
  'unit/node/leaderless/quorum',
  'unit/node/repair/repair',
  'unit/node/requests/requests',
  'unit/node/execution/transactions',
];

/**
 * The tests that guard each promise of docs/concepts/guarantees.md. Every CI run includes them, and a sweep of the
 * simulation, whose oracles check all promises but P10 and the permissions of P19.
 */
export const PROMISES: Readonly<Record<string, readonly string[]>> = {
  P1: ['integration/kill', 'unit/engine/crash', 'property/replicated-log', 'unit/node/logged/power-loss'],
  P2: ['integration/nemesis', 'unit/node/leaderless/quorum'],
  P3: ['property/repair', 'unit/node/repair/repair', 'sim/scenarios'],
  P4: ['sim/scenarios', 'unit/node/repair/horizon-round', 'integration/nemesis'],
  P5: ['property/collections', 'unit/node/leaderless/siblings'],
  P6: ['property/replicated-log', 'unit/node/logged/linearizable', 'integration/nemesis'],
  P7: ['sim/scenarios', ...under('unit/node/requests', 'fallback-rule without-majority')],
  P8: ['unit/engine/damage', 'sim/scenarios'],
  P9: ['integration/differential', 'unit/commands/multi-key', 'unit/node/execution/transactions'],
  P10: [...under('released', 'conversion data surface upgrade'), 'unit/migrate/*'],
  P11: ['sim/scenarios', 'property/membership-changes', 'property/topology'],
  P12: ['property/backups', 'unit/node/services/snapshots'],
  P13: under('unit/node/logged', 'retries leader-death'),
  P14: ['unit/node/logged/wide-requests', 'unit/commands/multi-key'],
  P15: [...under('unit/node/logged', 'slow-leaders slow-replica'), 'unit/node/cluster/detours'],
  P16: ['property/paxos', ...under('unit/node/cluster', 'cluster-identity cluster-state')],
  P17: ['unit/node/services/change-feed*'],
  P19: ['unit/node/services/large-slots', 'unit/commands/forbidden-data', 'unit/http/forbidden-data'],
};

/** In-process tests that every CI run includes and `npm test` does not, unless they are in `SLOW_IN_PROCESS`. */
export const ALWAYS_IN_CI: readonly string[] = [
  ...under('property', 'invalid-contexts cached-collections paxos splice topology'),
  'unit/node/*/*',
  ...under('unit/commands', 'atomic-sort json pipeline-across-groups pipeline-blocked-clients'),
  // The conversion of old formats, and the tools of other tests.
  ...under('unit', 'migrate/* bench/* nemesis/* sim/* support/*'),
];

/**
 * The tests that CI does not always run are divided into this many shares, and a run executes one of them. If the
 * expected duration of a run approaches 25 minutes, shorten tests. Start with those that every run includes, because a
 * second saved there is worth twelve in a share.
 */
export const SHARES = 12;

/** In-process tests that take more than about five seconds. */
export const SLOW_IN_PROCESS: readonly string[] = [
  ...under(
    'property',
    'backups http large-collections lists epoch-changes repair replicated-log ring version-set wire',
  ),
  ...under('sim', 'caches hot-readers memory-cache overload scale scenarios simulation'),
  ...under('unit/adapters', 'directory-lock leveldb lua peer-tls tcp-transport thread-worker'),
  ...under('unit', 'client/collections embed/embed main/v8-tuning'),
  ...under('unit/commands', 'dumps fuzz load many-arguments multi-key multi-key-limits'),
  ...under('unit/commands', 'changes forbidden-data repeated-arguments script-listings'),
  ...under('unit/commands', 'atomic-restore chunked-strings cost-of-commands sentinel'),
  ...under('unit/deploy', 'helm install monitoring'),
  ...under('unit/engine', 'crash damage memory memtable-order model worker'),
  ...under('unit/http', 'api-batch api-conditions api-keys api-problems api-values broken-input openapi'),
  'unit/http/forbidden-data',
  ...under('unit/node/services', 'eviction large-slots long-names tracking expiry-backlog'),
  ...under('unit/node/services', 'expiry-observers garbage'),
  ...under('unit/node/execution', 'large-collections large-records vector-pruning index-handover'),
  ...under('unit/node/logged', 'leader-death catching-up delivery-backlog fair-queues flush-faults'),
  ...under('unit/node/leaderless', 'merge-rules siblings-limits site-counters sites joint-quorums'),
  ...under('unit/node/repair', 'rebalancing repair-under-load'),
  'unit/node/requests/sole-member',
  ...under('unit/node/cluster', 'topology-failures policy-switch replacement'),
  ...under('unit', 'main/pod-start membership/detection membership/membership resp/fuzz'),
  'unit/sim/linearizability-search',
  'unit/transfer/restore-full-store',
];

/** Tests that assert on latency, or that load a cluster with default timeouts and allow no error. Nothing runs beside them. */
export const ALONE: readonly string[] = [
  'compat/failover',
  'compat/workers',
  'integration/autoscale',
  'integration/churn',
  'integration/cluster-clients',
  'integration/examples',
  'integration/hung-disk',
  'integration/kill-one-of-five',
  'integration/nemesis',
  'integration/overload',
  'integration/redis-replica-faults',
  'integration/replacement',
];

/** Files that tests depend on without a quoted path, for `npm test changed`. Both sides are globs from the root. */
export const UNNAMED_INPUTS: Readonly<Record<string, string>> = {
  '{package.json,package-lock.json,test/support/seed.ts,test/support/force-exit.ts}': 'test/**',
  '**/*.md': 'test/unit/scripts/documents.test.ts',
  'page/**': 'test/integration/{page,tours}.test.ts',
  'test/compat/package*.json': 'test/compat/**',
};
