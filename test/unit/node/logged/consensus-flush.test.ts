/** A flush is one step in the order of each log: no later request sees what it has deleted. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { policyFor } from '../../../../src/policy/policy.ts';
import { updatesWithEdit } from '../../../support/edit-hash.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { cutBetween, deliverOne, freeze, outcomeOf, replyOf } from '../../../support/pumped-faults.ts';
import { elect, replicaOf } from '../../../support/pumped-logs.ts';

const strict = { r: 2, w: 2, strict: true };

/** n1 leads a counter that stands at 5. */
function counter(nodes = 3) {
  const cluster = new PumpedCluster({ policy: strict, nodes });
  const key = cluster.keyOf('n1', 'n2', 'n3');
  cluster.advance(3000, 100);
  elect(cluster, 'n1', key);
  for (let i = 0; i < 5; i++) replyOf(cluster, cluster.update('n1', key, 'incr'));
  cluster.advance(20);
  return { cluster, key };
}

/** n2 flushes with n3, while n1 receives nothing and still considers itself the leader. */
function missedFlush() {
  const { cluster, key } = counter();
  cutBetween(cluster, 'n1', 'n2');
  const thaw = freeze(cluster, 'n1');
  assert.equal(outcomeOf(cluster, cluster.flush('n2')), 'ok');
  thaw();
  assert.equal(replicaOf(cluster, 'n1', key).log.role, 'leader');
  return { cluster, key };
}

/** A flush under a leaderless policy is no transaction, and pauses the groups. */
const withPauses = { policy: { ...policyFor('PC/EC', 3), leaderless: true } };

/** A flush of several groups from n4 has paused the counter's group, and its further frames wait. */
function pausedFlush() {
  const { cluster, key } = counter(4);
  const flush = cluster.flush('n4', withPauses);
  while (replicaOf(cluster, 'n1', key).state.pauses.size === 0) assert.ok(deliverOne(cluster));
  for (const id of ['n1', 'n2', 'n3']) cluster.hold('n4', id);
  return { cluster, key, flush };
}

describe('a leader that missed a flush', () => {
  for (const [name, operation, reply] of [
    ['counts from zero', 'incr', 1],
    ['does not return the deleted value', 'get', null],
  ] as const) {
    it(name, () => {
      const { cluster, key } = missedFlush();
      assert.equal(replyOf(cluster, cluster.update('n1', key, operation)), reply);
      cluster.finish();
    });
  }

  it('leaves no entry for the next leader to commit', () => {
    const { cluster, key } = missedFlush();
    cluster.hold('n1', 'n3');
    cluster.abandon(cluster.update('n1', key, 'incr'));
    cluster.pump();
    cluster.kill('n1');
    cluster.releaseAll();
    cluster.restart('n1');
    cluster.advance(3000, 100);
    assert.equal(replyOf(cluster, cluster.update('n1', key, 'incr')), 1);
    cluster.finish();
  });
});

describe('a write that arrives between the pause of a flush and its mark', () => {
  it('waits, and is executed after the flush', () => {
    const { cluster, key, flush } = pausedFlush();
    const count = cluster.update('n1', key, 'incr');
    cluster.advance(10, 5);
    assert.equal(count.isDone, false);
    cluster.releaseAll();
    assert.deepEqual([outcomeOf(cluster, flush), replyOf(cluster, count)], ['ok', 1]);
    assert.equal(cluster.mustRead('n3', key), '1');
    cluster.finish();
  });

  it('proceeds if the flush is too late, and the flush then has an unknown outcome', () => {
    const { cluster, key, flush } = pausedFlush();
    assert.equal(replyOf(cluster, cluster.update('n1', key, 'incr')), 6);
    cluster.releaseAll();
    assert.equal(outcomeOf(cluster, flush), 'unknown');
    cluster.finish();
  });

  it('does not also wait for a flush that begins meanwhile', () => {
    const { cluster, key, flush } = pausedFlush();
    const count = cluster.update('n1', key, 'incr');
    const next = cluster.flush('n2', withPauses);
    cluster.release('n4', 'n2');
    cluster.release('n4', 'n3');
    cluster.advance(20, 5);
    cluster.releaseAll();
    assert.deepEqual(
      [outcomeOf(cluster, flush), outcomeOf(cluster, next), replyOf(cluster, count)],
      ['ok', 'ok', 1],
    );
    assert.equal(cluster.mustRead('n3', key), undefined);
    cluster.finish();
  });

  it('succeeds if the node that runs the flush dies', () => {
    const { cluster, key, flush } = pausedFlush();
    const count = cluster.update('n1', key, 'incr');
    cluster.abandon(flush);
    cluster.kill('n4');
    assert.equal(replyOf(cluster, count), 6);
    cluster.finish();
  });
});

