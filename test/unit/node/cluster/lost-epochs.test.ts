/**
 * A bootstrap node loses its disk, and with it the later epochs. It detects the loss before it learns those epochs
 * again.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pumpedMember } from '../../../support/pumped-cluster.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

test('the disk check also waits for a member that joined in the lost epochs', () => {
  const cluster = new TopologyCluster({ nodes: 3 });
  cluster.add('n4', cluster.mustBegin('n1', { kind: 'join', member: pumpedMember('n4') }));
  for (let round = 0; cluster.epochs().some((epoch) => epoch < 5); round++) {
    assert.ok(round < 400, 'the change ends');
    cluster.advance(40, 20);
  }
  cluster.checksEpochGap = false;
  cluster.disableDetours();
  cluster.kill('n1');
  cluster.machine('n1').storage.entries.clear();
  cluster.cut('n4', 'n1');
  cluster.cut('n1', 'n4');
  cluster.restart('n1');
  cluster.advance(500, 20);
  const node = cluster.node('n1');
  assert.ok(node.topology.has('n4'));
  assert.deepEqual([node.status().past?.state, node.status().past?.unheard], ['lost', 1]);
  cluster.healAll();
  cluster.advance(10_000, 20);
  assert.deepEqual([node.status().past?.state, node.status().past?.unheard], ['sure', 0]);
  cluster.finish();
});
