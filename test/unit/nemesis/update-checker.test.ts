/** The judge of counters, transactions and locks: a history that breaks each promise, and one close to it that does not. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { checkUpdates } from '../../nemesis/update-checker.ts';
import type { Count, Hold, KeyPolicy } from '../../nemesis/update-history.ts';

const policy: KeyPolicy = 'strict';
const common = { policy, client: 'test', outcome: 'ok' } as const;

/** An increment that was told `count`, from `at` to a moment later. */
const add = (count: number | null, at: number, fields: Partial<Count> = {}): Count => {
  return { ...common, key: 'c', kind: 'add', at, end: at + 1, count, ...fields };
};
const unknown = (at: number): Count => add(null, at, { outcome: 'unknown' });
const read = (count: number | null, at: number, fields: Partial<Count> = {}): Count => {
  return add(count, at, { kind: 'read', ...fields });
};
const hold = (from: number, until: number, fields: Partial<Hold> = {}): Hold => {
  return { policy, client: 'test', key: 'l', token: `t${from}`, from, until, found: '', ...fields };
};

/** What was broken, without the examples. */
function promises(counts: readonly Count[], atEnd: readonly Count[], holds: readonly Hold[] = []): string[] {
  const { violations } = checkUpdates({ counts: [...counts], holds: [...holds] }, atEnd);
  return violations.map(({ guarantee }) => guarantee);
}

const MISCOUNTED = 'a strict counter ended too low or too high';
const TWICE = 'a strict counter gave a number twice';
const NO_ORDER = 'a strict counter is not linearizable';
const HALF = 'half a strict transaction was seen';
const HELD = 'a strict lock was held by two, or taken away';

describe('the judge of updates', () => {
  it('finds an increment that was lost, through whichever node, or done twice', () => {
    const two = [add(1, 0), add(2, 10)];
    assert.deepEqual(promises(two, [read(2, 100), read(2, 110)]), []);
    assert.deepEqual(promises(two, [read(2, 100), read(1, 110)]), [MISCOUNTED, NO_ORDER]);
    assert.deepEqual(promises(two, [read(3, 100)]), [MISCOUNTED, NO_ORDER]);
    assert.deepEqual(promises(two, [read(null, 100)]), [MISCOUNTED, NO_ORDER]);
  });

  it('lets an increment of unknown outcome count or not, and one that failed not', () => {
    const counts = [add(1, 0), unknown(10)];
    assert.deepEqual(promises(counts, [read(1, 100)]), []);
    assert.deepEqual(promises(counts, [read(2, 100)]), []);
    assert.deepEqual(promises(counts, [read(3, 100)]), [MISCOUNTED, NO_ORDER]);
    const failed = [add(1, 0), add(null, 10, { outcome: 'fail' })];
    assert.deepEqual(promises(failed, [read(2, 100)]), [MISCOUNTED, NO_ORDER]);
  });

  it('finds a number that was given twice', () => {
    assert.deepEqual(promises([add(1, 0), add(1, 0), unknown(0)], [read(2, 100)]), [TWICE, NO_ORDER]);
    assert.deepEqual(promises([add(1, 0), add(1, 0, { key: 'd' })], []), []);
  });

  it('finds counts that no order explains, though each number came once', () => {
    assert.deepEqual(promises([add(2, 0), add(1, 10)], [read(2, 100)]), [NO_ORDER]);
    assert.deepEqual(promises([add(2, 0, { end: 20 }), add(1, 10)], [read(2, 100)]), []);
    assert.deepEqual(promises([add(1, 0), read(null, 10)], [read(1, 100)]), [NO_ORDER]);
  });

  it('finds half a transaction, under load or at the end', () => {
    const whole = { key: 'p', partner: -1 };
    assert.deepEqual(promises([add(1, 0, whole)], [read(1, 100, whole)]), []);
    assert.deepEqual(promises([add(1, 0, whole)], [read(1, 100, { key: 'p', partner: null })]), [HALF]);
    assert.deepEqual(promises([add(1, 0, { key: 'p', partner: 0 })], [read(1, 100, whole)]), [HALF]);
  });

  it('finds a lock that two held at once, and one that was taken away', () => {
    assert.deepEqual(promises([], [], [hold(0, 10), hold(10, 20), hold(5, 8, { key: 'other' })]), []);
    assert.deepEqual(promises([], [], [hold(9, 20), hold(0, 10)]), [HELD]);
    assert.deepEqual(promises([], [], [hold(0, 100), hold(10, 20), hold(30, 40)]), [HELD]);
    assert.deepEqual(promises([], [], [hold(0, 10, { found: '(nil)' })]), [HELD]);
  });

  it('does not pass a counter that could not be read', () => {
    const silent = read(null, 100, { outcome: 'unknown' });
    assert.deepEqual(promises([add(1, 0)], [silent]), ['a strict counter could not be read at the end']);
  });

  it('only tells what went wrong under the default policy', () => {
    const loose = { policy: 'loose' } as const;
    const counts = [add(1, 0, loose), add(1, 5, loose), add(2, 10, { ...loose, key: 'p', partner: -1 })];
    const holds = [hold(0, 10, loose), hold(5, 15, loose)];
    const judgement = checkUpdates({ counts, holds }, [read(1, 100, loose)]);
    assert.deepEqual(judgement.violations, []);
    const wrong = { miscounted: 1, numbersTwice: 1, halvesSeen: 1, heldByTwo: 1 };
    assert.deepEqual(judgement.loose, { increments: 3, unknown: 0, holds: 2, ...wrong });
    assert.deepEqual(judgement.strict.increments, 0);
  });
});
