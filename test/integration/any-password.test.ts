/** Passwords and user names in any script, with colons and spaces: a join, the `dure` commands and the TypeScript client. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from '../../client/index.ts';
import { HandStartedNodes } from '../support/hand-started.ts';
import { DURE, run } from '../support/process.ts';
import { RedisClient } from '../support/redis-client.ts';

const password = ' 두레: 비밀번호 🔑 é% ';
const user = '앱:읽기🙂';
const usersPassword = '열쇠: 2 ';

test('a password and a user name in any script work everywhere', async (context) => {
  const nodes = await HandStartedNodes.open(2);
  context.after(() => nodes.close());
  const passwordFile = join(nodes.directory, 'password');
  writeFileSync(passwordFile, `${password}\n`);
  nodes.startFirst('n1', { ...nodes.at(0), password });
  nodes.start('n2', { ...nodes.at(1, 0), passwordFile });
  await nodes.steady(0, 1);
  const admin = new RedisClient(nodes.respPort(0));
  context.after(() => admin.end());
  assert.partialDeepStrictEqual(await admin.ask(['AUTH', password]), { text: 'OK' });
  await admin.ask(['ACL', 'SETUSER', user, 'on', `>${usersPassword}`, '~*', '+@all']);

  const url = `redis://${encodeURIComponent(user)}:${encodeURIComponent(usersPassword)}@127.0.0.1:${nodes.respPort(1)}`;
  for (const options of [{ nodes: [url] }, { nodes: [`127.0.0.1:${nodes.respPort(1)}`], password }]) {
    const client = await connect(options);
    await client.put('key', 1).finally(() => client.close());
  }

  // A report passes the login on to the other member, and a backup logs in over Redis.
  for (const words of [['usage'], ['backup', join(nodes.directory, 'backups')]]) {
    for (const login of [{ DURE_PASSWORD: password }, { DURE_USER: user, DURE_PASSWORD: usersPassword }]) {
      const env = { ...process.env, ...login };
      const { code, stdout, stderr } = await run([...DURE, ...words, '--node', nodes.http(0)], { env });
      assert.equal(code, 0, `${words[0]}: ${stdout}${stderr}`);
    }
  }
});
