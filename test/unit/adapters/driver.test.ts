import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { SystemClock } from '../../../src/adapters/clock.ts';
import { NodeDriver } from '../../../src/adapters/driver.ts';
import { delay, until } from '../../support/wait.ts';

const clock = new SystemClock();

describe('NodeDriver', () => {
  it('runs one iteration for many wakes, then flushes the servers', async () => {
    const order: string[] = [];
    const driver = new NodeDriver({ clock });
    driver.onIterationEnd(() => order.push('flush 1'));
    driver.onIterationEnd(() => order.push('flush 2'));
    driver.start({
      endIteration: () => order.push('iteration'),
      tick: () => {},
      isQuiet: false,
      isLoaded: false,
    });
    await delay(5);
    order.length = 0;
    for (let i = 0; i < 100; i++) driver.wake();
    assert.deepEqual(order, []);
    await delay(5);
    assert.deepEqual(order, ['iteration', 'flush 1', 'flush 2']);
    driver.stop();
  });

  it('needs another iteration only for replies that miss the flush', async () => {
    let iterations = 0;
    const driver = new NodeDriver({ clock });
    driver.onIterationEnd(() => {
      if (iterations === 1) driver.wakeToFlush();
    });
    const endIteration = () => {
      if (++iterations === 2) driver.wakeToFlush();
    };
    driver.start({ endIteration, tick: () => {}, isQuiet: false, isLoaded: false });
    await until(() => iterations >= 2, 'two iterations');
    await delay(10);
    driver.stop();
    assert.equal(iterations, 2);
  });

  it('runs another iteration for a wake during an iteration or a flush', async () => {
    let iterations = 0;
    const driver = new NodeDriver({ clock });
    driver.onIterationEnd(() => {
      if (iterations === 3) driver.wake();
    });
    driver.start({
      endIteration: () => {
        iterations += 1;
        if (iterations < 3) driver.wake();
      },
      tick: () => {},
      isQuiet: false,
      isLoaded: false,
    });
    await until(() => iterations === 4, 'four iterations');
    await delay(10);
    assert.equal(iterations, 4);
    driver.stop();
  });

  it('ticks, and measures how late the event loop is', async () => {
    let ticks = 0;
    const driver = new NodeDriver({ clock, tickMs: 5 });
    let lateMaxMs = 0;
    const tick = (): void => {
      ticks += 1;
      lateMaxMs = Math.max(lateMaxMs, driver.lateMs);
    };
    driver.start({ endIteration: () => {}, tick, isQuiet: false, isLoaded: false });
    await until(() => ticks >= 3, 'three ticks');
    lateMaxMs = 0;
    const end = performance.now() + 60;
    while (performance.now() < end);
    await delay(10);
    assert.ok(lateMaxMs >= 40);
    driver.stop();
    const before = ticks;
    await delay(20);
    assert.equal(ticks, before);
  });

  it('ticks less often while the node is quiet, and at the full rate as soon as an iteration finds it busy', async () => {
    let ticks = 0;
    let lateMaxMs = 0;
    const driver = new NodeDriver({ clock, tickMs: 2, quietTickMs: 200 });
    const tick = (): void => {
      ticks += 1;
      lateMaxMs = Math.max(lateMaxMs, driver.lateMs);
    };
    const node = { endIteration: () => {}, tick, isQuiet: true, isLoaded: false };
    driver.start(node);
    await until(() => ticks >= 4, 'quiet ticks');
    ticks = 0;
    await delay(100);
    assert.equal(ticks, 0);
    driver.wake();
    await delay(10);
    assert.equal(ticks, 0, 'an iteration alone does not restore the tick rate');
    lateMaxMs = 0;
    node.isQuiet = false;
    driver.wake();
    await until(() => ticks >= 5, 'ticks of a busy node', 1000);
    assert.ok(lateMaxMs < 100, 'the quiet interval does not count as lag');
    node.isQuiet = true;
    await delay(100);
    ticks = 0;
    node.isQuiet = false;
    await until(() => ticks >= 5, 'a tick also detects that the node is busy', 1000);
    driver.stop();
  });

  it('doubles the interval while the node is loaded, and for two more ticks', (context) => {
    context.mock.timers.enable({ apis: ['setInterval'] });
    let now = 0;
    const tickedAt: number[] = [];
    const driver = new NodeDriver({ clock: { wall: () => now, monotonic: () => now }, tickMs: 5 });
    const tick = (): void => {
      tickedAt.push(now);
      assert.equal(driver.lateMs, 0);
    };
    const node = { endIteration: () => {}, tick, isQuiet: false, isLoaded: false };
    driver.start(node);
    while (now < 65) {
      node.isLoaded = ++now >= 10 && now <= 20;
      context.mock.timers.tick(1);
    }
    driver.stop();
    assert.deepEqual(tickedAt, [5, 10, 20, 30, 40, 50, 55, 60, 65]);
  });

  it('reports a pause of a quiet node that becomes busy afterwards', async () => {
    let [ticks, pausedMs] = [0, 0];
    const pausedClock = { wall: () => clock.wall(), monotonic: () => clock.monotonic() + pausedMs };
    const driver = new NodeDriver({ clock: pausedClock, tickMs: 2, quietTickMs: 600_000 });
    const delaysMs: number[] = [];
    driver.onLate = (milliseconds) => delaysMs.push(milliseconds);
    const node = { endIteration: () => {}, tick: () => (ticks += 1), isQuiet: true, isLoaded: false };
    driver.start(node);
    await until(() => ticks >= 4, 'quiet ticks');
    pausedMs = 700_000;
    node.isQuiet = false;
    driver.wake();
    await until(() => ticks > 4, 'ticks of a busy node');
    driver.stop();
    assert.equal(delaysMs.filter((milliseconds) => milliseconds >= 100_000).length, 1);
  });

  it('runs the pending iteration when it stops, and none afterwards', async () => {
    let iterations = 0;
    const driver = new NodeDriver({ clock });
    driver.start({ endIteration: () => (iterations += 1), tick: () => {}, isQuiet: false, isLoaded: false });
    driver.stop();
    assert.equal(iterations, 1);
    driver.wake();
    await delay(5);
    assert.equal(iterations, 1);
  });
});
