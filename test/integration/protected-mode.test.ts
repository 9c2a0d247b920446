/**
 * Nodes without a password that listen on all addresses. A client counts as remote if it connects to an address of this machine
 * other than loopback.
 */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect as connectTcp, type Socket } from 'node:net';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { connect } from '../../client/index.ts';
import { createNode } from '../../embed/index.ts';
import { TestAuthority, writeCertificate } from '../support/certificates.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, run, TestProcess } from '../support/process.ts';
import { until } from '../support/wait.ts';

const addresses = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
const remote = addresses.find(({ internal, family }) => !internal && family === 'IPv4')?.address ?? '';
const local = '127.0.0.1';
const denied = /DENIED .*protected mode.*DURE_PASSWORD.*ACL SETUSER default.*protectedMode: false/;

/** Sends inline commands and QUIT, and returns all that arrives. */
async function exchange(socket: Socket, ...commands: readonly string[]): Promise<string> {
  socket.write([...commands, 'QUIT', ''].join('\r\n'));
  return (await socket.setEncoding('utf8').toArray()).join('');
}

describe('protected mode', { skip: remote === '' && 'NO ADDRESS BEYOND LOOPBACK' }, () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-protected-'));
  const started: TestProcess[] = [];
  let first: TestProcess;
  let port = 0;

  function start(id: string, respPort: number, ...flags: readonly string[]): TestProcess {
    const own = ['--node-id', id, '--data-dir', join(folder, id), '--ports-resp', String(respPort)];
    const shared = ['--host', remote, '--partitions', '16'];
    const node = new TestProcess([...DURE, 'start', ...own, ...shared, ...flags], {
      env: { DURE_BIND: '0.0.0.0' },
    });
    started.push(node);
    return node;
  }

  const ask = (host: string, ...commands: readonly string[]) => exchange(connectTcp(port, host), ...commands);
  const http = (host: string, path: string, init?: RequestInit) =>
    fetch(`http://${host}:${port + 2000}${path}`, init);
  const dure = (host: string, ...words: readonly string[]) =>
    run([...DURE, ...words, '--node', `${host}:${port + 2000}`]);

  before(async () => {
    port = await freePortBase(2);
    const { cert, key } = writeCertificate(folder, await (await TestAuthority.make()).sign());
    // A listener on :: sees IPv4 clients at mapped addresses, such as ::ffff:127.0.0.1.
    const bind = addresses.some(({ address }) => address === '::1') ? ['--bind', '::'] : [];
    const creating = ['--standalone', 'false', '--new-cluster'];
    first = start('n1', port, ...bind, ...creating, '--tls-certificate-file', cert, '--tls-key-file', key);
    await first.waitForOutput(/node-ready/);
    await until(async () => (await ask(local, 'SET secret 42')).startsWith('+OK'), 'a write');
  });
  after(async () => {
    await Promise.all(started.map((node) => node.end()));
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  });

  it('warns once at startup', async () => {
    await first.waitForOutput(/DURE_PASSWORD.*"protected-mode"/);
    assert.equal((first.stdout + first.stderr).match(/"protected-mode"/g)?.length, 1);
  });

  it('refuses remote Redis clients, with and without TLS, and executes nothing', async () => {
    assert.match(await ask(remote, 'FLUSHALL'), denied);
    const secure = (host: string) => connectTls({ host, port, rejectUnauthorized: false });
    assert.match(await exchange(secure(remote), 'FLUSHALL'), denied);
    assert.equal(await exchange(secure(local), 'GET secret'), '$2\r\n42\r\n+OK\r\n');
  });

  it('shows the advice in client libraries and commands', async (t) => {
    await assert.rejects(connect({ nodes: [`${remote}:${port}`] }), { code: 'DENIED', message: denied });
    for (const protocol of [2, 3] as const) {
      const ioredis = new Redis(port, remote, { protocol, retryStrategy: () => null });
      t.after(() => ioredis.disconnect());
      const errors: Error[] = [];
      await ioredis
        .on('error', (error) => errors.push(error))
        .get('secret')
        .catch((error: Error) => errors.push(error));
      assert.match(errors.join('\n'), denied);
    }
    const nodeRedis = createClient({ socket: { host: remote, port, reconnectStrategy: false } });
    await assert.rejects(
      nodeRedis
        .on('error', () => {})
        .connect()
        .then(() => nodeRedis.get('secret')),
      denied,
    );
    for (const words of [
      ['policy', 'list'],
      ['node', 'token'],
      ['repair'],
      ['backup', join(folder, 'backup')],
    ]) {
      const { code, stdout, stderr } = await dure(remote, ...words);
      assert.notEqual(code, 0, words[0]);
      assert.match(stdout + stderr, /protected mode.*DURE_PASSWORD/, words[0]);
    }
  });

  it('serves remote HTTP clients only what needs no login, and not the page', async () => {
    const statuses = async (host: string, paths: readonly string[]) =>
      await Promise.all(
        paths.map(async (path) => (await http(host, path, { headers: { accept: 'text/html,*/*' } })).status),
      );
    const open = ['/health/live', '/health/ready', '/metrics', '/members', '/status', '/v1/topology'];
    const closed = ['/v1/keys/secret', '/v1/keys', '/v1/policies', '/v1/activity', '/', '/app/look'];
    await until(async () => (await http(local, '/health/ready')).ok, 'readiness');
    assert.deepEqual(
      await statuses(remote, open),
      open.map(() => 200),
    );
    assert.deepEqual(
      await statuses(remote, closed),
      closed.map(() => 403),
    );
    assert.deepEqual(
      await statuses(local, closed),
      closed.map(() => 200),
    );
  });

  it('follows the password of the default user, also for open connections', async () => {
    assert.match(await ask(local, 'ACL SETUSER default >pw'), /^\+OK/);
    assert.match(await ask(remote, 'GET secret', 'AUTH pw', 'GET secret'), /^-NOAUTH.*\r\n\+OK\r\n\$2\r\n42/);
    assert.equal(
      (await http(remote, '/v1/keys/secret', { headers: { authorization: 'Bearer pw' } })).status,
      200,
    );
    const waiting = connectTcp(port, remote).setEncoding('utf8');
    waiting.write('PING\r\n');
    assert.match(String(await once(waiting, 'data')), /^-NOAUTH/);
    let received = '';
    const closed = new Promise((resolve) =>
      waiting.on('data', (text) => (received += text)).on('close', resolve),
    );
    assert.match(await ask(remote, 'AUTH pw', 'ACL SETUSER default nopass'), /^\+OK\r\n\+OK/);
    waiting.on('error', () => {}).write('AUTH default any\r\nGET secret\r\nQUIT\r\n');
    await closed;
    assert.equal(received, '');
    assert.match(await ask(remote, 'GET secret'), denied);
    assert.equal(
      (await http(remote, '/v1/keys/secret', { headers: { authorization: 'Bearer pw' } })).status,
      403,
    );
  });

  it('refuses the join of a node in plain text at once, and admits one with a token', async () => {
    const plain = start('plain', port + 1, '--insecure', 'true', '--join', `${remote}:${port + 2000}`);
    const { code, stderr } = await plain.finished(60_000);
    assert.equal(code, 1);
    assert.match(stderr, /rejects the join.*protected mode/);
    const token = (await dure(local, 'node', 'token')).stdout.trim();
    await start('n2', port + 1, '--join', token, '--protected-mode', 'false').waitForRedisPort();
  });

  it('is off on a node with protectedMode: false', async () => {
    await until(
      async () => (await exchange(connectTcp(port + 1, remote), 'GET secret')).includes('42'),
      'a read',
    );
    assert.equal((await fetch(`http://${remote}:${port + 2001}/v1/policies`)).status, 200);
  });

  it('covers the shared port of several processes, which join each other', async () => {
    const shared = await freePortBase(21);
    await start('m1', shared, '--processes', '2').waitForOutput(/node-ready.*node-ready/s);
    for (let turn = 0; turn < 2; turn++)
      assert.match(await exchange(connectTcp(shared, remote), 'PING'), denied);
    assert.match(await exchange(connectTcp(shared, local), 'PING'), /^\+PONG/);
  });

  it('covers an embedded node', async () => {
    const resp = await freePortBase(1);
    await using _node = await createNode({
      nodeId: 'e1',
      memory: true,
      bind: '0.0.0.0',
      ports: { resp, peer: 0 },
    });
    assert.match(await exchange(connectTcp(resp, remote), 'PING'), denied);
  });
});
