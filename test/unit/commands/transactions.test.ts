/** MULTI, EXEC, DISCARD, WATCH and UNWATCH on a fake node. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer, showReply } from '../../support/fake-server.ts';

const aborted = '-EXECABORT Transaction discarded because of previous errors.|';

/** Returns the reply to each line. */
function repliesTo(client: FakeClient, ...lines: string[]): string[] {
  return lines.map((line) => client.ask(line));
}

const inModeSplit = (): FakeNode => Object.assign(new FakeNode(), { mayCrossSlots: false });

describe('a transaction', () => {
  it('is executed by EXEC, with the replies in order', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    assert.deepEqual(
      repliesTo(
        client,
        'set {a}n 5',
        'multi',
        'incr {a}n',
        'append {a}s xyz',
        'get {a}n',
        'ttl {a}n',
        'get other',
      ),
      ['+OK|', '+OK|', ...new Array(5).fill('+QUEUED|')],
    );
    assert.equal(client.ask('exec'), '*5|:6|:3|$1|6|:-1|$-1|');
    assert.deepEqual(node.log, ['write {a}n', 'exec {a}n'], 'one request for all slots');
    assert.deepEqual(repliesTo(client, 'exec', 'discard'), [
      '-ERR EXEC without MULTI|',
      '-ERR DISCARD without MULTI|',
    ]);
    assert.deepEqual(repliesTo(client, 'multi', 'exec'), ['+OK|', '*0|']);
  });

  it('continues after a command that fails, as in Redis', () => {
    const { client } = fakeServer(new FakeNode());
    client.ask('set s text');
    repliesTo(client, 'multi', 'incr s', 'append s !', 'set s x ex 0', 'expire s 10 nx xx');
    assert.match(
      client.ask('exec'),
      /^\*4\|-ERR value is not an integer or out of range\|:5\|-ERR invalid expire time in 'set' command\|-ERR NX and XX/,
    );
    assert.equal(client.ask('get s'), '$5|text!|');
  });

  it('does nothing if a command was refused while it was queued', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    for (const line of [
      'nonsense',
      'get',
      'client foo',
      'DURE.WITH PC/EC DO set n 2',
      'DURE.WITH x DO set n 2',
    ]) {
      assert.deepEqual(repliesTo(client, 'multi', 'set n 1'), ['+OK|', '+QUEUED|']);
      assert.match(client.ask(line), /^-ERR/, line);
      assert.equal(client.ask('exec'), aborted);
    }
    assert.deepEqual(node.log, [], 'the node received no request');
  });

  it('survives a nested MULTI or WATCH, as in Redis', () => {
    const { client } = fakeServer(new FakeNode());
    assert.deepEqual(repliesTo(client, 'multi', 'multi', 'watch a', 'set a 1', 'exec'), [
      '+OK|',
      '-ERR MULTI calls can not be nested|',
      '-ERR WATCH inside MULTI is not allowed|',
      '+QUEUED|',
      '*1|+OK|',
    ]);
  });

  it('ends with DISCARD, RESET or QUIT', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    assert.deepEqual(repliesTo(client, 'multi', 'set n 2', 'discard', 'get n'), [
      '+OK|',
      '+QUEUED|',
      '+OK|',
      '$-1|',
    ]);
    assert.deepEqual(repliesTo(client, 'multi', 'set n 2', 'reset', 'get n'), [
      '+OK|',
      '+QUEUED|',
      '+RESET|',
      '$-1|',
    ]);
    assert.deepEqual(repliesTo(client, 'multi', 'quit'), ['+OK|', '+OK|']);
  });

  it('keeps its place in a pipeline', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    node.holdsReplies = true;
    const lines = ['set n 5', 'multi', 'incr n', 'incr n', 'exec', 'incr n', 'get n'];
    const sent = lines.map((line) => client.send(line.split(' ')));
    while (node.held.length > 0) node.release();
    const replies = sent.map(({ reply }) => showReply(reply));
    assert.deepEqual(replies, ['+OK|', '+OK|', '+QUEUED|', '+QUEUED|', '*2|:6|:7|', ':8|', '$1|8|']);
  });

  it('runs commands that span slots separately, in their order, in the mode split', () => {
    const node = inModeSplit();
    const { client } = fakeServer(node);
    repliesTo(
      client,
      'multi',
      'set a 1',
      'mset a 2 b 3',
      'incr a',
      'incr b',
      'dbsize',
      'mget a b',
      'ping',
      'flushall',
      'get a',
    );
    assert.equal(client.ask('exec'), '*9|+OK|+OK|:3|:4|:2|*2|$1|3|$1|4|+PONG|+OK|$-1|');
  });

  it('handles 20,000 commands that complete synchronously in the mode split', () => {
    const { client } = fakeServer(inModeSplit());
    client.ask('multi');
    for (let i = 0; i < 20_000; i++) client.ask(i % 2 === 0 ? 'mget a b' : 'ping');
    assert.match(client.ask('exec'), /^\*20000\|/);
  });

  it('reports a failure for each command of a failed slot, or as a whole if it has one slot, in the mode split', () => {
    const node = inModeSplit();
    const { client } = fakeServer(node);
    const lost = new CodedError('quorum-unreachable', 'fail', '1 of 2 replicas reached');
    node.failures.push(undefined, lost);
    repliesTo(client, 'multi', 'set a 1', 'set b 2', 'get b');
    assert.match(client.ask('exec'), /^\*3\|\+OK\|-TRYAGAIN .*\|-TRYAGAIN .*\|$/);
    node.failures.push(lost);
    repliesTo(client, 'multi', 'set a 1', 'get a');
    assert.match(client.ask('exec'), /^-TRYAGAIN 1 of 2 replicas reached; nothing was written; try again\|$/);
  });

  it('refuses more arguments than fit a peer message', () => {
    const { client } = fakeServer(new FakeNode(3, 2 ** 24));
    client.ask('multi');
    const half = 'x'.repeat(11_000_000);
    assert.equal(client.askArgs(['set', 'a', half]), '+QUEUED|');
    assert.match(
      client.askArgs(['set', 'a', half]),
      /^-ERR a transaction may have at most \d+ bytes of arguments/,
    );
    assert.equal(client.ask('exec'), aborted);
  });

  it('is not started by a client that has not authenticated', () => {
    const { serverContext, dispatcher } = fakeServer(new FakeNode());
    serverContext.password = 'secret';
    const client = new FakeClient(dispatcher, serverContext);
    for (const line of ['multi', 'multi now', 'select x y']) assert.match(client.ask(line), /^-/);
    assert.deepEqual(repliesTo(client, 'auth secret', 'set n 1'), ['+OK|', '+OK|']);
  });
});

