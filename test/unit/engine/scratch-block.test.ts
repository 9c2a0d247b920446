/** Cache admission must not depend on how many files the process has opened, or a simulation would not replay. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cache, cacheBaseOfFile } from '../../../src/engine/cache.ts';
import { ScratchBlock } from '../../../src/engine/scratch-block.ts';

test('the first block of every file is admitted on its second request', () => {
  for (let file = 0; file < 64; file++) {
    const scratch = new ScratchBlock(new Cache(1_000_000, 4096));
    const cacheKey = cacheBaseOfFile();
    assert.deepEqual([scratch.bypassesCache(cacheKey), scratch.bypassesCache(cacheKey)], [true, false]);
  }
});
