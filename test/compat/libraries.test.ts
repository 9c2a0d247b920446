/**
 * Session and cache libraries, unmodified and configured as their documentation shows, on a cluster of real processes.
 * They are used before and after `kill -9` of the node that they are connected to.
 *
 * Libraries that take a single address connect through a load balancer, as with a Kubernetes Service. Those that
 * support Redis Cluster discover the nodes themselves.
 */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { after, before, describe, it } from 'node:test';
import createRedisHandler from '@fortedigital/nextjs-cache-handler/redis-strings';
import KeyvRedis, { createCluster, createKeyv } from '@keyv/redis';
import { type Cache, createCache } from 'cache-manager';
import { RedisStore } from 'connect-redis';
import { Keyv } from 'keyv';
import { createClient } from 'redis';
import { createStorage, type Storage } from 'unstorage';
import redisDriver from 'unstorage/drivers/redis';
import { TestCluster } from '../support/cluster.ts';
import { Link } from '../support/link.ts';
import { until } from '../support/wait.ts';

// These packages have no type declarations.
const require = createRequire(import.meta.url);
const express = require('express');
const session = require('express-session');

/** A session with a filled cart, a profile and some messages. */
const cart = 'a line of a cart, '.repeat(680);
const host = '127.0.0.1';

interface Visit {
  readonly session: { cart?: string; visits?: number };
  readonly params: { readonly action: string };
}

/** An application with sessions, and its visitors. */
class Shop {
  readonly store: RedisStore;
  readonly #server: Server;
  readonly #listening: Promise<unknown>;

  constructor(store: RedisStore) {
    this.store = store;
    const app = express();
    // In this environment Express does not print the errors that it returns.
    app.set('env', 'test');
    app.use(session({ store, resave: false, saveUninitialized: false, secret: 'keyboard cat' }));
    app.get('/:action', ({ session, params }: Visit, response: { json(body: unknown): void }) => {
      if (params.action === 'fill') session.cart = cart;
      if (params.action === 'count') session.visits = (session.visits ?? 0) + 1;
      response.json({ isFull: session.cart === cart, visits: session.visits });
    });
    this.#server = createServer(app).listen(0, host);
    this.#listening = once(this.#server, 'listening');
  }

  async visit(action: string, cookie = ''): Promise<{ seen: unknown; cookie: string }> {
    await this.#listening;
    const { port } = this.#server.address() as AddressInfo;
    const response = await fetch(`http://${host}:${port}/${action}`, { headers: { cookie } });
    const text = await response.text();
    assert.equal(response.status, 200, text.slice(0, 500));
    return { seen: JSON.parse(text), cookie: response.headers.get('set-cookie')?.split(';')[0] ?? cookie };
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }
}

async function useKeyv(keyv: Keyv<unknown>): Promise<void> {
  await keyv.set('kept', 'x');
  assert.equal(await keyv.set('page', { html: '두레' }, 60_000), true);
  assert.deepEqual(await keyv.get('page'), { html: '두레' });
  assert.equal(await keyv.has('page'), true);
  assert.deepEqual(await keyv.get(['page', 'none']), [{ html: '두레' }, undefined]);
  assert.equal(await keyv.delete('page'), true);
  assert.equal(await keyv.get('page'), undefined);
  const found = new Set();
  for await (const [key, value] of keyv.iterator()) found.add(`${key}=${value}`);
  assert.deepEqual([...found], ['kept=x']);
}

/** Five nodes have several groups, so commands on several keys are wide. */
const nodeCount = 5;

