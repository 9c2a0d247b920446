/** A record in doubt in a cluster with a member on protocol 6, where its requests cannot be retried. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PumpedCluster } from '../../support/pumped-cluster.ts';
import { cutBetween, outcomeOf, replyOf } from '../../support/pumped-faults.ts';

/**
 * Leaves n1's increment of a counter at 1 in doubt: n3 takes the slot over for an increment of its own.
 * @param isAccepted whether n2 accepts n1's record before that
 */
function interrupted(isAccepted: boolean, isSameKey: boolean) {
  const cluster = new PumpedCluster({ policy: 'PC/EC', nodes: 4 });
  const key = cluster.keyOf('n1', 'n2', 'n3');
  cluster.versions.set('n2', 6);
  cluster.kill('n2');
  cluster.restart('n2');
  // n4 reaches only n3, and so asks it to lead.
  cutBetween(cluster, 'n4', 'n1', 'n2');
  cluster.advance(3000, 100);
  assert.equal(replyOf(cluster, cluster.update('n1', key, 'incr')), 1);
  cluster.advance(500, 50);
  cluster.hold('n1', 'n3');
  if (isAccepted) cluster.hold('n2', 'n1');
  else cluster.hold('n1', 'n2');
  const call = cluster.update('n1', key, 'incr');
  cluster.advance(100, 10);
  replyOf(cluster, cluster.update('n4', isSameKey ? key : `{${key}}other`, 'incr'));
  assert.equal(call.isDone, false);
  if (isAccepted) cluster.cut('n1', 'n2');
  cluster.releaseAll();
  const outcome = outcomeOf(cluster, call);
  cluster.healAll();
  cluster.advance(3000, 100);
  const value = cluster.mustRead('n3', key);
  cluster.finish();
  return { outcome, reply: call.reply, value };
}

describe('an update whose leader is outbid while a member speaks protocol 6', () => {
  it('is acknowledged if the next leader committed it', () => {
    assert.deepEqual(interrupted(true, false), { outcome: 'ok', reply: 2, value: '2' });
  });

  it('runs again if the next leader did not find it', () => {
    assert.deepEqual(interrupted(false, false), { outcome: 'ok', reply: 2, value: '2' });
  });

  for (const isAccepted of [true, false]) {
    it(`has an unknown outcome if its key has changed since, ${isAccepted ? 'with' : 'without'} it`, () => {
      const { outcome, value } = interrupted(isAccepted, true);
      assert.deepEqual([outcome, value], ['unknown', isAccepted ? '3' : '2']);
    });
  }
});
