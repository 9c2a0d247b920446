/** Copies of a hot key in simulated clusters with faults. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { drawPlan, type PlanBias } from '../../sim/plans/plan.ts';
import { runPlan } from '../../sim/run.ts';
import { mutantRunner } from '../../sim/search/mutant-search.ts';
import { HotReaders } from '../../sim/workloads/hot-readers.ts';

const bias: PlanBias = {
  ...{ n: 3, r: 1, w: 1, strict: false, nodes: [5], ops: 50, durationMs: 1500 },
  faultKinds: ['crash', 'isolate', 'cut', 'freeze', 'delay'],
};

function runWithReaders(seed: number, run = runPlan) {
  const extension = new HotReaders();
  const { findings } = run({ ...drawPlan(seed, bias), requestsMax: 20_000 }, { extension });
  return { findings: findings.map(({ text }) => text), served: extension.served };
}

describe('copies of a hot key', () => {
  for (const seed of [1, 2]) {
    it(`reflect a write within the staleness bound, with seed ${seed}`, () => {
      const { findings, served } = runWithReaders(seed);
      assert.deepEqual(findings, []);
      assert.ok(served > 1000, `${served} reads were served from copies`);
    });
  }

  it('become stale with the mutant copy-never-expires', async () => {
    assert.notDeepEqual(runWithReaders(1, await mutantRunner('copy-never-expires')).findings, []);
  });
});
