/** The sizes that follow from a memory budget, as the table in docs/operating/sizing.md gives them. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { loadConfig } from '../../../src/main/config/config.ts';
import { collectionHeapBytes } from '../../../src/main/config/memory-budget.ts';
import type { Sources } from '../../../src/main/config/sources.ts';

const MiB = 1024 * 1024;

function load(budget: string | undefined, sources: Sources = {}) {
  const flags = new Map(sources.flags);
  if (budget !== undefined) flags.set('limits-memory-budget-bytes', budget);
  return loadConfig({ ...sources, flags });
}

function sizesOf(budget: string | undefined, sources?: Sources): number[] {
  const { storage, limits } = load(budget, sources).config!;
  const sizes = [storage.cacheBytes, storage.hotBytesMax, storage.writeBufferBytes, limits.bufferedBytesMax];
  return sizes.map((bytes) => bytes / MiB);
}

it('a small budget scales the default sizes down, and a large one leaves them', () => {
  assert.deepEqual(sizesOf('512MiB'), [19, 19, 10, 96]);
  assert.deepEqual(sizesOf('1792MiB'), [64, 64, 32, 256]);
  assert.deepEqual(sizesOf('64GiB'), [64, 64, 32, 256]);
});

it('a size that the user has set is kept, even if it equals the default', () => {
  const sources = {
    flags: new Map([['storage-cache-bytes', '64MiB']]),
    environment: { DURE_LIMITS_BUFFERED_BYTES_MAX: '32MiB' },
    values: { storage: { writeBufferBytes: 4 * MiB } },
  };
  assert.deepEqual(sizesOf('512MiB', sources), [64, 19, 4, 32]);
});

it("the default budget is the container's limit, even below the minimum of the setting", (test) => {
  test.mock.method(process, 'constrainedMemory', () => 256 * MiB);
  assert.equal(load(undefined).config?.memoryBudgetBytes, 256 * MiB);
  assert.deepEqual(sizesOf(undefined), [10, 10, 5, 96]);
  assert.equal(load('256MiB').problems.length, 1);
});

it('storage settings that exceed the budget get a warning that names them', () => {
  const warningsOf = (storage: object) => load('512MiB', { values: { storage } }).warnings.join();
  assert.equal(warningsOf({}), '');
  assert.match(
    warningsOf({ hotBytesMax: '1GiB' }),
    /1221 MiB, and the memory budget is 512 MiB.*hotBytesMax/,
  );
  assert.match(warningsOf({ engine: 'memory', memoryBytesMax: '500MiB' }), /lower storage.memoryBytesMax/);
});

it("collections get half of the budget, within V8's heap limit", () => {
  assert.equal(collectionHeapBytes(512 * MiB, 4096 * MiB), 224 * MiB);
  assert.equal(collectionHeapBytes(1792 * MiB, 4096 * MiB), 864 * MiB);
  assert.equal(collectionHeapBytes(65_536 * MiB, 512 * MiB), 480 * MiB);
});
