/**
 * Libraries that live by scripts, unmodified and set up as their own documentation shows, on a cluster of real processes of
 * which one is killed in the middle: a limit lets through as many as it says, and a lock one at a time.
 */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { rateLimit } from 'express-rate-limit';
import { Cluster } from 'ioredis';
import { type RedisReply, RedisStore } from 'rate-limit-redis';
import { RateLimiterRedis, RateLimiterRes } from 'rate-limiter-flexible';
import { Mutex } from 'redis-semaphore';
import { TestCluster } from '../support/cluster.ts';
import { Link } from '../support/link.ts';
import { TestProcess } from '../support/process.ts';
import { pythonWithRedis } from '../support/tools.ts';
import { delay, until } from '../support/wait.ts';

// They bring no types.
const require = createRequire(import.meta.url);
const express = require('express');
const Redlock = require('redlock');

const host = '127.0.0.1';
const allowed = 3;
/** What each library does before the node dies, and after. */
const turns = 8;
const python = pythonWithRedis();

/** Work that goes on until it is told to end. */
class Work {
  count = 0;
  /** What must never be. */
  fault: string | undefined;
  isOver = false;
  readonly done: Promise<unknown>;

  /** @param turn does one piece, again and again; what it throws is repeated, as an application would */
  constructor(workers: number, turn: (work: Work, at: number) => Promise<void>) {
    const loop = async (): Promise<void> => {
      while (!this.isOver) {
        await turn(this, this.count).then(
          () => this.count++,
          () => delay(5),
        );
      }
    };
    this.done = Promise.all(Array.from({ length: workers }, loop));
  }
}

/** Takes turns by a lock, which must keep all others out. */
function takingTurns(hold: (section: () => Promise<void>) => Promise<void>): Work {
  let inside = 0;
  return new Work(3, async (work) => {
    await hold(async () => {
      if (++inside > 1) work.fault = 'two at once';
      await delay(1);
      inside--;
    });
  });
}

/**
 * Asks a limiter for one key until it refuses.
 * @param closed how many connections of the client were closed so far. ioredis sends again, and does not say so, what was not
 * answered on one: so that may be counted twice, as with Redis.
 */
function askingLimiter(closed: () => number, ask: (key: string) => Promise<boolean>): Work {
  return new Work(1, async (work, at) => {
    const closedBefore = closed();
    let passed = 0;
    let hasFailed = false;
    for (let isPassed = true; isPassed; ) {
      try {
        isPassed = await ask(`visitor${at}`);
        if (isPassed) passed++;
      } catch {
        // It may have been counted.
        hasFailed = true;
        await delay(5);
      }
    }
    const least = hasFailed ? 0 : closed() > closedBefore ? allowed - 1 : allowed;
    if (passed > allowed || passed < least) work.fault = `${passed} of ${allowed} passed`;
  });
}

describe('libraries that live by scripts', () => {
  let cluster: TestCluster;
  let client: Cluster;
  let server: Server;
  let balancer: Link;
  let locks: TestProcess | undefined;
  const works: Record<string, Work> = {};

  before(async () => {
    cluster = await TestCluster.start({ flags: ['--partitions', '64', '--policy', 'PC/EC'] });
    client = new Cluster([0, 1, 2].map((index) => ({ host, port: cluster.respPort(index) })));
    client.on('error', () => {});
    let closedCount = 0;
    client.on('+node', (connection) => connection.on('close', () => closedCount++));
    const closed = (): number => closedCount;

    const limiter = new RateLimiterRedis({
      storeClient: client,
      points: allowed,
      duration: 600,
      keyPrefix: 'flexible',
    });
    works['rate-limiter-flexible'] = askingLimiter(closed, async (key) => {
      try {
        await limiter.consume(key);
        return true;
      } catch (error) {
        if (error instanceof RateLimiterRes) return false;
        throw error;
      }
    });

    const app = express();
    app.set('env', 'test');
    const sendCommand = (command: string, ...args: string[]): Promise<RedisReply> =>
      client.call(command, ...args) as Promise<RedisReply>;
    app.use(
      rateLimit({
        windowMs: 600_000,
        limit: allowed,
        keyGenerator: (request) => request.path,
        store: new RedisStore({ sendCommand }),
      }),
    );
    app.use((_: unknown, response: { end(text: string): void }) => response.end('hello'));
    server = createServer(app).listen(0, host);
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    works['rate-limit-redis with express-rate-limit'] = askingLimiter(closed, async (key) => {
      const { status } = await fetch(`http://${host}:${port}/${key}`);
      if (status !== 200 && status !== 429) throw new Error(`status ${status}`);
      return status === 200;
    });

    const redlock = new Redlock([client], { retryCount: -1, retryDelay: 10, retryJitter: 5 });
    redlock.on('clientError', () => {});
    works.redlock = takingTurns(async (section) => {
      const lock = await redlock.lock('turn:redlock', 3000);
      await section();
      await lock.unlock();
    });

    works['the mutex of redis-semaphore'] = takingTurns(async (section) => {
      const mutex = new Mutex(client, 'turn', { lockTimeout: 3000, onLockLost: () => {} });
      await mutex.acquire();
      await section();
      await mutex.release();
    });

    balancer = await Link.open(cluster.respPort(0));
    if (python !== undefined) {
      const program = fileURLToPath(new URL('python/lock.py', import.meta.url));
      locks = new TestProcess([python, program, String(balancer.port)]);
    }
  });

  after(async () => {
    for (const work of Object.values(works)) work.isOver = true;
    await Promise.allSettled(Object.values(works).map(({ done }) => done));
    await locks?.end('SIGKILL');
    server?.close();
    client?.disconnect();
    await balancer?.close();
    await cluster?.close();
  });

  const pythonTurns = (): number => locks!.stdout.split('turn\n').length - 1;

  it('go on when a node dies, and keep what they promise', async () => {
    const reach = (least: Readonly<Record<string, number>>): Promise<void> =>
      until(
        () =>
          Object.entries(works).every(([name, { count }]) => count >= least[name]! + turns) &&
          (locks === undefined || pythonTurns() >= least.python! + turns),
        () => JSON.stringify({ ...counts(), least }),
        60_000,
      );
    const counts = (): Record<string, number> => ({
      ...Object.fromEntries(Object.entries(works).map(([name, { count }]) => [name, count])),
      python: locks === undefined ? 0 : pythonTurns(),
    });
    await reach(Object.fromEntries([...Object.keys(works), 'python'].map((name) => [name, 0])));
    await cluster.kill(0);
    balancer.retarget(cluster.respPort(1));
    await reach(counts());
  });

  for (const name of [
    'rate-limiter-flexible',
    'rate-limit-redis with express-rate-limit',
    'redlock',
    'the mutex of redis-semaphore',
  ]) {
    it(name, () => assert.equal(works[name]!.fault, undefined));
  }

  it('lock() of redis-py', {
    skip: python ? false : 'SKIPPED: python3-redis is not installed (node scripts/ensure-tools.ts)',
  }, () => {
    assert.doesNotMatch(locks!.stdout, /two at once/);
  });
});
