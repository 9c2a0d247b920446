/** Crashes of the engine on a faulty disk: every durable write survives, or the engine reports a loss. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import { seed } from '../../support/seed.ts';
import { crashAtEveryStep, runCrashes } from './crash-runs.ts';

const runs = Number(process.env.DURE_TEST_RUNS ?? 25);

describe('after a crash, the engine', () => {
  it('has every completed write if the process was killed', () => {
    const losses = runCrashes(seed, runs, (prng) => ({
      steps: prng.below(prng.pick([20, 200, 800])),
      how: 'kill',
    }));
    assert.equal(losses, 0);
  });

  it('has every durable write after a power loss', () => {
    const losses = runCrashes(seed, runs, (prng) => ({
      steps: prng.below(prng.pick([20, 200, 800])),
      how: prng.pick(['kill', 'power', 'power']),
    }));
    assert.ok(losses < 0.3, `the rate of reported losses is ${losses}`);
  });

  it('reports no loss after a power loss if every write was synced', () => {
    const losses = runCrashes(seed, runs, (prng) => ({
      steps: prng.below(prng.pick([20, 200, 800])),
      how: 'power',
      alwaysShare: 1,
    }));
    assert.equal(losses, 0);
  });

  for (const how of ['kill', 'power'] as const) {
    it(`has its writes whichever step of a flush, compaction or garbage collection was the last: ${how}`, () => {
      const all = ['cold', 'keys', 'log'];
      assert.deepEqual(crashAtEveryStep(1, 600, how), { made: all, removed: all });
    });
  }

  it('has its writes although the disk was sometimes full', () => {
    runCrashes(seed, runs, (prng) => ({
      steps: prng.below(2000),
      how: prng.pick(['kill', 'power']),
      beforeBatch: ({ volume }) => {
        if (prng.chance(0.1))
          volume.bytesMax = prng.chance(0.6) ? Number.POSITIVE_INFINITY : volume.bytesUsed + prng.below(9000);
      },
    }));
  });

  it('fails these checks with the mutant commit-unchecked, which accepts a partial commit', async () => {
    const mutant = await loadMutant<typeof import('./crash-runs.ts')>(
      'commit-unchecked',
      'test/unit/engine/crash-runs.ts',
    );
    assert.throws(() => mutant.runCrashes(seed, 25, () => ({ steps: 200, how: 'power' })));
  });

  it('has its writes although a sync had failed', () => {
    runCrashes(seed, runs, (prng) => ({
      steps: prng.below(2000),
      how: prng.pick(['kill', 'kill', 'power']),
      beforeBatch: ({ volume }) => {
        if (prng.chance(0.02)) volume.syncsFail = 1;
      },
    }));
  });
});
