/** An image that is too recent for the disk check to notice loses no acknowledged write, as long as the other replicas are up. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { imageOf, replaceDisk } from '../../../support/cluster-state.ts';
import { PumpedCluster, textOf } from '../../../support/pumped-cluster.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';

for (const [role, restored] of [
  ['the leader', 'n1'],
  ['the follower that acknowledged it', 'n2'],
] as const) {
  test(`the last write survives an image of ${role}`, () => {
    for (const downMs of [0, 3000]) {
      const cluster = new PumpedCluster().settled(3000, 50);
      elect(cluster, 'n1', 'key');
      cluster.mustWrite('n1', 'key', 'old');
      cluster.advance(500);
      const image = imageOf(cluster, restored);
      for (const id of ['n1', 'n2']) cluster.hold(id, 'n3');
      cluster.mustWrite('n1', 'key', 'new');
      cluster.kill(restored);
      cluster.drop('n1', 'n3');
      cluster.releaseAll();
      cluster.advance(downMs, 50);
      replaceDisk(cluster, restored, image);
      cluster.restart(restored);
      for (let round = 0; round < 10; round++) {
        for (const id of cluster.ids) {
          const read = cluster.read(id, 'key');
          advanceUntil(cluster, () => read.isDone);
          if (read.error === undefined || round > 0)
            assert.equal(textOf(read.value), 'new', `${id}, round ${round}`);
        }
        cluster.advance(300, 20);
      }
    }
  });
}
