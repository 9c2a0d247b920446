/** Plans with a size limit. Sweeps run many more, and `targeted-search.test.ts` runs the mutants. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { drawPlan, evictionBias } from '../../sim/plan.ts';
import { runPlan } from '../../sim/run.ts';

it('plans with eviction pass every oracle, under each policy and with topology changes', () => {
  const plans = Array.from({ length: 40 }, (_, at) => drawPlan(at + 1, evictionBias(at + 1, false)));
  assert.equal(new Set(plans.map(({ eviction }) => eviction!.limit.policy)).size, 7);
  assert.ok(plans.filter(({ churn }) => churn).length >= 8);
  for (const plan of plans) assert.deepEqual(runPlan(plan).findings, [], `seed ${plan.seed}`);
});
