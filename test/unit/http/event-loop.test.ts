/** Figures of the event loop: those of a stretch of a second at least, whoever looks and how often. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { EventLoopMonitor } from '../../../src/http/event-loop.ts';

function block(ms: number): void {
  const until = performance.now() + ms;
  while (performance.now() < until);
}

test('a blocked loop shows, and a second look at once does not wipe it out', async () => {
  const watch = new EventLoopMonitor();
  try {
    assert.equal(watch.read(), undefined, 'nothing can be said yet');
    for (let i = 0; i < 4; i++) {
      await delay(100);
      block(180);
    }
    await delay(100);
    const figures = watch.read();
    assert.ok(figures !== undefined);
    const { min, p50, p90, p99, max } = figures.lag;
    assert.ok(max > 0.1 && p99 > 0.1, `late by ${JSON.stringify(figures.lag)}`);
    assert.ok(min <= p50 && p50 <= p90 && p90 <= p99, `late by ${JSON.stringify(figures.lag)}`);
    assert.ok(figures.utilization > 0.4 && figures.utilization < 1, `busy ${figures.utilization}`);
    assert.equal(watch.read(), figures, 'the same, and not "no delay, busy all the time"');
  } finally {
    watch.close();
  }
});
