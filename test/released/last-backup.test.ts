/** The record of the last backup that release 0.3.0 stored. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { DURE, run } from '../support/process.ts';
import { until } from '../support/wait.ts';
import { Nodes } from './nodes.ts';
import { installReleased, THIRD_RELEASE } from './package.ts';

it('the record of the last backup survives an upgrade', async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-last-backup-'));
  const installed = installReleased(THIRD_RELEASE, join(directory, 'program'));
  const nodes = new Nodes(directory, ['n1', 'n2', 'n3'], { partitions: 16 });
  context.after(async () => {
    await nodes.end();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });
  await nodes.startAll(installed.command);
  await nodes.settled();
  const time = Date.now() - 3 * 3_600_000;
  assert.equal(await nodes.ask('n1', 'DURE.BACKUP', 'RECORD', `${time}`, '/backups', 'nightly'), 'OK');
  await nodes.restartAll(DURE);
  await until(async () => (await nodes.status('n3')).backup?.time === time, 'n3 has the record');

  const status = [...DURE, 'status', '--node', `127.0.0.1:${nodes.httpPort('n2')}`];
  await until(
    async () => /^Last backup: 3h.* ago \(nightly\)$/m.test((await run(status)).stdout),
    'dure status shows the last backup',
  );
  assert.match(
    await (await fetch(nodes.url('n3', '/metrics'))).text(),
    /^dure_backup_age_seconds\S* 1\d{4}\b/m,
  );
});
