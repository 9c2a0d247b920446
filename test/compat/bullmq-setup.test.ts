/** The connection that docs/coding/queues.md recommends for BullMQ, while its worker is idle, without a majority, and during a replacement. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { Queue, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { textOf } from '../support/guide.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, run, TestProcess } from '../support/process.ts';
import { steadyTopology } from '../support/topology-polling.ts';
import { delay, until } from '../support/wait.ts';
import { withAddresses } from './failover/setups.ts';

/** An idle worker blocks for 5 s at a time. */
const idleMs = 6000;
/** Longer than the request timeout. */
const outageMs = 5000;

/** Also returns the index of the node that the connection chooses. */
async function start() {
  const cluster = await TestCluster.start({ flags: ['--partitions', '64'] });
  const [, code] = /^```js\n(.*?)^```$/ms.exec(textOf('docs/coding/queues.md'))!;
  const connection = new Function(
    `${withAddresses(code!, { firstNode: cluster.port, proxy: 0 })}; return connection`,
  )();
  const redis = new Redis(connection);
  const ownPort = Number(/laddr=127\.0\.0\.1:(\d+)/.exec(await redis.client('INFO'))![1]);
  redis.disconnect();
  return { cluster, connection, own: ownPort - cluster.respPort(0) };
}

test('a worker logs nothing while idle, and completes its job after a majority has paused', async (t) => {
  const { cluster, connection, own } = await start();
  const others = cluster.file().nodes.filter((_, at) => at !== own);
  const signal = (name: string): void => {
    for (const { pid } of others) process.kill(pid, name);
  };

  const events: string[] = [];
  const errors: Error[] = [];
  const added = Promise.withResolvers<void>();
  const charge = async (): Promise<void> => {
    await added.promise;
    signal('SIGSTOP');
    events.push('ran');
  };
  const worker = new Worker('orders', charge, { connection })
    .on('error', (error) => errors.push(error))
    .on('failed', () => events.push('failed'));
  const queue = new Queue('orders', { connection }).on('error', () => {});
  t.after(async () => {
    signal('SIGCONT');
    await Promise.all([worker.close(true), queue.close()]);
    await cluster.close();
  });

  await delay(idleMs);
  assert.deepEqual(errors, []);
  const job = await queue.add('charge', {}, { jobId: 'first' });
  added.resolve();
  await until(() => events.length > 0, 'the job runs');
  await delay(outageMs);
  signal('SIGCONT');
  await until(async () => (await job.getState()) === 'completed', 'the job is completed');
  assert.deepEqual(events, ['ran']);
  assert.ok(errors.length < 20, `${errors.length} errors`);
});

test('no job fails or is lost while the node of its worker is replaced', async (t) => {
  const { cluster, connection, own } = await start();
  const options = { connection, prefix: '{orders}' };
  const ran = new Set<string>();
  const failures: Error[] = [];
  // A job whose fetch was cut off runs again once it counts as stalled.
  const stalls = { lockDuration: 10_000, stalledInterval: 5000 };
  const worker = new Worker('orders', async ({ id }) => void ran.add(id!), {
    ...options,
    ...stalls,
    concurrency: 4,
  })
    .on('error', () => {})
    .on('failed', (_job, error) => failures.push(error));
  const queue = new Queue('orders', options).on('error', () => {});
  const port = await freePortBase(1);
  const address = `127.0.0.1:${cluster.node((own + 1) % 3).httpPort}`;
  const joined = new TestProcess([
    ...[...DURE, 'start', '--node-id', 'n4', '--data-dir', join(cluster.directory, 'joined')],
    ...['--ports-resp', `${port}`, '--ports-peer', `${port + 1000}`, '--ports-http', `${port + 2000}`],
    ...['--join', `http://${address}`],
  ]);
  let isAdding = true;
  t.after(async () => {
    isAdding = false;
    await Promise.all([worker.close(true), queue.close(), joined.end('SIGKILL')]);
    await cluster.close();
  });
  let added = 0;
  const adding = (async () => {
    for (; isAdding; await delay(20)) await queue.add('charge', {}, { jobId: `job${++added}` });
  })();

  await joined.waitForOutput(/node-ready/);
  const httpPorts = cluster.file().nodes.map(({ httpPort }) => httpPort);
  await steadyTopology([...httpPorts, port + 2000], ['n1', 'n2', 'n3', 'n4']);
  const left = await run([...DURE, 'node', 'leave', `n${own + 1}`, '--node', address]);
  assert.equal(left.code, 0, left.stderr);
  const ranBefore = ran.size;
  await until(() => ran.size > ranBefore + 20, 'jobs after the replacement', 60_000);
  isAdding = false;
  await adding;
  await until(async () => (await queue.getCompletedCount()) === added, 'all jobs are completed', 60_000);
  assert.deepEqual([failures, ran.size], [[], added]);
});
