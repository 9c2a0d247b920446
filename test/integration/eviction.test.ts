/**
 * A cache of ten times its limit beside protected sessions, on real processes, while a node joins and one is killed.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it, type TestContext } from 'node:test';
import type { Redis } from 'ioredis';
import { CacheWorkload, infoNumber } from '../support/cache-workload.ts';
import { TestCluster } from '../support/cluster.ts';
import { plainRedis } from '../support/light-load.ts';
import { DURE, run, TestProcess } from '../support/process.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { steadyTopology } from '../support/topology-polling.ts';
import { until } from '../support/wait.ts';

const limit = 4 * 1024 * 1024;
const valueBytes = 1000;
const keysThatFit = Math.round(limit / valueBytes);
const [warmUpGets, roundGets, roundsMin] = [6 * keysThatFit, 2000, 20];
const sessions = Array.from({ length: 100 }, (_, at) => `session:${at}`);

function connect(t: TestContext, ports: readonly number[], count = 8): Redis[] {
  const connections = Array.from({ length: count }, (_, at) => plainRedis(ports[at % ports.length]!));
  t.after(() => {
    for (const connection of connections) connection.disconnect();
  });
  return connections;
}

async function startCluster(t: TestContext, engine: string): Promise<TestCluster> {
  const flags = ['--partitions', '64', '--engine', engine];
  const cluster = await TestCluster.start({ nodes: 3, flags, hasLongTimeouts: true });
  t.after(() => cluster.close());
  return cluster;
}

async function hitRatioOfRedis(t: TestContext, policy: string): Promise<number> {
  const server = await RedisServer.start(['--maxmemory', `${limit}`, '--maxmemory-policy', policy]);
  t.after(() => server.end());
  const [workload, connections] = [
    new CacheWorkload(10 * keysThatFit, valueBytes),
    connect(t, [server.port]),
  ];
  await workload.run(connections, warmUpGets);
  return (await workload.run(connections, roundsMin * roundGets)).hitRatio;
}

function startFourth(t: TestContext, { port }: TestCluster, engine: string): TestProcess {
  const directory = mkdtempSync(join(tmpdir(), 'dure-eviction-'));
  const flags = {
    '--node-id': 'n4',
    '--data-dir': directory,
    '--storage-engine': engine,
    '--ports-resp': port + 3,
    '--ports-peer': port + 1003,
    '--ports-http': port + 2003,
    '--join': `http://127.0.0.1:${port + 2000}`,
    '--limits-request-timeout-ms': '20s',
    '--limits-silence-max-ms': '20s',
  };
  const started = new TestProcess([...DURE, 'start', ...Object.entries(flags).flat().map(String)]);
  t.after(async () => {
    await started.end('SIGKILL');
    rmSync(directory, { recursive: true, force: true });
  });
  return started;
}

describe('a cache beside protected keys', () => {
  for (const [engine, policy] of [
    ['disk', 'allkeys-lru'],
    ['memory', 'allkeys-lfu'],
  ] as const) {
    const title = `has the hit ratio of Redis through a join and a crash: ${engine} engine, ${policy}`;
    it(title, { skip: skipWithout('redis-server') }, async (t) => {
      const wanted = await hitRatioOfRedis(t, policy);
      const cluster = await startCluster(t, engine);
      const connections = connect(t, [cluster.respPort(0), cluster.respPort(1)]);
      const [first, second] = connections as [Redis, Redis];
      await first.call('DURE.POLICY', 'SET', 'session:', 'PA/EC', 'NOEVICT');
      await first.call('CONFIG', 'SET', 'maxmemory', '4mb', 'maxmemory-policy', policy);
      for (const key of sessions) await first.hset(key, 'user', key);
      const workload = new CacheWorkload(10 * keysThatFit, valueBytes);
      await workload.run(connections, warmUpGets);

      const [hitRatios, sizes]: [number[], number[]] = [[], []];
      const round = async (): Promise<void> => {
        hitRatios.push((await workload.run(connections, roundGets)).hitRatio);
        sizes.push((await infoNumber(second, 'memory', 'used_memory_dataset')) / limit);
      };
      const fourth = startFourth(t, cluster, engine);
      const httpPorts = [0, 1, 2, 3].map((at) => cluster.port + 2000 + at);
      let isJoining = true;
      const joined = fourth
        .waitForOutput(/node-ready/)
        .then(() => steadyTopology(httpPorts, ['n1', 'n2', 'n3', 'n4']))
        .finally(() => {
          isJoining = false;
        });
      while (isJoining) await round();
      await joined;
      await Promise.all([round(), cluster.kill(2)]);
      for (let count = 0; count < roundsMin; count++) await round();

      const hitRatio = hitRatios.reduce((sum, each) => sum + each) / hitRatios.length;
      t.diagnostic(
        `hit ratio ${hitRatio}, Redis ${wanted}, size ${Math.min(...sizes)} to ${Math.max(...sizes)}`,
      );
      assert.ok(hitRatio > wanted - 0.02, `${hitRatio} against ${wanted}`);
      assert.ok(Math.max(...sizes) < 1.1 && sizes.at(-1)! > 0.9, `${sizes}`);
      for (const key of sessions) assert.equal(await second.hget(key, 'user'), key);
    });
  }
});

describe('a cluster whose limit is set at run time', () => {
  it('publishes each eviction once, and keeps the limit across a restart', async (t) => {
    const cluster = await startCluster(t, 'disk');
    const ports = [0, 1, 2].map((at) => cluster.respPort(at));
    const [writer, subscriber, reader] = connect(t, ports, 3) as [Redis, Redis, Redis];
    await writer.call('CONFIG', 'SET', 'notify-keyspace-events', 'Ee');
    await writer.call('CONFIG', 'SET', 'maxmemory', '200kb', 'maxmemory-policy', 'allkeys-random');
    const events: string[] = [];
    subscriber.on('message', (_channel, key) => events.push(key));
    await subscriber.subscribe('__keyevent@0__:evicted');
    const keys = Array.from({ length: 1000 }, (_, at) => `key:${at}`);
    const value = 'v'.repeat(valueBytes);
    for (const [at, key] of keys.entries())
      await (at % 4 ? writer.set(key, value) : writer.rpush(key, value));
    const isComplete = async (): Promise<boolean> =>
      (await infoNumber(reader, 'memory', 'used_memory_dataset')) <= 200 * 1024 &&
      [...events, ...(await reader.keys('*'))].sort().join() === keys.toSorted().join();
    await until(isComplete, () => `each key exists or had one event: ${events.length} events`);

    await cluster.stop();
    await cluster.restartAll();
    const [restarted] = connect(t, ports, 1) as [Redis];
    assert.deepEqual(await restarted.call('CONFIG', 'GET', 'maxmemory'), ['maxmemory', '204800']);
    assert.equal(await restarted.exists(events), 0);
  });

  it('shows its hot keys to redis-cli', { skip: skipWithout('redis-cli') }, async (t) => {
    const cluster = await startCluster(t, 'memory');
    const [client] = connect(t, [cluster.respPort(0)], 1) as [Redis];
    await client.call('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lfu');
    for (const key of sessions) await client.set(key, 'v');
    for (let count = 0; count < 1000; count++) await client.get('session:42');
    const { stdout } = await run(['redis-cli', '-p', `${cluster.respPort(1)}`, '--hotkeys']);
    assert.match(
      stdout,
      /Sampled 100 keys in the keyspace!\nhot key found with counter: \d\d\tkeyname: "?session:42/,
    );
  });
});
