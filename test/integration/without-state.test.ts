/** A node that has lost its disk knows no users until a member sends them, and serves nobody meanwhile. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it, type TestContext } from 'node:test';
import { Redis } from 'ioredis';
import { freePortBase } from '../support/ports.ts';
import { DURE, TestProcess } from '../support/process.ts';
import { until } from '../support/wait.ts';

const host = '127.0.0.1';

/** Returns the base port of two members, and a function that starts one of them and waits for its listeners. */
async function twoMembers(test: TestContext) {
  const folder = mkdtempSync(join(tmpdir(), 'dure-without-state-'));
  const base = await freePortBase(22);
  const members = [0, 1].map((i) => {
    return { id: `n${i + 1}`, respPort: base + i, peerPort: base + 1000 + i, httpPort: base + 2000 + i };
  });
  const started: TestProcess[] = [];
  test.after(async () => {
    await Promise.all(started.map((node) => node.end()));
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  });
  const start = async (id: string, ...flags: readonly string[]): Promise<TestProcess> => {
    const own = ['--node-id', id, '--data-dir', join(folder, id), '--members', JSON.stringify(members)];
    const node = new TestProcess([...DURE, 'start', ...own, '--partitions', '16', ...flags]);
    started.push(node);
    await node.waitForOutput(/node-ready/);
    return node;
  };
  return { folder, base, start };
}

async function ask(port: number, name: string, ...args: string[]): Promise<string> {
  const client = new Redis({ host, port, enableReadyCheck: false, protocol: 2, retryStrategy: () => null });
  return await client
    .on('error', () => {})
    .call(name, ...args)
    .then(String, String)
    .finally(() => client.disconnect());
}

const assertRefused = (port: number): Promise<void> =>
  assert.rejects(once(connect(port, host), 'connect'), { code: 'ECONNREFUSED' });

it('a node with a new disk serves nobody until it knows the password', async (test) => {
  const { folder, base, start } = await twoMembers(test);
  const nodes = await Promise.all([start('n1'), start('n2')]);
  await until(async () => (await ask(base, 'ACL', 'SETUSER', 'default', '>s3cret')) === 'OK', 'the password');
  await Promise.all(nodes.map((node) => node.end()));
  rmSync(join(folder, 'n2'), { recursive: true });
  await start('n2');

  await assertRefused(base + 1);
  const http = (path: string, method = 'GET') => fetch(`http://${host}:${base + 2001}${path}`, { method });
  for (const [path, method] of [['/v1/keys/a'], ['/v1/policies'], ['/app/look'], ['/repair', 'POST']]) {
    const response = await http(path!, method);
    assert.equal(response.status, 503, path);
    assert.match(await response.text(), /users and policies, and waits for n1/, path);
  }
  for (const path of ['/health/live', '/metrics', '/status', '/v1/topology'])
    assert.equal((await http(path)).status, 200, path);
  assert.equal((await http('/health/ready')).status, 503);

  await start('n1');
  await until(async () => (await http('/health/ready')).ok, 'readiness');
  assert.match(await ask(base + 1, 'ACL', 'SETUSER', 'guest'), /NOAUTH/);
  assert.equal((await http('/v1/keys/a')).status, 401);
});

it('the shared port of several processes opens once the cluster is founded', async (test) => {
  const { base, start } = await twoMembers(test);
  await start('n1', '--processes', '2');
  await assertRefused(base);
  await start('n2');
  await until(async () => (await ask(base, 'PING')) === 'PONG', 'the shared port');
});

it('a Redis port that is in use ends the start, and one that is taken later is opened when it is free', async (test) => {
  const { base, start } = await twoMembers(test);
  const other = createServer();
  test.after(() => other.close());
  await once(other.listen(base, host), 'listening');
  await assert.rejects(start('n1'), /respPort \S+ is in use/);
  other.close();
  await start('n1');
  await once(other.listen(base, host), 'listening');
  await start('n2');
  const readiness = () => fetch(`http://${host}:${base + 2000}/health/ready`);
  await until(async () => /respPort \S+ is in use/.test(await (await readiness()).text()), 'the problem');
  assert.equal((await readiness()).status, 503);
  other.close();
  await until(async () => (await readiness()).ok, 'readiness');
  assert.equal(await ask(base, 'PING'), 'PONG');
});
