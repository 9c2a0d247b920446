/** A sweep fails if an oracle skips too many keys, but not because a small sample was unlucky. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Coverage, type CoveredOracle, SHARES_MIN, SweepCoverage } from '../../../sim/monitors/coverage.ts';

/** Returns a sweep in which all oracles check all keys, except that `linearizable` skips its keys in every n-th run. */
function sweepOf(runs: number, skipsEvery: number): SweepCoverage {
  const sweep = new SweepCoverage();
  for (let run = 0; run < runs; run++) {
    const coverage = new Coverage();
    for (const oracle of Object.keys(SHARES_MIN) as CoveredOracle[])
      coverage.count(oracle, oracle !== 'linearizable' || run % skipsEvery !== 0, 3);
    sweep.add(coverage.counts);
  }
  return sweep;
}

describe('the coverage of a sweep', () => {
  it('lists how many keys each oracle checked and skipped', () => {
    assert.match(sweepOf(100, 10).lines().join('\n'), /^linearizable +100 +270 +30 +90\.0 % +\d+\.0 %$/m);
  });

  it('falls short if an oracle skips half of its keys', () => {
    assert.deepEqual(sweepOf(1000, 50).shortfalls(), []);
    assert.match(
      sweepOf(1000, 2).shortfalls().join(),
      /^oracle linearizable checked 50\.0 % of the keys of 1000/,
    );
  });

  it('does not fall short in a very small sample', () => {
    assert.deepEqual(sweepOf(5, 1).shortfalls(), []);
    assert.equal(sweepOf(20, 1).shortfalls().length, 1);
  });

  it('falls short if an oracle never applies in a long sweep', () => {
    const sweep = new SweepCoverage();
    for (let run = 0; run < 499; run++) sweep.add({});
    assert.deepEqual(sweep.shortfalls(), []);
    sweep.add({});
    assert.equal(sweep.shortfalls().length, Object.keys(SHARES_MIN).length);
  });
});
