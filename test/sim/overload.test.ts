/** Simulated clusters under ten times their capacity. `DURE_TEST_RUNS` sets the number of seeds. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { runOverload } from '../../sim/studies/overload.ts';

const { DURE_TEST_RUNS: runs } = process.env;
/** The default seeds cover each workload once. */
const seeds = runs === undefined ? [3, 4, 8, 11] : Array.from({ length: Number(runs) }, (_, at) => at + 1);

describe('an overloaded simulated cluster', () => {
  for (const seed of seeds) {
    it(`answers every command, and serves a quiet client, with seed ${seed}`, (test) => {
      const { description, findings } = runOverload(seed);
      test.diagnostic(description);
      assert.deepEqual(findings, []);
    });
  }

  it('fails commands without backpressure', () => {
    assert.match(runOverload(1, false).findings.join(), /answered (UNKNOWN|TRYAGAIN)/);
  });
});
