/** The first table approximates unequal weights. A new cluster corrects it by itself, and an upgraded one only on request. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isProportional } from '../../../../src/ring/placement.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';

const weighted = { nodes: 4, weights: [1, 1, 1, 0.5] };

const epochsOf = (cluster: PumpedCluster): number[] =>
  cluster.ids.map((id) => cluster.node(id).topology.epoch);

function awaitProportion(cluster: PumpedCluster): void {
  const isDone = (id: string): boolean => {
    const { phase, read } = cluster.node(id).topology;
    return phase === 'steady' && isProportional(read);
  };
  advanceUntil(cluster, () => cluster.ids.every(isDone), 20_000);
}

test('a new cluster with unequal weights rebalances once, and keeps the writes that it took meanwhile', () => {
  const cluster = new PumpedCluster(weighted);
  assert.equal(isProportional(cluster.table), false);
  const keys = Array.from({ length: 40 }, (_, at) => `key ${at}`);
  for (const key of keys) cluster.mustWrite('n1', key, key);
  awaitProportion(cluster);
  cluster.advance(3000, 50);
  assert.deepEqual(epochsOf(cluster), [4, 4, 4, 4]);
  for (const key of keys) assert.equal(cluster.mustRead('n4', key), key);
});

test('a new cluster with equal weights stays in its first epoch', () => {
  const cluster = new PumpedCluster({ nodes: 4 }).settled(3000, 50);
  assert.deepEqual(epochsOf(cluster), [1, 1, 1, 1]);
});

test('an upgraded cluster keeps its table until the operator asks', () => {
  const cluster = new PumpedCluster({ ...weighted, awaitedMembers: ['n4'] }).settled(3000, 50);
  cluster.restart('n4');
  cluster.advance(8000, 50);
  assert.equal(cluster.node('n1').cluster.hasState, true);
  assert.deepEqual(epochsOf(cluster), [1, 1, 1, 1]);
  cluster.node('n1').changeTopology({ kind: 'rebalance' }, (error) => assert.equal(error, undefined));
  awaitProportion(cluster);
});
