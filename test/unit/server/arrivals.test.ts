/** A paused connection remembers the arrival of a bounded number of chunks. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Arrivals } from '../../../src/server/arrivals.ts';

/** Chunks of ten bytes arrive at the times 0, 1, 2 and so on. Returns the time that is reported for the end of each. */
function timesOf(count: number): number[] {
  const arrivals = new Arrivals(0);
  for (let at = 1; at < count; at++) {
    arrivals.keep(10 * at);
    arrivals.latest = at;
  }
  return Array.from({ length: count }, (_, at) => arrivals.of(10 * (at + 1)));
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

test('64 waiting chunks and the latest one keep their own times', () => {
  assert.deepEqual(timesOf(65), upTo(65));
});

test('a further waiting chunk gets the time of the latest one', () => {
  assert.deepEqual(timesOf(66), [...upTo(64), 65, 65]);
});
