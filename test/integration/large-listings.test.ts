/** Listings of a few hundred thousand keys, on three nodes with the default limits, give what `redis-server` gives. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';

const spread = 50_000;
const tagged = 50_000;
const inDatabase1 = 200_000;
const elements = 50_000;

/** Returns every element of a scan, sorted, with its duplicates. */
async function scanned(client: Redis, [name, ...key]: string[], ...options: string[]): Promise<string[]> {
  const found: string[] = [];
  let cursor = '0';
  do {
    const [next, page] = (await client.call(name!, ...key, cursor, ...options)) as [string, string[]];
    found.push(...page);
    cursor = next;
  } while (cursor !== '0');
  return found.sort();
}

/** A failed `deepEqual` would print both lists. */
function assertSame(actual: readonly string[], expected: readonly string[], what: string): void {
  assert.ok(expected.length > 0, what);
  assert.equal(actual.length, expected.length, what);
  assert.equal(
    actual.find((key, at) => key !== expected[at]),
    undefined,
    what,
  );
}

describe('large listings agree with Redis', { skip: skipWithout('redis-server') }, () => {
  let cluster: TestCluster;
  let server: RedisServer;
  let clients: readonly [dure: Redis, redis: Redis];

  const onBoth = <T>(work: (client: Redis) => Promise<T>): Promise<T[]> => Promise.all(clients.map(work));

  /** Calls a command with the arguments of `count` items, a thousand at a time. */
  async function forItems(count: number, words: string[], item: (at: number) => string[]): Promise<void> {
    for (let first = 0; first < count; first += 1000) {
      const items = Array.from({ length: Math.min(1000, count - first) }, (_, at) => item(first + at));
      await onBoth((client) => client.call(words[0]!, ...words.slice(1), ...items.flat()));
    }
  }

  async function compare(what: string, list: (client: Redis) => Promise<string[]>): Promise<void> {
    const [actual, expected] = await onBoth(list);
    assertSame(actual!, [...new Set(expected)], what);
  }

  async function listedByHttp(query: string): Promise<string[]> {
    const found: string[] = [];
    for (let cursor: string | null = '', page = 0; cursor !== null; page++) {
      const url = `http://127.0.0.1:${cluster.respPort(page % 3) + 2000}/v1/keys?limit=1000&${query}`;
      const answer = await fetch(cursor === '' ? url : `${url}&cursor=${cursor}`);
      assert.equal(answer.status, 200);
      const body = (await answer.json()) as { keys: { key: string }[]; cursor: string | null };
      found.push(...body.keys.map(({ key }) => key));
      cursor = body.cursor;
    }
    return found.sort();
  }

  before(async () => {
    [cluster, server] = await Promise.all([
      TestCluster.start({ hasLongTimeouts: true }),
      RedisServer.start(),
    ]);
    clients = [new Redis(cluster.respPort(0), '127.0.0.1'), new Redis(server.port, '127.0.0.1')];
    await forItems(spread, ['MSET'], (at) => [`user:${at}`, 'v']);
    await forItems(tagged, ['MSET'], (at) => [`{shop}:${at}`, 'v']);
    await forItems(elements, ['SADD', '{shop}:set'], (at) => [`member:${at}`]);
    await onBoth((client) => client.select(1));
    await forItems(inDatabase1, ['MSET'], (at) => [`키:${at}`, 'v']);
    await forItems(elements, ['HSET', 'hash'], (at) => [`field:${at}`, `value:${at}`]);
  });
  after(async () => {
    for (const client of clients ?? []) client.disconnect();
    await Promise.all([cluster?.close(), server?.end()]);
  });

  it('in database 1, which is one slot, also after changes', async () => {
    assertSame(await listedByHttp('db=1'), (await clients[1].keys('*')).sort(), 'HTTP');
    await forItems(5000, ['DEL'], (at) => [`키:${at * 7}`]);
    await forItems(5000, ['MSET'], (at) => [`new:${at}`, 'v']);
    await compare('SCAN', (client) => scanned(client, ['SCAN'], 'COUNT', '777'));
    await compare('KEYS', async (client) => (await client.keys('*9')).sort());
    await compare('TYPE', (client) => scanned(client, ['SCAN'], 'COUNT', '10000', 'TYPE', 'hash'));
    await compare('HSCAN', (client) => scanned(client, ['HSCAN', 'hash'], 'COUNT', '1000'));
    await compare('DBSIZE', async (client) => [`${await client.dbsize()}`]);
  });

  it('in database 0, with a large hash tag', async () => {
    await onBoth((client) => client.select(0));
    await compare('SCAN', (client) => scanned(client, ['SCAN'], 'COUNT', '500'));
    await compare('KEYS in MULTI', async (client) => {
      const [[, keys]] = (await client.multi().keys('{shop}:*1').exec()) as [[null, string[]]];
      return keys.sort();
    });
    await compare('SSCAN', (client) => scanned(client, ['SSCAN', '{shop}:set'], 'COUNT', '1000'));
    await compare('DBSIZE', async (client) => [`${await client.dbsize()}`]);
    assertSame(await listedByHttp('prefix={shop}:'), (await clients[1].keys('{shop}:*')).sort(), 'HTTP');
  });
});
