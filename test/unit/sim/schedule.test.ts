/** Virtual time: the order of scheduled events, skewed and drifting clocks, and the trace hash. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { EPOCH_MS, SimClock } from '../../../sim/world/clock.ts';
import { Schedule } from '../../../sim/world/schedule.ts';
import { EVENT, Trace } from '../../../sim/world/trace.ts';
import { Prng } from '../../../src/base/prng.ts';

describe('schedule', () => {
  it('runs events in order of time, and simultaneous ones in the order in which they were scheduled', () => {
    const schedule = new Schedule();
    const prng = new Prng(3);
    const happened: { time: number; order: number }[] = [];
    for (let order = 0; order < 2000; order++) {
      const time = prng.below(100);
      schedule.at(time, () => {
        assert.equal(schedule.now, time);
        happened.push({ time, order });
      });
    }
    schedule.runUntil(49);
    assert.equal(schedule.now, 49);
    assert.ok(happened.every(({ time }) => time <= 49));
    schedule.runUntil(1000);
    const sorted = happened.toSorted((a, b) => a.time - b.time || a.order - b.order);
    assert.deepEqual(happened, sorted);
    assert.equal(happened.length, 2000);
    assert.equal(schedule.size, 0);
  });

  it('runs events for the past or the present after those that are already due', () => {
    const schedule = new Schedule();
    const happened: string[] = [];
    schedule.at(10, () => {
      happened.push('first');
      schedule.at(3, () => happened.push('late'));
      schedule.after(0, () => happened.push('after'));
    });
    schedule.at(10, () => happened.push('second'));
    schedule.runUntil(10);
    assert.deepEqual(happened, ['first', 'second', 'late', 'after']);
  });

  it('keeps whole microseconds, so that no event runs early', () => {
    const schedule = new Schedule();
    schedule.runUntil((320 + 1948.104) * 1000 + 0.3);
    const due = schedule.now + 1000;
    let isDue = false;
    schedule.at(due, () => {
      isDue = schedule.now >= due;
    });
    schedule.runUntil(due);
    assert.ok(isDue);
  });
});

describe('simulated clock', () => {
  it('applies skew, drift and jumps to the wall clock, but only drift to the monotonic clock', () => {
    const schedule = new Schedule();
    const clock = new SimClock(schedule, { skewMs: -150, driftPpm: 1000 });
    assert.equal(clock.wall(), EPOCH_MS - 150);
    const before = clock.monotonic();
    schedule.runUntil(10_000_000);
    assert.equal(clock.wall(), EPOCH_MS - 150 + 10_010);
    assert.ok(Math.abs(clock.monotonic() - before - 10_010) < 1e-6);
    clock.setSkew(200);
    assert.equal(clock.wall(), EPOCH_MS + 200 + 10_010);
    clock.reboot(5000);
    assert.ok(Math.abs(clock.monotonic() - 15_010) < 1e-6);
  });
});

describe('trace', () => {
  it('has a hash that depends on every field of an event, and on the order of events', () => {
    const hash = (events: readonly (readonly [number, number, number, number])[]): string => {
      const trace = new Trace();
      for (const [now, node, detail, more] of events) trace.add(now, EVENT.frame, node, detail, more);
      return trace.hash;
    };
    const base = [
      [5, 1, 77, 9],
      [6, 2, 78, 9],
    ] as const;
    const others = [
      [[6, 2, 78, 9] as const, [5, 1, 77, 9] as const],
      [[5, 1, 77, 9] as const, [7, 2, 78, 9] as const],
      [[5, 1, 77, 9] as const, [6, 3, 78, 9] as const],
      [[5, 1, 77, 9] as const, [6, 2, 79, 9] as const],
      [[5, 1, 77, 9] as const, [6, 2, 78, 8] as const],
    ];
    assert.equal(hash(base), hash(base));
    const hashes = new Set([base, ...others].map(hash));
    assert.equal(hashes.size, 6);
    assert.match(hash(base), /^[0-9a-f]{16}$/);
  });
});
