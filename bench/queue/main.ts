/**
 * The throughput and CPU time of a BullMQ queue: in databases 0 and 1 of Dure, and on Redis with two replicas and
 * `appendfsync always`. Redis is sent WAITAOF 1 1 after every script, so that a reply means two synced copies there too.
 */

import { join } from 'node:path';
import { positive, readFlags, whole } from '../support/flags.ts';
import { count, table } from '../support/format.ts';
import { publish } from '../support/publish.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { median } from '../support/statistics.ts';
import { startBefore, startDure } from '../systems/dure.ts';
import { startRedis } from '../systems/redis.ts';
import type { System, SystemStart } from '../systems/system.ts';
import { type QueueRun, runQueue } from './workload.ts';

const usage = `npm run bench -- queue [options]
  --producers 32
  --workers 32        jobs that are processed concurrently
  --connections 16    of the producers, and as many of the workers
  --warm-up 30        seconds for each database of Dure, while V8 compiles
  --seconds 2         of each round
  --rounds 3
  --kept 10000        the length of the queue's event stream; the default is BullMQ's
  --policy PC/EC
  --nodes 5
  --before CHECKOUT   also compare with the Dure of another checkout
  --built             run dist/ (npm run build) instead of the sources
  --profile           record CPU profiles of the nodes
  --publish           write the table into docs/reference/benchmarks.md`;

const flags = readFlags(usage, {
  producers: { type: 'string', default: '32' },
  workers: { type: 'string', default: '32' },
  connections: { type: 'string', default: '16' },
  'warm-up': { type: 'string', default: '30' },
  seconds: { type: 'string', default: '2' },
  rounds: { type: 'string', default: '3' },
  kept: { type: 'string', default: '10000' },
  policy: { type: 'string', default: 'PC/EC' },
  nodes: { type: 'string', default: '5' },
  before: { type: 'string' },
  built: { type: 'boolean', default: false },
  profile: { type: 'boolean', default: false },
  publish: { type: 'boolean', default: false },
});

const warmUpMs = positive(flags, 'warm-up') * 1000;
const roundMs = positive(flags, 'seconds') * 1000;
const rounds = whole(flags, 'rounds');
const load = {
  producers: whole(flags, 'producers'),
  workers: whole(flags, 'workers'),
  connections: whole(flags, 'connections'),
  eventsKept: whole(flags, 'kept'),
};

interface Contender {
  readonly name: string;
  readonly system: System;
  readonly db: number;
}

const directory = scratchDirectory(flags.profile);
const start: SystemStart = {
  directory,
  durability: 'always',
  nodes: whole(flags, 'nodes'),
  dureFlags: ['--policy', flags.policy],
  isBuilt: flags.built,
  isProfiled: flags.profile,
};
const redis = await startRedis(start);
const dure = await startDure(start);
const contenders: Contender[] = [
  { name: redis.label, system: redis, db: 1 },
  { name: `Dure, ${flags.nodes} nodes, database 1`, system: dure, db: 1 },
  { name: `Dure, ${flags.nodes} nodes, database 0`, system: dure, db: 0 },
];
if (flags.before !== undefined) {
  const system = await startBefore({ ...start, directory: join(directory, 'before') }, flags.before);
  contenders.push({ name: 'before, database 1', system, db: 1 });
}
const measure = ({ system, db }: Contender, ms: number): Promise<QueueRun> =>
  runQueue(system, { ...load, db }, ms);

for (const contender of contenders.toReversed()) {
  const { perSecond } = await measure(contender, contender.system === redis ? roundMs / 2 : warmUpMs);
  console.log(`${contender.name}, warm-up: ${count(perSecond)} jobs/s`);
}
const runs = contenders.map((): QueueRun[] => []);
for (let round = 0; round < rounds; round++) {
  console.log(`round ${round + 1} of ${rounds}`);
  for (const [at, contender] of round % 2 === 0 ? contenders.entries() : [...contenders.entries()].reverse())
    runs[at]!.push(await measure(contender, roundMs));
}

console.log(`\n${load.producers} producers, ${load.workers} jobs at once, connections: ${load.connections}`);
const lines = runs.map((own, at) => [
  contenders[at]!.name,
  count(median(own.map((run) => run.perSecond))),
  count(median(own.map((run) => run.cpuUs))),
]);
const results = table(['System', 'Jobs per second', 'Server CPU per job, µs'], lines, 1);
console.log(results);
if (flags.publish) publish('queue', results);
const [, database1, database0, before] = runs;
const share = median(database0!.map(({ perSecond }, round) => perSecond / database1![round]!.perSecond));
console.log(`throughput of database 0 over that of database 1, median of the rounds: ${share.toFixed(2)}`);
if (before !== undefined) {
  const ratio = median(database1!.map(({ cpuUs }, round) => cpuUs / before[round]!.cpuUs));
  console.log(`CPU time over that of ${flags.before}, median of the rounds: ${ratio.toFixed(2)}`);
}
