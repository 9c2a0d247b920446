/**
 * Which test files run at which level, and which folders the others belong to.
 *
 * A test is named by its path below `test/`, without `.test.ts`; a `*` matches any part of a file name.
 * `test/unit/scripts/test-selection.test.ts` checks that every name matches a file, and that no test or folder is missing.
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
  'released/surface',
  ...under('unit/node/logged', 'consensus leader-change linearizable retries'),
  'unit/node/leaderless/quorum',
  'unit/node/repair/repair',
  'unit/node/requests/requests',
  'unit/node/execution/transactions',
];

/** The tests that every CI run adds, unless they are in `SLOW_IN_PROCESS`. */
export const ALWAYS_IN_CI: readonly string[] = [
  ...under('integration', 'differential nemesis'),
  ...under('released', 'conversion upgrade'),
  ...under('sim', 'hot-readers'),
  ...under('property', 'invalid-contexts cached-collections paxos splice topology'),
  ...under('unit/adapters', 'directory-lock peer-tls tcp-transport'),
  ...under('unit', 'client/collections commands/dumps embed/embed node/*/*'),
  ...under('unit/http', 'api-keys api-values'),
  'unit/main/v8-tuning',
];

/** In-process tests that take more than about five seconds. */
export const SLOW_IN_PROCESS: readonly string[] = [
  ...under(
    'property',
    'backups http large-collections lists epoch-changes repair replicated-log ring version-set wire',
  ),
  ...under('sim', 'caches memory-cache overload scale scenarios simulation'),
  ...under('unit/adapters', 'leveldb lua thread-worker'),
  ...under('unit/commands', 'fuzz load many-arguments multi-key multi-key-limits'),
  ...under('unit/commands', 'repeated-arguments script-listings'),
  ...under('unit/deploy', 'helm install monitoring'),
  ...under('unit/engine', 'crash damage memory memtable-order model worker'),
  ...under('unit/http', 'api-batch api-conditions api-problems broken-input openapi'),
  ...under('unit/node/services', 'eviction long-names tracking expiry-backlog'),
  ...under('unit/node/execution', 'large-collections large-records vector-pruning index-handover'),
  ...under('unit/node/logged', 'leader-death catching-up'),
  ...under('unit/node/leaderless', 'merge-rules siblings-limits site-counters sites joint-quorums'),
  ...under('unit/node/repair', 'rebalancing repair-under-load'),
  'unit/node/requests/sole-member',
  ...under('unit/node/cluster', 'topology-failures policy-switch'),
  ...under('unit', 'main/pod-start membership/detection membership/membership resp/fuzz'),
  'unit/sim/linearizability-search',
  'unit/transfer/restore-full-store',
];

/** Tests that saturate the machine or assert on timing. Nothing runs beside them. */
export const ALONE: readonly string[] = [
  'compat/failover',
  'compat/workers',
  'integration/autoscale',
  'integration/churn',
  'integration/cluster-clients',
  'integration/drain',
  'integration/eviction',
  'integration/examples',
  'integration/handoff',
  'integration/hung-disk',
  'integration/kill-one-of-five',
  'integration/kubernetes',
  'integration/kubernetes-restarts',
  'integration/disk-loss',
  'integration/machines',
  'integration/nemesis',
  'integration/overload',
  'integration/sites',
  'integration/supervisor',
];

export interface Area {
  /** Folders or files, relative to the project root. */
  readonly paths: readonly string[];
  readonly tests: readonly string[];
}

/**
 * CI prefers the tests of an area if one of its paths has changed recently. A
 * test also belongs to its own file, and to the files that it imports.
 */
