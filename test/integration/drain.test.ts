/**
 * A rolling restart of three nodes under load. Plain clients get no error reply, and a command whose connection is closed
 * was not executed, so it may be resent.
 */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Redis } from 'ioredis';
import { checkHistory } from '../nemesis/checker.ts';
import { nodeClients } from '../nemesis/clients.ts';
import { FaultFreeCluster } from '../nemesis/fault-free-cluster.ts';
import { readAll } from '../nemesis/final-reads.ts';
import { getJson } from '../nemesis/http.ts';
import { errorSummary } from '../nemesis/statistics.ts';
import { Workload } from '../nemesis/workload.ts';
import { DURE, run } from '../support/process.ts';
import { delay, until } from '../support/wait.ts';

const rate = 300;
const startMaxMs = 60_000;
/**
 * A node that has just started may stall for a second on a busy machine. That should delay requests, not time them out.
 */
const requestTimeoutMs = 10_000;
/** The longest time that a stop without a grace period may take on a busy machine. */
const stopMaxMs = 15_000;
/** The codes of a command that found no connection. */
const unsent: ReadonlySet<string> = new Set(['not-sent', 'no-connection']);

/** ioredis at its default settings, which resend unanswered commands. Returns a function that stops and checks it. */
function resendingLoad(port: number): () => Promise<void> {
  const connect = () =>
    new Redis({ host: '127.0.0.1', port, maxRetriesPerRequest: null }).on('error', () => {});
  const [client, worker] = [connect(), connect()];
  const [pushed, popped]: [string[], string[]] = [[], []];
  let isOver = false;
  const produce = async (kind: 'pipeline' | 'multi'): Promise<void> => {
    while (!isOver) {
      const job = String(pushed.length);
      pushed.push(job);
      const replies = await client[kind]().incr('{jobs}:count').rpush('{jobs}', job).exec();
      assert.deepEqual(
        replies!.filter(([error]) => error !== null),
        [],
      );
      await delay(20);
    }
  };
  const producers = Promise.all([produce('pipeline'), produce('multi')]);
  const consumer = (async () => {
    while (popped.at(-1) !== 'end') popped.push((await worker.blpop('{jobs}', 0))![1]);
  })();
  for (const each of [producers, consumer]) each.catch(() => {});
  return async () => {
    isOver = true;
    try {
      await producers;
      await client.rpush('{jobs}', 'end');
      await consumer;
      assert.deepEqual(popped.toSorted(), [...pushed, 'end'].toSorted());
      assert.equal(Number(await client.get('{jobs}:count')), pushed.length);
    } finally {
      client.disconnect();
      worker.disconnect();
    }
  };
}

it('a rolling restart under load gives no error reply, loses no write, and executes no command without replying', async (test) => {
  const settings = { limits: { requestTimeoutMs, silenceMaxMs: requestTimeoutMs } };
  const fixture = await FaultFreeCluster.open({ name: 'drain', nodes: 3, settings });
  test.after(() => fixture.close());
  const { cluster } = fixture;
  // cluster-clients.test.ts covers cluster clients.
  const clients = await fixture.clients(nodeClients);
  const workload = new Workload({ seed: 11, clients, rate, deadlineMs: requestTimeoutMs + 2000 });
  test.after(() => workload.end());
  workload.begin();
  const endResendingLoad = resendingLoad(fixture.ports[1]!);
  await delay(1500);
  const stops: number[] = [];
  for (const node of cluster.nodes) {
    const from = performance.now();
    assert.equal(await cluster.stop(node), 0, `${node.name} exits with code 0`);
    stops.push(performance.now() - from);
    await cluster.startNode(node);
    await cluster.linked(startMaxMs);
    await delay(1000);
  }
  await workload.end();
  await endResendingLoad();

  const { history } = workload;
  test.diagnostic(
    `${errorSummary(history)}; stopping took ${stops.map((ms) => `${Math.round(ms)} ms`).join(', ')}`,
  );
  const failed = history.filter(({ outcome, code }) => outcome !== 'ok' && !unsent.has(code));
  assert.deepEqual(
    failed.filter(({ code }) => code !== 'connection-lost'),
    [],
  );
  // The checker reports a failed write whose value was ever read.
  for (const op of failed) op.outcome = 'fail';
  const { violations, strictUnknown } = checkHistory(history, await readAll(cluster, workload));
  assert.deepEqual(violations, []);
  assert.equal(strictUnknown, 0);
  assert.deepEqual(cluster.crashes, []);
  assert.ok(Math.max(...stops) < stopMaxMs, `a stop took ${Math.max(...stops)} ms`);

  // A manual drain with a grace period, during which the node is not ready but still serves its clients.
  const [first, second] = cluster.nodes as [(typeof cluster.nodes)[0], (typeof cluster.nodes)[0]];
  const client = clients[3]!;
  const write = (key: string): Promise<string> =>
    new Promise((done) =>
      client.send(['SET', key, 'v'], ({ outcome, code }) => done(`${outcome} ${code}`.trim())),
    );
  const clusterClient = new Redis({ host: '127.0.0.1', port: first.respPort }).on('error', () => {});
  test.after(() => clusterClient.disconnect());
  await clusterClient.cluster('SLOTS');
  const command = [
    ...DURE,
    'node',
    'drain',
    first.name,
    '--grace',
    '5s',
    '--node',
    `127.0.0.1:${second.httpPort}`,
  ];
  const draining = run(command);
  await until(
    async () => (await getJson(first.httpPort, '/health/ready', 500))?.status === 503,
    'the draining node is not ready',
  );
  assert.equal(await write('in-grace'), 'ok');
  const { code, stdout } = await draining;
  assert.equal(code, 0);
  assert.match(
    stdout,
    /keeps serving for 5 s …\nn1 is drained: it accepts no requests\. Stop its process now/,
  );
  await until(() => !client.isUp(), 'the plain client is disconnected');
  await assert.rejects(clusterClient.set('after-grace', 'v'), /^ReplyError: ASK /);
  assert.equal(await cluster.stop(first), 0);
});
