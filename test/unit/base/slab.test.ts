/** The slices of a slab do not overlap, and a large one gets its own buffer. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Slab } from '../../../src/base/slab.ts';

test('slices never overlap, and share few buffers', () => {
  const slab = new Slab();
  const slices = Array.from({ length: 5000 }, (_, i) => slab.take(1 + (i % 97)).fill(i & 0xff));
  for (const [i, slice] of slices.entries()) {
    assert.equal(slice.length, 1 + (i % 97));
    assert.ok(
      slice.every((byte) => byte === (i & 0xff)),
      `slice ${i}`,
    );
  }
  assert.ok(new Set(slices.map(({ buffer }) => buffer)).size < 10);
});

test('a large slice has its own buffer, so that it does not retain the slab', () => {
  const slab = new Slab();
  const small = slab.take(10);
  assert.equal(slab.take(100_000).buffer.byteLength, 100_000);
  assert.equal(slab.take(10).buffer, small.buffer);
});
