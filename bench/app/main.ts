/**
 * The requests a second of web applications, through one shared connection and through many. Dure has its default settings.
 * Valkey and Kvrocks have two replicas and fsync every write, but wait for no replica, which favours them.
 */

import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { listOf, positive, readFlags, whole } from '../support/flags.ts';
import { count, table } from '../support/format.ts';
import { publish } from '../support/publish.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { median } from '../support/statistics.ts';
import { startersOf } from '../systems/starters.ts';
import type { System, SystemStart } from '../systems/system.ts';
import { LIBRARIES } from './clients.ts';
import { type AppLoad, type AppRun, runApp } from './load.ts';
import { MIXES } from './mixes.ts';

const usage = `npm run bench -- app [options]
  --mixes shop,cache,locks
  --libraries ioredis,node-redis
  --systems dure,redis,kvrocks
  --users 64          concurrent requests; each row is measured with one connection, and with one for each user
  --rate N            an open loop of N requests a second, instead of the users' closed loop
  --warm-up 90        the most seconds for Dure; it ends earlier once the rate has stopped rising
  --seconds 2         of each round
  --rounds 3
  --nodes 3
  --before CHECKOUT   also compare with the Dure of another checkout
  --built             run dist/ (npm run build) instead of the sources
  --profile           record CPU profiles of the nodes
  --publish           write the table into docs/reference/benchmarks.md`;

const flags = readFlags(usage, {
  mixes: { type: 'string', default: 'shop,cache,locks' },
  libraries: { type: 'string', default: 'ioredis,node-redis' },
  systems: { type: 'string', default: 'dure,redis,kvrocks' },
  users: { type: 'string', default: '64' },
  rate: { type: 'string' },
  'warm-up': { type: 'string', default: '90' },
  seconds: { type: 'string', default: '2' },
  rounds: { type: 'string', default: '3' },
  nodes: { type: 'string', default: '3' },
  before: { type: 'string' },
  built: { type: 'boolean', default: false },
  profile: { type: 'boolean', default: false },
  publish: { type: 'boolean', default: false },
});

const starters = startersOf(flags.before);
const users = whole(flags, 'users');
const rate = flags.rate === undefined ? undefined : positive({ rate: flags.rate }, 'rate');
const warmUpMs = positive(flags, 'warm-up') * 1000;
const roundMs = positive(flags, 'seconds') * 1000;
const rounds = whole(flags, 'rounds');
const names = listOf(flags, 'systems', ['dure', 'redis', 'kvrocks']);
const rows = listOf(flags, 'mixes', Object.keys(MIXES)).flatMap((mix) =>
  listOf(flags, 'libraries', Object.keys(LIBRARIES)).flatMap((library) =>
    [1, users].map((connections) => {
      const load: AppLoad = { mix: MIXES[mix]!, connect: LIBRARIES[library]!, connections, users, rate };
      return { title: [mix, library, String(connections)], load };
    }),
  ),
);

/** Runs all rows in turn, until their rates have risen by less than 3 % in one pass. V8 goes on compiling for up to a minute. */
async function warmUp(system: System): Promise<void> {
  const isDure = system.name === 'dure' || system.name === 'before';
  const endsAt = performance.now() + (isDure ? warmUpMs : 0);
  for (let best = 0; ;) {
    let logSum = 0;
    for (const { load } of rows) {
      const { perSecond } = await runApp(
        system,
        { ...load, rate: undefined },
        (isDure ? 12_000 : 6000) / rows.length,
      );
      logSum += Math.log(perSecond);
    }
    const mean = Math.exp(logSum / rows.length);
    console.log(`${system.name}, warm-up: ${count(mean)} requests a second`);
    if (mean < 1.03 * best || performance.now() >= endsAt) return;
    best = mean;
  }
}

const directory = scratchDirectory(flags.profile);
const startIn = (name: string): SystemStart => ({
  directory: mkdtempSync(join(directory, `${name}-`)),
  durability: 'always',
  nodes: whole(flags, 'nodes'),
  isBuilt: flags.built,
  isProfiled: flags.profile,
});
const systems: System[] = [];
for (const name of names) systems.push(await starters[name](startIn(name)));
if (flags.before !== undefined) systems.push(await starters.before(startIn('before')));
for (const system of systems.toReversed()) await warmUp(system);

const runs = rows.map(() => systems.map((): AppRun[] => []));
for (let round = 0; round < rounds; round++) {
  console.log(`round ${round + 1} of ${rounds}`);
  for (const [row, { load }] of rows.entries())
    for (const [at, system] of round % 2 === 0 ? systems.entries() : [...systems.entries()].reverse())
      runs[row]![at]!.push(await runApp(system, load, roundMs));
}

function cellOf(own: readonly AppRun[]): string {
  const of = (field: keyof AppRun): number => median(own.map((run) => run[field]));
  return rate === undefined ? count(of('perSecond')) : `${of('p50Ms').toFixed(1)}; ${of('p99Ms').toFixed(1)}`;
}

console.log(
  rate === undefined
    ? `\nrequests a second of ${users} users`
    : `\np50 and p99 in ms, at ${rate} requests a second`,
);
const results = table(
  [
    'Mix',
    'Library',
    'Connections',
    ...systems.map(({ name, label }) => (name === 'before' ? name : label.split(',')[0]!)),
  ],
  rows.map(({ title }, row) => [...title, ...runs[row]!.map(cellOf)]),
  2,
);
console.log(results);
if (flags.publish) publish('app', results);