describe('WATCH', () => {
  function setUp(): { a: FakeClient; b: FakeClient } {
    const { serverContext, dispatcher, client } = fakeServer(new FakeNode());
    return { a: client, b: new FakeClient(dispatcher, serverContext) };
  }

  for (const [description, before, change] of [
    ['was written', 'set k 1', 'set k 2'],
    ['was written with the same value', 'set k 1', 'set k 1'],
    ['was deleted', 'set k 1', 'del k'],
    ['was created', 'ping', 'set k 1'],
    ['got an expiry', 'set k 1', 'expire k 100'],
  ] as const) {
    it(`aborts a transaction with a null reply if the key ${description}`, () => {
      const { a, b } = setUp();
      a.ask(before);
      assert.equal(a.ask('watch k'), '+OK|');
      b.ask(change);
      assert.deepEqual(repliesTo(a, 'multi', 'set k mine', 'exec'), ['+OK|', '+QUEUED|', '*-1|']);
      assert.notEqual(a.ask('get k'), '$4|mine|');
      assert.deepEqual(
        repliesTo(a, 'multi', 'set k mine', 'exec'),
        ['+OK|', '+QUEUED|', '*1|+OK|'],
        'the watch applies to one transaction only',
      );
    });
  }

  it('lets a transaction run if nothing changed, or after UNWATCH or DISCARD', () => {
    const { a, b } = setUp();
    assert.deepEqual(repliesTo(a, 'watch {t}k {t}none', 'multi', 'incr {t}k', 'exec').at(-1), '*1|:1|');
    for (const end of ['unwatch', 'discard']) {
      a.ask('watch k');
      if (end === 'discard') a.ask('multi');
      b.ask('incr k');
      a.ask(end);
      assert.equal(repliesTo(a, 'multi', 'get x', 'exec').at(-1), '*1|$-1|');
    }
  });

  it('aborts a transaction if the key expired', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    repliesTo(client, 'set k 1 px 100', 'watch k');
    node.now += 200;
    assert.equal(repliesTo(client, 'multi', 'set k 2', 'exec').at(-1), '*-1|');
  });

  it('is limited to one slot in the mode split, and its error suggests a hash tag', () => {
    const { client } = fakeServer(inModeSplit());
    assert.match(client.ask('watch a b'), /^-CROSSSLOT .*give them a common \{tag\}/);
    for (const other of ['set b 1', 'mset a 1 b 1', 'flushall']) {
      assert.equal(client.ask('watch a'), '+OK|');
      repliesTo(client, 'multi', other);
      assert.match(client.ask('exec'), /^-CROSSSLOT .*nothing was done/);
    }
    assert.equal(repliesTo(client, 'watch a', 'multi', 'ping', 'exec').at(-1), '*1|+PONG|');
  });
});
