/**
 * Script-based libraries, unmodified and configured as their documentation shows, on a cluster of real processes of
 * which one is killed. Rate limiters must admit exactly their limit, and locks must be mutually exclusive.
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

// These packages have no type declarations.
const require = createRequire(import.meta.url);
const express = require('express');
const Redlock = require('redlock');

const host = '127.0.0.1';
const allowed = 3;
/** The iterations that each library runs before the kill, and after it. */
const iterations = 8;
const python = pythonWithRedis();

/** A workload that runs until `isOver` is set. */
class Workload {
  count = 0;
  /** A violation of the library's guarantee. */
  violation: string | undefined;
  isOver = false;
  readonly done: Promise<unknown>;

  /** @param iterate runs one iteration, which is retried if it throws, as an application would do */
  constructor(workers: number, iterate: (workload: Workload, at: number) => Promise<void>) {
    const loop = async (): Promise<void> => {
      while (!this.isOver) {
        await iterate(this, this.count).then(
          () => this.count++,
          () => delay(5),
        );
      }
    };
    this.done = Promise.all(Array.from({ length: workers }, loop));
  }
}

/** Returns a workload whose workers compete for a lock, and check mutual exclusion. */
function lockWorkload(hold: (section: () => Promise<void>) => Promise<void>): Workload {
  let inside = 0;
  return new Workload(3, async (workload) => {
    await hold(async () => {
      if (++inside > 1) workload.violation = 'two workers held the lock at once';
      await delay(1);
      inside--;
    });
  });
}

/**
 * Returns a workload that calls a limiter with one key until it refuses.
 * @param closed returns the number of the client's connections that have closed. ioredis silently resends the
 * unanswered calls of a closed connection, so they may count twice, as with Redis.
 */
function limiterWorkload(closed: () => number, ask: (key: string) => Promise<boolean>): Workload {
  return new Workload(1, async (workload, at) => {
    const closedBefore = closed();
    let passed = 0;
    let hasFailed = false;
    for (let isPassed = true; isPassed;) {
      try {
        isPassed = await ask(`visitor${at}`);
        if (isPassed) passed++;
      } catch {
        // The failed call may have been counted.
        hasFailed = true;
        await delay(5);
      }
    }
    const least = hasFailed ? 0 : closed() > closedBefore ? allowed - 1 : allowed;
    if (passed > allowed || passed < least) workload.violation = `${passed} of ${allowed} passed`;
  });
}

/** Five nodes have several groups, so scripts run at several leaders. */
const nodeCount = 5;

describe('script-based libraries', () => {
  let cluster: TestCluster;
  let client: Cluster;
  let server: Server;
  let balancer: Link;
  let locks: TestProcess | undefined;
  const workloads: Record<string, Workload> = {};

  before(async () => {
    cluster = await TestCluster.start({ nodes: nodeCount, flags: ['--partitions', '64'] });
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
    workloads['rate-limiter-flexible'] = limiterWorkload(closed, async (key) => {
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
    workloads['rate-limit-redis with express-rate-limit'] = limiterWorkload(closed, async (key) => {
      const { status } = await fetch(`http://${host}:${port}/${key}`);
      if (status !== 200 && status !== 429) throw new Error(`status ${status}`);
      return status === 200;
    });

    const redlock = new Redlock([client], { retryCount: -1, retryDelay: 10, retryJitter: 5 });
    redlock.on('clientError', () => {});
    workloads.redlock = lockWorkload(async (section) => {
      const lock = await redlock.lock('turn:redlock', 3000);
      await section();
      await lock.unlock();
    });

    workloads['the mutex of redis-semaphore'] = lockWorkload(async (section) => {
      // The library's types name only ioredis's plain client.
      const mutex = new Mutex(client as never, 'turn', { lockTimeout: 3000, onLockLost: () => {} });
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
    for (const workload of Object.values(workloads)) workload.isOver = true;
    await Promise.allSettled(Object.values(workloads).map(({ done }) => done));
    await locks?.end('SIGKILL');
    server?.close();
    client?.disconnect();
    await balancer?.close();
    await cluster?.close();
  });

  const pythonIterations = (): number => locks!.stdout.split('turn\n').length - 1;

  it('continue after a node is killed', async () => {
    const untilProgress = (least: Readonly<Record<string, number>>): Promise<void> =>
      until(
        () =>
          Object.entries(workloads).every(([name, { count }]) => count >= least[name]! + iterations) &&
          (locks === undefined || pythonIterations() >= least.python! + iterations),
        () => JSON.stringify({ ...counts(), least }),
        60_000,
      );
    const counts = (): Record<string, number> => ({
      ...Object.fromEntries(Object.entries(workloads).map(([name, { count }]) => [name, count])),
      python: locks === undefined ? 0 : pythonIterations(),
    });
    await untilProgress(Object.fromEntries([...Object.keys(workloads), 'python'].map((name) => [name, 0])));
    await cluster.kill(0);
    balancer.retarget(cluster.respPort(1));
    await untilProgress(counts());
  });

  for (const name of [
    'rate-limiter-flexible',
    'rate-limit-redis with express-rate-limit',
    'redlock',
    'the mutex of redis-semaphore',
  ]) {
    it(`${name} keeps its guarantee`, () => assert.equal(workloads[name]!.violation, undefined));
  }

  it('lock() of redis-py is mutually exclusive', {
    skip: python ? false : 'SKIPPED: python3-redis is not installed (node scripts/ensure-tools.ts)',
  }, () => {
    assert.doesNotMatch(locks!.stdout, /two at once/);
  });
});
