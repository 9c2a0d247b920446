/** `kill -9` of all processes at once, under load: every acknowledged write survives. */

import assert from 'node:assert/strict';
import { after, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { delay, until } from '../support/wait.ts';

function clientOf(cluster: TestCluster, index: number): Redis {
  const client = new Redis({
    host: '127.0.0.1',
    port: cluster.respPort(index),
    retryStrategy: () => 50,
    maxRetriesPerRequest: 0,
    enableOfflineQueue: false,
    lazyConnect: true,
  });
  client.on('error', () => {});
  return client;
}

interface Acknowledged {
  readonly key: string;
  readonly value: string;
}

/** Writers that run until they are stopped. Each has its own keys, and records its acknowledged writes. */
class Load {
  readonly acknowledged: Acknowledged[] = [];
  #stop = false;
  readonly #writers: Promise<void>[];

  constructor(clients: readonly Redis[], writersPerClient: number) {
    this.#writers = clients.flatMap((client, c) =>
      Array.from({ length: writersPerClient }, (_, w) => this.#write(client, `load:${c}:${w}`)),
    );
  }

  async #write(client: Redis, prefix: string): Promise<void> {
    for (let i = 0; !this.#stop; i++) {
      const key = `${prefix}:${i}`;
      try {
        assert.equal(await client.set(key, `v${i}`), 'OK');
        this.acknowledged.push({ key, value: `v${i}` });
        // A few thousand writes per second are enough, since all of them are read back.
        await delay(2);
      } catch {
        await delay(5);
      }
    }
  }

  async stop(): Promise<void> {
    this.#stop = true;
    await Promise.all(this.#writers);
  }
}

/** Returns the acknowledged writes that a client cannot read back. */
async function missing(client: Redis, pairs: readonly Acknowledged[]): Promise<string[]> {
  const wrong: string[] = [];
  for (let start = 0; start < pairs.length; start += 200) {
    const part = pairs.slice(start, start + 200);
    const values = await Promise.all(part.map(({ key }) => client.get(key)));
    part.forEach(({ key, value }, i) => {
      if (values[i] !== value) wrong.push(`${key}: ${values[i]} instead of ${value}`);
    });
  }
  return wrong;
}

describe('kill -9', () => {
  const ends: (() => unknown)[] = [];
  after(async () => {
    for (const end of ends.reverse()) await end();
  });

  async function clusterWith(
    flags: readonly string[] = [],
  ): Promise<{ cluster: TestCluster; clients: Redis[] }> {
    const cluster = await TestCluster.start({ flags });
    ends.push(() => cluster.close());
    const clients = [0, 1, 2].map((i) => clientOf(cluster, i));
    ends.push(() => {
      for (const client of clients) client.disconnect();
    });
    await Promise.all(clients.map((client) => client.connect()));
    return { cluster, clients };
  }

  for (const durability of ['interval', 'always']) {
    it(`of every process at once loses no acknowledged write, with durability ${durability}`, async () => {
      const { cluster, clients } = await clusterWith(['--durability', durability]);
      const load = new Load(clients, 3);
      await until(() => load.acknowledged.length > 1000, 'a thousand writes');
      // Kill the nodes first, and then their supervisor.
      for (const { pid } of cluster.file().nodes) process.kill(pid, 'SIGKILL');
      cluster.dev.child.kill('SIGKILL');
      await cluster.dev.finished();
      await load.stop();
      await cluster.restartAll();
      const again = clientOf(cluster, 1);
      ends.push(() => again.disconnect());
      await again.connect();
      assert.deepEqual(await missing(again, load.acknowledged), []);
    });
  }
});
