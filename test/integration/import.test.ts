/** `dure import` from real Redis servers and their files. */

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import { gzipSync, zstdCompressSync } from 'node:zlib';
import { byteString } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { slotOf } from '../../src/ring/slots.ts';
import { CHUNKED_BYTES_MAX } from '../../src/rows/chunked-string.ts';
import { COLLECTION_BYTES_MAX } from '../../src/rows/collection.ts';
import { TestAuthority, writeCertificate } from '../support/certificates.ts';
import { TestCluster } from '../support/cluster.ts';
import { ask, contentsOf, LIBRARY, randomKeys, send, writeKeys } from '../support/import-data.ts';
import { ImportRun } from '../support/import-run.ts';
import { freePortBase } from '../support/ports.ts';
import type { ProcessResult, TestProcess } from '../support/process.ts';
import { RedisServer } from '../support/redis-server.ts';
import { seed } from '../support/seed.ts';
import { skipWithout } from '../support/tools.ts';
import { startDure } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

const noDelay = ['--repl-diskless-sync-delay', '0'];

describe('dure import', { skip: skipWithout('redis-server') }, () => {
  const random = new Prng(seed);
  const databases = new Map([
    [0, randomKeys(random, 48)],
    [3, randomKeys(random, 24)],
  ]);
  const directory = mkdtempSync(join(tmpdir(), 'dure-import-test-'));
  const file = join(directory, 'dump.rdb');
  let cluster: TestCluster;
  let dure: number;
  /** Holds `databases` and a function library. Tests do not change its data. */
  let redis: RedisServer;
  const servers: RedisServer[] = [];

  const urlOf = ({ port }: RedisServer, login = ''): string => `redis://${login}127.0.0.1:${port}`;

  function start(words: readonly string[], environment: Record<string, string> = {}): ImportRun {
    return new ImportRun(['--data-dir', cluster.directory, ...words], environment);
  }

  async function ended(started: ImportRun | TestProcess, code: number): Promise<ProcessResult> {
    const result = await started.finished();
    assert.equal(result.code, code, result.stdout + result.stderr);
    return result;
  }

  async function startRedis(flags: readonly string[] = []): Promise<RedisServer> {
    servers.push(await RedisServer.start([...noDelay, ...flags]));
    return servers.at(-1)!;
  }

  async function assertImported(): Promise<void> {
    for (const [database, keys] of databases)
      assert.deepEqual(await contentsOf(dure, database, keys), await contentsOf(redis.port, database, keys));
    assert.equal(await ask(dure, ['FCALL', 'greet', 0]), '"hello"');
  }

  before(async () => {
    cluster = await TestCluster.start({
      hasLongTimeouts: true,
      flags: ['--limits-pair-bytes-max', '100000'],
    });
    dure = cluster.respPort(0);
    redis = await RedisServer.start([...noDelay, '--dir', directory]);
    for (const [database, keys] of databases) await writeKeys(redis.port, database, keys);
    await send(redis.port, [['FUNCTION', 'LOAD', LIBRARY], ['SAVE']]);
  });

  afterEach(async () => {
    for (const server of servers.splice(0)) await server.end();
    await send(dure, [['FLUSHALL'], ['FUNCTION', 'FLUSH']]);
  });

  after(async () => {
    await cluster?.close();
    await redis?.end();
    rmSync(directory, { recursive: true, force: true });
  });

  it('imports a file, and compares every key with it', async () => {
    const { stdout } = await ended(start([file, '--compare', 'full']), 0);
    assert.match(stdout, /Imported 72 keys.*\n.*\n +0 +48 +48\n +3 +24 +24\n.*all 72 keys: no differences/);
    await assertImported();
  });

  it('compares collections that a file yields in several pieces', async () => {
    const server = await startRedis(['--dir', directory, '--dbfilename', 'large.rdb']);
    const elements = Array.from({ length: 300 }, (_, at) => `${at}`.padEnd(10_000, '.'));
    await send(server.port, [
      ['CONFIG', 'SET', 'rdbcompression', 'no'],
      ['RPUSH', 'list', ...elements],
      ...elements.map((element) => ['XADD', 'stream', '*', 'field', element]),
      ['XGROUP', 'CREATE', 'stream', 'group', 0],
      ['XREADGROUP', 'GROUP', 'group', 'ann', 'COUNT', 20, 'STREAMS', 'stream', '>'],
      ['SAVE'],
    ]);
    const { stdout } = await ended(start([join(directory, 'large.rdb')]), 0);
    assert.match(stdout, /a sample of 2 keys: no differences/);
  });

  it('aborts the cut-over at a second signal', async (t) => {
    const server = await startRedis(['--repl-diskless-sync-delay', '1000']);
    const started = startDure(cluster, ['import', urlOf(server), '--follow']);
    t.after(() => started.end('SIGKILL'));
    await started.waitForOutput(/Importing/);
    await until(() => !started.child.kill('SIGINT'), 'the import has ended');
    const { stdout, stderr } = await ended(started, 1);
    assert.match(stdout, /Cutting over/);
    assert.match(stderr, /interrupted.*do not switch the clients.*--follow --replace/);
  });

  it('reads gzip and zstd, and checks against the default limits without a cluster', async () => {
    const httpPort = await freePortBase(1);
    const stopped = mkdtempSync(join(directory, 'stopped'));
    const running = JSON.parse(readFileSync(join(cluster.directory, 'cluster.json'), 'utf8'));
    const nodes = [{ ...running.nodes[0], httpPort }];
    writeFileSync(join(stopped, 'cluster.json'), JSON.stringify({ ...running, nodes }));
    await ended(start([file, '--check', '--node', `127.0.0.1:${httpPort}`]), 1);
    for (const compress of [gzipSync, zstdCompressSync]) {
      writeFileSync(`${file}.z`, compress(readFileSync(file)));
      const { stdout, stderr } = await ended(
        new ImportRun([`${file}.z`, '--check', '--data-dir', stopped], {}),
        0,
      );
      assert.match(
        stdout,
        /\n +0 +48 +12 +6 +6 +12 +6 +6 +0 +0 +0\n[\s\S]*72 keys.*1 function library\.\nEvery key fits/,
      );
      assert.match(stderr, /default limits/);
    }
  });

  it('names a truncated file, and completes the import from an intact one', async () => {
    const whole = readFileSync(file);
    writeFileSync(`${file}.part`, whole.subarray(0, whole.length >> 1));
    const { stderr } = await ended(start([`${file}.part`]), 1);
    assert.match(stderr, /dump\.rdb\.part is truncated.*\nThe import is incomplete.*run it again/);
    const { stdout } = await ended(start([file]), 0);
    assert.match(stdout, /a sample of 72 keys: no differences/);
    await assertImported();
  });

  it('imports by PSYNC, and overwrites a key only with --replace', async () => {
    const { key } = databases.get(0)![0]!;
    await send(dure, [['SET', key, 'mine']]);
    const { stdout, stderr } = await ended(start([urlOf(redis)]), 1);
    assert.match(stdout, /Left out: 1 \(exists 1\)\n {2}db 0 "0:.*\n.*--replace/);
    assert.doesNotMatch(stderr, /SCAN/);
    assert.equal(await ask(dure, ['GET', key]), '"mine"');
    await ended(start([urlOf(redis), '--replace', '--compare', 'full']), 0);
    await assertImported();
  });

  it('finds in a check the keys and libraries that exist, and the refusal of --follow', async () => {
    const check = async (code: number, ...words: string[]): Promise<string> => {
      const { stdout, stderr } = await ended(start([urlOf(redis), '--check', ...words]), code);
      return stdout + stderr;
    };
    assert.doesNotMatch(await check(0, '--follow'), /already/);
    await ended(start([urlOf(redis)]), 0);
    assert.match(await check(0), /already has keys in database 0, 3, so --follow would need --replace/);
    assert.match(await check(1, '--follow'), /already has keys.*With --replace/);

    const { key } = databases.get(3)![0]!;
    await send(dure, [
      ['FUNCTION', 'LOAD', 'REPLACE', `${LIBRARY} -- changed`],
      ['SELECT', 3],
      ['SET', key, 'mine'],
    ]);
    const leftOut = /eft out: 2 \(function 1, exists 1\)/;
    assert.match(await check(1), leftOut);
    assert.match((await ended(start([urlOf(redis)]), 1)).stdout, leftOut);
    await check(0, '--replace');
    await check(0, '--follow', '--replace');
    assert.equal(await ask(dure, ['SELECT', 3], ['GET', key]), '"mine"');
  });

  it('falls back to SCAN for a user without PSYNC and INFO, and prints no password', async () => {
    await send(redis.port, [['ACL', 'SETUSER', 'reader', 'on', '>s3c/ret', '~*', '+@all', '-@dangerous']]);
    const wrong = await ended(start([urlOf(redis, 'reader:s3cwrong@')]), 1);
    assert.match(wrong.stderr, /cannot use the source.*\nNothing was written/);
    const right = await ended(start([urlOf(redis, 'reader@')], { DURE_SOURCE_PASSWORD: 's3c/ret' }), 0);
    assert.match(right.stderr, /refuses replication.*\n.*SCAN and DUMP.*no snapshot/);
    assert.doesNotMatch(JSON.stringify([wrong, right]), /s3c/);
    await assertImported();
  });

  it('imports one database over TLS with a client certificate, and verifies the server', async () => {
    const authority = await TestAuthority.make();
    const { cert, key } = writeCertificate(directory, await authority.sign());
    const ca = join(directory, 'ca.crt');
    writeFileSync(ca, authority.certificate.cert);
    const port = await freePortBase(1);
    const server = await startRedis([
      '--tls-port',
      String(port),
      '--tls-cert-file',
      cert,
      '--tls-key-file',
      key,
      '--tls-ca-cert-file',
      ca,
    ]);
    await send(server.port, [
      ['SET', 'a', 0],
      ['SELECT', 2],
      ['SET', 'a', 2],
      ['CONFIG', 'SET', 'requirepass', 'p@ss'],
    ]);
    const words = [
      `rediss://:p%40ss@127.0.0.1:${port}/2`,
      '--source-tls-certificate-file',
      cert,
      '--source-tls-key-file',
      key,
    ];
    assert.match((await ended(start(words), 1)).stderr, /certificate/);
    const { stderr } = await ended(start([...words, '--source-tls-authority-file', ca]), 0);
    assert.match(stderr, /keys in database 0 are ignored/);
    assert.equal(await ask(dure, ['SELECT', 2], ['GET', 'a']), '"2"');
    assert.equal(await ask(dure, ['DBSIZE']), '0');
  });

  it('lists the same keys in a check and in an import, and imports the rest', async () => {
    const server = await startRedis(['--databases', '32']);
    await send(server.port, [
      ['SET', 'fits', 'x'.repeat(100_001)],
      ['SETRANGE', 'large\n', CHUNKED_BYTES_MAX, 'x'],
      [
        'RPUSH',
        'list',
        ...Array.from({ length: 3000 }, (_, at) => `${at}`.padEnd(500, '.')),
        'x'.repeat(COLLECTION_BYTES_MAX + 1),
      ],
      ['SELECT', 16],
      ...Array.from({ length: 12 }, (_, at) => ['SET', `far${at}`, 1]),
    ]);
    const lists: string[][] = [];
    for (const isCheck of [true, false]) {
      const report = join(directory, 'report.jsonl');
      const { stdout } = await ended(
        start([urlOf(server), '--report', report, ...(isCheck ? ['--check'] : [])]),
        1,
      );
      assert.match(stdout, /eft out: 14 \([\s\S]*and 4 more[\s\S]*The complete list is in/);
      if (!isCheck) assert.match(stdout, /\n +0 +3 +1 +2 left out\n.*no differences/);
      const lines = readFileSync(report, 'utf8').trim().split('\n');
      lists.push(
        lines
          .map((line) => JSON.parse(line))
          .map(({ database, key, keyBase64, reason }) => `${database} ${key ?? atob(keyBase64)} ${reason}`)
          .sort(),
      );
      assert.equal(await ask(dure, ['KEYS', '*']), isCheck ? '[]' : '["fits"]');
    }
    assert.deepEqual(lists[0], lists[1]);
    assert.deepEqual(lists[0]!.slice(0, 3), [
      '0 large\n too-large',
      '0 list too-large',
      '16 far0 unsupported',
    ]);
  });

  it('builds no value on a key that was left out, and imports one that fits by the cut-over', async () => {
    const server = await startRedis();
    await send(
      server.port,
      ['grows', 'shrinks', 'goes'].map((key) => ['SETRANGE', key, CHUNKED_BYTES_MAX, 'x']),
    );
    const started = start([urlOf(server), '--follow']);
    await started.waitForOutput(/Dure has caught up/);
    await send(server.port, [
      ['APPEND', 'grows', 'y'],
      // It still exceeds the limit for one value, so it needs chunks.
      ['SET', 'shrinks', 'y'.repeat(100_001)],
      ['DEL', 'goes'],
    ]);
    started.signal('SIGINT');
    const { stdout } = await ended(started, 1);
    assert.match(
      stdout,
      /Left out: 1 .*\n {2}db 0 "grows".*\n.*except for what was left out.*\n.*\n +0 +2 +1 +1 left out\n/,
    );
    assert.equal(await ask(dure, ['MGET', 'grows', 'goes']), '[null, null]');
    assert.equal(await ask(dure, ['STRLEN', 'shrinks']), '100001');
  });

  it('fails if the source is written to during the import', async () => {
    const server = await startRedis(['--repl-diskless-sync-delay', '1000']);
    const started = start([urlOf(server), '--compare', 'none']);
    await started.waitForOutput(/Importing/);
    await send(server.port, [
      ['SET', 'late', 1],
      ['CONFIG', 'SET', 'repl-diskless-sync-delay', 0],
    ]);
    assert.match((await ended(started, 1)).stderr, /accepted writes during the import/);
  });

  it('refuses Dure itself as the source', async () => {
    const { stderr } = await ended(start([`redis://127.0.0.1:${dure}`, '--replace']), 1);
    assert.match(stderr, /is a Dure node.*\nNothing was written/);
  });

  it('finds each kind of difference, and repairs none', async () => {
    const server = await startRedis();
    const data = (key: string): (string | number)[][] => [
      ['SET', `${key}string`, 'a'],
      ['RPUSH', `${key}list`, 'a', 'b'],
      ['HSET', `${key}hash`, 'f', 'a'],
      ['SADD', `${key}set`, 'a'],
      ['ZADD', `${key}zset`, 1, 'a'],
      ['XADD', `${key}stream`, '1-1', 'f', 'a'],
      ['XGROUP', 'CREATE', `${key}stream`, 'g', 0],
      ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', `${key}stream`, '>'],
    ];
    await send(server.port, [...data(''), ...data('same-'), ['MSET', 'expiry', 1, 'missing', 1, 'type', 1]]);
    const started = start([urlOf(server), '--follow', '--compare', 'full']);
    await started.waitForOutput(/Dure has caught up/);
    await send(dure, [
      ['SET', 'string', 'b'],
      ['LMOVE', 'list', 'list', 'LEFT', 'RIGHT'],
      ['HSET', 'hash', 'f', 'b'],
      ['SADD', 'set', 'b'],
      ['SREM', 'set', 'a'],
      ['ZADD', 'zset', 2, 'a'],
      ['XACK', 'stream', 'g', '1-1'],
      ['EXPIRE', 'expiry', 100_000],
      ['DEL', 'missing', 'type'],
      ['SADD', 'type', 1],
      ['SET', 'extra', 1],
    ]);
    started.signal('SIGINT');
    const { stdout } = await ended(started, 1);
    assert.match(
      stdout,
      /Switch the clients to Dure now[\s\S]*10 differences[\s\S]*clients already write to Dure/,
    );
    assert.deepEqual(
      [...stdout.matchAll(/db 0 "(.*)":/g)].map(([, key]) => key).sort(),
      'expiry extra hash list missing set stream string type zset'.split(' '),
    );
    assert.equal(await ask(dure, ['MGET', 'string', 'missing', 'extra']), '["b", null, "1"]');
  });

  it('follows only into empty databases, or empties them with --replace, by passes if PSYNC is refused', async () => {
    const server = await startRedis(['--rename-command', 'PSYNC', '', '--rename-command', 'SYNC', '']);
    await send(server.port, [['MSET', 'changes', 1, 'goes', 1, 'stays', 1]]);
    await send(dure, [
      ['SET', 'stale', 1],
      ['SELECT', 5],
      ['SET', 'unrelated', 1],
    ]);
    const refused = await ended(start([urlOf(server), '--follow']), 1);
    assert.match(refused.stderr, /already has keys in database 0, 5.*nothing was written/);
    const started = start([urlOf(server), '--follow', '--replace']);
    await started.waitForOutput(/Pass 2 took .*: 3 keys read, 0 written or deleted/);
    await send(server.port, [
      ['INCR', 'changes'],
      ['DEL', 'goes'],
      ['SET', 'comes', 1],
    ]);
    started.signal('SIGTERM');
    const { stderr } = await ended(started, 0);
    assert.match(stderr, /repeated passes/);
    assert.equal(
      await ask(dure, ['MGET', 'changes', 'goes', 'stays', 'comes', 'stale']),
      '["2", null, "1", "1", null]',
    );
    assert.equal(await ask(dure, ['SELECT', 5], ['GET', 'unrelated']), '"1"');
  });

  it('imports a Redis Cluster through a replica, and refuses one that is incomplete or resharding', async (t) => {
    const nodes = await Promise.all(
      [0, 1, 2, 3].map(() => startRedis(['--cluster-enabled', 'yes', '--enable-debug-command', 'local'])),
    );
    const [first, second, , replica] = nodes.map(({ port }) => port) as [number, number, number, number];
    const ranges = [
      [0, 5000],
      [5001, 11_000],
      [11_001, 16_383],
    ] as const;
    await send(first, [['CLUSTER', 'ADDSLOTSRANGE', ...ranges[0]]]);
    assert.match((await ended(start([urlOf(nodes[0]!)]), 1)).stderr, /no live master for 11,383 slots/);
    for (const at of [1, 2]) await send(nodes[at]!.port, [['CLUSTER', 'ADDSLOTSRANGE', ...ranges[at]!]]);
    for (const [at, { port }] of nodes.entries())
      await send(
        port,
        nodes.slice(0, at).map((other) => ['CLUSTER', 'MEET', '127.0.0.1', other.port, other.port + 1]),
      );
    for (const { port } of nodes)
      await until(
        async () => /cluster_state:ok.*cluster_known_nodes:4/.test(await ask(port, ['CLUSTER', 'INFO'])),
        'the cluster is up',
      );
    const [firstId, secondId] = await Promise.all(
      [first, second].map(async (port) => JSON.parse(await ask(port, ['CLUSTER', 'MYID'])) as string),
    );
    await send(replica, [['CLUSTER', 'REPLICATE', firstId!]]);
    const shares = ranges.map(([from, to]) =>
      databases.get(0)!.filter(({ key }) => slotOf(byteString(key)) >= from && slotOf(byteString(key)) <= to),
    );
    for (const [at, keys] of shares.entries()) await writeKeys(nodes[at]!.port, 0, keys);
    const assertEqual = async (): Promise<void> => {
      for (const [at, keys] of shares.entries())
        assert.deepEqual(await contentsOf(dure, 0, keys), await contentsOf(nodes[at]!.port, 0, keys));
    };

    const { stdout } = await ended(start([urlOf(nodes[3]!), '--compare', 'full']), 0);
    assert.match(stdout, /a cluster of 3 masters[\s\S]*all 48 keys: no differences/);
    await assertEqual();

    // A key vanishes from one master while its link is broken beyond resuming. The other masters' keys must stay.
    await send(second, [['SET', 'c', 1]]);
    const following = startDure(cluster, ['import', urlOf(nodes[3]!), '--follow', '--replace']);
    t.after(() => following.end('SIGKILL'));
    await following.waitForOutput(/Dure has caught up/);
    assert.equal(await ask(dure, ['EXISTS', 'c']), '1');
    following.child.kill('SIGSTOP');
    await send(second, [
      ['CLIENT', 'KILL', 'TYPE', 'replica'],
      ['DEL', 'c'],
      ['DEBUG', 'CHANGE-REPL-ID'],
    ]);
    following.child.kill('SIGCONT');
    await until(async () => (await ask(dure, ['EXISTS', 'c'])) === '0', 'the vanished key is deleted');
    const isEqual = (): Promise<boolean> =>
      assertEqual().then(
        () => true,
        () => false,
      );
    await until(isEqual, "Dure has every master's keys again");

    await send(first, [['CLUSTER', 'SETSLOT', 7, 'MIGRATING', secondId!]]);
    assert.match((await ended(following, 1)).stderr, /being resharded.*\n.*do not switch the clients/);
    assert.match(
      (await ended(start([urlOf(nodes[2]!)]), 1)).stderr,
      /being resharded.*\nNothing was written/,
    );
  });

  it('imports without permission to read Dure, and says that it did not compare', async () => {
    await send(dure, [['ACL', 'SETUSER', 'loader', 'on', '>pw', '~*', '+dure.load', '+function|load']]);
    const { stderr } = await ended(start([file, '--user', 'loader'], { DURE_PASSWORD: 'pw' }), 0);
    assert.match(stderr, /were not compared/);
    await ended(
      start([file, '--user', 'loader', '--replace', '--compare', 'sample'], { DURE_PASSWORD: 'pw' }),
      1,
    );
    await assertImported();
  });
});
