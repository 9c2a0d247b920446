/** The support for child processes must not hang where a test would have failed. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { TestProcess } from '../../support/process.ts';

it('one that is late is told to end, and fails the test, whoever still holds its output open', async (test) => {
  // It ends at SIGTERM, but leaves a process behind that has the same output.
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
