/** The cache of large collections is bounded, and an evicted collection is loaded again. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  CachedCollection,
  CollectionCache,
} from '../../../../src/node/execution/collections/collection-cache.ts';
import type { Collection } from '../../../../src/rows/collection.ts';
import { updatesWithEdit as updates } from '../../../support/edit-hash.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

function cachedCollection(rowKey: string, size: number, bytes: number): CachedCollection {
  const cached = new CachedCollection(rowKey, { indexBytes: 100 * size, bytes } as Collection, () => false);
  cached.waiting = undefined;
  return cached;
}

it('a step takes fewer changed parts if they are slow to index, but at least one', () => {
  const cached = cachedCollection('board', 1, 1);
  for (const element of 'abcdefghij') cached.changed.add(element);
  const taken = (msPerPart: number): string => {
    let [now, elements] = [0, ''];
    for (const element of cached.firstChanged(8, () => now)) {
      elements += element;
      now += msPerPart;
    }
    return elements;
  };
  assert.deepEqual([0, 2, 50].map(taken), ['abcdefgh', 'abc', 'a']);
});

it('another leader reads the parts again that the former one has left pending', () => {
  const cached = cachedCollection('board', 1, 1);
  const former = { pendingParts: () => ['board/a'], pendingRow: () => undefined };
  cached.setPending(former);
  cached.setPending(former);
  assert.deepEqual([...cached.changed], []);
  cached.setPending({ pendingParts: () => [], pendingRow: () => undefined });
  assert.deepEqual([...cached.changed], ['/a']);
});

describe('the collection cache', () => {
  it('keeps the 4,000 most recently used hashes of 10 KB beside a large leaderboard', () => {
    const cache = new CollectionCache();
    const board = cachedCollection('board', 1_000_000, 50_000_000);
    const often = cachedCollection('often', 10, 10_000);
    cache.set(board);
    const hashes = Array.from({ length: 20_000 }, (_, at) => cachedCollection(`hash ${at}`, 10, 10_000));
    for (const [at, hash] of hashes.entries()) {
      cache.set(hash);
      if (at % 1000 === 0) cache.set(often);
    }
    assert.deepEqual(
      hashes.filter((hash) => cache.has(hash)),
      hashes.slice(-3999),
    );
    assert.ok(cache.has(often));
    assert.deepEqual([...cache.slow], [board]);
  });

  it('gives large collections the memory that small ones do not use, and keeps a single oversized one', () => {
    const cache = new CollectionCache();
    const boards = [...'abcdeyz'].map((name) => cachedCollection(name, 1_000_000, 50_000_000));
    for (const board of boards) cache.set(board);
    assert.deepEqual([...cache.slow], boards.slice(1));
    assert.equal(cache.hasRoom, false);
    cache.set(cachedCollection('small', 10, 10_000));
    assert.deepEqual([...cache.slow], boards.slice(2));
    cache.delete('small');
    const largest = cachedCollection('f', 7_000_000, 250_000_000);
    cache.set(largest);
    assert.deepEqual([...cache.slow], [largest]);
    cache.delete('f');
    assert.ok(cache.isEmpty && cache.hasRoom);
  });

  it('does not evict a collection that a batch holds', () => {
    const cache = new CollectionCache();
    const [held, idle, last] = [...'abc'].map((name) => cachedCollection(name, 2_500_000, 50_000_000));
    held!.isHeld = true;
    for (const each of [held!, idle!, last!]) cache.set(each);
    assert.deepEqual([...cache.slow], [held, last]);
  });

  it('does not evict a collection that is being loaded', () => {
    const cache = new CollectionCache({ headBytes: 1, partBytes: 1, standbyBytes: 1000, cachedBytesMax: 1 });
    const [first, second] = [cachedCollection('first', 0, 0), cachedCollection('second', 0, 0)];
    first.waiting = [];
    cache.set(first);
    cache.set(second);
    assert.ok(cache.has(first));
    first.waiting = undefined;
    cache.set(second);
    assert.deepEqual([cache.has(first), cache.has(second)], [false, true]);
  });
});

const fields = Array.from({ length: 20 }, (_, at) => `f${String(at).padStart(2, '0')}`);

for (const strict of [false, true]) {
  it(`collections that do not fit in the cache together are evicted and reloaded${strict ? ', linearizable' : ''}`, (t) => {
    const parts = { headBytes: 150, partBytes: 200, standbyBytes: 100_000, cachedBytesMax: 300_000 };
    const cluster = new PumpedCluster({ updates, policy: { r: 2, w: 2, strict }, limits: { parts } });
    const keys = ['a', 'b', 'c'].map((name) => `{${cluster.keyOf('n1')}}${name}`);
    const change = (key: string, ...steps: string[]): unknown => {
      const call = cluster.update('n1', key, 'edit', [key, ...steps]);
      cluster.pump();
      assert.equal(call.error, undefined);
      return call.reply;
    };
    for (const key of keys) change(key, ...fields.map((one) => `+${one}`));
    const range = t.mock.method(cluster.machine('n1').storage, 'range');
    for (const name of ['x', 'y']) for (const key of keys.slice(0, 2)) change(key, `+${name}`);
    assert.equal(range.mock.callCount(), 2, 'two collections fit, and each is loaded once');
    for (const key of [keys[2]!, keys[0]!]) change(key, '+z');
    assert.equal(range.mock.callCount(), 4, 'the third collection evicted the first');
    const all = fields.join(' ');
    assert.deepEqual(
      keys.map((key) => change(key)),
      [`23 ${all} x y z`, `22 ${all} x y`, `21 ${all} z`],
    );
    cluster.finish();
  });
}
