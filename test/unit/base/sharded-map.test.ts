import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Prng } from '../../../src/base/prng.ts';
import { mapFor } from '../../../src/base/sharded-map.ts';

test('a map for a million keys behaves like a Map, except for its order', () => {
  const random = new Prng(1);
  const [sharded, plain] = [mapFor<number | undefined>(1e6), new Map<string, number | undefined>()];
  assert.ok(!(sharded instanceof Map));
  for (let step = 0; step < 20_000; step++) {
    const key = `key-${random.u32() % 5000}`;
    assert.deepEqual(
      [sharded.has(key), sharded.get(key), sharded.size],
      [plain.has(key), plain.get(key), plain.size],
    );
    for (const map of [sharded, plain]) map.set(key, step % 7 === 0 ? undefined : step);
  }
  assert.deepEqual(new Map(sharded), plain);
  assert.deepEqual([...sharded.keys()].sort(), [...plain.keys()].sort());
});