export const AREAS: readonly Area[] = [
  // Requests and consensus
  {
    paths: [
      ...under('src', 'quorum policy log replica wire node/node.ts'),
      ...under('src/node', 'api runtime cluster/identity execution logged leaderless requests assembly'),
    ],
    tests: [
      ...under('integration', 'failover flush kill* presets registers transactions examples overload'),
      ...under(
        'integration',
        'client-registers client-request-ids differential-churn long-commands disk-loss hung-disk',
      ),
      ...under('sim', 'scenarios simulation overload'),
      ...under('released', 'data journal logs upgrade-five'),
      ...under('unit/node/logged', 'catching-up leader-death'),
      'unit/node/execution/large-records',
      'unit/node/cluster/policy-switch',
      'unit/node/requests/sole-member',
      'unit/commands/multi-key*',
      'compat/workers',
      ...under('property', 'replicated-log wire'),
    ],
  },
  {
    paths: [...under('src', 'rows causality node/cluster/clocks')],
    tests: [
      ...under('integration', 'cart clocks siblings client-siblings'),
      ...under('unit/node/leaderless', 'merge-rules siblings-limits site-counters'),
      'unit/node/execution/vector-pruning',
      'property/version-set',
      'released/data',
      'sim/scenarios',
    ],
  },
  {
    paths: [
      'src/node/execution/collections',
      ...under('src/rows', 'list-positions.ts stream.ts stream-lag.ts'),
      ...under(
        'src/commands',
        'bitmaps collections execution geo hashes hyperloglog lists sets sorted-sets streams',
      ),
    ],
    tests: [
      ...under('integration', 'collection-memory differential-churn jobs long-commands streams'),
      ...under('unit/node/execution', 'index-handover large-collections'),
      'unit/node/services/long-names',
      ...under('property', 'large-collections lists'),
      'compat/queues',
    ],
  },
  {
    paths: under('src/commands', 'strings keys once transactions'),
    tests: [
      ...under('integration', 'large-values transactions flush client-request-ids'),
      ...under('compat', 'batches libraries'),
      'property/epoch-changes',
    ],
  },
  { paths: ['src/commands'], tests: ['unit/commands/*'] },
  { paths: ['src/commands/blocking'], tests: ['integration/blocking', 'integration/jobs', 'compat/queues'] },
  {
    paths: under('src', 'commands/scripting node/services/scripts adapters/lua'),
    tests: [
      'integration/scripts*',
      'unit/adapters/lua',
      ...under('compat', 'bee-queue every-primary script-libraries workers'),
    ],
  },
  {
    paths: under('src', 'commands/pubsub node/services/pubsub node/services/events node/services/tracking'),
    tests: [
      ...under('integration', 'events client-messages client-side-caching'),
      'compat/pubsub',
      'sim/caches',
      ...under('unit/node/services', 'expiry-backlog tracking'),
    ],
  },
  {
    paths: under('src', 'node/cluster/policies commands/dure'),
    tests: [...under('integration', 'policy presets examples'), 'unit/node/cluster/policy-switch'],
  },
  // Storage and repair
  {
    paths: under('src', 'base ports engine adapters/storage'),
    tests: [
      ...under('integration', 'kill disk-loss hung-disk storage-disk-full private-files'),
      ...under('unit', 'adapters/leveldb adapters/thread-worker engine/*'),
      'released/data',
    ],
  },
  {
    paths: ['src/merkle', ...under('src/node', 'leaderless/handoff repair')],
    tests: [
      ...under('integration', 'handoff disk-loss repair'),
      'property/repair',
      'unit/node/repair/repair-under-load',
      'released/halfway',
      'sim/scenarios',
    ],
  },
  {
    paths: ['src/node/services/eviction'],
    tests: [
      'integration/eviction',
      'unit/node/logged/catching-up',
      'unit/node/services/eviction',
      ...under('released', 'cache size-limit'),
      'sim/memory-cache',
    ],
  },
  // The cluster
  {
    paths: under('src', 'paxos ring topology node/cluster/topology node/repair/rebalancing'),
    tests: [
      ...under('integration', 'churn grow grow-from-one-node moving zones cluster-clients'),
      'unit/node/repair/rebalancing',
      'unit/node/cluster/topology-failures',
      'unit/node/leaderless/joint-quorums',
      'unit/node/execution/index-handover',
      'property/ring',
      ...under('released', 'halfway rebalance'),
      ...under('sim', 'scale scenarios'),
    ],
  },
  {
    paths: under('src', 'membership node/cluster/peers adapters/net'),
    tests: [
      ...under('integration', 'reconnection peer-tls client-partition own-cluster'),
      'sim/scale',
      'unit/membership/*',
    ],
  },
  {
    paths: under('src/node', 'cluster/sites leaderless/relay'),
    tests: [
      'integration/sites',
      ...under('released', 'default-policy sites'),
      ...under('unit/node/leaderless', 'site-counters sites'),
      ...under('sim', 'scale scenarios'),
    ],
  },
  {
    paths: [
      ...under('src', 'autoscale autoscaler main/config/autoscale.ts main/dev/autoscale.ts'),
      ...under('src/main/cli', 'autoscale.ts pod-start.ts pod-stop.ts'),
    ],
    tests: [...under('integration', 'autoscale kubernetes*'), 'unit/main/pod-start'],
  },
  // Interfaces
  {
    paths: under('src', 'resp server commands/connection commands/cluster'),
    tests: [
      ...under('integration', 'cluster-clients cold-start drain single-address sentinel overload tls'),
      'integration/request-memory',
      ...under('compat', 'every-primary failover libraries workers'),
      'sim/overload',
      'unit/resp/fuzz',
    ],
  },
  {
    paths: ['page', ...under('src', 'http node/services/status commands/monitoring commands/server')],
    tests: [
      ...under('integration', 'http http-fuzz page status tours'),
      'unit/http/*',
      'compat/http-openapi',
      'property/http',
    ],
  },
  {
    paths: [
      ...under('src', 'users commands/acl adapters/pki'),
      ...under('src/main/process', 'peer-certificate.ts peer-security.ts'),
    ],
    tests: [
      ...under(
        'integration',
        'users recommended-permissions peer-tls tls-required protected-mode without-state restore-login',
      ),
      'released/to-tls',
    ],
  },
  {
    paths: ['client', 'examples'],
    tests: under('integration', 'client client-* cart jobs transactions package'),
  },
  { paths: ['embed', 'examples'], tests: under('integration', 'embedding-guide shared-cache package') },
  { paths: ['client', 'embed'], tests: under('released', 'embedded guides') },
  // Tools
  {
    paths: [
      ...under('src', 'node/services/snapshots commands/dure/snapshot.ts transfer'),
      ...under('src/main/cli', 'backup.ts restore.ts'),
    ],
    tests: [
      ...under('integration', 'backup* restore* import-capacity disaster-recovery transfer-chain'),
      ...under('released', 'backup last-backup'),
      'property/backups',
      'unit/transfer/restore-full-store',
    ],
  },
  {
    paths: [
      ...under('src', 'commands/dump commands/load rdb transfer'),
      ...under('src/main/cli', 'export.ts import.ts scratch-node.ts'),
    ],
    tests: [
      ...under(
        'integration',
        'import* export follow* late-writes load rdb-file migration-guide transfer-chain',
      ),
    ],
  },
  {
    paths: [
      ...under('src', 'http/client server/drain.ts adapters/storage/directory-lock.ts'),
      ...under('src/main', 'bin.mjs cli config dev exit-codes.ts machine process'),
    ],
    tests: [
      ...under(
        'integration',
        'bin cold-start completion dev drain grow machines private-files sentinel start status supervisor',
      ),
      'compat/failover',
      ...under('released', '*-release default-policy'),
    ],
  },
  {
    paths: ['package.json', 'package-lock.json', 'scripts/build.ts', 'scripts/bundle.ts'],
    tests: ['integration/package', 'unit/deploy/install'],
  },
  {
    paths: ['deploy'],
    tests: ['unit/deploy/*', ...under('integration', 'helm-upgrade kubernetes*'), 'released/helm'],
  },
  { paths: ['sim'], tests: ['sim/*', 'unit/sim/*'] },
  { paths: ['test/scenarios'], tests: ['sim/scenarios'] },
  { paths: ['test/compat'], tests: ['compat/*'] },
  { paths: ['src/node/services/upgrade', 'test/released', 'test/fixtures/released'], tests: ['released/*'] },
  {
    paths: under('src/main/dev', 'fault-injection.ts supervisor.ts tour-keeper.ts'),
    tests: under('integration', 'page tours'),
  },
  // Tests that follow a page of the manual
  { paths: ['docs/concepts/consistency.md'], tests: under('integration', 'examples presets') },
  {
    paths: ['docs/concepts/design.md', ...under('src', 'main/cli commands/server')],
    tests: ['integration/design'],
  },
  { paths: ['docs/coding/connecting.md'], tests: ['compat/failover'] },
  { paths: ['docs/coding/typescript-client.md'], tests: ['integration/client-guide'] },
  { paths: ['docs/coding/embedding.md'], tests: ['integration/embedding-guide'] },
  { paths: ['docs/operating/disaster-recovery.md'], tests: ['integration/disaster-recovery'] },
  {
    paths: ['docs/operating/kubernetes.md'],
    tests: under('integration', 'helm-upgrade kubernetes-restarts'),
  },
  { paths: ['docs/operating/upgrading.md'], tests: ['released/helm'] },
  { paths: ['docs/operating/migrating-from-redis.md'], tests: ['integration/migration-guide'] },
  {
    paths: ['docs/operating/users.md'],
    tests: under('integration', 'recommended-permissions restore-login'),
  },
];
