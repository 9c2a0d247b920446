/** Rows are kept in memory when they are asked for again, and not for having been asked for once. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AskedLately } from '../../../src/engine/cache.ts';
import { EngineWorld } from './engine-world.ts';

test('what is asked for again soon is known, and what was asked for long ago is not', () => {
  const asked = new AskedLately(64);
  const hashes = Array.from({ length: 1000 }, (_, i) => Math.imul(i + 1, 0x9e3779b1) >>> 0);
  assert.deepEqual(
    hashes.slice(0, 20).map((hash) => [asked.isAgain(hash), asked.isAgain(hash)]),
    Array.from({ length: 20 }, () => [false, true]),
  );
  for (const hash of hashes) asked.isAgain(hash);
  assert.equal(asked.isAgain(hashes[0]!), false);
});

test('a row is read from files until it was asked for twice', () => {
  const world = new EngineWorld(1, { rowCacheBytes: 2 ** 24 });
  world.open();
  const keys = Array.from({ length: 200 }, (_, i) => `k${i}`);
  for (const key of keys) world.write([{ key, value: new Uint8Array(1000).fill(key.length) }]);
  world.pass(10_000);
  const readFromFiles = (): number => {
    const before = world.engine.figures().files!.getsFromFiles;
    for (const key of keys) assert.equal(world.engine.get(key)?.[999], key.length);
    return world.engine.figures().files!.getsFromFiles - before;
  };
  const first = readFromFiles();
  // The last ones written are in a log that is in memory.
  assert.ok(first > 100, `${first}`);
  assert.ok(readFromFiles() > 0.9 * first);
  assert.ok(readFromFiles() < 0.1 * first);
});
