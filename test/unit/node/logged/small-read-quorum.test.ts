/** Under `R=1 W=3 STRICT`, a write whose outcome is unknown can be committed on only a majority. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PumpedCluster, textOf } from '../../../support/pumped-cluster.ts';
import { replyOf } from '../../../support/pumped-faults.ts';
import { elect, electedKey } from '../../../support/pumped-logs.ts';

/** Returns a cluster in which n1 and n3 have applied a counter's first increment, n1 is dead, and n2 is about to reach n3. */
function commitWithoutN2() {
  const cluster = new PumpedCluster({ policy: { r: 1, w: 3, strict: true } });
  const key = electedKey(cluster, 'n1', 'n2');
  const majority = { policy: { r: 2, w: 2, strict: true } };
  cluster.mustWrite('n1', `{${key}}other`, 'x');
  cluster.hold('n1', 'n2');
  cluster.update('n1', key, 'incr', []);
  cluster.advance(10);
  cluster.isolate('n2');
  cluster.mustWrite('n1', `{${key}}other`, 'y', majority);
  cluster.advance(100);
  assert.equal(cluster.mustRead('n3', key, majority), '1');
  cluster.kill('n1');
  cluster.heal('n2', 'n3');
  cluster.heal('n3', 'n2');
  assert.equal(cluster.stored('n2', key), undefined);
  return { cluster, key };
}

describe('a linearizable key with R=1 whose write reached only a majority', () => {
  it('is not reported absent by the other replica', () => {
    const { cluster, key } = commitWithoutN2();
    const read = cluster.read('n2', key);
    assert.equal(textOf(replyOf(cluster, read)), '1');
  });
});

describe('a linearizable key with R=1 on which all replicas agree', () => {
  it('is read in one round trip', () => {
    const cluster = new PumpedCluster({ policy: { r: 1, w: 3, strict: true } });
    elect(cluster, 'n2', 'k');
    cluster.mustWrite('n1', 'k', 'v');
    cluster.advance(500);
    const before = cluster.trace.length;
    assert.equal(cluster.mustRead('n1', 'k'), 'v');
    const sent = cluster.trace.slice(before).filter((line) => line.startsWith('n1>'));
    assert.deepEqual(sent, ['n1>n2 log']);
  });
});
