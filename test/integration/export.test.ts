/**
 * `dure export` and `redis-cli --rdb` against a cluster. The same commands run on Dure and on Redis, and a second Redis
 * that loads the exported file must have the digest of the first.
 */

import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { RdbParser } from '../../src/rdb/file-parser.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { TestCluster } from '../support/cluster.ts';
import { DUMPED_VALUES } from '../support/dumped-values.ts';
import { DURE, type ProcessResult, run, TestProcess } from '../support/process.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { until } from '../support/wait.ts';

type Words = readonly (string | Uint8Array)[];

const redisFlags = ['--enable-debug-command', 'yes', '--sanitize-dump-payload', 'yes'];
const year2200 = '7258118400000';
const library = "#!lua name=greetings\nredis.register_function('hello', function() return 'hi' end)";

/** Commands that fill several databases with all types, binary keys, and collections that span many rows. */
function* dataCommands(prng: Prng): Generator<Words> {
  const binary = (length: number): Uint8Array => Uint8Array.from({ length }, () => prng.below(256));
  const many = (make: () => Words): Words => Array.from({ length: 1000 }, make).flat();
  yield ['FUNCTION', 'LOAD', library];
  for (const database of ['15', '1', '0']) {
    yield ['SELECT', database];
    for (let left = 100; left > 0; left--) {
      const expiry = prng.chance(0.3) ? ['PXAT', year2200] : [];
      yield ['SET', binary(prng.below(80)), binary(prng.pick([0, 5, 100, 20_000])), ...expiry];
    }
  }
  for (const key of ['list', 'integers', 'set', 'hash', 'scores', 'stream']) yield* DUMPED_VALUES[key]!;
  yield ['PEXPIREAT', 'hash', year2200];
  yield ['XGROUP', 'CREATECONSUMER', 'stream', 'group', 'idle'];
  yield ['XGROUP', 'CREATE', 'empty-stream', 'group', '$', 'MKSTREAM'];
  for (let left = 5; left > 0; left--) {
    yield ['HSET', 'large-hash', ...many(() => [binary(8), binary(100)])];
    yield ['RPUSH', 'large-list', ...many(() => [binary(20)])];
    yield ['SADD', 'large-set', ...many(() => [binary(8)])];
    yield ['ZADD', 'large-scores', ...many(() => [String(prng.below(1000) / 8), binary(8)])];
  }
  for (let id = 1; id <= 150; id++)
    yield ['XADD', 'large-stream', `${id}-0`, 'f', binary(prng.pick([3, 3000]))];
}

/** What the digest does not cover, without the times that depend on the clock. */
async function detailsOf(client: RedisClient): Promise<string[]> {
  const details: string[] = [];
  for (const line of [
    'DEBUG DIGEST',
    'PEXPIRETIME hash',
    'XINFO GROUPS stream',
    'XPENDING stream group',
    'FCALL hello 0',
  ])
    details.push(show(await client.ask(line.split(' '))));
  return details;
}

