import assert from 'node:assert/strict';
import { closeSync, openSync } from 'node:fs';
import { test } from 'node:test';
import { PREFETCHES } from '../../../src/adapters/storage/prefetch-queue.ts';

/** Adds prefetches of this file. Returns how many were skipped, once all have finished. */
async function skippedOf(count: number): Promise<number> {
  const descriptor = openSync(import.meta.filename, 'r');
  let finished = 0;
  const all = Array.from({ length: count }, () => {
    const { promise, resolve } = Promise.withResolvers<void>();
    const done = () => {
      finished++;
      resolve();
    };
    PREFETCHES.add({ descriptor, at: 0, bytes: 1_000_000, done });
    return promise;
  });
  const skipped = finished;
  await Promise.all(all);
  closeSync(descriptor);
  assert.equal(finished, count);
  return skipped;
}

test('two of four threads prefetch, 1,024 prefetches wait, and further ones are skipped', async () => {
  assert.equal(await skippedOf(2 + 1024 + 5), 5);
  assert.equal(await skippedOf(2 + 1024), 0, 'the queue has drained');
});
