/** A background task yields to requests at the end of its time slice. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Task, TaskRunner } from '../../../src/engine/task.ts';

test('a slice of a task ends when its cost budget or its time is used up', () => {
  let now = 0;
  let stepMs = 0;
  function* work(): Task {
    for (;;) {
      now += stepMs;
      yield 10;
    }
  }
  const runner = new TaskRunner(
    work,
    (error) => assert.fail(String(error)),
    () => {},
    () => now,
  );
  assert.deepEqual(runner.step(1000), { cost: 1000, hasMore: true });
  // Simulate a disk that is slow to read.
  stepMs = 1;
  assert.deepEqual(runner.step(1000), { cost: 30, hasMore: true });
  stepMs = 100;
  assert.deepEqual(runner.step(1000), { cost: 10, hasMore: true });
});
