/** A node keeps only so many large collections in mind, and one that it let go is read anew. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CachedCollection, CollectionCache } from '../../../src/node/collections/collection-cache.ts';
import type { Collection } from '../../../src/rows/collection.ts';
import { updatesWithEdit as updates } from '../../support/edit-hash.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';

function keptOf(rowKey: string, size: number, bytes: number): CachedCollection {
  const kept = new CachedCollection(rowKey, { indexBytes: 100 * size, bytes } as Collection, 0);
  kept.waiting = undefined;
  return kept;
}

it('a step takes fewer changed parts if they are slow to index, but at least one', () => {
  const cached = keptOf('board', 1, 1);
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

describe('the table of collections', () => {
  it('keeps the 4,000 hashes of 10 KB that were used last, and a board beside them', () => {
    const table = new CollectionCache();
    const board = keptOf('board', 1_000_000, 50_000_000);
    const often = keptOf('often', 10, 10_000);
    table.set(board);
    const hashes = Array.from({ length: 20_000 }, (_, at) => keptOf(`hash ${at}`, 10, 10_000));
    for (const [at, hash] of hashes.entries()) {
      table.set(hash);
      if (at % 1000 === 0) table.set(often);
    }
    assert.deepEqual(
      hashes.filter((hash) => table.has(hash)),
      hashes.slice(-3999),
    );
    assert.ok(table.has(often));
    assert.deepEqual([...table.slow], [board]);
  });

  it('gives the largest the memory that small ones do not use, and keeps one that has more by itself', () => {
    const table = new CollectionCache();
    const boards = [...'abcdeyz'].map((name) => keptOf(name, 1_000_000, 50_000_000));
    for (const board of boards) table.set(board);
    assert.deepEqual([...table.slow], boards.slice(1));
    assert.equal(table.hasRoom, false);
    table.set(keptOf('small', 10, 10_000));
    assert.deepEqual([...table.slow], boards.slice(2));
    table.delete('small');
    const largest = keptOf('f', 7_000_000, 250_000_000);
    table.set(largest);
    assert.deepEqual([...table.slow], [largest]);
    table.delete('f');
    assert.ok(table.isEmpty && table.hasRoom);
  });

  it('evicts another instead of one that a batch holds', () => {
    const table = new CollectionCache();
    const [held, idle, last] = [...'abc'].map((name) => keptOf(name, 2_500_000, 50_000_000));
    held!.isHeld = true;
    for (const each of [held!, idle!, last!]) table.set(each);
    assert.deepEqual([...table.slow], [held, last]);
  });

  it('does not let go of one that is being read', () => {
    const table = new CollectionCache({ headBytes: 1, partBytes: 1, standbyBytes: 1000, cachedBytesMax: 1 });
    const [first, second] = [keptOf('first', 0, 0), keptOf('second', 0, 0)];
    first.waiting = [];
    table.set(first);
    table.set(second);
    assert.ok(table.has(first));
    first.waiting = undefined;
    table.set(second);
    assert.deepEqual([table.has(first), table.has(second)], [false, true]);
  });
});

const fields = Array.from({ length: 20 }, (_, at) => `f${String(at).padStart(2, '0')}`);

for (const strict of [false, true]) {
  it(`collections that do not fit in mind together are read in turn${strict ? ', linearizable' : ''}`, (t) => {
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
    assert.equal(range.mock.callCount(), 2, 'two fit, and are read once');
    for (const key of [keys[2]!, keys[0]!]) change(key, '+z');
    assert.equal(range.mock.callCount(), 4, 'the third took the place of the first');
    const all = fields.join(' ');
    assert.deepEqual(
      keys.map((key) => change(key)),
      [`23 ${all} x y z`, `22 ${all} x y`, `21 ${all} z`],
    );
    cluster.finish();
  });
}
