/** A restarted node takes its slots back only when it can serve them promptly. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import type { TransactionFunction } from '../../../src/node/api/api.ts';
import { TOPIC_NODES, topicOfKey } from '../../../src/node/api/pubsub.ts';
import { SLOT_COUNT, slotOf } from '../../../src/ring/slots.ts';
import { isHeadKey, isRowKey, rowKeyUserKey } from '../../../src/rows/key.ts';
import { KIND_HASH } from '../../../src/rows/names.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';

const warmUpMs = 500;
const limits = { warmUpMs, parts: { headBytes: 150, partBytes: 200, standbyBytes: 10_000 } };

/** Adds fields to a hash, and replies with its size. */
const fill: TransactionFunction = {
  keysOf: ([key]) => [String.fromCharCode(...key!)],
  run(view, [key, ...fields]): number {
    const hash = view.collection(String.fromCharCode(...key!));
    hash.kindNew = KIND_HASH;
    for (const field of fields) hash.set(String.fromCharCode(...field), bytesOf('some value'));
    return hash.size;
  },
};

function start() {
  const cluster = new PumpedCluster({ updates: new Map([['fill', fill]]), limits });
  const key = cluster.keyOf('n1', 'n2', 'n3');
  let size = 0;
  const executed = (id: string): number => cluster.node(id).figures().updates;
  /** Adds fields through `origin`. Returns true if n1 received the update. */
  const reachesFirst = (origin: string, count = 1): boolean => {
    const before = executed('n1');
    const fields = Array.from({ length: count }, () => `field ${size++}`);
    const call = cluster.update(origin, key, 'fill', [key, ...fields]);
    for (let i = 0; i < 40 && !call.isDone; i++) cluster.advance(5);
    assert.deepEqual([call.isDone, call.error, call.reply], [true, undefined, size]);
    return executed('n1') > before;
  };
  const restart = (whileAway: () => void = () => {}): void => {
    cluster.kill('n1');
    cluster.advance(100);
    whileAway();
    cluster.restart('n1');
  };
  return { cluster, key, reachesFirst, restart };
}

/** Counts from now on how often a node starts to read the parts of each collection. */
function countScans(cluster: PumpedCluster, id: string): Map<string, number> {
  const { storage } = cluster.seat(id);
  const range = storage.range.bind(storage);
  const scans = new Map<string, number>();
  storage.range = (query, done) => {
    const isFirstPage = query.to === `${query.from}\xff`;
    if (isFirstPage && isRowKey(query.to) && !isHeadKey(query.to) && !query.headsOnly) {
      const key = rowKeyUserKey(query.to);
      scans.set(key, (scans.get(key) ?? 0) + 1);
    }
    range(query, done);
  };
  return scans;
}

/** Returns a function that updates a key in each partition that `id` is first for, and returns the slots that it led. */
function ledSlotsProbe(cluster: PumpedCluster, id: string, origin: string) {
  const table = cluster.node(origin).table;
  const keys = new Map<number, string>();
  for (let at = 0; at < 2000; at++) {
    const slot = slotOf(`key ${at}`);
    if (table.preferenceList(slot)[0] === id) keys.set(table.partitionOfSlot(slot), `key ${at}`);
  }
  const probe = (): number[] => {
    const slots: number[] = [];
    const calls = [...keys.values()].map((key) => {
      const before = cluster.node(id).figures().updates;
      const call = cluster.update(origin, key, 'fill', [key, 'field']);
      cluster.pump();
      if (cluster.node(id).figures().updates > before) slots.push(slotOf(key));
      return call;
    });
    cluster.advance(warmUpMs / 4);
    for (const { isDone, error } of calls) assert.deepEqual([isDone, error], [true, undefined]);
    return slots;
  };
  return { probe, slots: [...keys.values()].map((key) => slotOf(key)) };
}

/** Checks that the node takes its slots in ascending order, a sixteenth of the slot range at a time. */
function assertSlowStart(cluster: PumpedCluster, id: string, origin: string): void {
  const { probe, slots } = ledSlotsProbe(cluster, id, origin);
  const rounds = Array.from({ length: 24 }, probe);
  const firstRounds = slots.map((slot) => rounds.findIndex((led) => led.includes(slot)));
  const steps = slots.map((slot) => Math.floor(slot / (SLOT_COUNT / 16)));
  assert.ok(new Set(steps).size > 8);
  assert.deepEqual(rounds[0], []);
  assert.deepEqual(rounds.at(-1), slots);
  // A probe lasts as long as a step, so it sees a step in its own round or the next.
  const delays = firstRounds.map((round, at) => round - steps[at]!);
  assert.ok(Math.max(...delays) - Math.min(...delays) <= 1, `${firstRounds} for ${steps}`);
}

