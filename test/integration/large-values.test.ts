/** Values of 8 MiB on real processes: through every interface, in long pipelines, and through failures. */

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { bytesCodec, connect } from '../../client/index.ts';
import { Prng } from '../../src/base/prng.ts';
import { Nodes } from '../released/nodes.ts';
import { DURE, run } from '../support/process.ts';
import { until } from '../support/wait.ts';

const MiB = 1024 * 1024;
const bootstrapNodes = ['n1', 'n2', 'n3'];
const prng = new Prng(8);
const base = Buffer.from(Uint32Array.from({ length: 2 * MiB }, () => prng.u32()).buffer);

/** Returns an incompressible value of 8 MiB that differs for each name. */
function largeValue(name: string): Buffer {
  const value = Buffer.from(base);
  value.write(name);
  value.write(name, value.length - name.length);
  return value;
}

/** Unlike `assert.deepEqual`, does not print 8 MiB. */
function assertValue(found: unknown, name: string): void {
  assert.ok(found instanceof Uint8Array, `${name}: found ${String(found).slice(0, 200)}`);
  assert.ok(largeValue(name).equals(found), `${name}: found ${found.length} other bytes`);
}

describe('values of 8 MiB', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-large-values-'));
  const nodes = new Nodes(directory, [...bootstrapNodes, 'n4'], {
    partitions: 16,
    limits: {
      requestTimeoutMs: '20s',
      silenceMaxMs: '20s',
      moveBytesPerSecond: '256MiB',
      repairShareMax: 0.5,
      // Far below its budget, a node's peak memory depends on when it happens to collect garbage.
      memoryBudgetBytes: '768MiB',
      bufferedBytesMax: '256MiB',
    },
  });
  const clients: Redis[] = [];
  const keys = ['a', 'b', 'available:a', 'available:b'];

  function client(name: string, db = 0): Redis {
    clients.push(new Redis(nodes.redisPort(name), '127.0.0.1', { db, retryStrategy: () => null }));
    return clients.at(-1)!.on('error', () => {});
  }

  async function start(name: string): Promise<void> {
    nodes.spawn(name, DURE, bootstrapNodes);
    await nodes.ready(name);
  }

  /** Reads the keys from this node's own disk. */
  async function assertLocal(name: string, version: string): Promise<void> {
    const own = client(name);
    for (const key of keys) {
      assertValue(await own.callBuffer('DURE.WITH', 'R=1', 'W=1', 'DO', 'GET', key), key + version);
    }
  }

  before(async () => {
    await nodes.choosePorts();
    await Promise.all(bootstrapNodes.map(start));
    await nodes.settled();
    assert.match(await nodes.ask('n1', 'DURE.POLICY', 'SET', 'available:', 'PA/EC'), /missed, \[]/);
    assert.match(await nodes.ask('n1', 'DURE.POLICY', 'SET', 'cart:', 'PA/EC', 'SIBLINGS'), /missed, \[]/);
    await nodes.settled();
  });
  after(async () => {
    for (const each of clients) each.disconnect();
    await nodes.end();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });

  for (const prefix of ['{k}', 'available:{k}']) {
    it(`work in commands, transactions and scripts on ${prefix}*`, async () => {
      const redis = client('n2');
      const [one, two, hash, list] = ['1', '2', 'h', 'l'].map((name) => prefix + name) as [
        string,
        string,
        string,
        string,
      ];
      assert.equal(await redis.set(one, largeValue('nx'), 'EX', 600, 'NX'), 'OK');
      const replies = await redis
        .multi()
        .getBuffer(one)
        .set(one, largeValue('multi'))
        .expire(one, 600)
        .exec();
      assertValue(replies![0]![1], 'nx');
      const swap =
        "local v = redis.call('GET', KEYS[1]) if v == ARGV[1] then redis.call('SET', KEYS[1], ARGV[2]) end return v";
      assertValue(
        await redis.callBuffer('EVAL', swap, 1, one, largeValue('multi'), largeValue('lua')),
        'multi',
      );
      await redis.rename(one, two);
      assert.equal(await redis.append(two, '!'), 8 * MiB + 1);
      assert.equal(await redis.getrange(two, -4, -1), 'lua!');
      await redis.mset(one, largeValue('one'), two, largeValue('two'));
      const both = await redis.mgetBuffer(one, two);
      assertValue(both[0], 'one');
      assertValue(both[1], 'two');
      await redis.hset(hash, 'small', 'v', 'first', largeValue('first'), 'second', largeValue('second'));
      assertValue(await redis.hgetBuffer(hash, 'second'), 'second');
      await redis.rpush(list, 'small', largeValue('job'));
      assertValue(await redis.rpopBuffer(list), 'job');
      assert.equal(await redis.del(one, two, hash, list), 4);
    });
  }

  it('work as siblings, over HTTP and in the TypeScript client', async () => {
    const redis = client('n1');
    await redis.set('cart:1', largeValue('left'));
    await redis.set('cart:1', largeValue('right'));
    await assert.rejects(redis.set('cart:1', largeValue('third')), /SIBLINGS the key is full/);
    assertValue(await redis.getBuffer('cart:1'), 'right');
    const headers = { 'content-type': 'application/octet-stream', accept: 'application/octet-stream' };
    const url = nodes.url('n1', '/v1/keys/web');
    assert.ok((await fetch(url, { method: 'PUT', headers, body: new Uint8Array(largeValue('put')) })).ok);
    const dure = await connect({ nodes: [`127.0.0.1:${nodes.redisPort('n1')}`], deadlineMs: 60_000 });
    try {
      const space = dure.space('', { codec: bytesCodec });
      assertValue(await space.get('web'), 'put');
      await space.put('web', largeValue('client'));
    } finally {
      await dure.close();
    }
    assertValue(await (await fetch(url, { headers })).bytes(), 'client');
    await redis.unlink('web');
    await redis.call('DURE.WITH', 'PA/EC', 'LWW', 'DO', 'DEL', 'cart:1');
  });

  it('are rejected beyond the limit, on a connection that stays open', async () => {
    const redis = client('n1');
    await assert.rejects(redis.set('k', Buffer.alloc(9 * MiB)), /9437185 bytes and the limit is 9437184/);
    await assert.rejects(redis.hset('k', 'f', Buffer.alloc(9 * MiB)), /the limit is 9437184/);
    await assert.rejects(
      redis.restore('k', 0, Buffer.alloc(130 * MiB)),
      /^ReplyError: ERR (?!Protocol error)/,
    );
    assert.equal(await redis.exists('k'), 0);
  });

  it('reach a killed node through the log, and survive a crash of all nodes', async () => {
    await nodes.stop('n3', 'SIGKILL');
    const redis = client('n1');
    await until(
      async () => (await nodes.status('n1')).members.some(({ reachable }) => !reachable),
      'n3 is detected as unreachable',
    );
    for (const key of keys) await redis.set(key, largeValue(`${key}1`));
    for (const name of ['n1', 'n2']) await nodes.stop(name, 'SIGKILL');
    await Promise.all(bootstrapNodes.map(start));
    await nodes.settled();
    for (const key of keys) assertValue(await client('n2').getBuffer(key), `${key}1`);
    const { code, stderr } = await run([...DURE, 'repair', '--config', join(directory, 'n1.json')], {
      timeoutMs: 120_000,
    });
    assert.equal(code, 0, stderr);
    await assertLocal('n3', '1');
  });

  it('are rebuilt after a lost disk', async () => {
    await nodes.stop('n2', 'SIGKILL');
    rmSync(nodes.dataOf('n2'), { recursive: true });
    await start('n2');
    await until(async () => (await nodes.status('n2')).past?.whole === true, 'n2 is rebuilt', 120_000);
    await nodes.settled();
    await assertLocal('n2', '1');
  });

  it('move to a joining node', async () => {
    await start('n4');
    const isMember = async (): Promise<boolean> => (await nodes.status('n1')).members.length === 4;
    await until(isMember, 'n4 is a member', 120_000);
    await nodes.settled();
    await assertLocal('n4', '1');
  });

  it('pass through pipelines of 100 SETs and GETs, local and forwarded, in bounded memory', async () => {
    const running = [...nodes.processes.values()];
    const logged = running.map(({ stdout }) => stdout.length);
    const names = Array.from({ length: 100 }, (_, i) => `${i % 10 === 0 ? 'available:' : ''}page:${i}`);
    const redis = client('n4');
    // The client sends the same buffer 100 times instead of holding 800 MiB.
    const value = largeValue('page');
    assert.deepEqual(
      new Set(await Promise.all(names.map((name) => redis.set(name, value)))),
      new Set(['OK']),
    );
    // Small replies first, so that the connection expects no large ones.
    await Promise.all(Array.from({ length: 2000 }, () => redis.ping()));
    await Promise.all(
      names.map(async (name) => assert.ok((await redis.getBuffer(name))?.equals(value), name)),
    );
    for (const [index, { stdout, stderr, pid }] of running.entries()) {
      assert.equal(stderr, '');
      assert.doesNotMatch(stdout.slice(logged[index]), /peer-lost|peer-down/);
      const peakKiB = Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))![1]);
      assert.ok(peakKiB < 900 * 1024, `a node used ${peakKiB} KiB`);
    }
    const many = await redis.mgetBuffer(names.slice(1, 7));
    assert.ok(many.every((found) => found?.equals(value)));
    await assert.rejects(redis.mget(names.slice(0, 20)), /the values are more than 134217728 bytes/);
  });
});