describe('libraries for sessions and caches', () => {
  let cluster: TestCluster;
  let balancer: Link;
  let plain: ReturnType<typeof createClient>;
  let shop: Shop;
  let keyv: Keyv<unknown>;
  let cache: Cache;
  let storages: Record<string, Storage>;
  const visitors: string[] = [];
  const closers: (() => unknown)[] = [];

  before(async () => {
    cluster = await TestCluster.start({
      nodes: nodeCount,
      flags: ['--partitions', '64'],
      hasLongTimeouts: true,
    });
    balancer = await Link.open(cluster.respPort(0));
    const url = `redis://${host}:${balancer.port}`;
    const ports = [0, 1, 2].map((index) => cluster.respPort(index));

    plain = createClient({ url });
    // Without an error listener, a lost connection ends the process.
    plain.on('error', () => {});
    await plain.connect();
    shop = new Shop(new RedisStore({ client: plain, prefix: 'myapp:' }));

    keyv = new Keyv({ store: new KeyvRedis(url), namespace: 'pages' });
    const ofCache = createKeyv(url, { namespace: 'cache' });
    // cache-manager works with Keyv 6, but still declares the types of Keyv 5.
    cache = createCache({ stores: [ofCache as never] });
    for (const each of [keyv, ofCache]) each.on('error', () => {});

    storages = {
      url: createStorage({ driver: redisDriver({ base: 'unstorage', url }) }),
      cluster: createStorage({
        driver: redisDriver({ base: 'clustered', cluster: ports.map((port) => ({ host, port })) }),
      }),
    };
    closers.push(
      () => shop.close(),
      () => plain.destroy(),
      () => keyv.disconnect(),
      () => cache.disconnect(),
      ...Object.values(storages).map((storage) => () => storage.dispose()),
    );
  });
  after(async () => {
    await Promise.allSettled(closers.map(async (close) => close()));
    await balancer.close();
    await cluster.close();
  });

  for (const round of ['while all nodes are there', 'after the death of one']) {
    it(`connect-redis keeps sessions of 12 KB, ${round}`, async () => {
      const before = [...visitors];
      for (let i = 0; i < 5; i++) visitors.push((await shop.visit('fill')).cookie);
      for (const [i, cookie] of visitors.entries()) {
        const { seen } = await shop.visit('count', cookie);
        assert.deepEqual(seen, { isFull: true, visits: i < before.length ? 2 : 1 });
      }
    });

    it(`keyv sets, gets, deletes and iterates keys, ${round}`, async () => {
      assert.equal(await keyv.get('kept'), round.startsWith('after') ? 'x' : undefined);
      await useKeyv(keyv);
    });

    it(`cache-manager caches, expires and deletes values, ${round}`, async () => {
      let computed = 0;
      const compute = async () => ({ made: ++computed });
      assert.deepEqual(await cache.wrap(`report ${round}`, compute, 60_000), { made: 1 });
      assert.deepEqual(await cache.wrap(`report ${round}`, compute, 60_000), { made: 1 });
      assert.equal(computed, 1, 'the second call is served from the cache');
      await cache.set('short', 'x', 50);
      await until(async () => (await cache.get('short')) === undefined, 'the value expires');
      await cache.set('one', 1);
      await cache.del('one');
      assert.equal(await cache.get('one'), undefined);
    });

    it(`the Next.js cache handler stores pages and invalidates them by tag, ${round}`, async () => {
      const pages = createRedisHandler({ client: plain as never, keyPrefix: 'nextjs:' });
      const context = { implicitTags: [] };
      const seen = async (paths: readonly string[]): Promise<(string | undefined)[]> =>
        Promise.all(paths.map(async (path) => (await pages.get(path, context))?.tags.join()));
      const shop = ['/shop/1', '/shop/2', '/shop/3'];
      assert.deepEqual(await seen(['/blog']), [round.startsWith('after') ? 'blog' : undefined]);
      for (const path of [...shop, '/blog']) {
        const value = { kind: 'APP_PAGE', html: `<p>${path}</p>`, rscData: Buffer.from([0, 255]) };
        const lifespan = { expireAt: Math.floor(Date.now() / 1000) + 3600 };
        const entry = { value, lifespan, lastModified: Date.now(), tags: [path.split('/')[1]] };
        await pages.set(path, entry as never);
      }
      assert.deepEqual(await seen([...shop, '/blog']), ['shop', 'shop', 'shop', 'blog']);
      await pages.revalidateTag('shop');
      assert.deepEqual(await seen([...shop, '/blog']), [undefined, undefined, undefined, 'blog']);
    });

    it(`unstorage sets, lists and removes items, ${round}`, async () => {
      for (const storage of Object.values(storages)) {
        const keys = Array.from({ length: 30 }, (_, i) => `posts:${i}`);
        await Promise.all(keys.map((key, i) => storage.setItem(key, { i, round })));
        assert.deepEqual(await storage.getItem('posts:7'), { i: 7, round });
        assert.deepEqual((await storage.getKeys('posts')).toSorted(), keys.toSorted());
        const items = await storage.getItems(['posts:1', 'posts:2']);
        assert.deepEqual(
          items.map(({ value }) => value),
          [
            { i: 1, round },
            { i: 2, round },
          ],
        );
        await storage.setItemRaw('raw', Buffer.from([0, 255, 13, 10]));
        assert.deepEqual(
          Buffer.from((await storage.getItemRaw('raw')) as Uint8Array),
          Buffer.from([0, 255, 13, 10]),
        );
        await storage.removeItem('posts:1');
        assert.equal(await storage.hasItem('posts:1'), false);
        assert.equal(await storage.hasItem('raw'), true);
      }
    });

    if (round.startsWith('while')) {
      it('keyv works with a cluster client', async () => {
        const rootNodes = [1, 2].map((index) => ({ url: `redis://${host}:${cluster.respPort(index)}` }));
        const store = new KeyvRedis(createCluster({ rootNodes }) as never);
        const users = new Keyv({ store, namespace: 'users' });
        await useKeyv(users);
        await users.clear();
        assert.equal(await users.get('kept'), undefined);
        await users.disconnect();
      });

      it('setup: the node that the libraries are connected to is killed', async () => {
        await cluster.kill(0);
        balancer.retarget(cluster.respPort(1));
      });
    }
  }

  it('each library clears only its own keys', async () => {
    const { store } = shop;
    const before = await store.length();
    for (let i = 0; i < 3; i++) await shop.visit('count');
    const sessions = before + 3;
    assert.equal(await store.length(), sessions);
    assert.equal((await store.all()).length, sessions);
    await keyv.clear();
    assert.equal(await keyv.get('kept'), undefined);
    await cache.clear();
    assert.equal(await cache.get('report after the death of one'), undefined);
    await storages.url!.clear();
    assert.deepEqual(await storages.url!.getKeys(), []);
    assert.equal(await storages.cluster!.hasItem('raw'), true);
    assert.equal(await store.length(), sessions);
    await store.clear();
    assert.equal(await store.length(), 0);
  });

  it('keyv and cache-manager set many keys in one transaction', async () => {
    await keyv.setMany([
      { key: 'a', value: 1 },
      { key: 'b', value: 2 },
    ]);
    await cache.mset([
      { key: 'a', value: 1 },
      { key: 'b', value: 2 },
    ]);
    assert.deepEqual(await cache.mget(['a', 'b', 'c']), [1, 2, undefined]);
    await cache.mdel(['a', 'b']);
    assert.deepEqual(await cache.mget(['a', 'b']), [undefined, undefined]);
    assert.deepEqual(await keyv.hasMany(['a', 'b', 'c']), [true, true, false]);
  });
});
