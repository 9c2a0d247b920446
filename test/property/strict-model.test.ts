/** The rules of strict slots hold in random histories of their model, and each of them is needed. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { holds, type ModelOptions } from '../support/strict-model.ts';

function firstFailure(options: ModelOptions, from: number, seeds: number): number | undefined {
  for (let seed = from; seed < from + seeds; seed++) if (!holds(seed, options)) return seed;
  return undefined;
}

describe('one strict slot', () => {
  for (const [what, options] of [
    ['with three owners', {}],
    ['with five', { nodes: 5 }],
    ['whose owners change', { isChanging: true }],
    ['whose ballots outlast epochs', { isChanging: true, keepsBallots: true }],
  ] as const) {
    it(`${what} is linearizable`, () => assert.equal(firstFailure(options, 1, 12_000), undefined));
  }

  for (const [what, options] of [
    ['a flush', { isFlushing: true }],
    ['a flush at five owners', { isFlushing: true, nodes: 5 }],
    ['keys that expire', { isExpiring: true }],
    ['both', { isFlushing: true, isExpiring: true }],
    [
      'one clock, by which a key expires for good',
      { isExpiring: true, hasOneClock: true, wish: 'expired-for-good' },
    ],
  ] as const) {
    it(`is as promised with ${what}`, () => assert.equal(firstFailure(options, 1, 5000), undefined));
  }

  for (const [what, options] of [
    ['three owners', {}],
    ['five', { nodes: 5 }],
    ['owners that change', { isChanging: true }],
    ['ballots that outlast epochs', { isChanging: true, keepsBallots: true }],
    ['a flush', { isFlushing: true }],
  ] as const) {
    it(`executes a retried request once, with ${what}`, () =>
      assert.equal(firstFailure({ ...options, isRetrying: true }, 1, 1500), undefined));
  }

  for (const [what, options, seeds] of [
    ['three replicas', {}, 6000],
    ['five replicas', { nodes: 5 }, 3000],
    ['a flush', { isFlushing: true }, 3000],
    ['retries', { isRetrying: true }, 1000],
  ] as const) {
    it(`is linearizable with learners and ${what}`, () =>
      assert.equal(firstFailure({ ...options, hasLearners: true }, 1, seeds), undefined));
  }

  it('counts no node for a flush that lost its disk meanwhile', () =>
    assert.ok(holds(58_824, { isFlushing: true })));

  // One history in thousands shows these.
  for (const [mutant, seed] of [
    ['withdrawn-receipt-kept', 2165],
    ['flushed-reply-kept', 7866],
  ] as const) {
    it(`is not with the mistake ${mutant}`, () => {
      const options = { isRetrying: true, isFlushing: true };
      assert.deepEqual([holds(seed, options), holds(seed, { ...options, mutant })], [true, false]);
    });
  }

  it('is not with the mistake ballot-survives-switch', () => {
    const options = { isChanging: true, keepsBallots: true };
    const mutant = 'ballot-survives-switch';
    assert.deepEqual([holds(242_050, options), holds(242_050, { ...options, mutant })], [true, false]);
  });

  // The limits that docs/internals/consensus.md names.
  for (const [wish, options] of [
    ['unknown-flush-atomic', { isFlushing: true }],
    ['expired-for-good', { isExpiring: true }],
  ] as const) {
    it(`does not grant the wish ${wish}`, () =>
      assert.notEqual(firstFailure({ ...options, wish }, 1, 3000), undefined));
  }

  for (const [mutant, options, seeds] of [
    ['promise-not-kept', {}, 3000],
    ['write-below-promise', {}, 3000],
    ['write-one-short', {}, 1000],
    ['ask-one-short', {}, 1000],
    ['applied-at-once', {}, 2000],
    ['carry-forgotten', {}, 3000],
    ['undecided-shown', {}, 2000],
    ['pending-dropped', {}, 1000],
    ['term-unfounded', {}, 4000],
    ['open-ignored', {}, 20_000],
    ['applied-by-one', {}, 30_000],
    ['relearned-from-one', {}, 10_000],
    ['memory-kept', {}, 10_000],
    ['memory-unconfirmed', {}, 10_000],
    ['guards-ignored', {}, 10_000],
    ['guarded-taken-first', {}, 10_000],
    ['earlier-run-counted', {}, 10_000],
    ['joint-write-one-list', { isChanging: true }, 20_000],
    ['flush-clocks-of-one', { isFlushing: true }, 5000],
    ['flush-stamp-of-one', { isFlushing: true }, 5000],
    ['record-before-flush', { isFlushing: true }, 5000],
    ['confirm-before-flush', { isFlushing: true }, 5000],
    ['overtaken-flush-counted', { isFlushing: true }, 5000],
    ['found-outlives-flush', { isFlushing: true }, 5000],
    ['withdrawn-not-replaced', { isFlushing: true }, 5000],
    ['flush-not-learned', { isFlushing: true }, 5000],
    ['flush-shown-unspread', { isFlushing: true }, 15_000],
    ['learned-before-commit', { hasLearners: true }, 5000],
    ['learner-stores-nothing', { hasLearners: true }, 5000],
    ['fence-ignored', { isRetrying: true }, 5000],
    ['answered-retry-admitted', { isRetrying: true }, 5000],
    ['receipts-not-recovered', { isRetrying: true }, 5000],
    ['receipts-not-carried', { isRetrying: true }, 5000],
    ['receipt-answered-at-once', { isRetrying: true }, 5000],
    ['expired-row-missing', { isExpiring: true }, 5000],
    ['expired-by-replica', { isExpiring: true }, 5000],
  ] as const) {
    it(`is not with the mistake ${mutant}`, () =>
      assert.notEqual(
        firstFailure({ ...options, mutant }, 1, seeds),
        undefined,
        `not seen in ${seeds} runs`,
      ));
  }
});
