/**
 * The checker of counters, transactions and locks: a history that violates each guarantee, and a similar one that does
 * not.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { checkUpdates } from '../../nemesis/update-checker.ts';
import type { Count, Hold, KeyPolicy } from '../../nemesis/update-history.ts';

const policy: KeyPolicy = 'strict';
const common = { policy, client: 'test', outcome: 'ok' } as const;

/** Returns an increment that starts at `at` and returns `count` a moment later. */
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

/** Returns the violated guarantees, without the examples. */
function violationsOf(
  counts: readonly Count[],
  atEnd: readonly Count[],
  holds: readonly Hold[] = [],
): string[] {
  const { violations } = checkUpdates({ counts: [...counts], holds: [...holds] }, atEnd);
  return violations.map(({ guarantee }) => guarantee);
}

const MISCOUNTED = 'a strict counter ended too low or too high';
const TWICE = 'a strict counter gave a number twice';
const NO_ORDER = 'a strict counter is not linearizable';
const HALF = 'half a strict transaction was seen';
const HELD = 'a strict lock was held by two, or taken away';

describe('the update checker', () => {
  it('finds an increment that is lost at any node, or applied twice', () => {
    const two = [add(1, 0), add(2, 10)];
    assert.deepEqual(violationsOf(two, [read(2, 100), read(2, 110)]), []);
    assert.deepEqual(violationsOf(two, [read(2, 100), read(1, 110)]), [MISCOUNTED, NO_ORDER]);
    assert.deepEqual(violationsOf(two, [read(3, 100)]), [MISCOUNTED, NO_ORDER]);
    assert.deepEqual(violationsOf(two, [read(null, 100)]), [MISCOUNTED, NO_ORDER]);
  });

  it('allows an increment of unknown outcome to count or not, and a failed one only not to count', () => {
    const counts = [add(1, 0), unknown(10)];
    assert.deepEqual(violationsOf(counts, [read(1, 100)]), []);
    assert.deepEqual(violationsOf(counts, [read(2, 100)]), []);
    assert.deepEqual(violationsOf(counts, [read(3, 100)]), [MISCOUNTED, NO_ORDER]);
    const failed = [add(1, 0), add(null, 10, { outcome: 'fail' })];
    assert.deepEqual(violationsOf(failed, [read(2, 100)]), [MISCOUNTED, NO_ORDER]);
  });

  it('finds a number that was returned twice', () => {
    assert.deepEqual(violationsOf([add(1, 0), add(1, 0), unknown(0)], [read(2, 100)]), [TWICE, NO_ORDER]);
    assert.deepEqual(violationsOf([add(1, 0), add(1, 0, { key: 'd' })], []), []);
  });

  it('finds counts that no order explains, although each number was returned once', () => {
    assert.deepEqual(violationsOf([add(2, 0), add(1, 10)], [read(2, 100)]), [NO_ORDER]);
    assert.deepEqual(violationsOf([add(2, 0, { end: 20 }), add(1, 10)], [read(2, 100)]), []);
    assert.deepEqual(violationsOf([add(1, 0), read(null, 10)], [read(1, 100)]), [NO_ORDER]);
  });

  it('finds half a transaction, under load or at the end', () => {
    const whole = { key: 'p', partner: -1 };
    assert.deepEqual(violationsOf([add(1, 0, whole)], [read(1, 100, whole)]), []);
    assert.deepEqual(violationsOf([add(1, 0, whole)], [read(1, 100, { key: 'p', partner: null })]), [HALF]);
    assert.deepEqual(violationsOf([add(1, 0, { key: 'p', partner: 0 })], [read(1, 100, whole)]), [HALF]);
  });

  it('finds a lock with two holders, and one that was taken from its holder', () => {
    assert.deepEqual(violationsOf([], [], [hold(0, 10), hold(10, 20), hold(5, 8, { key: 'other' })]), []);
    assert.deepEqual(violationsOf([], [], [hold(9, 20), hold(0, 10)]), [HELD]);
    assert.deepEqual(violationsOf([], [], [hold(0, 100), hold(10, 20), hold(30, 40)]), [HELD]);
    assert.deepEqual(violationsOf([], [], [hold(0, 10, { found: '(nil)' })]), [HELD]);
  });

  it('does not pass a counter that could not be read', () => {
    const silent = read(null, 100, { outcome: 'unknown' });
    assert.deepEqual(violationsOf([add(1, 0)], [silent]), ['a strict counter could not be read at the end']);
  });

  it('only counts anomalies under the default policy, without reporting a violation', () => {
    const loose = { policy: 'loose' } as const;
    const counts = [add(1, 0, loose), add(1, 5, loose), add(2, 10, { ...loose, key: 'p', partner: -1 })];
    const holds = [hold(0, 10, loose), hold(5, 15, loose)];
    const result = checkUpdates({ counts, holds }, [read(1, 100, loose)]);
    assert.deepEqual(result.violations, []);
    const wrong = { miscounted: 1, numbersTwice: 1, halvesSeen: 1, heldByTwo: 1 };
    assert.deepEqual(result.loose, { increments: 3, unknown: 0, holds: 2, ...wrong });
    assert.deepEqual(result.strict.increments, 0);
  });
});
