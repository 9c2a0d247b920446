/**
 * Failover under a fixed load, on Dure and on Redis or Valkey with Sentinel. Both get the same runs (`usage`), the same
 * clients (`systems.ts`) and the same requests (`workload.ts`).
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { positive, readFlags, whole } from '../support/flags.ts';
import { count, ms, table } from '../support/format.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { kill, restart, type Started, stopStarted } from '../systems/processes.ts';
import { redisVersion } from '../systems/redis.ts';
import { type FailoverSystem, startDure, startSentinel } from './systems.ts';
import { Records, UPDATE_SHARES } from './workload.ts';

const usage = `npm run bench -- failover [options]
Runs the YCSB workloads A and B. Then runs A three more times: while the leader is killed with SIGKILL, while it
restarts, and while the leader is frozen with SIGSTOP, which closes no connection, like a machine that loses power.
Redis or Valkey is the redis-server on the PATH.
  --rate 500             requests per second
  --seconds 10           of each run; twice that for the restart, and with a fault at least --down-after-ms + 7 s
  --warm-up 20           seconds of workload A, for Dure's JIT compiler
  --records 10000
  --connections 64
  --down-after-ms 5000   Sentinel's down-after-milliseconds
  --built                run dist/ (npm run build) instead of the sources`;

const flags = readFlags(usage, {
  rate: { type: 'string', default: '500' },
  seconds: { type: 'string', default: '10' },
  'warm-up': { type: 'string', default: '20' },
  records: { type: 'string', default: '10000' },
  connections: { type: 'string', default: '64' },
  'down-after-ms': { type: 'string', default: '5000' },
  built: { type: 'boolean', default: false },
});
const rate = positive(flags, 'rate');
const seconds = positive(flags, 'seconds');
const warmUpSeconds = positive(flags, 'warm-up');
const recordCount = whole(flags, 'records');
const connections = whole(flags, 'connections');
const downAfterMs = whole(flags, 'down-after-ms');

/** The time from the start of a run to its fault. */
const faultAfterMs = 2000;
/** The time that Sentinel gets for the failover, after it has noticed the fault. */
const failoverMs = 5000;
const faultSeconds = Math.max(seconds, (faultAfterMs + downAfterMs + failoverMs) / 1000);

/** The rows of the report. */
const lines: string[][] = [];

async function measure(system: FailoverSystem, warmUp: number): Promise<void> {
  const say = (text: string): void => console.log(`${system.label}: ${text}`);
  const records = new Records(system, recordCount);
  const run = async (name: string, updateShare: number, length: number): Promise<void> => {
    say(`${name} for ${length} s`);
    const outcome = await records.run({ rate, seconds: length, updateShare });
    if (outcome.firstFailure !== undefined) say(`first failure: ${outcome.firstFailure}`);
    const { p50Us, p99Us, maxUs } = outcome.latency;
    lines.push([
      ...[system.label, name, ...[p50Us, p99Us, maxUs].map(ms)],
      `${count(outcome.failed)} of ${count(outcome.requests)}`,
      `${outcome.endsInGap ? 'over ' : ''}${(outcome.writeGapMs / 1000).toFixed(2)}`,
      count(await records.countLostWrites()),
    ]);
  };
  const signalLeader = async (signal: NodeJS.Signals): Promise<Started> => {
    await sleep(faultAfterMs);
    const leader = await system.leader();
    leader.child.kill(signal);
    say(`sent ${signal} to the leader, ${leader.name}`);
    return leader;
  };
  const runWithFault = async (signal: NodeJS.Signals): Promise<Started> => {
    await system.recover();
    const name = `A, leader gets ${signal}`;
    return (await Promise.all([signalLeader(signal), run(name, UPDATE_SHARES.A, faultSeconds)]))[0];
  };

  say(`loading ${count(recordCount)} records, and warming up for ${warmUp} s`);
  await records.load();
  await records.run({ rate, seconds: warmUp, updateShare: UPDATE_SHARES.A });
  await run('A', UPDATE_SHARES.A, seconds);
  await run('B', UPDATE_SHARES.B, seconds);
  restart(await runWithFault('SIGKILL'));
  await run('A, it restarts', UPDATE_SHARES.A, 2 * seconds);
  await kill(await runWithFault('SIGSTOP'));
  for (const connection of system.connections) connection.disconnect();
  await stopStarted();
}

if (redisVersion() === undefined) throw new Error('there is no redis-server on the PATH');
try {
  await measure(await startDure(scratchDirectory(), connections, flags.built), warmUpSeconds);
  // Redis needs no warm-up, and the client has had its own.
  await measure(await startSentinel(scratchDirectory(), connections, downAfterMs), 1);
} finally {
  const head =
    'system|run|p50 ms|p99 ms|max ms|failed requests|longest time without a write, s|acknowledged writes lost';
  console.log(`\n${rate} requests/s, ${connections} connections; Sentinel: down after ${downAfterMs} ms`);
  console.log(table(head.split('|'), lines, 2));
}
