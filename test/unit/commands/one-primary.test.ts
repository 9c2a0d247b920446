/** A cluster client that asks each of its primaries gets every key once or an error, and still sends each key to its leader. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { Cluster, Redis } from 'ioredis';
import { createClient, createCluster } from 'redis';
import { Prng } from '../../../src/base/prng.ts';
import { Dispatcher } from '../../../src/commands/dispatcher.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { SERVER_LIMITS_DEFAULT } from '../../../src/server/limits.ts';
import { ProcessContext } from '../../../src/server/process-context.ts';
import { RespServer } from '../../../src/server/resp-server.ts';
import type { PumpedCluster } from '../../support/pumped-cluster.ts';
import { CommandCluster, PumpedClient, shown } from '../../support/pumped-commands.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';
import { leaderOf } from '../../support/pumped-logs.ts';
import { SCRIPTS } from '../../support/scripts.ts';

const host = '127.0.0.1';
/** The Redis port that the first node advertises. */
const firstPort = 6371;
const keys = Array.from({ length: 40 }, (_, at) => `key:${at}`).sort();

function start(nodes: number): PumpedCluster {
  const cluster = new CommandCluster({ nodes, hasRespPorts: true });
  new PumpedClient(cluster, 'n1').askAndWait(...keys.map((key) => `SET ${key} v`));
  cluster.advance(3000, 50);
  return cluster;
}

/** Gives each node a listener on a free port. The cluster's clock follows the real one until the test ends. */
async function listen(t: TestContext, cluster: PumpedCluster) {
  const timer = setInterval(() => cluster.advance(2, 2), 2);
  t.after(() => clearInterval(timer));
  const storage = { engine: 'memory', durable: false, durability: 'always' } as const;
  const listeners = [];
  for (const id of cluster.ids) {
    const context = new ProcessContext({ version: '1.2.3', configFile: '', random: new Prng(7), storage });
    const dispatcher = new Dispatcher(cluster.node(id), context, SCRIPTS);
    const options = { host, port: 0, limits: SERVER_LIMITS_DEFAULT, passwordRequired: false };
    const server: RespServer = new RespServer(options, dispatcher, LOG_SILENT, {
      wake: () => setImmediate(() => server.flush()),
    });
    context.attach(server);
    t.after(() => server.close());
    listeners.push({ id, dispatcher, port: await server.listen() });
  }
  return listeners;
}

describe('ioredis', () => {
  for (const nodes of [3, 5]) {
    it(`gets each key once from its masters of ${nodes} nodes, and all keys from any node`, async (t) => {
      const cluster = start(nodes);
      const listeners = await listen(t, cluster);
      const natMap = (address: string) => {
        const listener = listeners[Number(address.split(':').at(-1)) - firstPort];
        return listener === undefined ? null : { host, port: listener.port };
      };
      const client = new Cluster([{ host, port: listeners[1]!.port }], {
        natMap,
        slotsRefreshTimeout: 60_000,
      });
      const plain = listeners.map(({ port }) => new Redis({ host, port }));
      try {
        await client.ping();
        const masters = client.nodes('master');
        const scanned = await Promise.all(masters.map((node) => node.scanStream().toArray()));
        assert.deepEqual(scanned.flat(2).sort(), keys);
        assert.deepEqual(await Promise.all(masters.map((node) => node.dbsize())), [keys.length]);
        assert.equal(client.nodes().length, nodes);
        for (const each of [client, ...plain]) assert.deepEqual((await each.keys('*')).sort(), keys);
        for (const key of keys) await client.strlen(key);
        for (const { id, dispatcher } of listeners) {
          const calls = dispatcher.statistics.calls[dispatcher.context.table.findFull('strlen')!.index];
          assert.equal(calls, keys.filter((key) => leaderOf(cluster, key) === id).length, id);
        }
      } finally {
        for (const each of [client, ...plain]) each.disconnect();
      }
    });
  }
});

