/** The oracle of blind writes and updates, on short written histories of one key. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Coverage } from '../../../sim/monitors/coverage.ts';
import { checkOverwrites } from '../../../sim/oracles/overwrites.ts';
import { drawPlan, type PlanBias } from '../../../sim/plans/plan.ts';
import type { Call } from '../../../sim/workloads/client.ts';
import { OVERWRITTEN_KEYS, type Overwrite } from '../../../sim/workloads/overwrites.ts';
import { fallbackOf } from '../../support/fallbacks.ts';

/** A request that takes 10 ms, and writes its position. `seen` is the position that it returns. */
type Step = readonly [kind: Overwrite['kind'], atMs: number, seen?: number | null, outcome?: Call['outcome']];

/** Returns the oracle of the first finding. The cluster has three nodes and `PA/EC`, and a SET falls back at `after`. */
function check(
  steps: readonly Step[],
  last: number,
  bias: PlanBias = { transfers: true },
  after = 0,
): string {
  const plan = drawPlan(1, { nodes: [3], n: 3, r: 2, w: 2, strict: false, faultFree: true, ...bias });
  const all: Step[] = [...steps, ['get', 9000, last]];
  const overwrites = all.map(([kind, atMs, seen = null, outcome = 'ok'], at): Overwrite => {
    const [sentAt, answeredAt] = [1000 * atMs, 1000 * (atMs + 10)];
    const call = { text: kind, sentAt, answeredAt, outcome, reply: seen === null ? null : String(seen) };
    const value = kind === 'get' ? '' : String(at);
    return { kind, keys: OVERWRITTEN_KEYS, value, call: { ...call, error: undefined, replies: [] } };
  });
  const [finding] = checkOverwrites({
    plan,
    overwrites,
    history: [],
    fallbacks: after === Infinity ? [] : [fallbackOf('set', '', after, { keys: OVERWRITTEN_KEYS })],
    coverage: new Coverage(),
  });
  return finding?.oracle ?? '';
}

describe('a blind write that races with an update', () => {
  const race = (kind: Overwrite['kind']): Step[] => [
    [kind, 0],
    ['getset', 5],
  ];

  it('may be overwritten unobserved only if it is a SET and a request has fallen back', () => {
    assert.equal(check(race('set'), 1, {}, Infinity), 'P6');
    assert.equal(check(race('set'), 1), '');
    assert.equal(check(race('set'), 1, { strict: true }), 'P6');
    assert.equal(check(race('set'), 0, { strict: true }), '');
  });

  it('must be ordered with the update if it is an MSET that is not split by slot', () => {
    assert.equal(check(race('mset'), 0), '');
    assert.equal(
      check(
        [
          ['mset', 0],
          ['getset', 5, 0],
        ],
        1,
      ),
      '',
    );
    assert.equal(check(race('mset'), 1), 'P14');
    assert.equal(check(race('mset'), 1, { split: true }), '');
  });
});

describe('a key with blind writes and updates', () => {
  it('violates exactly-once, not P14, if one update overwrites another after an MSET', () => {
    assert.equal(
      check(
        [
          ['mset', 0],
          ['getset', 20, 0],
          ['getset', 25, 0],
        ],
        2,
      ),
      'exactly-once',
    );
  });

  it('never has the value of a failed write', () => {
    assert.equal(check([['set', 0, null, 'unknown']], 0), '');
    assert.equal(check([['set', 0, null, 'fail']], 0), 'P2');
  });

  it('must keep a SET that races with no other request', () => {
    assert.equal(
      check(
        [
          ['set', 0],
          ['set', 100],
        ],
        0,
      ),
      '',
    );
    assert.equal(
      check(
        [
          ['set', 0],
          ['set', 1000],
        ],
        0,
      ),
      'P1',
    );
    assert.equal(
      check(
        [
          ['set', 0],
          ['set', 1000],
          ['getset', 2000, 0],
        ],
        2,
        {},
        3e6,
      ),
      'P6',
    );
  });
});
