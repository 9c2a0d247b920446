/**
 * One of two live replicas lacks a row that is behind the fence. A strict read repairs it, citing the horizon of the
 * replica that holds it, and succeeds. Under the mutant `read-repair-row-fenced` it fails.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';

/** The horizons of three replicas have passed the row `k`. Then n2 lacks it, and n3 is isolated. */
function clusterBehindFence(options: PumpedOptions = {}): PumpedCluster {
  const cluster = new PumpedCluster({
    policy: STRICT_QUORUMS,
    partitionCount: 4,
    limits: { horizonIntervalMs: 50, horizonMarginMs: 100, repairIntervalMs: 3_600_000, hintBytesMax: 1 },
    ...options,
  });
  cluster.mustWrite('n1', 'k', 'v');
  cluster.advance(4000);
  cluster.machine('n2').storage.entries.delete(rowKeyOf('k'));
  cluster.isolate('n3');
  cluster.pump();
  return cluster;
}

describe('a row behind the fence that a replica lacks', () => {
  for (const reader of ['n1', 'n2']) {
    test(`is repaired by a strict read at ${reader}`, () => {
      const cluster = clusterBehindFence();
      assert.equal(cluster.mustRead(reader, 'k'), 'v');
      assert.ok(cluster.stored('n2', 'k'), 'the read wrote it back');
      cluster.finish();
    });

    test(`fails a strict read at ${reader} under mutant read-repair-row-fenced`, async () => {
      const cluster = clusterBehindFence(await nodesWithMutant('read-repair-row-fenced'));
      const read = cluster.read(reader, 'k');
      cluster.pump();
      assert.deepEqual([read.error !== undefined, cluster.stored('n2', 'k')], [true, undefined]);
      cluster.finish();
    });
  }
});