describe('a write after a flush', () => {
  it('is kept by a new leader whose clock is too slow to accept the flush mark at first', () => {
    const { cluster, key } = counter();
    cluster.machine('n1').clock.wallMs += 400;
    cluster.machine('n2').clock.wallMs -= 400;
    cluster.advance(2000, 50);
    cluster.flush('n1');
    cluster.pump();
    cluster.update('n1', key, 'get');
    cluster.pump();
    // n1 commits the write with n3, and dies before it announces the commit.
    cluster.hold('n1', 'n2');
    cluster.hold('n1', 'n3');
    const write = cluster.write('n1', key, '41');
    cluster.pump();
    cluster.deliver('n1', 'n3');
    cluster.pump();
    assert.deepEqual([write.isDone, write.error], [true, undefined]);
    cluster.kill('n1');
    cluster.releaseAll();
    cluster.advance(20, 5);
    const early = cluster.update('n2', key, 'get');
    assert.equal(replyOf(cluster, early), '41');
    cluster.advance(750, 10);
    const count = cluster.update('n2', key, 'incr');
    cluster.advance(100, 5);
    assert.deepEqual([count.error, count.reply], [undefined, 42]);
    cluster.finish();
  });
});

describe('a read of a collection at any step of a flush', () => {
  for (const [where, flusher, nodes] of [
    ['a replica', 'n1', 3],
    ['a non-replica', 'n4', 4],
  ] as const) {
    it(`never sees an earlier state than a previous read, when the flush runs at ${where}`, () => {
      const cluster = new PumpedCluster({ policy: strict, updates: updatesWithEdit, nodes });
      const key = cluster.keyOf('n1', 'n2', 'n3');
      cluster.advance(3000, 100);
      const sizeAt = (id: string): number | undefined => {
        const sizes: (number | undefined)[] = [];
        cluster.node(id).readCollection(key, {}, (_, found) => sizes.push(found?.size));
        while (sizes.length === 0) if (!deliverOne(cluster)) cluster.advance(5);
        return sizes[0];
      };
      for (let frames = 0, isOver = false; !isOver; frames++) {
        replyOf(cluster, cluster.update('n1', key, 'edit', [key, '+a', '+b']));
        const flush = cluster.flush(flusher);
        for (let left = frames; left > 0; left--) deliverOne(cluster);
        isOver = flush.isDone;
        assert.match(`${sizeAt(flusher)} ${sizeAt('n2')}`, /^(2 2|2 0|0 0)$/, `after ${frames} frames`);
        assert.deepEqual([outcomeOf(cluster, flush), sizeAt('n3')], ['ok', 0]);
      }
      cluster.finish();
    });
  }
});

describe('a flush under its own linearizable policy', () => {
  it('needs a majority, even if the policy has a smaller W', () => {
    const { cluster } = counter();
    cluster.isolate('n2');
    cluster.advance(5000, 100);
    const flush = cluster.flush('n2', { policy: { r: 3, w: 1, strict: true } });
    cluster.pump();
    assert.equal(flush.error?.outcome, 'fail');
    cluster.finish();
  });
});

describe('a member that loses its disk during a flush', () => {
  it('neither undoes the flush nor loses a later write', () => {
    const cluster = new PumpedCluster({ policy: { r: 1, w: 3, strict: true } }).settled(3000, 100);
    cluster.mustWrite('n1', 'count', '5');
    cluster.hold('n3', 'n2');
    const flush = cluster.flush('n2');
    cluster.pump();
    cluster.kill('n1');
    cluster.machine('n1').storage.entries.clear();
    cluster.restart('n1');
    cluster.advance(50, 5);
    cluster.releaseAll();
    cluster.advance(100, 5);
    assert.equal(outcomeOf(cluster, flush), 'ok');
    assert.equal(replyOf(cluster, cluster.update('n1', 'count', 'incr')), 1);
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, 'count'), '1');
    cluster.finish();
  });
});
