/**
 * The throughput and CPU time of a BullMQ queue: in databases 0 and 1 of Dure, and on Redis with two replicas and WAIT 1.
 *
 * `node bench/queue/main.ts [--producers 32] [--workers 32] [--connections 1] [--seconds 10] [--rounds 3] [--kept 10000] [--policy PC/EC]
 * [--nodes 3] [--before CHECKOUT] [--built] [--profile]`
 *
 * Each producer adds one empty job at a time, and `--workers` jobs are processed concurrently. A round ends when the last job is done. Producers
 * and workers each use `--connections` connections, and the scripts of one connection run one after the other.
 * Redis is sent WAIT 1 after every script, so that a reply means two copies there too. `--kept` is the length of the
 * queue's event stream, which BullMQ keeps at 10,000.
 */

import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Queue, Worker } from 'bullmq';
import { Command, Redis } from 'ioredis';
import { startNodes } from '../cluster/dure-nodes.ts';
import { cpuTime, endAll, endStarted, type TestProcess } from '../cluster/processes.ts';
import { median } from '../cluster/report.ts';
import { startRedis } from '../cluster/system-redis.ts';

const { values: flags } = parseArgs({
  options: {
    producers: { type: 'string', default: '32' },
    workers: { type: 'string', default: '32' },
    connections: { type: 'string', default: '1' },
    seconds: { type: 'string', default: '10' },
    rounds: { type: 'string', default: '3' },
    kept: { type: 'string', default: '10000' },
    policy: { type: 'string', default: 'PC/EC' },
    nodes: { type: 'string', default: '3' },
    before: { type: 'string' },
    built: { type: 'boolean', default: false },
    profile: { type: 'boolean', default: false },
  },
});

const warmUpMs = 10_000;

interface System {
  readonly name: string;
  readonly port: number;
  readonly db: number;
  readonly processes: readonly TestProcess[];
  readonly isWaiting: boolean;
}

interface Run {
  readonly perSecond: number;
  readonly serverUs: number;
}

/** Answers a script when one replica has what it wrote. */
class WaitingRedis extends Redis {
  override sendCommand(...args: Parameters<Redis['sendCommand']>): ReturnType<Redis['sendCommand']> {
    const answer = super.sendCommand(...args);
    if (!/^eval/i.test(args[0].name)) return answer;
    const waited = super.sendCommand(new Command('WAIT', ['1', '0']));
    return Promise.all([answer, waited]).then(([first]) => first);
  }
}

async function measure({ port, db, processes, isWaiting }: System, ms: number): Promise<Run> {
  const Client = isWaiting ? WaitingRedis : Redis;
  const open = (): Redis => new Client({ port, db, maxRetriesPerRequest: null });
  const count = Number(flags.connections);
  const clients = Array.from({ length: 2 * count }, open);
  const streams = { events: { maxLen: Number(flags.kept) } };
  const queues = clients.slice(count).map((connection) => new Queue('bench', { connection, streams }));
  let [added, done] = [0, 0];
  const workers = clients.slice(0, count).map((connection) => {
    const concurrency = Math.ceil(Number(flags.workers) / count);
    return new Worker('bench', async () => void done++, {
      ...{ connection, concurrency },
      removeOnComplete: { count: 0 },
    });
  });
  await Promise.all([...queues, ...workers].map((each) => each.waitUntilReady()));
  const before = cpuTime(processes)!;
  const beganAt = performance.now();
  const produce = async (_: unknown, at: number): Promise<void> => {
    const queue = queues[at % count]!;
    for (; performance.now() < beganAt + ms; added++) await queue.add('job', { text: 'x'.repeat(100) });
  };
  await Promise.all(Array.from({ length: Number(flags.producers) }, produce));
  while (done < added) {
    if (performance.now() > beganAt + 20 * ms)
      throw new Error(`only ${done} of ${added} jobs were processed`);
    await sleep(5);
  }
  const seconds = (performance.now() - beganAt) / 1000;
  const after = cpuTime(processes)!;
  await Promise.all(workers.map((worker) => worker.close()));
  await queues[0]!.obliterate({ force: true });
  await Promise.all(queues.map((queue) => queue.close()));
  for (const client of clients) client.disconnect();
  const serverMs = after.userMs + after.systemMs - before.userMs - before.systemMs;
  return { perSecond: done / seconds, serverUs: (serverMs * 1000) / done };
}

/** @param source another checkout */
async function startDure(directory: string, source?: string): Promise<System> {
  const { respPorts, processes } = await startNodes({
    count: Number(flags.nodes),
    directory,
    // On a busy machine, requests should be slow rather than fail.
    settings: { policy: flags.policy, limits: { requestTimeoutMs: 20_000 } },
    isBuilt: flags.built,
    ...(source === undefined ? { isProfiled: flags.profile } : { source }),
  });
  const name = `${source === undefined ? 'Dure' : 'before'}, ${flags.policy}`;
  return { name, port: respPorts[0]!, db: 1, processes, isWaiting: false };
}

async function main(): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'dure-bench-queue-'));
  try {
    const own = join(directory, 'redis');
    mkdirSync(own);
    const redis = await startRedis({
      directory: own,
      durability: 'interval',
      isRead: false,
      profile: false,
      dureFlags: [],
    });
    const dure = await startDure(directory);
    const systems: readonly System[] = [
      {
        name: 'Redis + WAIT 1',
        port: redis.targets[0]!.port,
        db: 1,
        processes: redis.processes,
        isWaiting: true,
      },
      dure,
      { ...dure, name: 'in database 0', db: 0 },
      ...(flags.before === undefined ? [] : [await startDure(join(directory, 'before'), flags.before)]),
    ];
    const runs = systems.map((): Run[] => []);
    for (let round = -1; round < Number(flags.rounds); round++) {
      for (const [at, system] of round % 2 === 0 ? systems.entries() : [...systems.entries()].reverse()) {
        const run = await measure(system, round < 0 ? warmUpMs : Number(flags.seconds) * 1000);
        if (round >= 0) runs[at]!.push(run);
        else console.log(`${system.name}, cold: ${run.perSecond.toFixed(0)} jobs/s`);
      }
    }
    console.log(
      `${flags.producers} producers, ${flags.workers} jobs at once, connections: ${flags.connections}`,
    );
    console.log('                   jobs/s   server CPU µs/job');
    const medians = runs.map((each) => ({
      perSecond: median(each.map((run) => run.perSecond)),
      serverUs: median(each.map((run) => run.serverUs)),
    }));
    for (const [at, { perSecond, serverUs }] of medians.entries()) {
      const cells = `${perSecond.toFixed(0).padStart(8)} ${serverUs.toFixed(0).padStart(19)}`;
      console.log(`${systems[at]!.name.padEnd(16)} ${cells}`);
    }
    const [, current, spread, before] = runs;
    const share = median(spread!.map(({ perSecond }, round) => perSecond / current![round]!.perSecond));
    console.log(
      `throughput of database 0 over that of database 1, median of the rounds: ${share.toFixed(2)}`,
    );
    if (before !== undefined) {
      const ratio = median(current!.map(({ serverUs }, round) => serverUs / before[round]!.serverUs));
      console.log(`CPU time over that of ${flags.before}, median of the rounds: ${ratio.toFixed(2)}`);
    }
    if (flags.profile) console.log(`profiles: ${directory}`);
  } finally {
    await endStarted();
    if (!flags.profile) rmSync(directory, { recursive: true, force: true });
  }
}

process.on('SIGINT', () => void endAll());
await main();
