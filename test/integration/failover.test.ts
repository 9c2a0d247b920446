/**
 * Counters, locks and queues through a graceful restart, a kill, a freeze and a join: every command runs exactly once,
 * and no client of a surviving node gets an error. The victim is always the leader.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { NemesisNode } from '../nemesis/cluster.ts';
import { FaultFreeCluster } from '../nemesis/fault-free-cluster.ts';
import { ExactLoad } from '../support/exact-load.ts';
import { leaderOf } from '../support/leader.ts';
import { untilConnected, untilUnreachable } from '../support/reachability.ts';
import { steadyTopology } from '../support/topology-polling.ts';

describe('counters, locks and queues', () => {
  let fixture: FaultFreeCluster;
  let victim: NemesisNode;
  const load = new ExactLoad([
    ...['{a}', '{b}', '{c}', 'available:{a}', 'available:{b}'].map((prefix) => ({ database: 0, prefix })),
    { database: 1, prefix: '' },
  ]);
  const httpPorts = (except?: NemesisNode): number[] =>
    fixture.cluster.nodes.filter((node) => node !== except).map(({ httpPort }) => httpPort);

  before(async () => {
    // A busy machine may stall a node for a second, which would be a second fault.
    const limits = { requestTimeoutMs: '10s', silenceMaxMs: '3s' };
    const settings = { partitions: 64, limits, policies: [{ prefix: 'available:', policy: 'PA/EC' }] };
    fixture = await FaultFreeCluster.open({ name: 'failover', nodes: 3, spares: 1, settings });
    await untilConnected(httpPorts());
    for (const port of fixture.ports) load.attach(port);
    await load.progress();
  });

  after(async () => {
    await load.detachAll();
    await fixture?.close();
  });

  /** Runs a fault and its recovery while the clients of the other nodes continue. */
  async function survive(fault: () => unknown, recover: () => unknown): Promise<void> {
    victim = fixture.cluster.nodes[await leaderOf(fixture.cluster.nodes)]!;
    await load.detach(victim.respPort);
    await fault();
    try {
      await untilUnreachable(httpPorts(victim), victim.name);
      await load.progress();
    } finally {
      await recover();
    }
    await untilConnected(httpPorts());
    load.attach(victim.respPort);
    await load.progress();
  }

  it('get no error through a graceful restart', () =>
    survive(
      async () => assert.equal(await fixture.cluster.stop(victim), 0),
      () => fixture.cluster.startNode(victim),
    ));

  it('get no error through a kill', () =>
    survive(
      () => fixture.cluster.kill(victim),
      () => fixture.cluster.startNode(victim),
    ));

  it('get no error through a freeze', () =>
    survive(
      () => fixture.cluster.freeze(victim),
      () => fixture.cluster.thaw(victim),
    ));

  it('get no error through a join', async () => {
    const joined = await fixture.cluster.join();
    await steadyTopology(httpPorts(), ['n1', 'n2', 'n3', 'n4']);
    load.attach(joined.respPort);
    await load.progress();
  });

  it('have lost no command, and run none twice', async (test) => {
    await load.detachAll();
    test.diagnostic(await load.verify(fixture.ports[0]!));
    assert.deepEqual(fixture.cluster.crashes, []);
  });
});
