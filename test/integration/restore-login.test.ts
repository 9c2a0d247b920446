/** Backup and restore with a password, with the minimal users of docs/operating/users.md, and over mutual TLS. */

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestAuthority, writeCertificate } from '../support/certificates.ts';
import { textOf } from '../support/guide.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, type ProcessResult, run, TestProcess } from '../support/process.ts';
import { ask, askAll, connectTo, instant } from '../support/transfer.ts';

const password = 'open-sesame';

/** Returns the rules in the cells of the table row of users.md that begins with `title`. */
function documentedRules(title: string): string[][] {
  const row = textOf('docs/operating/users.md')
    .split('\n')
    .find((line) => line.startsWith(`| ${title} |`) || line.startsWith(`| ${title}(`));
  return [...row!.matchAll(/\| `(\+.*?)` (?=\|)/g)].map(([, rules]) =>
    rules!.replaceAll('\\|', '|').split(' '),
  );
}

describe('backup and restore of a cluster with a password and TLS', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-restore-login-'));
  const authorityFile = join(folder, 'ca.crt');
  const metadataRules = ['policies', 'functions', 'users'].map(documentedRules);
  let node: TestProcess;
  let client: RespConnection;
  let address: string;
  let tlsFlags: string[];

  async function dure(user: string, given: string, args: string[], flags = tlsFlags): Promise<ProcessResult> {
    const login = [...(user === '' ? [] : ['--user', user]), '--node', address, ...flags];
    const finished = await run([...DURE, ...args, ...login], { env: { DURE_PASSWORD: given }, cwd: folder });
    assert.ok(
      given === '' || !(finished.stdout + finished.stderr).includes(given),
      'the password is not printed',
    );
    return finished;
  }

  async function succeeds(user: string, ...args: string[]): Promise<ProcessResult> {
    const finished = await dure(user, `${user}-password`, args);
    assert.equal(finished.code, 0, finished.stdout + finished.stderr);
    return finished;
  }

  function addUser(name: string, rules: readonly string[]): Promise<unknown> {
    return ask(client, 'ACL', 'SETUSER', name, 'on', `>${name}-password`, ...rules);
  }

  before(async () => {
    const authority = await TestAuthority.make();
    writeFileSync(authorityFile, authority.certificate.cert);
    mkdirSync(join(folder, 'client'));
    const own = writeCertificate(folder, await authority.sign());
    const { cert, key } = writeCertificate(join(folder, 'client'), await authority.sign());
    tlsFlags = ['--tls-authority-file', authorityFile, '--tls-certificate-file', cert, '--tls-key-file', key];
    const port = await freePortBase(1);
    address = `127.0.0.1:${port + 2000}`;
    node = new TestProcess(
      [
        ...[
          ...DURE,
          'start',
          '--node-id',
          'n1',
          '--data-dir',
          join(folder, 'data'),
          '--ports-resp',
          String(port),
        ],
        ...['--tls-certificate-file', own.cert, '--tls-key-file', own.key, '--tls-required', 'true'],
        ...['--tls-client-authority-file', authorityFile, '--limits-request-timeout-ms', '20s'],
      ],
      { env: { DURE_PASSWORD: password } },
    );
    await node.waitForOutput(/node-ready/);
    client = await connectTo(port, password);
    await askAll(client, [
      ['SET', 'a', 1],
      ['SELECT', 2],
      ['SADD', 'b', 'x'],
      ['SELECT', 0],
    ]);
    await addUser('saver', documentedRules('[`dure backup`]').flat());
    await addUser('loader', documentedRules('[`dure restore`]').flat());
  });

  after(async () => {
    client?.close();
    await node?.end('SIGKILL');
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  });

  it('needs only the documented permissions for keys', async () => {
    assert.match(
      (await succeeds('saver', 'backup', 'keys')).stderr,
      /policies, users, functions are left out/,
    );
    await ask(client, 'DEL', 'a');
    assert.match((await dure('loader', 'loader-password', ['restore', 'keys'])).stderr, /"b" in database 2/);
    await ask(client, 'FLUSHALL');
    await succeeds('loader', 'restore', 'keys');
    assert.deepEqual(
      await askAll(client, [
        ['GET', 'a'],
        ['SELECT', 2],
        ['SMEMBERS', 'b'],
        ['SELECT', 0],
      ]),
      ['1', 'OK', ['x'], 'OK'],
    );
  });

  it('says what is missing from a login or a backup', async () => {
    const restore = ['restore', 'keys', '--replace'];
    const cases: [Promise<ProcessResult>, RegExp][] = [
      [dure('', '', restore), /requires a password/],
      [dure('loader', 'a-wrong-password', restore), /rejected the login of user "loader"/],
      [dure('saver', 'saver-password', restore), /ACL SETUSER saver \+dure\.load\nNothing was written/],
      [dure('', password, restore, []), /requires a client certificate/],
      [dure('', password, [...restore, '--users']), /has no users/],
    ];
    for (const [running, message] of cases) {
      const { code, stderr } = await running;
      assert.equal(code, 1);
      assert.match(stderr, message);
    }
  });

  it('restores its own user, and needs only the documented permissions for metadata', async () => {
    await addUser(
      'saver',
      metadataRules.flatMap(([reading]) => reading!),
    );
    await askAll(client, [
      ['DURE.POLICY', 'SET', 'cache:', 'PA/EL'],
      ['FUNCTION', 'LOAD', "#!lua name=shop\nredis.register_function('f', function() return 7 end)"],
    ]);
    const users = await ask(client, 'ACL', 'LIST');
    assert.doesNotMatch((await succeeds('saver', 'backup', 'all')).stderr, /left out/);

    await askAll(client, [
      ['DURE.POLICY', 'UNSET', 'cache:'],
      ['FUNCTION', 'FLUSH'],
      ['ACL', 'DELUSER', 'saver'],
      ['ACL', 'SETUSER', 'default', '-lolwut', '(+get ~a)'],
    ]);
    // The backup's `loader` lacks these, and precedes `saver` in the list of users.
    await addUser('loader', metadataRules.flat(2));
    await succeeds('loader', 'restore', 'all', '--replace', '--policies', '--functions', '--users');
    assert.deepEqual(
      await askAll(client, [
        ['ACL', 'LIST'],
        ['FCALL', 'f', 0],
      ]),
      [users, 7],
    );
    assert.match(JSON.stringify(await ask(client, 'DURE.POLICY', 'GET', 'cache:')), /PA\/EL/);
  });

  it('archives and restores to a time with the documented permissions, and archives no filtered feed', async () => {
    await addUser('archiver', documentedRules('[`dure backup`]').flat());
    await addUser('rewinder', documentedRules('`dure restore --at`').flat());
    await addUser('partial', ['+dure.backup', '+dure.changes|read', '%R~a*']);
    await addUser('former', ['+dure.snapshot', '+dure.backup|record', '%R~*']);
    await ask(client, 'DURE.CHANGES', 'ENABLE');
    const former = await dure('former', 'former-password', ['backup', 'former']);
    assert.equal(former.code, 1);
    assert.match(former.stdout, /^Backed up /);
    assert.match(former.stderr, /the change feed is not archived.*ACL SETUSER former \+dure\.backup/);

    await succeeds('archiver', 'backup', 'feed');
    await ask(client, 'SET', 'secret', 'archived');
    const partial = await dure('partial', 'partial-password', ['backup', 'feed', '--changes-only']);
    assert.equal(partial.code, 1);
    assert.match(partial.stderr, /may not read the whole change feed.*%R~\*/);
    assert.match(
      (await succeeds('archiver', 'backup', 'feed', '--changes-only')).stdout,
      /^Archived 1 record /,
    );

    await ask(client, 'SET', 'later', 'only in the cluster');
    const time = await instant();
    await ask(client, 'FLUSHALL');
    await succeeds('rewinder', 'restore', 'feed', '--at', time, '--yes');
    assert.deepEqual(await ask(client, 'MGET', 'secret', 'later'), ['archived', 'only in the cluster']);
  });
});
