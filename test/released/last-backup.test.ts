/** The record of the last backup in a cluster in which a node of 0.2.0 must carry it. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { DURE, run } from '../support/process.ts';
import { until } from '../support/wait.ts';
import { Nodes } from './nodes.ts';
import { installReleased, SECOND_RELEASE } from './package.ts';

it('a node of 0.2.0 stores the record of the last backup, passes it on, and is not affected by it', async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-last-backup-'));
  const installed = installReleased(SECOND_RELEASE, join(directory, 'program'));
  const nodes = new Nodes(directory, ['n1', 'n2', 'n3'], { partitions: 16 });
  context.after(async () => {
    await nodes.end();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });
  await nodes.choosePorts();
  for (const name of nodes.names) nodes.spawn(name, name === 'n2' ? installed.command : DURE);
  for (const name of nodes.names) await nodes.ready(name);
  await nodes.settled();
  const listings = async (): Promise<string[]> => [
    await nodes.ask('n2', 'ACL', 'LIST'),
    await nodes.ask('n2', 'FUNCTION', 'LIST'),
    await nodes.ask('n2', 'DURE.POLICY', 'LIST'),
  ];
  const before = await listings();
  const fingerprint = async (name: string): Promise<string> =>
    (await nodes.status(name)).policies!.fingerprint;

  await nodes.stop('n3');
  const time = Date.now() - 3 * 3_600_000;
  assert.equal(await nodes.ask('n1', 'DURE.BACKUP', 'RECORD', `${time}`, '/backups', 'nightly'), 'OK');
  await until(async () => (await fingerprint('n2')) === (await fingerprint('n1')), 'n2 has the record');
  await nodes.stop('n1');
  await nodes.stop('n2');
  for (const name of ['n2', 'n3']) nodes.spawn(name, name === 'n2' ? installed.command : DURE);
  for (const name of ['n2', 'n3']) await nodes.ready(name);
  await until(async () => (await nodes.status('n3')).backup?.time === time, 'n3 has the record from n2');
  assert.deepEqual(await listings(), before);

  const status = [...DURE, 'status', '--node', `127.0.0.1:${nodes.httpPort('n2')}`];
  await until(
    async () => /^Last backup: 3h.* ago \(nightly\)$/m.test((await run(status)).stdout),
    'dure status shows it',
  );
  assert.match(
    await (await fetch(nodes.url('n3', '/metrics'))).text(),
    /^dure_backup_age_seconds\S* 1\d{4}\b/m,
  );
});
