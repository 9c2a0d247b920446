/**
 * Clients that know the address of only one node, which is then killed. In Sentinel mode they continue at another node,
 * and no call fails.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { createSentinel } from 'redis';
import { TestCluster } from '../support/cluster.ts';
import { until } from '../support/wait.ts';

const host = '127.0.0.1';
const name = 'dure';

describe('clients with one address', () => {
  let cluster: TestCluster;
  before(async () => {
    cluster = await TestCluster.start();
  });
  after(() => cluster.close());

  it('continue after that node is killed, if they use it as their Sentinel', async () => {
    const sentinels = [{ host, port: cluster.respPort(0) }];
    const io = new Redis({ sentinels, name });
    const node = createSentinel({ name, sentinelRootNodes: sentinels });
    io.on('error', () => {});
    node.on('error', () => {});
    await node.connect();
    const done = [0, 0];
    let isOver = false;
    /** Writes keys one at a time, and reads each back. */
    const use = async (
      index: number,
      set: (key: string, value: string) => Promise<unknown>,
      get: (key: string) => Promise<unknown>,
    ): Promise<void> => {
      while (!isOver) {
        const [key, value] = [`one:${index}:${done[index]! % 100}`, String(done[index])];
        await set(key, value);
        assert.equal(await get(key), value);
        done[index]!++;
      }
    };
    const users = Promise.all([
      use(
        0,
        (key, value) => io.set(key, value),
        (key) => io.get(key),
      ),
      use(
        1,
        (key, value) => node.set(key, value),
        (key) => node.get(key),
      ),
    ]);
    const more = async (count: number): Promise<void> => {
      const wanted = done.map((calls) => calls + count);
      const reached = until(
        () => done.every((calls, i) => calls >= wanted[i]!),
        'both clients make progress',
      );
      await Promise.race([reached, users]);
    };
    try {
      await more(100);
      await cluster.kill(0);
      await more(100);
      await cluster.restart(0);
      // The masters are other nodes than the first Sentinel.
      await cluster.kill(Number(/tcp_port:(\d+)/.exec(await io.info('server'))![1]) - cluster.port);
      await more(100);
    } finally {
      isOver = true;
      await users;
      io.disconnect();
      node.destroy();
    }
  });
});
