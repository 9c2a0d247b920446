/** Rows are kept in memory when they are asked for again, and not for having been asked for once. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { PackedKey } from '../../../src/base/packed-key.ts';
import { AdmissionFilter } from '../../../src/engine/cache.ts';
import { RowCache } from '../../../src/engine/row-cache.ts';
import { EngineWorld } from './engine-world.ts';

test('what is asked for again soon is known, and what was asked for long ago is not', () => {
  const asked = new AdmissionFilter(64);
  const hashes = Array.from({ length: 1000 }, (_, i) => Math.imul(i + 1, 0x9e3779b1) >>> 0);
  assert.deepEqual(
    hashes.slice(0, 20).map((hash) => [asked.isRepeat(hash), asked.isRepeat(hash)]),
    Array.from({ length: 20 }, () => [false, true]),
  );
  for (const hash of hashes) asked.isRepeat(hash);
  assert.equal(asked.isRepeat(hashes[0]!), false);
});

test('a row is read from files until it was asked for twice', () => {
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
  // The last ones written are in a log that is in memory.
  assert.ok(first > 100, `${first}`);
  assert.ok(readFromFiles() > 0.9 * first);
  assert.ok(readFromFiles() < 0.1 * first);
});

test('a row that is read only to be written is never kept', () => {
  const cache = new RowCache(2 ** 20, new PackedKey(1, 2));
  for (let round = 0; round < 5; round++) {
    assert.equal(cache.offer('counter', Uint8Array.of(round)), undefined);
    cache.delete('counter');
  }
  assert.equal(cache.bytes, 0);
});

test('the cache gives the last value of a key or none, within its bytes, and what it gave stays true', () => {
  const bytesMax = 16 * 1024;
  const step = fc.record({ key: fc.nat(60), length: fc.nat(3000), isWrite: fc.boolean() });
  let hits = 0;
  fc.assert(
    fc.property(fc.boolean(), fc.array(step, { minLength: 200, maxLength: 600 }), (collides, steps) => {
      const keys = new PackedKey(1, 2);
      if (collides) keys.hashOf = (key) => key.length;
      const cache = new RowCache(bytesMax, keys);
      const stored = new Map();
      const given = [];
      for (const [at, { key: number, length, isWrite }] of steps.entries()) {
        const key = `k${number}`;
        if (isWrite || !stored.has(key)) {
          stored.set(key, new Uint8Array(length).fill(at));
          cache.delete(key);
        }
        const value = stored.get(key);
        const found = cache.get(key);
        if (found !== undefined) hits++;
        given.push([found ?? cache.offer(key, value) ?? cache.offer(key, value) ?? value, value]);
        assert.ok(cache.bytes < 1.5 * bytesMax, `${cache.bytes}`);
      }
      for (const [view, value] of given) assert.deepEqual(view, value);
    }),
    { numRuns: 20 },
  );
  assert.ok(hits > 100, `${hits}`);
});
