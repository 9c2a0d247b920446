/**
 * Follows docs/start/tutorial.md: runs its application and each command of its `console` blocks against a real cluster, and
 * compares their output with the page. Only the ports and the paths of programs are replaced.
 */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { TestCluster } from '../support/cluster.ts';
import { runCommand, stepsOf } from '../support/console-blocks.ts';
import { textOf } from '../support/guide.ts';
import { freePortBase } from '../support/ports.ts';
import { TestProcess } from '../support/process.ts';
import { skipWithout } from '../support/tools.ts';

const skip = skipWithout('redis-cli') || (spawnSync('curl', ['--version']).error && 'curl is not installed');

/** Runs each `$ command` of a block in a shell, and checks that it prints the lines that follow it. */
async function checkSession(block: string, cwd: string): Promise<void> {
  for (const { command, output } of stepsOf(block)) {
    const { code, stdout, stderr } = await runCommand(command, cwd);
    assert.equal(code, 0, `${command}\n${stdout}\n${stderr}`);
    if (output.length > 0) assert.deepEqual(stdout.trim().split('\n'), output, command);
  }
}

test('the application of the tutorial survives a killed node', { skip }, async (context) => {
  const cluster = await TestCluster.start({ hasLongTimeouts: true });
  const directory = mkdtempSync(join(tmpdir(), 'dure-tutorial-'));
  let application: TestProcess | undefined;
  context.after(async () => {
    await application?.end();
    await cluster.close();
    rmSync(directory, { recursive: true, force: true });
  });
  symlinkSync(cluster.directory, join(directory, '.dure'));

  const httpPort = await freePortBase(1);
  const page = textOf('docs/start/tutorial.md')
    .replace(/\b637([1-3])\b/g, (_, node: string) => String(cluster.respPort(Number(node) - 1)))
    .replace(/\b3000\b/g, String(httpPort));
  const blocks = [...page.matchAll(/^```(console|js)\n(.*?)^```$/gms)];
  assert.ok(blocks.length >= 5, `${blocks.length} blocks`);

  for (const [, language, block] of blocks) {
    if (language === 'console') {
      await checkSession(block!, directory);
      continue;
    }
    const source = block!.replace("'ioredis'", JSON.stringify(import.meta.resolve('ioredis')));
    writeFileSync(join(directory, 'notes.mjs'), source);
    application = new TestProcess([process.execPath, 'notes.mjs'], { cwd: directory });
    await application.waitForOutput(/listening/);
  }
});
