/**
 * `kill -9` of one node in five, N=3, R=W=2, under load: until the node restarts, every request is answered within one second.
 * No request at a surviving node fails, and nothing is lost once the node is back.
 */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { OK } from '../../src/resp/value.ts';
import { checkHistory } from '../nemesis/checker.ts';
import type { Client } from '../nemesis/clients.ts';
import { FaultFreeCluster } from '../nemesis/fault-free-cluster.ts';
import { readAll } from '../nemesis/final-reads.ts';
import { errorSummary, percentile, worstGap } from '../nemesis/statistics.ts';
import { Workload } from '../nemesis/workload.ts';
import { RedisClient } from '../support/redis-client.ts';
import { delay } from '../support/wait.ts';

const deadlineMs = 1000;
/** A process that starts and catches up competes for the cores of the others, so latency then depends on the machine. */
const patienceMs = 30_000;
const connectionCodes: ReadonlySet<string> = new Set(['connection-lost', 'not-sent', 'no-connection']);

/** Loads the cluster and empties it again. Five new processes on two cores answer slowly until V8 has compiled their code. */
async function warmUp(port: number, clients: readonly Client[]): Promise<void> {
  const workload = new Workload({ seed: 4, clients, rate: 400, deadlineMs: patienceMs });
  workload.begin();
  await delay(8000);
  await workload.end();
  const redis = new RedisClient(port);
  assert.deepEqual(await redis.ask(['FLUSHALL']), OK);
  redis.end();
}

it('kill -9 of one of five nodes under load misses no deadline, fails no request at the other nodes, and loses no write', async (test) => {
  const fixture = await FaultFreeCluster.open({ name: 'kill-five', nodes: 5 });
  test.after(() => fixture.close());
  const { cluster } = fixture;
  const clients = await fixture.clients();
  await warmUp(fixture.ports[0]!, clients);
  const workload = new Workload({ seed: 5, clients, rate: 400, deadlineMs: patienceMs });
  workload.begin();
  await delay(3000);
  const killedAt = workload.now();
  await cluster.kill(cluster.nodes[2]!);
  await delay(8000);
  const startedAt = workload.now();
  await cluster.startNode(cluster.nodes[2]!);
  await delay(1500);
  await workload.end();

  const ops = workload.history;
  const duringOutage = ops.filter(({ at }) => at >= killedAt && at < startedAt);
  // Only a connection to the killed node may fail, and that yields no error reply.
  const survivors = new Set(
    clients.filter(({ node }) => node !== undefined && node !== 2).map(({ name }) => name),
  );
  const failed = ops.filter(({ outcome }) => outcome !== 'ok');
  const errors = failed.filter(({ client, code }) => survivors.has(client) || !connectionCodes.has(code));
  const late = ops.filter(
    ({ at, end, code }) => code === 'deadline' || (at < startedAt && end - at > deadlineMs),
  );
  const latencies = duringOutage.map(({ at, end }) => end - at).sort((a, b) => a - b);
  const gap = worstGap(
    duringOutage.filter(({ outcome }) => outcome === 'ok'),
    killedAt,
    startedAt,
  );
  test.diagnostic(
    `${errorSummary(ops)}; ${duringOutage.length} while the node was down; ` +
      `during the outage p50 ${percentile(latencies, 0.5).toFixed(1)} ms, p99 ${percentile(latencies, 0.99).toFixed(1)} ms, ` +
      `longest ${latencies.at(-1)!.toFixed(0)} ms, worst gap ${gap.ms.toFixed(0)} ms; ` +
      `the load generator itself was late by ${workload.ownLagMs.toFixed(0)} ms at most`,
  );
  assert.ok(ops.length > 4000, `${ops.length} requests`);
  assert.equal(late.length, 0, `${late.length} requests past their deadline`);
  assert.ok(gap.ms < deadlineMs, `requests paused for ${gap.ms.toFixed(0)} ms`);
  assert.deepEqual(errors, []);
  assert.ok(
    failed.filter(({ at }) => at > killedAt + deadlineMs).length < ops.length / 1000,
    errorSummary(ops),
  );
  const { violations, strictUnknown } = checkHistory(ops, await readAll(cluster, workload));
  assert.deepEqual(violations, []);
  assert.equal(strictUnknown, 0);
  assert.deepEqual(cluster.crashes, []);
});
