/** `dure restore` into the cluster that was backed up: after FLUSHALL and DEL, over existing keys, and after an interruption. */

import assert from 'node:assert/strict';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { RestoreSummary } from '../../src/main/cli/restore-view.ts';
import type { Argument, RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import type { ProcessResult } from '../support/process.ts';
import {
  ask,
  askAll,
  connectTo,
  type PlainReply,
  runDure,
  runDureOk,
  startDure,
} from '../support/transfer.ts';
import { until } from '../support/wait.ts';

const binaryKey = Uint8Array.of(0x6b, 0, 0xfe, 0x1b, 0x22);
const names = Array.from({ length: 200 }, (_, at) => `user:${at}`);
/** The keys that `before` writes, without the one that expires. */
const keyCount = names.length + 6;
const library = (result: number): string =>
  `#!lua name=shop\nredis.register_function('f', function() return ${result} end)`;

describe('dure restore', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-restore-'));
  const backups = join(folder, 'backups');
  const expireAt = Date.now() + 86_400_000;
  let cluster: TestCluster;
  let client: RespConnection;
  let original: PlainReply[];

  function readAll(): Promise<PlainReply[]> {
    return askAll(client, [
      ['MGET', ...names, binaryKey, 'session'],
      ['PEXPIRETIME', 'session'],
      ['PEXPIRETIME', 'user:0'],
      ['HMGET', 'cart', 'a', 'b'],
      ['HPEXPIRETIME', 'cart', 'FIELDS', 2, 'a', 'b'],
      ['ZRANGE', 'scores', 0, -1, 'WITHSCORES'],
      ['DBSIZE'],
      ['SELECT', 1],
      ['LRANGE', 'jobs', 0, -1],
      ['PEXPIRETIME', 'jobs'],
      ['GET', 'user:0'],
      ['SELECT', 0],
    ]);
  }

  async function restore(location: string, ...flags: string[]): Promise<RestoreSummary & ProcessResult> {
    const finished = await runDure(cluster, ['restore', location, '--json', ...flags]);
    assert.notEqual(finished.stdout, '', finished.stderr);
    const summary = JSON.parse(finished.stdout) as RestoreSummary;
    assert.equal(finished.code, summary.complete ? 0 : 1);
    return { ...summary, ...finished };
  }

  before(async () => {
    cluster = await TestCluster.start({ hasLongTimeouts: true });
    client = await connectTo(cluster.port);
    await askAll(client, [
      ...names.map((name): Argument[] => ['SET', name, `value of ${name}`]),
      ['SET', binaryKey, binaryKey],
      ['SET', 'session', 'open', 'PXAT', expireAt],
      ['HSET', 'cart', 'a', 1, 'b', 2],
      ['HPEXPIREAT', 'cart', expireAt + 1, 'FIELDS', 1, 'a'],
      ['ZADD', 'scores', 1.5, 'x', -2, 'y'],
      ['SELECT', 1],
      ['RPUSH', 'jobs', 'a', 'b', 'a'],
      ['PEXPIREAT', 'jobs', expireAt + 2],
      ['SET', 'user:0', 'in database 1'],
      ['SELECT', 0],
      ['DURE.POLICY', 'SET', 'item:', 'PC/EL'],
      ['FUNCTION', 'LOAD', library(1)],
      ['ACL', 'SETUSER', 'shop', 'on', '>s3cret', '~shop:*', '+get', '(~other:* +set)'],
    ]);
    original = await readAll();
    await runDureOk(cluster, ['backup', backups]);
  });

  after(async () => {
    client?.close();
    await cluster?.close();
    rmSync(folder, { recursive: true, force: true });
  });

  it('refuses to write anything if one key exists', async () => {
    await askAll(client, [['FLUSHALL'], ['DURE.POLICY', 'UNSET', 'item:'], ['SET', binaryKey, 'new']]);
    const { code, stderr } = await runDure(cluster, ['restore', backups, '--policies']);
    assert.equal(code, 1);
    assert.ok(stderr.includes('\n  "k\\x00\\xfe\\x1b\\""\n'), stderr);
    assert.match(stderr, /Nothing was written.*--skip-existing.*--replace/s);
    assert.equal(await ask(client, 'DBSIZE'), 1);
    assert.ok(!JSON.stringify(await ask(client, 'DURE.POLICY', 'LIST')).includes('item:'));
  });

  it('restores one database or prefix beside other keys', async () => {
    assert.equal((await restore(backups, '--database', '1')).keys.loaded, 2);
    assert.equal((await restore(backups, '--database', '0', '--prefix', 'user:19')).keys.loaded, 11);
    assert.deepEqual(await askAll(client, [['DBSIZE'], ['GET', binaryKey]]), [12, 'new']);
    assert.match(
      (await runDure(cluster, ['restore', backups, '--prefix', 'jobs'])).stderr,
      /"jobs" in database 1/,
    );
    assert.equal((await restore(backups, '--prefix', 'usr:')).complete, false);
  });

  it('keeps or replaces existing keys on request', async () => {
    const kept = await restore(backups, '--skip-existing');
    assert.deepEqual([kept.code, kept.keys.loaded, kept.keys.skipped], [0, keyCount - 1, 1]);
    assert.equal(await ask(client, 'GET', binaryKey), 'new');
    await ask(client, 'HSET', 'cart', 'c', 3);
    assert.equal((await restore(backups, '--replace')).keys.loaded, keyCount);
    assert.deepEqual(await readAll(), original);
    assert.equal(await ask(client, 'HLEN', 'cart'), 2);
  });

  it('restores after FLUSHALL and DEL, with expiry times, and the keys survive a repair and a restart', async () => {
    await ask(client, 'FLUSHALL');
    const { keys, notRequested } = await restore(backups);
    assert.equal(keys.loaded, keyCount);
    assert.deepEqual(notRequested, { policies: 1, functions: 1, users: 2 });
    assert.deepEqual(await readAll(), original);

    // A replica misses the restore, and returns with its tombstones.
    await ask(client, 'DEL', 'cart', 'scores', 'session', ...names.slice(0, 50));
    await cluster.kill(2, 'SIGTERM');
    assert.equal((await restore(backups, '--skip-existing')).code, 0);
    await cluster.restart(2);
    await until(async () => (await runDure(cluster, ['repair'])).code === 0, 'a repair completes');
    assert.deepEqual(await readAll(), original);
    await cluster.stop();
    await cluster.restartAll();
    client = await connectTo(cluster.respPort(2));
    assert.deepEqual(await readAll(), original);
  });

  it('names a damaged file, and writes nothing', async () => {
    const copy = join(folder, 'damaged');
    cpSync(backups, copy, { recursive: true });
    const name = readdirSync(copy, { recursive: true, encoding: 'utf8' }).find((each) =>
      each.includes('.rdb'),
    )!;
    const bytes = readFileSync(join(copy, name));
    bytes[statSync(join(copy, name)).size - 1]! ^= 1;
    writeFileSync(join(copy, name), bytes);
    await askAll(client, [['FLUSHALL'], ['FUNCTION', 'FLUSH']]);
    const { code, stderr } = await runDure(cluster, ['restore', copy, '--functions']);
    assert.equal(code, 1);
    assert.ok(stderr.includes(join(copy, name)), stderr);
    assert.match(stderr, /Nothing was written/);
    assert.deepEqual(await askAll(client, [['DBSIZE'], ['FUNCTION', 'LIST']]), [0, []]);
  });

  it('overwrites differing policies, functions and users only with --replace', async () => {
    const flags = ['--no-keys', '--policies', '--functions', '--users'];
    const user = await ask(client, 'ACL', 'GETUSER', 'shop');
    const readState = async (): Promise<PlainReply[]> => [
      ((await ask(client, 'DURE.POLICY', 'GET', 'item:')) as string[])[3]!,
      await ask(client, 'FCALL', 'f', 0),
      await ask(client, 'ACL', 'GETUSER', 'shop'),
    ];
    await askAll(client, [
      ['DURE.POLICY', 'SET', 'item:', 'PA/EL'],
      ['FUNCTION', 'LOAD', 'REPLACE', library(2)],
      ['ACL', 'SETUSER', 'shop', '>other', '+del'],
    ]);
    const changed = await readState();
    const { code, sections } = await restore(backups, ...flags);
    assert.equal(code, 1);
    assert.deepEqual(
      Object.values(sections).flatMap(({ kept }) => kept),
      ['policy of "item:"', 'library "shop"', 'user "shop"'],
    );
    assert.deepEqual(await readState(), changed);
    assert.equal((await restore(backups, ...flags, '--replace')).code, 0);
    assert.deepEqual(await readState(), ['PC/EL', 1, user]);
  });

  it('leaves out a key with siblings until its policy keeps them', async () => {
    const location = join(folder, 'siblings');
    await askAll(client, [['FLUSHALL'], ['DURE.POLICY', 'SET', 'cart:', 'PA/EC', 'SIBLINGS']]);
    for (const value of ['milk', 'eggs']) await ask(client, 'SET', 'cart:1', value);
    await runDureOk(cluster, ['backup', location]);
    await askAll(client, [['FLUSHALL'], ['DURE.POLICY', 'UNSET', 'cart:']]);
    const { code, stderr } = await restore(location);
    assert.equal(code, 1);
    assert.match(stderr, /left out "cart:1": it has siblings/);
    assert.equal((await restore(location, '--policies')).code, 0);
    assert.match(JSON.stringify(await ask(client, 'DURE.GET', 'cart:1')), /eggs.*milk/);
  });

  it('counts the keys that have expired since the backup', async () => {
    const location = join(folder, 'expiring');
    let expiring = 0;
    // The key must outlive the start of the backup.
    for (let lifetimeMs = 1500; expiring === 0; lifetimeMs *= 2) {
      await askAll(client, [['FLUSHALL'], ['SET', 'brief', 1, 'PX', lifetimeMs]]);
      expiring = JSON.parse((await runDureOk(cluster, ['backup', location, '--json'])).stdout).keys;
    }
    await until(async () => (await ask(client, 'EXISTS', 'brief')) === 0, 'the key expires');
    const { code, keys } = await restore(location);
    assert.deepEqual([code, keys.loaded, keys.expired, await ask(client, 'EXISTS', 'brief')], [0, 0, 1, 0]);
  });

  describe('after an interruption', () => {
    const location = join(folder, 'large');
    const items = Array.from({ length: 40_000 }, (_, at) => `item ${at % 1000}`.padEnd(60));
    let id: string;

    /** Stops a restore while the list is half loaded. It starts again if the signal came too late. */
    async function interrupt(signal: NodeJS.Signals): Promise<ProcessResult> {
      for (;;) {
        await askAll(client, [['FLUSHALL'], ['SET', 'user:1', 'earlier']]);
        const started = startDure(cluster, ['restore', location, '--skip-existing']);
        await until(
          async () => started.ended || (await ask(client, 'LLEN', 'list')) !== 0,
          'the list appears',
        );
        const finished = await started.end(signal);
        assert.notEqual(await ask(client, 'LLEN', 'list'), 0, finished.stderr);
        if (Number(await ask(client, 'LLEN', 'list')) < items.length / 2) return finished;
      }
    }

    async function assertList(): Promise<void> {
      assert.deepEqual(
        await askAll(client, [
          ['LRANGE', 'list', 0, -1],
          ['TTL', 'list'],
        ]),
        [items, -1],
      );
    }

    before(async () => {
      await askAll(client, [['FLUSHALL'], ...names.map((name) => ['SET', name, name])]);
      for (let at = 0; at < items.length; at += 2000)
        await ask(client, 'RPUSH', 'list', ...items.slice(at, at + 2000));
      id = JSON.parse((await runDureOk(cluster, ['backup', location, '--json'])).stdout).id;
    });

    it('completes a half-loaded list after kill -9, and writes no key twice', async () => {
      await interrupt('SIGKILL');
      const readVersions = (): Promise<PlainReply[]> =>
        askAll(
          client,
          names.map((name) => ['DURE.GET', name]),
        );
      const present = await askAll(
        client,
        names.map((name) => ['EXISTS', name]),
      );
      const onlyPresent = (versions: PlainReply[]): PlainReply[] =>
        versions.filter((_, at) => present[at] === 1);
      const versions = onlyPresent(await readVersions());
      assert.match((await runDure(cluster, ['restore', location])).stderr, /--resume --backup/);

      const { code, keys, leftOut } = await restore(location, '--resume');
      assert.deepEqual([code, keys.loaded, keys.skipped], [1, names.length, 1]);
      assert.partialDeepStrictEqual(leftOut, [{ database: 0, key: 'user:1', reason: 'exists' }]);
      assert.deepEqual(await ask(client, 'MGET', ...names), names.with(1, 'earlier'));
      assert.deepEqual(onlyPresent(await readVersions()), versions);
      await assertList();
    });

    it('resumes the same backup after Ctrl-C, and skips nothing after a flush', async () => {
      const { code, stderr } = await interrupt('SIGINT');
      assert.equal(code, 1);
      assert.ok(stderr.includes(`--resume --backup ${id}`), stderr);
      await ask(client, 'FLUSHALL');
      await runDureOk(cluster, ['backup', location, '--may-shrink', 'all']);
      assert.match(
        (await runDure(cluster, ['restore', location, '--resume'])).stderr,
        /--resume needs --backup/,
      );

      assert.equal((await restore(location, '--resume', '--backup', id)).code, 0);
      assert.deepEqual(await ask(client, 'MGET', ...names), names);
      await assertList();
    });
  });
});
