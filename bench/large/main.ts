/**
 * One node with many keys, as its clients and its operator see it: the time and memory that loading, overwriting and reading at random
 * take, how long it needs to count its keys, how much reads from the device delay another client, and how long it needs to answer
 * again after `kill -9`.
 *
 * `npx node bench/large/main.ts [--keys 10000000] [--seconds 15] [--source CHECKOUT]`; each key takes about 1 KiB in the temporary directory.
 */

import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { keyName } from '../cluster/commands.ts';
import { startNodes } from '../cluster/dure-nodes.ts';
import type { LoadJob } from '../cluster/job.ts';
import { LoadGenerator } from '../cluster/load-generator.ts';
import { ask, cpuTime, endAll, memoryOf, start, type TestProcess, until } from '../cluster/processes.ts';
import { count, median, ms } from '../cluster/report.ts';
import { target } from '../cluster/system.ts';

const { values: flags } = parseArgs({
  options: {
    keys: { type: 'string', default: '10000000' },
    seconds: { type: 'string', default: '15' },
    source: { type: 'string' },
  },
});
const keys = Number(flags.keys);
const valueBytes = 1024;
const asks = 21;
const progressMs = 10_000;

type Work = Pick<LoadJob, 'operation' | 'isOnce' | 'pipeline'>;

const reading: Work = { operation: 'get', isOnce: false, pipeline: 1 };

class LargeNode {
  readonly #load: LoadGenerator;
  readonly #node: TestProcess;
  readonly #port: number;

  constructor(load: LoadGenerator, node: TestProcess, port: number) {
    this.#load = load;
    this.#node = node;
    this.#port = port;
  }

  /** @throws if a request fails */
  async work(name: string, work: Work): Promise<void> {
    const job = this.#jobOf(work, name.length);
    const before = this.#cpuMs();
    const progress = setInterval(() => console.log(`  ${name}: ${this.#memory()}`), progressMs);
    const result = await this.#load.perform(job).finally(() => clearInterval(progress));
    const { operations, elapsedMs, latency, errors, firstError } = result;
    if (errors > 0) throw new Error(`${name}: ${errors} requests failed, the first with ${firstError}`);
    const cpuUs = ((this.#cpuMs() - before) * 1000) / operations;
    const speed = `${count((operations * 1000) / elapsedMs)}/s, p99 ${ms(latency.p99Us)} ms`;
    console.log(`${name}: ${speed}, ${cpuUs.toFixed(1)} µs of processor time each; ${this.#memory()}`);
  }

  #jobOf(work: Work, seed: number): LoadJob {
    return {
      protocol: 'resp',
      targets: [target(this.#port)],
      isRouted: false,
      waitReplicas: 0,
      connections: 64,
      keys,
      valueBytes,
      warmUpMs: 0,
      measureMs: Number(flags.seconds) * 1000,
      seed,
      ...work,
    };
  }

  /** Reads random keys from the device, while one connection reads a cached key. */
  async readCold(): Promise<void> {
    const store = join(directory, 'n1', 'data', 'store');
    // GNU dd drops a file from the page cache. A file that a job has deleted meanwhile needs that no longer.
    for (const name of readdirSync(store))
      spawnSync('dd', [`if=${join(store, name)}`, 'iflag=nocache', 'count=0'], { stdio: 'ignore' });
    const other = new LoadGenerator();
    const cached = { ...this.#jobOf(reading, 1), keys: 1, connections: 1 };
    const both = Promise.all([other.perform(cached), this.work('GET from the device', reading)]);
    const [{ latency }] = await both.finally(() => other.end());
    console.log(`GET of a cached key meanwhile: p50 ${ms(latency.p50Us)} ms, p99 ${ms(latency.p99Us)} ms`);
  }

  /** Each time on a new connection, as an exporter may. */
  async time(...command: readonly string[]): Promise<void> {
    const tookUs: number[] = [];
    let answer = '';
    for (let i = 0; i < asks; i++) {
      const began = performance.now();
      answer = await ask(this.#port, ...command);
      tookUs.push((performance.now() - began) * 1000);
    }
    const times = `median ${ms(median(tookUs))} ms, at most ${ms(Math.max(...tookUs))}`;
    console.log(`${command.join(' ')}: ${times}; ${answer.trim().split('\r\n').at(-1)}`);
  }

  async killAndStart(): Promise<void> {
    const { name, child, logFile } = this.#node;
    child.kill('SIGKILL');
    await once(child, 'exit');
    const began = performance.now();
    const again = start(name, child.spawnfile, child.spawnargs.slice(1), logFile);
    const isRead = async (): Promise<boolean> =>
      (await ask(this.#port, 'GET', keyName('get', keys - 1))).length === valueBytes;
    await until(
      [again],
      async () => (await isRead()) && (await ask(this.#port, 'SET', 'again', '1')) === '+OK',
    );
    console.log(`after kill -9 it reads and writes in ${((performance.now() - began) / 1000).toFixed(1)} s`);
  }

  #cpuMs(): number {
    const { userMs = Number.NaN, systemMs = Number.NaN } = cpuTime([this.#node]) ?? {};
    return userMs + systemMs;
  }

  #memory(): string {
    const { bytes, bytesMost } = memoryOf(this.#node);
    return `memory ${(bytes / 2 ** 20).toFixed(0)} MiB, at most ${(bytesMost / 2 ** 20).toFixed(0)} so far`;
  }
}

const directory = mkdtempSync(join(tmpdir(), 'dure-large-'));
const load = new LoadGenerator();
async function end(): Promise<void> {
  load.end();
  await endAll();
  rmSync(directory, { recursive: true, force: true });
}
for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.once(signal, () => void end().finally(() => process.exit(130)));
}

try {
  const { respPorts, processes } = await startNodes({
    count: 1,
    directory,
    settings: { replicas: 1 },
    ...(flags.source === undefined ? {} : { source: flags.source }),
  });
  const node = new LargeNode(load, processes[0]!, respPorts[0]!);
  await node.work('load', { operation: 'set', isOnce: true, pipeline: 4 });
  // The count is exact once writes have paused.
  await sleep(5000);
  await node.time('DBSIZE');
  await node.time('INFO', 'keyspace');
  await node.work('GET', reading);
  await node.readCold();
  await node.work('overwrite', { operation: 'set', isOnce: false, pipeline: 1 });
  await node.killAndStart();
} finally {
  await end();
}
