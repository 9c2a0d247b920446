/**
 * One node with many keys: the time and memory that loading, overwriting and reading at random take, how long the node needs
 * to count its keys, how much reads from the device delay another client, and how long it needs to serve again after `kill -9`.
 */

import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { keyName } from '../load/commands.ts';
import type { LoadJob } from '../load/job.ts';
import { LoadGenerator } from '../load/load-generator.ts';
import { positive, readFlags, whole } from '../support/flags.ts';
import { count, ms, table } from '../support/format.ts';
import { publish } from '../support/publish.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { median } from '../support/statistics.ts';
import { startNodes } from '../systems/dure-nodes.ts';
import { ask, kill, restart, until } from '../systems/processes.ts';
import { target } from '../systems/system.ts';
import { cpuMsOf, memoryOf } from '../systems/usage.ts';

const usage = `npm run bench -- large [options]
  --keys 1000000      each takes about 1 KiB in the temporary directory
  --seconds 5         of each of the three random workloads
  --source CHECKOUT   measure the Dure of another checkout
  --built             run dist/ (npm run build) instead of the sources
  --publish           write the results into docs/reference/benchmarks.md`;

const flags = readFlags(usage, {
  keys: { type: 'string', default: '1000000' },
  seconds: { type: 'string', default: '5' },
  source: { type: 'string' },
  built: { type: 'boolean', default: false },
  publish: { type: 'boolean', default: false },
});
const keys = whole(flags, 'keys');
const measureMs = positive(flags, 'seconds') * 1000;
const valueBytes = 1024;
const timedCalls = 21;
const progressMs = 10_000;

type Workload = Pick<LoadJob, 'operation' | 'isOnce' | 'pipeline'>;

const reading: Workload = { operation: 'get', isOnce: false, pipeline: 1 };

const lines: string[][] = [];
const directory = scratchDirectory();
const [load, otherLoad] = [new LoadGenerator(), new LoadGenerator()];
const { respPorts, processes } = await startNodes({
  count: 1,
  directory,
  settings: { replicas: 1 },
  isBuilt: flags.built,
  source: flags.source,
});
const [node, port] = [processes[0]!, respPorts[0]!];

function jobOf(workload: Workload, seed: number): LoadJob {
  return {
    ...{ protocol: 'resp', targets: [target(port)], isRouted: false, waitReplicas: 0, connections: 64 },
    ...{ keys, valueBytes, warmUpMs: 0, measureMs, seed },
    ...workload,
  };
}

function memoryText(): string {
  const { bytes, bytesMax } = memoryOf(node);
  return `memory ${count(bytes / 2 ** 20)} MiB, peak ${count(bytesMax / 2 ** 20)}`;
}

/** @throws if a request fails */
async function measure(name: string, workload: Workload): Promise<void> {
  const cpuMsBefore = cpuMsOf(processes);
  const progress = setInterval(() => console.log(`  ${name}: ${memoryText()}`), progressMs);
  const result = await load.perform(jobOf(workload, name.length)).finally(() => clearInterval(progress));
  const { operations, elapsedMs, latency, errors, firstError } = result;
  if (errors > 0) throw new Error(`${name}: ${errors} requests failed, the first with ${firstError}`);
  const cpuUs = ((cpuMsOf(processes) - cpuMsBefore) * 1000) / operations;
  lines.push([name, count((operations * 1000) / elapsedMs), ms(latency.p99Us), count(cpuUs)]);
  console.log(`${name}: done; ${memoryText()}`);
}

/** Reads random keys from the device, while one connection reads a cached key. */
async function measureColdReads(): Promise<void> {
  const store = join(directory, 'n1', 'data', 'store');
  // GNU dd drops a file from the page cache. It fails for a file that compaction has just deleted, which does not matter.
  for (const name of readdirSync(store))
    spawnSync('dd', [`if=${join(store, name)}`, 'iflag=nocache', 'count=0'], { stdio: 'ignore' });
  const [{ latency }] = await Promise.all([
    otherLoad.perform({ ...jobOf(reading, 1), keys: 1, connections: 1 }),
    measure('random `GET` from the device', reading),
  ]);
  console.log(`GET of a cached key meanwhile: p50 ${ms(latency.p50Us)} ms, p99 ${ms(latency.p99Us)} ms`);
}

/** Each call has a new connection, as that of a metrics exporter may. */
async function measureCommand(...command: readonly string[]): Promise<void> {
  const tookUs: number[] = [];
  let reply = '';
  for (let i = 0; i < timedCalls; i++) {
    const startedAt = performance.now();
    reply = await ask(port, ...command);
    tookUs.push((performance.now() - startedAt) * 1000);
  }
  const times = `median ${ms(median(tookUs))} ms, at most ${ms(Math.max(...tookUs))}`;
  console.log(`${command.join(' ')}: ${times}; ${reply.trim().split('\r\n').at(-1)}`);
}

/** Returns the seconds until the node serves again after SIGKILL. */
async function measureRestart(): Promise<number> {
  await kill(node);
  const startedAt = performance.now();
  const isServing = async (): Promise<boolean> =>
    (await ask(port, 'GET', keyName('get', keys - 1))).length === valueBytes &&
    (await ask(port, 'SET', 'again', '1')) === '+OK';
  await until([restart(node)], isServing);
  return (performance.now() - startedAt) / 1000;
}

await measure('loading, in pipelines of 4', { operation: 'set', isOnce: true, pipeline: 4 });
// The count is exact once writes have paused.
await sleep(5000);
await measureCommand('DBSIZE');
await measureCommand('INFO', 'keyspace');
await measure('random `GET`', reading);
await measureColdReads();
await measure('random overwrites', { operation: 'set', isOnce: false, pipeline: 1 });
const peak = count(memoryOf(node).bytesMax / 2 ** 20);
const restartSeconds = (await measureRestart()).toFixed(1);
const results = `${table(['Workload', 'Per second', 'p99 latency, ms', 'CPU, µs'], lines, 1)}

Its memory peaked at ${peak} MiB. After SIGKILL, it served reads and writes again in ${restartSeconds} s.`;
console.log(`\n${results}`);
if (flags.publish) publish('large', results);
