/**
 * Faults of the leader under a fixed load, on Dure and on Redis or Valkey with Sentinel. Both get the same faults
 * (`faults.ts`), the same clients (`systems.ts`) and the same requests (`workload.ts`).
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { listOf, oneOf, positive, readFlags, whole } from '../support/flags.ts';
import { publish } from '../support/publish.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { requireRunnable } from '../systems/dure-nodes.ts';
import { THIS_MACHINE } from '../systems/machine.ts';
import { restart, stopStarted } from '../systems/processes.ts';
import { redisVersion } from '../systems/redis.ts';
import { FAULTS, type Fault } from './faults.ts';
import { AFTERWARDS_MS, outcomeOf, type Sample } from './outcome.ts';
import { type Result, tableOf } from './report.ts';
import { type FailoverSystem, type Setup, startDure, startSentinel } from './systems.ts';
import { enterNamespaces, Testbed } from './testbed.ts';
import { Records, UPDATE_SHARES } from './workload.ts';

const usage = `npm run bench -- failover [options]
Runs the YCSB workload A on new servers for each row. A fault hits the leader after 2 s, and lasts until the run ends.
Redis or Valkey is the redis-server on the PATH.
  --rows none,kill,freeze,disk,starve,link
      none      no fault
      reads     no fault, workload B
      kill      SIGKILL
      freeze    SIGSTOP, which closes no connection, like a machine that loses power
      disk      its disk completes no write (needs Linux and root)
      starve    it is stopped for 300 ms and runs for 30 ms, in turn
      link      the link to one other machine drops all packets (needs Linux and root)
      restart   kill, and then a run in which the server starts again
  --systems dure,redis
  --durability always    of both systems: an fsync for each write; or interval, one every second
  --rounds 1             each takes about four minutes with the default rows
  --rate 500             requests per second
  --seconds 10           of each run; twice that for the restart, and with a fault at least --down-after-ms + 7 s
  --warm-up 5            seconds of workload A at four times the rate, for Dure's JIT compiler
  --records 10000
  --connections 64
  --timeout-ms 1000      after which a request fails, and a silent connection is closed
  --down-after-ms 5000   Sentinel's down-after-milliseconds
  --checkout DIRECTORY   run the Dure of another checkout
  --built                run dist/ (npm run build) instead of the sources
  --publish              write the table into docs/reference/benchmarks.md`;

const flags = readFlags(usage, {
  rows: { type: 'string', default: 'none,kill,freeze,disk,starve,link' },
  systems: { type: 'string', default: 'dure,redis' },
  durability: { type: 'string', default: 'always' },
  rounds: { type: 'string', default: '1' },
  rate: { type: 'string', default: '500' },
  seconds: { type: 'string', default: '10' },
  'warm-up': { type: 'string', default: '5' },
  records: { type: 'string', default: '10000' },
  connections: { type: 'string', default: '64' },
  'timeout-ms': { type: 'string', default: '1000' },
  'down-after-ms': { type: 'string', default: '5000' },
  checkout: { type: 'string' },
  built: { type: 'boolean', default: false },
  publish: { type: 'boolean', default: false },
});
const rows = listOf(flags, 'rows', ['none', 'reads', ...Object.keys(FAULTS), 'restart']);
const faultOf = (row: string): Fault | undefined => FAULTS[row === 'restart' ? 'kill' : row];
const needsTestbed = rows.some((row) => faultOf(row)?.needsTestbed);
const systems = listOf(flags, 'systems', ['dure', 'redis']);
const durability = oneOf(flags, 'durability', ['interval', 'always']);
const rounds = whole(flags, 'rounds');
const rate = positive(flags, 'rate');
const seconds = positive(flags, 'seconds');
const warmUpSeconds = positive(flags, 'warm-up');
const recordCount = whole(flags, 'records');
const connections = whole(flags, 'connections');
const timeoutMs = whole(flags, 'timeout-ms');
const downAfterMs = whole(flags, 'down-after-ms');

/** The time from the start of a run to its fault. */
const faultAfterMs = 2000;
/** The time that Sentinel and its clients get for the failover, after it has noticed the fault. */
const failoverMs = 3000;
const faultSeconds = Math.max(seconds, (faultAfterMs + downAfterMs + failoverMs + AFTERWARDS_MS) / 1000);

