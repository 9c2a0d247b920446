/** The connection that docs/coding/queues.md recommends for BullMQ, while its worker is idle and while there is no majority. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Queue, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { textOf } from '../support/guide.ts';
import { delay, until } from '../support/wait.ts';
import { withAddresses } from './failover/setups.ts';

/** An idle worker blocks for 5 s at a time. */
const idleMs = 6000;
/** Longer than the request timeout. */
const outageMs = 5000;

test('a worker logs nothing while idle, and completes its job after a majority has paused', async (t) => {
  const cluster = await TestCluster.start({ flags: ['--partitions', '64'] });
  const [, code] = /^```js\n(.*?)^```$/ms.exec(textOf('docs/coding/queues.md'))!;
  const connection = new Function(
    `${withAddresses(code!, { firstNode: cluster.port, proxy: 0 })}; return connection`,
  )();
  const redis = new Redis(connection);
  const ownPort = Number(/laddr=127\.0\.0\.1:(\d+)/.exec(await redis.client('INFO'))![1]);
  redis.disconnect();
  const others = cluster.file().nodes.filter((_, at) => cluster.respPort(at) !== ownPort);
  const signal = (name: string): void => {
    for (const { pid } of others) process.kill(pid, name);
  };

  const events: string[] = [];
  const errors: Error[] = [];
  const added = Promise.withResolvers<void>();
  const run = async (): Promise<void> => {
    await added.promise;
    signal('SIGSTOP');
    events.push('ran');
  };
  const worker = new Worker('orders', run, { connection })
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
