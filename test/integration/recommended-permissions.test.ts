/** The users of docs/operating/users.md, created with the commands as they are written there, and used by real client libraries. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import { Cluster, Redis } from 'ioredis';
import { createClient, createCluster, createSentinel } from 'redis';
import { TestCluster } from '../support/cluster.ts';
import { RedisClient, show } from '../support/redis-client.ts';

const page = readFileSync(new URL('../../docs/operating/users.md', import.meta.url), 'utf8');
/** The first example, the rules for client libraries, and the user for Sentinel mode. */
const [example, forLibraries, forSentinel] = [...page.matchAll(/^(?:> )?(ACL SETUSER .*)$/gm)].map(
  ([, line]) => line!.split(' '),
);
const fromNothing = 'ACL SETUSER shop on >s3cret ~shop:* +get +set'.split(' ');
const shop = { username: 'shop', password: 's3cret' };
const finder = { username: 'finder', password: 'f1nd' };

describe('the permissions that docs/operating/users.md recommends', () => {
  let cluster: TestCluster;
  let admin: RedisClient;

  before(async () => {
    cluster = await TestCluster.start({
      flags: ['--engine', 'memory', '--password', 'root'],
      hasLongTimeouts: true,
    });
    admin = new RedisClient(cluster.port);
    await admin.ask(['AUTH', 'root']);
    assert.equal(show(await admin.ask(forSentinel!)), '+OK');
  });
  after(async () => {
    admin?.end();
    await cluster?.close();
  });

  async function isAllowed(user: string, words: string): Promise<boolean> {
    const reply = show(await admin.ask(['ACL', 'DRYRUN', user, ...words.split(' ')]));
    assert.match(reply, /^\+OK$|has no permissions/);
    return reply === '+OK';
  }

  async function useIoredis(): Promise<void> {
    const node = { host: '127.0.0.1', port: cluster.port };
    const asFinder = { sentinelUsername: finder.username, sentinelPassword: finder.password };
    for (const connect of [
      () => new Redis({ ...node, ...shop }),
      () => new Cluster([node], { redisOptions: shop, clusterRetryStrategy: null }),
      () =>
        new Redis({
          sentinels: [node],
          name: 'dure',
          failoverDetector: true,
          sentinelRetryStrategy: () => null,
          ...shop,
          ...asFinder,
        }),
    ]) {
      const client = connect();
      try {
        assert.equal(await client.set('shop:1', 'x'), 'OK');
      } finally {
        client.disconnect();
      }
    }
  }

  async function useNodeRedis(): Promise<void> {
    const socket = { host: '127.0.0.1', port: cluster.port };
    for (const create of [
      () => createClient({ socket, ...shop }),
      () => createCluster({ rootNodes: [{ socket }], defaults: shop }),
      () =>
        createSentinel({
          name: 'dure',
          sentinelRootNodes: [socket],
          nodeClientOptions: shop,
          sentinelClientOptions: finder,
        }),
    ]) {
      const client = create();
      await client.connect();
      try {
        assert.equal(await client.set('shop:1', 'x'), 'OK');
      } finally {
        await client.destroy();
      }
    }
  }

  for (const [name, user] of Object.entries({
    'the first example': example!,
    'a user with two commands': fromNothing,
  })) {
    it(`are enough for clients, and grant nothing dangerous: ${name}`, async () => {
      for (const args of [['ACL', 'SETUSER', 'shop', 'reset'], user, forLibraries!])
        assert.equal(show(await admin.ask(args)), '+OK');
      for (const words of ['CLIENT KILL ID 1', 'CLIENT LIST', 'CLIENT UNBLOCK 1', 'FLUSHALL', 'GET other'])
        for (const username of ['shop', 'finder'])
          assert.equal(await isAllowed(username, words), false, `${username}: ${words}`);
      // Lettuce and StackExchange.Redis find the nodes by CLUSTER NODES, and redis-py asks for COMMAND.
      for (const words of ['CLUSTER NODES', 'CLUSTER SHARDS', 'COMMAND', 'READONLY'])
        assert.equal(await isAllowed('shop', words), true, words);
      assert.equal(await isAllowed('finder', 'SUBSCRIBE +switch-master'), true);
      assert.equal(await isAllowed('finder', 'SUBSCRIBE shop.orders'), false);
      await useIoredis();
      await useNodeRedis();
      assert.equal(show(await admin.ask(['ACL', 'LOG'])), '[]', 'no library was refused anything');
    });
  }
});
