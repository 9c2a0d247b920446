/** `dure restore` into another cluster than the one that was backed up: its id, its password, its policies and its users. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { RespConnection } from '../../src/transfer/resp-connection.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, type ProcessResult, run, TestProcess } from '../support/process.ts';
import { ask, askAll, connectTo } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

const password = 'of-the-source';
const items = Array.from({ length: 40_000 }, (_, at) => `item ${at}`.padEnd(60));

describe('a restore into another cluster', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-restore-protection-'));
  const location = join(folder, 'backups');
  const clients: RespConnection[] = [];
  let node: TestProcess | undefined;
  let port: number;
  let sourceId: string;
  let sourceUsers: unknown;

  /** Replaces the running node by a new, empty cluster, and connects to it. */
  async function startNew(configured = '', ...flags: string[]): Promise<RespConnection> {
    await node?.end('SIGKILL');
    const place = ['--data-dir', mkdtempSync(join(folder, 'data-')), '--ports-resp', String(port)];
    const env = configured === '' ? {} : { DURE_PASSWORD: configured };
    node = new TestProcess([...DURE, 'start', ...place, '--limits-request-timeout-ms', '20s', ...flags], {
      env,
    });
    await node.waitForOutput(/node-ready/);
    return await connect(configured || undefined);
  }

  async function connect(given?: string): Promise<RespConnection> {
    clients.push(await connectTo(port, given));
    return clients.at(-1)!;
  }

  const argvOf = (args: string[]): string[] => [...DURE, ...args, '--node', `127.0.0.1:${port + 2000}`];

  async function dure(code: number, given: string, ...args: string[]): Promise<string> {
    const finished: ProcessResult = await run(argvOf(args), { env: { DURE_PASSWORD: given } });
    assert.equal(finished.code, code, finished.stdout + finished.stderr);
    return finished.stdout + finished.stderr;
  }

  const restore = (code: number, given: string, ...flags: string[]): Promise<string> =>
    dure(code, given, 'restore', location, '--prefix', 'secret', ...flags);
  const idOf = async (client: RespConnection): Promise<string> =>
    /dure_cluster_id:([0-9a-f]{32})/.exec(String(await ask(client, 'INFO')))![1]!;
  const policyOf = async (client: RespConnection, prefix: string): Promise<unknown> =>
    ((await ask(client, 'DURE.POLICY', 'GET', prefix)) as string[])[3];

  before(async () => {
    port = await freePortBase(1);
    const source = await startNew(password, '--policies', '[{prefix: "job:", policy: PC/EC NOEVICT}]');
    await askAll(source, [
      ['SET', 'secret', 42],
      ['DURE.POLICY', 'SET', 'cart:', 'PA/EC', 'SIBLINGS'],
      ['FUNCTION', 'LOAD', "#!lua name=shop\nredis.register_function('f', function() return 7 end)"],
      ['ACL', 'SETUSER', 'saver', 'on', '>saver', '+dure.snapshot', '+dure.backup|record', '%R~*'],
    ]);
    for (let at = 0; at < items.length; at += 2000)
      await ask(source, 'RPUSH', 'list', ...items.slice(at, at + 2000));
    sourceId = await idOf(source);
    sourceUsers = await ask(source, 'ACL', 'LIST');
    assert.ok((await dure(0, password, 'backup', location)).includes(sourceId));
    await dure(0, 'saver', 'backup', join(folder, 'keys-only'), '--user', 'saver');
  });

  after(async () => {
    for (const client of clients) client.close();
    await node?.end('SIGKILL');
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  });

  it('shows the id of the cluster that was backed up', async () => {
    for (const command of ['list', 'verify']) {
      const { stdout } = await run([...DURE, 'backup', command, location]);
      assert.ok(stdout.includes(sourceId), stdout);
    }
  });

  it('gives a new cluster the password, users, policies and functions, without knowing the password', async () => {
    const early = await startNew();
    assert.ok((await restore(0, '')).includes(sourceId));
    await assert.rejects(ask(early, 'GET', 'secret'), /closed/);
    await assert.rejects(ask(await connect(), 'GET', 'secret'), /NOAUTH/);
    const client = await connect(password);
    assert.deepEqual(
      await askAll(client, [
        ['GET', 'secret'],
        ['FCALL', 'f', 0],
        ['ACL', 'LIST'],
      ]),
      ['42', 7, sourceUsers],
    );
    assert.deepEqual(
      [await policyOf(client, 'job:'), await policyOf(client, 'cart:')],
      ['PC/EC NOEVICT', 'PA/EC SIBLINGS'],
    );
  });

  it('names both clusters once that one has keys, and continues only on request', async () => {
    const refusal = await restore(1, password, '--replace');
    assert.match(
      refusal,
      new RegExp(`${sourceId}.*${await idOf(await connect(password))}.*already has keys`),
    );
    await restore(0, password, '--replace', '--allow-other-cluster');
  });

  it('has closed the cluster before the first key arrives, and resumes with the restored password', async () => {
    await startNew();
    const started = new TestProcess(argvOf(['restore', location]));
    // An open default user accepts any password.
    const hasList = async (): Promise<boolean> => {
      const client = await connectTo(port, password);
      return await ask(client, 'LLEN', 'list')
        .then(
          (length) => length !== 0,
          () => false,
        )
        .finally(() => client.close());
    };
    await until(async () => started.ended || (await hasList().catch(() => false)), 'the list appears');
    await started.end('SIGKILL');
    await assert.rejects(ask(await connect(), 'LLEN', 'list'), /NOAUTH/);
    assert.match(await dure(1, '', 'restore', location, '--resume'), /requires a password/);
    await dure(0, password, 'restore', location, '--resume');
    const client = await connect(password);
    assert.deepEqual(
      await askAll(client, [
        ['LLEN', 'list'],
        ['ACL', 'LIST'],
      ]),
      [items.length, sourceUsers],
    );
  });

  it('keeps the password of a new cluster, and restores nothing deleted into the cluster that was backed up', async () => {
    const client = await startNew('of-the-target');
    assert.match(await restore(0, 'of-the-target'), /keeps the password of this cluster/);
    await assert.rejects(connect(password), /rejected the login/);

    const own = join(folder, 'own');
    await dure(0, 'of-the-target', 'backup', own);
    await askAll(client, [['ACL', 'DELUSER', 'saver'], ['FLUSHALL']]);
    await dure(0, 'of-the-target', 'restore', own);
    assert.deepEqual(
      await askAll(client, [
        ['GET', 'secret'],
        ['ACL', 'USERS'],
      ]),
      ['42', ['default']],
    );

    await askAll(client, [['ACL', 'SETUSER', 'default', 'nopass'], ['FLUSHALL']]);
    assert.match(await dure(1, '', 'restore', own), /needed a login.*--no-users/);
  });

  it('writes nothing until it is told what becomes of weaker users and policies, or of unknown ones', async () => {
    const client = await startNew('', '--policy', 'PA/EC');
    await ask(client, 'ACL', 'SETUSER', 'guest', 'on', 'nopass', '~*', '+@all');
    assert.match(
      await restore(1, ''),
      /different default policy.*--no-policies.*own user "guest".*--no-users.*Nothing was written/s,
    );
    assert.match(await dure(1, '', 'restore', join(folder, 'keys-only')), /has no policies.*has no users/s);
    assert.deepEqual(await askAll(client, [['DBSIZE'], ['FUNCTION', 'LIST']]), [0, []]);

    await restore(0, '', '--policies', '--no-users');
    assert.deepEqual(
      [await ask(await connect(), 'GET', 'secret'), await policyOf(client, '')],
      ['42', 'PC/EC'],
    );
  });
});
