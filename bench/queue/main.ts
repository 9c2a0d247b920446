/**
 * The throughput and CPU time of a BullMQ queue: in databases 0 and 1 of Dure, and on Redis with two replicas and WAIT 1.
 *
 * Each producer adds one empty job at a time, and `--workers` jobs are processed concurrently. A round ends when the last job is done. Producers
 * and workers each use `--connections` connections, and the scripts of one connection run one after the other.
 * Redis is sent WAIT 1 after every script, so that a reply means two copies there too.
 */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';
import { Command, Redis } from 'ioredis';
import { positive, readFlags, whole } from '../support/flags.ts';
import { count, table } from '../support/format.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { median } from '../support/statistics.ts';
import { startNodes } from '../systems/dure-nodes.ts';
import type { Started } from '../systems/processes.ts';
import { startRedis } from '../systems/redis.ts';
import { cpuMsOf } from '../systems/usage.ts';

const usage = `npm run bench -- queue [options]
  --producers 32
  --workers 32        jobs that are processed concurrently
  --connections 1     of the producers, and as many of the workers
  --warm-up 10        seconds for each system
  --seconds 10        of each round
  --rounds 3
  --kept 10000        the length of the queue's event stream; the default is BullMQ's
  --policy PC/EC
  --nodes 3
  --before CHECKOUT   also compare with the Dure of another checkout
  --built             run dist/ (npm run build) instead of the sources
  --profile           record CPU profiles of the nodes`;

const flags = readFlags(usage, {
  producers: { type: 'string', default: '32' },
  workers: { type: 'string', default: '32' },
  connections: { type: 'string', default: '1' },
  'warm-up': { type: 'string', default: '10' },
  seconds: { type: 'string', default: '10' },
  rounds: { type: 'string', default: '3' },
  kept: { type: 'string', default: '10000' },
  policy: { type: 'string', default: 'PC/EC' },
  nodes: { type: 'string', default: '3' },
  before: { type: 'string' },
  built: { type: 'boolean', default: false },
  profile: { type: 'boolean', default: false },
});

const warmUpMs = positive(flags, 'warm-up') * 1000;
const roundMs = positive(flags, 'seconds') * 1000;
const rounds = whole(flags, 'rounds');
const connections = whole(flags, 'connections');

interface System {
  readonly name: string;
  readonly port: number;
  readonly db: number;
  readonly processes: readonly Started[];
  readonly usesWait: boolean;
}

interface Run {
  readonly perSecond: number;
  readonly serverUs: number;
}

/** Resolves the call of a script when one replica has its writes. */
class WaitingRedis extends Redis {
  override sendCommand(...args: Parameters<Redis['sendCommand']>): ReturnType<Redis['sendCommand']> {
    const reply = super.sendCommand(...args);
    if (!/^eval/i.test(args[0].name)) return reply;
    const waited = super.sendCommand(new Command('WAIT', ['1', '0']));
    return Promise.all([reply, waited]).then(([first]) => first);
  }
}

async function measure({ port, db, processes, usesWait }: System, ms: number): Promise<Run> {
  const Client = usesWait ? WaitingRedis : Redis;
  const open = (): Redis => new Client({ port, db, maxRetriesPerRequest: null });
  const clients = Array.from({ length: 2 * connections }, open);
  const streams = { events: { maxLen: whole(flags, 'kept') } };
  const queues = clients.slice(connections).map((connection) => new Queue('bench', { connection, streams }));
  let [added, done] = [0, 0];
  const workers = clients.slice(0, connections).map((connection) => {
    const concurrency = Math.ceil(whole(flags, 'workers') / connections);
    return new Worker('bench', async () => void done++, {
      ...{ connection, concurrency },
      removeOnComplete: { count: 0 },
    });
  });
  await Promise.all([...queues, ...workers].map((each) => each.waitUntilReady()));
  const cpuMsBefore = cpuMsOf(processes);
  const beganAt = performance.now();
  const produce = async (_: unknown, at: number): Promise<void> => {
    const queue = queues[at % connections]!;
    for (; performance.now() < beganAt + ms; added++) await queue.add('job', { text: 'x'.repeat(100) });
  };
  await Promise.all(Array.from({ length: whole(flags, 'producers') }, produce));
  while (done < added) {
    if (performance.now() > beganAt + 20 * ms)
      throw new Error(`only ${done} of ${added} jobs were processed`);
    await sleep(5);
  }
  const seconds = (performance.now() - beganAt) / 1000;
  const serverMs = cpuMsOf(processes) - cpuMsBefore;
  await Promise.all(workers.map((worker) => worker.close()));
  await queues[0]!.obliterate({ force: true });
  await Promise.all(queues.map((queue) => queue.close()));
  for (const client of clients) client.disconnect();
  return { perSecond: done / seconds, serverUs: (serverMs * 1000) / done };
}

/** Both systems fsync every second. */
const durability = 'interval';

/** @param source another checkout */
async function startDure(directory: string, source?: string): Promise<System> {
  const { respPorts, processes } = await startNodes({
    count: whole(flags, 'nodes'),
    directory,
    // On a busy machine, requests should be slow rather than fail.
    settings: { policy: flags.policy, storage: { durability }, limits: { requestTimeoutMs: 20_000 } },
    isBuilt: flags.built,
    isProfiled: flags.profile,
    source,
  });
  const name = `${source === undefined ? 'Dure' : 'before'}, ${flags.policy}, ${durability}`;
  return { name, port: respPorts[0]!, db: 1, processes, usesWait: false };
}

const directory = scratchDirectory(flags.profile);
const redis = await startRedis({ directory, durability });
const dure = await startDure(directory);
const systems: readonly System[] = [
  { name: redis.label, port: redis.targets[0]!.port, db: 1, processes: redis.processes, usesWait: true },
  { ...dure, name: `${dure.name}, database 1` },
  { ...dure, name: `${dure.name}, database 0`, db: 0 },
  ...(flags.before === undefined ? [] : [await startDure(join(directory, 'before'), flags.before)]),
];
for (const system of systems.toReversed())
  console.log(`${system.name}, warm-up: ${count((await measure(system, warmUpMs)).perSecond)} jobs/s`);
const runs = systems.map((): Run[] => []);
for (let round = 0; round < rounds; round++) {
  console.log(`round ${round + 1} of ${rounds}`);
  for (const [at, system] of round % 2 === 0 ? systems.entries() : [...systems.entries()].reverse())
    runs[at]!.push(await measure(system, roundMs));
}

console.log(`\n${flags.producers} producers, ${flags.workers} jobs at once, connections: ${connections}`);
const lines = runs.map((own, at) => [
  systems[at]!.name,
  count(median(own.map((run) => run.perSecond))),
  count(median(own.map((run) => run.serverUs))),
]);
console.log(table(['system', 'jobs/s', 'server CPU µs/job'], lines, 1));
const [, database1, database0, before] = runs;
const share = median(database0!.map(({ perSecond }, round) => perSecond / database1![round]!.perSecond));
console.log(`throughput of database 0 over that of database 1, median of the rounds: ${share.toFixed(2)}`);
if (before !== undefined) {
  const ratio = median(database1!.map(({ serverUs }, round) => serverUs / before[round]!.serverUs));
  console.log(`CPU time over that of ${flags.before}, median of the rounds: ${ratio.toFixed(2)}`);
}
