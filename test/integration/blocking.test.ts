/**
 * Blocking commands on three processes. redis-cli, ioredis and redis-py block at one node and are woken by a push at
 * another, and a queue loses no job when a node is killed.
 */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { after, before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { pythonWithRedis, skipWithout } from '../support/tools.ts';
import { delay, until } from '../support/wait.ts';

const run = promisify(execFile);
const python = pythonWithRedis();
/** Less than the interval at which a blocked key is polled in case a notification was lost. */
const soonMs = 900;

describe('blocking commands', () => {
  let cluster: TestCluster;
  const open: Redis[] = [];

  /** Connects to the first node, and to the next one after each disconnection. */
  const connect = (...nodes: number[]): Redis => {
    let at = 0;
    const client = new Redis({
      host: '127.0.0.1',
      port: cluster.respPort(nodes[0]!),
      maxRetriesPerRequest: null,
      retryStrategy: () => {
        client.options.port = cluster.respPort(nodes[++at % nodes.length]!);
        return 50;
      },
    });
    client.on('error', () => {});
    open.push(client);
    return client;
  };

  const untilBlocked = (client: Redis, count: number): Promise<void> =>
    until(
      async () => (await client.info('clients')).includes(`blocked_clients:${count}\r\n`),
      `${count} clients are blocked`,
    );

  before(async () => {
    cluster = await TestCluster.start({ hasLongTimeouts: true });
  });

  after(async () => {
    for (const client of open) client.disconnect();
    await cluster.close();
  });

  it('redis-cli receives an element pushed at another node, and an error from CLIENT UNBLOCK ERROR', {
    skip: skipWithout('redis-cli'),
  }, async () => {
    const [local, remote] = [connect(0), connect(1)];
    const pops = (): Promise<{ stdout: string }> =>
      run('redis-cli', ['-p', String(cluster.respPort(0)), 'BLPOP', 'cli:1', 'cli:2', '20']);
    const popped = pops();
    await untilBlocked(local, 1);
    await remote.rpush('cli:2', 'work');
    assert.equal((await popped).stdout, 'cli:2\nwork\n');
    const refused = pops();
    await untilBlocked(local, 1);
    const line = String(await local.client('LIST'))
      .split('\n')
      .find((each) => each.includes('cmd=blpop'));
    assert.match(line!, /flags=b/);
    assert.equal(await local.call('CLIENT', 'UNBLOCK', /id=(\d+)/.exec(line!)![1]!, 'ERROR'), 1);
    assert.match((await refused).stdout, /UNBLOCKED/);
  });

  it('ioredis is woken by a notification rather than a poll, and its next command waits until then', async () => {
    const [waiting, other, remote] = [connect(0), connect(0), connect(2)];
    const times: number[] = [];
    for (let round = 0; round < 9; round++) {
      const popped = waiting.blpop(`io:${round}`, 20);
      const queued = waiting.get(`io:${round}:key`);
      await untilBlocked(other, 1);
      await delay(50);
      await remote.set(`io:${round}:key`, 'seen');
      await remote.lpush(`io:${round}`, 'work');
      const at = performance.now();
      assert.deepEqual(await popped, [`io:${round}`, 'work']);
      times.push(performance.now() - at);
      assert.equal(await queued, 'seen');
    }
    times.sort((a, b) => a - b);
    assert.ok(times[4]! < soonMs / 2, `${times.map(Math.round)} ms`);
    assert.equal(await waiting.blpop('io:none', 0.05), null);
  });

  it('redis-py blocks with a fractional timeout, and runs BLPOP, BRPOP, BLMOVE and BLMPOP', {
    skip: python === undefined && 'SKIPPED: the package redis of Python is not installed',
  }, async () => {
    const program = `
import redis, threading, time
one, two = (redis.Redis(port=port, decode_responses=True) for port in (${cluster.respPort(0)}, ${cluster.respPort(1)}))
assert one.blpop('py', timeout=0.1) is None
threading.Timer(0.3, lambda: two.rpush('py', 'a', 'b', 'c')).start()
assert one.blpop(['none', 'py'], timeout=20) == ('py', 'a')
assert one.brpop('py', timeout=20) == ('py', 'c')
assert one.blmove('py', 'py', 20) == 'b'
assert one.blmpop(20, 2, 'none', 'py', direction='LEFT', count=5) == ['py', ['b']]
print('done')`;
    assert.equal((await run(python!, ['-c', program])).stdout, 'done\n');
  });

  it('a queue loses no job while a node is killed', async () => {
    const jobCount = 300;
    const queue = '{jobs}waiting';
    const done = new Map<string, number>();
    let isOver = false;
    const workers = [0, 1, 2, 0, 1, 2].map(async (node, at) => {
      const client = connect(node, (node + 1) % 3, (node + 2) % 3);
      const own = `{jobs}of:${at}`;
      while (!isOver) {
        try {
          // First process a job that was moved here by a command whose reply was lost.
          const job = (await client.lindex(own, -1)) ?? (await client.blmove(queue, own, 'LEFT', 'LEFT', 1));
          if (job === null) continue;
          done.set(job, (done.get(job) ?? 0) + 1);
          await client.lrem(own, 0, job);
        } catch {
          await delay(20);
        }
      }
    });
    const producer = connect(0, 1);
    const pushed: string[] = [];
    for (let job = 0; job < jobCount; job++) {
      if (job === jobCount / 2) await cluster.kill(2);
      try {
        await producer.rpush(queue, `job ${job}`);
        pushed.push(`job ${job}`);
      } catch {
        // The push was not acknowledged, so the job may be missing.
      }
    }
    await until(
      () => pushed.every((job) => done.has(job)),
      () => `missing: ${pushed.filter((job) => !done.has(job)).slice(0, 5)} of ${pushed.length}`,
      60_000,
    );
    isOver = true;
    await Promise.all(workers);
    assert.ok(pushed.length > jobCount * 0.9, `${pushed.length} were pushed`);
    const repeated = [...done.values()].filter((times) => times > 1).length;
    assert.ok(repeated < jobCount / 10, `${repeated} jobs were done more than once`);
  });
});
