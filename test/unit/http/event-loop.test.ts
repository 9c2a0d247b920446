/** Event-loop statistics cover at least a second, however often they are read. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { EventLoopMonitor } from '../../../src/http/event-loop.ts';

function block(ms: number): void {
  const until = performance.now() + ms;
  while (performance.now() < until);
}

test('a blocked loop is measured, and an immediate second read returns the same statistics', async () => {
  const monitor = new EventLoopMonitor();
  try {
    assert.equal(monitor.read(), undefined, 'there are no statistics yet');
    for (let i = 0; i < 4; i++) {
      await delay(100);
      block(180);
    }
    await delay(100);
    const stats = monitor.read();
    assert.ok(stats !== undefined);
    const { min, p50, p90, p99, max } = stats.lag;
    assert.ok(max > 0.1 && p99 > 0.1, `lag ${JSON.stringify(stats.lag)}`);
    assert.ok(min <= p50 && p50 <= p90 && p90 <= p99, `lag ${JSON.stringify(stats.lag)}`);
    assert.ok(stats.utilization > 0.4 && stats.utilization < 1, `utilization ${stats.utilization}`);
    assert.equal(monitor.read(), stats, 'the second read does not start an empty window');
  } finally {
    monitor.close();
  }
});
