/**
 * A cache whose keys would take ten times its limit: Dure beside Redis with the same limit and policy, and beside Dure
 * without a limit.
 *
 * `node bench/cache/main.ts [--engine disk] [--policy allkeys-lru] [--mib 32] [--value-bytes 1000] [--nodes 3]
 * [--rounds 20] [--gets 10000] [--churn] [--built] [--profile]`
 *
 * The cluster without a limit gets the same GETs and the same share of SETs, so that the ratio is the cost of eviction
 * and not that of the misses. The two clusters alternate in short rounds. With `--churn`, a node joins each cluster
 * before the first round, and its last original node, which has no clients, is killed halfway.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Redis } from 'ioredis';
import { type Nodes, startNodes } from '../cluster/dure-nodes.ts';
import {
  ask,
  cpuTime,
  endAll,
  endStarted,
  freePort,
  start,
  type TestProcess,
  until,
} from '../cluster/processes.ts';
import { median } from '../cluster/report.ts';
import { redisVersion } from '../cluster/system-redis.ts';
import { type CacheRun, CacheWorkload, infoNumber } from './workload.ts';

const { values: flags } = parseArgs({
  options: {
    engine: { type: 'string', default: 'disk' },
    policy: { type: 'string', default: 'allkeys-lru' },
    mib: { type: 'string', default: '32' },
    'value-bytes': { type: 'string', default: '1000' },
    nodes: { type: 'string', default: '3' },
    rounds: { type: 'string', default: '20' },
    gets: { type: 'string', default: '10000' },
    churn: { type: 'boolean', default: false },
    built: { type: 'boolean', default: false },
    profile: { type: 'boolean', default: false },
  },
});

const connectionCount = 32;
const limit = Number(flags.mib) * 1024 * 1024;
const valueBytes = Number(flags['value-bytes']);
const keysThatFit = Math.round(limit / valueBytes);
const [rounds, gets] = [Number(flags.rounds), Number(flags.gets)];
/** Enough to fill the cache and replace most of it. */
const warmUpGets = 6 * keysThatFit;

const opened: Redis[] = [];

function connect(ports: readonly number[]): Redis[] {
  const connections = Array.from(
    { length: connectionCount },
    (_, at) => new Redis(ports[at % ports.length]!),
  );
  opened.push(...connections);
  return connections;
}

async function hitRatioOfRedis(directory: string): Promise<number> {
  const port = await freePort();
  const args = ['--port', `${port}`, '--bind', '127.0.0.1', '--save', '', '--dir', directory];
  const limits = ['--maxmemory', `${limit}`, '--maxmemory-policy', flags.policy];
  const server = start('redis', 'redis-server', [...args, ...limits], join(directory, 'redis.txt'));
  await until([server], async () => (await ask(port, 'PING')).startsWith('+PONG'));
  const [workload, connections] = [new CacheWorkload(10 * keysThatFit, valueBytes), connect([port])];
  await workload.run(connections, warmUpGets);
  return (await workload.run(connections, rounds * gets)).hitRatio;
}

class Cluster {
  readonly connections: readonly Redis[];
  readonly #nodes: Nodes;
  readonly #processes: TestProcess[];
  readonly #workload = new CacheWorkload(10 * keysThatFit, valueBytes);

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
    this.#processes = [...nodes.processes];
    this.connections = connect(flags.churn ? nodes.respPorts.slice(0, -1) : nodes.respPorts);
  }

  async join(): Promise<void> {
    this.#processes.unshift(await this.#nodes.join());
  }

  kill(): void {
    this.#processes.pop()!.child.kill('SIGKILL');
  }

  async run(count: number, setShare?: number): Promise<CacheRun & { readonly serverUs: number }> {
    const before = cpuTime(this.#processes)!;
    const run = await this.#workload.run(this.connections, count, setShare);
    const after = cpuTime(this.#processes)!;
    const serverMs = after.userMs + after.systemMs - before.userMs - before.systemMs;
    return { ...run, serverUs: (1000 * serverMs) / run.commands };
  }
}

async function startCluster(directory: string, memoryBytesMax: number): Promise<Cluster> {
  const evictionPolicy = memoryBytesMax === 0 ? 'noeviction' : flags.policy;
  const nodes = await startNodes({
    count: Number(flags.nodes),
    directory,
    settings: { storage: { engine: flags.engine, memoryBytesMax, evictionPolicy } },
    isBuilt: flags.built,
    isProfiled: flags.profile && memoryBytesMax > 0,
  });
  return new Cluster(nodes);
}

async function main(directory: string): Promise<void> {
  const percent = (share: number): string => `${(100 * share).toFixed(1)} %`;
  console.log(`${redisVersion()}: hit ratio ${percent(await hitRatioOfRedis(directory))}`);
  const limited = await startCluster(join(directory, 'limited'), limit);
  const unlimited = await startCluster(join(directory, 'unlimited'), 0);
  await limited.run(warmUpGets);
  await unlimited.run(warmUpGets);
  const [hitRatios, rates, cpuTimes, sizes]: [number[], number[], number[], number[]] = [[], [], [], []];
  const sampler = setInterval(async () => {
    const connection = limited.connections[sizes.length % Number(flags.nodes)]!;
    sizes.push((await infoNumber(connection, 'memory', 'used_memory_dataset')) / limit);
  }, 100);
  for (let round = 0; round < rounds; round++) {
    for (const cluster of flags.churn ? [limited, unlimited] : []) {
      if (round === 0) await cluster.join();
      if (round === rounds >> 1) cluster.kill();
    }
    const evicting = await limited.run(gets);
    const plain = await unlimited.run(gets, 1 - evicting.hitRatio);
    hitRatios.push(evicting.hitRatio);
    rates.push(evicting.commandsPerSecond / plain.commandsPerSecond);
    cpuTimes.push(evicting.serverUs / plain.serverUs);
  }
  clearInterval(sampler);
  const tombstoneBytes = await infoNumber(limited.connections[0]!, 'memory', 'mem_not_counted_for_evict');
  console.log(`Dure: hit ratio ${percent(hitRatios.reduce((sum, each) => sum + each) / rounds)}`);
  console.log(`size: ${percent(Math.min(...sizes))} to ${percent(Math.max(...sizes))} of the limit`);
  console.log(`tombstones in memory: ${percent(tombstoneBytes / limit)} of the limit`);
  console.log(
    `against no limit, medians: throughput ${median(rates).toFixed(2)}, CPU time ${median(cpuTimes).toFixed(2)}`,
  );
}

process.on('SIGINT', () => void endAll());
const directory = mkdtempSync(join(tmpdir(), 'dure-bench-cache-'));
try {
  await main(directory);
} finally {
  for (const connection of opened) connection.disconnect();
  await endStarted();
  if (flags.profile) console.log(`profiles: ${directory}`);
  else rmSync(directory, { recursive: true, force: true });
}
