/** A node with a small heap is sent more set members than it could index. It must refuse them, and keep the rest. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';

it('sets that exceed the heap together are written and read, and no node ends', async (test) => {
  process.env.NODE_OPTIONS = '--max-old-space-size=160 --max-semi-space-size=8';
  const cluster = await TestCluster.start({ nodes: 1, isPatient: true });
  const client = new Redis(cluster.respPort(0), '127.0.0.1', { retryStrategy: () => null });
  test.after(() => {
    client.disconnect();
    return cluster.close();
  });
  const memberOf = (number: number): string => String(number).padEnd(30_000, 'x');
  const sizes = new Map<string, number>();
  for (const key of ['a', 'b', 'c', 'd']) {
    const fill = async (): Promise<void> => {
      for (let size = 0; size < 6000; size += 50) {
        await client.sadd(
          key,
          Array.from({ length: 50 }, (_, at) => memberOf(size + at)),
        );
        sizes.set(key, size + 50);
      }
    };
    await assert.rejects(fill, /ERR the collection has reached the \d+ bytes of memory/);
  }
  for (const [key, size] of sizes) {
    assert.ok(size * 30_000 > 45e6, `${size} members`);
    assert.equal(await client.scard(key), size);
    assert.equal(await client.sismember(key, memberOf(size - 1)), 1);
  }
});
