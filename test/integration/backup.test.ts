/** `dure backup` and its subcommands, with a real cluster and a directory. */

import assert from 'node:assert/strict';
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { zstdDecompressSync } from 'node:zlib';
import type { BackupSummary } from '../../src/transfer/backup/catalog.ts';
import { DirectoryStore } from '../../src/transfer/backup/directory-store.ts';
import { openStore } from '../../src/transfer/backup/open-store.ts';
import { openBackup } from '../../src/transfer/backup/repository.ts';
import type { RespConnection } from '../../src/transfer/resp-connection.ts';
import { noise, objectStoreTests } from '../conformance/object-store.ts';
import { TestCluster } from '../support/cluster.ts';
import { DURE, type ProcessResult, run, type TestProcess } from '../support/process.ts';
import { skipWithout } from '../support/tools.ts';
import { ask, askAll, connectTo, runDure, runDureOk, startDure, startRedis } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

const scratch = mkdtempSync(join(tmpdir(), 'dure-backup-'));
after(() => rmSync(scratch, { recursive: true, force: true }));
const newLocation = (): string => join(mkdtempSync(join(scratch, 'test-')), 'repository');

describe('a directory as an object store', () => {
  objectStoreTests(async () => new DirectoryStore(newLocation()));

  it('reports a full disk', { skip: !existsSync('/dev/full') }, async () => {
    const store = new DirectoryStore(newLocation());
    mkdirSync(join(store.location, 'data'), { recursive: true });
    symlinkSync('/dev/full', join(store.location, 'data/file.partial'));
    await assert.rejects(
      store.write('data/file', [noise(10)]),
      /cannot write .*data\/file: the disk is full/,
    );
    assert.deepEqual(globSync('data/*', { cwd: store.location }), []);
  });
});

