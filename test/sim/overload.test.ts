/** Simulated clusters under ten times their capacity. `DURE_TEST_RUNS` sets the number of seeds. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { runOverload } from '../../sim/overload.ts';

describe('an overloaded simulated cluster', () => {
  for (let seed = 1; seed <= Number(process.env.DURE_TEST_RUNS ?? 4); seed++) {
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
