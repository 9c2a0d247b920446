/**
 * Keys of every type stay equal to those of a real Redis through each way into and out of a node. The tests check only
 * results, so that `small-thresholds.test.ts` can run them with small pages, chunks and batches.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { gzipSync } from 'node:zlib';
import { createNode, type EmbeddedNode } from '../../embed/index.ts';
import { Prng } from '../../src/base/prng.ts';
import { KEY_BYTES_MAX } from '../../src/node/api/api.ts';
import type { RespConnection } from '../../src/transfer/resp-connection.ts';
import { contentsOf, randomOperation, WORKLOAD_DATABASES } from '../support/follow-workload.ts';
import { randomKeys, writeKeys } from '../support/import-data.ts';
import { ImportRun } from '../support/import-run.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, type ProcessResult, run } from '../support/process.ts';
import type { RedisServer } from '../support/redis-server.ts';
import { seed } from '../support/seed.ts';
import { skipWithout } from '../support/tools.ts';
import { ask, askAll, connectTo, instant, type PlainReply, startRedis } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

/** A collection of these is stored in parts, and has no compact encoding, which would be scanned in one page. */
const names = Array.from({ length: 60 }, (_, at) => String(at).padEnd(400, '.'));

async function allContentsOf(server: RespConnection): Promise<Map<string, PlainReply>[]> {
  const databases = [];
  for (const database of WORKLOAD_DATABASES) databases.push(await contentsOf(server, database));
  return databases;
}

function assertSuccess({ code, stdout, stderr }: ProcessResult): void {
  assert.equal(code, 0, stdout + stderr);
}

