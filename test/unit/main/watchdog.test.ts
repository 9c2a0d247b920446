/** When a process that does not answer its supervisor counts as paused, as hung, and is killed. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { it } from 'node:test';
import { isWorking, WATCHDOG_TICK_MS, Watchdog } from '../../../src/main/machine/watchdog.ts';
import { until } from '../../support/wait.ts';

/** Returns the second at which each state begins, in an hour with one answer after each `answerMs`. */
function statesOf({ working = false, starting = false, answerMs = Infinity, silenceMaxMs = 1000 }) {
  const watchdog = new Watchdog(
    { probe() {}, isStarting: () => starting, isWorking: () => working },
    silenceMaxMs,
  );
  const states: Record<string, number> = {};
  for (let ms = 0; ms < 3_600_000; ms += WATCHDOG_TICK_MS) {
    if (ms % answerMs === 0) watchdog.onAnswer();
    watchdog.tick();
    if (watchdog.state !== 'responsive') states[watchdog.state] ??= ms / 1000;
  }
  return states;
}

it('kills a process that neither answers nor works, also while it starts', () => {
  assert.deepEqual(statesOf({}), { paused: 1, hung: 10, overdue: 20 });
  assert.deepEqual(statesOf({ starting: true }), { paused: 1, hung: 10, overdue: 20 });
  assert.deepEqual(statesOf({ silenceMaxMs: 30_000 }), { paused: 1, hung: 30, overdue: 60 });
});

it('gives a working process two minutes, and any time while it starts', () => {
  assert.deepEqual(statesOf({ working: true }), { paused: 1, hung: 10, overdue: 120 });
  assert.deepEqual(statesOf({ working: true, starting: true }), { paused: 1 });
});

it('never kills a slow process that answers now and then', () => {
  assert.deepEqual(statesOf({ answerMs: 9000 }), { paused: 1 });
  assert.deepEqual(statesOf({ answerMs: 100_000, working: true }), { paused: 1, hung: 10 });
});

it('tells a running process from a sleeping or stopped one', {
  skip: process.platform !== 'linux',
}, async (test) => {
  assert.equal(isWorking(process.pid), true);
  const sleeping = spawn('sleep', ['600']);
  const stopped = spawn('sh', ['-c', 'kill -STOP $$']);
  test.after(() => [sleeping, stopped].map((child) => child.kill('SIGKILL')));
  await until(() => !isWorking(sleeping.pid) && !isWorking(stopped.pid), 'both are idle');
});
