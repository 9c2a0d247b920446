/**
 * A connection keeps the progress of its last write for WAIT. If that referred to the other requests of its batch, an
 * idle connection would retain their connections, their last batches in turn, and so on without bound.
 * Nor may it retain the index of a large collection, which the cache no longer counts once it is evicted.
 */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { REQUEST_DEFAULTS, type WriteProgress } from '../../../../src/node/api/api.ts';
import { CollectionCache } from '../../../../src/node/execution/collections/collection-cache.ts';
import { updatesWithEdit } from '../../../support/edit-hash.ts';
import { PumpedCluster, updatesForTests } from '../../../support/pumped-cluster.ts';
import { until } from '../../../support/wait.ts';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

/** Increments a key for a client, which only the request's callback refers to. */
function increment(cluster: PumpedCluster, key: string, replies: unknown[]): WeakRef<object> {
  const client = { replies };
  cluster.node('n1').update(key, 'incr', [], REQUEST_DEFAULTS, (_, reply) => client.replies.push(reply));
  return new WeakRef(client);
}

for (const policy of ['PA/EC', 'PC/EC', 'PA/EL'] as const) {
  it(`the progress of an update retains no other client of its batch under ${policy}`, async () => {
    const cluster = new PumpedCluster({ policy, updates: updatesForTests });
    const key = cluster.keyOf('n1');
    cluster.update('n1', key, 'incr');
    cluster.advance(100);

    let kept: WriteProgress | undefined;
    cluster.node('n1').update(key, 'incr', [], REQUEST_DEFAULTS, (_, __, progress) => {
      kept = progress;
    });
    const replies: unknown[] = [];
    const other = increment(cluster, key, replies);
    cluster.advance(100);
    assert.deepEqual(replies, [3]);

    // A WeakRef keeps its target until the current job ends.
    await setImmediate();
    collectGarbage();
    assert.equal(other.deref(), undefined);
    kept!.expedite?.();
    cluster.pump();
    assert.equal(kept!.acknowledgements, 3);
  });
}

for (const policy of ['PA/EC', 'PC/EC', 'PA/EL'] as const) {
  it(`neither a coordinator nor a standby retains an evicted index under ${policy}`, async (test) => {
    const caches = new Set<CollectionCache>();
    const indexes: WeakRef<object>[] = [];
    // A mock would record the arguments, and so retain them.
    const { set } = CollectionCache.prototype;
    test.after(() => Object.assign(CollectionCache.prototype, { set }));
    CollectionCache.prototype.set = function (cached) {
      caches.add(this);
      indexes.push(new WeakRef(cached.collection));
      set.call(this, cached);
    };
    const parts = { headBytes: 150, partBytes: 200, standbyBytes: 1000 };
    const cluster = new PumpedCluster({ policy, updates: updatesWithEdit, limits: { parts } });
    const key = cluster.keyOf('n1');
    cluster.update('n1', key, 'edit', [key, ...Array.from({ length: 200 }, (_, at) => `+${at}`)]);
    cluster.advance(100);
    let kept: WriteProgress | undefined;
    cluster
      .node('n1')
      .update(key, 'edit', [key, '+new'].map(bytesOf), REQUEST_DEFAULTS, (_, __, progress) => {
        kept = progress;
      });
    cluster.advance(2000);
    assert.equal(caches.size, 2);
    for (const cache of caches) cache.clear();

    // The optimizing compiler may hold an object while it works.
    await until(async () => {
      await setImmediate();
      collectGarbage();
      return indexes.every((index) => index.deref() === undefined);
    }, 'the indexes are collected');
    kept!.expedite?.();
    cluster.pump();
    assert.equal(kept!.acknowledgements, 3);
  });
}
