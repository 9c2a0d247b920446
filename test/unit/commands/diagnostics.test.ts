/** The diagnostic commands that tools and libraries use besides INFO. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

describe('diagnostics', () => {
  it('SLOWLOG records slow commands with their duration and shortened arguments, and omits logins', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const sendSlowly = (line: string, milliseconds: number): void => {
      node.holdsReplies = true;
      client.send(line.split(' '));
      node.now += milliseconds;
      node.holdsReplies = false;
      while (node.held.length > 0) node.release();
    };
    sendSlowly('get fast', 9);
    assert.equal(client.ask('slowlog len'), ':0|');
    client.ask('client setname me');
    for (let i = 0; i < 100; i++) sendSlowly(`get k${i}`, 10);
    sendSlowly(`mset ${'a b '.repeat(20)}c ${'x'.repeat(200)}`, 25);
    assert.equal(
      client.ask('slowlog len'),
      ':101|',
      'every slow command is logged, although commandstats times only a sample',
    );
    const last = client.ask('slowlog get 1');
    assert.match(last, /^\*1\|\*6\|:100\|:1700000001\|:25000\|\*32\|\$4\|mset\|/);
    assert.match(last, /\$23\|\.\.\. \(12 more arguments\)\|\$\d+\|127\.0\.0\.1:\d+\|\$2\|me\|$/);
    sendSlowly(`get ${'x'.repeat(200)}`, 10);
    assert.match(client.ask('slowlog get 1'), /x{128}\.\.\. \(72 more bytes\)\|/);
    for (let i = 0; i < 50; i++) sendSlowly(`get k${i}`, 10);
    assert.equal(client.ask('slowlog len'), ':128|');
    assert.equal(client.ask('slowlog reset'), '+OK|');
    for (const line of ['auth secret', 'hello 2 auth default secret']) {
      // The clock advances with each reading.
      const monotonic = node.monotonic.bind(node);
      let clockReads = 0;
      node.monotonic = () => monotonic() + 100 * clockReads++;
      client.ask(line);
      node.monotonic = monotonic;
    }
    assert.equal(client.ask('slowlog get'), '*0|');
    assert.equal(client.ask('slowlog get -2'), '-ERR count should be greater than or equal to -1|');
  });

  it('OBJECT ENCODING and DEBUG OBJECT report the encoding that Redis would use', () => {
    const { client } = fakeServer(new FakeNode());
    const assertEncoding = (encoding: string, name: string, ...args: string[]): void => {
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
    assertEncoding('int', 'set', '12');
    assertEncoding('raw', 'set', 'x'.repeat(45));
    assertEncoding('listpack', 'rpush', 'a');
    assertEncoding('quicklist', 'rpush', 'x'.repeat(9000));
    assertEncoding('intset', 'sadd', ...numbers.slice(0, 512));
    assertEncoding('hashtable', 'sadd', ...numbers);
    assertEncoding('listpack', 'sadd', 'a', '1');
    assertEncoding('hashtable', 'sadd', 'x'.repeat(65));
    assertEncoding('listpack', 'hset', ...numbers);
    assertEncoding('hashtable', 'hset', 'a', 'x'.repeat(65));
    assertEncoding('listpack', 'zadd', '1', 'a');
    assertEncoding('skiplist', 'zadd', ...numbers);
    assertEncoding('stream', 'xadd', '*', 'a', 'b');
    assert.equal(client.ask('debug object none'), '-ERR no such key|');
    assert.match(client.ask('debug sleep 1'), /^-ERR DEBUG command not allowed/);
    client.askArgs(['rpush', 'big', 'x'.repeat(5000)]);
    assert.ok(Number(client.ask('memory usage big').slice(1, -1)) > 5000);
  });

  it('WAITAOF works only if writes are synced before they are acknowledged', () => {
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

  it('unsupported server commands are refused with an explanation', () => {
    const { client } = fakeServer(new FakeNode());
    for (const line of ['save', 'bgsave', 'replicaof no one', 'cluster meet h 1', 'shutdown'])
      assert.match(client.ask(line), /^-ERR [a-z].{20,}\|$/, line);
    assert.match(client.ask('cluster replicas x'), /^-ERR Unknown node x/);
  });
});