describe('exporting a cluster', { skip: skipWithout('redis-server') || skipWithout('redis-cli') }, () => {
  let cluster: TestCluster;
  let dure: RedisClient;
  let expected: string[];

  const pathOf = (name: string): string => join(cluster.directory, name);
  const filesLike = (name: string): string[] =>
    readdirSync(cluster.directory).filter((one) => one.startsWith(name));
  const exportArgs = (file: string): string[] => [...DURE, 'export', file, '--data-dir', cluster.directory];
  const exportTo = (name: string, ...flags: string[]): Promise<ProcessResult> =>
    run([...exportArgs(pathOf(name)), ...flags]);
  const redisCli = (flag: string, name: string): Promise<ProcessResult> =>
    run(['redis-cli', '-h', '127.0.0.1', '-p', String(cluster.respPort(1)), flag, pathOf(name)]);

  function succeeded(result: ProcessResult): ProcessResult {
    assert.equal(result.code, 0, result.stderr);
    return result;
  }

  async function withRedis<T>(name: string, use: (client: RedisClient) => Promise<T>): Promise<T> {
    const server = await RedisServer.start([...redisFlags, '--dir', cluster.directory, '--dbfilename', name]);
    const client = new RedisClient(server.port);
    try {
      return await use(client);
    } finally {
      client.end();
      await server.end();
    }
  }

  async function change(client: RedisClient, words: Words): Promise<void> {
    const reply = await client.ask(words);
    assert.ok(!(reply instanceof ErrorReply), `${words[0]}: ${show(reply)}`);
  }

  before(async () => {
    cluster = await TestCluster.start({ hasLongTimeouts: true });
    dure = new RedisClient(cluster.respPort(0));
    expected = await withRedis('none.rdb', async (redis) => {
      for (const words of dataCommands(new Prng(Number(process.env.DURE_TEST_SEED ?? 1))))
        await Promise.all([change(dure, words), change(redis, words)]);
      return detailsOf(redis);
    });
  });

  after(async () => {
    dure?.end();
    await cluster?.close();
  });

  it('dure export writes a file that Redis loads with equal contents', async () => {
    const { stdout } = succeeded(await exportTo('all.rdb'));
    assert.match(stdout, /^Exported 3\d\d keys and 1 function library to .*all\.rdb/);
    const file = readFileSync(pathOf('all.rdb'));
    assert.equal(file.toString('latin1', 0, 9), 'REDIS0011');
    // Redis skips the check of a zero checksum.
    assert.notEqual(file.readBigUInt64LE(file.length - 8), 0n);
    await withRedis('all.rdb', async (redis) => {
      assert.deepEqual(await detailsOf(redis), expected);
      assert.match(show(await redis.ask(['XINFO', 'CONSUMERS', 'stream', 'group'])), /"inactive",? -1/);
    });
  });

  it('redis-cli --rdb receives the same from any node, and --functions-rdb only the libraries', async () => {
    succeeded(await redisCli('--rdb', 'sync.rdb'));
    assert.deepEqual(await withRedis('sync.rdb', detailsOf), expected);
    succeeded(await redisCli('--functions-rdb', 'functions.rdb'));
    const [digest, ...others] = await withRedis('functions.rdb', detailsOf);
    assert.match(digest!, /0{40}/);
    assert.equal(others.at(-1), expected.at(-1));
  });

  it('writes one database to standard output', async () => {
    const redirected = ['sh', '-c', 'file=$1; shift; "$@" > "$file"', 'sh', pathOf('one.rdb')];
    succeeded(await run([...redirected, ...exportArgs('-'), '--database', '15', '--no-functions']));
    const parser = new RdbParser();
    const items = parser.push(readFileSync(pathOf('one.rdb'))).filter(({ type }) => type !== 'aux');
    parser.end();
    assert.equal(parser.rest.length, 0);
    assert.ok(items.length > 90 && items.every((item) => item.type === 'key' && item.database === 15));
  });

  it('leaves no file when it is interrupted', async () => {
    const slow = new TestProcess([...exportArgs(pathOf('slow.rdb')), '--rate', '1KiB']);
    try {
      await until(() => slow.ended || filesLike('slow.rdb').length > 0, 'a temporary file');
      assert.ok(!existsSync(pathOf('slow.rdb')));
    } finally {
      assert.equal((await slow.end('SIGINT')).signal, 'SIGINT', slow.stderr);
    }
    assert.deepEqual(filesLike('slow.rdb'), []);
  });

  it('never loses field expiry silently', async () => {
    await change(dure, ['HPEXPIREAT', 'hash', year2200, 'FIELDS', '1', 'f0']);
    try {
      const refused = await exportTo('expiry.rdb');
      assert.equal(refused.code, 1);
      assert.match(refused.stderr, /hash "hash" in database 0 .*--for redis-7\.4.*--drop-field-expiry/);
      assert.deepEqual(filesLike('expiry.rdb'), []);
      const { stderr } = succeeded(await exportTo('expiry.rdb', '--drop-field-expiry'));
      assert.match(stderr, /field expiry was dropped from 1 hash;/);
      assert.deepEqual(await withRedis('expiry.rdb', detailsOf), expected);
      succeeded(await redisCli('--rdb', 'expiry-sync.rdb'));
      await assert.rejects(withRedis('expiry-sync.rdb', detailsOf), /Unknown RDB encoding type 24/);
    } finally {
      await change(dure, ['HPERSIST', 'hash', 'FIELDS', '1', 'f0']);
    }
  });

  it('needs the name of the server for a stream value that servers store differently', async () => {
    await change(dure, ['XADD', 'boundary', '1-1', 'f', 'x'.repeat(16_378)]);
    try {
      assert.match(
        (await exportTo('boundary.rdb')).stderr,
        /stream "boundary" in database 0 .*--for redis-7\.2/,
      );
      assert.equal((await redisCli('--rdb', 'boundary-sync.rdb')).code, 1);
      await cluster.dev.waitForOutput(/sync-failed.*\n.*boundary/);
      succeeded(await exportTo('boundary.rdb', '--for', 'redis-7.2'));
      const entries = show(await dure.ask(['XRANGE', 'boundary', '-', '+']));
      assert.equal(
        show(await withRedis('boundary.rdb', (redis) => redis.ask(['XRANGE', 'boundary', '-', '+']))),
        entries,
      );
    } finally {
      await change(dure, ['DEL', 'boundary']);
    }
  });

  it('writes a library that uses the name `server` only for Valkey', async () => {
    await change(dure, [
      'FUNCTION',
      'LOAD',
      "#!lua name=shop\nserver.register_function('f', function() end)",
    ]);
    try {
      const { code, stderr } = await exportTo('library.rdb');
      assert.equal(code, 1);
      assert.match(stderr, /name=shop.*"server".*--for valkey.*--no-functions/);
      assert.deepEqual(filesLike('library.rdb'), []);
      succeeded(await exportTo('library.rdb', '--for', 'valkey-9.1'));
    } finally {
      await change(dure, ['FUNCTION', 'DELETE', 'shop']);
    }
  });

  it('exports the newest of several siblings, and fails unless that loss is accepted', async () => {
    await change(dure, ['DURE.POLICY', 'SET', 'cart:', 'PA/EC', 'SIBLINGS']);
    for (const value of ['older', 'newer']) await change(dure, ['SET', 'cart:1', value]);
    const { code, stderr } = await exportTo('siblings.rdb');
    assert.equal(code, 1);
    assert.match(stderr, /1 key had siblings.*--drop-siblings/s);
    assert.match(succeeded(await exportTo('accepted.rdb', '--drop-siblings')).stderr, /1 key had siblings/);
    assert.equal(show(await withRedis('siblings.rdb', (redis) => redis.ask(['GET', 'cart:1']))), '"newer"');
    await change(dure, ['DEL', 'cart:1']);
  });

  it('is complete with one node down', async () => {
    await cluster.kill(2);
    succeeded(await exportTo('degraded.rdb'));
    succeeded(await redisCli('--rdb', 'degraded-sync.rdb'));
    for (const name of ['degraded.rdb', 'degraded-sync.rdb'])
      assert.deepEqual(await withRedis(name, detailsOf), expected);
  });
});
