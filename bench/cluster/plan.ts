/**
 * What is measured: scenes (systems that run side by side, each doing the same work in turn) and the
 * rows of the goals, each a comparison of two systems within one scene.
 */

import type { Operation } from './job.ts';
import type { Durability, SystemName } from './system.ts';

export interface Workload {
  readonly name: string;
  readonly operation: Operation;
  readonly pipeline: number;
  /** Where the work says how many there are, whatever the options say. */
  readonly connections?: number;
  readonly keys?: number;
  /** Dure's policy of all keys meanwhile; none: its default. */
  readonly policy?: string;
  /** Workloads with different ranges share no keys. Filling writes range 0, the default. */
  readonly keyRange?: number;
  /** Lengthens the warm-up of a workload that is the first to run much of its code. */
  readonly warmUpFactor?: number;
}

export type SceneName =
  | Durability
  | 'cached'
  | 'cold'
  | 'updates'
  | 'collections'
  | 'five'
  | 'lone'
  | 'quick';

export interface Scene {
  readonly name: SceneName;
  readonly durability: Durability;
  /** See `SystemStart.nodes`. */
  readonly nodes?: number;
  /** Settings of Dure that the scene is about, `name=value`. */
  readonly dure?: readonly string[];
  readonly workloads: readonly Workload[];
}

export interface Row {
  /** The row of the table of goals, 1 to 13; 14 is the quick benchmark. */
  readonly row: number;
  readonly scene: SceneName;
  /** The workload, by name; none: all of the scene. */
  readonly workload?: string;
  readonly against: SystemName;
  /** Dure's throughput as a share of the other's. */
  readonly goal: number;
  /** Less than this is a fault already. */
  readonly least?: number;
  /** Dure's p99 must not be above the other's. */
  readonly p99?: boolean;
  /** The same in milliseconds, whatever the other's is. */
  readonly p99MsMax?: number;
  /** Processor time of all nodes that an operation may take, in microseconds. */
  readonly cpuUsMax?: number;
}

const replicated: readonly Workload[] = [{ name: 'SET', operation: 'set', pipeline: 1 }];

const reads: readonly Workload[] = [
  { name: 'GET R=1', operation: 'get', pipeline: 1, policy: 'R=1 W=2' },
  { name: 'GET R=2', operation: 'get', pipeline: 1, policy: 'R=2 W=2' },
];

const quorum = 'R=2 W=2';

/** Read-modify-writes, and the writes and reads of linearizable keys, which go the same way. */
const updates: readonly Workload[] = [
  { name: 'INCR', operation: 'incr', pipeline: 1, policy: quorum },
  { name: 'INCR 1 key', operation: 'incr', pipeline: 1, policy: quorum, keys: 1 },
  { name: 'INCR PC/EC', operation: 'incr', pipeline: 1, policy: 'PC/EC' },
  { name: 'INCR 1 key PC/EC', operation: 'incr', pipeline: 1, policy: 'PC/EC', keys: 1 },
  { name: 'SET PC/EC', operation: 'set', pipeline: 1, policy: 'PC/EC' },
  { name: 'INCR x3000', operation: 'incr', pipeline: 3000, policy: quorum, connections: 1, keys: 1 },
  { name: 'INCR x3000 PC/EC', operation: 'incr', pipeline: 3000, policy: 'PC/EC', connections: 1, keys: 1 },
  { name: 'EVAL', operation: 'eval', pipeline: 1, policy: quorum },
];

/** Changes of collections of up to a hundred members, on many keys and on one; and a hash read as a whole. */
const collections: readonly Workload[] = [
  { name: 'HSET', operation: 'hset', pipeline: 1, policy: quorum },
  { name: 'HSET 1 key', operation: 'hset', pipeline: 1, policy: quorum, keys: 1 },
  { name: 'LPUSH+RPOP', operation: 'push-pop', pipeline: 1, policy: quorum },
  { name: 'LPUSH+RPOP 1 key', operation: 'push-pop', pipeline: 1, policy: quorum, keys: 1 },
  { name: 'SADD', operation: 'sadd', pipeline: 1, policy: quorum },
  { name: 'SADD 1 key', operation: 'sadd', pipeline: 1, policy: quorum, keys: 1 },
  { name: 'ZADD', operation: 'zadd', pipeline: 1, policy: quorum },
  { name: 'ZADD 1 key', operation: 'zadd', pipeline: 1, policy: quorum, keys: 1 },
  { name: 'HGETALL', operation: 'hgetall', pipeline: 1, policy: quorum, keys: 10_000 },
];

/** One command of each kind: a blind write, an update and a read. */
const basics: readonly Workload[] = [
  { name: 'SET', operation: 'set', pipeline: 1 },
  { name: 'INCR', operation: 'incr', pipeline: 1 },
  { name: 'GET R=2', operation: 'get', pipeline: 1 },
];

/**
 * Each write has its own keys, so it finds none that another workload has created or cached. Reads come first, before
 * any compaction is pending. `schedule.ts` runs the workloads that span slots last.
 */
