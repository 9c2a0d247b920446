/** Flushes and garbage collection look up many keys in order, which reads each SSTable block once, even without a cache. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { blockCompression } from '../../../src/adapters/storage/block-compression.ts';
import { openStore } from '../../../src/engine/recovery.ts';
import { sequentialFinder } from '../../../src/engine/sorted-run.ts';
import { EngineWorld } from './engine-world.ts';

test('lookups in key order cost one read per block', () => {
  const world = new EngineWorld(1);
  world.open();
  const keys = Array.from({ length: 2000 }, (_, i) => `key ${String((i * 7) % 2000).padStart(5, '0')}`);
  for (const key of keys) world.write([{ key, value: new Uint8Array(300) }]);
  world.advance(10_000);
  world.end();
  const options = { compression: blockCompression, cacheBytes: 0, onLoss: () => {} };
  const { tree } = openStore(world.volume.open(), world.prng, options);
  const { runs } = tree.state;
  const blocks = runs.flatMap(({ tables }) => tables).reduce((sum, { blockCount }) => sum + blockCount, 0);
  const count = sequentialFinder(runs, tree.store);
  for (const key of keys.toSorted()) count(key);
  const reads = tree.fileReads;
  const find = sequentialFinder(runs, tree.store);
  let found = 0;
  for (const key of keys.toSorted()) {
    const row = find(key);
    if (row === undefined) continue;
    found++;
    assert.equal(row.key, key);
    assert.equal(row.valueLength, 300);
    assert.deepEqual(row.pointer, tree.find(key)?.pointer);
  }
  // The last rows written are still in a log.
  assert.ok(found > 1800, `${found}`);
  assert.ok(reads <= 1.1 * blocks && blocks < found / 10, `${reads} reads for ${blocks} blocks`);
});
