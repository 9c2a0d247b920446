/** The judge of counters: what increments may answer, and what no order explains. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { OpRecord } from '../../../sim/history.ts';
import { counterViolation } from '../../../sim/oracles/linearizable.ts';

/** Begins, ends and answers of increments; an end of `undefined` for one that never returned. */
function ops(...told: readonly (readonly [number, number | undefined, number?])[]): OpRecord[] {
  return told.map(([invokeOrder, end, reply = 0], id) => {
    const outcome = end === undefined ? 'unknown' : 'ok';
    return {
      id,
      kind: 'incr',
      key: 1,
      node: 0,
      invokedAt: 0,
      invokeOrder,
      returnOrder: end ?? Infinity,
      outcome,
      reply,
    } as OpRecord;
  });
}

describe('increments of one counter', () => {
  for (const [what, history] of [
    ['one after the other', ops([1, 2, 1], [3, 4, 2])],
    ['at once, answered in any order', ops([1, 10, 2], [2, 9, 1], [3, 8, 3])],
    ['one of which was lost and counts', ops([1, undefined], [2, 3, 2])],
    ['one of which was lost and counts later', ops([1, undefined], [2, 3, 1], [4, 5, 3])],
    ['of which none counts', ops([1, undefined], [2, undefined])],
  ] as const) {
    it(`${what}: are in order`, () => assert.equal(counterViolation(history), undefined));
  }
  for (const [what, history] of [
    ['two answered the same', ops([1, 4, 1], [2, 3, 1])],
    ['one answered less than an earlier one', ops([1, 2, 2], [3, 4, 1], [0, undefined])],
    ['a sum that nobody can have brought about', ops([1, 2, 2])],
    ['a sum by one who asked later', ops([1, 2, 2], [3, undefined])],
    ['one lost increment counted twice', ops([1, undefined], [2, 3, 2], [4, 5, 4])],
  ] as const) {
    it(`${what}: are not`, () => assert.notEqual(counterViolation(history), undefined));
  }
});
