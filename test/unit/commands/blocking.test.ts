/** Commands that wait for a key to get something, over one node whose time stands still. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import type { Link } from '../../../src/node/peers/links.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer, showReply } from '../../support/fake-server.ts';

/** A server with clients, each of which knows what its last command was answered. */
class World {
  readonly node = new FakeNode();
  readonly #server = fakeServer(this.node);
  readonly clients: FakeClient[] = [];

  client(): FakeClient {
    const client = new FakeClient(this.#server.dispatcher, this.#server.serverContext);
    this.clients.push(client);
    return client;
  }

  /** @returns asks for the answer: `waits` while there is none */
  begin(line: string, client: FakeClient = this.client()): () => string {
    const answer = client.send(line.split(' '));
    return () => (answer.pending ? 'waits' : showReply(answer.reply));
  }

  ask(line: string): string {
    const reply = this.#server.client.ask(line);
    this.node.pubsub.endIteration();
    return reply;
  }

  pass(milliseconds: number): void {
    this.node.now += milliseconds;
    this.#server.serverContext.tick();
  }

  get checks(): number {
    return this.#server.serverContext.checks.length;
  }
}

describe('a blocking pop', () => {
  it('takes at once what is there, of the first key that has some', () => {
    const world = new World();
    world.ask('rpush b 1 2');
    world.ask('rpush c 3');
    assert.equal(world.begin('blpop a b c 0')(), '*2|$1|b|$1|1|');
    assert.equal(world.begin('brpop c b 0')(), '*2|$1|c|$1|3|');
    assert.equal(world.begin('blmpop 0 2 a b left count 5')(), '*2|$1|b|*1|$1|2|');
  });

  it('is served in the order of arrival, each element once', () => {
    const world = new World();
    const waiting = [1, 2, 3, 4, 5].map(() => world.begin('blpop q other 0'));
    assert.deepEqual(new Set(waiting.map((answer) => answer())), new Set(['waits']));
    world.ask('rpush q a');
    assert.deepEqual(
      waiting.map((answer) => answer()),
      ['*2|$1|q|$1|a|', 'waits', 'waits', 'waits', 'waits'],
    );
    world.ask('rpush q b c d');
    assert.deepEqual(
      waiting.slice(1).map((answer) => answer()),
      ['*2|$1|q|$1|b|', '*2|$1|q|$1|c|', '*2|$1|q|$1|d|', 'waits'],
    );
    assert.equal(world.ask('llen q'), ':0|');
  });

  it('wakes one client for one element, and more and more for many', () => {
    const world = new World();
    const waiting = Array.from({ length: 20 }, () => world.begin('blpop q 0'));
    const served = (): number => waiting.filter((answer) => answer() !== 'waits').length;
    /** Each turn all answers come that are under way; how many there were. */
    const turns = (): number[] => {
      const counts: number[] = [];
      for (;;) {
        world.node.pubsub.endIteration();
        const { length } = world.node.held;
        if (length === 0) return counts;
        counts.push(length);
        for (let left = length; left > 0; left--) world.node.release();
      }
    };
    world.node.holdsReplies = true;
    world.client().send(['rpush', 'q', 'a']);
    turns();
    assert.equal(served(), 1);
    world.client().send(['rpush', 'q', 'a']);
    const tries = turns();
    assert.equal(served(), 2);
    assert.ok(
      tries.reduce((sum, count) => sum + count) <= 4,
      `${tries}: the push, a pop, and looks for more`,
    );
    world.client().send(['rpush', 'q', ...'abcdefghijklmnopqr']);
    const rounds = turns();
    assert.equal(served(), 20);
    assert.ok(rounds.length <= 7, `${rounds}`);
  });

  it('ends with its time, with CLIENT UNBLOCK, or not at all', () => {
    const world = new World();
    const [short, long, asked, refused] = [
      ...['blpop q 0.05', 'blmove q {q}r left right 2', 'brpop q 0', 'brpoplpush q {q}r 0'],
    ].map((line) => world.begin(line));
    world.pass(49);
    assert.equal(short!(), 'waits');
    world.pass(1);
    assert.equal(short!(), '*-1|');
    world.pass(1900);
    assert.equal(long!(), 'waits');
    world.pass(100);
    assert.equal(long!(), '*-1|');
    const [, , third, fourth] = world.clients;
    assert.equal(world.ask(`client unblock ${third!.session.id}`), ':1|');
    assert.equal(world.ask(`client unblock ${fourth!.session.id} error`), ':1|');
    assert.equal(world.ask(`client unblock ${fourth!.session.id}`), ':0|');
    assert.equal(asked!(), '*-1|');
    assert.equal(refused!(), '-UNBLOCKED client unblocked via CLIENT UNBLOCK|');
    world.ask('rpush q a');
    assert.equal(world.ask('llen q'), ':1|', 'nobody waits any more');
    world.pass(1000);
    world.pass(1000);
    assert.equal(world.checks, 0, 'nothing is looked after');
    assert.equal(world.node.pubsub.hasNodeTopics, false);
  });

  it('serves nobody who is gone', () => {
    const world = new World();
    const gone = world.begin('blpop q 0');
    const next = world.begin('blpop q 0');
    world.clients[0]!.session.end();
    world.ask('rpush q a');
    assert.equal(gone(), '*-1|');
    assert.equal(next(), '*2|$1|q|$1|a|');
  });

  it('gives back what it took for somebody who left meanwhile', () => {
    const world = new World();
    world.ask('rpush q a b c');
    world.node.holdsReplies = true;
    world.begin('blmpop 0 1 q left count 2');
    world.clients[0]!.session.end();
    while (world.node.held.length > 0) world.node.release();
    world.node.holdsReplies = false;
    assert.equal(world.ask('lrange q 0 -1'), '*3|$1|a|$1|b|$1|c|');
  });

  it('gives back a long reply too, which it passes on encoded', () => {
    const world = new World();
    const elements = Array.from({ length: 400 }, (_, at) => `${at}`.padEnd(1000, 'x'));
    world.ask(`rpush q ${elements.join(' ')}`);
    const all = world.ask('lrange q 0 -1');
    world.node.holdsReplies = true;
    world.begin('blmpop 0 1 q left count 399');
    world.clients[0]!.session.end();
    while (world.node.held.length > 0) world.node.release();
    world.node.holdsReplies = false;
    assert.ok(world.ask('blmpop 0 1 q left count 400') === `*2|$1|q|${all}`);
  });

  it('tries again each second, should a word be lost', () => {
    const world = new World();
    const answer = world.begin('blpop q 0');
    // The turn does not end, so nobody is told.
    assert.equal(world.client().ask('rpush q a'), ':1|');
    world.pass(999);
    assert.equal(answer(), 'waits');
    world.pass(1);
    assert.equal(answer(), '*2|$1|q|$1|a|');
  });

  it('tries again at once after a node fails, because its notification may be lost', () => {
    const world = new World();
    const answer = world.begin('blpop q 0');
    assert.equal(world.client().ask('rpush q a'), ':1|');
    world.pass(5);
    assert.equal(answer(), 'waits');
    world.node.pubsub.livenessChanged({ live: false, member: { id: 'n2' } } as Link);
    world.pass(5);
    assert.equal(answer(), '*2|$1|q|$1|a|');
  });

  it('holds what its client sent after it', () => {
    const world = new World();
    const client = world.client();
    const first = world.begin('blpop q 0', client);
    const second = world.begin('set x 1', client);
    assert.equal(second(), 'waits');
    assert.equal(world.ask('exists x'), ':0|');
    world.ask('rpush q a');
    assert.equal(first(), '*2|$1|q|$1|a|');
    assert.equal(second(), '+OK|');
  });

  it('waits for a list where the key becomes something else, and refuses what is none from the start', () => {
    const world = new World();
    const answer = world.begin('blpop k 0');
    world.ask('set k text');
    assert.equal(answer(), 'waits');
    assert.match(world.begin('blpop k 0')(), /waits|WRONGTYPE/);
    world.ask('del k');
    world.ask('lpush k a');
    assert.equal(answer(), '*2|$1|k|$1|a|');
    const other = world.begin('blpop k1 k2 0');
    world.ask('set k1 text');
    world.ask('lpush k2 b');
    assert.equal(other(), '*2|$2|k2|$1|b|');
    world.ask('set s text');
    assert.match(world.begin('blpop s 0')(), /WRONGTYPE/);
    assert.match(world.begin('blpop s -1')(), /timeout is negative/);
  });

  it('is told why it cannot have what has come, and makes way for the next', () => {
    const world = new World();
    const [mover, popper, last] = [
      'blmove {t}in {t}out left left 0',
      'blpop {t}out {t}in 0',
      'brpop {t}in 0',
    ].map((line) => world.begin(line));
    world.ask('set {t}out text');
    world.pass(1000);
    assert.deepEqual([mover!(), popper!(), last!()], ['waits', 'waits', 'waits']);
    world.ask('rpush {t}in a b');
    assert.match(mover!(), /^-WRONGTYPE/);
    assert.match(popper!(), /^-WRONGTYPE/);
    assert.equal(last!(), '*2|$5|{t}in|$1|b|');
    assert.equal(world.ask('lrange {t}in 0 -1'), '*1|$1|a|');
  });

  it('goes on waiting while a quorum is away, and not after an error that stays', () => {
    const world = new World();
    const answer = world.begin('blpop q 0');
    world.node.failures.push(new CodedError('quorum-unreachable', 'fail', 'too few'));
    world.pass(1000);
    assert.deepEqual([answer(), world.node.failures.length], ['waits', 0]);
    world.node.failures.push(new CodedError('invalid', 'fail', 'too much'));
    world.pass(1000);
    assert.match(answer(), /^-ERR too much/);
  });

  it('does not stand behind who waits for another type under the same key', () => {
    const world = new World();
    const [ofList, ofScores] = ['blpop k 0', 'bzpopmin k 0'].map((line) => world.begin(line));
    world.ask('zadd k 7 m');
    assert.deepEqual([ofList!(), ofScores!()], ['waits', '*3|$1|k|$1|m|$1|7|']);
    world.ask('rpush k e');
    assert.equal(ofList!(), '*2|$1|k|$1|e|');
  });

  it('refuses a timeout whose end 64 bits do not hold', () => {
    const world = new World();
    assert.equal(world.begin('blpop q 9223372036000000')(), '-ERR timeout is out of range|');
    assert.equal(world.begin('blpop q 9000000000000000')(), 'waits');
  });

  it('does not wait in a script', () => {
    const world = new World();
    const run = (words: string): string =>
      world.client().askArgs(['eval', 'return redis.call(unpack(ARGV))', '1', '{t}a', ...words.split(' ')]);
    const ofLists = [
      'blpop {t}a 0',
      'brpop {t}a 0',
      'blmove {t}a {t}a left left 0',
      'brpoplpush {t}a {t}a 0',
    ];
    for (const words of [...ofLists, 'bzpopmin {t}a 0', 'bzpopmax {t}a 0'])
      assert.equal(run(words), '$-1|', words);
    world.ask('rpush {t}a x');
    assert.equal(run('blpop {t}a 0'), '*2|$4|{t}a|$1|x|');
  });

  it('takes members of sorted sets by their score', () => {
    const world = new World();
    const lines = ['bzpopmin z other 0', 'bzpopmax z 0', 'bzmpop 0 2 other z min count 2', 'bzpopmin z 0'];
    const waiting = lines.map((line) => world.begin(line));
    world.ask('zadd z 1 a 2 b 3 c 1.5 d');
    assert.deepEqual(
      waiting.map((answer) => answer()),
      ['*3|$1|z|$1|a|$1|1|', '*3|$1|z|$1|c|$1|3|', '*2|$1|z|*2|*2|$1|d|$3|1.5|*2|$1|b|$1|2|', 'waits'],
    );
    world.ask('zadd z 4 e 5 f');
    assert.equal(waiting[3]!(), '*3|$1|z|$1|e|$1|4|');
    world.node.holdsReplies = true;
    const gone = world.client();
    world.begin('bzpopmin z 0', gone);
    gone.session.end();
    while (world.node.held.length > 0) world.node.release();
    world.node.holdsReplies = false;
    assert.equal(world.ask('zrange z 0 -1 withscores'), '*2|$1|f|$1|5|');
  });

  it('does not wait in a transaction, whatever slots its keys are in', () => {
    const world = new World();
    const lines = ['blpop a 0', 'blpop a b c 0', 'blmove {a}1 {a}2 left left 0', 'blmpop 0 2 a b left'];
    for (const line of ['multi', ...lines]) world.ask(line);
    assert.equal(world.ask('exec'), '*4|*-1|*-1|$-1|*-1|');
  });
});

describe('a reader of a stream', () => {
  it('does not stand behind who reads from another id, or for another group', () => {
    const world = new World();
    for (const line of ['xadd s 1-0 f v', 'xgroup create s late 9-0', 'xgroup create s early 1-0'])
      world.ask(line);
    const ahead = ['xread block 0 streams s 9-0', 'xreadgroup group late c block 0 streams s >'].map((line) =>
      world.begin(line),
    );
    assert.match(world.begin('xread block 0 streams s 0')(), /1-0/);
    const [first, second] = ['c1', 'c2'].map((name) =>
      world.begin(`xreadgroup group early ${name} block 0 streams s >`),
    );
    world.ask('xadd s 2-0 f v');
    assert.match(first!(), /2-0/);
    assert.deepEqual([second!(), ...ahead.map((answer) => answer())], ['waits', 'waits', 'waits']);
  });

  it('is told that its group is gone; one without a group waits for the next stream', () => {
    for (const [line, error] of [
      ['del s', /^-NOGROUP/],
      ['xgroup destroy s g', /^-NOGROUP/],
      ['set s text', /^-WRONGTYPE/],
    ] as const) {
      const world = new World();
      world.ask('xgroup create s g 0 mkstream');
      const ofGroup = world.begin('xreadgroup group g c block 0 streams s >');
      const alone = world.begin('xread block 0 streams s 0');
      world.ask(line);
      assert.match(ofGroup(), error, line);
      assert.equal(alone(), 'waits', line);
    }
  });
});
