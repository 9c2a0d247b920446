/**
 * Client-side caching: node-redis with its built-in cache at three nodes, one of which is killed, and the replies and
 * invalidations of CLIENT TRACKING compared with those of `redis-server`.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { createClient, createCluster } from 'redis';
import { Prng } from '../../src/base/prng.ts';
import { TestCluster } from '../support/cluster.ts';
import { RedisServer } from '../support/redis-server.ts';
import { startRelay } from '../support/relay.ts';
import { command, RawClient } from '../support/resp-server.ts';
import { skipWithout } from '../support/tools.ts';
import { delay, until } from '../support/wait.ts';

const host = '127.0.0.1';
const keys = Array.from({ length: 30 }, (_, at) => `key ${at}`);

const cachingClient = (port: number) =>
  createClient({ url: `redis://${host}:${port}`, RESP: 3, clientSideCache: { ttl: 0, maxEntries: 0 } }).on(
    'error',
    () => {},
  );

const plainClient = (port: number) => createClient({ url: `redis://${host}:${port}` }).on('error', () => {});

describe('the cache of node-redis', () => {
  let cluster: TestCluster;
  const closers: (() => unknown)[] = [];
  let caches: ReturnType<typeof cachingClient>[];
  let writers: ReturnType<typeof plainClient>[];

  before(async () => {
    cluster = await TestCluster.start({ flags: ['--partitions', '64'], hasLongTimeouts: true });
    caches = [0, 1, 2, 0, 1, 2].map((at) => cachingClient(cluster.respPort(at)));
    writers = [0, 1, 2].map((at) => plainClient(cluster.respPort(at)));
    for (const client of [...caches, ...writers]) {
      await client.connect();
      closers.push(() => client.destroy());
    }
  });
  after(async () => {
    for (const close of closers) close();
    await cluster.close();
  });

  /** Waits until the clients of the live nodes all read the stored values. */
  async function untilFresh(liveNodes: readonly number[]): Promise<void> {
    const isFresh = async (): Promise<boolean> => {
      const values = await writers[liveNodes[0]!]!.mGet(keys);
      for (const at of liveNodes.flatMap((each) => [each, each + 3])) {
        const cached = await Promise.all(keys.map((key) => caches[at]!.get(key)));
        if (cached.some((value, index) => value !== values[index])) return false;
      }
      return true;
    };
    await until(isFresh, 'all caches match the store');
  }

  it('serves reads from memory until the key is written through another node', async () => {
    const [reader] = caches;
    await writers[1]!.set('a', '1');
    await until(async () => (await reader!.get('a')) === '1', 'it reads the first value');
    const before = Number((await writers[0]!.info('commandstats')).match(/cmdstat_get:calls=(\d+)/)?.[1]);
    for (let at = 0; at < 100; at++) assert.equal(await reader!.get('a'), '1');
    const after = Number((await writers[0]!.info('commandstats')).match(/cmdstat_get:calls=(\d+)/)?.[1]);
    assert.ok(after - before < 5, `${after - before} of 100 reads were sent`);
    await writers[2]!.set('a', '2');
    await until(async () => (await reader!.get('a')) === '2', 'it reads the second value');
    const { tracking_clients: clients } = Object.fromEntries(
      (await writers[0]!.info('clients')).split('\r\n').map((line) => line.split(':')),
    );
    assert.equal(clients, '2');
  });

  it('converges to the store although a node is killed during the writes', async () => {
    const random = new Prng(7);
    const isOver = { value: false };
    const liveNodes = [0, 1, 2];
    const reading = caches.map(async (cache, at) => {
      while (!isOver.value) {
        if (liveNodes.includes(at % 3)) await cache.get(random.pick(keys)).catch(() => {});
        else await delay(5);
        if (random.below(10) === 0) await delay(2);
      }
    });
    for (let at = 0; at < 500; at++) {
      if (at === 250) {
        liveNodes.splice(2, 1);
        await cluster.kill(2);
      }
      const writer = writers[random.pick(liveNodes)]!;
      const key = random.pick(keys);
      const write = random.below(8) === 0 ? writer.del(key) : writer.set(key, String(at));
      await write.catch(() => {});
    }
    isOver.value = true;
    for (const at of [2, 5]) caches[at]!.destroy();
    await Promise.all(reading);
    await untilFresh(liveNodes);
    await cluster.restart(2);
    await writers[0]!.flushAll();
    await untilFresh(liveNodes);
  });

  it('is invalidated in a cluster client too', async () => {
    const reader = createCluster({
      rootNodes: [{ url: `redis://${host}:${cluster.respPort(0)}` }],
      RESP: 3,
      clientSideCache: { ttl: 0, maxEntries: 0 },
    }).on('error', () => {});
    await reader.connect();
    closers.push(() => reader.destroy());
    for (let round = 0; round < 5; round++) {
      for (const key of keys) await writers[round % 2]!.set(key, `${round}`);
      const isRead = async (): Promise<boolean> => {
        const values = await Promise.all(keys.map((key) => reader.get(key)));
        return values.every((value) => value === `${round}`);
      };
      await until(isRead, `the client reads the values of round ${round}`);
    }
  });

  for (const [cause, invalidateAll] of [
    ['a flush', () => writers[0]!.flushAll()],
    ['the death of a node', () => cluster.kill(2)],
  ] as const) {
    it(`drops the reply of a read that crossed the full invalidation for ${cause}`, async () => {
      const { port, requests, replies, close } = await startRelay(cluster.respPort(0));
      const reader = await cachingClient(port).connect();
      closers.push(() => reader.destroy(), close);
      const cache = reader.clientSideCache!;

      requests.hold();
      const read = reader.get('crossed');
      await until(() => requests.held!.includes('crossed'), 'the read is sent');
      await invalidateAll();
      await until(() => cache.size() === 0, 'the client has cleared its cache');
      await writers[0]!.set('crossed', 'old');
      // Later full invalidations for the same cause would hide a missed one.
      await delay(1500);

      // The reply and the invalidation of its key reach the client in one socket read.
      replies.hold();
      requests.release();
      await until(() => replies.held!.includes('old'), 'the read is answered');
      await writers[1]!.set('crossed', 'new');
      await until(() => /old.*crossed/s.test(replies.held!), 'the key is invalidated');
      replies.release();

      assert.equal(await read, 'old');
      await until(async () => (await reader.get('crossed')) === 'new', 'it reads the new value');
    });
  }
});

