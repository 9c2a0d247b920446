/** Snapshots in ordinary plans (P12). Sweeps run many more, and `targeted-search.test.ts` runs the mutants. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { drawPlan } from '../../sim/plan.ts';
import { runPlan } from '../../sim/run.ts';

describe('ordinary plans', () => {
  const plans = Array.from({ length: 500 }, (_, at) => drawPlan(at + 1)).filter(({ backups }) => backups);

  it('take snapshots with topology changes, siblings and consensus', () => {
    assert.ok(plans.length > 25, `${plans.length} of 500 plans`);
    assert.ok(plans.some(({ churn }) => churn));
    assert.ok(plans.some(({ siblings }) => siblings));
    assert.ok(plans.some(({ strict, siblings }) => strict && !siblings));
    assert.ok(plans.some(({ backups }) => backups!.awaitsLeases));
  });

  it('complete snapshots that lack a node', () => {
    let withoutNode = 0;
    const sink = (line: string): void => {
      if (/without [1-9] nodes, has [1-9]/.test(line)) withoutNode++;
    };
    for (const plan of plans) {
      assert.deepEqual(runPlan(plan, { sink }).findings, [], `seed ${plan.seed}`);
      if (withoutNode >= 3) return;
    }
    assert.fail(`only ${withoutNode} did`);
  });
});
