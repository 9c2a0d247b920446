/**
 * bee-queue loads its scripts once, when a queue is created, and does not handle `NOSCRIPT`. So it works only as long as the
 * cluster keeps them.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import BeeQueue from 'bee-queue';
import { TestCluster } from '../support/cluster.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { until } from '../support/wait.ts';

const nodeCount = 3;

describe('bee-queue', () => {
  let cluster: TestCluster;
  let queue: BeeQueue<number>;
  const indices = Array.from({ length: nodeCount }, (_, index) => index);
  const processed = new Set<number>();

  before(async () => {
    cluster = await TestCluster.start({ nodes: nodeCount, hasLongTimeouts: true });
    queue = new BeeQueue('jobs', { redis: { host: '127.0.0.1', port: cluster.respPort(0) } });
    queue.on('error', () => {});
    queue.process(async ({ data }) => void processed.add(data));
    await queue.ready();
  });
  after(async () => {
    await queue.close(1000).catch(() => {});
    await cluster.close();
  });

  async function serves(index: number): Promise<boolean> {
    const client = new RedisClient(cluster.respPort(index));
    try {
      return show(await client.ask(['SET', 'probe', '1'])) === '+OK';
    } finally {
      client.end();
    }
  }

  /** Adding a job and checking for stalled ones each run a script. */
  async function runJob(number: number): Promise<void> {
    await queue.createJob(number).save();
    await queue.checkStalledJobs();
    await until(() => processed.has(number), `job ${number} is processed`, 60_000);
  }

  // It has run no script before, so no node has had a reason to fetch one.
  it('works after a rolling restart', async () => {
    for (const index of indices.toReversed()) {
      await cluster.kill(index, 'SIGTERM');
      await cluster.restart(index);
      await until(() => serves(index), `node ${index} serves`);
    }
    await runJob(1);
  });

  it('works after all nodes have crashed', async () => {
    for (const index of indices) await cluster.kill(index);
    await Promise.all(indices.map((index) => cluster.restart(index)));
    await until(() => serves(0), 'the cluster serves');
    await runJob(2);
    assert.deepEqual([...processed], [1, 2]);
  });
});
