/**
 * Large values on three nodes: the CPU time of one SET and one GET, and the latency of small requests with and
 * without a client that writes and reads such values beside them. A replicated Redis gets the same load. Takes a minute.
 *
 * `npx node bench/values/main.ts [--value-bytes 8388608] [--per-second 2] [--seconds 10] [--rounds 20] [--profile]`
 */

import { randomBytes } from 'node:crypto';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { Redis } from 'ioredis';
import { type Nodes, startNodes } from '../cluster/dure-nodes.ts';
import { Latencies } from '../cluster/latency.ts';
import { endAll, endStarted, memoryOf, threadTimes } from '../cluster/processes.ts';
import { describe, summarise } from '../cluster/profile.ts';
import { ms } from '../cluster/report.ts';
import { startRedis } from '../cluster/system-redis.ts';

interface SmallLoad {
  readonly port: number;
  readonly seconds: number;
}

const smallIntervalMs = 2;
const largeKey = (round: number): string => `large:${round % 8}`;

/**
 * Sends small GETs and SETs on a fixed schedule, so that a pause of the node counts for every request that it
 * delays. It runs on its own thread, where the large client cannot delay it.
 */
async function runSmallLoad({ port, seconds }: SmallLoad): Promise<string> {
  const client = new Redis(port, '127.0.0.1');
  await client.ping();
  const value = 'v'.repeat(100);
  const latencies = { GET: new Latencies(), SET: new Latencies() };
  const calls: Promise<void>[] = [];
  let failures = 0;
  for (
    const end = performance.now() + seconds * 1000;
    performance.now() < end;
    await sleep(smallIntervalMs)
  ) {
    const name = calls.length % 2 === 0 ? 'SET' : 'GET';
    const key = `small:${calls.length % 999}`;
    const began = performance.now();
    const call = name === 'SET' ? client.set(key, value) : client.get(key);
    const record = (): void => latencies[name].record(Math.round((performance.now() - began) * 1000));
    calls.push(call.then(record, () => void failures++));
  }
  await Promise.all(calls);
  client.disconnect();
  const parts = Object.entries(latencies).map(([name, each]) => {
    const { p50Us, p99Us } = each.latency();
    return `${name} p50 ${ms(p50Us)} ms, p99 ${ms(p99Us)} ms`;
  });
  return `${parts.join('; ')}; ${failures} failed`;
}

function smallLoad(load: SmallLoad): Promise<string> {
  return new Promise((resolve, reject) => {
    new Worker(import.meta.filename, { workerData: load }).once('message', resolve).once('error', reject);
  });
}

/** Prints the CPU time per call of each node's event loop, and of its other threads. */
async function measureCpu(
  name: string,
  nodes: Nodes,
  rounds: number,
  call: (round: number) => Promise<unknown>,
): Promise<void> {
  const sample = (): number[][] =>
    nodes.processes.map((node) => {
      const times = threadTimes([node]);
      const main = times.get('main thread') ?? 0;
      return [main, [...times.values()].reduce((sum, each) => sum + each, 0) - main];
    });
  const before = sample();
  for (let round = 0; round < rounds; round++) await call(round);
  const costs = sample().map((times, node) =>
    times.map((time, kind) => ((time - before[node]![kind]!) / rounds).toFixed(1)).join(' + '),
  );
  console.log(
    `CPU ms per ${name} (event loop + other threads): coordinator ${costs[0]}; replicas ${costs.slice(1).join(', ')}`,
  );
}

/** Prints the latency of small requests without and beside large ones. */
async function measureLatency(
  name: string,
  load: SmallLoad,
  value: Buffer,
  perSecond: number,
): Promise<void> {
  const client = new Redis(load.port, '127.0.0.1');
  try {
    await smallLoad({ ...load, seconds: 2 });
    console.log(`${name}, small requests alone: ${await smallLoad(load)}`);
    const beside = smallLoad(load);
    for (let round = 0; round < load.seconds * perSecond; round++) {
      await Promise.all([sleep(500 / perSecond), client.set(largeKey(round), value)]);
      await Promise.all([sleep(500 / perSecond), client.getBuffer(largeKey(round))]);
    }
    console.log(`${name}, beside ${perSecond} large SETs and GETs a second: ${await beside}`);
  } finally {
    client.disconnect();
  }
}

async function main(): Promise<void> {
  const { values: flags } = parseArgs({
    options: {
      'value-bytes': { type: 'string', default: String(8 * 1024 * 1024) },
      'per-second': { type: 'string', default: '2' },
      seconds: { type: 'string', default: '10' },
      rounds: { type: 'string', default: '20' },
      profile: { type: 'boolean', default: false },
    },
  });
  const value = randomBytes(Number(flags['value-bytes']));
  const perSecond = Number(flags['per-second']);
  const directory = mkdtempSync(join(tmpdir(), 'dure-values-'));
  try {
    // A slow request is a measurement, not a failure.
    const settings = { limits: { requestTimeoutMs: '20s', silenceMaxMs: '20s' } };
    const nodes = await startNodes({ count: 3, directory, settings, isProfiled: flags.profile });
    const load = { port: nodes.respPorts[0]!, seconds: Number(flags.seconds) };
    const client = new Redis(load.port, '127.0.0.1');
    const set = (round: number): Promise<unknown> => client.set(largeKey(round), value);
    const get = (round: number): Promise<unknown> => client.getBuffer(largeKey(round));
    try {
      await measureCpu('SET', nodes, Number(flags.rounds), set);
      await measureCpu('GET', nodes, Number(flags.rounds), get);
    } finally {
      client.disconnect();
    }
    if (load.seconds > 0) await measureLatency('Dure', load, value, perSecond);
    const peaks = nodes.processes.map((node) => Math.round(memoryOf(node).bytesMost / 2 ** 20));
    console.log(`peak memory: ${peaks.join(', ')} MiB`);
    await endStarted();
    if (load.seconds > 0) {
      const { targets } = await startRedis({
        directory,
        durability: 'interval',

        isRead: false,
        profile: false,
        dureFlags: [],
      });
      await measureLatency('Redis', { ...load, port: targets[0]!.port }, value, perSecond);
    }
    for (const id of flags.profile ? ['n1', 'n2'] : []) {
      // The main thread's profile sorts first.
      const [file] = readdirSync(join(directory, id))
        .filter((name) => name.endsWith('.cpuprofile'))
        .sort();
      console.log(describe(id, summarise([join(directory, id, file!)]), 20).join('\n'));
    }
  } finally {
    await endAll();
    rmSync(directory, { recursive: true, force: true });
  }
}

if (isMainThread) await main();
else parentPort!.postMessage(await runSmallLoad(workerData as SmallLoad));
