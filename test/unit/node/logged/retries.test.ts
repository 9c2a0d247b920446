/** Requests whose first attempt was committed, and whose reply was lost: what receipts keep, and for how long. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { RECEIPTS_KEPT_MS } from '../../../../src/node/logged/leader/leader.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';
import { advanceUntil, cutBetween, outcomeOf, replyOf } from '../../../support/pumped-faults.ts';
import { electedKey, replicaOf } from '../../../support/pumped-logs.ts';
import type { Call } from '../../../support/watched-calls.ts';

/** n1 leads the key's group, n2 and n3 follow, and n4 is not a replica. */
function begin(options: PumpedOptions = {}) {
  const cluster = new PumpedCluster({ nodes: 4, ...options });
  const key = electedKey(cluster, 'n1', 'n2', 'n3');
  const neighbour = `{${key}}neighbour`;
  replyOf(cluster, cluster.update('n4', neighbour, 'get'));

  /** Lets a request of n4 commit, and holds back its reply. */
  const unanswered = (request: Call<never>): Call<never> => {
    cluster.hold('n1', 'n4');
    cluster.pump();
    assert.equal(request.isDone, false);
    return request;
  };

  /** Returns the number of entries whose receipts a follower keeps. */
  const receipts = (): number => {
    cluster.advance(20);
    return [...replicaOf(cluster, 'n3', key).state.receipts.values()].flatMap((each) => [...each]).length;
  };
  return { cluster, key, unanswered, receipts };
}

describe('a retry of a committed request', () => {
  it('gets the first reply, although later entries have changed the key', () => {
    const { cluster, key, unanswered } = begin();
    const first = unanswered(cluster.update('n4', key, 'incr'));
    for (let i = 2; i <= 5; i++) assert.equal(replyOf(cluster, cluster.update('n2', key, 'incr')), i);
    cluster.kill('n1');
    assert.equal(replyOf(cluster, first), 1);
    assert.equal(cluster.mustRead('n2', key), '5');
    cluster.finish();
  });

  it('does not restore the value of a linearizable SET', () => {
    const { cluster, key, unanswered } = begin();
    const first = unanswered(cluster.write('n4', key, 'first'));
    assert.equal(cluster.mustRead('n2', key), 'first');
    cluster.mustWrite('n2', key, 'second');
    cluster.kill('n1');
    assert.equal(outcomeOf(cluster, first), 'ok');
    assert.equal(cluster.mustRead('n2', key), 'second');
    cluster.finish();
  });

  it('finds its receipt after all replicas have restarted', () => {
    const { cluster, key, unanswered } = begin();
    const first = unanswered(cluster.update('n4', key, 'incr'));
    cluster.advance(400, 50);
    for (const id of ['n3', 'n2', 'n1']) cluster.kill(id);
    cluster.releaseAll();
    for (const id of ['n3', 'n2', 'n1']) cluster.restart(id);
    assert.equal(replyOf(cluster, first), 1);
    assert.equal(cluster.mustRead('n2', key), '1');
    cluster.finish();
  });

  it('finds its receipt at the same leader, if only the connection broke', () => {
    const { cluster, key, unanswered } = begin();
    cutBetween(cluster, 'n4', 'n2', 'n3');
    const first = unanswered(cluster.update('n4', key, 'incr'));
    cluster.drop('n1', 'n4');
    cluster.cut('n4', 'n1');
    cluster.heal('n4', 'n1');
    cluster.releaseAll();
    assert.equal(replyOf(cluster, first), 1);
    assert.equal(cluster.mustRead('n2', key), '1');
    cluster.finish();
  });

  it('gets its reply if the disks were full at first, and the report of that was lost', () => {
    const { cluster, key, unanswered } = begin();
    cluster.disableDetours();
    const disks = ['n2', 'n3'].map((id) => cluster.machine(id).storage);
    for (const disk of disks) disk.writeError = new CodedError('storage-full', 'fail', 'full');
    const first = unanswered(cluster.update('n4', key, 'incr'));
    cluster.advance(100);
    const { log } = replicaOf(cluster, 'n1', key);
    assert.ok(log.commit < log.entries.last.index);
    for (const disk of disks) disk.writeError = undefined;
    advanceUntil(cluster, () => log.commit === log.entries.last.index);
    cluster.drop('n1', 'n4');
    cluster.cut('n4', 'n1');
    cluster.heal('n4', 'n1');
    cluster.releaseAll();
    assert.equal(replyOf(cluster, first), 1);
    assert.equal(cluster.mustRead('n2', key), '1');
    cluster.finish();
  });

  it('gets a reply that is as large as a value can be', () => {
    const pairBytesMax = 16 * 1024 * 1024;
    const { cluster, key, unanswered } = begin({ limits: { pairBytesMax } });
    const bytes = pairBytesMax - key.length;
    cluster.mustWrite('n1', key, 'x'.repeat(bytes));
    const take = unanswered(cluster.update('n4', key, 'take'));
    replyOf(cluster, cluster.update('n2', key, 'append', ['next']));
    cluster.kill('n1');
    assert.equal((replyOf(cluster, take) as string).length, bytes);
    assert.equal(cluster.mustRead('n2', key), 'next');
    cluster.finish();
  });

  it('is not executed again if its origin gives up before the reply', () => {
    const { cluster, key, unanswered } = begin({ limits: { silenceMaxMs: 10_000 } });
    cutBetween(cluster, 'n4', 'n2', 'n3');
    cluster.kill('n3');
    replyOf(cluster, cluster.update('n4', key, 'get'));
    const first = unanswered(cluster.update('n4', key, 'incr', [], { timeoutMs: 2000 }));
    // The retry arrives late, so the leader's deadline is later than the origin's.
    cluster.drop('n1', 'n4');
    cluster.cut('n4', 'n1');
    cluster.heal('n4', 'n1');
    cluster.releaseAll();
    cluster.pump();
    cluster.hold('n4', 'n1');
    cluster.advance(1800, 20);
    cluster.hold('n1', 'n4');
    cluster.release('n4', 'n1');
    cluster.pump();
    advanceUntil(cluster, () => first.isDone);
    assert.equal(first.error?.outcome, 'unknown');
    cluster.advance(1200, 20);
    cluster.finish();
    assert.equal(cluster.mustRead('n2', key), '1');
  });
});

describe('receipts', () => {
  it('do not accumulate', () => {
    const { cluster, key, receipts } = begin();
    for (let i = 0; i < 50; i++) replyOf(cluster, cluster.update('n4', key, 'incr'));
    assert.equal(receipts(), 1);
    cluster.finish();
  });

  for (const isBusy of [true, false]) {
    it(`of a dead origin outlast any retry, and then expire in ${isBusy ? 'a busy' : 'an idle'} group`, () => {
      const { cluster, key, unanswered, receipts } = begin();
      cluster.abandon(unanswered(cluster.update('n4', key, 'incr')));
      cluster.kill('n4');
      const advance = (ms: number): void => {
        for (let passed = 0; passed < ms; passed += 1000) {
          cluster.advance(1000, 250);
          if (isBusy) replyOf(cluster, cluster.update('n3', key, 'incr'));
        }
      };
      advance(RECEIPTS_KEPT_MS - 2000);
      assert.equal(receipts(), Number(isBusy) + 1);
      advance(8000);
      assert.equal(receipts(), Number(isBusy));
      cluster.finish();
    });
  }
});
