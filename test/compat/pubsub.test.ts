/**
 * Publish and subscribe over real processes: libraries that live by it, unmodified and set up as their own documentation
 * shows, and clients of a cluster; used, then used again after `kill -9` of a node that they are connected to.
 */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { createAdapter, createShardedAdapter } from '@socket.io/redis-adapter';
import { buildSchema, parse, subscribe } from 'graphql';
import { RedisPubSub } from 'graphql-redis-subscriptions';
import { Cluster, Redis } from 'ioredis';
import { createClient, createCluster } from 'redis';
import { Server } from 'socket.io';
import { io, type Socket } from 'socket.io-client';
import { TestCluster } from '../support/cluster.ts';
import { Link } from '../support/link.ts';
import { untilUnreachable } from '../support/reachability.ts';
import { delay, until } from '../support/wait.ts';

const host = '127.0.0.1';
type Adapter = ReturnType<typeof createAdapter> | ReturnType<typeof createShardedAdapter>;

const clusterOf = (nodes: readonly { port: number }[]) =>
  createCluster({ rootNodes: nodes.map(({ port }) => ({ url: `redis://${host}:${port}` })) });

/** One process of a chat, and a visitor of it. */
class Chat {
  readonly server: Server;
  readonly visitor: Socket;
  readonly heard: unknown[] = [];

  private constructor(server: Server, port: number) {
    this.server = server;
    server.on('connection', (socket) => void socket.join('room'));
    server.on('sum', (a: number, reply: (sum: number) => void) => reply(a + 1));
    this.visitor = io(`http://${host}:${port}`, { transports: ['websocket'] });
    this.visitor.on('said', (words) => this.heard.push(words));
  }

  static async open(adapter: Adapter): Promise<Chat> {
    const http = createServer().listen(0, host);
    await once(http, 'listening');
    const chat = new Chat(
      new Server(http, { adapter: adapter as never }),
      (http.address() as AddressInfo).port,
    );
    await new Promise<void>((resolve) => chat.visitor.once('connect', resolve));
    return chat;
  }

  async close(): Promise<void> {
    this.visitor.close();
    await this.server.close();
  }
}

/** What one says is heard by the visitors of all, once. */
async function talk(chats: readonly Chat[], round: string): Promise<void> {
  for (const [at, { server }] of chats.entries()) {
    const words = `${round} ${at}`;
    server.to('room').emit('said', words);
    await until(() => chats.every(({ heard }) => heard.includes(words)), `all hear "${words}"`);
  }
  for (const { heard } of chats) assert.equal(new Set(heard).size, heard.length, 'nothing comes twice');
}

let tries = 0;

/** Waits until the clients are connected and subscribed, to each of their channels: until then messages are lost. */
async function untilTalking(chats: readonly Chat[]): Promise<void> {
  const isHeard = async (): Promise<boolean> => {
    const words = chats.map((_, at) => `try ${tries} of ${at}`);
    tries++;
    for (const [at, { server }] of chats.entries()) server.to('room').emit('said', words[at]);
    await delay(100);
    return chats.every(({ heard }) => words.every((said) => heard.includes(said)));
  };
  await until(isHeard, 'all are subscribed', 30_000);
  const isSeen = async (): Promise<boolean> => {
    const seen = await Promise.all(chats.map(({ server }) => server.fetchSockets().catch(() => [])));
    return seen.every(({ length }) => length === chats.length);
  };
  await until(isSeen, 'all answer each other', 30_000);
}

