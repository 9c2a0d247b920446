/**
 * Keyspace notifications on three processes: enabled at one node, they reach subscribers at others, however a key is
 * written.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { utf8Bytes } from '../../src/base/bytes.ts';
import { TestCluster } from '../support/cluster.ts';
import { EventSubscriber } from '../support/event-subscriber.ts';
import { untilConnected } from '../support/reachability.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { command, RawClient } from '../support/resp-server.ts';
import { until } from '../support/wait.ts';

const setting = 'notify-keyspace-events';

describe('keyspace notifications on three nodes', () => {
  let cluster: TestCluster;
  let clients: RedisClient[] = [];
  let subscribers: EventSubscriber[] = [];
  const ask = async (at: number, ...args: string[]): Promise<string> => show(await clients[at]!.ask(args));

  before(async () => {
    cluster = await TestCluster.start({ hasLongTimeouts: true });
    clients = [0, 1, 2].map((index) => new RedisClient(cluster.respPort(index)));
    subscribers = await Promise.all(
      [0, 1].map((index) => EventSubscriber.open(cluster.respPort(index), '__key*__:*')),
    );
  });

  after(async () => {
    for (const client of [...clients, ...subscribers]) client.end();
    await cluster?.close();
  });

  /** Returns the events since the last call, and asserts that both subscribers received the same. */
  async function takeEvents(mark: string): Promise<readonly string[]> {
    const [first, second] = [
      await subscribers[0]!.takeUntilMarker(clients[0]!, `${mark}0`),
      await subscribers[1]!.takeUntilMarker(clients[0]!, `${mark}1`),
    ];
    const own = (events: readonly string[]): readonly string[] =>
      events.filter((event) => !event.startsWith('__keymark'));
    assert.deepEqual(own(second!), own(first!));
    return own(first!);
  }

  it('are enabled on all nodes by CONFIG SET at one, and sent once for each write of a pipeline', async () => {
    await ask(0, 'SET', 'before', '1', 'PX', '6000');
    assert.deepEqual(await takeEvents('a'), []);
    assert.match(
      await ask(1, 'CONFIG', 'SET', setting, 'KEx@'),
      /^-ERR CONFIG SET failed .*Invalid event class/,
    );
    assert.equal(await ask(1, 'CONFIG', 'SET', setting, 'gKx$'), '+OK');
    for (const at of [0, 1, 2]) assert.match(await ask(at, 'CONFIG', 'GET', setting), /"g\$xK"/);
    const raw = await RawClient.connect(cluster.respPort(0));
    const lines = [
      ['INCR', 'n'],
      ['INCR', 'n'],
      ['GET', 'n'],
      ['APPEND', 'n', 'x'],
      ['DEL', 'n', 'm'],
      ['PING', 'end'],
    ];
    raw.send(lines.map((line) => command(...line)).join(''));
    await raw.until(() => raw.received.endsWith('end\r\n'), 'the pipeline is answered');
    raw.socket.destroy();
    const expected = ['append', 'del', 'incrby', 'incrby'].map((event) => `__keyspace@0__:n ${event}`);
    assert.deepEqual(await takeEvents('b'), expected);
  });

  it('are sent for writes by DURE.TRANSACT and over HTTP', async () => {
    const steps = [
      't',
      'SET',
      '1',
      't',
      'INCRBY',
      '2',
      't',
      'PEXPIRE',
      '100000',
      't',
      'DEL',
      '',
      't',
      'DEL',
      '',
    ];
    assert.match(await ask(0, 'DURE.TRANSACT', ...steps), /"failed", \[\]/);
    const own = ['del', 'expire', 'incrby', 'set'].map((event) => `__keyspace@0__:t ${event}`);
    assert.deepEqual(await takeEvents('c'), own);
    const address = `http://127.0.0.1:${cluster.node(0).httpPort}/v1/keys/h`;
    const response = await fetch(address, { method: 'PUT', body: utf8Bytes('1') });
    assert.ok(response.ok, `${response.status}`);
    assert.deepEqual(await takeEvents('d'), ['__keyspace@0__:h set']);
  });

  it('are sent once for an expiry, also of a key that predates the setting, and after a node has restarted', async () => {
    const expired = (key: string): number =>
      subscribers[1]!.all.filter((event) => event === `__keyspace@0__:${key} expired`).length;
    await until(() => expired('before') > 0, 'the key "before" has expired');
    await ask(1, 'SET', 'later', '1', 'PX', '12000');
    await cluster.kill(2);
    await cluster.restart(2);
    // Events that the node publishes before it has learned the subscriptions are lost.
    await untilConnected([0, 1, 2].map((index) => cluster.node(index).httpPort));
    clients[2]!.end();
    clients[2] = new RedisClient(cluster.respPort(2));
    assert.match(await ask(2, 'CONFIG', 'GET', setting), /"g\$xK"/);
    await ask(2, 'SET', 'soon', '1', 'PX', '100');
    for (const key of ['soon', 'later']) await until(() => expired(key) > 0, `${key} has expired`);
    await takeEvents('e');
    for (const key of ['before', 'soon', 'later']) assert.equal(expired(key), 1, key);
    assert.equal(await ask(2, 'CONFIG', 'SET', setting, ''), '+OK');
    await ask(0, 'SET', 'x', '1');
    assert.deepEqual(await takeEvents('f'), []);
  });
});
