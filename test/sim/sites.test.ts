/** Plans with several sites. Sweeps run many more, and `targeted-search.test.ts` runs the mutants. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { drawPlan, sitesBias } from '../../sim/plan.ts';
import { runPlan } from '../../sim/run.ts';

it('plans with sites pass every oracle, with faults of whole sites and with topology changes', () => {
  const plans = Array.from({ length: 40 }, (_, at) => drawPlan(at + 1, sitesBias(at + 1, false)));
  assert.ok(plans.filter(({ churn }) => churn).length >= 8);
  assert.ok(plans.filter(({ faults }) => faults.some(({ isOfSites }) => isOfSites)).length >= 8);
  assert.ok(plans.filter(({ sites }) => sites!.home).length >= 4);
  for (const plan of plans) assert.deepEqual(runPlan(plan).findings, [], `seed ${plan.seed}`);
});

it('no update is lost if the first site is named while wrong clocks delay earlier updates', () => {
  const plan = drawPlan(239, sitesBias(239, false));
  assert.ok(plan.sites!.isNamedLater && plan.transfers && plan.faults.length > 0);
  assert.deepEqual(runPlan(plan).findings, []);
});

it('linearizable requests outlast the epochs and loans that take many round trips between sites', () => {
  for (const seed of [193, 492, 1714]) {
    const plan = drawPlan(seed, sitesBias(seed, false));
    assert.ok(plan.transfers && plan.strict && plan.faults.length === 0);
    assert.deepEqual(runPlan(plan).findings, [], `seed ${seed}`);
  }
});

it('a client with request ids gets every reply during two membership changes', () => {
  const plan = drawPlan(5741, sitesBias(5741, false));
  assert.ok(plan.transfers && plan.strict && plan.churn!.changes.length === 2);
  assert.deepEqual(runPlan(plan).findings, []);
});

it('a write whose reply was lost to a flush is not retried for as long as a majority is live', () => {
  const plan = drawPlan(1157, sitesBias(1157, false));
  assert.ok(plan.strict && plan.churn && plan.ops.some(({ kind }) => kind === 'flush'));
  assert.deepEqual(runPlan(plan).findings, []);
});

it('retries do not keep a narrow link between sites overloaded', () => {
  const plan = drawPlan(3633, sitesBias(3633, false));
  assert.ok(plan.strict && plan.network.queueFramesMax === 8);
  assert.deepEqual(runPlan(plan).findings, []);
});
