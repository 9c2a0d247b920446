/** The throttle by hand: who may go on, in what order, what it costs, and how it gives way. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { NODE_LIMITS_DEFAULT } from '../../../src/node/api/options.ts';
import { Throttle } from '../../../src/node/scheduling/throttle.ts';

const limits = { ...NODE_LIMITS_DEFAULT, moveBytesPerSecond: 8 * 1024 * 1024 };

/** Some time, tick by tick. @returns milliseconds of urgent work that were done in it */
function work(throttle: Throttle, from: number, ms: number, lateMs: number, requests = 0): number {
  const before = throttle.urgent.spent;
  for (let now = from; now < from + ms; now += 5) {
    throttle.tick(now, lateMs, requests);
    while (throttle.urgent.isOpen) throttle.urgent.spend(0.1);
  }
  return throttle.urgent.spent - before;
}

/** Fetches without end, 24 sessions of them, each of so many bytes; an answer takes 10 ms. */
function fetched(throttle: Throttle, ms: number, bytes: number, lateMs: number): number[] {
  const answers: { readonly at: number }[] = [];
  const perTick: number[] = [];
  let now = 0;
  const ask = (): void => void answers.push({ at: now + 10 });
  for (let i = 0; i < 24; i++) throttle.whenFetchAllowed(ask);
  for (; now < ms; now += 5) {
    throttle.tick(now, lateMs, 0);
    const due = answers.filter(({ at }) => at <= now);
    for (const answer of due) {
      answers.splice(answers.indexOf(answer), 1);
      throttle.fetched(bytes);
      throttle.whenFetchAllowed(ask);
    }
    perTick.push(due.length);
    throttle.release();
  }
  return perTick;
}

describe('background work', () => {
  it('goes on within seconds after the process stood still for a minute in the middle of it', () => {
    for (const urgent of [false, true]) {
      const throttle = new Throttle(limits);
      throttle.tick(0, 0, 0);
      throttle.time(urgent).spend(60_000);
      assert.equal(throttle.time(urgent).isOpen, false);
      for (let now = 60_000; now < 63_000; now += 5) throttle.tick(now, 0, 0);
      assert.equal(throttle.time(urgent).isOpen, true);
    }
  });

  it('takes all that it may on a machine with room', () => {
    const done = work(new Throttle(limits), 0, 10_000, 0.3);
    assert.ok(done > 2950 && done < 3050, `${done} ms in ten seconds, at 30 %`);
  });

  it('gives routine anti-entropy a quarter of its time while many requests wait, and urgent work all', () => {
    const routinePercent = (requests: number): number => {
      const throttle = new Throttle(limits);
      for (let now = 0; now < 10_000; now += 5) {
        throttle.tick(now, 0, requests);
        while (throttle.routine.isOpen) throttle.routine.spend(0.1);
      }
      return Math.round(throttle.routine.spent / 25) / 4;
    };
    assert.deepEqual([routinePercent(8), routinePercent(9)], [5, 1.25]);
    assert.ok(work(new Throttle(limits), 0, 10_000, 0, 9) > 2950);
  });

  it('gives way within half a second where ticks come late, and never stops', () => {
    const throttle = new Throttle(limits);
    work(throttle, 0, 500, 7);
    const done = work(throttle, 500, 10_000, 7);
    assert.ok(done > 450 && done < 600, `${done} ms in ten seconds`);
  });

  it('gives way at once where one tick comes late, and is back within two seconds', () => {
    const throttle = new Throttle(limits);
    work(throttle, 0, 1000, 0.3);
    work(throttle, 1000, 5, 12);
    const done = work(throttle, 1005, 100, 0.3);
    assert.ok(done > 13 && done < 18, `${done} ms in 100`);
    work(throttle, 1105, 1900, 0.3);
    assert.ok(work(throttle, 3005, 100, 0.3) > 28);
  });
});

describe('what moves', () => {
  it('comes a little at a time, at the rate that is allowed, however many sessions fetch', () => {
    for (const bytes of [4096, 65_536]) {
      const perTick = fetched(new Throttle(limits), 20_000, bytes, 0);
      const perSecond = (perTick.slice(1000).reduce((sum, count) => sum + count, 0) * bytes) / 15;
      const share = perSecond / limits.moveBytesPerSecond;
      // Small pages are held up by the sessions there are: 24 at a time, 10 ms each.
      const most = Math.min(1, (24 * bytes * 100) / limits.moveBytesPerSecond);
      assert.ok(share > most * 0.75 && share < 1.05, `${share} of the rate with ${bytes} bytes a page`);
      assert.ok(Math.max(...perTick) <= 12, `${Math.max(...perTick)} pages in one tick`);
    }
  });

  it('gives way where ticks come late', () => {
    const perTick = fetched(new Throttle(limits), 20_000, 65_536, 20);
    const perSecond = (perTick.slice(1000).reduce((sum, count) => sum + count, 0) * 65_536) / 15;
    const share = perSecond / limits.moveBytesPerSecond;
    assert.ok(share > 0.03 && share < 0.1, `${share} of the rate`);
  });
});

describe('who waits', () => {
  it('goes on in the order of coming, and what one spends the next has not', () => {
    const throttle = new Throttle(limits);
    const order: number[] = [];
    throttle.tick(0, 0, 0);
    throttle.urgent.spend(100);
    for (let i = 0; i < 3; i++) {
      throttle.urgent.whenOpen(() => {
        order.push(i);
        throttle.urgent.spend(20);
      });
    }
    assert.ok(throttle.hasWaiters);
    const seen: number[] = [];
    for (let now = 0; now < 3000; now += 5) {
      throttle.tick(now, 0, 0);
      throttle.release();
      if (order.length > seen.length) seen.push(order.length);
    }
    assert.deepEqual(order, [0, 1, 2]);
    assert.deepEqual(seen, [1, 2, 3], 'one after the other');
    assert.equal(throttle.hasWaiters, false);
  });

  it('does not overtake those who wait for the same', () => {
    const throttle = new Throttle(limits);
    const order: string[] = [];
    throttle.tick(0, 0, 0);
    throttle.routine.spend(11);
    throttle.routine.whenOpen(() => order.push('first'));
    // There is enough again, but nobody was let on yet.
    throttle.tick(1000, 0, 0);
    throttle.routine.whenOpen(() => order.push('second'));
    assert.deepEqual(order, []);
    throttle.release();
    assert.deepEqual(order, ['first', 'second']);
  });
});
