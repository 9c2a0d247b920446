/** Client-side caches in simulated clusters: once faults have stopped, every cached value equals the stored one. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hasLargeClockJumps } from '../../sim/faults/faults.ts';
import { drawPlan, type PlanBias } from '../../sim/plans/plan.ts';
import { runPlan } from '../../sim/run.ts';
import { mutantRunner } from '../../sim/search/mutant-search.ts';
import { Caches } from '../../sim/workloads/caches.ts';

/** N=1 on four nodes. While a key's replica is down, fallback nodes answer, and they may lack the key. */
const singleReplica: PlanBias = { n: 1, r: 1, w: 1, strict: false, nodes: [4], keys: 6, ops: 150 };
/** R=1 with three replicas, so a read may come from a stale replica. */
const singleReply: PlanBias = { ...singleReplica, n: 3, nodes: [3, 5] };

/** Returns the findings of a run, and the number of cached values that were compared. */
function runWithCaches(
  seed: number,
  bias: PlanBias,
  run = runPlan,
): { findings: readonly string[]; compared: number } {
  const plan = drawPlan(seed, bias);
  // A node whose clock is hours off invalidates expired keys hours too late.
  if (hasLargeClockJumps(plan)) return { findings: [], compared: 0 };
  const extension = new Caches(plan);
  const { findings } = run(plan, { extension });
  return { findings: findings.map(({ text }) => text), compared: extension.compared };
}

describe('client-side caches in simulated clusters', () => {
  for (const [name, bias] of Object.entries({ 'N=1': singleReplica, 'R=1': singleReply })) {
    it(`hold no stale value once faults have stopped, with ${name}`, () => {
      let compared = 0;
      for (const seed of [11, 24, 31, 43, 48, 50]) {
        const run = runWithCaches(seed, bias);
        assert.deepEqual(run.findings, [], `seed ${seed}`);
        compared += run.compared;
      }
      assert.ok(compared > 100, `${compared} values were compared`);
    });
  }

  it('hold stale values with the mutant only-coordinator-invalidates', async () => {
    const run = await mutantRunner('only-coordinator-invalidates');
    const seeds = Array.from({ length: 40 }, (_, at) => at + 1);
    assert.ok(seeds.some((seed) => runWithCaches(seed, singleReply, run).findings.length > 0));
  });
});
