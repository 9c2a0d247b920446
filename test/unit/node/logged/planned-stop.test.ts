/** A node that drains hands its leaderships over, so that its stop delays no client of another node. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { advanceUntil, freeze, replyOf } from '../../../support/pumped-faults.ts';
import { elect, leaderOf } from '../../../support/pumped-logs.ts';

function begin(nodes = 3) {
  const cluster = new PumpedCluster({ nodes });
  const key = cluster.keyOf('n1');
  cluster.advance(200, 50);
  elect(cluster, 'n1', key);
  return { cluster, key, groups: cluster.node('n1').groups };
}

describe('a leader that drains', () => {
  for (const nodes of [3, 5]) {
    it(`hands all its groups over within 100 ms, and each request runs once, on ${nodes} nodes`, () => {
      const { cluster, groups } = begin(nodes);
      const keys = Array.from({ length: 30 }, (_, at) => `counter ${at}`);
      cluster.node('n1').drain();
      assert.equal(groups.report.leadershipsToTransfer, groups.environment.leaderships);
      for (let round = 1; round <= 12; round++) {
        const calls = keys.map((key, at) =>
          cluster.update(cluster.ids[1 + (at % (nodes - 1))]!, key, 'incr'),
        );
        advanceUntil(cluster, () => calls.every(({ isDone }) => isDone), 50);
        for (const call of calls) assert.equal(replyOf(cluster, call), round);
        cluster.advance(10);
        if (round !== 10) continue;
        assert.deepEqual([groups.environment.leaderships, groups.report.leadershipsToTransfer], [0, 0]);
        cluster.kill('n1');
      }
      cluster.finish();
    });
  }

  it('hands over an idle group, and does not take it back', () => {
    const { cluster, groups } = begin(5);
    cluster.node('n1').drain();
    advanceUntil(cluster, () => groups.environment.leaderships === 0, 100);
    const elections = (): number =>
      Object.values(groups.environment.elections.counts).reduce((a, b) => a + b);
    const before = elections();
    cluster.advance(6000, 50);
    assert.equal(elections(), before);
  });

  it('answers its own requests in flight', () => {
    const { cluster, key } = begin();
    const calls = [1, 2, 3].map(() => cluster.update('n1', key, 'incr'));
    cluster.node('n1').drain();
    assert.deepEqual(
      calls.map((call) => replyOf(cluster, call)),
      [1, 2, 3],
    );
    cluster.finish();
  });

  for (const [frozen, other] of [
    ['n2', 'n3'],
    ['n3', 'n2'],
  ] as const) {
    it(`does not wait for ${frozen}, which is frozen and behind`, () => {
      const { cluster, key } = begin();
      freeze(cluster, frozen);
      replyOf(cluster, cluster.update(other, key, 'incr'));
      cluster.advance(30);
      cluster.node('n1').drain();
      advanceUntil(cluster, () => leaderOf(cluster, key) === other, 100);
      assert.equal(replyOf(cluster, cluster.update(other, key, 'incr')), 2);
    });
  }

  it('has nothing to wait for if all members drain', () => {
    const { cluster } = begin();
    for (const id of cluster.ids) cluster.node(id).drain();
    cluster.advance(200);
    assert.deepEqual(
      cluster.ids.map((id) => cluster.node(id).groups.report.leadershipsToTransfer),
      [0, 0, 0],
    );
  });
});
