/** Who a command of `dure` asks as: by the address it is given, by `--user`, or as the default user. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { headersOf } from '../../../src/http/client/http-call.ts';
import { findSeeds, loginOf, type SeedOptions } from '../../../src/main/cli/cluster-seeds.ts';

const options = (more: Partial<SeedOptions>): SeedOptions => ({
  ...{ node: '', config: '', dataDir: '/nowhere' },
  environment: { DURE_PASSWORD: 'sesame' },
  ...more,
});

test('the password is that of the default user, or of the one who is named', () => {
  assert.equal(loginOf(options({})), 'sesame');
  assert.deepEqual(loginOf(options({ user: 'root' })), { user: 'root', password: 'sesame' });
  assert.equal(loginOf(options({ environment: {} })), undefined);
  assert.deepEqual(loginOf(options({ user: 'root', environment: {} })), { user: 'root', password: '' });
});

test('an address may say both, and shows neither when it is wrong', () => {
  const node = 'http://root:s%40cret@kv:8371';
  assert.deepEqual(loginOf(options({ node })), { user: 'root', password: 's@cret' });
  assert.deepEqual(loginOf(options({ node: 'http://root@kv:8371' })), { user: 'root', password: 'sesame' });
  const complaints: string[] = [];
  const complain = { write: (text: string) => complaints.push(text) };
  assert.deepEqual(findSeeds(options({ node }), complain), ['kv:8371']);
  assert.equal(findSeeds(options({ node: 'http://root:secret@kv' }), complain), undefined);
  assert.match(complaints.join(), /--node kv: expected host:port/);
});

test('it is sent as HTTP has it', () => {
  assert.deepEqual(headersOf(undefined), {});
  assert.deepEqual(headersOf('sesame'), { authorization: 'Bearer sesame' });
  const { authorization } = headersOf({ user: 'root', password: 'sesame' });
  assert.equal(Buffer.from(authorization!.split(' ')[1]!, 'base64').toString(), 'root:sesame');
});
