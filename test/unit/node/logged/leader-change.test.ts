/** Strict writes whose group changes its leader while they are in flight still get a definite outcome. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../../src/policy/policy.ts';
import { MovingPartitionCluster } from '../../../support/moving-partition.ts';
import { PumpedCluster, textOf } from '../../../support/pumped-cluster.ts';
import { advanceUntil, cutBetween, outcomeOf } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';

const strict: Policy = { r: 2, w: 2, strict: true };

/** n1 leads. n4 cannot reach it, and so makes the other replicas elect another leader. */
function withUnreachableLeader(): { cluster: PumpedCluster; key: string } {
  const cluster = new PumpedCluster({ policy: strict, nodes: 4 });
  const key = cluster.keyOf('n1', 'n2', 'n3');
  cutBetween(cluster, 'n4', 'n1');
  cluster.advance(3000, 100);
  elect(cluster, 'n1', key);
  cluster.mustWrite('n1', key, '');
  cluster.advance(500, 50);
  return { cluster, key };
}

describe('a strict write in flight during a leader change', () => {
  it('is acknowledged if the new leader commits its entry and then overwrites it', () => {
    const { cluster, key } = withUnreachableLeader();
    // Its entry reaches n2, whose acknowledgement never arrives.
    cluster.hold('n2', 'n1');
    cluster.hold('n1', 'n3');
    const write = cluster.write('n1', key, 'first');
    cluster.advance(100, 10);
    const overwrite = cluster.write('n4', key, 'second');
    assert.deepEqual([outcomeOf(cluster, overwrite), write.isDone], ['ok', false]);
    cluster.cut('n1', 'n2');
    cluster.releaseAll();
    cluster.advance(300, 10);
    assert.equal(write.isDone, true);
    assert.equal(write.error, undefined);
    cluster.healAll();
    cluster.advance(3000, 100);
    assert.equal(cluster.mustRead('n3', key), 'second');
    cluster.finish();
  });

  it('is executed again by the new leader if that lacks its entry', () => {
    const { cluster, key } = withUnreachableLeader();
    cluster.hold('n1', 'n2');
    cluster.hold('n1', 'n3');
    const count = cluster.update('n1', key, 'append', ['a']);
    cluster.advance(100, 10);
    const other = cluster.update('n4', key, 'append', ['b']);
    assert.deepEqual([outcomeOf(cluster, other), count.isDone], ['ok', false]);
    cluster.releaseAll();
    cluster.advance(300, 10);
    assert.deepEqual([count.isDone, count.error], [true, undefined]);
    cluster.healAll();
    cluster.advance(3000, 100);
    assert.equal(cluster.mustRead('n3', key), 'ba');
    cluster.finish();
  });
});

describe('a strict write', () => {
  it('at a node that cannot reach the leader completes, however busy that leader is', () => {
    const { cluster, key } = withUnreachableLeader();
    cluster.mustWrite('n1', key, '0');
    // n4 suspects n1 after half of `silenceMaxMs`.
    const write = cluster.write('n4', key, 'through n3');
    const busy = Array.from({ length: 60 }, (_, i) => {
      const one = cluster.write('n1', key, String(i));
      cluster.advance(10);
      return one;
    });
    assert.deepEqual([write.isDone, write.error], [true, undefined]);
    for (const one of busy) assert.equal(outcomeOf(cluster, one), 'ok');
    cluster.healAll();
    cluster.advance(3000, 100);
    cluster.finish();
  });

  it('reaches a new replica that learns of its epoch late', () => {
    const cluster = new MovingPartitionCluster(1, { policy: { r: 1, w: 3, strict: true } });
    cluster.mustWrite('n1', 'key', 'old');
    cluster.learn(2, 'n1', 'n2', 'n3');
    const write = cluster.write('n1', 'key', 'new');
    cluster.pump();
    cluster.learn(2, 'n4');
    cluster.advance(20);
    assert.deepEqual([write.isDone, write.error], [true, undefined]);
    advanceUntil(cluster, () => textOf(cluster.stored('n4', 'key')) === 'new', 500);
    cluster.advance(5000, 100);
    cluster.finish();
  });
});