describe('dure backup', () => {
  const strings = 2000;
  const fields = 2500;
  let cluster: TestCluster;
  let connection: RespConnection;

  before(async () => {
    cluster = await TestCluster.start({ nodes: 3, hasLongTimeouts: true });
    connection = await connectTo(cluster.respPort(0));
    const bytes = noise(fields * 1000);
    const value = (i: number): Buffer => bytes.subarray(i * 1000, (i + 1) * 1000);
    await askAll(
      connection,
      Array.from({ length: strings }, (_, i) => ['SET', `key:${i}`, value(i)]),
    );
    await askAll(connection, [
      ['SELECT', 1],
      ['RPUSH', 'list', 'a', 'b'],
      ['PEXPIREAT', 'list', 4e12],
    ]);
    // This hash is large enough for a file of its own.
    for (let at = 0; at < fields; at += 500) {
      const pairs = Array.from({ length: 500 }, (_, i) => [`field:${at + i}`, value(at + i)]);
      await ask(connection, 'HSET', 'hash', ...pairs.flat());
    }
    await ask(connection, 'SELECT', 0);
  });
  after(async () => {
    connection?.close();
    await cluster?.close();
  });

  async function backUp(location: string, ...flags: string[]): Promise<BackupSummary> {
    const { stdout, stderr } = await runDureOk(cluster, ['backup', location, '--json', ...flags]);
    assert.doesNotMatch(stderr, /warning/);
    return JSON.parse(stdout) as BackupSummary;
  }

  const subcommand = (...args: string[]): Promise<ProcessResult> => run([...DURE, 'backup', ...args]);

  it('stores changes only; verify names damage, --full recovers, and prune keeps what is needed', async () => {
    const location = newLocation();
    const first = await backUp(location);
    assert.deepEqual(first.databases, { 0: strings, 1: 2 });
    for (const path of globSync(`${location}/**`)) assert.equal(statSync(path).mode & 0o077, 0, path);
    await askAll(
      connection,
      Array.from({ length: strings / 100 }, (_, i) => ['SET', `key:${i * 100}`, noise(1000, i + 1)]),
    );
    const second = await backUp(location);
    assert.ok(second.newBytes > 20_000 && second.newBytes < 25_000, `${second.newBytes} bytes`);
    assert.ok(String(await ask(connection, 'DURE.BACKUP', 'LAST')).includes(second.id));
    assert.match(
      (await subcommand('verify', location)).stdout,
      /Verified 2 backups of cluster \S+ \(id [0-9a-f]{32}\): 6 files.*All checksums match/,
    );

    const shared = join(location, 'data', `${first.id}-1.rdb.zst`);
    truncateSync(shared, 1000);
    const verified = await subcommand('verify', location, second.id);
    assert.equal(verified.code, 1);
    assert.ok(verified.stdout.includes(`${shared} is truncated`), verified.stdout);
    assert.ok(verified.stdout.includes(`dure backup --full ${location}`));
    const third = await backUp(location, '--full');
    assert.match(
      (await subcommand('list', location)).stdout,
      new RegExp(`\n${third.id} .* 2,002 .* complete\n${second.id} .* damaged\n${first.id} .* damaged\n`),
    );

    for (const rule of [[], ['--keep', '0'], ['--keep-within', '30']])
      assert.equal((await subcommand('prune', location, ...rule)).code, 2);
    assert.match((await subcommand('prune', location, '--keep-within', '1d')).stdout, /leaving 3 backups/);
    assert.match(
      (await subcommand('prune', location, '--keep', '1', '--dry-run')).stdout,
      /Would delete 6 unused/,
    );
    assert.match((await subcommand('prune', location, '--keep', '1')).stdout, /Deleted 6 unused/);
    assert.equal((await subcommand('verify', location)).code, 0);
  });

  it('writes files that Redis loads', async (t) => {
    const skip = skipWithout('redis-server');
    if (skip) return t.skip(skip);
    const location = newLocation();
    await backUp(location);
    const found: unknown[] = [];
    for (const path of globSync(`${location}/data/*.rdb.zst`).sort()) {
      const file = zstdDecompressSync(readFileSync(path));
      // Redis 7.2 reads version 11, which differs only in hashes with field expiry.
      assert.equal(file.toString('latin1', 0, 9), 'REDIS0012');
      file.write('REDIS0011');
      writeFileSync(join(location, 'dump.rdb'), file);
      const redis = await startRedis(['--dir', location]);
      t.after(() => redis.end());
      const client = await connectTo(redis.port);
      found.push(
        await askAll(client, [['DBSIZE'], ['SELECT', 1], ['HLEN', 'hash'], ['PEXPIRETIME', 'list']]),
      );
      client.close();
    }
    assert.deepEqual(found, [
      [0, 'OK', fields, -2],
      [strings, 'OK', 0, 4e12],
    ]);
  });

  it('is not listed if it is interrupted or killed, and prune deletes its files', async () => {
    const location = newLocation();
    const files = (): string[] => globSync('*/*', { cwd: location });
    const start = async (rate: string): Promise<TestProcess> => {
      const started = startDure(cluster, ['backup', location, '--rate', rate]);
      await started.waitForOutput(/% /);
      return started;
    };
    const interrupted = await (await start('16KiB')).end('SIGINT');
    assert.equal(interrupted.code, 1);
    assert.match(interrupted.stderr, /interrupted by SIGINT\nThe backup did not complete/);
    assert.deepEqual(files(), []);

    const killed = await start('16KiB');
    await killed.end('SIGKILL');
    const [lease] = files();
    const id = /^leases\/(.*)\.lease$/.exec(lease!)![1];
    for (const name of [`${id}-0.rdb.zst`, `${id}-1.rdb.zst.partial`, 'foreign.partial']) {
      mkdirSync(join(location, 'data'), { recursive: true });
      writeFileSync(join(location, 'data', name), 'leftover');
    }
    assert.match((await subcommand('list', location)).stdout, /no complete backup/);
    assert.match((await subcommand('prune', location, '--keep', '1')).stdout, /is running, or was killed/);
    assert.equal(files().length, 4);
    utimesSync(join(location, lease!), 0, 0);
    await subcommand('prune', location, '--keep', '1');
    assert.deepEqual(files(), ['data/foreign.partial']);
  });

  it('needs its permission, and records which metadata the user may not read', async () => {
    const location = newLocation();
    const asUser = (): Promise<ProcessResult> =>
      runDure(cluster, ['backup', location, '--user', 'backup'], { env: { DURE_PASSWORD: 'secret' } });
    const setUser = async (...rules: string[]): Promise<void> => {
      await ask(connection, 'ACL', 'SETUSER', 'backup', ...rules);
      const expected = String(await ask(connection, 'ACL', 'LIST'));
      for (const index of [1, 2]) {
        const other = await connectTo(cluster.respPort(index));
        await until(
          async () => String(await ask(other, 'ACL', 'LIST')) === expected,
          'every node has the user',
        );
        other.close();
      }
    };
    const metadataRules = ['+select', '+dure.policy|list', '+acl|list', '+function|list'];
    await setUser('on', '>secret', '%R~*', '+dure.snapshot', '+dure.backup|record', ...metadataRules);
    const permitted = await asUser();
    assert.deepEqual([permitted.code, permitted.stderr.match(/.*warning.*/)], [0, null], permitted.stderr);

    await setUser('-acl|list', '-dure.backup');
    const partial = await asUser();
    assert.equal(partial.code, 0);
    assert.match(partial.stderr, /warning: users are left out.*warning: the backup is complete, but/s);
    assert.match(
      (await subcommand('list', location)).stdout,
      /lacks metadata\n.* complete\n\nusers are left out/,
    );
    assert.equal((await openBackup(await openStore(location, {}))).metadata.users, null);

    await setUser('-dure.snapshot');
    const denied = await asUser();
    assert.equal(denied.code, 1);
    assert.match(denied.stderr, /ACL SETUSER backup \+dure\.snapshot.*\nThe backup did not complete/);
  });
});
