/** How INFO and DBSIZE count keys: exactly if there are few, and without blocking other clients if there are many. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import type { CountDone, RequestOptions } from '../../../src/node/api/api.ts';
import { SLOT_COUNT } from '../../../src/ring/slots.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer } from '../../support/fake-server.ts';

/** A node with `keysPerSlot` keys in each slot, which takes a millisecond to count a thousand. */
class FullNode extends FakeNode {
  keysPerSlot = 0;
  /** Each slot of the upper half has this many keys fewer. */
  fewerInUpperHalf = 0;
  /** The number of slots that each request counted. */
  counted: number[] = [];
  isSilent = false;

  override count(from: number, to: number, _options: RequestOptions, done: CountDone): void {
    this.counted.push(to - from);
    if (this.isSilent) return;
    const half = SLOT_COUNT / 2;
    const keys =
      (to - from) * this.keysPerSlot - Math.max(0, to - Math.max(from, half)) * this.fewerInUpperHalf;
    this.now += Math.round(keys / 1000);
    done(undefined, keys);
  }
}

const keysIn = (info: string): number | undefined => {
  const found = /db0:keys=(\d+)/.exec(info)?.[1];
  return found === undefined ? undefined : Number(found);
};

describe('the key count', () => {
  it('of a large store is taken in small steps with pauses, and INFO does not wait for it', () => {
    const node = new FullNode();
    const { client, serverContext } = fakeServer(node);
    node.keysPerSlot = 25;
    node.fewerInUpperHalf = 10;
    assert.equal(
      keysIn(client.ask('info')),
      25 * SLOT_COUNT,
      'the count is extrapolated from the first slots',
    );
    const from = node.now;
    let busyMs = 0;
    while (serverContext.checks.length > 0) {
      const before = node.now;
      serverContext.tick();
      busyMs += node.now - before;
      node.now += 1;
      assert.ok(node.now - from < 60_000, 'counting ends');
    }
    assert.equal(keysIn(client.ask('info')), 20 * SLOT_COUNT);
    assert.ok(Math.max(...node.counted) * 25 <= 3000, `steps of ${Math.max(...node.counted)} slots`);
    const share = busyMs / (node.now - from);
    assert.ok(share > 0.01 && share < 0.06, `counting took ${share} of the time`);
    node.keysPerSlot = 26;
    assert.equal(
      keysIn(client.ask('info all')),
      20 * SLOT_COUNT,
      'INFO shows the last count while the next one runs',
    );
  });

  it('of a small store is exact in every INFO', () => {
    const { client } = fakeServer(new FakeNode());
    for (let i = 1; i <= 300; i++) {
      client.ask(`set k${i} v ex 100`);
      if (i % 50 === 0)
        assert.match(client.ask('info'), new RegExp(`db0:keys=${i},expires=${i},avg_ttl=100000,`));
    }
    client.ask('flushall');
    assert.match(client.ask('info'), /# Keyspace\|/);
  });

  it('is shared by concurrent INFO commands, as when many clients reconnect', () => {
    const waiting: (() => void)[] = [];
    let counts = 0;
    class SlowNode extends FakeNode {
      override count(...[from, to, options, done]: Parameters<FakeNode['count']>): void {
        counts++;
        waiting.push(() => super.count(from, to, options, done));
      }
      override countDatabase(...[database, options, done]: Parameters<FakeNode['countDatabase']>): void {
        counts++;
        waiting.push(() => super.countDatabase(database, options, done));
      }
    }
    const node = new SlowNode();
    const { dispatcher, serverContext } = fakeServer(node);
    const pendingInfos = Array.from({ length: 100 }, () =>
      new FakeClient(dispatcher, serverContext).send(['info']),
    );
    while (waiting.length > 0) waiting.shift()!();
    assert.ok(pendingInfos.every(({ pending }) => !pending));
    const first = counts;
    const later = new FakeClient(dispatcher, serverContext).send(['info']);
    while (waiting.length > 0) waiting.shift()!();
    assert.equal(later.pending, false);
    assert.ok(first <= 3 * (counts - first), `${first} counts for 100, ${counts - first} for one`);
  });

  it('of another database is cached for connecting queue clients while counting is slow', () => {
    let countCalls = 0;
    let tookMs = 50;
    class SlowNode extends FakeNode {
      override countDatabase(...[database, options, done]: Parameters<FakeNode['countDatabase']>): void {
        if (database === 1) {
          countCalls++;
          this.now += tookMs;
        }
        super.countDatabase(database, options, done);
      }
    }
    const node = new SlowNode();
    const { client, dispatcher, serverContext } = fakeServer(node);
    const queue = new FakeClient(dispatcher, serverContext);
    queue.ask('select 1');
    queue.ask('set a v');
    for (let i = 0; i < 10; i++) assert.match(queue.ask('info'), /db1:keys=1,/);
    assert.equal(countCalls, 1);
    queue.ask('set b v');
    assert.match(queue.ask('info keyspace'), /db1:keys=2,/, 'INFO keyspace counts again');
    queue.ask('set c v');
    assert.match(client.ask('info'), /db1:keys=3,/, 'so does INFO in database 0');
    queue.ask('set d v');
    node.now += 20 * tookMs;
    assert.match(queue.ask('info'), /db1:keys=3,/, 'INFO does not wait for the next count');
    assert.match(queue.ask('info'), /db1:keys=4,/);
    queue.ask('flushdb');
    assert.doesNotMatch(queue.ask('info'), /db1:/, 'a flush resets the count');
    assert.equal(countCalls, 4);
    node.now += 20 * tookMs;
    tookMs = 1;
    queue.ask('info');
    queue.ask('set a v');
    assert.match(queue.ask('info'), /db1:keys=1,/, 'the count is exact again once counting is fast');
  });

  it('stays exact in database 0 where sampling is slow, and connecting clients share a sample', () => {
    let samples = 0;
    class SlowNode extends FakeNode {
      override scan(...args: Parameters<FakeNode['scan']>): void {
        samples++;
        this.now += 100;
        super.scan(...args);
      }
    }
    const { client } = fakeServer(new SlowNode());
    for (let i = 1; i <= 10; i++) {
      client.ask(`set k${i} v${i > 5 ? ' ex 100' : ''}`);
      assert.equal(keysIn(client.ask('info')), i);
    }
    assert.equal(samples, 1);
    assert.match(client.ask('info keyspace'), /db0:keys=10,expires=5,/);
  });

  for (const database of [0, 1]) {
    it(`of database ${database} comes with expiry figures of -1, not 0, while no key can be sampled`, () => {
      const timeout = new CodedError('deadline-exceeded', 'none', 'too late');
      const failures: ((node: FakeNode) => void)[] = [
        (node) => {
          node.scan = (_cursor, _count, _options, done) => done(timeout, undefined);
        },
        (node) => {
          node.scan = (cursor, _count, _options, done) => {
            node.now += 600;
            done(undefined, { cursor: cursor + 1, entries: [] });
          };
        },
        (node) => {
          node.read = (_key, _options, done) => done(timeout, undefined);
        },
      ];
      for (const fail of failures) {
        const node = new FakeNode();
        const { scan, read } = node;
        const { client } = fakeServer(node);
        client.ask(`select ${database}`);
        client.ask('set k v ex 1000');
        fail(node);
        for (const command of ['info', 'info', 'info keyspace'])
          assert.match(client.ask(command), new RegExp(`db${database}:keys=1,expires=-1,avg_ttl=-1,`));
        Object.assign(node, { scan, read });
        assert.match(client.ask('info keyspace'), new RegExp(`db${database}:keys=1,expires=1,avg_ttl=\\d+,`));
      }
    });
  }

  it('comes with expiry figures of 0 if the keys have vanished before the sample', () => {
    const node = new FullNode();
    node.keysPerSlot = 1;
    assert.match(fakeServer(node).client.ask('info keyspace'), /db0:keys=16384,expires=0,avg_ttl=0,/);
  });

  it('of an empty store starts no scan for a sample', () => {
    const node = new FakeNode();
    node.scan = () => assert.fail('the node was scanned');
    assert.match(fakeServer(node).client.ask('info'), /# Keyspace\|/);
  });

  it('is omitted if a node does not reply', () => {
    const node = new FullNode();
    const { client, serverContext } = fakeServer(node);
    node.isSilent = true;
    const answers = [client.send(['info']), client.send(['info'])];
    serverContext.tick();
    assert.ok(answers.every(({ pending }) => pending));
    node.now += 1000;
    serverContext.tick();
    assert.ok(answers.every(({ pending }) => !pending));
    assert.notEqual(client.ask('info'), 'pending', 'later INFO commands do not wait again');
  });

  it('of a large store uses an expiry sample of the last minute in INFO keyspace, without waiting for a new one', () => {
    const node = new FullNode();
    const { client } = fakeServer(node);
    const expires = (): number => Number(/expires=(\d+)/.exec(client.ask('info keyspace'))?.[1]) / SLOT_COUNT;
    // Wherever a scan begins, it finds the one key.
    node.scan = (_cursor, _count, _options, done) =>
      done(undefined, { cursor: 0, entries: [{ key: 'k', kind: 0 }] });
    node.keysPerSlot = 25;
    client.ask('set k v ex 1000');
    assert.equal(expires(), 25);
    client.ask('persist k');
    node.keysPerSlot = 30;
    node.now += 10_000;
    assert.equal(expires(), 30, 'the previous share is applied to the current count');
    assert.equal(expires(), 0, 'the next sample was taken meanwhile');
    client.ask('set k v ex 1000');
    node.now += 70_000;
    assert.equal(expires(), 30, 'an outdated sample is not used');
    client.ask('flushall');
    client.ask('set k v');
    assert.equal(expires(), 0, 'a sample from before a flush is not used');
  });

  it('of a large store is current in every DBSIZE', () => {
    const node = new FullNode();
    const { client } = fakeServer(node);
    for (const keysPerSlot of [25, 26, 0]) {
      client.ask('info keyspace');
      node.keysPerSlot = keysPerSlot;
      assert.equal(client.ask('dbsize'), `:${SLOT_COUNT * keysPerSlot}|`);
    }
  });

  it('of a large store is cached briefly for INFO keyspace, but not across a flush', () => {
    const node = new FullNode();
    const { client } = fakeServer(node);
    const count = () => keysIn(client.ask('info keyspace'));
    const size = SLOT_COUNT * 25;
    node.keysPerSlot = 25;
    for (let i = 0; i < 10; i++) assert.equal(count(), size);
    assert.deepEqual(node.counted, [SLOT_COUNT], 'one count serves all calls');
    node.now += 10_000;
    node.keysPerSlot = 1;
    assert.equal(count(), SLOT_COUNT);
    node.keysPerSlot = 2;
    assert.equal(count(), SLOT_COUNT * 2, 'a small store is always counted exactly');
    node.keysPerSlot = 25;
    assert.equal(count(), size);
    client.ask('flushall');
    node.keysPerSlot = 0;
    assert.equal(count(), undefined);
  });
});
