/** The link between a node and a real Redis or Valkey replica: refusals, logins, resuming, coverage, and what an operator sees. */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it, type TestContext } from 'node:test';
import type { Argument, RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestAuthority, writeCertificate } from '../support/certificates.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, TestProcess } from '../support/process.ts';
import {
  contentsOf,
  infoField,
  REPLICA_SERVERS,
  RedisReplica,
  SKIP_WITHOUT_REPLICAS,
} from '../support/redis-replica.ts';
import type { ServerName } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { ask, askAll, connectTo } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

const password = 'open-sesame';
/** If Redis gets this setting for the first time during a handshake, it waits a minute for the reply to a command that it has not sent. */
const announced = ['--replica-announce-ip', '127.0.0.1'];

describe('a Redis or Valkey replica', { skip: SKIP_WITHOUT_REPLICAS || skipWithout('redis-server') }, () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-replica-'));
  const authorityFile = join(folder, 'authority.crt');
  let certificate: { cert: string; key: string };
  let node: TestProcess;
  let port: number;
  let dure: RespConnection;

  const run = (...args: Argument[]) => ask(dure, ...args);
  const logged = (pattern: RegExp): Promise<void> =>
    until(() => pattern.test(node.stdout + node.stderr), `${pattern} in the node's log`, 60_000);

  async function startReplica(t: TestContext, name: ServerName, ...flags: string[]): Promise<RedisReplica> {
    const replica = await RedisReplica.start(name, ['--masterauth', password, ...flags]);
    t.after(async () => {
      await replica.end();
      await until(
        async () => /connected_slaves:0\r\n(?!.*refused)/s.test((await run('INFO', 'replication')) as string),
        'no replica',
      );
      await run('FLUSHALL');
    });
    await ask(replica.connection, 'REPLICAOF', '127.0.0.1', port);
    return replica;
  }

  async function assertEqualData(replica: RedisReplica): Promise<void> {
    await replica.linked();
    await run('DURE.WAITREPLICAS', 60_000);
    await replica.assertHolds(await contentsOf(dure));
  }

  /** Makes changes while the replica cannot log in. */
  async function whileDisconnected(replica: RedisReplica, act: () => Promise<unknown>): Promise<void> {
    await ask(replica.connection, 'CONFIG', 'SET', 'masterauth', '');
    assert.equal(await run('CLIENT', 'KILL', 'TYPE', 'replica'), 1);
    await until(
      async () => (await infoField(replica.connection, 'replication', 'master_link_status')) === 'down',
      'the link is down',
    );
    await act();
    await ask(replica.connection, 'CONFIG', 'SET', 'masterauth', password);
  }

  before(async () => {
    port = await freePortBase(1);
    const authority = await TestAuthority.make();
    writeFileSync(authorityFile, authority.certificate.cert);
    certificate = writeCertificate(folder, await authority.sign());
    const flags = ['--data-dir', join(folder, 'n1'), '--ports-resp', String(port), '--partitions', '16'];
    const tls = ['--tls-certificate-file', certificate.cert, '--tls-key-file', certificate.key];
    node = new TestProcess([...DURE, 'start', ...flags, ...tls], { env: { DURE_PASSWORD: password } });
    await node.waitForOutput(/node-ready/);
    dure = await connectTo(port, password);
  });
  after(async () => {
    dure?.close();
    await node?.end('SIGKILL');
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  });

  it('is told to turn the feed on, and connects once it is', async (t) => {
    await run('SET', 'key', 'value');
    const replica = await startReplica(t, 'redis-8');
    await replica.logged(/aborted replication.*dure changes enable/);
    await run('DURE.CHANGES', 'ENABLE');
    await assertEqualData(replica);
  });

  for (const name of REPLICA_SERVERS) {
    it(`${name} connects with TLS as a restricted user, until that user loses a permission`, async (t) => {
      await run(
        'ACL',
        'SETUSER',
        'copy',
        'reset',
        'on',
        `>${password}`,
        '+dure.snapshot',
        '+psync',
        '+replconf',
        '%R~a*',
      );
      await run('HSETEX', 'hash', 'EX', 9000, 'FIELDS', 1, 'field', 'value');
      const tls = ['--tls-replication', 'yes', '--tls-ca-cert-file', authorityFile];
      const own = ['--tls-cert-file', certificate.cert, '--tls-key-file', certificate.key];
      const replica = await startReplica(
        t,
        name,
        '--masteruser',
        'copy',
        '--repl-diskless-load',
        'swapdb',
        ...tls,
        ...own,
      );
      await replica.logged(/NOPERM.*key/);
      await run('ACL', 'SETUSER', 'copy', 'resetkeys', '%R~*');
      await assertEqualData(replica);
      await run('ACL', 'SETUSER', 'copy', '-dure.snapshot');
      await replica.logged(/Connection with (master|primary) lost/);
    });

    it(`${name} resumes after PINGs, in its database, and gets the functions that have changed meanwhile`, async (t) => {
      const replica = await startReplica(t, name);
      await replica.linked();
      await askAll(dure, [
        ['SELECT', 3],
        ['RPUSH', 'list', 'a'],
      ]);
      await run('DURE.WAITREPLICAS', 60_000);
      await until(
        async () => (await infoField(replica.connection, 'commandstats', 'cmdstat_ping')) !== undefined,
        'a PING',
      );
      const library = `#!lua name=${name[0]}\nredis.register_function('${name[0]}', function() return 1 end)`;
      await whileDisconnected(replica, () =>
        askAll(dure, [['RPUSH', 'list', 'b'], ['SELECT', 0], ['FLUSHDB'], ['FUNCTION', 'LOAD', library]]),
      );
      await assertEqualData(replica);
      assert.deepEqual(replica.syncs, { full: 1, partial: 1 });

      await whileDisconnected(replica, () => askAll(dure, [['FLUSHALL'], ['SET', 'after', 1]]));
      await assertEqualData(replica);
      assert.deepEqual(replica.syncs, { full: 2, partial: 1 });
    });
  }

  it('is listed by INFO and ROLE, and is not confirmed while it applies nothing', async (t) => {
    await assert.rejects(run('DURE.WAITREPLICAS', 0), /no replica is connected/);
    await run('CONFIG', 'RESETSTAT');
    const replica = await startReplica(t, 'redis-8');
    await assertEqualData(replica);
    const address = ['127.0.0.1', String(replica.server.port)];
    const line = async (): Promise<string> => (await infoField(dure, 'replication', 'slave0'))!;
    assert.match(
      await line(),
      new RegExp(`^ip=${address[0]},port=${address[1]},state=online,offset=\\d+,lag=\\d+,behind_ms=\\d+$`),
    );
    const [role, , [listed]] = (await run('ROLE')) as [string, number, string[][]];
    assert.deepEqual([role, listed!.slice(0, 2)], ['master', address]);
    assert.equal(await infoField(dure, 'stats', 'sync_full'), '1');

    replica.server.signal('SIGSTOP');
    const megabyte = new Uint8Array(1_000_000);
    for (let count = 0; count < 30; count++) await run('SET', `large:${count % 3}`, megabyte.fill(count));
    await assert.rejects(run('DURE.WAITREPLICAS', 200), /still lacks writes/);
    await until(async () => Number(/behind_ms=(\d+)/.exec(await line())![1]) > 2500, 'it is behind');
    assert.ok(Number(await infoField(dure, 'clients', 'client_recent_max_output_buffer')) < 2_000_000);
    replica.server.signal('SIGCONT');
    await assertEqualData(replica);
    assert.deepEqual(replica.syncs, { full: 1, partial: 0 });
  });

  for (const name of REPLICA_SERVERS) {
    it(`${name} gets a stream whose encoding depends on its version, once that is known`, async (t) => {
      await run('XADD', 'stream', '*', 'field', 'x'.repeat(16_378));
      await run('XADD', 'stream', '*', 'field', 'next');
      const replica = await startReplica(t, name, ...announced);
      if (name === 'redis-8') {
        await logged(/the stream.*replica-announce-ip.*replica-dropped/);
        await ask(replica.connection, 'CONFIG', 'SET', 'replica-announce-ip', 'redis-8.8');
      }
      await assertEqualData(replica);
    });
  }

  for (const place of ['file', 'stream']) {
    it(`gets a JSON document in the ${place} only once its module has been declared`, async (t) => {
      const refusals = (): number => (node.stdout + node.stderr).split('replica-announce-ip json').length;
      const earlier = refusals();
      const write = () => run('JSON.SET', 'document', '$', '{}');
      if (place === 'file') await write();
      const replica = await startReplica(t, 'redis-8', ...announced);
      if (place === 'stream') await replica.linked().then(write);
      await until(() => refusals() > earlier, 'the refusal', 60_000);
      await assert.rejects(run('DURE.WAITREPLICAS', 200));
      // This server has no module, so its complaint shows that the document was sent.
      const complaint = /no matching module type 'ReJSON-RL'|unknown command 'JSON.SET'/;
      assert.doesNotMatch(replica.server.output, complaint);
      const declared = place === 'file' ? 'json' : 'redis-8.8-json';
      await ask(replica.connection, 'CONFIG', 'SET', 'replica-announce-ip', declared);
      await replica.logged(complaint);
    });
  }

  it('is refused once, in the status and the metrics, until the library that Redis lacks a name for is changed', async (t) => {
    const load = (table: string) =>
      run('FUNCTION', 'LOAD', 'REPLACE', `#!lua name=shop\n${table}.register_function('f', function() end)`);
    const page = async (path: string): Promise<string> =>
      (await fetch(`http://127.0.0.1:${port + 2000}/${path}`)).text();
    const replica = await startReplica(t, 'redis-8');
    await assertEqualData(replica);
    await load('server');
    await assert.rejects(run('DURE.WAITREPLICAS', 60_000), /is refused.*function library/);
    await replica.logged(/(name=shop.*"server".*){2}/s);
    assert.match(await page('status'), /"verdict":"degraded".*redis-replica-refused/);
    assert.match(await page('metrics'), /^dure_redis_replicas_refused 1$/m);
    await load('redis');
    await assertEqualData(replica);
    assert.deepEqual(replica.syncs, { full: 1, partial: 1 });
    assert.doesNotMatch(await page('status'), /redis-replica-refused/);
  });

  it('connects and resumes while the cluster is at its size limit', async (t) => {
    t.after(() => run('CONFIG', 'SET', 'maxmemory', 0));
    for (let count = 0; count < 3; count++) await run('SET', `large:${count}`, randomBytes(900_000));
    await run('CONFIG', 'SET', 'maxmemory', '1mb', 'maxmemory-policy', 'noeviction');
    const isFull = (): Promise<boolean> =>
      run('SET', `small:${performance.now()}`, 1).then(
        () => false,
        ({ message }) => /^OOM/.test(message),
      );
    await until(isFull, 'writes are refused', 60_000);
    const replica = await startReplica(t, 'redis-8');
    await assertEqualData(replica);
    await whileDisconnected(replica, () => run('DEL', 'large:0'));
    await assertEqualData(replica);
    assert.deepEqual(replica.syncs, { full: 1, partial: 1 });
  });

  it('is dropped before a command that its version lacks', async (t) => {
    const replica = await startReplica(t, 'redis-server');
    await run('SET', 'key', 'value');
    await assertEqualData(replica);
    await run('HSETEX', 'hash', 'EX', 9000, 'FIELDS', 1, 'field', 'value');
    await logged(/must be Redis 7\.4.*replica-dropped/);
    await assert.rejects(run('DURE.WAITREPLICAS', 1000), /replica/);
    assert.equal(await ask(replica.connection, 'EXISTS', 'hash'), 0);
  });

  it('holds no key that the feed does not cover, also after that changes', async (t) => {
    for (const key of ['a:1', 'a:cache:1', 'b:1']) await run('SET', key, 1);
    const replica = await startReplica(t, 'valkey-server');
    await assertEqualData(replica);
    const holds = (keys: string): Promise<void> =>
      until(async () => {
        const held = await ask(replica.connection, 'KEYS', '*').catch(() => []);
        return (held as string[]).sort().join(' ') === keys;
      }, `it holds ${keys}`);
    await run('DURE.POLICY', 'SET', 'a:cache:', 'PA/EL');
    await holds('a:1 b:1');
    await run('DURE.CHANGES', 'ENABLE', 'PREFIX', 'a:');
    await holds('a:1');
    await replica.linked();
    const lacked =
      'the keys outside the prefixes "a:", and those under the policies of the prefixes "a:cache:"';
    assert.equal(await infoField(dure, 'replication', 'dure_slaves_lack'), lacked);
    await logged(/outside the prefixes.*a:cache:.*replica-lacks-keys/);
    await assert.rejects(run('DURE.WAITREPLICAS', 60_000), /lacks the keys outside.*PARTIAL/);
    for (const key of ['a:2', 'a:cache:2', 'b:2']) await run('SET', key, 1);
    await run('DURE.WAITREPLICAS', 60_000, 'PARTIAL');
    assert.deepEqual(((await ask(replica.connection, 'KEYS', '*')) as string[]).sort(), ['a:1', 'a:2']);
  });

  it('gets the linearizable keys of a cluster whose default policy is weaker', async (t) => {
    await run('DURE.CHANGES', 'DISABLE');
    await run('DURE.POLICY', 'SET', '', 'PA/EL', 'SIBLINGS');
    await run('DURE.POLICY', 'SET', 'order:', 'PC/EC');
    await run('DURE.CHANGES', 'ENABLE', 'ALL');
    for (const key of ['order:1', 'cart:1']) await run('SET', key, 1);
    const replica = await startReplica(t, 'redis-8');
    await replica.linked();
    await run('DURE.WAITREPLICAS', 60_000, 'PARTIAL');
    await whileDisconnected(replica, () => run('SET', 'order:2', 1));
    await replica.linked();
    await run('DURE.WAITREPLICAS', 60_000, 'PARTIAL');
    assert.deepEqual(((await ask(replica.connection, 'KEYS', '*')) as string[]).sort(), [
      'order:1',
      'order:2',
    ]);
    assert.deepEqual(replica.syncs, { full: 1, partial: 1 });
  });
});