/** One connection tracks (`t`), another writes (`w`), a third listens (`l`). */
const cases: Readonly<Record<string, readonly string[]>> = {
  'for keys that were read': [
    't HELLO 3',
    't CLIENT TRACKING ON',
    't GET a',
    'w SET a 1',
    'w SET a 2',
    't MGET a b',
    't TTL c',
    'w MSET a 3 b 3 c 3',
    't GET a',
    'w DEL a',
    't EXISTS d',
    'w SET d 1 PX 30',
    't GET e',
    't SET e 1',
    't GET f',
    'w FLUSHDB',
    't GET g',
    't CLIENT TRACKING OFF',
    'w SET g 1',
  ],
  'for keys that were read in a transaction or script': [
    't HELLO 3',
    't CLIENT TRACKING ON',
    't MULTI',
    't GET a',
    't SET b 1',
    't EXEC',
    'w SET a 1',
    'w SET b 2',
    't EVAL return(redis.call("GET",KEYS[1])) 1 c',
    'w SET c 1',
  ],
  'in broadcast mode': [
    't HELLO 3',
    't CLIENT TRACKING ON BCAST PREFIX user: PREFIX item:',
    'w SET user:1 1',
    'w SET other 1',
    'w INCR item:1',
    'w DEL user:1',
    'w DEL user:1',
    't CLIENT TRACKINGINFO',
    't CLIENT TRACKING ON BCAST PREFIX user:1',
    't CLIENT TRACKING ON',
  ],
  'with OPTIN and OPTOUT': [
    't HELLO 3',
    't CLIENT TRACKING ON OPTIN',
    't GET a',
    't CLIENT CACHING YES',
    't GET b',
    't GET c',
    'w MSET a 1 c 1',
    'w SET b 1',
    't CLIENT CACHING YES',
    't CLIENT TRACKINGINFO',
    't CLIENT TRACKING OFF',
    't CLIENT TRACKING ON OPTOUT',
    't CLIENT CACHING NO',
    't GET a',
    't GET b',
    'w SET a 2',
    'w SET b 2',
    't CLIENT CACHING YES',
  ],
  'with NOLOOP': [
    't HELLO 3',
    't CLIENT TRACKING ON BCAST NOLOOP',
    't SET a 1',
    'w SET a 2',
    't INCR a',
    't DEL a',
    'w SET a 3',
    't CLIENT TRACKINGINFO',
  ],
  'with REDIRECT': [
    't CLIENT TRACKING ON REDIRECT 999999',
    'l SUBSCRIBE __redis__:invalidate',
    't CLIENT TRACKING ON REDIRECT {l}',
    't GET a',
    'w SET a 1',
    't GET a',
    'w FLUSHALL',
    't GET a',
    'l QUIT',
    'w SET a 2',
    't CLIENT TRACKINGINFO',
    't HELLO 3',
    't GET a',
    'w SET a 3',
  ],
};

