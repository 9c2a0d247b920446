/** Two nodes whose size limit was set at run time. They evict strings and collections, keep protected keys, and are killed. */

import assert from 'node:assert/strict';
import type { LimitedCluster } from '../../test/released/manifest.ts';
import { delay, until } from '../../test/support/wait.ts';
import { command } from './collections.ts';
import { Writer } from './writer.ts';

const names = ['n1', 'n2'];
const bytesMax = 256 * 1024;
const keyCount = 200;

export async function writeSizeLimit(
  scratch: string,
  released: readonly string[],
  archive: string,
): Promise<LimitedCluster> {
  const settings = { clusterName: 'cache', partitions: 16, replicas: 2, limits: { requestTimeoutMs: '20s' } };
  const nodes = new Writer(scratch, released, names, settings);
  const bodyOf = (i: number): string => `${i}`.padEnd(3000, '.');
  try {
    await nodes.begin();
    await nodes.ask('n1', 'CONFIG', 'SET', 'maxmemory', `${bytesMax}`, 'maxmemory-policy', 'allkeys-lru');
    await nodes.policy('n2', 'session:', 'PA/EC NOEVICT');
    for (let i = 0; i < 10; i++) await nodes.set('n1', `session:${i}`, bodyOf(i));
    const protectedKeys = nodes.found.entries;
    const keys = Array.from({ length: keyCount }, (_, i) => `${i % 4 === 0 ? 'hash' : 'page'}:${i}`);
    const isHash = (key: string): boolean => key.startsWith('hash:');
    for (const [i, key] of keys.entries()) {
      if (isHash(key)) await nodes.ask(names[i % 2]!, 'HSET', key, 'body', bodyOf(i));
      else await nodes.ask(names[i % 2]!, 'SET', key, bodyOf(i));
    }
    for (const name of names) {
      const size = async (): Promise<number> =>
        Number(/used_memory_dataset:(\d+)/.exec(await nodes.ask(name, 'INFO', 'memory'))![1]);
      await until(async () => (await size()) <= bytesMax, `${name} is within its limit`);
    }
    // The last evictions reach the other node.
    await delay(1000);
    // Leaves room, so that a release that counts a few more bytes per row need not evict when it opens the data.
    for (const key of keys.slice(-15)) await nodes.ask('n1', 'DEL', key);
    const lines = keys.map((key) => command(isHash(key) ? `HGET ${key} body` : `GET ${key}`));
    const reads = await nodes.record('n1', lines.slice(0, -15));
    for (const type of ['GET', 'HGET']) {
      const absent = reads.filter(({ words }) => words[0] === type).map(({ reply }) => reply === '(nil)');
      assert.ok(absent.includes(true) && absent.includes(false), `${type} finds evicted and kept keys`);
    }
    await nodes.crash(names);
    nodes.pack(archive);
    return { nodes: names, settings, bytesMax, policies: nodes.policies, protectedKeys, reads };
  } finally {
    nodes.kill();
  }
}
