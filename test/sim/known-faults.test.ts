/** The known faults are expected failures: an ordinary seed must still show each of them. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { KNOWN_FAULTS, type KnownFault, separateKnown } from '../../sim/known-faults.ts';
import { drawPlan, type Plan } from '../../sim/plan.ts';
import { runPlan } from '../../sim/run.ts';

/** Each fault shows in more than a tenth of the plans in which it is possible. */
const runsMax = 120;
const seedsMax = 50_000;

/** The ordinary plans in which the fault is possible, from its recorded seed on. */
function* plansFor({ seed: first, isPossibleIn }: KnownFault): Generator<Plan> {
  for (let seed = first; seed < first + seedsMax; seed++) {
    const plan = drawPlan(seed);
    if (isPossibleIn(plan)) yield plan;
  }
}

function firstShowing(fault: KnownFault): Plan | undefined {
  let runs = 0;
  for (const plan of plansFor(fault)) {
    if (runPlan(plan).known.some((one) => one.fault === fault.name)) return plan;
    if (++runs === runsMax) break;
  }
  return undefined;
}

describe('a known fault', () => {
  for (const fault of KNOWN_FAULTS) {
    it(`${fault.name} still shows in an ordinary plan`, (test) => {
      const plan = firstShowing(fault);
      assert.ok(
        plan,
        `no seed shows ${fault.name}: if it is fixed, remove this entry from sim/known-faults.ts`,
      );
      if (plan.seed !== fault.seed)
        test.diagnostic(`note: record seed ${plan.seed} for ${fault.name} in sim/known-faults.ts`);
    });

    it(`${fault.name} explains only its symptom, and only where it is possible`, () => {
      const plan = plansFor(fault).next().value as Plan;
      const finding = { oracle: 'P1', text: '', symptom: fault.symptom };
      const other = { oracle: 'P1', text: '' };
      const known = [{ ...finding, fault: fault.name }];
      assert.deepEqual(separateKnown(plan, [finding, other]), { findings: [other], known });
      assert.deepEqual(separateKnown(drawPlan(1, {}), [finding]), { findings: [finding], known: [] });
    });
  }
});
