/** Nodes that learn of later epochs while they are starting. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

/** Returns a cluster of four in which n4 was killed and then removed. */
function withoutLast(): TopologyCluster {
  const cluster = new TopologyCluster({ nodes: 4 });
  cluster.kill('n4');
  cluster.advance(3000, 20);
  cluster.mustBegin('n1', { kind: 'remove', ids: ['n4'] });
  cluster.until(() => cluster.node('n1').topology.epoch === 4, 'n4 is removed');
  cluster.allowGaps();
  return cluster;
}

describe('a starting node', () => {
  for (const afterMs of [0, 500, 900]) {
    it(`fails with an explanation if it learns after ${afterMs} ms that it is not a member`, () => {
      const cluster = withoutLast();
      cluster.restart('n4');
      const { node, started } = cluster.machine('n4');
      cluster.advance(afterMs, 20);
      assert.equal(started!.isDone, false, 'it waits for its former peers, which ignore it');
      node.learnTopology(cluster.node('n1').topology);
      cluster.advance(20);
      assert.deepEqual([started!.isDone, started!.error?.code], [true, 'unavailable']);
      assert.match(started!.error!.message, /no longer a cluster member/);
      assert.equal(cluster.write('n4', 'key', 'value').error?.code, 'unavailable');
      // The node stays unavailable after its other startup waits have timed out.
      cluster.advance(4000, 20);
      assert.equal(cluster.write('n4', 'key', 'value').error?.code, 'unavailable');
      cluster.mustWrite('n1', 'key', 'value');
      cluster.remove('n4');
      cluster.finish();
    });
  }

  it('completes its start if it learns a later epoch in which it is a member', () => {
    const cluster = new TopologyCluster({ nodes: 4 });
    cluster.kill('n4');
    cluster.advance(3000, 20);
    cluster.mustBegin('n1', { kind: 'weight', id: 'n1', weight: 2 });
    cluster.restart('n4');
    cluster.node('n4').learnTopology(cluster.node('n1').topology);
    cluster.until(() => cluster.machine('n4').started!.isDone, 'n4 is started');
    assert.equal(cluster.machine('n4').started!.error, undefined);
    assert.equal(cluster.untilSteady().member('n1')!.weight, 2);
    cluster.finish();
  });
});