describe('the warm-up of a restarted node', () => {
  it('does not apply to its first start', () => {
    assert.ok(start().reachesFirst('n3'));
  });

  it('keeps updates away from it, from its first frame until it has been calm for a while', () => {
    const { cluster, reachesFirst, restart } = start();
    restart();
    for (let step = 0; step < 5; step++) {
      assert.ok(!reachesFirst('n3') && !reachesFirst('n2'));
      cluster.advance(50);
    }
    cluster.advance(warmUpMs);
    assert.ok(reachesFirst('n3') && reachesFirst('n2'));
    cluster.finish();
  });

  it('lasts while its ticks are late, but not for ever', () => {
    const { cluster, reachesFirst, restart } = start();
    restart();
    cluster.advance(10 * warmUpMs, 150);
    assert.ok(!reachesFirst('n3'));
    cluster.advance(11 * warmUpMs, 150);
    assert.ok(reachesFirst('n3'));
  });

  it('ends in steps, each for a range of slots', () => {
    const { cluster, restart } = start();
    restart();
    assertSlowStart(cluster, 'n1', 'n3');
  });

  it('takes no further step while its ticks are late', () => {
    const { cluster, restart } = start();
    restart();
    const { probe, slots } = ledSlotsProbe(cluster, 'n1', 'n3');
    cluster.advance(3 * warmUpMs);
    cluster.advance(8 * warmUpMs, 150);
    const led = probe().length;
    assert.ok(led > 0 && led < slots.length);
    cluster.advance(3 * warmUpMs);
    assert.deepEqual(probe(), slots);
  });

  it('does not make blocked clients wait for its notifications', () => {
    const { cluster, key, reachesFirst, restart } = start();
    restart();
    let notifications = 0;
    const subscriber = { take: () => notifications++ };
    cluster.node('n3').pubsub.subscribe(TOPIC_NODES, [topicOfKey(key)], subscriber, () => {});
    cluster.advance(100);
    cluster.hold('n2', 'n1');
    assert.ok(!reachesFirst('n3'));
    assert.ok(notifications > 0);
  });

  it('lets it vote, so that another replica may fail meanwhile', () => {
    const { cluster, reachesFirst, restart } = start();
    restart();
    cluster.advance(100);
    cluster.kill('n2');
    assert.ok(!reachesFirst('n3'));
    assert.equal(cluster.node('n3').figures().updatesWithoutMajority, 0);
  });

  it('lets it lead if all replicas are warming up', () => {
    const { cluster, reachesFirst } = start();
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of cluster.ids) cluster.restart(id);
    cluster.advance(100);
    assert.ok(reachesFirst('n3'));
  });

  it('lasts until it has indexed a collection that became large while it was away', () => {
    const { cluster, reachesFirst, restart } = start();
    restart(() => {
      for (let i = 0; i < 10; i++) reachesFirst('n3', 50);
    });
    const { storage } = cluster.seat('n1');
    const range = storage.range.bind(storage);
    const held: (() => void)[] = [];
    storage.range = (query, done) => void held.push(() => range(query, done));
    cluster.advance(8 * warmUpMs);
    assert.ok(!reachesFirst('n3'));
    storage.range = range;
    for (const resume of held) resume();
    cluster.advance(3 * warmUpMs);
    storage.range = () => assert.fail('the index is built again');
    assert.ok(reachesFirst('n3'));
  });

  it('indexes a collection in use that is too small for a standby copy, before it leads again', () => {
    const { cluster, reachesFirst, restart } = start();
    reachesFirst('n3', 40);
    restart(() => reachesFirst('n3'));
    const scans = countScans(cluster, 'n1');
    cluster.advance(warmUpMs / 2);
    assert.ok(!reachesFirst('n3'));
    cluster.advance(warmUpMs);
    assert.deepEqual([...scans.values()], [1]);
    assert.ok(reachesFirst('n3'));
    assert.deepEqual([...scans.values()], [1]);
  });

  it('indexes no more than the 64 small collections that were used last', () => {
    const { cluster, key, restart } = start();
    const fields = Array.from({ length: 40 }, (_, at) => `field ${at}`);
    const keys = Array.from({ length: 70 }, (_, at) => `{${key}}${at}`);
    const fillAll = (): void => {
      for (const each of keys) {
        cluster.update('n3', each, 'fill', [each, ...fields]);
        cluster.advance(5);
      }
    };
    fillAll();
    restart(fillAll);
    const scans = countScans(cluster, 'n1');
    cluster.advance(8 * warmUpMs);
    assert.deepEqual([...scans.keys()].sort(), keys.slice(-64).sort());
  });

  it('leads within a tick after its predecessor has been idle for 50 ms', () => {
    const { cluster, key, restart } = start();
    restart();
    // The interim leader is active up to the first update that goes to the restarted node.
    for (let step = 0; step < 200; step++) {
      const before = cluster.node('n1').figures().updates;
      const call = cluster.update('n3', key, 'fill', [key, 'field']);
      cluster.advance(5);
      if (cluster.node('n1').figures().updates === before) continue;
      assert.ok(!call.isDone, 'the predecessor still counts as active');
      cluster.advance(50);
      assert.deepEqual([call.isDone, call.error], [true, undefined]);
      return;
    }
    assert.fail('the warm-up did not end');
  });
});
