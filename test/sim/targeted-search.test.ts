/** Each mutant with plans of its own is found within its budget of seeds, and the plans pass without it. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { mutantNamed } from '../../sim/mutants/load.ts';
import { runTargetedSearch, TARGETED_SEARCHES } from '../../sim/targeted-search.ts';

describe('mutants are found', () => {
  for (const one of TARGETED_SEARCHES) {
    it(`${one.mutant}: ${mutantNamed(one.mutant).description}`, async () => {
      const { caughtBy, finding, falseAlarms } = await runTargetedSearch(one);
      assert.deepEqual(falseAlarms, [], 'these seeds fail without the bug');
      assert.notEqual(caughtBy, undefined, `not found within ${one.seedsMax} seeds`);
      assert.ok(finding.length > 0);
    });
  }
});