/** Twenty seconds at the default rate would compile as much. */
const warmUpFactor = 4;

const results: Result[] = [];

async function measure(
  row: string,
  system: FailoverSystem,
  warmUp: number,
  testbed: Testbed | undefined,
): Promise<void> {
  const records = new Records(system, recordCount);
  const run = (length: number, updateShare: number = UPDATE_SHARES.A): Promise<Sample[]> =>
    records.run({ rate, seconds: length, updateShare });

  /** @param faulty the machine whose own clients are not among those of healthy nodes */
  async function record(title: string, samples: Sample[], length: number, faulty?: number): Promise<void> {
    const groups = Map.groupBy(samples, ({ connection }) => system.machineOf(connection));
    const all = outcomeOf([...groups.values()], length * 1000);
    if (faulty !== undefined) groups.delete(faulty);
    const healthy = outcomeOf([...groups.values()], length * 1000);
    const { failed, firstFailure, writeGapMs } = healthy;
    const failures = failed === 0 ? 'no failure' : `${failed} failed, the first with "${firstFailure}"`;
    console.log(`${system.label}, ${title}: longest pause ${Math.round(writeGapMs)} ms, ${failures}`);
    results.push({ title, system: system.label, healthy, all, lost: await records.countLostWrites() });
  }

  await records.load();
  await records.run({ rate: warmUpFactor * rate, seconds: warmUp, updateShare: UPDATE_SHARES.A });
  await system.settle();
  const fault = faultOf(row);
  if (row === 'reads') return record('none, workload B', await run(seconds, UPDATE_SHARES.B), seconds);
  if (fault === undefined) return record('none', await run(seconds), seconds);
  const running = run(faultSeconds);
  await sleep(faultAfterMs);
  const leader = await system.leader();
  const end = await fault.begin({ ...leader, testbed });
  // Writes are read back during the fault, before the faulty server can bring back one that the others lack.
  await record(fault.title, await running, faultSeconds, fault.sparesClients ? undefined : leader.machine);
  await end?.();
  if (row !== 'restart') return;
  restart(leader.server);
  await record('restarting', await run(2 * seconds), 2 * seconds);
}

/**
 * Starts new servers, because both systems remember a fault. After one failover, a single Sentinel that loses its link starts
 * another, on the strength of the others' reports about the former master.
 */
async function runRow(row: string, name: (typeof systems)[number]): Promise<void> {
  const testbed = needsTestbed ? new Testbed() : undefined;
  const machines = testbed?.machines ?? [THIS_MACHINE, THIS_MACHINE, THIS_MACHINE];
  const setup: Setup = { directory: scratchDirectory(), machines, connections, timeoutMs, durability };
  const isDure = name === 'dure';
  const system = await (isDure
    ? startDure(setup, flags.built, flags.checkout)
    : startSentinel(setup, downAfterMs));
  // Redis needs no warm-up, and the client has had its own.
  await measure(row, system, isDure ? warmUpSeconds : 1, testbed);
  for (const connection of system.connections) connection.disconnect();
  await stopStarted('SIGKILL');
  testbed?.close();
}

if (systems.includes('dure')) requireRunnable(flags.built, flags.checkout);
if (systems.includes('redis') && redisVersion() === undefined)
  throw new Error('there is no redis-server on the PATH');
if (needsTestbed) enterNamespaces();
try {
  for (let round = 0; round < rounds; round++)
    for (const row of rows) for (const name of systems) await runRow(row, name);
} finally {
  console.log(`\n${rate} requests/s, ${connections} connections; Sentinel: down after ${downAfterMs} ms`);
  console.log(tableOf(results));
}
if (flags.publish) publish('failover', tableOf(results));
