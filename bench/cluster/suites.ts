/** What the cluster benchmark measures. A suite starts its systems once, and runs its workloads on them in order. */

import type { OperationName } from '../load/job.ts';
import type { Durability, SystemName } from '../systems/system.ts';

export interface Workload {
  readonly name: string;
  readonly operation: OperationName;
  readonly pipeline: number;
  /** The number of keys, in place of `--keys`. */
  readonly keys?: number;
  /** The size of a value, in place of `--value-bytes`. */
  readonly valueBytes?: number;
  /** Dure's policy for all keys, in place of the configured one. */
  readonly policy?: string;
  /** Workloads with different ranges share no keys. Filling writes range 0, the default. */
  readonly keyRange?: number;
  /** Lengthens the warm-up of a workload that is the first to run much of its code. */
  readonly warmUpFactor?: number;
}

export interface Suite {
  readonly name: string;
  /** A description for `--help`. */
  readonly summary: string;
  /** `interval` if omitted, which matches `appendfsync everysec`. Dure's own default is `always`. */
  readonly durability?: Durability;
  /** The stores that Dure is compared with; Redis and Kvrocks if omitted. */
  readonly against?: readonly SystemName[];
  /** Settings of Dure, as `name=value`. */
  readonly dure?: readonly string[];
  readonly workloads: readonly Workload[];
}

const set: Workload = { name: 'SET', operation: 'set', pipeline: 1 };

const reads: readonly Workload[] = [
  { name: 'GET R=1', operation: 'get', pipeline: 1, policy: 'R=1 W=2' },
  { name: 'GET R=2', operation: 'get', pipeline: 1 },
];

/** Returns an update of random keys, and the same update of one hot key. */
function spreadAndHot(name: string, operation: OperationName): Workload[] {
  return [
    { name, operation, pipeline: 1 },
    { name: `${name} 1 key`, operation, pipeline: 1, keys: 1 },
  ];
}

export const SUITES: readonly Suite[] = [
  { name: 'set', summary: 'SET with an fsync every second', workloads: [set] },
  {
    name: 'fsync',
    summary: 'SET with an fsync before the reply, as by default, also beside etcd',
    durability: 'always',
    against: ['redis', 'kvrocks', 'etcd'],
    workloads: [set],
  },
  {
    name: 'memory',
    summary: 'SET and GET on one server without a disk',
    durability: 'memory',
    against: ['redis'],
    workloads: [
      set,
      { name: 'GET', operation: 'get', pipeline: 1 },
      { name: 'SET x16', operation: 'set', pipeline: 16 },
      { name: 'GET x16', operation: 'get', pipeline: 16 },
    ],
  },
  {
    name: 'updates',
    summary: 'INCR and a script',
    workloads: [...spreadAndHot('INCR', 'incr'), { name: 'EVAL', operation: 'eval', pipeline: 1 }],
  },
  {
    name: 'collections',
    summary: 'collections of up to 100 elements',
    workloads: [
      ...spreadAndHot('HSET', 'hset'),
      ...spreadAndHot('LPUSH+RPOP', 'push-pop'),
      ...spreadAndHot('SADD', 'sadd'),
      ...spreadAndHot('ZADD', 'zadd'),
      { name: 'HGETALL', operation: 'hgetall', pipeline: 1, keys: 10_000 },
    ],
  },
  {
    name: 'cached',
    summary: "GET when each node's cache holds all rows",
    dure: ['storage-hot-bytes-max=512MiB'],
    workloads: reads,
  },
  {
    name: 'cold',
    summary: 'GET when caches and write buffer hold a twentieth of the rows',
    dure: ['storage-hot-bytes-max=1MiB', 'storage-cache-bytes=1MiB', 'storage-write-buffer-bytes=2MiB'],
    workloads: reads,
  },
  {
    name: 'commands',
    summary: 'GET, SET, INCR, HSET, MGET and MULTI, also pipelined ("GET x16"); SET PA/EC; EVAL; SET 10 KB',
    // Each write has its own keys, so it finds none that another workload has created or cached. Reads come first, before
    // any compaction is pending. `schedule.ts` runs the workloads that span slots last.
    workloads: [
      { name: 'GET', operation: 'get', pipeline: 1 },
      { name: 'GET x16', operation: 'get', pipeline: 16 },
      { name: 'SET', operation: 'set', pipeline: 1, keyRange: 1, warmUpFactor: 10 },
      { name: 'SET x16', operation: 'set', pipeline: 16, keyRange: 2 },
      { name: 'SET PA/EC', operation: 'set', pipeline: 1, keyRange: 3, policy: 'PA/EC' },
      { name: 'INCR', operation: 'incr', pipeline: 1, keyRange: 4, warmUpFactor: 6 },
      { name: 'INCR x16', operation: 'incr', pipeline: 16, keyRange: 5 },
      { name: 'HSET', operation: 'hset', pipeline: 1, keyRange: 6, warmUpFactor: 4 },
      { name: 'HSET x16', operation: 'hset', pipeline: 16, keyRange: 7 },
      { name: 'EVAL', operation: 'eval', pipeline: 1, keyRange: 8, warmUpFactor: 4 },
      { name: 'SET 10 KB', operation: 'set', pipeline: 1, keyRange: 11, keys: 10_000, valueBytes: 10_240 },
      { name: 'MGET', operation: 'mget', pipeline: 1 },
      { name: 'MGET x16', operation: 'mget', pipeline: 16 },
      { name: 'MULTI', operation: 'multi', pipeline: 1, keyRange: 9, warmUpFactor: 4 },
      { name: 'MULTI x16', operation: 'multi', pipeline: 16, keyRange: 10 },
    ],
  },
];

/** Returns the named suites with only the named workloads, or with all. A suite that has none of them is omitted. */
export function selectSuites(suites: readonly string[], workloads?: readonly string[]): Suite[] {
  return SUITES.filter(({ name }) => suites.includes(name))
    .map((suite) => ({
      ...suite,
      workloads: suite.workloads.filter(({ name }) => workloads?.includes(name) ?? true),
    }))
    .filter((suite) => suite.workloads.length > 0);
}
