/** The definition of a node that cannot work, on written samples of a machine. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FAULTS, Health, type Impairment, type ObservedMachine } from '../../../sim/world/health.ts';

const healthy: ObservedMachine = {
  ...{ index: 1, incarnation: 1, ready: true, frozen: false, frozenAt: 0, slowUs: 0, busyUntil: 0 },
  ...{ hasWriteFailed: false, disk: { volume: { bytesMax: Infinity } } },
};

/** Samples the machine at 100, 200, … 600. It has the first change at 300, and the second one afterwards. */
function sampled(
  at300: Partial<ObservedMachine>,
  later: Partial<ObservedMachine> = {},
  health = new Health(),
): Health {
  for (let now = 100; now <= 600; now += 100)
    health.sample({ ...healthy, ...(now === 300 ? at300 : now > 300 ? later : {}) }, now - 99, now);
  return health;
}

/** Returns those of the times 150, 250, … 550 at which the machine had an impairment. */
function timesOf(health: Health, impairments: readonly Impairment[]): number[] {
  return [150, 250, 350, 450, 550].filter((at) => health.had(1, impairments, at, at));
}

describe('the health of a machine', () => {
  it('has no impairment without a cause', () => {
    assert.deepEqual(timesOf(sampled({}), FAULTS), []);
    assert.equal(sampled({ frozen: true }).had(0, FAULTS, 0), false);
  });

  it('is impaired from the sample before a cause until the sample after it', () => {
    assert.deepEqual(timesOf(sampled({ ready: false }), ['stopped']), [250, 350]);
    assert.deepEqual(timesOf(sampled({ frozen: true }), ['paused']), [250, 350]);
    assert.deepEqual(timesOf(sampled({ frozen: true }), ['stopped']), []);
  });

  it('misses no restart, freeze or backlog between two samples', () => {
    assert.deepEqual(timesOf(sampled({ incarnation: 3 }, { incarnation: 3 }), ['stopped']), [250]);
    assert.deepEqual(timesOf(sampled({ frozenAt: 240 }, { frozenAt: 240 }), ['paused']), [250]);
    assert.deepEqual(timesOf(sampled({ busyUntil: 320 }, { busyUntil: 320 }), ['paused']), [250, 350]);
    assert.deepEqual(timesOf(sampled({ slowUs: 5 }), ['paused']), [250]);
  });

  it('is unwritable with a full disk, or after a failed write', () => {
    assert.deepEqual(timesOf(sampled({ disk: { volume: { bytesMax: 0 } } }), ['unwritable']), [250]);
    assert.deepEqual(timesOf(sampled({ hasWriteFailed: true }), ['unwritable']), [250]);
    const volume = { bytesMax: Infinity, hasFailed: true };
    assert.deepEqual(timesOf(sampled({ disk: { volume } }), ['unwritable']), [250]);
  });

  it('may be removed for good only if its process ends while it is leaving', () => {
    const removedAt = (leavesAt: number): number[] => {
      const health = new Health();
      health.add(1, 'leaving', leavesAt);
      return timesOf(sampled({ incarnation: 3 }, { incarnation: 3 }, health), ['removed']);
    };
    assert.deepEqual(removedAt(300), [250, 350, 450, 550]);
    assert.deepEqual(removedAt(301), []);
  });

  it('keeps the gap between two periods, and finds a period that overlaps the asked one', () => {
    const health = new Health();
    health.add(1, 'degraded', 100, 200);
    health.add(1, 'degraded', 400, 500);
    assert.deepEqual(timesOf(health, ['degraded']), [150, 450]);
    assert.equal(health.had(1, ['degraded'], 201, 399), false);
    assert.equal(health.had(1, ['degraded'], 201, 400), true);
    assert.equal(health.had(1, ['degraded'], 200, 399), true);
  });
});
