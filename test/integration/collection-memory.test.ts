/**
 * Nodes with a small memory budget are sent collections that exceed it. `DURE_MEMORY_MIB=5120` writes that much to three
 * nodes, and prints the measurements.
 */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { it, type TestContext } from 'node:test';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';

const { DURE_MEMORY_MIB: given } = process.env;
const budgetMiB = 512;
// V8 derives this heap limit from a container's limit of that size. The `dure` executable sets the other flag, but
// `TestCluster` bypasses it.
process.env.NODE_OPTIONS = `--max-old-space-size=${budgetMiB / 2} --max-semi-space-size=8 ${process.env.NODE_OPTIONS ?? ''}`;
const skip = process.platform !== 'linux' && 'it reads the peak memory from /proc';

async function start(test: TestContext, nodes: number) {
  const flags = ['--limits-memory-budget-bytes', `${budgetMiB}MiB`];
  const cluster = await TestCluster.start({ nodes, flags, hasLongTimeouts: given === undefined });
  const indexes = [...Array(nodes).keys()];
  const clients = indexes.map((at) => new Redis(cluster.respPort(at), '127.0.0.1', { retryStrategy: null }));
  test.after(() => {
    for (const client of clients) client.disconnect();
    return cluster.close();
  });
  const pids = indexes.map((at) => cluster.node(at).pid);
  /** Fails if a node has ended, or if a cap of the budget's size would have ended it. */
  const checkPeak = (phase: string): void => {
    const peaks = pids.map((pid) => /VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))![1]);
    const peakMiB = Math.round(Math.max(...peaks.map(Number)) / 1024);
    test.diagnostic(`${phase}: at most ${peakMiB} MiB`);
    assert.ok(peakMiB <= budgetMiB, `${phase}: ${peakMiB} MiB`);
  };
  return { clients, checkPeak };
}

it('sets, sorted sets and hashes that exceed the budget are written and read', { skip }, async (test) => {
  const { clients, checkPeak } = await start(test, given === undefined ? 1 : 3);
  const [elementBytes, batch] = [30_000, 8];
  const count = batch * Math.ceil((Number(given ?? 600) * 2 ** 20) / 3 / elementBytes / batch);
  const elementOf = (number: number): string => String(number).padStart(elementBytes, 'x');
  const writes: Record<string, (number: number) => string[]> = {
    SADD: (number) => [elementOf(number)],
    ZADD: (number) => [`${number}`, elementOf(number)],
    HSET: (number) => [`${number}`, elementOf(number)],
  };
  const startedAt = performance.now();
  const seconds = (): number => Math.round((performance.now() - startedAt) / 1000);
  const each = (work: (client: Redis, command: string) => Promise<void>) =>
    Promise.all(Object.keys(writes).map((command, at) => work(clients[at % clients.length]!, command)));

  await each(async (client, command) => {
    for (let from = 0; from < count; from += batch) {
      const words = Array.from({ length: batch }, (_, at) => writes[command]!(from + at)).flat();
      assert.equal(await client.call(command, command, ...words), batch);
    }
  });
  checkPeak(`written after ${seconds()} s`);

  await each(async (client, key) => {
    const found = new Set<number>();
    const check = (element: string, number = Number(element.slice(element.lastIndexOf('x') + 1))): void => {
      assert.ok(element === elementOf(number) && number < count, `${key} has a wrong element ${number}`);
      found.add(number);
    };
    if (key === 'ZADD') {
      for (let from = 0; from < count; from += 50)
        for (const [at, member] of (await client.zrange(key, from, `${from + 49}`)).entries())
          check(member, from + at);
    } else if (key === 'SADD') {
      for await (const page of client.sscanStream(key, { count: 50 }))
        for (const member of page) check(member);
    } else {
      for await (const page of client.hscanStream(key, { count: 50 }))
        for (let at = 0; at < page.length; at += 2) check(page[at + 1], Number(page[at]));
    }
    assert.equal(found.size, count);
  });
  checkPeak(`read after ${seconds()} s`);

  const client = clients[0]!;
  await assert.rejects(client.smembers('SADD'), /ERR more than \d+ bytes of members/);
  await assert.rejects(client.hgetall('HSET'), /ERR the values are more than \d+ bytes/);
  await assert.rejects(client.rename('HSET', '{HSET}other'), /ERR .*nothing was written/);
  assert.equal(await client.hlen('HSET'), count);
  checkPeak('after the rejected reads of whole collections');
});

it('sets whose indexes exceed the budget stop growing, and no node ends', { skip }, async (test) => {
  const { clients, checkPeak } = await start(test, 1);
  const client = clients[0]!;
  const memberOf = (number: number): string => String(number).padEnd(500, 'x');
  const sizes = new Map<string, number>();
  for (const key of ['a', 'b', 'c']) {
    const fill = async (): Promise<void> => {
      for (let size = 0; size < 500_000; size += 500) {
        await client.sadd(
          key,
          Array.from({ length: 500 }, (_, at) => memberOf(size + at)),
        );
        sizes.set(key, size + 500);
      }
    };
    await assert.rejects(fill, /ERR the collection has reached the \d+ bytes of memory/);
  }
  for (const [key, size] of sizes) {
    assert.ok(size > 100_000, `${size} members`);
    assert.equal(await client.scard(key), size);
    assert.equal(await client.sismember(key, memberOf(size - 1)), 1);
  }
  checkPeak('three full indexes');
});