const quick: readonly Workload[] = [
  { name: 'GET', operation: 'get', pipeline: 1 },
  { name: 'GET x16', operation: 'get', pipeline: 16 },
  { name: 'SET', operation: 'set', pipeline: 1, keyRange: 1, warmUpFactor: 4 },
  { name: 'SET x16', operation: 'set', pipeline: 16, keyRange: 2 },
  { name: 'INCR', operation: 'incr', pipeline: 1, keyRange: 3, warmUpFactor: 12 },
  { name: 'INCR x16', operation: 'incr', pipeline: 16, keyRange: 4 },
  { name: 'HSET', operation: 'hset', pipeline: 1, keyRange: 5, warmUpFactor: 4 },
  { name: 'HSET x16', operation: 'hset', pipeline: 16, keyRange: 6 },
  { name: 'MGET', operation: 'mget', pipeline: 1 },
  { name: 'MGET x16', operation: 'mget', pipeline: 16 },
  { name: 'MULTI', operation: 'multi', pipeline: 1, keyRange: 7, warmUpFactor: 4 },
  { name: 'MULTI x16', operation: 'multi', pipeline: 16, keyRange: 8 },
];

export const scenes: readonly Scene[] = [
  { name: 'interval', durability: 'interval', workloads: replicated },
  { name: 'always', durability: 'always', workloads: replicated },
  {
    name: 'memory',
    durability: 'memory',
    workloads: [
      { name: 'SET', operation: 'set', pipeline: 1 },
      { name: 'GET', operation: 'get', pipeline: 1 },
      { name: 'SET x16', operation: 'set', pipeline: 16 },
      { name: 'GET x16', operation: 'get', pipeline: 16 },
    ],
  },
  { name: 'updates', durability: 'interval', workloads: updates },
  { name: 'collections', durability: 'interval', workloads: collections },
  // All rows fit into the cache of each node.
  { name: 'cached', durability: 'interval', dure: ['storage-hot-bytes-max=512MiB'], workloads: reads },
  // A node's caches and write buffer hold a twentieth of the rows, so nearly every read goes to its files.
  {
    name: 'cold',
    durability: 'interval',
    dure: ['storage-hot-bytes-max=1MiB', 'storage-cache-bytes=1MiB', 'storage-write-buffer-bytes=2MiB'],
    workloads: reads,
  },
  { name: 'five', durability: 'interval', nodes: 5, workloads: basics },
  {
    name: 'lone',
    durability: 'interval',
    workloads: basics.map((workload) => ({ ...workload, connections: 1, keys: 10_000 })),
  },
  { name: 'quick', durability: 'interval', workloads: quick },
];

export const rows: readonly Row[] = [
  { row: 1, scene: 'interval', against: 'redis', goal: 1, least: 0.6, p99: true, cpuUsMax: 60 },
  { row: 2, scene: 'always', against: 'redis', goal: 1.2 },
  { row: 3, scene: 'always', against: 'etcd', goal: 2.5, least: 2 },
  { row: 4, scene: 'memory', workload: 'SET', against: 'redis', goal: 0.9 },
  { row: 4, scene: 'memory', workload: 'GET', against: 'redis', goal: 1, least: 0.7 },
  { row: 4, scene: 'memory', workload: 'SET x16', against: 'redis', goal: 0.7 },
  { row: 4, scene: 'memory', workload: 'GET x16', against: 'redis', goal: 0.9, least: 0.6 },
  { row: 5, scene: 'interval', against: 'bare', goal: 0.8 },
  { row: 5, scene: 'always', against: 'bare', goal: 0.8 },
  { row: 5, scene: 'memory', against: 'bare', goal: 0.8 },
  { row: 6, scene: 'cached', workload: 'GET R=1', against: 'redis', goal: 0.9, cpuUsMax: 20 },
  { row: 6, scene: 'cached', workload: 'GET R=2', against: 'redis', goal: 0.7, cpuUsMax: 40 },
  { row: 7, scene: 'cold', workload: 'GET R=1', against: 'redis', goal: 0.9, cpuUsMax: 20 },
  { row: 7, scene: 'cold', workload: 'GET R=2', against: 'redis', goal: 0.7, cpuUsMax: 40 },
  { row: 8, scene: 'updates', workload: 'INCR', against: 'redis', goal: 0.5 },
  { row: 8, scene: 'updates', workload: 'INCR 1 key', against: 'redis', goal: 0.5 },
  { row: 8, scene: 'updates', workload: 'INCR PC/EC', against: 'redis', goal: 0.5 },
  { row: 8, scene: 'updates', workload: 'INCR 1 key PC/EC', against: 'redis', goal: 0.5 },
  { row: 8, scene: 'updates', workload: 'SET PC/EC', against: 'redis', goal: 0.5 },
  { row: 9, scene: 'updates', workload: 'INCR x3000', against: 'redis', goal: 0.5, p99MsMax: 100 },
  { row: 9, scene: 'updates', workload: 'INCR x3000 PC/EC', against: 'redis', goal: 0.5, p99MsMax: 100 },
  { row: 10, scene: 'updates', workload: 'EVAL', against: 'redis', goal: 0.4 },
  ...collections.map(
    ({ name }): Row => ({
      ...{ row: 11, scene: 'collections', workload: name },
      ...{ against: 'redis', goal: name === 'HGETALL' ? 0.7 : 0.5 },
    }),
  ),
  { row: 12, scene: 'five', against: 'redis', goal: 0.5 },
  { row: 13, scene: 'lone', against: 'redis', goal: 0.5 },
  { row: 14, scene: 'quick', against: 'redis', goal: 0.5 },
];

/** Returns one entry for each workload of the numbered rows, or for the named workloads only. */
export function selectRows(numbers: ReadonlySet<number>, names?: readonly string[]): Row[] {
  return rows
    .filter(({ row }) => numbers.has(row))
    .flatMap((row) => {
      const { workloads } = scenes.find(({ name }) => name === row.scene)!;
      return workloads
        .filter(({ name }) => name === (row.workload ?? name) && (names?.includes(name) ?? true))
        .map(({ name }) => ({ ...row, workload: name }));
    });
}
