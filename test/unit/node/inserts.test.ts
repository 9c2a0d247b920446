/** The fast path that loads new keys bypasses the leader's records. It must not race updates of those keys. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PumpedCluster, textBody } from '../../support/pumped-cluster.ts';
import { cutBetween, deliverAll, holdAll, replyOf } from '../../support/pumped-faults.ts';

/** n1 leads the key's slot. */
function begin() {
  const cluster = new PumpedCluster({ durability: 'interval' });
  const key = cluster.keyOf('n1', 'n2');
  replyOf(cluster, cluster.update('n1', key, 'look'));
  /** Loads the value 10. Returns the outcomes, which are filled in as they arrive. */
  const insert = (keys: readonly string[], onDeclined?: (key: string) => void): string[] => {
    const outcomes: string[] = [];
    const rows = keys.map((one) => ({ key: one, body: textBody('10') }));
    cluster.node('n1').insert(rows, {}, (at, failure) => {
      assert.equal(outcomes[at], undefined);
      outcomes[at] = failure === 'declined' ? failure : (failure?.outcome ?? 'ok');
      if (failure === 'declined') onDeclined?.(keys[at]!);
    });
    return outcomes;
  };
  return { cluster, key, insert };
}

describe('loading a new key', () => {
  it('takes four messages', () => {
    const { cluster, key, insert } = begin();
    cluster.trace = [];
    const outcomes = insert([key]);
    cluster.pump();
    assert.deepEqual(outcomes, ['ok']);
    assert.deepEqual(cluster.trace.toSorted(), [
      'n1>n2 family',
      'n1>n3 write',
      'n2>n1 stored',
      'n3>n1 stored',
    ]);
    cluster.finish();
  });

  for (const hasDeclined of [false, true]) {
    it(`delays an update that arrives meanwhile${hasDeclined ? ', even if a declined key has started a batch' : ''}`, () => {
      const { cluster, key, insert } = begin();
      const existing = `{${key}}existing`;
      cluster.mustWrite('n1', existing, '0');
      // The conditional write to n2 is slow, while n1 and n3 would be a quorum for the update.
      cluster.hold('n1', 'n2');
      const outcomes = insert(hasDeclined ? [key, existing] : [key], (one) =>
        cluster.update('n1', one, 'incr'),
      );
      const update = cluster.update('n1', key, 'incr');
      cluster.pump();
      cluster.releaseAll();
      assert.deepEqual([replyOf(cluster, update), outcomes[0]], [11, 'ok']);
      assert.equal(cluster.mustRead('n3', key), '11');
      cluster.finish();
    });
  }

  it('is declined while an update of its slot is running', () => {
    const { cluster, key, insert } = begin();
    const update = cluster.update('n1', key, 'incr');
    assert.deepEqual(insert([key]), ['declined']);
    assert.equal(replyOf(cluster, update), 1);
    cluster.finish();
  });

  it('is declined if another leader has committed the key, and the followers have not applied it', () => {
    const { cluster, key, insert } = begin();
    cutBetween(cluster, 'n1', 'n2');
    replyOf(cluster, cluster.update('n2', key, 'look'));
    holdAll(cluster);
    const update = cluster.update('n2', key, 'incr');
    while (!update.isDone) {
      deliverAll(cluster, 'n2', 'n3');
      deliverAll(cluster, 'n3', 'n2');
    }
    assert.equal(cluster.stored('n3', key), undefined);
    const outcomes = insert([key]);
    deliverAll(cluster, 'n1', 'n3');
    deliverAll(cluster, 'n3', 'n1');
    assert.deepEqual(outcomes, ['declined']);
    cluster.finish();
    assert.equal(cluster.mustRead('n1', key), '1');
  });

  it('passes a silent replica by, with the same row', () => {
    const { cluster, key, insert } = begin();
    cluster.hold('n2', 'n1');
    const outcomes = insert([key]);
    cluster.pump();
    cluster.cut('n1', 'n2');
    cluster.pump();
    assert.deepEqual(outcomes, ['ok']);
    assert.deepEqual(cluster.stored('n3', key), cluster.stored('n2', key));
    cluster.finish();
  });

  it('has an unknown outcome if one replica is silent and the other holds the key', () => {
    const { cluster, key, insert } = begin();
    for (const id of ['n1', 'n2']) cluster.hold('n3', id);
    cluster.write('n3', key, 'x', { policy: { r: 1, w: 1, strict: false } });
    cluster.pump();
    for (const id of ['n1', 'n2']) cluster.drop('n3', id);
    cluster.releaseAll();
    cluster.hold('n2', 'n1');
    const outcomes = insert([key]);
    cluster.pump();
    cluster.cut('n1', 'n2');
    cluster.pump();
    assert.deepEqual(outcomes, ['unknown']);
    cluster.finish();
  });
});