describe('node-redis', () => {
  it('gets an error instead of a multiple of DBSIZE, and the count through a plain client beside it', async (t) => {
    const listeners = await listen(t, start(3));
    const nodeAddressMap = (address: string) => ({
      host,
      port: listeners[Number(address.split(':').at(-1)) - firstPort]!.port,
    });
    const socket = { host, port: listeners[1]!.port };
    const client = await createCluster({ rootNodes: [{ socket }], nodeAddressMap }).connect();
    const plain = await createClient({ socket }).connect();
    try {
      assert.equal(await plain.dbSize(), keys.length);
      await assert.rejects(client.dbSize(), /DBSIZE was refused.*Use a plain client/);
      assert.equal(await plain.dbSize(), keys.length);
      assert.deepEqual((await client.keys('*')).sort(), keys);
    } finally {
      client.destroy();
      plain.destroy();
    }
  });
});

describe('an application that sees several primaries', () => {
  const refused = /^-ERR \w+ was refused/;
  const count = new RegExp(`^:${keys.length}\\|$`);

  function connect(cluster: PumpedCluster, library: string): PumpedClient[] {
    const clients = cluster.ids.map((id) => new PumpedClient(cluster, id));
    for (const client of clients) client.ask(`CLIENT SETINFO lib-name ${library}`);
    return clients;
  }

  for (const library of ['go-redis(,go1.25.1)', 'jedis', 'Lettuce', 'GlideJS'])
    for (const command of ['DBSIZE', 'KEYS *']) {
      it(`gets an error if ${library} sends ${command} to two nodes at once, just after it has fetched the map`, () => {
        const cluster = start(5);
        const [first, ...others] = connect(cluster, library);
        first!.send('CLUSTER SLOTS');
        const answers = others.slice(0, 2).map((client) => client.send(command));
        advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
        assert.ok(answers.some((answer) => refused.test(shown(answer))));
      });
    }

  it('counts at one node until that connection closes', () => {
    const cluster = start(5);
    const [first, second, third] = connect(cluster, 'jedis');
    third!.ask('CLUSTER SLOTS');
    assert.match(first!.askAndWait('DBSIZE'), count);
    assert.match(second!.askAndWait('DBSIZE'), /also counts or lists keys at node "n1"/);
    assert.match(first!.askAndWait('DBSIZE'), count);
    assert.doesNotMatch(second!.askAndWait('SCAN 0'), refused);
    first!.client.session.end();
    assert.match(second!.askAndWait('DBSIZE'), count);
  });

  it('does not count at the node of a connection that closed before its DBSIZE began', () => {
    const cluster = start(5);
    const [first, second, third] = connect(cluster, 'jedis');
    third!.ask('CLUSTER SLOTS');
    first!.send('DEL absent');
    const last = first!.send('DBSIZE');
    first!.client.session.end();
    advanceUntil(cluster, () => !last.pending);
    assert.match(second!.askAndWait('DBSIZE'), count);
  });

  it('counts at every node if it has no cluster client, or sees one primary', () => {
    for (const client of connect(start(5), 'jedis')) assert.match(client.askAndWait('DBSIZE'), count);
    for (const client of connect(start(3), 'jedis'))
      assert.match(client.askAndWait('CLUSTER SLOTS', 'DBSIZE'), count);
  });
});

describe('a cluster with one leader', () => {
  function clientOf(cluster: PumpedCluster, library: string): PumpedClient {
    const client = new PumpedClient(cluster, 'n2');
    client.ask(`CLIENT SETINFO lib-name ${library}`);
    return client;
  }

  for (const [library, masterCount] of [
    ['go-redis(,go1.25.1)', 1],
    ['jedis', 1],
    ['node-redis', 3],
  ] as const) {
    it(`shows ${library} ${masterCount} of its nodes as masters`, () => {
      const ranges = clientOf(start(3), library).send('CLUSTER SLOTS').reply as unknown as number[][][];
      assert.equal(new Set(ranges.map((range) => range[2]![1])).size, masterCount);
      assert.equal(ranges[0]!.slice(2).length, 3);
    });
  }

  it('shows Lettuce the followers as replicas of the leader', () => {
    const cluster = start(3);
    const leader = cluster.node(leaderOf(cluster, keys[0]!)!).idHex;
    const text = clientOf(cluster, 'Lettuce').ask('CLUSTER NODES');
    const roles = [...text.matchAll(/(master|slave) (\S+) .*connected ?(.*)/g)].map((match) =>
      match.slice(1),
    );
    assert.deepEqual(roles.sort(), [
      ['master', '-', '0-16383'],
      ['slave', leader, ''],
      ['slave', leader, ''],
    ]);
  });
});
