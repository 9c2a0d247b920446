/** The cache of part values, and the order for scans that an index builds while it changes. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { runToEnd } from '../../src/base/steps.ts';
import { Collection } from '../../src/rows/collection.ts';
import { EntryIndex, PLAIN_ORDERS } from '../../src/rows/entry-index.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { KIND_HASH } from '../../src/rows/names.ts';
import { type Entry, Part } from '../../src/rows/part.ts';
import { PartCache } from '../../src/rows/part-cache.ts';
import { PART_LIMITS } from '../../src/rows/parts.ts';
import type { Row } from '../../src/rows/row.ts';
import { versionsOfRow } from '../../src/rows/siblings.ts';
import { ALL_VISIBLE } from '../../src/rows/visibility.ts';

function rowWith(value: string, time: number): Row {
  const none = versionsOfRow(undefined);
  const hash = new Collection(none, ALL_VISIBLE);
  hash.kindNew = KIND_HASH;
  hash.set('field', bytesOf(value));
  const event = { actor: 1, counter: time, time, logical: 0 };
  return hash.rowsOfChange(rowKeyOf('key'), none, none, event).get(rowKeyOf('key'))!;
}

describe('the cache of part values', () => {
  it('keeps a copy of a version from its second read until the part changes', () => {
    const cache = PartCache.of({ ...PART_LIMITS });
    const part = new Part('p');
    const cachedValue = () => part.cached?.values && byteString(part.cached.values.get('field', 0)!.value);
    const row = rowWith('old', 1);
    part.update(row);
    cache.read(part, row, KIND_HASH);
    const afterFirstRead = cachedValue();
    cache.read(part, row, KIND_HASH);
    row.fill(0);
    const afterSecondRead = cachedValue();
    part.update(rowWith('new', 2));
    assert.deepEqual(
      { afterFirstRead, afterSecondRead, afterChange: cachedValue() },
      { afterFirstRead: undefined, afterSecondRead: 'old', afterChange: undefined },
    );
  });

  it('stays within its limit, and evicts the oldest parts', () => {
    const partCacheBytes = 50_000;
    const cache = PartCache.of({ ...PART_LIMITS, partCacheBytes });
    const row = rowWith('v'.repeat(1000), 1);
    const parts = Array.from({ length: 200 }, () => new Part('p'));
    for (const part of [...parts, ...parts]) cache.read(part, row, KIND_HASH);
    const kept = parts.filter(({ cached }) => cached?.values !== undefined);
    assert.ok(kept.length > 20 && kept.length * row.length <= partCacheBytes, `${kept.length} parts`);
    assert.ok(kept.every((part, at) => part === parts.at(at - kept.length)));
  });
});

describe('the order by hash that is prepared while the entries change', () => {
  const entryOf = (number: number): Entry => ({
    name: `${number}`.padStart(6, '0'),
    value: 0,
    part: undefined,
  });

  function prepared(seed: number, changesPerStep: number): EntryIndex {
    const random = new Prng(seed);
    const entries = Array.from({ length: 10_000 }, (_, at) => entryOf(2 * at));
    const index = new EntryIndex(entries, PLAIN_ORDERS);
    for (const _ of index.prepareByHash()) {
      for (let left = changesPerStep; left > 0; left--) {
        const entry = entryOf(random.u32() % 20_000);
        const before = index.get(entry.name);
        index.swap(before, before !== undefined && random.u32() % 2 === 0 ? undefined : entry);
      }
    }
    return index;
  }

  it('has exactly the current entries', () => {
    for (const seed of [1, 2, 3]) {
      const index = prepared(seed, 5);
      assert.equal(index.hasByHash, true);
      const found = runToEnd(index.byHash()).slice();
      const expected = runToEnd(new EntryIndex(index.byName.slice(), PLAIN_ORDERS).byHash()).slice();
      assert.equal(found.length, expected.length);
      assert.ok(found.every((entry, at) => entry === expected[at]));
    }
  });

  it('is given up after many changes, and can be prepared again', () => {
    const index = prepared(1, 100);
    assert.equal(index.hasByHash, false);
    runToEnd(index.prepareByHash());
    assert.equal(index.hasByHash, true);
  });
});
