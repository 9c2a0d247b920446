/** Redis 8 and Valkey 9 replicate from five nodes under load, while nodes are killed, join and leave. Neither needs a second snapshot. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { ConnectionError, type RespConnection } from '../../src/transfer/resp-connection.ts';
import type { NemesisNode } from '../nemesis/cluster.ts';
import { FaultFreeCluster } from '../nemesis/fault-free-cluster.ts';
import { decommission, topologyOf } from '../nemesis/members.ts';
import { EveryWrite, SHORT_TTL_MS } from '../support/every-write.ts';
import {
  type Contents,
  contentsOf,
  REPLICA_SERVERS,
  RedisReplica,
  SKIP_WITHOUT_REPLICAS,
} from '../support/redis-replica.ts';
import { seed } from '../support/seed.ts';
import { ask, connectTo } from '../support/transfer.ts';
import { delay, until } from '../support/wait.ts';

const changeMaxMs = 240_000;

it('replicas of five nodes end with equal data after kills, a join and a leave', {
  skip: SKIP_WITHOUT_REPLICAS,
}, async (t) => {
  const fixture = await FaultFreeCluster.open({ name: 'replicas', nodes: 5, spares: 1 });
  t.after(() => fixture.close());
  const { cluster } = fixture;
  const [n1, n2, n3, n4, n5] = cluster.nodes as [
    NemesisNode,
    NemesisNode,
    NemesisNode,
    NemesisNode,
    NemesisNode,
  ];
  const random = new Prng(seed);
  const load = new EveryWrite(random);
  const replicas = await Promise.all(REPLICA_SERVERS.map((name) => RedisReplica.start(name)));
  t.after(() => Promise.all(replicas.map((replica) => replica.end())));
  let master = n1;
  let pipelines = 0;

  async function at<T>(
    { respPort }: NemesisNode,
    act: (connection: RespConnection) => Promise<T>,
  ): Promise<T> {
    const connection = await connectTo(respPort);
    return act(connection).finally(() => connection.close());
  }

  /** Repeats requests that a leader change may fail. */
  async function retried<T>(act: (connection: RespConnection) => Promise<T>, node = master): Promise<T> {
    let outcome: PromiseSettledResult<T> | undefined;
    await until(
      async () => {
        [outcome] = await Promise.allSettled([at(node, act)]);
        return outcome.status === 'fulfilled';
      },
      () => String((outcome as PromiseRejectedResult).reason),
    );
    return (outcome as PromiseFulfilledResult<T>).value;
  }

  async function follow(node: NemesisNode): Promise<void> {
    master = node;
    await Promise.all(replicas.map((replica) => replica.follow(node.respPort)));
  }

  async function progress(): Promise<void> {
    const target = pipelines + 20;
    await until(() => pipelines >= target, 'more writes');
  }

  const steady = (members: number): Promise<void> =>
    until(
      async () =>
        (await Promise.all(cluster.nodes.map((node) => topologyOf(node)))).every(
          (topology) => topology?.phase === 'steady' && topology.members.length === members,
        ),
      `${members} members`,
      changeMaxMs,
    );

  /** Runs a fault while clients write through all nodes, and then compares the data. */
  async function underLoad(fault: () => Promise<void>): Promise<Contents> {
    load.nextGeneration();
    let isOver = false;
    const write = async (): Promise<void> => {
      while (!isOver) {
        try {
          await at(random.pick(cluster.nodes), (connection) => load.write(connection, random.between(1, 12)));
          pipelines++;
        } catch (error) {
          if (!(error instanceof ConnectionError)) throw error;
        }
        await delay(20);
      }
    };
    const act = async (): Promise<void> => {
      await progress();
      await fault();
      await progress();
    };
    await Promise.all([write(), write(), write(), act().finally(() => (isOver = true))]);
    await delay(2 * SHORT_TTL_MS);
    // A write whose outcome was unknown may commit late, so the data counts only if it has not changed during the wait.
    const expected = await retried(async (connection) => {
      const before = await contentsOf(connection);
      await Promise.all(replicas.map((replica) => replica.linked()));
      await ask(connection, 'DURE.WAITREPLICAS', 60_000);
      assert.deepEqual(await contentsOf(connection), before);
      return before;
    });
    for (const replica of replicas) await replica.assertHolds(expected, load.history);
    return expected;
  }

  await retried((connection) => ask(connection, 'DURE.CHANGES', 'ENABLE'));
  await underLoad(async () => {
    await follow(n1);
    await at(n2, (connection) => load.flush(connection));
    await at(n3, (connection) => load.changeFunctions(connection));
  });
  await underLoad(async () => {
    await cluster.kill(n1);
    await retried((connection) => load.flush(connection, 7).then(() => load.changeFunctions(connection)), n3);
    await follow(n2);
    await cluster.startNode(n1);
  });
  await underLoad(async () => {
    await cluster.kill(n4);
    await progress();
    await cluster.startNode(n4);
  });
  await underLoad(async () => {
    const n6 = await cluster.join([n3]);
    await steady(6);
    await cluster.kill(n2);
    await follow(n6);
    await cluster.startNode(n2);
  });
  const expected = await underLoad(async () => {
    await follow(n5);
    await decommission(cluster, n5, changeMaxMs);
    await follow(n1);
    await steady(5);
  });
  for (const replica of replicas) {
    await replica.expiredAreDeleted(expected);
    const { full, partial } = replica.syncs;
    t.diagnostic(
      `${replica.name}: ${full} full and ${partial} partial resynchronizations, ${expected.size} keys, ${pipelines} pipelines`,
    );
    assert.equal(full, 1);
    assert.ok(partial >= 4);
  }
  assert.deepEqual(cluster.crashes, []);
});
