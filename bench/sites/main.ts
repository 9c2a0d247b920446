/**
 * Three sites of three nodes on this machine: latency beside a cluster without sites, traffic between sites, the death
 * of the site that leads linearizable keys, and its return.
 *
 * `npm run build && node bench/sites/main.ts [--delay-ms 75] [--rate 400] [--rounds 12] [--missed 1000000] [--port 21300]`
 */

import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import type { Redis } from 'ioredis';
import type { ClusterNode } from '../../src/main/dev/files.ts';
import { ROW_HEADER_BYTES } from '../../src/rows/row.ts';
import { endAll, endStarted, until } from '../cluster/processes.ts';
import { median } from '../cluster/report.ts';
import { DevCluster } from './dev-cluster.ts';

const { values: flags } = parseArgs({
  options: {
    'delay-ms': { type: 'string', default: '75' },
    rate: { type: 'string', default: '400' },
    rounds: { type: 'string', default: '12' },
    missed: { type: 'string', default: '1000000' },
    port: { type: 'string', default: '21300' },
  },
});

const roundTripMs = 2 * Number(flags['delay-ms']);
const filler = (bytes: number): string => 'v'.repeat(bytes);

async function timed(request: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now();
  await request();
  return performance.now() - startedAt;
}

function p99(times: readonly number[]): number {
  return times.toSorted((a, b) => a - b)[Math.floor(0.99 * times.length)]!;
}

/** Offers `--rate` requests a second, alternately SET and GET, and returns their latencies. */
async function offer(clients: readonly Redis[], seconds: number): Promise<{ SET: number[]; GET: number[] }> {
  const [rate, value, startedAt] = [Number(flags.rate), filler(1000), performance.now()];
  const times: { SET: Promise<number>[]; GET: Promise<number>[] } = { SET: [], GET: [] };
  for (let sent = 0; sent < rate * seconds; sent++) {
    const waitMs = startedAt + (1000 * sent) / rate - performance.now();
    if (waitMs > 0) await delay(waitMs);
    const [client, key] = [clients[sent % clients.length]!, `user:${(sent >> 1) % 500}`];
    if (sent % 2 === 0) times.SET.push(timed(() => client.set(key, value)));
    else times.GET.push(timed(() => client.get(key)));
  }
  return { SET: await Promise.all(times.SET), GET: await Promise.all(times.GET) };
}

/** Writes distinct keys as fast as the nodes take them, and returns the bytes of their rows. */
async function fill(
  clients: readonly Redis[],
  prefix: string,
  count: number,
  bytes: number,
): Promise<number> {
  let [next, total] = [0, 0];
  const value = filler(bytes);
  const writer = async (_: unknown, at: number): Promise<void> => {
    while (next < count) {
      const key = `${prefix}:${next++}`;
      if (next % 200_000 === 0) console.log(`  ${next} of ${count} written`);
      total += key.length + bytes + ROW_HEADER_BYTES;
      await clients[at % clients.length]!.set(key, value);
    }
  };
  await Promise.all(Array.from({ length: 192 }, writer));
  return total;
}

/** Restricts all threads of some processes to a list of cores. */
function pin(pids: readonly number[], cores: string): void {
  for (const pid of pids) execFileSync('taskset', ['--all-tasks', '--cpu-list', '--pid', cores, `${pid}`]);
}

/** Other sites would have their own machines, so they do not share cores with the nodes that are measured. */
async function withSeparateCores(
  single: DevCluster,
  sites: DevCluster,
  run: () => Promise<void>,
): Promise<void> {
  const pidsOf = (nodes: readonly ClusterNode[]): number[] => nodes.map(({ pid }) => pid!);
  const near = [process.pid, ...pidsOf([...single.nodes(), ...sites.nodes('b')])];
  const far = pidsOf([...sites.nodes('a'), ...sites.nodes('c')]);
  const [half, last] = [availableParallelism() >> 1, availableParallelism() - 1];
  if (half === 0) throw new Error('this benchmark needs two cores');
  pin(near, `0-${half - 1}`);
  pin(far, `${half}-${last}`);
  await run();
  pin([...near, ...far], `0-${last}`);
}

async function compareLatency(single: DevCluster, sites: DevCluster): Promise<void> {
  const [near, far] = [single.connect(), sites.connect('b')];
  for (const clients of [near, far]) await fill(clients, 'warm', 20_000, 1000);
  for (const clients of [near, far]) await offer(clients, 4);
  const rounds: Awaited<ReturnType<typeof offer>>[][] = [];
  for (let round = 0; round < Number(flags.rounds); round++)
    rounds.push([await offer(near, 2), await offer(far, 2)]);
  for (const command of ['SET', 'GET'] as const) {
    for (const [name, figure] of Object.entries({ median, p99 })) {
      const [one, three] = [0, 1].map((at) => median(rounds.map((round) => figure(round[at]![command]))));
      const ratio = (three! / one!).toFixed(2);
      console.log(
        `${command} ${name}: ${one!.toFixed(2)} ms alone, ${three!.toFixed(2)} with sites, ${ratio} ×`,
      );
    }
  }
}

