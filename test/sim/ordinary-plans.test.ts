/**
 * Mutants of faults that once escaped the simulation are found by the plans of an ordinary sweep, with no bias in their favour.
 *
 * To save time, a plan is run only if it has the feature that the mutant breaks.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hasLargeClockJumps } from '../../sim/faults.ts';
import { drawPlan, type Plan } from '../../sim/plan.ts';
import { runPlan } from '../../sim/run.ts';
import { mutantRunner } from '../../sim/targeted-search.ts';

const seedsMax = 1000;

const mutants: readonly { bug: string; oracle: string; mayReveal: (plan: Plan) => boolean }[] = [
  {
    bug: 'parts-cleaned-by-timer',
    oracle: 'P5',
    mayReveal: ({ faults }) => faults.some(({ kind }) => kind === 'cut-in-repair'),
  },
  {
    bug: 'expiry-deletes-renewal',
    oracle: 'P1',
    mayReveal: ({ notifications }) => notifications !== undefined,
  },
  {
    bug: 'clock-never-recovers',
    oracle: 'bounds',
    mayReveal: hasLargeClockJumps,
  },
  {
    bug: 'mget-not-atomic',
    oracle: 'P9',
    mayReveal: ({ ops }) => ops.some(({ command }) => command === 'MGET'),
  },
  {
    bug: 'with-policy-not-atomic',
    oracle: 'P9',
    mayReveal: ({ ops }) =>
      ops.some((op) => op.namesPolicy && (op.kind === 'rename' || op.command === 'MSET')),
  },
];

describe('ordinary plans', () => {
  for (const { bug, oracle, mayReveal } of mutants) {
    it(`find ${bug} within ${seedsMax} seeds`, async () => {
      const runBroken = await mutantRunner(bug);
      for (let seed = 1; seed <= seedsMax; seed++) {
        const plan = drawPlan(seed);
        if (!mayReveal(plan) || !runBroken(plan).findings.some((finding) => finding.oracle === oracle))
          continue;
        assert.deepEqual(runPlan(plan).findings, [], `seed ${seed} fails without the mutant`);
        return;
      }
      assert.fail('no seed found it');
    });
  }
});
