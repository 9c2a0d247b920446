/** Blocking commands, on a fake node with a manual clock. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import type { Link } from '../../../src/node/cluster/peers/links.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer, showReply } from '../../support/fake-server.ts';

/** A server and its clients. */
class World {
  readonly node = new FakeNode();
  readonly #server = fakeServer(this.node);
  readonly clients: FakeClient[] = [];

  client(): FakeClient {
    const client = new FakeClient(this.#server.dispatcher, this.#server.serverContext);
    this.clients.push(client);
    return client;
  }

  /**
   * Sends a command.
   * @returns a function that returns the reply, or `waits` while there is none
   */
  begin(line: string, client: FakeClient = this.client()): () => string {
    const answer = client.send(line.split(' '));
    return () => (answer.pending ? 'waits' : showReply(answer.reply));
  }

  ask(line: string): string {
    const reply = this.#server.client.ask(line);
    this.node.pubsub.endIteration();
    return reply;
  }

  advance(milliseconds: number): void {
    this.node.now += milliseconds;
    this.#server.serverContext.tick();
  }

  get checks(): number {
    return this.#server.serverContext.checks.length;
  }
}

describe('a blocking pop', () => {
  it('pops at once from the first non-empty key', () => {
    const world = new World();
    world.ask('rpush b 1 2');
    world.ask('rpush c 3');
    assert.equal(world.begin('blpop a b c 0')(), '*2|$1|b|$1|1|');
    assert.equal(world.begin('brpop c b 0')(), '*2|$1|c|$1|3|');
    assert.equal(world.begin('blmpop 0 2 a b left count 5')(), '*2|$1|b|*1|$1|2|');
  });

  it('is served in order of arrival, each element once', () => {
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

  it('wakes one client for one element, and growing batches of clients for many', () => {
    const world = new World();
    const waiting = Array.from({ length: 20 }, () => world.begin('blpop q 0'));
    const served = (): number => waiting.filter((answer) => answer() !== 'waits').length;
    /** Runs iterations that each deliver all pending replies, and returns the number of replies in each. */
    const runIterations = (): number[] => {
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
    runIterations();
    assert.equal(served(), 1);
    world.client().send(['rpush', 'q', 'a']);
    const requestCounts = runIterations();
    assert.equal(served(), 2);
    assert.ok(
      requestCounts.reduce((sum, count) => sum + count) <= 4,
      `${requestCounts}: the push, a pop, and checks for more elements`,
    );
    world.client().send(['rpush', 'q', ...'abcdefghijklmnopqr']);
    const rounds = runIterations();
    assert.equal(served(), 20);
    assert.ok(rounds.length <= 7, `${rounds}`);
  });

  it('ends at its timeout or with CLIENT UNBLOCK, and leaves no state behind', () => {
    const world = new World();
    const [short, long, unblocked, refused] = [
      ...['blpop q 0.05', 'blmove q {q}r left right 2', 'brpop q 0', 'brpoplpush q {q}r 0'],
    ].map((line) => world.begin(line));
    world.advance(49);
    assert.equal(short!(), 'waits');
    world.advance(1);
    assert.equal(short!(), '*-1|');
    world.advance(1900);
    assert.equal(long!(), 'waits');
    world.advance(100);
    assert.equal(long!(), '*-1|');
    const [, , third, fourth] = world.clients;
    assert.equal(world.ask(`client unblock ${third!.session.id}`), ':1|');
    assert.equal(world.ask(`client unblock ${fourth!.session.id} error`), ':1|');
    assert.equal(world.ask(`client unblock ${fourth!.session.id}`), ':0|');
    assert.equal(unblocked!(), '*-1|');
    assert.equal(refused!(), '-UNBLOCKED client unblocked via CLIENT UNBLOCK|');
    world.ask('rpush q a');
    assert.equal(world.ask('llen q'), ':1|', 'no client is still blocked');
    world.advance(1000);
    world.advance(1000);
    assert.equal(world.checks, 0, 'no periodic check remains');
    assert.equal(world.node.pubsub.hasNodeTopics, false);
  });

  it('does not serve a disconnected client', () => {
    const world = new World();
    const disconnected = world.begin('blpop q 0');
    const next = world.begin('blpop q 0');
    world.clients[0]!.session.end();
    world.ask('rpush q a');
    assert.equal(disconnected(), '*-1|');
    assert.equal(next(), '*2|$1|q|$1|a|');
  });

  it('puts back the elements that it popped for a client that disconnected meanwhile', () => {
    const world = new World();
    world.ask('rpush q a b c');
    world.node.holdsReplies = true;
    world.begin('blmpop 0 1 q left count 2');
    world.clients[0]!.session.end();
    while (world.node.held.length > 0) world.node.release();
    world.node.holdsReplies = false;
    assert.equal(world.ask('lrange q 0 -1'), '*3|$1|a|$1|b|$1|c|');
  });

  it('also puts back the elements of a long, already encoded reply', () => {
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

  it('polls once per second, in case a notification is lost', () => {
    const world = new World();
    const answer = world.begin('blpop q 0');
    // The iteration does not end, so no notification is sent.
    assert.equal(world.client().ask('rpush q a'), ':1|');
    world.advance(999);
    assert.equal(answer(), 'waits');
    world.advance(1);
    assert.equal(answer(), '*2|$1|q|$1|a|');
  });

  it('tries again at once after a node fails, because its notification may be lost', () => {
    const world = new World();
    const answer = world.begin('blpop q 0');
    assert.equal(world.client().ask('rpush q a'), ':1|');
    world.advance(5);
    assert.equal(answer(), 'waits');
    world.node.pubsub.livenessChanged({ live: false, member: { id: 'n2' } } as Link);
    world.advance(5);
    assert.equal(answer(), '*2|$1|q|$1|a|');
  });

  it('delays the later commands of its client', () => {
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

  it('keeps waiting if its key gets another type, and fails if the key has one from the start', () => {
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
    assert.equal(other(), 'waits');
    world.ask('lpush k2 b');
    // As in Redis 7.2, a client that is woken runs its whole command again.
    assert.match(other(), /^-WRONGTYPE/);
    assert.equal(world.ask('llen k2'), ':1|');
    world.ask('set s text');
    assert.match(world.begin('blpop s 0')(), /WRONGTYPE/);
    assert.match(world.begin('blpop s -1')(), /timeout is negative/);
  });

  it('fails with WRONGTYPE when an element arrives that it cannot take, and lets the next client proceed', () => {
    const world = new World();
    const [mover, popper, last] = [
      'blmove {t}in {t}out left left 0',
      'blpop {t}out {t}in 0',
      'brpop {t}in 0',
    ].map((line) => world.begin(line));
    world.ask('set {t}out text');
    world.advance(1000);
    assert.deepEqual([mover!(), popper!(), last!()], ['waits', 'waits', 'waits']);
    world.ask('rpush {t}in a b');
    assert.match(mover!(), /^-WRONGTYPE/);
    assert.match(popper!(), /^-WRONGTYPE/);
    assert.equal(last!(), '*2|$5|{t}in|$1|b|');
    assert.equal(world.ask('lrange {t}in 0 -1'), '*1|$1|a|');
  });

  it('keeps waiting while a quorum is unreachable, and ends after a permanent error', () => {
    const world = new World();
    const answer = world.begin('blpop q 0');
    world.node.failures.push(new CodedError('quorum-unreachable', 'fail', 'too few'));
    world.advance(1000);
    assert.deepEqual([answer(), world.node.failures.length], ['waits', 0]);
    world.node.failures.push(new CodedError('invalid', 'fail', 'too much'));
    world.advance(1000);
    assert.match(answer(), /^-ERR too much/);
  });

  it('does not queue behind a client that waits for another type at the same key', () => {
    const world = new World();
    const [listPop, sortedSetPop] = ['blpop k 0', 'bzpopmin k 0'].map((line) => world.begin(line));
    world.ask('zadd k 7 m');
    assert.deepEqual([listPop!(), sortedSetPop!()], ['waits', '*3|$1|k|$1|m|$1|7|']);
    world.ask('rpush k e');
    assert.equal(listPop!(), '*2|$1|k|$1|e|');
  });

  it('refuses a timeout whose deadline overflows 64 bits', () => {
    const world = new World();
    assert.equal(world.begin('blpop q 9223372036000000')(), '-ERR timeout is out of range|');
    assert.equal(world.begin('blpop q 9000000000000000')(), 'waits');
  });

  it('does not block in a script', () => {
    const world = new World();
    const run = (command: string): string =>
      world.client().askArgs(['eval', 'return redis.call(unpack(ARGV))', '1', '{t}a', ...command.split(' ')]);
    const listPops = [
      'blpop {t}a 0',
      'brpop {t}a 0',
      'blmove {t}a {t}a left left 0',
      'brpoplpush {t}a {t}a 0',
    ];
    for (const command of [...listPops, 'bzpopmin {t}a 0', 'bzpopmax {t}a 0'])
      assert.equal(run(command), '$-1|', command);
    world.ask('rpush {t}a x');
    assert.equal(run('blpop {t}a 0'), '*2|$4|{t}a|$1|x|');
  });

  it('pops members of sorted sets in score order', () => {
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
    const disconnected = world.client();
    world.begin('bzpopmin z 0', disconnected);
    disconnected.session.end();
    while (world.node.held.length > 0) world.node.release();
    world.node.holdsReplies = false;
    assert.equal(world.ask('zrange z 0 -1 withscores'), '*2|$1|f|$1|5|');
  });

  it('does not block in a transaction, whatever slots its keys are in', () => {
    const world = new World();
    const lines = ['blpop a 0', 'blpop a b c 0', 'blmove {a}1 {a}2 left left 0', 'blmpop 0 2 a b left'];
    for (const line of ['multi', ...lines]) world.ask(line);
    assert.equal(world.ask('exec'), '*4|*-1|*-1|$-1|*-1|');
  });
});

describe('a blocking stream read', () => {
  it('does not queue behind a read from another id or for another group', () => {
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

  it('of pending entries is answered at once, beside a blocked consumer of its group', () => {
    const world = new World();
    world.ask('xgroup create s g $ mkstream');
    world.ask('xadd s 1-1 job 1');
    world.ask('xreadgroup group g b streams s >');
    assert.equal(world.begin('xreadgroup group g a block 0 streams s >')(), 'waits');
    assert.match(world.begin('xreadgroup group g b block 0 streams s 0')(), /job/);
  });

  it('fails when its group is gone, while a read without a group keeps waiting', () => {
    for (const [line, error] of [
      ['del s', /^-NOGROUP/],
      ['xgroup destroy s g', /^-NOGROUP/],
      ['set s text', /^-WRONGTYPE/],
    ] as const) {
      const world = new World();
      world.ask('xgroup create s g 0 mkstream');
      const groupReader = world.begin('xreadgroup group g c block 0 streams s >');
      const plainReader = world.begin('xread block 0 streams s 0');
      world.ask(line);
      assert.match(groupReader(), error, line);
      assert.equal(plainReader(), 'waits', line);
    }
  });
});
