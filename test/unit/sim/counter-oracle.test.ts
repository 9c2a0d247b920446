/** The counter oracle: which replies to increments are linearizable, and which are not. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { OpRecord } from '../../../sim/monitors/history.ts';
import { counterViolation } from '../../../sim/oracles/linearizable.ts';

/** Builds a history from each increment's invocation, return and reply. The return is `undefined` if there was none. */
function ops(...increments: readonly (readonly [number, number | undefined, number?])[]): OpRecord[] {
  return increments.map(([invokeOrder, end, reply = 0], id) => {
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

describe('the counter oracle', () => {
  for (const [name, history] of [
    ['sequential increments', ops([1, 2, 1], [3, 4, 2])],
    ['concurrent increments that return in any order', ops([1, 10, 2], [2, 9, 1], [3, 8, 3])],
    ['an unanswered increment that took effect', ops([1, undefined], [2, 3, 2])],
    ['an unanswered increment that took effect later', ops([1, undefined], [2, 3, 1], [4, 5, 3])],
    ['a history in which no increment was answered', ops([1, undefined], [2, undefined])],
  ] as const) {
    it(`accepts ${name}`, () => assert.equal(counterViolation(history), undefined));
  }
  for (const [name, history] of [
    ['two increments with the same reply', ops([1, 4, 1], [2, 3, 1])],
    ['a reply below that of an earlier increment', ops([1, 2, 2], [3, 4, 1], [0, undefined])],
    ['a reply above the number of increments', ops([1, 2, 2])],
    ['a reply that includes a later increment', ops([1, 2, 2], [3, undefined])],
    ['an unanswered increment that counts twice', ops([1, undefined], [2, 3, 2], [4, 5, 4])],
  ] as const) {
    it(`rejects ${name}`, () => assert.notEqual(counterViolation(history), undefined));
  }
});
