/** `dure top`, `dure usage` and the page's usage view, on four real nodes with a password. The tests run in order. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { Redis } from 'ioredis';
import type { TopResponse, UsageResponse } from '../../src/http/reports/schemas.ts';
import { openBrowser, openPage, skipWithoutBrowser } from '../support/browser.ts';
import { TestAuthority, writeCertificate } from '../support/certificates.ts';
import { TestCluster } from '../support/cluster.ts';
import { assertOnKoreanPhone } from '../support/page-checks.ts';
import { DURE, type ProcessResult, run } from '../support/process.ts';
import { until } from '../support/wait.ts';

const password = 'a-password-for-this-test';
const htmlKey = '<img/src=x/onerror=document.title=1>';
const hostileKey = Buffer.from('\x1b[2J\xff\n:1', 'latin1');
const hashBytes = 3000 * 200;

describe('reports on keys', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-reports-'));
  const authorityFile = join(folder, 'authority.pem');
  let cluster: TestCluster;
  const clients: Redis[] = [];

  const addressOf = (index: number): string => `127.0.0.1:${cluster.node(index).httpPort}`;
  const dure = (...words: readonly string[]): Promise<ProcessResult> =>
    run([...DURE, ...words, '--node', addressOf(0)], { env: { DURE_PASSWORD: password } });
  const ask = (path: string, user = 'default', init: RequestInit = {}): Promise<Response> => {
    const headers = {
      authorization: `Basic ${btoa(`${user}:${password}`)}`,
      'content-type': 'application/json',
    };
    return fetch(`http://${addressOf(1)}${path}`, { ...init, headers });
  };
  const usage = async (user?: string): Promise<UsageResponse> =>
    (await (await ask('/v1/usage?seconds=25', user)).json()) as UsageResponse;
  /** Waits for a number of keys, because the replica that is read may lag. */
  const usageWith = async (keys: number): Promise<UsageResponse> => {
    let report = await usage();
    const hasKeys = async (): Promise<boolean> => {
      if (report.total.keys !== keys) report = await usage();
      return report.total.keys === keys;
    };
    await until(hasKeys, () => `${keys} keys in ${JSON.stringify(report)}`);
    return report;
  };

  /** Accesses keys through three nodes, in several ways. */
  async function underLoad<T>(observe: () => Promise<T>): Promise<T> {
    const transaction = { method: 'POST', body: '{"operations":[{"op":"get","key":"user:3"}]}' };
    const accesses = [
      () => clients[0]!.get('user:1'),
      () => clients[1]!.multi().set('user:2', 'v').exec(),
      () => clients[2]!.get('user:1'),
      () => clients[0]!.mget(hostileKey, htmlKey, 'drop:1'),
      async () => (await ask('/v1/keys/job:1?db=3', 'default', { method: 'PUT', body: '1' })).text(),
      async () => (await ask('/v1/transactions', 'default', transaction)).text(),
    ];
    let isOver = false;
    const load = (async () => {
      while (!isOver) await Promise.all(accesses.map((access) => access()));
    })();
    try {
      return await observe();
    } finally {
      isOver = true;
      await load;
    }
  }

  before(async () => {
    const authority = await TestAuthority.make();
    writeFileSync(authorityFile, authority.certificate.cert);
    const { cert, key } = writeCertificate(folder, await authority.sign());
    const flags = ['--password', password, '--tls-certificate-file', cert, '--tls-key-file', key];
    cluster = await TestCluster.start({ nodes: 4, hasLongTimeouts: true, flags });
    for (const index of [0, 1, 2])
      clients.push(new Redis(cluster.respPort(index), '127.0.0.1', { password }));
    const client = clients[0]!;
    const rules = ['~user:1*', '%W~drop:*', '+@read', '+@write'];
    await client.call('ACL', 'SETUSER', 'tenant', 'on', `>${password}`, ...rules);
    await Promise.all(Array.from({ length: 500 }, (_, at) => client.set(`user:${at}`, 'v')));
    const fields = Array.from({ length: 3000 }, (_, at) => [`f${at}`, 'v'.repeat(200)]).flat();
    for (const key of ['large:kept', 'large:replaced']) await client.hset(key, ...fields);
    for (const key of [hostileKey, htmlKey, 'drop:1']) await client.set(key, 'v');
    await (await ask('/v1/keys/job:1?db=3', 'default', { method: 'PUT', body: '1' })).text();
  });
  after(async () => {
    for (const client of clients) client.disconnect();
    await cluster?.close();
    rmSync(folder, { recursive: true, force: true });
  });

  test("usage counts each key once, and a collection's parts until it is replaced", async () => {
    const { prefixes, nodes, sampledShare, isRestricted } = await usageWith(506);
    assert.deepEqual([nodes, sampledShare, isRestricted], [['n1', 'n2', 'n3', 'n4'], 1, false]);
    const { prefix, keys, bytes } = prefixes[0]!;
    assert.deepEqual([prefix, keys], ['large:', 2]);
    assert.ok(bytes > 2 * hashBytes && bytes < 3 * hashBytes, `${bytes} bytes`);
    assert.equal(prefixes.find(({ db }) => db === 3)?.prefix, 'job:');
    await clients[0]!.del('large:replaced');
    await clients[0]!.hset('large:replaced', 'f', 'v');
    await clients[0]!.set('{large:replaced}marker', 'v');
    const later = (await usageWith(507)).prefixes[0]!;
    assert.ok(Math.abs(later.bytes - bytes / 2) < 0.01 * bytes, `${later.bytes} of ${bytes} bytes`);
  });

  test('top counts the reads and writes at all nodes, of Redis and HTTP clients', async () => {
    const { code, stdout, stderr } = await underLoad(() => dure('top', '--json'));
    assert.equal(code, 0, stderr);
    const { keys, prefixes } = JSON.parse(stdout) as TopResponse;
    const kinds = keys.map(
      ({ db, key, reads, writes }) =>
        `${db} ${key ?? 'binary'}${reads > 0 ? ' read' : ''}${writes > 0 ? ' written' : ''}`,
    );
    assert.deepEqual([kinds[0], prefixes[0]!.prefix], ['0 user:1 read', 'user:']);
    const others = ['0 binary read', '0 drop:1 read', '0 user:2 written', '0 user:3 read', '3 job:1 written'];
    assert.deepEqual(kinds.slice(1).sort(), [`0 ${htmlKey} read`, ...others]);
  });

  test('a restricted user sees only the keys that it may read, also in the totals', async () => {
    const { total, prefixes, isRestricted } = await usage('tenant');
    assert.deepEqual(
      [total.keys, prefixes.map(({ prefix }) => prefix), isRestricted],
      [111, ['user:'], true],
    );
    const top = (await (await underLoad(() => ask('/v1/top', 'tenant'))).json()) as TopResponse;
    assert.deepEqual([top.keys.map(({ key }) => key), top.total.reads], [['user:1'], top.keys[0]!.reads]);
    assert.equal(top.total.writes, 0);
  });

  test('a login that arrives over TLS reaches all members', async () => {
    const { code, stdout, stderr } = await dure(
      'usage',
      '--user',
      'tenant',
      '--tls-authority-file',
      authorityFile,
      '--json',
    );
    assert.equal(code, 0, stderr);
    const { nodes, isRestricted } = JSON.parse(stdout) as UsageResponse;
    assert.deepEqual([nodes.length, isRestricted], [4, true]);
  });

  test('the terminal gets no control character from a key', async () => {
    for (const command of ['top', 'usage']) {
      const { code, stdout, stderr } = await underLoad(() => dure(command));
      assert.equal(code, 0, stderr);
      assert.ok(stdout.includes('"\\x1b[2J\\xff\\x0a:"*'), stdout);
      assert.doesNotMatch(stdout, /[^\n -~±]/);
    }
  });

  test('the page shows both as text, and looks inside a prefix', { skip: skipWithoutBrowser }, async (t) => {
    const browser = await openBrowser();
    t.after(() => browser.close());
    const { page, errors } = await openPage(browser, `http://${addressOf(0)}/#usage`);
    await page.getByLabel('Password').fill(password);
    await page.getByRole('button', { name: 'Log in' }).click();
    const stored = page.getByRole('region', { name: 'Data by prefix' });
    await underLoad(async () => {
      await page.getByRole('region', { name: 'Hot keys' }).getByText(htmlKey).waitFor();
      await page.getByRole('region', { name: 'Hot prefixes' }).getByText('"\\x1b[2J\\xff\\x0a:"*').waitFor();
      await stored.getByRole('row', { name: /^user:\* 500/ }).waitFor();
      await assertOnKoreanPhone(page);
    });
    await stored.getByRole('link', { name: 'user:*' }).click();
    await stored.getByRole('row', { name: /^Total 500/ }).waitFor();
    assert.deepEqual([await page.title(), await page.locator('img').count(), errors], ['Dure', 0, []]);
  });

  test('a member that is down is named, and usage is still complete', async () => {
    await cluster.kill(3);
    const stored = await dure('usage', '--seconds', '25');
    assert.match(stored.stdout, /^507 keys in /);
    assert.match(stored.stderr, /n4 was not read: .*\n.*no key is left out/);
    const top = await dure('top', '--seconds', '1');
    assert.match(top.stderr, /the clients of n4 are not included/);
    assert.deepEqual([stored.code, top.code], [0, 1]);
  });
});