describe('a round trip between Redis and Dure', { skip: skipWithout('redis-server') }, () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-round-trip-'));
  const random = new Prng(seed);
  let node: EmbeddedNode<unknown>;
  let port: number;
  let server: RedisServer;
  let dure: RespConnection;
  let redis: RespConnection;

  const httpAddress = (): string => `127.0.0.1:${port + 2000}`;
  const runDure = (...args: string[]) =>
    run([...DURE, ...args, '--node', httpAddress()], { timeoutMs: 300_000 });
  const startImport = (source: string, ...flags: string[]) =>
    new ImportRun([source, '--node', httpAddress(), ...flags], {});
  const redisUrl = (login = ''): string => `redis://${login}127.0.0.1:${server.port}`;

  async function assertEqualToRedis(): Promise<void> {
    assert.deepEqual(await allContentsOf(dure), await allContentsOf(redis));
  }

  async function writeRandomly(to: RespConnection, count: number): Promise<void> {
    const commands = Array.from({ length: count }, () => randomOperation(random, 0)).flat();
    // A short expiry would pass between two readings.
    await to.pipeline(commands.filter(([name, , ms]) => name !== 'PEXPIRE' || Number(ms) > 1000));
  }

  before(async () => {
    port = await freePortBase(1);
    node = await createNode({
      nodeId: 'n1',
      dataDir: join(directory, 'node'),
      ports: { resp: port, http: port + 2000 },
      limits: { requestTimeoutMs: '20s' },
    });
    server = await startRedis(['--dir', directory, '--appendonly', 'yes']);
    [dure, redis] = [await connectTo(port), await connectTo(server.port)];
    for (const database of [0, 1]) await writeKeys(server.port, database, randomKeys(random, 16));
    await askAll(redis, [
      ['HSET', 'hash', ...names.flatMap((name, at) => [name, at])],
      ['SADD', 'set', ...names],
      ['ZADD', 'zset', ...names.flatMap((name, at) => [at, name])],
    ]);
    await writeRandomly(redis, 100);
  });

  beforeEach(() => ask(dure, 'FLUSHALL'));

  after(async () => {
    dure?.close();
    redis?.close();
    await server?.end();
    await node?.close();
    rmSync(directory, { recursive: true, force: true });
  });

  it('imports a compressed file', async () => {
    const file = join(directory, 'dump.rdb.gz');
    await ask(redis, 'SAVE');
    writeFileSync(file, gzipSync(readFileSync(join(directory, 'dump.rdb'))));
    assertSuccess(await startImport(file, '--compare', 'full').finished());
    await assertEqualToRedis();
  });

  it('imports an append-only directory', async () => {
    await ask(redis, 'WAITAOF', 1, 0, 0);
    assertSuccess(await startImport(join(directory, 'appendonlydir')).finished());
    await assertEqualToRedis();
  });

  for (const [method, rule] of [
    ['its replication stream', '+psync'],
    ['SCAN and DUMP', '-psync'],
  ] as const) {
    it(`follows a server by ${method}`, async () => {
      await ask(redis, 'ACL', 'SETUSER', 'importer', 'on', '>secret', '~*', '+@all', rule);
      // The import leaves these keys out, until it finds that they have been deleted.
      const tooLong = ['a', 'b', 'c'].map((letter) => letter.repeat(KEY_BYTES_MAX + 1));
      await ask(redis, 'MSET', ...tooLong.flatMap((key) => [key, 1]));
      const following = startImport(redisUrl('importer:secret@'), '--follow', '--compare', 'full');
      await following.waitForOutput(/Ctrl-C/);
      await ask(redis, 'DEL', ...tooLong);
      await writeRandomly(redis, 200);
      following.signal('SIGINT');
      const result = await following.finished();
      assertSuccess(result);
      assert.equal(result.stderr.includes('SCAN and DUMP'), rule === '-psync');
      await assertEqualToRedis();
    });
  }

  describe('with the keys of Redis', () => {
    beforeEach(async () => assertSuccess(await startImport(redisUrl(), '--compare', 'none').finished()));

    it('scans each element of a collection once', async () => {
      await ask(dure, 'SELECT', 0);
      for (const [command, key] of Object.entries({ HSCAN: 'hash', SSCAN: 'set', ZSCAN: 'zset' })) {
        const found: string[] = [];
        let cursor = '0';
        do {
          const [next, page] = (await ask(dure, command, key, cursor, 'COUNT', 7)) as [string, string[]];
          found.push(...page.filter((_, at) => command === 'SSCAN' || at % 2 === 0));
          cursor = next;
        } while (cursor !== '0');
        assert.deepEqual(found.sort(), names.toSorted());
      }
    });

    it('lists each key once over HTTP', async () => {
      const listed: string[] = [];
      for (let cursor: string | null = ''; cursor !== null;) {
        const query = `db=1&prefix=1&limit=2${cursor && `&cursor=${cursor}`}`;
        const response = await fetch(`http://${httpAddress()}/v1/keys?${query}`);
        const page = (await response.json()) as {
          keys: { key?: string; keyBase64?: string }[];
          cursor: string | null;
        };
        for (const { key, keyBase64 } of page.keys)
          listed.push(
            Buffer.from(key ?? keyBase64!, key === undefined ? 'base64' : 'utf8').toString('latin1'),
          );
        cursor = page.cursor;
      }
      await ask(redis, 'SELECT', 1);
      assert.deepEqual(listed.sort(), ((await ask(redis, 'KEYS', '1*')) as string[]).sort());
    });

    it('restores a backup that reuses another, and a time after it', async () => {
      const location = join(directory, 'backups');
      await ask(dure, 'DURE.CHANGES', 'ENABLE', 'ALL');
      assertSuccess(await runDure('backup', location, '--rate', '1GiB'));
      await writeRandomly(dure, 30);
      assertSuccess(await runDure('backup', location));
      const backedUp = await allContentsOf(dure);
      await writeRandomly(dure, 200);
      const [later, time] = [await allContentsOf(dure), await instant()];
      await writeRandomly(dure, 100);
      assertSuccess(await runDure('backup', location, '--changes-only'));
      assertSuccess(await runDure('restore', location, '--at', time, '--yes'));
      assert.deepEqual(await allContentsOf(dure), later);

      // The restore must find the one key that exists.
      const key = Buffer.from([...backedUp[0]!.keys()].at(-1)!, 'latin1');
      await askAll(dure, [['FLUSHALL'], ['SELECT', 0], ['SET', key, 1]]);
      assert.equal((await runDure('restore', location)).code, 1);
      assert.equal(await ask(dure, 'DBSIZE'), 1);
      assertSuccess(await runDure('restore', location, '--replace'));
      assert.deepEqual(await allContentsOf(dure), backedUp);
    });

    it('exports a file that Redis loads', async () => {
      const toFile = `"$@" > ${join(directory, 'dump.rdb')}`;
      assertSuccess(await run(['sh', '-c', toFile, 'sh', ...DURE, 'export', '-', '--node', httpAddress()]));
      await askAll(redis, [['FLUSHDB'], ['DEBUG', 'RELOAD', 'NOSAVE']]);
      await assertEqualToRedis();
    });

    it('replicates to Redis', async () => {
      await ask(dure, 'DURE.CHANGES', 'ENABLE', 'ALL');
      await askAll(redis, [['FLUSHALL'], ['REPLICAOF', '127.0.0.1', port]]);
      const isLinked = async () => /master_link_status:up/.test((await ask(redis, 'INFO')) as string);
      await until(isLinked, 'the replica has loaded the snapshot');
      await writeRandomly(dure, 200);
      await askAll(dure, [
        ['SELECT', 0],
        ['SET', 'last', 1],
      ]);
      await ask(redis, 'SELECT', 0);
      await until(async () => (await ask(redis, 'EXISTS', 'last')) === 1, 'the last write has arrived');
      await assertEqualToRedis();
    });
  });
});
