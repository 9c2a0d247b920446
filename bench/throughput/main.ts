/**
 * Sustained throughput: each workload runs on each system without a break, long enough for many memtable flushes, and
 * every figure is taken over that whole time. Dure runs with `durability: interval`, to match `appendfsync everysec`.
 */

import { spawnSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { fillingOf } from '../load/commands.ts';
import type { LoadJob, LoadResult, Operation } from '../load/job.ts';
import { LoadGenerator } from '../load/load-generator.ts';
import { listOf, positive, readFlags } from '../support/flags.ts';
import { table } from '../support/format.ts';
import { publish } from '../support/publish.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { startDure } from '../systems/dure.ts';
import { requireRunnable } from '../systems/dure-nodes.ts';
import { startKvrocks } from '../systems/kvrocks.ts';
import { stopStarted } from '../systems/processes.ts';
import { redisVersion, startRedis } from '../systems/redis.ts';
import type { System } from '../systems/system.ts';
import { cpuMsOf, untilQuiet } from '../systems/usage.ts';

interface Workload {
  readonly name: string;
  readonly operation: Operation;
  readonly pipeline?: number;
  readonly valueBytes?: number;
  readonly keys?: number;
}

/** Those that span slots come last, because they can leave partitions lent. */
const workloads: readonly Workload[] = [
  { name: 'GET', operation: 'get' },
  { name: 'GET x16', operation: 'get', pipeline: 16 },
  { name: 'SET', operation: 'set' },
  { name: 'SET x16', operation: 'set', pipeline: 16 },
  { name: 'INCR', operation: 'incr' },
  { name: 'HSET', operation: 'hset' },
  { name: 'EVAL', operation: 'eval' },
  { name: 'GET 1 KB', operation: 'get', valueBytes: 1024 },
  { name: 'SET 1 KB', operation: 'set', valueBytes: 1024 },
  { name: 'GET 10 KB', operation: 'get', valueBytes: 10_240, keys: 10_000 },
  { name: 'SET 10 KB', operation: 'set', valueBytes: 10_240, keys: 10_000 },
  { name: 'MGET', operation: 'mget' },
  { name: 'MULTI', operation: 'multi' },
];

const names = workloads.map(({ name }) => name);
const usage = `npm run bench -- throughput [options]
Runs each workload on three nodes of Dure, and then on the redis-server of the PATH with two replicas, and on its
kvrocks if it has one.
  --workloads NAME,...   of ${names.join(', ')}
  --seconds 20           measured time of each workload on each system
  --warm-up 4            seconds of the same load that precede it without a break; four times as many for
                         the first read and the first write of Dure, while V8 compiles
  --built                run dist/ (npm run build) instead of the sources
  --publish              write the table into docs/reference/benchmarks.md`;

const flags = readFlags(usage, {
  workloads: { type: 'string', default: names.join() },
  seconds: { type: 'string', default: '20' },
  'warm-up': { type: 'string', default: '4' },
  built: { type: 'boolean', default: false },
  publish: { type: 'boolean', default: false },
});
const chosen = listOf(flags, 'workloads', names);
const measureMs = positive(flags, 'seconds') * 1000;
const warmUpMs = positive(flags, 'warm-up') * 1000;
/** The longest wait for the compactions that a job has left. */
const quietMsMax = 20_000;
const keysMax = 100_000;

const load = new LoadGenerator();

async function perform(system: System, job: LoadJob, onMeasuring?: () => void): Promise<LoadResult> {
  const result = await load.perform(job, onMeasuring);
  if (result.errors > 0)
    throw new Error(`${system.label}: ${result.errors} errors, so no result is valid: ${result.firstError}`);
  await untilQuiet(system.processes, quietMsMax);
  return result;
}

interface Figures {
  readonly perSecond: number;
  readonly p99Ms: number;
  readonly cpuUs: number;
}

async function measure(system: System, workload: Workload, isCold: boolean): Promise<Figures> {
  const { operation, pipeline = 1, valueBytes = 100, keys = keysMax } = workload;
  const { protocol, targets, waitReplicas } = system;
  const position = workloads.indexOf(workload);
  const job: LoadJob = {
    protocol,
    targets,
    waitReplicas,
    operation,
    pipeline,
    valueBytes,
    keys,
    firstKey: position * keysMax,
    connections: 64,
    isRouted: false,
    isOnce: false,
    isDrained: true,
    warmUpMs: isCold && system.name === 'dure' ? 4 * warmUpMs : warmUpMs,
    measureMs,
    seed: position + 1,
  };
  const filling = fillingOf(operation);
  if (filling !== undefined)
    await perform(system, { ...job, operation: filling, isOnce: true, pipeline: 4, warmUpMs: 0 });
  let beforeMs = 0;
  const { operations, elapsedMs, latency } = await perform(system, job, () => {
    beforeMs = cpuMsOf(system.processes);
  });
  return {
    perSecond: (operations * 1000) / elapsedMs,
    p99Ms: latency.p99Us / 1000,
    cpuUs: ((cpuMsOf(system.processes) - beforeMs) * 1000) / operations,
  };
}

const twoDigits = (value: number): string => value.toFixed(value < 10 ? 1 : 0);
const rate = ({ perSecond }: Figures): string => (Math.round(perSecond / 100) * 100).toLocaleString('en-US');

function lineOf(name: string, dure: Figures, others: readonly Figures[]): string[] {
  const all = [dure, ...others];
  return [
    name,
    ...all.map(rate),
    others.map(({ perSecond }) => `${(dure.perSecond / perSecond).toFixed(2)} ×`).join(' / '),
    all.map(({ p99Ms }) => twoDigits(p99Ms)).join(' / '),
    all.map(({ cpuUs }) => twoDigits(cpuUs)).join(' / '),
  ];
}

requireRunnable(flags.built);
const version = redisVersion();
if (version === undefined)
  throw new Error('this benchmark needs the redis-server of Redis or Valkey on the PATH');
const kvrocksVersion = spawnSync('kvrocks', ['--version'], { encoding: 'utf8' }).stdout?.trim();
const directory = scratchDirectory(false);
const lines: string[][] = [];
try {
  const common = {
    durability: 'interval',
    nodes: 3,
    isRead: false,
    isProfiled: false,
    isBuilt: flags.built,
    dureFlags: [],
  } as const;
  const dure = await startDure({ ...common, directory: join(directory, 'dure') });
  const others = [await startRedis({ ...common, directory: join(directory, 'redis') })];
  if (kvrocksVersion) {
    // Under this load, the replies of Kvrocks 2.14 to SET and WAIT arrive out of step. It therefore waits for no replica.
    const kvrocks = await startKvrocks({ ...common, directory: join(directory, 'kvrocks') });
    others.push({ ...kvrocks, waitReplicas: 0, label: 'Kvrocks, 2 replicas, no fsync, no WAIT' });
  }
  console.log([dure, ...others].map(({ label }) => label).join('; '));
  console.log([version, kvrocksVersion ?? 'no kvrocks on the PATH'].join('; '));
  const warm = new Set<'reads' | 'writes'>();
  for (const workload of workloads.filter(({ name }) => chosen.includes(name))) {
    const kind = fillingOf(workload.operation) === undefined ? 'writes' : 'reads';
    const own = await measure(dure, workload, !warm.has(kind));
    const theirs: Figures[] = [];
    for (const other of others) theirs.push(await measure(other, workload, false));
    const line = lineOf(workload.name, own, theirs);
    warm.add(kind);
    console.log(`${lines.push(line)}/${chosen.length}  ${line.join('  ')}`);
  }
} finally {
  await stopStarted();
  rmSync(directory, { recursive: true, force: true });
}
const otherNames = [version.split(' ')[0]!, ...(kvrocksVersion ? ['Kvrocks'] : [])];
const head = ['Request', 'Dure (interval), per second', ...otherNames, 'Ratio', 'p99 latency, ms', 'CPU, µs'];
console.log(`\n${table(head, lines, 1)}`);
if (flags.publish) publish('throughput', table(head, lines, 1));