describe('libraries for publish and subscribe', () => {
  let cluster: TestCluster;
  let balancer: Link;
  let nodes: { host: string; port: number }[];
  const closers: (() => unknown)[] = [];
  const silent = <T extends { on(event: 'error', listener: () => void): unknown }>(client: T): T => {
    // Without a listener a connection that is lost ends the process.
    client.on('error', () => {});
    return client;
  };

  before(async () => {
    cluster = await TestCluster.start({ flags: ['--partitions', '64'], hasLongTimeouts: true });
    balancer = await Link.open(cluster.respPort(0));
    nodes = [0, 1, 2].map((index) => ({ host, port: cluster.respPort(index) }));
  });
  after(async () => {
    for (const close of closers) await close();
    await balancer.close();
    await cluster.close();
  });

  const chats: Chat[] = [];
  const sharded: Chat[] = [];
  let graphql: RedisPubSub[];
  const news: unknown[] = [];
  let nodeRedis: ReturnType<typeof clusterOf>[];
  const heard: string[] = [];

  it('are set up', async () => {
    const url = `redis://${host}:${balancer.port}`;
    const redis = [createClient({ url }), createClient({ url })].map(silent);
    await Promise.all(redis.map((client) => client.connect()));
    const ioredis = [new Redis(nodes[1]!), new Redis(nodes[2]!)].map(silent);
    chats.push(
      await Chat.open(createAdapter(redis[0], redis[1])),
      await Chat.open(createAdapter(ioredis[0], ioredis[1])),
    );
    const options = { shardedSubscribers: true };
    const clusters = Array.from({ length: 4 }, () => silent(new Cluster(nodes, options)));
    nodeRedis = [clusterOf(nodes), clusterOf(nodes)].map(silent);
    for (const client of nodeRedis) await client.connect();
    for (let at = 0; at < 8; at++) {
      await nodeRedis[0]!.sSubscribe(`shard ${at}`, (text, channel) => heard.push(`${channel}: ${text}`));
    }
    await nodeRedis[0]!.subscribe('all', (text, channel) => heard.push(`${channel}: ${text}`));
    sharded.push(
      await Chat.open(createShardedAdapter(clusters[0], clusters[1])),
      await Chat.open(createShardedAdapter(clusters[2], clusters[3])),
    );
    const connectionListener = (): void => {};
    graphql = [balancer.port, nodes[2]!.port].map(
      (port) => new RedisPubSub({ connection: { host, port }, connectionListener }),
    );
    closers.push(
      ...[...chats, ...sharded].map((chat) => () => chat.close()),
      // Socket.IO does not wait until it has unsubscribed: these do, or that would fail after the tests.
      ...[...redis, ...nodeRedis].map((client) => () => client.close()),
      ...[...ioredis, ...clusters].map((client) => () => client.quit()),
      ...graphql.map((pubsub) => () => pubsub.close()),
    );
    const schema = buildSchema('type Query { a: Int } type Subscription { news: String }');
    const rootValue = { news: () => graphql[0]!.asyncIterableIterator('NEWS') };
    const stream = await subscribe({ schema, rootValue, document: parse('subscription { news }') });
    assert.ok(Symbol.asyncIterator in stream);
    void (async () => {
      for await (const { data } of stream) news.push(data?.news);
    })();
    await untilTalking(chats);
    await untilTalking(sharded);
  });

  for (const round of ['first', 'after the death of a node']) {
    it(`Socket.IO reaches the visitors of all processes, ${round}`, async () => {
      await talk(chats, round);
      const seen = await Promise.all(chats.map(({ server }) => server.fetchSockets()));
      assert.deepEqual(
        seen.map((sockets) => sockets.length),
        [2, 2],
      );
      assert.deepEqual(await chats[0]!.server.serverSideEmitWithAck('sum', 1), [2]);
    });

    it(`Socket.IO with shard channels does, over clients of a cluster, ${round}`, async () => {
      await talk(sharded, round);
      const seen = await Promise.all(sharded.map(({ server }) => server.fetchSockets()));
      assert.deepEqual(
        seen.map((sockets) => sockets.length),
        [2, 2],
      );
    });

    it(`GraphQL subscriptions go on, ${round}`, async () => {
      await graphql[1]!.publish('NEWS', { news: round });
      await until(() => news.includes(round), 'it arrives');
    });

    it(`node-redis hears channels of all shards, ${round}`, async () => {
      const channels = ['all', ...Array.from({ length: 8 }, (_, at) => `shard ${at}`)];
      for (const channel of channels) {
        // Calls that are under way when a node dies fail, and messages are lost until it has subscribed anew.
        const isHeard = async (): Promise<boolean> => {
          const [, speaker] = nodeRedis;
          const said =
            channel === 'all' ? speaker!.publish(channel, round) : speaker!.sPublish(channel, round);
          await said.catch(() => {});
          await delay(20);
          return heard.includes(`${channel}: ${round}`);
        };
        await until(isHeard, `"${channel}" is heard`, 30_000);
      }
    });

    if (round !== 'first') continue;
    it('loses a node that they are connected to', async () => {
      const left = [1, 2].map((index) => cluster.node(index).httpPort);
      const { id } = cluster.node(0);
      await cluster.kill(0);
      balancer.retarget(cluster.respPort(1));
      await untilUnreachable(left, id);
      await untilTalking(chats);
      await untilTalking(sharded);
      await until(async () => {
        await graphql[1]!.publish('NEWS', { news: 'again' });
        await delay(50);
        return news.includes('again');
      }, 'GraphQL is subscribed again');
    });
  }
});
