/** Runs the commands of docs/operating/migrating-from-redis.md, from a real Redis to Dure and back. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { TestCluster } from '../support/cluster.ts';
import { textOf } from '../support/guide.ts';
import { ask, LIBRARY, randomKeys, send, writeKeys } from '../support/import-data.ts';
import { DURE, TestProcess } from '../support/process.ts';
import { RedisServer } from '../support/redis-server.ts';
import { seed } from '../support/seed.ts';
import { skipWithout } from '../support/tools.ts';
import { until } from '../support/wait.ts';

const skip = skipWithout('redis-server') || skipWithout('redis-8') || skipWithout('redis-cli');

it('the migration guide leads from Redis to Dure and back', { skip }, async (t) => {
  const guide = textOf('docs/operating/migrating-from-redis.md');
  const lines = [...guide.matchAll(/```sh\n(.*?)```/gs)].flatMap(([, block]) => block!.trim().split('\n'));
  const [check, follow, copy, ...back] = lines.map((line) => line.trim());
  const [enable, strict, replicate, info, wait, promote, clear, exportFile, startRedis, fetchFile, ...rest] =
    back;
  assert.deepEqual(rest, [], 'every command of the guide is run');

  const directory = mkdtempSync(join(tmpdir(), 'dure-migration-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const flags = ['--dir', directory, '--enable-debug-command', 'local'];
  const redis = await RedisServer.start([...flags, '--repl-diskless-sync-delay', '0']);
  t.after(() => redis.end());
  const cluster = await TestCluster.start({ hasLongTimeouts: true });
  t.after(() => cluster.close());
  symlinkSync(cluster.directory, join(directory, '.dure'));

  const start = (line: string, redisPort = redis.port): TestProcess => {
    const [program, ...words] = line
      .replace(/\b(6379|6371)\b/g, (port) => String(port === '6379' ? redisPort : cluster.respPort(0)))
      .split(' ')
      .map((word) => (word === '""' ? '' : word));
    const started = new TestProcess([...(program === 'dure' ? DURE : [program!]), ...words], {
      cwd: directory,
    });
    t.after(() => started.end('SIGKILL'));
    return started;
  };
  const succeeds = async (started: TestProcess): Promise<string> => {
    const { code, stdout, stderr } = await started.finished();
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  };
  const assertRedisLoadsEqualData = async (): Promise<void> => {
    const back = await RedisServer.start([...flags, ...startRedis!.split(' ').slice(1)]);
    t.after(() => back.end());
    assert.equal(await ask(back.port, ['DEBUG', 'DIGEST']), await ask(redis.port, ['DEBUG', 'DIGEST']));
    assert.equal(await ask(back.port, ['FCALL', 'greet', 0]), '"hello"');
  };

  const random = new Prng(seed);
  for (const database of [0, 1]) await writeKeys(redis.port, database, randomKeys(random, 24));
  await send(redis.port, [['FUNCTION', 'LOAD', LIBRARY]]);
  assert.match(await succeeds(start(check!)), /Every key fits/);

  const [caughtUp, switchNow] = [/wait for `(.*?)`/, /prints `(.*?)`/].map(
    (quote) => new RegExp(quote.exec(guide)![1]!),
  );
  const following = start(follow!);
  await following.waitForOutput(caughtUp!);
  await send(
    redis.port,
    Array.from({ length: 100 }, () => ['INCR', 'visits']),
  );
  following.child.kill('SIGINT');
  assert.match(await succeeds(following), switchNow!);
  assert.equal(await ask(cluster.respPort(1), ['GET', 'visits']), '"100"');

  const successor = await RedisServer.start(flags, 'redis-8');
  t.after(() => successor.end());
  await succeeds(start(enable!));
  assert.equal(await succeeds(start(strict!, successor.port)), 'OK\n');
  await succeeds(start(replicate!, successor.port));
  await until(
    async () => /state=online.*behind_ms=\d/.test(await succeeds(start(info!))),
    'the replica is online',
  );
  for (const port of [redis.port, cluster.respPort(1)]) await send(port, [['INCR', 'visits']]);
  assert.equal(await succeeds(start(wait!)), 'OK\n');
  await succeeds(start(promote!, successor.port));
  assert.equal(await succeeds(start(clear!, successor.port)), 'OK\n');
  assert.equal(await ask(successor.port, ['DEBUG', 'DIGEST']), await ask(redis.port, ['DEBUG', 'DIGEST']));
  assert.equal(await ask(successor.port, ['FCALL', 'greet', 0]), '"hello"');
  assert.equal(await ask(successor.port, ['INCR', 'visits']), '102');
  await until(async () => (await start(wait!).finished()).code === 1, 'the wait fails without a replica');

  await succeeds(start(exportFile!));
  await assertRedisLoadsEqualData();

  await send(redis.port, [['SET', 'late', 1], ['SAVE']]);
  await send(cluster.respPort(0), [['FLUSHALL'], ['FUNCTION', 'FLUSH']]);
  assert.match(await succeeds(start(copy!)), /all 50 keys: no differences/);
  await succeeds(start(fetchFile!));
  await assertRedisLoadsEqualData();
});
