/** The commands of the systemd unit for backups, run as a restricted user against a cluster that is flushed. */

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { EXIT } from '../../src/main/exit-codes.ts';
import { TestCluster } from '../support/cluster.ts';
import { DURE, type ProcessResult, run } from '../support/process.ts';
import { ask, askAll, connectTo, runDure, runDureOk } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

const unit = readFileSync(new URL('../../deploy/systemd/dure-backup.service', import.meta.url), 'utf8');

/** Runs the unit's commands until one fails. As in systemd, `${NAME}` is one word, and `$NAME` any number of words. */
async function runUnit(variables: Readonly<Record<string, string>>): Promise<ProcessResult> {
  const env = { DURE_USER: 'saver', DURE_PASSWORD: 'secret' };
  let result: ProcessResult | undefined;
  for (const [, line] of unit.matchAll(/^ExecStart=\/usr\/bin\/env dure (.*)$/gm)) {
    const words = line!.split(' ').flatMap((word) => {
      if (word.startsWith('${')) return variables[word.slice(2, -1)]!;
      return word.startsWith('$') ? variables[word.slice(1)]!.split(' ') : word;
    });
    result = await run([...DURE, ...words], { env });
    if (result.code !== 0) break;
  }
  return result!;
}

it('scheduled backups after a FLUSHALL alert, and keep the data until its loss is accepted', async (context) => {
  const location = mkdtempSync(join(tmpdir(), 'dure backups-'));
  const cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
  const connection = await connectTo(cluster.respPort(0));
  context.after(async () => {
    connection.close();
    await cluster.close();
    rmSync(location, { recursive: true });
  });
  const address = `127.0.0.1:${cluster.respPort(0) + 2000}`;
  const scheduled = (...options: string[]): Promise<ProcessResult> =>
    runUnit({
      BACKUP_LOCATION: location,
      BACKUP_OPTIONS: ['--node', address, ...options].join(' '),
      PRUNE_OPTIONS: '--keep 1',
    });
  const list = async (): Promise<string[][]> => {
    const { stdout } = await run([...DURE, 'backup', 'list', location]);
    return [...stdout.matchAll(/^(\S+) .* (complete|shrunk)$/gm)].map((match) => match.slice(1));
  };
  const untilMetric = (value: number): Promise<unknown> =>
    until(async () => {
      const metrics = await (await fetch(`http://${address}/metrics`)).text();
      return new RegExp(`^dure_backup_shrunk\\S* ${value}$`, 'm').test(metrics);
    }, `dure_backup_shrunk is ${value}`);
  const rules = '%R~* +dure.snapshot +dure.backup|record +select +dure.policy|list +acl|list +function|list';
  await askAll(connection, [
    ['ACL', 'SETUSER', 'saver', 'on', '>secret', ...rules.split(' ')],
    ['SET', 'a', '1'],
  ]);
  assert.equal((await scheduled()).code, 0);

  await ask(connection, 'FLUSHALL');
  const first = await scheduled();
  assert.equal(first.code, EXIT.shrunk);
  assert.match(first.stderr, /database 0 has no keys, down from 1 key/);
  assert.match(
    (await run([...DURE, 'backup', 'prune', location, '--keep', '1'])).stdout,
    /Not counted as good: 1 shrunk/,
  );
  const [[shrunk, state] = [], [good] = []] = await list();
  assert.equal(state, 'shrunk');
  await untilMetric(1);
  assert.match(
    (await runDure(cluster, ['status'])).stdout,
    new RegExp(`Last backup.*${good}.*${shrunk} has shrunk`, 's'),
  );

  const refused = await runDure(cluster, ['restore', location]);
  assert.equal(refused.code, EXIT.failed);
  assert.match(refused.stderr, new RegExp(`has shrunk sharply.*--backup ${good}  for 1 key`, 's'));
  await runDureOk(cluster, ['restore', location, '--backup', good!]);
  assert.equal(String(await ask(connection, 'GET', 'a')), '1');

  await ask(connection, 'FLUSHALL');
  assert.equal((await scheduled('--may-shrink', '1,2')).code, EXIT.shrunk);
  assert.equal((await scheduled('--accept', shrunk!)).code, 0);
  assert.deepEqual(
    (await list()).map(([, each]) => each),
    ['complete'],
  );
  await untilMetric(0);
});

it('an invalid address exits with 2, and its password is not repeated', async () => {
  const commands = [
    ['backup', 'unused', '--node', 'http://user:hunter2@nowhere'],
    ['node', 'list', '--node', '127.0.0.1:99999'],
    ['backup', 'list', 's3://key:hunter2@bucket'],
    ['import', 'redis://user:hunter2@127.0.0.1:port'],
  ];
  for (const words of commands) {
    const { code, stderr } = await run([...DURE, ...words]);
    assert.equal(code, EXIT.config, stderr);
    assert.match(stderr, /expected/);
    assert.doesNotMatch(stderr, /hunter2/);
  }
});
