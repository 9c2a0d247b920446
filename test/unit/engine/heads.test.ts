/** A scan that needs only the heads of values reads them from the SSTables. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { VALUE_HEAD_BYTES } from '../../../src/ports/storage.ts';
import { EngineWorld } from './engine-world.ts';

test('a scan of heads returns the first bytes of each value, wherever the value is stored', () => {
  const world = new EngineWorld(3);
  world.open();
  const lengths = [0, 5, VALUE_HEAD_BYTES, 256, 257, 5000];
  const rows = Array.from({ length: 120 }, (_, i) => ({
    key: `k${String(i).padStart(3, '0')}`,
    value: Uint8Array.from({ length: lengths[i % lengths.length]! }, (_value, at) => at + i),
  }));
  // Write repeatedly, so that values are also garbage-collected and compressed.
  for (let round = 0; round < 6; round++) {
    for (const row of rows) world.write([row]);
    world.advance(2000);
  }
  const query = { from: 'k', to: 'l', limit: 1000 };
  assert.deepEqual(world.engine.readRange(query), rows);
  const heads = world.engine.readRange({ ...query, headsOnly: true });
  const head = (value: Uint8Array): Uint8Array => value.slice(0, VALUE_HEAD_BYTES);
  assert.deepEqual(
    heads.map(({ key, value }) => [key, head(value)]),
    rows.map(({ key, value }) => [key, head(value)]),
  );
  assert.ok(
    heads.filter(({ value }) => value.length === VALUE_HEAD_BYTES).length > 50,
    'large values are not read',
  );
});
