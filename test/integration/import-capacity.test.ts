/** `dure import` and `dure restore` into a cluster whose `maxmemory` is too small. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { TestCluster } from '../support/cluster.ts';
import { ImportRun } from '../support/import-run.ts';
import type { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { askAt, runDure, runDureOk, send, startRedis } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

describe('a load beyond maxmemory', { skip: skipWithout('redis-server') }, () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-capacity-'));
  const [file, backup] = [join(directory, 'dump.rdb'), join(directory, 'backup')];
  let cluster: TestCluster;
  let redis: RedisServer;
  let url: string;

  const start = (...words: string[]): ImportRun =>
    new ImportRun(['--data-dir', cluster.directory, ...words], {});

  async function output(run: ImportRun, code: number): Promise<string> {
    const result = await run.finished();
    assert.equal(result.code, code, result.stdout + result.stderr);
    return result.stdout;
  }

  async function emptyWithLimit(size: string, policy: string): Promise<void> {
    const port = cluster.respPort(0);
    await send(port, [['FLUSHALL'], ['CONFIG', 'SET', 'maxmemory', size, 'maxmemory-policy', policy]]);
    await until(async () => /used_memory:0\\r/.test(await askAt(port, ['INFO', 'memory'])), 'an empty node');
  }

  before(async () => {
    cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
    redis = await startRedis(['--dir', directory]);
    url = `redis://127.0.0.1:${redis.port}`;
    // 2 MB that take 30 kB in the file. They expire, so their count alone proves nothing.
    const writes = Array.from({ length: 200 }, (_, at) => [
      'SET',
      `k${at}`,
      'x'.repeat(10_000),
      'EX',
      86_400,
    ]);
    await send(redis.port, [...writes, ['SAVE']]);
    await output(start(file), 0);
    await runDureOk(cluster, ['backup', backup]);
  });

  after(async () => {
    await cluster?.close();
    await redis?.end();
    rmSync(directory, { recursive: true, force: true });
  });

  it('is predicted by --check', async () => {
    await emptyWithLimit('1mb', 'noeviction');
    const text = await output(start(file, '--check', '--allow-eviction'), 1);
    assert.match(text, /need about 1\.9\d* ?M.* maxmemory of 1.*\nThe import would stop with OOM/);
    await emptyWithLimit('1mb', 'allkeys-lru');
    assert.match(await output(start(url, '--check'), 1), /Keys would be evicted/);
    await output(start(file, '--check', '--allow-eviction'), 0);
  });

  it('fails an import from a file or a server, unless eviction is allowed', async () => {
    for (const source of [file, url]) {
      await emptyWithLimit('1mb', 'volatile-lru');
      assert.match(await output(start(source, '--compare', 'none'), 1), /evicted \d+ keys .* maxmemory/);
    }
    assert.match(await output(start(file, '--allow-eviction'), 0), /evicted \d+ keys/);
    await emptyWithLimit('1mb', 'volatile-lru');
    assert.match(await output(start(file, '--allow-eviction', '--compare', 'full'), 1), /were not compared/);
  });

  it('does not tell the user of a live import to switch the clients', async () => {
    await emptyWithLimit('1mb', 'allkeys-lru');
    const run = start(url, '--follow');
    await run.waitForOutput(/Dure has caught up/);
    run.signal('SIGINT');
    const text = await output(run, 1);
    assert.match(text, /do not switch the clients.\nThe cluster evicted/);
    assert.doesNotMatch(text, /Switch the clients to Dure now/);
  });

  it('fails a restore, also of a user who may only load, unless eviction is allowed', async () => {
    await emptyWithLimit('1mb', 'volatile-lru');
    await send(cluster.respPort(0), [['ACL', 'SETUSER', 'loader', 'on', 'nopass', '+dure.load', '~*']]);
    const { code, stdout } = await runDure(cluster, ['restore', backup, '--user', 'loader', '--json']);
    const { complete, evictions } = JSON.parse(stdout);
    const left = Number(await askAt(cluster.respPort(0), ['DBSIZE']));
    assert.deepEqual([code, complete], [1, false]);
    assert.ok(evictions.keys >= 90 && evictions.keys <= 200 - left, `${stdout} with ${left} keys left`);
    const allowed = await runDureOk(cluster, ['restore', backup, '--replace', '--allow-eviction']);
    assert.match(allowed.stdout, /evicted \d+ keys/);
  });

  it('restores a store that was above its limit, and refuses a backup that never fitted', async () => {
    const [port, full] = [cluster.respPort(0), join(directory, 'full')];
    await emptyWithLimit('4mb', 'noeviction');
    await runDureOk(cluster, ['restore', backup]);
    await send(port, [['CONFIG', 'SET', 'maxmemory', '1mb']]);
    await runDureOk(cluster, ['backup', full]);
    await emptyWithLimit('1mb', 'noeviction');
    assert.match((await runDureOk(cluster, ['restore', full])).stdout, /200 loaded/);
    await emptyWithLimit('1mb', 'noeviction');
    const { code, stderr } = await runDure(cluster, ['restore', backup]);
    assert.equal(code, 1);
    assert.match(stderr, /the keys do not fit within maxmemory/);
  });

  it('does not count earlier evictions against keys that fit', async () => {
    await emptyWithLimit('2100kb', 'allkeys-lru');
    assert.match(await output(start(file, '--check'), 0), /Every key fits/);
    assert.match(await output(start(file), 0), /no differences/);
  });
});
