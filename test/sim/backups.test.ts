/** Snapshots in simulated clusters, under the faults and topology changes of ordinary plans (P12). */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Backups } from '../../sim/backups.ts';
import { drawPlan, type PlanBias } from '../../sim/plan.ts';
import { runPlan } from '../../sim/run.ts';
import { mutantRunner } from '../../sim/targeted-search.ts';

function run(seed: number, bias?: PlanBias, runner = runPlan) {
  const drawn = drawPlan(seed, bias);
  const plan = { ...drawn, ops: drawn.ops.filter(({ kind }) => kind !== 'flush') };
  const extension = new Backups(plan);
  return { extension, findings: runner(plan, { extension }).findings.map(({ text }) => text) };
}

describe('snapshots in simulated clusters', () => {
  it('hold every acknowledged transaction, and none in part', () => {
    const first = Number(process.env.DURE_TEST_SEED ?? 1) * 100;
    let [completed, withoutNode] = [0, 0];
    for (let seed = first; seed < first + 40; seed++) {
      const { extension, findings } = run(seed);
      assert.deepEqual(findings, [], `seed ${seed}`);
      completed += extension.completed;
      withoutNode += extension.completedWithoutNode;
    }
    assert.ok(completed > 200 && withoutNode > 10, `${completed} snapshots, ${withoutNode} without a node`);
  });

  // The other mutants need rare schedules, which test/unit/node/snapshots.test.ts provides.
  it('do not with mutant snapshot-without-pre-images', async () => {
    const runner = await mutantRunner('snapshot-without-pre-images');
    const bias: PlanBias = { nodes: [5], n: 1, r: 1, w: 1, strict: false, calm: true, ops: 20 };
    const seeds = Array.from({ length: 60 }, (_, at) => at + 1);
    assert.ok(seeds.some((seed) => run(seed, bias, runner).findings.some((text) => text.startsWith('P12'))));
  });
});
