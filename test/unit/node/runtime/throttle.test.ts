/** The throttle of background work: its budgets, the order of its waiters, and how it yields to clients. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import { Throttle } from '../../../../src/node/runtime/throttle.ts';

const limits = { ...NODE_LIMITS_DEFAULT, moveBytesPerSecond: 8 * 1024 * 1024 };

/** Runs urgent work for `ms`, tick by tick. Returns how many milliseconds of work the budget allowed. */
function work(throttle: Throttle, from: number, ms: number, lateMs: number, requests = 0): number {
  const before = throttle.urgent.spent;
  for (let now = from; now < from + ms; now += 5) {
    throttle.tick(now, lateMs, requests);
    while (throttle.urgent.isOpen) throttle.urgent.spend(0.1);
  }
  return throttle.urgent.spent - before;
}

/** Runs 24 sessions that keep fetching pages of `bytes`, each in 10 ms. Returns the number of pages in each tick. */
function fetched(throttle: Throttle, ms: number, bytes: number, lateMs: number): number[] {
  const replies: { readonly at: number }[] = [];
  const perTick: number[] = [];
  let now = 0;
  const request = (): void => void replies.push({ at: now + 10 });
  for (let i = 0; i < 24; i++) throttle.whenFetchAllowed(request);
  for (; now < ms; now += 5) {
    throttle.tick(now, lateMs, 0);
    const due = replies.filter(({ at }) => at <= now);
    for (const reply of due) {
      replies.splice(replies.indexOf(reply), 1);
      throttle.fetched(bytes);
      throttle.whenFetchAllowed(request);
    }
    perTick.push(due.length);
    throttle.release();
  }
  return perTick;
}

describe('background work', () => {
  it('resumes within seconds after the process was paused for a minute in the middle of it', () => {
    for (const urgent of [false, true]) {
      const throttle = new Throttle(limits);
      throttle.tick(0, 0, 0);
      throttle.time(urgent).spend(60_000);
      assert.equal(throttle.time(urgent).isOpen, false);
      for (let now = 60_000; now < 63_000; now += 5) throttle.tick(now, 0, 0);
      assert.equal(throttle.time(urgent).isOpen, true);
    }
  });

  it('uses its full share on an idle machine', () => {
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

  it('yields within half a second while ticks are late, but never stops', () => {
    const throttle = new Throttle(limits);
    work(throttle, 0, 500, 7);
    const done = work(throttle, 500, 10_000, 7);
    assert.ok(done > 450 && done < 600, `${done} ms in ten seconds`);
  });

  it('yields at once after one late tick, and recovers within two seconds', () => {
    const throttle = new Throttle(limits);
    work(throttle, 0, 1000, 0.3);
    work(throttle, 1000, 5, 12);
    const done = work(throttle, 1005, 100, 0.3);
    assert.ok(done > 13 && done < 18, `${done} ms in 100`);
    work(throttle, 1105, 1900, 0.3);
    assert.ok(work(throttle, 3005, 100, 0.3) > 28);
  });
});

describe('rebalancing traffic', () => {
  it('is spread evenly at the configured rate, however many sessions fetch', () => {
    for (const bytes of [4096, 65_536]) {
      const perTick = fetched(new Throttle(limits), 20_000, bytes, 0);
      const perSecond = (perTick.slice(1000).reduce((sum, count) => sum + count, 0) * bytes) / 15;
      const share = perSecond / limits.moveBytesPerSecond;
      // With small pages, the sessions are the limit: 24 at a time, 10 ms each.
      const shareMax = Math.min(1, (24 * bytes * 100) / limits.moveBytesPerSecond);
      assert.ok(share > shareMax * 0.75 && share < 1.05, `${share} of the rate with ${bytes} bytes per page`);
      assert.ok(Math.max(...perTick) <= 12, `${Math.max(...perTick)} pages in one tick`);
    }
  });

  it('slows down while ticks are late', () => {
    const perTick = fetched(new Throttle(limits), 20_000, 65_536, 20);
    const perSecond = (perTick.slice(1000).reduce((sum, count) => sum + count, 0) * 65_536) / 15;
    const share = perSecond / limits.moveBytesPerSecond;
    assert.ok(share > 0.03 && share < 0.1, `${share} of the rate`);
  });
});

describe('the waiters for a budget', () => {
  it('run in order of arrival, each only when the budget has refilled', () => {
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
    assert.deepEqual(seen, [1, 2, 3], 'one waiter runs at a time');
    assert.equal(throttle.hasWaiters, false);
  });

  it('are not overtaken by a new one when the budget has refilled', () => {
    const throttle = new Throttle(limits);
    const order: string[] = [];
    throttle.tick(0, 0, 0);
    throttle.routine.spend(11);
    throttle.routine.whenOpen(() => order.push('first'));
    // The budget has refilled, but no waiter has been released yet.
    throttle.tick(1000, 0, 0);
    throttle.routine.whenOpen(() => order.push('second'));
    assert.deepEqual(order, []);
    throttle.release();
    assert.deepEqual(order, ['first', 'second']);
  });
});
