/** Each planted bug with plans of its own is found within its budget of seeds, and the plans pass without it. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bugNamed } from '../../sim/mutants/load.ts';
import { HUNTS, hunt } from '../../sim/targeted-search.ts';

describe('planted bugs are found', () => {
  for (const one of HUNTS) {
    it(`${one.bug}: ${bugNamed(one.bug).bug}`, async () => {
      const { caughtBy, finding, falseAlarms } = await hunt(one);
      assert.deepEqual(falseAlarms, [], 'these seeds fail without the bug');
      assert.notEqual(caughtBy, undefined, `not found within ${one.seedsMax} seeds`);
      assert.ok(finding.length > 0);
    });
  }
});
