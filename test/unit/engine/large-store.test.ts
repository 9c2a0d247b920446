/** A range scan of a large store does not need a separate read for each value. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { blockCompression } from '../../../src/adapters/storage/block-compression.ts';
import { readEntries } from '../../../src/engine/range-reader.ts';
import { openStore } from '../../../src/engine/recovery.ts';
import { EngineWorld } from './engine-world.ts';

const rows = 2000;

/**
 * Writes rows out of order.
 * @returns the number of file reads per row of a range scan
 */
function readsEach(largeBytes: number, shortLivedBytes = 0): number {
  const world = new EngineWorld(1, { logBytes: 128 * 1024, largeBytes });
  world.open().expectDeletions(shortLivedBytes);
  for (let i = 0; i < rows; i++) {
    const n = (i * 787) % rows;
    world.write([{ key: `key ${String(n).padStart(5, '0')}`, value: new Uint8Array(600).fill(n) }]);
  }
  world.advance(10_000);
  world.end();
  const options = { compression: blockCompression, cacheBytes: 2 ** 20, onLoss: () => {} };
  const { tree } = openStore(world.volume.open(), world.prng, options);
  const entries = readEntries([], tree, tree.state, { from: '', to: '\xff', limit: rows });
  // The last rows written are still in a log.
  assert.ok(entries.length > 0.8 * rows, `${entries.length}`);
  for (const { key, value } of entries) {
    assert.deepEqual(value, new Uint8Array(600).fill(Number(key.slice(4))));
  }
  return tree.fileReads / entries.length;
}

test('a large store keeps values in key order', () => {
  const [large, small] = [readsEach(0), readsEach(Number.POSITIVE_INFINITY)];
  assert.ok(large < 0.25, `${large} reads per row`);
  assert.ok(small > 1, `${small} reads per row`);
});

test('bytes that will soon be deleted do not make a store large', () => {
  const reads = readsEach(128 * 1024, 600 * rows);
  assert.ok(reads > 1, `${reads} reads per row`);
});
