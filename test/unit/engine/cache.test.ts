/** The row cache admits a row on its second request, not on its first. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { PackedKey } from '../../../src/base/packed-key.ts';
import { AdmissionFilter } from '../../../src/engine/cache.ts';
import { RowCache } from '../../../src/engine/row-cache.ts';
import { EngineWorld } from './engine-world.ts';

test('the admission filter recognizes a recent request, and forgets an old one', () => {
  const filter = new AdmissionFilter(64);
  const hashes = Array.from({ length: 1000 }, (_, i) => Math.imul(i + 1, 0x9e3779b1) >>> 0);
  assert.deepEqual(
    hashes.slice(0, 20).map((hash) => [filter.isRepeat(hash), filter.isRepeat(hash)]),
    Array.from({ length: 20 }, () => [false, true]),
  );
  for (const hash of hashes) filter.isRepeat(hash);
  assert.equal(filter.isRepeat(hashes[0]!), false);
});

test('a row is read from files until it has been requested twice', () => {
  const world = new EngineWorld(1, { rowCacheBytes: 2 ** 24 });
  world.open();
  const keys = Array.from({ length: 200 }, (_, i) => `k${i}`);
  for (const key of keys) world.write([{ key, value: new Uint8Array(1000).fill(key.length) }]);
  world.advance(10_000);
  const readFromFiles = (): number => {
    const before = world.engine.stats().files!.getsFromFiles;
    for (const key of keys) assert.equal(world.engine.get(key)?.[999], key.length);
    return world.engine.stats().files!.getsFromFiles - before;
  };
  const first = readFromFiles();
  // The last rows written are still in the memtable.
  assert.ok(first > 100, `${first}`);
  assert.ok(readFromFiles() > 0.9 * first);
  assert.ok(readFromFiles() < 0.1 * first);
});

test('a row that is read only to be written is never cached', () => {
  const cache = new RowCache(2 ** 20, new PackedKey(1, 2));
  for (let round = 0; round < 5; round++) {
    assert.equal(cache.offer('counter', Uint8Array.of(round)), undefined);
    cache.delete('counter');
  }
  assert.equal(cache.bytes, 0);
});

test('the cache returns the latest value of a key or none, respects its limit, and never changes a returned view', async () => {
  const bytesMax = 16 * 1024;
  const step = fc.record({ key: fc.nat(60), length: fc.nat(3000), isWrite: fc.boolean() });
  let hits = 0;
  await fc.assert(
    fc.property(fc.boolean(), fc.array(step, { minLength: 200, maxLength: 600 }), (collides, steps) => {
      const keys = new PackedKey(1, 2);
      if (collides) keys.hashOf = (key) => key.length;
      const cache = new RowCache(bytesMax, keys);
      const stored = new Map();
      const returned = [];
      for (const [at, { key: number, length, isWrite }] of steps.entries()) {
        const key = `k${number}`;
        if (isWrite || !stored.has(key)) {
          stored.set(key, new Uint8Array(length).fill(at));
          cache.delete(key);
        }
        const value = stored.get(key);
        const found = cache.get(key);
        if (found !== undefined) hits++;
        returned.push([found ?? cache.offer(key, value) ?? cache.offer(key, value) ?? value, value]);
        assert.ok(cache.bytes < 1.5 * bytesMax, `${cache.bytes}`);
      }
      for (const [view, value] of returned) assert.deepEqual(view, value);
    }),
    { numRuns: 20 },
  );
  assert.ok(hits > 100, `${hits}`);
});
