/** The user as which a `dure` command logs in: from the address, from `--user`, or the default user. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { headersOf } from '../../../src/http/client/http-call.ts';
import { findSeeds, loginOf, type SeedOptions } from '../../../src/main/cli/cluster-seeds.ts';

const options = (overrides: Partial<SeedOptions>): SeedOptions => ({
  ...{ node: '', config: '', dataDir: '/nowhere' },
  environment: { DURE_PASSWORD: 'sesame' },
  ...overrides,
});

test('the password belongs to the default user, or to the one that --user names', () => {
  assert.equal(loginOf(options({})), 'sesame');
  assert.deepEqual(loginOf(options({ user: 'root' })), { user: 'root', password: 'sesame' });
  assert.equal(loginOf(options({ environment: {} })), undefined);
  assert.deepEqual(loginOf(options({ user: 'root', environment: {} })), { user: 'root', password: '' });
});

test("a user's password does not conflict with the password file of a configuration", (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-login-'));
  context.after(() => rmSync(directory, { recursive: true }));
  const [config, passwordFile] = [join(directory, 'node.yaml'), join(directory, 'password')];
  writeFileSync(passwordFile, 'admin');
  writeFileSync(config, `passwordFile: ${passwordFile}`);
  const given = options({ config, user: 'saver' });
  assert.deepEqual(findSeeds(given, { write: assert.fail }), ['127.0.0.1:8371']);
  assert.deepEqual(loginOf(given), { user: 'saver', password: 'sesame' });
});

test('an address may contain user and password, and an error about it shows neither', () => {
  const node = 'http://root:s%40cret@kv:8371';
  assert.deepEqual(loginOf(options({ node })), { user: 'root', password: 's@cret' });
  assert.deepEqual(loginOf(options({ node: 'http://root@kv:8371' })), { user: 'root', password: 'sesame' });
  const errors: string[] = [];
  const stderr = { write: (text: string) => errors.push(text) };
  assert.deepEqual(findSeeds(options({ node }), stderr), ['kv:8371']);
  assert.equal(findSeeds(options({ node: 'http://root:secret@kv' }), stderr), undefined);
  assert.match(errors.join(), /--node kv: expected host:port/);
});

test('a login is sent as a bearer token, or by basic authentication if it has a user', () => {
  assert.deepEqual(headersOf(undefined), {});
  assert.deepEqual(headersOf('sesame'), { authorization: 'Bearer sesame' });
  for (const password of ['열쇠', 'é', ' a', 'a ', 'a\tb'])
    assert.deepEqual(headersOf(password), headersOf({ user: 'default', password }), password);
  const { authorization } = headersOf({ user: 'root', password: 'sesame' });
  assert.equal(Buffer.from(authorization!.split(' ')[1]!, 'base64').toString(), 'root:sesame');
});
