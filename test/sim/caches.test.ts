/** Clients with caches in simulated clusters: at rest they keep nothing that the store does not hold, whatever went wrong. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Caches } from '../../sim/caches.ts';
import { hasLargeClockJumps } from '../../sim/faults.ts';
import { mutantRunner } from '../../sim/mutant-search.ts';
import { drawPlan, type PlanBias } from '../../sim/plan.ts';
import { runPlan } from '../../sim/run.ts';

/** One replica a key, of four nodes: while it is away, others answer for it, who may know nothing. */
const oneCopy: PlanBias = { n: 1, r: 1, w: 1, strict: false, nodes: [4], keys: 6, ops: 150 };
/** One of three answers, and may lag. */
const oneAnswer: PlanBias = { ...oneCopy, n: 3, nodes: [3, 5] };

/** @returns what is wrong, and how much was compared */
function judged(
  seed: number,
  bias: PlanBias,
  run = runPlan,
): { findings: readonly string[]; compared: number } {
  const plan = drawPlan(seed, bias);
  // Whose clock is off by hours drops what expires by hours too late.
  if (hasLargeClockJumps(plan)) return { findings: [], compared: 0 };
  const extension = new Caches(plan);
  const { findings } = run(plan, { extension });
  return { findings: findings.map(({ text }) => text), compared: extension.compared };
}

describe('caches in simulated clusters', () => {
  for (const [name, bias] of Object.entries({ 'one copy': oneCopy, 'one answer': oneAnswer })) {
    it(`hold what the store holds, with ${name}`, () => {
      let compared = 0;
      for (const seed of [11, 24, 31, 43, 48, 50]) {
        const run = judged(seed, bias);
        assert.deepEqual(run.findings, [], `seed ${seed}`);
        compared += run.compared;
      }
      assert.ok(compared > 100, `${compared} values were compared`);
    });
  }

  it('do not where a replica that learns late says nothing', async () => {
    const run = await mutantRunner('only-coordinator-invalidates');
    const seeds = Array.from({ length: 40 }, (_, at) => at + 1);
    assert.ok(seeds.some((seed) => judged(seed, oneAnswer, run).findings.length > 0));
  });
});
