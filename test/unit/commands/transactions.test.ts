/** MULTI, EXEC, DISCARD, WATCH and UNWATCH, over a node that is one map. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer, showReply } from '../../support/fake-server.ts';

const aborted = '-EXECABORT Transaction discarded because of previous errors.|';

/** What each line is answered. */
function answers(client: FakeClient, ...lines: string[]): string[] {
  return lines.map((line) => client.ask(line));
}

describe('a transaction', () => {
  it('is carried out by EXEC, with the replies in order', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    assert.deepEqual(
      answers(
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
    assert.deepEqual(node.log, ['write {a}n', 'exec {a}n', 'exec other'], 'one request a slot');
    assert.deepEqual(answers(client, 'exec', 'discard'), [
      '-ERR EXEC without MULTI|',
      '-ERR DISCARD without MULTI|',
    ]);
    assert.deepEqual(answers(client, 'multi', 'exec'), ['+OK|', '*0|']);
  });

  it('goes on after a command that fails, as in Redis', () => {
    const { client } = fakeServer(new FakeNode());
    client.ask('set s text');
    answers(client, 'multi', 'incr s', 'append s !', 'set s x ex 0', 'expire s 10 nx xx');
    assert.match(
      client.ask('exec'),
      /^\*4\|-ERR value is not an integer or out of range\|:5\|-ERR invalid expire time in 'set' command\|-ERR NX and XX/,
    );
    assert.equal(client.ask('get s'), '$5|text!|');
  });

  it('does nothing if a command was refused when it came', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    for (const line of [
      'nonsense',
      'get',
      'client foo',
      'DURE.WITH PC/EC DO set n 2',
      'DURE.WITH x DO set n 2',
    ]) {
      assert.deepEqual(answers(client, 'multi', 'set n 1'), ['+OK|', '+QUEUED|']);
      assert.match(client.ask(line), /^-ERR/, line);
      assert.equal(client.ask('exec'), aborted);
    }
    assert.deepEqual(node.log, [], 'nothing was asked of the node');
  });

  it('is not ended by what Redis refuses inside it', () => {
    const { client } = fakeServer(new FakeNode());
    assert.deepEqual(answers(client, 'multi', 'multi', 'watch a', 'set a 1', 'exec'), [
      '+OK|',
      '-ERR MULTI calls can not be nested|',
      '-ERR WATCH inside MULTI is not allowed|',
      '+QUEUED|',
      '*1|+OK|',
    ]);
  });

  it('ends with DISCARD, RESET or the connection', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    assert.deepEqual(answers(client, 'multi', 'set n 2', 'discard', 'get n'), [
      '+OK|',
      '+QUEUED|',
      '+OK|',
      '$-1|',
    ]);
    assert.deepEqual(answers(client, 'multi', 'set n 2', 'reset', 'get n'), [
      '+OK|',
      '+QUEUED|',
      '+RESET|',
      '$-1|',
    ]);
    assert.deepEqual(answers(client, 'multi', 'quit'), ['+OK|', '+OK|']);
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

  it('carries out alone what concerns several slots, in its place', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    answers(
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

  it('answers many commands that are over at once', () => {
    const { client } = fakeServer(new FakeNode());
    client.ask('multi');
    for (let i = 0; i < 20_000; i++) client.ask(i % 2 === 0 ? 'mget a b' : 'ping');
    assert.match(client.ask('exec'), /^\*20000\|/);
  });

  it('says which part failed where another was carried out, and fails as a whole where it has one part', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const lost = new CodedError('quorum-unreachable', 'fail', '1 of 2 replicas reached');
    node.failures.push(undefined, lost);
    answers(client, 'multi', 'set a 1', 'set b 2', 'get b');
    assert.match(client.ask('exec'), /^\*3\|\+OK\|-TRYAGAIN .*\|-TRYAGAIN .*\|$/);
    node.failures.push(lost);
    answers(client, 'multi', 'set a 1', 'get a');
    assert.match(client.ask('exec'), /^-TRYAGAIN 1 of 2 replicas reached; nothing was written; try again\|$/);
  });

  it('refuses more arguments than a message between nodes holds', () => {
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

  it('does not keep those out who have not shown the password', () => {
    const { serverContext, dispatcher } = fakeServer(new FakeNode());
    serverContext.password = 'secret';
    const client = new FakeClient(dispatcher, serverContext);
    for (const line of ['multi', 'multi now', 'select x y']) assert.match(client.ask(line), /^-/);
    assert.deepEqual(answers(client, 'auth secret', 'set n 1'), ['+OK|', '+OK|']);
  });
});

describe('WATCH', () => {
  function two(): { a: FakeClient; b: FakeClient } {
    const { serverContext, dispatcher, client } = fakeServer(new FakeNode());
    return { a: client, b: new FakeClient(dispatcher, serverContext) };
  }

  for (const [what, before, change] of [
    ['was written', 'set k 1', 'set k 2'],
    ['was written with the same value', 'set k 1', 'set k 1'],
    ['was deleted', 'set k 1', 'del k'],
    ['came to be', 'ping', 'set k 1'],
    ['got an expiry', 'set k 1', 'expire k 100'],
  ] as const) {
    it(`ends a transaction with null where the key ${what}`, () => {
      const { a, b } = two();
      a.ask(before);
      assert.equal(a.ask('watch k'), '+OK|');
      b.ask(change);
      assert.deepEqual(answers(a, 'multi', 'set k mine', 'exec'), ['+OK|', '+QUEUED|', '*-1|']);
      assert.notEqual(a.ask('get k'), '$4|mine|');
      assert.deepEqual(answers(a, 'multi', 'set k mine', 'exec'), ['+OK|', '+QUEUED|', '*1|+OK|'], 'once');
    });
  }

  it('lets a transaction go where nothing changed, or UNWATCH or DISCARD was said', () => {
    const { a, b } = two();
    assert.deepEqual(answers(a, 'watch {t}k {t}none', 'multi', 'incr {t}k', 'exec').at(-1), '*1|:1|');
    for (const end of ['unwatch', 'discard']) {
      a.ask('watch k');
      if (end === 'discard') a.ask('multi');
      b.ask('incr k');
      a.ask(end);
      assert.equal(answers(a, 'multi', 'get x', 'exec').at(-1), '*1|$-1|');
    }
  });

  it('sees that a value expired', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    answers(client, 'set k 1 px 100', 'watch k');
    node.now += 200;
    assert.equal(answers(client, 'multi', 'set k 2', 'exec').at(-1), '*-1|');
  });

  it('works within one slot, and says what helps', () => {
    const { client } = fakeServer(new FakeNode());
    assert.match(client.ask('watch a b'), /^-CROSSSLOT .*give them a common \{tag\}/);
    for (const other of ['set b 1', 'mset a 1 b 1', 'flushall']) {
      assert.equal(client.ask('watch a'), '+OK|');
      answers(client, 'multi', other);
      assert.match(client.ask('exec'), /^-CROSSSLOT .*nothing was done/);
    }
    assert.equal(answers(client, 'watch a', 'multi', 'ping', 'exec').at(-1), '*1|+PONG|');
  });
});
