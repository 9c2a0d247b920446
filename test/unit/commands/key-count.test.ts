/** How INFO and DBSIZE count keys: exactly where there are few, without holding up others where there are many. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { CountDone, RequestOptions } from '../../../src/node/api/api.ts';
import { SLOT_COUNT } from '../../../src/ring/slots.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer } from '../../support/fake-server.ts';

/** Has so many keys in each slot, and takes a millisecond for each thousand it counts. */
class FullNode extends FakeNode {
  keysPerSlot = 0;
  /** In the upper half of the slots there are so many less. */
  fewerLater = 0;
  /** Slots counted by each request. */
  counted: number[] = [];
  isSilent = false;

  override count(from: number, to: number, _options: RequestOptions, done: CountDone): void {
    this.counted.push(to - from);
    if (this.isSilent) return;
    const half = SLOT_COUNT / 2;
    const keys = (to - from) * this.keysPerSlot - Math.max(0, to - Math.max(from, half)) * this.fewerLater;
    this.now += Math.round(keys / 1000);
    done(undefined, keys);
  }
}

const keysIn = (info: string): number | undefined => {
  const found = /db0:keys=(\d+)/.exec(info)?.[1];
  return found === undefined ? undefined : Number(found);
};

describe('the number of keys', () => {
  it('of many is counted in small pieces with pauses, and INFO waits for none of them', () => {
    const node = new FullNode();
    const { client, serverContext } = fakeServer(node);
    node.keysPerSlot = 25;
    node.fewerLater = 10;
    assert.equal(keysIn(client.ask('info')), 25 * SLOT_COUNT, 'what the first slots promise');
    const from = node.now;
    let busyMs = 0;
    while (serverContext.checks.length > 0) {
      const before = node.now;
      serverContext.tick();
      busyMs += node.now - before;
      node.now += 1;
      assert.ok(node.now - from < 60_000, 'it comes to an end');
    }
    assert.equal(keysIn(client.ask('info')), 20 * SLOT_COUNT);
    assert.ok(Math.max(...node.counted) * 25 <= 3000, `pieces of ${Math.max(...node.counted)} slots`);
    const share = busyMs / (node.now - from);
    assert.ok(share > 0.01 && share < 0.06, `counting took ${share} of the time`);
    node.keysPerSlot = 26;
    assert.equal(keysIn(client.ask('info all')), 20 * SLOT_COUNT, 'the last count, while the next is made');
  });

  it('of few is exact in every INFO', () => {
    const { client } = fakeServer(new FakeNode());
    for (let i = 1; i <= 300; i++) {
      client.ask(`set k${i} v ex 100`);
      if (i % 50 === 0)
        assert.match(client.ask('info'), new RegExp(`db0:keys=${i},expires=${i},avg_ttl=100000,`));
    }
    client.ask('flushall');
    assert.match(client.ask('info'), /# Keyspace\|/);
  });

  it('is found out for all who ask at once together, as clients do that connect again', () => {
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
    const asked = Array.from({ length: 100 }, () => new FakeClient(dispatcher, serverContext).send(['info']));
    while (waiting.length > 0) waiting.shift()!();
    assert.ok(asked.every(({ pending }) => !pending));
    const first = counts;
    const later = new FakeClient(dispatcher, serverContext).send(['info']);
    while (waiting.length > 0) waiting.shift()!();
    assert.equal(later.pending, false);
    assert.ok(first <= 3 * (counts - first), `${first} counts for 100, ${counts - first} for one`);
  });

  it('is not counted anew for each client of a queue that connects, where that is slow', () => {
    let looks = 0;
    let tookMs = 50;
    class SlowNode extends FakeNode {
      override countDatabase(...[database, options, done]: Parameters<FakeNode['countDatabase']>): void {
        if (database === 1) {
          looks++;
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
    assert.equal(looks, 1);
    queue.ask('set b v');
    assert.match(queue.ask('info keyspace'), /db1:keys=2,/, 'by name it is counted');
    queue.ask('set c v');
    assert.match(client.ask('info'), /db1:keys=3,/, 'and in database 0');
    queue.ask('set d v');
    node.now += 20 * tookMs;
    assert.match(queue.ask('info'), /db1:keys=3,/, 'nobody waits for the next count');
    assert.match(queue.ask('info'), /db1:keys=4,/);
    queue.ask('flushdb');
    assert.doesNotMatch(queue.ask('info'), /db1:/, 'what was flushed is gone');
    assert.equal(looks, 4);
    node.now += 20 * tookMs;
    tookMs = 1;
    queue.ask('info');
    queue.ask('set a v');
    assert.match(queue.ask('info'), /db1:keys=1,/, 'it is exact again once counting is quick');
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

  it('is not followed by a scan for a sample where there are none', () => {
    const node = new FakeNode();
    node.scan = () => assert.fail('scanned');
    assert.match(fakeServer(node).client.ask('info'), /# Keyspace\|/);
  });

  it('is left out where somebody does not answer', () => {
    const node = new FullNode();
    const { client, serverContext } = fakeServer(node);
    node.isSilent = true;
    const answers = [client.send(['info']), client.send(['info'])];
    serverContext.tick();
    assert.ok(answers.every(({ pending }) => pending));
    node.now += 1000;
    serverContext.tick();
    assert.ok(answers.every(({ pending }) => !pending));
    assert.notEqual(client.ask('info'), 'pending', 'later ones do not wait again');
  });

  it('of very many does not wait for a sample in INFO keyspace, while there is one of the last minute', () => {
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
    assert.equal(expires(), 30, 'the share of before, of the keys of now');
    assert.equal(expires(), 0, 'the next sample was taken meanwhile');
    client.ask('set k v ex 1000');
    node.now += 70_000;
    assert.equal(expires(), 30, 'an old one is not told');
    client.ask('flushall');
    client.ask('set k v');
    assert.equal(expires(), 0, 'nor one of before a flush');
  });

  it('of very many is good for a while in DBSIZE, but not after a flush', () => {
    const node = new FullNode();
    const { client } = fakeServer(node);
    const size = SLOT_COUNT * 25;
    node.keysPerSlot = 25;
    for (let i = 0; i < 10; i++) assert.equal(client.ask('dbsize'), `:${size}|`);
    assert.deepEqual(node.counted, [SLOT_COUNT], 'one walk for all');
    node.now += 10_000;
    node.keysPerSlot = 1;
    assert.equal(client.ask('dbsize'), `:${SLOT_COUNT}|`);
    node.keysPerSlot = 2;
    assert.equal(client.ask('dbsize'), `:${SLOT_COUNT * 2}|`, 'of fewer it is always exact');
    node.keysPerSlot = 25;
    assert.equal(client.ask('dbsize'), `:${size}|`);
    client.ask('flushall');
    node.keysPerSlot = 0;
    assert.equal(client.ask('dbsize'), ':0|');
  });
});
