/** If a replica loses rows during an anti-entropy session, its peer must not infer that they were deleted. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Storage } from '../../../../src/ports/storage.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { updatesWithEdit } from '../../../support/edit-hash.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { deliverOne, holdAll, replyOf } from '../../../support/pumped-faults.ts';
import { acceptLoss } from '../../../support/pumped-loss.ts';

const limits = { horizonMarginMs: 2000, horizonIntervalMs: 1000, repairIntervalMs: 1000 };
const [first, second] = ['{t}first', '{t}second'];

/** Two replicas that hold two hashes behind their horizons. */
function settled(): PumpedCluster {
  const cluster = new PumpedCluster({ nodes: 2, partitionCount: 2, limits, updates: updatesWithEdit });
  for (const key of [first, second])
    replyOf(cluster, cluster.update('n1', key, 'edit', [key, '+field=value']));
  cluster.advance(6000, 100);
  return cluster;
}

function lose(cluster: PumpedCluster, id: string, key: string): void {
  const { storage } = cluster.machine(id);
  storage.entries.delete(rowKeyOf(key));
  storage.loss = `${key} is damaged`;
  (storage as Storage).onReopened!();
}

describe('a replica that loses a row while its peer rebuilds from it', () => {
  for (const [rebuilding, source] of [
    ['n1', 'n2'],
    ['n2', 'n1'],
  ] as const) {
    it(`gets the row back, at whichever step of the rebuild of ${rebuilding} it is lost`, () => {
      for (let steps = 0; steps < 30; steps++) {
        const cluster = settled();
        const rows = [first, second].map((key) => cluster.stored('n1', key)!.slice());
        holdAll(cluster);
        lose(cluster, rebuilding, first);
        for (let left = steps; left > 0; left--) if (!deliverOne(cluster)) cluster.advance(20, 20);
        lose(cluster, source, second);
        cluster.releaseAll();
        cluster.advance(1000, 100);
        // Both have lost data, unless the first rebuild had ended.
        if (cluster.node('n1').status().lostMajority !== undefined) acceptLoss(cluster, 'n1');
        cluster.advance(3000, 100);
        for (const id of cluster.ids) {
          const stored = [first, second].map((key) => cluster.stored(id, key)?.slice());
          assert.deepEqual(stored, rows, `${id}, with the second loss after ${steps} steps`);
        }
      }
    });
  }
});
