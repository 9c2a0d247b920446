/**
 * A client that follows Sentinels as Jedis does: it subscribes to `+switch-master` at every node, and uses the address
 * of the last message. It must leave a node that dies or drains, and must never be sent to one.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { DURE, run } from '../support/process.ts';
import { until } from '../support/wait.ts';

const host = '127.0.0.1';

describe('a client that relies on +switch-master', () => {
  let cluster: TestCluster;
  const subscribers: Redis[] = [];
  /** The messages that each node published. */
  const heard: string[][] = [[], [], []];

  before(async () => {
    cluster = await TestCluster.start({ isPatient: true });
    for (const [index, messages] of heard.entries()) {
      const subscriber = new Redis({ host, port: cluster.respPort(index), retryStrategy: () => null });
      subscribers.push(subscriber.on('error', () => {}).on('message', (_, text) => messages.push(text)));
      await subscriber.subscribe('+switch-master');
    }
  });
  after(async () => {
    for (const subscriber of subscribers) subscriber.disconnect();
    await cluster.close();
  });

  /** Waits until each of the nodes has announced that `from` is gone, and checks that all name `to`. */
  async function announced(nodes: readonly number[], from: number, to: number): Promise<void> {
    const start = `dure ${host} ${cluster.respPort(from)} `;
    for (const index of nodes) {
      const about = (): string[] => heard[index]!.filter((text) => text.startsWith(start));
      await until(() => about().length > 0, `node ${index} announces the loss of node ${from}`, 60_000);
      assert.deepEqual(about(), [`${start}${host} ${cluster.respPort(to)}`]);
    }
  }

  it('is sent from a draining node to the same member by all nodes', async () => {
    const { code, stderr } = await run([
      ...DURE,
      'node',
      'drain',
      'n1',
      '--node',
      `${host}:${cluster.respPort(0) + 2000}`,
    ]);
    assert.equal(code, 0, stderr);
    await announced([0, 1, 2], 0, 1);
  });

  it('is sent from a dead node to one that is neither dead nor draining', async () => {
    await cluster.kill(1);
    await announced([0, 2], 1, 2);
  });
});
