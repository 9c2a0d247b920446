/** A sweep counts the seeds with a search that reached its limit, and fails only if they are many. */

import assert from 'node:assert/strict';
import { it, type TestContext } from 'node:test';
import { SweepStats } from '../../../sim/search/sweep.ts';

function sweepOf(context: TestContext, seeds: number, undecided: number): { failed: number; text: string } {
  const write = context.mock.method(process.stdout, 'write', () => true);
  const stats = new SweepStats(() => assert.fail('an inconclusive seed is no failure'));
  for (let seed = 0; seed < seeds; seed++) {
    const inconclusive = seed < undecided ? ['one key', 'another key'] : [];
    stats.add({
      seed,
      hash: '',
      events: 0,
      findings: [],
      inconclusive,
      coverage: {},
      tallies: {},
      cpuSeconds: 1,
    });
  }
  stats.end(seeds);
  const text = write.mock.calls.map((call) => call.arguments[0]).join('');
  write.mock.restore();
  return { failed: stats.failed, text };
}

it('a sweep fails only if too many seeds are inconclusive', (context) => {
  const within = sweepOf(context, 1000, 13);
  assert.equal(within.failed, 0);
  assert.match(within.text, /^13 seeds were inconclusive/m);
  const beyond = sweepOf(context, 1000, 14);
  assert.equal(beyond.failed, 1);
  assert.match(beyond.text, /^FAILED: 14 seeds were inconclusive/m);
});