async function timeLinearizable(cluster: DevCluster): Promise<void> {
  for (const site of ['a', 'b']) {
    const [client] = cluster.connect(site);
    const keys = Array.from({ length: 10 }, (_, at) => `lock:{${site}${at}}`);
    const writes: Record<string, (key: string) => Promise<unknown>> = {
      'first SET': (key) => client!.set(key, 1),
      'later SET': (key) => client!.set(key, 2),
      'INCR of a cached key': (key) => client!.incr(key),
      'SET NX of a new key': (key) => client!.set(`${key}new`, 1, 'NX'),
    };
    for (const [name, write] of Object.entries(writes)) {
      const times: number[] = [];
      for (const key of keys) times.push(await timed(() => write(key)));
      console.log(`linearizable ${name} at ${site}: ${(median(times) / roundTripMs).toFixed(2)} round trips`);
    }
  }
}

async function countTraffic(cluster: DevCluster): Promise<void> {
  const clients = cluster.connect('a');
  const sentToB = (): number => cluster.bytesSent('a', 'b') + cluster.bytesSent('c', 'b');
  for (const bytes of [100, 1000]) {
    const before = sentToB();
    const written = await fill(clients, `size${bytes}`, 20_000, bytes);
    await until([], async () => (await cluster.lagMs('a', 'b')) === 0);
    console.log(
      `values of ${bytes} bytes: ${((sentToB() - before) / written).toFixed(2)} × the rows reach a site`,
    );
  }
}

async function killSite(cluster: DevCluster): Promise<void> {
  const clients = cluster.connect('b');
  const end = performance.now() + 12_000;
  const count = async (_: unknown, at: number): Promise<number> => {
    let longestMs = 0;
    for (let expected = 1; performance.now() < end; expected++) {
      const increment = async (): Promise<void> => {
        const found = await clients[at % clients.length]!.incr(`lock:counter${at}`);
        if (found !== expected) throw new Error(`a counter is ${found}, not ${expected}`);
      };
      longestMs = Math.max(longestMs, await timed(increment));
    }
    return longestMs;
  };
  const [{ SET, GET }, pauses] = await Promise.all([
    offer(cluster.connect('b'), 12),
    Promise.all(Array.from({ length: 30 }, count)),
    delay(4000).then(() => cluster.treat('a', 'kill', 'b')),
  ]);
  const longest = (times: readonly number[]): string => `${Math.round(Math.max(...times))} ms`;
  console.log(
    `kill -9 of a: no error; longest available ${longest([...SET, ...GET])}, linearizable ${longest(pauses)}`,
  );
}

async function catchUp(cluster: DevCluster): Promise<void> {
  const [missed, clients] = [Number(flags.missed), cluster.connect('b')];
  await fill(clients, 'missed', missed, 100);
  await until([], async () => (await cluster.lagMs('b', 'c')) === 0, 1_800_000);
  await cluster.treat('a', 'revive', 'b');
  const tookMs = await timed(() => until([], async () => (await cluster.lagMs('b', 'a')) === 0, 1_800_000));
  const sample = Array.from({ length: 5000 }, (_, at) => `missed:${Math.floor((at * missed) / 5000)}`);
  const found = await cluster.connect('a')[0]!.exists(sample);
  const rate = Math.round((1000 * missed) / tookMs);
  console.log(`catch-up: ${missed} rows in ${Math.round(tookMs / 1000)} s, ${rate} a second`);
  console.log(`found at a: ${found} of a sample of ${sample.length}`);
}

process.on('SIGINT', () => void endAll());
const directory = mkdtempSync(join(tmpdir(), 'dure-bench-sites-'));
const clusters: DevCluster[] = [];
try {
  const port = Number(flags.port);
  const policies = ['--policies', '[{prefix: "lock:", policy: PC/EC}]'];
  const wide = ['--sites', '3', '--delay', `${flags['delay-ms']}ms`];
  clusters.push(await DevCluster.start(join(directory, 'single'), port, policies));
  clusters.push(await DevCluster.start(join(directory, 'sites'), port + 20, [...policies, ...wide]));
  const [single, sites] = clusters as [DevCluster, DevCluster];
  await withSeparateCores(single, sites, () => compareLatency(single, sites));
  for (const step of [timeLinearizable, countTraffic, killSite, catchUp]) await step(sites);
} finally {
  for (const cluster of clusters) cluster.disconnect();
  await endStarted();
  rmSync(directory, { recursive: true, force: true });
}
