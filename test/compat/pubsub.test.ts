/**
 * Publish/subscribe on a cluster of real processes, with cluster clients and with libraries that are unmodified and
 * configured as their documentation shows. They are used before and after `kill -9` of a node that they are connected
 * to.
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

/** A Socket.IO server with one connected client. */
class Chat {
  readonly server: Server;
  readonly client: Socket;
  readonly received: unknown[] = [];

  private constructor(server: Server, port: number) {
    this.server = server;
    server.on('connection', (socket) => void socket.join('room'));
    server.on('sum', (a: number, reply: (sum: number) => void) => reply(a + 1));
    this.client = io(`http://${host}:${port}`, { transports: ['websocket'] });
    this.client.on('said', (message) => this.received.push(message));
  }

  static async open(adapter: Adapter): Promise<Chat> {
    const http = createServer().listen(0, host);
    await once(http, 'listening');
    const chat = new Chat(
      new Server(http, { adapter: adapter as never }),
      (http.address() as AddressInfo).port,
    );
    await new Promise<void>((resolve) => chat.client.once('connect', resolve));
    return chat;
  }

  async close(): Promise<void> {
    this.client.close();
    await this.server.close();
  }
}

/** Broadcasts from each server, and asserts that the clients of all servers receive the message once. */
async function checkBroadcast(chats: readonly Chat[], round: string): Promise<void> {
  for (const [at, { server }] of chats.entries()) {
    const message = `${round} ${at}`;
    server.to('room').emit('said', message);
    await until(
      () => chats.every(({ received }) => received.includes(message)),
      `all clients receive "${message}"`,
    );
  }
  for (const { received } of chats)
    assert.equal(new Set(received).size, received.length, 'no message arrives twice');
}

let tries = 0;

/** Waits until the adapters are connected and subscribed to all their channels. Until then, messages are lost. */
async function untilSubscribed(chats: readonly Chat[]): Promise<void> {
  const isReceived = async (): Promise<boolean> => {
    const message = chats.map((_, at) => `try ${tries} of ${at}`);
    tries++;
    for (const [at, { server }] of chats.entries()) server.to('room').emit('said', message[at]);
    await delay(100);
    return chats.every(({ received }) => message.every((sent) => received.includes(sent)));
  };
  await until(isReceived, 'all adapters are subscribed', 30_000);
  const isSeen = async (): Promise<boolean> => {
    const seen = await Promise.all(chats.map(({ server }) => server.fetchSockets().catch(() => [])));
    return seen.every(({ length }) => length === chats.length);
  };
  await until(isSeen, 'every server sees the sockets of all servers', 30_000);
}

/** Sends one command to each of some nodes. */
function askEach(ports: readonly number[], ...[name, ...args]: [string, ...string[]]): Promise<unknown[]> {
  return Promise.all(
    ports.map((port) => {
      const client = new Redis({ host, port });
      return client.call(name, ...args).finally(() => client.disconnect());
    }),
  );
}

/** Waits until all nodes have reported the same slot map for a second. A shard subscriber misses messages while its slot moves. */
async function untilSlotsAreSettled(ports: readonly number[]): Promise<void> {
  const isSettled = async (): Promise<boolean> => {
    const maps: Set<string> = new Set();
    for (let round = 0; round < 10 && maps.size <= 1; round++) {
      for (const map of await askEach(ports, 'CLUSTER', 'SLOTS')) {
        const ranges = map as [from: number, to: number, master: [host: string, port: number]][];
        const starts = ranges.filter(([, , [, port]], at) => port !== ranges[at - 1]?.[2][1]);
        maps.add(starts.map(([from, , [, port]]) => `${from} ${port}`).join());
      }
      await delay(100);
    }
    return maps.size === 1;
  };
  await until(isSettled, 'the slot map is settled', 30_000);
}

/** Five nodes have several groups, so a node is not a replica of every slot. */
const nodeCount = 5;

