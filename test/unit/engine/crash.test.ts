/** Crashes of the engine on a disk that behaves badly: what was durable is there, or the engine says that something is lost. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { SimVolume } from '../../../sim/disk-volume.ts';
import { loadMutant } from '../../../sim/mutants/load.ts';
import { seed } from '../../support/seed.ts';
import { crashAtEveryStep, runCrashes } from './crash-runs.ts';

const runs = Number(process.env.DURE_TEST_RUNS ?? 25);

describe('engine and crashes', () => {
  it('holds all that was done when the process is killed', () => {
    const losses = runCrashes(seed, runs, (prng) => ({
      steps: prng.below(prng.pick([20, 200, 800])),
      how: 'kill',
    }));
    assert.equal(losses, 0);
  });

  it('holds all that was durable when the power is lost', () => {
    const losses = runCrashes(seed, runs, (prng) => ({
      steps: prng.below(prng.pick([20, 200, 800])),
      how: prng.pick(['kill', 'power', 'power']),
    }));
    assert.ok(losses < 0.3, `it said ${losses} times that something is lost`);
  });

  it('tells of no loss when the power is lost, if all writes were to be durable', () => {
    const losses = runCrashes(seed, runs, (prng) => ({
      steps: prng.below(prng.pick([20, 200, 800])),
      how: 'power',
      alwaysShare: 1,
    }));
    assert.equal(losses, 0);
  });

  for (const how of ['kill', 'power'] as const) {
    it(`holds them whichever step is the last, through flushes, merges and cleaning: ${how}`, () => {
      const all = ['cold', 'keys', 'log'];
      assert.deepEqual(crashAtEveryStep(1, 600, how), { made: all, removed: all });
    });
  }

  it('refuses writes while the disk is full, and goes on when it is not', () => {
    runCrashes(seed, runs, (prng) => ({
      steps: prng.below(2000),
      how: prng.pick(['kill', 'power']),
      beforeBatch: ({ volume }) => {
        if (prng.chance(0.1))
          volume.bytesMax = prng.chance(0.6) ? Number.POSITIVE_INFINITY : usedOf(volume) + prng.below(9000);
      },
    }));
  });

  it('would not pass if a commit counted of which only a part is there', async () => {
    const broken = await loadMutant<typeof import('./crash-runs.ts')>(
      'commit-unchecked',
      'test/unit/engine/crash-runs.ts',
    );
    assert.throws(() => broken.runCrashes(seed, 25, () => ({ steps: 200, how: 'power' })));
  });

  it('stops at a failed sync, and does not trust what was read back', () => {
    runCrashes(seed, runs, (prng) => ({
      steps: prng.below(2000),
      how: prng.pick(['kill', 'kill', 'power']),
      beforeBatch: ({ volume }) => {
        if (prng.chance(0.02)) volume.syncsFail = 1;
      },
    }));
  });
});

function usedOf(volume: SimVolume): number {
  let bytes = 0;
  for (const content of volume.files().values()) bytes += content.length;
  return bytes;
}
