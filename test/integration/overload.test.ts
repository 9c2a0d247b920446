/**
 * Three nodes with default settings are offered ten times their capacity. No command may fail, and another client must
 * be served. `DURE_OVERLOAD_SECONDS=60` runs every workload by default and under PA/EC, and prints the measurements.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { Flood } from '../support/flood.ts';
import { delay } from '../support/wait.ts';

const { DURE_OVERLOAD_SECONDS: given } = process.env;
const floodMs = 1000 * Number(given ?? 6);
/** Without backpressure, 60 connections can take longer than the short run to cause timeouts. */
const connections = given === undefined ? 600 : 60;
const value = 'x'.repeat(100);
const script = "return redis.call('INCRBY', KEYS[1], #(redis.call('GET', KEYS[1]) or '0'))";
const workloads: Record<string, (key: string, number: number) => string[]> = {
  INCR: (key) => ['INCR', key],
  ...(given !== undefined && {
    SET: (key) => ['SET', key, value],
    HSET: (key, number) => ['HSET', key, `f${number % 10}`, value],
    LPUSH: (key) => ['LPUSH', key, value],
    EVAL: (key) => ['EVAL', script, '1', key],
  }),
};

describe('an overloaded cluster', () => {
  let cluster: TestCluster;
  let ports: number[];
  let quiet: Redis;

  before(async () => {
    cluster = await TestCluster.start();
    ports = [0, 1, 2].map((at) => cluster.respPort(at));
    quiet = new Redis(ports[0]!, '127.0.0.1');
    await quiet.call('DURE.POLICY', 'SET', 'available:', 'PA/EC');
  });
  after(async () => {
    quiet.disconnect();
    await cluster.close();
  });

  /** Returns the sorted latencies of the quiet client, in milliseconds. */
  async function probeFor(ms: number): Promise<number[]> {
    const latencies: number[] = [];
    for (const end = performance.now() + ms; performance.now() < end; await delay(20)) {
      const startedAt = performance.now();
      await quiet.incr(`quiet:${latencies.length % 100}`);
      latencies.push(Math.round(performance.now() - startedAt));
    }
    return latencies.sort((a, b) => a - b);
  }

  async function metricMax(name: string): Promise<number> {
    const pages = ports.map(async (port) => (await fetch(`http://127.0.0.1:${port + 2000}/metrics`)).text());
    const pattern = new RegExp(`^${name} (\\S+)`, 'm');
    return Math.max(...(await Promise.all(pages)).map((page) => Number(pattern.exec(page)![1])));
  }

  async function measure(flood: Flood, ms: number) {
    const [answered, startedAt] = [flood.answered, performance.now()];
    const latencies = await probeFor(ms);
    const perSecond = Math.round(((flood.answered - answered) * 1000) / (performance.now() - startedAt));
    return { perSecond, latencies };
  }

  it('stores three concurrent transactions of 20,000 keys in all slots', async (test) => {
    const load = async (name: string): Promise<void> => {
      const client = quiet.duplicate();
      test.after(() => client.disconnect());
      const keys = Array.from({ length: 20_000 }, (_, at) => `bulk:${name}:${at}`);
      const replies = await client.multi(keys.map((key) => ['set', key, '1'])).exec();
      assert.equal(replies!.find(([error]) => error !== null)?.[0]?.message, undefined);
      assert.equal(await client.exists(keys), keys.length);
    };
    await Promise.all(['a', 'b', 'c'].map(load));
  });

  for (const [name, wordsOf] of Object.entries(workloads)) {
    for (const prefix of ['', 'available:']) {
      it(`answers ${prefix}${name} without an error, and serves another client`, async (test) => {
        // A push costs more as its list grows. So the reference and the flood have their own lists, for equal times.
        const isGrowing = name === 'LPUSH';
        const wordsIn = (phase: string) => (number: number) =>
          wordsOf(`${prefix}${name}${isGrowing ? phase : ''}${number % 30_000}`, number);
        const steady = new Flood(ports, 12, wordsIn('a')).closedLoop();
        test.after(() => steady.end());
        if (!isGrowing) await delay(floodMs / 4);
        const { perSecond: capacity } = await measure(steady, isGrowing ? floodMs : floodMs / 4);
        steady.end();

        const saturatedBefore = await metricMax('dure_resp_saturated_seconds_total');
        const flood = new Flood(ports, connections, wordsIn('b')).openLoop(10 * capacity);
        test.after(() => flood.end());
        const memory = [await metricMax('process_resident_memory_bytes')];
        const { perSecond, latencies } = await measure(flood, floodMs);
        memory.push(await metricMax('process_resident_memory_bytes'));
        flood.end();
        await delay(1000);
        const afterwards = await probeFor(1000);
        test.diagnostic(
          `capacity ${capacity}/s, goodput ${(perSecond / capacity).toFixed(2)} of it; the other client's p99 ` +
            `${latencies[Math.floor(latencies.length * 0.99)]} ms, at most ${afterwards.at(-1)} ms from 1 to 2 s ` +
            `afterwards; memory ${memory.map((bytes) => Math.round(bytes / 2 ** 20)).join(' to ')} MiB`,
        );
        assert.deepEqual([...steady.errors, ...flood.errors], []);
        assert.ok(
          (await metricMax('dure_resp_saturated_seconds_total')) > saturatedBefore,
          'the cluster was saturated',
        );
      });
    }
  }
});
