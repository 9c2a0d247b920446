/**
 * Unmodified clients that connect over TLS as their documentation shows, while a node dies; and HTTPS on the HTTP port.
 * The nodes also use TLS with each other.
 */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { Cluster, Redis } from 'ioredis';
import { createCluster } from 'redis';
import { connect } from '../../client/index.ts';
import { TestAuthority, writeCertificate } from '../support/certificates.ts';
import { TestCluster } from '../support/cluster.ts';
import { TestProcess } from '../support/process.ts';
import { pythonWithDjango, skipWithout } from '../support/tools.ts';
import { until } from '../support/wait.ts';

const run = promisify(execFile);
const host = '127.0.0.1';
const login = { username: 'shop', password: 's3cret' };

describe('TLS for clients', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-tls-'));
  const ca = join(folder, 'authority.crt');
  const closers: (() => unknown)[] = [];
  let cluster: TestCluster;
  let authority: string;

  before(async () => {
    const made = await TestAuthority.make();
    authority = made.certificate.cert;
    writeFileSync(ca, authority);
    const { cert, key } = writeCertificate(folder, await made.sign(10, 355));
    const own = ['--tls-certificate-file', cert, '--tls-key-file', key, '--tls-required', 'true'];
    const flags = [...own, '--insecure', 'false'];
    cluster = await TestCluster.start({ flags, hasLongTimeouts: true });
  });
  after(async () => {
    for (const close of closers) await close();
    await cluster.close();
    rmSync(folder, { recursive: true });
  });

  it('serves redis-cli over TLS, and in plain text on loopback', {
    skip: skipWithout('redis-cli'),
  }, async () => {
    const port = String(cluster.respPort(0));
    const words = ['-h', host, '-p', port, '--tls', '--cacert', ca];
    assert.equal((await run('redis-cli', [...words, 'SET', 'a', '1'])).stdout, 'OK\n');
    assert.equal((await run('redis-cli', ['-p', port, 'GET', 'a'])).stdout, '1\n');
  });

  it('serves HTTPS, and warns before the certificate expires', async () => {
    const get = (path: string): Promise<string> =>
      new Promise((resolve, reject) => {
        const sent = request(`https://${host}:${cluster.node(0).httpPort}${path}`, {
          ca: authority,
          agent: false,
        });
        sent.on('error', reject);
        sent.on('response', (response) => resolve(text(response)));
        sent.end();
      });
    assert.deepEqual(JSON.parse(await get('/health/live')).live, true);
    const { reasons, verdict } = JSON.parse(await get('/status'));
    assert.equal(verdict, 'degraded');
    assert.match(reasons[0].what, /the certificate for clients expires in 9 days/);
    const metrics = await get('/metrics');
    assert.match(metrics, /^dure_certificate_expiry_timestamp_seconds \d+$/m);
    assert.match(metrics, /^dure_certificate_warning_timestamp_seconds \d+$/m);
    assert.match(metrics, /^dure_verdict 1$/m);
  });

  /** Starts a redis-py program that writes one round of keys, and another after a line of input. */
  function startPython(): TestProcess | undefined {
    // Debian's redis-py cannot refresh the slot map, so use the newer one that is installed with Django.
    const python = pythonWithDjango();
    if (python === undefined) return undefined;
    const program = `
import redis
client = redis.RedisCluster("${host}", ${cluster.respPort(1)}, ssl=True, ssl_ca_certs="${ca}", username="${login.username}", password="${login.password}")
for round in ("1", "2"):
    for i in range(40): assert client.set(f"y{i}", round)
    print("round", round, flush=True)
    input()
`;
    return new TestProcess([...python.argv, '-c', program], { env: python.env });
  }

  /** Creates the user with the permissions that libraries need, and disables the default user. */
  async function createUser(): Promise<void> {
    const admin = new Redis({ host, port: cluster.respPort(0), tls: { ca: authority } });
    const permissions = ['~*', '+@read', '+@write', '+@connection', '+info', '+cluster', '+command'];
    assert.equal(
      await admin.call('ACL', 'SETUSER', login.username, 'on', `>${login.password}`, ...permissions),
      'OK',
    );
    assert.equal(await admin.call('ACL', 'SETUSER', 'default', 'off'), 'OK');
    admin.disconnect();
  }

  it("keeps serving ioredis, node-redis, redis-py, redis-cli and Dure's client, as a named user, when a node dies", async (t) => {
    await createUser();
    const python = startPython();
    if (python === undefined) t.diagnostic('SKIPPED: no redis-py of Django');
    closers.push(() => python?.end('SIGKILL'));
    const nodes = [0, 1, 2].map((index) => ({ host, port: cluster.respPort(index) }));
    const tls = { ca: authority };
    // A handshake is slow on a busy machine.
    const ioredis = new Cluster(nodes, { redisOptions: { tls, ...login }, slotsRefreshTimeout: 10_000 });
    const plain = new Redis({ ...nodes[1]!, tls, ...login });
    const nodeRedis = createCluster({
      rootNodes: nodes.map(({ port }) => ({ url: `rediss://${host}:${port}` })),
      defaults: { ...login, socket: { tls: true, ca: authority } },
      topologyRefreshOnReconnectionAttemptStrategy: 100,
    });
    nodeRedis.on('error', () => {});
    await nodeRedis.connect();
    const client = await connect<number>({
      nodes: nodes.map(({ port }) => `${host}:${port}`),
      ...{ tls, user: login.username, password: login.password },
    });
    closers.push(
      () => ioredis.quit(),
      () => plain.quit(),
      () => nodeRedis.close(),
      () => client.close(),
    );
    const all = async (round: number): Promise<void> => {
      for (let at = 0; at < 20; at++) {
        await ioredis.set(`i${at}`, round);
        await plain.set(`p${at}`, round);
        await client.put(`c${at}`, round);
        await until(() => nodeRedis.set(`n${at}`, round).then(Boolean, () => false), 'node-redis writes');
      }
      assert.equal(await ioredis.get('p7'), String(round));
      assert.equal(await client.get('c7'), round);
    };
    await all(1);
    await python?.waitForOutput(/round 1/);
    await cluster.kill(0);
    python?.child.stdin?.write('\n');
    await all(2);
    await python?.waitForOutput(/round 2/);
    if (skipWithout('redis-cli') === false) {
      const words = [
        '-h',
        host,
        '-p',
        String(cluster.respPort(2)),
        '--tls',
        '--cacert',
        ca,
        '-c',
        '--no-auth-warning',
      ];
      words.push('--user', login.username, '--pass', login.password);
      for (const key of ['i7', 'p7', 'y7']) {
        if (key === 'y7' && python === undefined) continue;
        assert.equal((await run('redis-cli', [...words, 'GET', key])).stdout, '2\n');
      }
    }
  });
});
