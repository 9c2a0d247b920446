/** A peer's connection can break and lose replies while the coordinator's own connection to it stays up. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ScanPage } from '../../../../src/node/api/api.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { elect } from '../../../support/pumped-logs.ts';

/** Returns a cluster with one key, in which the frames from n2 to n1 wait. */
function clusterWithKey(isThirdDown = true, leader = 'n1') {
  const cluster = new PumpedCluster();
  const key = cluster.keyOf('n2');
  elect(cluster, leader, key);
  cluster.mustWrite('n1', key, 'value');
  if (isThirdDown) cluster.kill('n3');
  cluster.advance(20);
  cluster.hold('n2', 'n1');
  return { cluster, key };
}

/** Loses the replies of n2, and lets a later frame reveal the gap. No time passes. */
function loseReplies(cluster: PumpedCluster) {
  cluster.pump();
  cluster.dropWithGap('n2', 'n1');
  cluster.release('n2', 'n1');
  cluster.mustWrite('n2', 'absent', undefined);
}

describe('after a lost reply', () => {
  it('a scan repeats its request', () => {
    const { cluster, key } = clusterWithKey();
    const scan = cluster.scan('n1', 0, 100);
    loseReplies(cluster);
    assert.deepEqual([scan.isDone, scan.error], [true, undefined]);
    assert.deepEqual(
      (scan.value as ScanPage).entries.map((entry) => entry.key),
      [key],
    );
    cluster.finish();
  });

  it('a count repeats its request', () => {
    const { cluster } = clusterWithKey();
    const count = cluster.count('n1');
    loseReplies(cluster);
    assert.deepEqual([count.isDone, count.error, count.value], [true, undefined, 1]);
    cluster.finish();
  });

  for (const [description, isThirdDown] of [
    ['requests the clock', true],
    ['sends its mark', false],
  ] as const) {
    it(`a flush ${description} again`, () => {
      const { cluster, key } = clusterWithKey(isThirdDown);
      const flush = cluster.flush('n1');
      loseReplies(cluster);
      assert.deepEqual([flush.isDone, flush.error], [true, undefined]);
      assert.equal(cluster.mustRead('n2', key), undefined);
      cluster.finish();
    });
  }

  for (const [description, leader] of [
    ['its result', 'n2'],
    ['the acknowledgement of its entry', 'n1'],
  ] as const) {
    it(`an update gets ${description} again, and runs once`, () => {
      const { cluster } = clusterWithKey(leader === 'n1', leader);
      const count = cluster.update('n1', 'count', 'incr');
      loseReplies(cluster);
      assert.deepEqual([count.isDone, count.error, count.reply], [true, undefined, 1]);
      assert.equal(cluster.mustRead('n2', 'count'), '1');
      cluster.finish();
    });
  }
});
