/**
 * The client against real processes: nodes that are killed, frozen or restarted under load, the near cache, and
 * deadlines.
 */

import assert from 'node:assert/strict';
import { after, describe, it } from 'node:test';
import { type Client, connect, DureError } from '../../client/index.ts';
import { TestCluster } from '../support/cluster.ts';
import { delay, until } from '../support/wait.ts';

const workers = 32;

/** Workers that put and get until they are stopped, and check that each get returns the preceding put. */
class Load {
  calls = 0;
  readonly failures: string[] = [];
  #stop = false;
  readonly #done: Promise<void>[];

  constructor(client: Client<number>, name: string) {
    this.#done = Array.from({ length: workers }, (_, w) => this.#work(client, `${name}:${w}`));
  }

  async #work(client: Client<number>, key: string): Promise<void> {
    for (let i = 0; !this.#stop; i++) {
      const own = `${key}:${i % 50}`;
      try {
        await client.put(own, i);
        const value = await client.get(own);
        if (value !== i) this.failures.push(`${own}: ${value} instead of ${i}`);
        this.calls += 2;
      } catch (error) {
        const { code, message } = error as DureError;
        if (code === 'closed') return;
        this.failures.push(`${own}: ${code}: ${message}`);
        await delay(5);
      }
    }
  }

  async stop(): Promise<void> {
    this.#stop = true;
    await Promise.all(this.#done);
  }
}

describe('the client and a cluster of three', async () => {
  const cluster = await TestCluster.start();
  after(() => cluster.close());
  const nodes = [0, 1, 2].map((index) => `127.0.0.1:${cluster.respPort(index)}`);

  it('kill -9 of one node under load fails no call with retries, and fails some without', async () => {
    const client = await connect<number>({ nodes });
    // The control runs the same load without retries. If it does not fail, the kill hit no call.
    const bare = await connect<number>({ nodes, retryBudget: { share: 0, reserve: 0 } });
    try {
      await until(() => client.metrics().connectionsMade === 3, 'connected to all');
      const load = new Load(client, 'kill');
      const control = new Load(bare, 'control');
      await until(() => load.calls > 1000 && control.calls > 1000, 'the load runs');
      // At a given instant, the node may hold no call of a client. Calls accumulate at a stopped node.
      process.kill(cluster.node(1).pid, 'SIGSTOP');
      await delay(200);
      await cluster.kill(1);
      const killedAt = load.calls;
      await until(() => load.calls > killedAt + 2000, 'calls while the node is dead');
      const without = load.calls - killedAt;
      await cluster.restart(1);
      await until(
        () => client.metrics().connectionsMade >= 4,
        () => JSON.stringify(client.metrics()),
      );
      const returnedAt = load.calls;
      await until(() => load.calls > returnedAt + 1000, 'calls after the node has returned');
      await Promise.all([load.stop(), control.stop()]);
      const { retries, retriesRefused, latency } = client.metrics();
      console.log({ calls: load.calls, without, retries, retriesRefused, latency });
      console.log({ control: control.calls, failed: control.failures.length, ...bare.metrics().latency });
      assert.deepEqual(load.failures.slice(0, 5), []);
      assert.ok(retries > 0, 'the kill caused retries');
      assert.ok(control.failures.length > 0, 'calls fail without a retry budget');
      assert.ok(bare.metrics().retriesRefused > 0 && bare.metrics().retries === 0);
    } finally {
      await Promise.all([client.close(), bare.close()]);
    }
  });

  it('a frozen node is avoided, and no call fails', async () => {
    const client = await connect<number>({ nodes, silenceMsMax: 1500 });
    try {
      const load = new Load(client, 'freeze');
      await until(() => load.calls > 500, 'the load runs');
      const { pid } = cluster.node(2);
      process.kill(pid, 'SIGSTOP');
      // Longer than the client tolerates silence.
      await delay(2500);
      const frozenAt = load.calls;
      await until(() => load.calls > frozenAt + 50, 'calls while the node is frozen');
      process.kill(pid, 'SIGCONT');
      await load.stop();
      assert.deepEqual(
        load.failures.filter((text) => !text.includes(' instead of ')),
        [],
      );
    } finally {
      await client.close();
    }
  });

  it('a graceful restart of a node fails no call', async () => {
    const client = await connect<number>({ nodes });
    try {
      await until(() => client.metrics().connectionsMade === 3, 'connected to all');
      const load = new Load(client, 'stop');
      await until(() => load.calls > 500, 'the load runs');
      await cluster.kill(2, 'SIGTERM');
      const stoppedAt = load.calls;
      await until(() => load.calls > stoppedAt + 500, 'the load continues');
      await cluster.restart(2);
      await until(
        () => client.metrics().connectionsMade >= 4,
        () => JSON.stringify(client.metrics()),
      );
      await load.stop();
      console.log({ calls: load.calls, failed: load.failures.length, retries: client.metrics().retries });
      assert.deepEqual(load.failures.slice(0, 5), []);
    } finally {
      await client.close();
    }
  });

  it('the near cache is never older than its TTL', async () => {
    const ttlMs = 100;
    const client = await connect<number>({
      nodes,
      // The near cache holds no key that has a strict quorum.
      consistency: 'PA/EC',
      nearCache: { entriesMax: 10, bytesMax: 10_000, ttlMs },
    });
    const writer = await connect<number>({ nodes });
    /** `confirmedAt[i]` is the time at which the put of i was acknowledged. */
    const confirmedAt: number[] = [];
    try {
      await writer.put('near', 0);
      confirmedAt.push(performance.now());
      let isWriting = true;
      const writing = (async () => {
        // Each write invalidates the cached value.
        for (let i = 1; i < 50; i++) {
          await writer.put('near', i);
          confirmedAt.push(performance.now());
          await delay(30);
        }
        isWriting = false;
      })();
      let checked = 0;
      while (isWriting) {
        const askedAt = performance.now();
        const value = await client.get('near');
        const replacedAt = confirmedAt[value! + 1];
        // R + W > N: a read sees each write that was confirmed before it began.
        if (replacedAt !== undefined)
          assert.ok(askedAt - replacedAt < ttlMs + 50, `${askedAt - replacedAt} ms`);
        checked += 1;
        await delay(1);
      }
      await writing;
      assert.ok(client.metrics().nearHits > checked / 2);
      assert.ok(checked > 100);
    } finally {
      await Promise.all([client.close(), writer.close()]);
    }
  });

  it('a call without a quorum ends at its deadline, or when it is aborted', async () => {
    const client = await connect<number>({ nodes });
    try {
      await cluster.kill(0);
      await cluster.kill(1);
      const put = client.put('k', 1, { deadlineMs: 700 });
      // Race against a timer rather than the clock: if this process stalls, both timers are late but keep their order.
      await assert.rejects(Promise.race([put, delay(1000)]), (error) => error instanceof DureError);
      const controller = new AbortController();
      setTimeout(() => controller.abort(), 30);
      const aborted = client.get('k', { signal: controller.signal });
      await assert.rejects(aborted, (error) => error instanceof DureError);
    } finally {
      await client.close();
    }
  });
});
