/** Simulated memory caches whose tombstones reach their limit. `DURE_TEST_RUNS` sets the number of seeds. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../sim/mutants/load.ts';
import { runMemoryCache } from '../../sim/studies/memory-cache.ts';

const { DURE_TEST_RUNS: runs } = process.env;
/** The default seeds cover each kind of protection, and a cache without protection under both policies. */
const seeds = runs === undefined ? [2, 4, 5, 7] : Array.from({ length: Number(runs) }, (_, at) => at + 1);

describe('a simulated memory cache with an unreachable member', () => {
  for (const seed of seeds) {
    it(`flushes only evictable keys, and resurrects none, with seed ${seed}`, (test) => {
      const { description, findings } = runMemoryCache(seed);
      test.diagnostic(description);
      assert.deepEqual(findings, []);
    });
  }

  for (const [mutant, seed, finding] of [
    ['tombstones-never-flushed', 4, /failed: OOM/],
    ['protected-prefix-flushed', 5, /is protected, and is gone/],
    ['persistent-key-flushed', 7, /is protected, and is gone/],
  ] as const) {
    it(`fails with the mutant ${mutant}`, async () => {
      const mutated = await loadMutant<{ runMemoryCache: typeof runMemoryCache }>(
        mutant,
        'sim/studies/memory-cache.ts',
      );
      assert.match(mutated.runMemoryCache(seed).findings.join(), finding);
    });
  }
});
