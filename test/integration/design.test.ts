/**
 * Follows docs/concepts/design.md: runs the commands of its `console` blocks, in order, on the cluster of `npm start`, and
 * compares their output with the page. `test/unit/scripts/design-page.test.ts` checks that the Korean page has the same.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { FREEZE_TIMEOUT_FLAGS, TestCluster } from '../support/cluster.ts';
import { type ConsoleStep, isDocumented, runCommand, stepsOf } from '../support/console-blocks.ts';
import { textOf } from '../support/guide.ts';
import { skipWithout } from '../support/tools.ts';
import { until } from '../support/wait.ts';

const stateTimeoutMs = 60_000;

/** INFO shows a state that the cluster reaches in the background, so it is repeated. Any other command runs once. */
async function checkStep({ command, output }: ConsoleStep, cwd: string): Promise<void> {
  let report = '';
  const printsOutput = async (): Promise<boolean> => {
    const { code, stdout, stderr } = await runCommand(command, cwd);
    report = `$ ${command}\n${stdout}${stderr}(exit code ${code}), but the page has:\n${output.join('\n')}`;
    return code === 0 && isDocumented(stdout, output);
  };
  if (/ INFO /.test(command)) await until(printsOutput, () => report, stateTimeoutMs);
  else assert.ok(await printsOutput(), report);
}

test('the commands of the design page print what it says', {
  skip: skipWithout('redis-cli'),
}, async (context) => {
  const cluster = await TestCluster.start({ flags: FREEZE_TIMEOUT_FLAGS });
  const directory = mkdtempSync(join(tmpdir(), 'dure-design-'));
  context.after(async () => {
    await cluster.close();
    rmSync(directory, { recursive: true, force: true });
  });
  symlinkSync(cluster.directory, join(directory, '.dure'));

  const page = textOf('docs/concepts/design.md').replace(/\b[678]37[1-4]\b/g, (port) =>
    String(Number(port) - 6371 + cluster.port),
  );
  const steps = [...page.matchAll(/^```console\n(.*?)^```$/gms)].flatMap(([, block]) => stepsOf(block!));
  assert.ok(steps.length >= 15, `${steps.length} commands`);
  for (const step of steps) await checkStep(step, directory);
});