describe('CLIENT TRACKING', { skip: skipWithout('redis-server') }, () => {
  let server: RedisServer;
  let cluster: TestCluster;
  const ports: number[] = [];

  before(async () => {
    server = await RedisServer.start();
    ports.push(server.port);
    cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
    ports.push(cluster.respPort(0));
  });
  after(async () => {
    await cluster?.close();
    await server?.end();
  });

  /** Runs the lines against a server, and returns what each connection received after each line. */
  async function transcriptOf(port: number, lines: readonly string[]): Promise<readonly string[]> {
    const clients = new Map<string, RawClient>();
    const ids = new Map<string, string>();
    for (const name of ['t', 'w', 'l']) {
      const client = await RawClient.connect(port);
      clients.set(name, client);
      client.send(command('CLIENT', 'ID'));
      await client.until(() => client.received.endsWith('\r\n'), 'the reply to CLIENT ID');
      ids.set(name, client.received.slice(1, -2));
      client.received = '';
    }
    const transcript: string[] = [];
    let markCount = 0;
    let isQueuing = false;
    clients.get('w')!.send(command('FLUSHALL'));
    await clients.get('w')!.expect('+OK\r\n');
    for (const line of lines) {
      const [name, ...words] = line.replace('{l}', ids.get('l')!).split(' ');
      const sender = clients.get(name!)!;
      sender.send(command(...words));
      await sender.until(() => sender.received !== '' || sender.closed, `the reply to ${line}`);
      if (line.includes(' PX ')) await delay(300);
      if (words[0] === 'MULTI') isQueuing = true;
      if (words[0] === 'EXEC') isQueuing = false;
      const mark = `mark${markCount++}`;
      for (const client of clients.values()) {
        // A PING arrives after all earlier output. A connection inside MULTI would only queue it.
        if (client.closed || (isQueuing && client === sender)) continue;
        client.send(command('PING', mark));
        await client.until(() => client.received.endsWith(`${mark}\r\n`) || client.closed, mark);
        client.received = client.received.replace(/(\*2\r\n\$4\r\npong\r\n)?\$\d+\r\nmark\d+\r\n$/, '');
      }
      for (const [each, client] of clients) {
        let text = client.received.replaceAll('\r\n', ' ');
        client.received = '';
        if (words[0] === 'HELLO' && each === name) text = 'a greeting';
        // Dure may invalidate the last keys that were read just before it invalidates everything.
        if (words[0]!.startsWith('FLUSH') && each !== name) {
          text = text.slice(Math.max(0, text.lastIndexOf('>2 '), text.lastIndexOf('*3 ')));
        }
        if (/INFO|broken/.test(line + text)) text = text.replace(`:${ids.get('l')} `, ':{l} ');
        if (text !== '') transcript.push(`${line} | ${each}: ${text}`);
      }
    }
    for (const client of clients.values()) client.socket.destroy();
    return transcript;
  }

  for (const [name, lines] of Object.entries(cases)) {
    it(`sends the same replies and invalidations as redis-server, ${name}`, async () => {
      const [theirs, ours] = await Promise.all(ports.map((port) => transcriptOf(port, lines)));
      assert.deepEqual(ours, theirs);
      assert.ok(
        theirs!.some((line) => line.includes('invalidate')),
        'the transcript contains an invalidation',
      );
    });
  }
});
