/** What tools and libraries ask of a server beside INFO. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

describe('diagnostics', () => {
  it('SLOWLOG has what others were waited for, and how long', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const wait = (line: string, milliseconds: number): void => {
      node.holdsReplies = true;
      client.send(line.split(' '));
      node.now += milliseconds;
      node.holdsReplies = false;
      while (node.held.length > 0) node.release();
    };
    wait('get fast', 9);
    assert.equal(client.ask('slowlog len'), ':0|');
    client.ask('client setname me');
    for (let i = 0; i < 100; i++) wait(`get k${i}`, 10);
    wait(`mset ${'a b '.repeat(20)}c ${'x'.repeat(200)}`, 25);
    assert.equal(client.ask('slowlog len'), ':101|', 'each, though only some are timed for commandstats');
    const last = client.ask('slowlog get 1');
    assert.match(last, /^\*1\|\*6\|:100\|:1700000001\|:25000\|\*32\|\$4\|mset\|/);
    assert.match(last, /\$23\|\.\.\. \(12 more arguments\)\|\$\d+\|127\.0\.0\.1:\d+\|\$2\|me\|$/);
    wait(`get ${'x'.repeat(200)}`, 10);
    assert.match(client.ask('slowlog get 1'), /x{128}\.\.\. \(72 more bytes\)\|/);
    for (let i = 0; i < 50; i++) wait(`get k${i}`, 10);
    assert.equal(client.ask('slowlog len'), ':128|');
    assert.equal(client.ask('slowlog reset'), '+OK|');
    for (const line of ['auth secret', 'hello 2 auth default secret']) {
      // The clock goes on with each look at it.
      const monotonic = node.monotonic.bind(node);
      let looks = 0;
      node.monotonic = () => monotonic() + 100 * looks++;
      client.ask(line);
      node.monotonic = monotonic;
    }
    assert.equal(client.ask('slowlog get'), '*0|');
    assert.equal(client.ask('slowlog get -2'), '-ERR count should be greater than or equal to -1|');
  });

  it('how a value is kept, as Redis would', () => {
    const { client } = fakeServer(new FakeNode());
    const kept = (encoding: string, name: string, ...args: string[]): void => {
      client.ask('del k');
      client.askArgs([name, 'k', ...args]);
      assert.equal(
        client.ask('object encoding k'),
        `$${encoding.length}|${encoding}|`,
        `${name} ${args.length}`,
      );
      assert.match(client.ask('debug object k'), new RegExp(` encoding:${encoding} serializedlength:[1-9]`));
    };
    const numbers = Array.from({ length: 600 }, (_, at) => String(at));
    kept('int', 'set', '12');
    kept('raw', 'set', 'x'.repeat(45));
    kept('listpack', 'rpush', 'a');
    kept('quicklist', 'rpush', 'x'.repeat(9000));
    kept('intset', 'sadd', ...numbers.slice(0, 512));
    kept('hashtable', 'sadd', ...numbers);
    kept('listpack', 'sadd', 'a', '1');
    kept('hashtable', 'sadd', 'x'.repeat(65));
    kept('listpack', 'hset', ...numbers);
    kept('hashtable', 'hset', 'a', 'x'.repeat(65));
    kept('listpack', 'zadd', '1', 'a');
    kept('skiplist', 'zadd', ...numbers);
    kept('stream', 'xadd', '*', 'a', 'b');
    assert.equal(client.ask('debug object none'), '-ERR no such key|');
    assert.match(client.ask('debug sleep 1'), /^-ERR DEBUG command not allowed/);
    client.askArgs(['rpush', 'big', 'x'.repeat(5000)]);
    assert.ok(Number(client.ask('memory usage big').slice(1, -1)) > 5000);
  });

  it('WAITAOF waits where a write is on the disk before it is acknowledged', () => {
    const node = new FakeNode();
    const { client, serverContext } = fakeServer(node);
    assert.match(client.ask('waitaof 1 1 0'), /^-ERR WAITAOF needs storage\.durability: always/);
    const stats = serverContext.stats();
    serverContext.stats = () => ({ ...stats, storageDurable: true, storageDurability: 'always' });
    client.ask('set a 1');
    assert.equal(client.ask('waitaof 1 2 0'), '*2|:1|:2|');
    assert.match(client.ask('waitaof 2 1 0'), /^-ERR value is out of range/);
    assert.match(client.ask('waitaof 0 -1 0'), /^-ERR value is out of range/);
  });

  it('what makes no sense without a master says why', () => {
    const { client } = fakeServer(new FakeNode());
    for (const line of ['save', 'bgsave', 'replicaof no one', 'cluster meet h 1', 'shutdown'])
      assert.match(client.ask(line), /^-ERR [a-z].{20,}\|$/, line);
    assert.match(client.ask('cluster replicas x'), /^-ERR Unknown node x/);
  });
});