describe('libraries for publish and subscribe', () => {
  let cluster: TestCluster;
  let balancer: Link;
  let ports: number[];
  let nodes: { host: string; port: number }[];
  const closers: (() => unknown)[] = [];
  const ignoringErrors = <T extends { on(event: 'error', listener: () => void): unknown }>(client: T): T => {
    // Without an error listener, a lost connection ends the process.
    client.on('error', () => {});
    return client;
  };

  before(async () => {
    cluster = await TestCluster.start({
      nodes: nodeCount,
      flags: ['--partitions', '64'],
      hasLongTimeouts: true,
    });
    balancer = await Link.open(cluster.respPort(0));
    ports = Array.from({ length: nodeCount }, (_, index) => cluster.respPort(index));
    nodes = ports.slice(0, 3).map((port) => ({ host, port }));
    await untilSlotsAreSettled(ports);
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
  const received: string[] = [];

  it('ioredis keeps one subscription when it finds another master for a shard channel', async (t) => {
    // At first the client takes the next node for the master of each slot, as it might with an outdated map.
    let shift = 1;
    const natMap = (address: string) => ({
      host,
      port: ports[(ports.indexOf(Number(address.split(':')[1])) + shift) % nodeCount]!,
    });
    const client = ignoringErrors(new Cluster(nodes, { shardedSubscribers: true, natMap }));
    t.after(() => client.disconnect());
    await once(client, 'ready');
    await client.ssubscribe('moving');
    shift = 0;
    client.refreshSlotsCache();
    const slot = Number(await client.cluster('KEYSLOT', 'moving'));
    const ranges = await client.cluster('SLOTS');
    const master = ranges.find(([, to]) => slot <= to)![2]![1];
    await until(
      async () => {
        const lists = await askEach(ports, 'CLIENT', 'LIST');
        return ports.filter((_, at) => String(lists[at]).includes(' ssub=1 ')).join() === String(master);
      },
      'the client is subscribed only at the master',
      30_000,
    );
    assert.equal(await client.spublish('moving', 'once'), 1);
  });

  it('connect and subscribe', async () => {
    const url = `redis://${host}:${balancer.port}`;
    const redis = [createClient({ url }), createClient({ url })].map(ignoringErrors);
    await Promise.all(redis.map((client) => client.connect()));
    const ioredis = [new Redis(nodes[1]!), new Redis(nodes[2]!)].map(ignoringErrors);
    chats.push(
      await Chat.open(createAdapter(redis[0], redis[1])),
      await Chat.open(createAdapter(ioredis[0], ioredis[1])),
    );
    const options = { shardedSubscribers: true };
    const clusters = Array.from({ length: 4 }, () => ignoringErrors(new Cluster(nodes, options)));
    nodeRedis = [clusterOf(nodes), clusterOf(nodes)].map(ignoringErrors);
    for (const client of nodeRedis) await client.connect();
    for (let at = 0; at < 8; at++) {
      await nodeRedis[0]!.sSubscribe(`shard ${at}`, (text, channel) => received.push(`${channel}: ${text}`));
    }
    await nodeRedis[0]!.subscribe('all', (text, channel) => received.push(`${channel}: ${text}`));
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
      // Socket.IO does not wait for its unsubscriptions. These calls do, so that none fails after the tests.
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
    await untilSubscribed(chats);
    await untilSubscribed(sharded);
  });

  for (const round of ['first', 'after the death of a node']) {
    it(`Socket.IO broadcasts to the clients of all servers, ${round}`, async () => {
      await checkBroadcast(chats, round);
      const seen = await Promise.all(chats.map(({ server }) => server.fetchSockets()));
      assert.deepEqual(
        seen.map((sockets) => sockets.length),
        [2, 2],
      );
      assert.deepEqual(await chats[0]!.server.serverSideEmitWithAck('sum', 1), [2]);
    });

    it(`Socket.IO broadcasts over shard channels with cluster clients, ${round}`, async () => {
      await checkBroadcast(sharded, round);
      const seen = await Promise.all(sharded.map(({ server }) => server.fetchSockets()));
      assert.deepEqual(
        seen.map((sockets) => sockets.length),
        [2, 2],
      );
    });

    it(`a GraphQL subscription receives a published event, ${round}`, async () => {
      await graphql[1]!.publish('NEWS', { news: round });
      await until(() => news.includes(round), 'the event arrives');
    });

    it(`node-redis receives messages on channels of all shards, ${round}`, async () => {
      const channels = ['all', ...Array.from({ length: 8 }, (_, at) => `shard ${at}`)];
      for (const channel of channels) {
        // Calls in flight fail when a node dies, and messages are lost until the client has subscribed again.
        const isReceived = async (): Promise<boolean> => {
          const [, publisher] = nodeRedis;
          const sent =
            channel === 'all' ? publisher!.publish(channel, round) : publisher!.sPublish(channel, round);
          await sent.catch(() => {});
          await delay(20);
          return received.includes(`${channel}: ${round}`);
        };
        await until(isReceived, `a message arrives on "${channel}"`, 30_000);
      }
    });

    if (round !== 'first') continue;
    it('subscribe again after a node that they are connected to is killed', async () => {
      const left = [1, 2].map((index) => cluster.node(index).httpPort);
      const { id } = cluster.node(0);
      await cluster.kill(0);
      balancer.retarget(cluster.respPort(1));
      await untilUnreachable(left, id);
      await untilSlotsAreSettled(ports.slice(1));
      await untilSubscribed(chats);
      await untilSubscribed(sharded);
      await until(async () => {
        await graphql[1]!.publish('NEWS', { news: 'again' });
        await delay(50);
        return news.includes('again');
      }, 'GraphQL is subscribed again');
    });
  }
});
