/** The helper for child processes must fail a test instead of hanging. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { TestProcess } from '../../support/process.ts';

it('a process that does not exit in time is terminated and fails the test, even if its child keeps the output open', async (test) => {
  // This process exits at SIGTERM, but leaves a child that shares its output.
  const child = `
    const { spawn } = require('node:child_process');
    const left = spawn(process.execPath, ['-e', 'setTimeout(() => {}, 60_000)'], { stdio: 'inherit' });
    console.log('left ' + left.pid);
    setInterval(() => {}, 1000);`;
  const started = new TestProcess([process.execPath, '-e', child]);
  await started.waitForOutput(/left \d+/);
  test.after(() => process.kill(Number(/\d+/.exec(started.stdout)![0]), 'SIGKILL'));
  await assert.rejects(started.finished(50), /not ended after 50 ms:\nleft/);
  assert.equal(started.child.signalCode, 'SIGTERM');
});
