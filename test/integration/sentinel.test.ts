/**
 * Sentinel clients at their default settings, on real processes. `test/compat/failover.test.ts` runs the setups of the
 * manual, and `test/unit/commands/sentinel.test.ts` checks the choice of a master.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it, type TestContext } from 'node:test';
import { Redis } from 'ioredis';
import { createSentinel } from 'redis';
import { FREEZE_TIMEOUT_FLAGS, TestCluster } from '../support/cluster.ts';
import { DURE, run } from '../support/process.ts';
import { until } from '../support/wait.ts';

const host = '127.0.0.1';
const name = 'dure';

/** Returns the port of the node whose INFO this is. */
function portOf(info: unknown): number {
  return Number(/tcp_port:(\d+)/.exec(String(info))![1]);
}

describe('clients in Sentinel mode', () => {
  let cluster: TestCluster;
  let sentinels: { host: string; port: number }[];
  before(async () => {
    cluster = await TestCluster.start({ nodes: 4, flags: [...FREEZE_TIMEOUT_FLAGS, '--partitions', '128'] });
    sentinels = [0, 1, 2, 3].map((index) => ({ host, port: cluster.respPort(index) }));
  });
  after(() => cluster.close());

  function ioredis(test: TestContext, role: 'master' | 'slave' = 'master'): Redis {
    const client = new Redis({ sentinels, name, role }).on('error', () => {});
    test.after(() => client.disconnect());
    return client;
  }

  it('read from another node than the master if they ask for a replica', async (test) => {
    const [master, replica] = [ioredis(test), ioredis(test, 'slave')];
    await master.set('shared', 'v');
    assert.equal(await replica.get('shared'), 'v');
    assert.notEqual(portOf(await replica.info('server')), portOf(await master.info('server')));
  });

  it('move away from a frozen master, without any timeout of their own', async (test) => {
    const client = createSentinel({ name, sentinelRootNodes: sentinels }).on('error', () => {});
    await client.connect();
    test.after(() => client.destroy());
    const port = portOf(await client.info('server'));
    assert.notEqual(port, sentinels[0]!.port, 'the master is not the Sentinel');
    const { pid } = cluster.node(port - cluster.port);
    process.kill(pid, 'SIGSTOP');
    try {
      assert.notEqual(portOf(await client.info('server')), port);
      assert.equal(await client.get('shared'), 'v');
    } finally {
      process.kill(pid, 'SIGCONT');
    }
  });

  it('run every command once while their master is decommissioned', async (test) => {
    const client = ioredis(test);
    const port = portOf(await client.info('server'));
    let [count, isOver] = [0, false];
    const callers = Promise.all(
      Array.from({ length: 4 }, async (_, caller) => {
        while (!isOver) {
          if (caller === 0) await client.incr('count');
          else assert.equal((await client.multi().incr('count').get('shared').exec())![0]![0], null);
          count++;
        }
      }),
    );
    const leaving = `n${port - cluster.port + 1}`;
    const leave = run([...DURE, 'node', 'leave', leaving, '--data-dir', cluster.directory]);
    const mayHaveMoved = async () => portOf(await client.info('server')) !== port;
    try {
      await Promise.race([callers, leave.then(({ code, stderr }) => assert.equal(code, 0, stderr))]);
      await Promise.race([callers, until(mayHaveMoved, 'the client has moved')]);
    } finally {
      isOver = true;
    }
    await callers;
    assert.equal(Number(await client.get('count')), count);
  });
});
