/** A node that drains or announces its shutdown accepts no new requests, and finishes those in flight. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { elect, leaderOf } from '../../../support/pumped-logs.ts';

describe('a node that drains', () => {
  test('finishes requests in flight, and refuses new ones with an error that says nothing was done', () => {
    const cluster = new PumpedCluster();
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n2', key, 'before');
    const write = cluster.write('n1', key, 'begun');
    const read = cluster.read('n1', key);
    cluster.node('n1').drain();
    const late = [cluster.write('n1', key, 'x'), cluster.read('n1', key), cluster.update('n1', key, 'incr')];
    for (const { error } of late) assert.equal(error?.code, 'unavailable');
    assert.deepEqual(
      late.map(({ error }) => error?.outcome),
      ['fail', 'none', 'fail'],
    );
    assert.match(late[0]!.error!.message, /^this node is draining; nothing was done$/);
    for (const { error } of [cluster.scan('n1', 0, 10), cluster.count('n1'), cluster.flush('n1')]) {
      assert.equal(error?.code, 'unavailable');
    }
    cluster.pump();
    assert.deepEqual([write.isDone, write.error, read.error], [true, undefined, undefined]);
    assert.equal(cluster.node('n1').stats().requestsInFlight, 0);
    assert.equal(cluster.mustRead('n3', key), 'begun');
    cluster.finish();
  });

  test('is skipped by nodes that forward requests', () => {
    const cluster = new PumpedCluster({ nodes: 4 });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.node('n1').drain();
    // n4 is not a replica, and n2 is not the primary, so both would send the update to n1 first.
    for (const [at, sum] of [
      ['n4', 1],
      ['n2', 2],
    ] as const) {
      const call = cluster.update(at, key, 'incr');
      cluster.pump();
      assert.deepEqual([call.isDone, call.error, Number(call.reply)], [true, undefined, sum]);
    }
    cluster.mustWrite('n4', key, '7');
    assert.equal(cluster.mustRead('n4', key), '7');
    cluster.finish();
  });

  test('hands over its leadership without waiting for a timeout', () => {
    const cluster = new PumpedCluster();
    elect(cluster, 'n1', 'count');
    const calls = cluster.ids.map((id) => cluster.update(id, 'count', 'incr'));
    cluster.node('n1').drain();
    cluster.pump();
    assert.match(leaderOf(cluster, 'count') ?? '', /^n[23]$/);
    assert.deepEqual(calls.map(({ reply }) => reply).sort(), [1, 2, 3]);
    cluster.finish();
  });

  test('counts a committed write as in flight until W replicas have it', () => {
    const cluster = new PumpedCluster({ policy: { r: 1, w: 3, strict: true } });
    elect(cluster, 'n2', 'key');
    const { storage } = cluster.machine('n3');
    storage.automatic = false;
    const write = cluster.write('n1', 'key', 'v');
    cluster.node('n1').drain();
    cluster.advance(50);
    assert.deepEqual([write.isDone, cluster.node('n1').stats().requestsInFlight], [false, 1]);
    storage.automatic = true;
    storage.complete();
    cluster.advance(50);
    assert.deepEqual([write.isDone, write.error], [true, undefined]);
    assert.equal(cluster.node('n1').stats().requestsInFlight, 0);
    cluster.finish();
  });

  test('still acts as a replica, so a write with W=N is acknowledged', () => {
    const cluster = new PumpedCluster({ policy: { r: 1, w: 3, strict: true } });
    cluster.node('n1').drain();
    cluster.mustWrite('n2', cluster.keyOf('n2', 'n1', 'n3'), 'v');
    cluster.finish();
  });
});

describe('a node that announces its shutdown', () => {
  /** Starts a write at n2 that needs n1. n1 is still storing the row when it announces its shutdown. */
  const writeInFlight = () => {
    const cluster = new PumpedCluster({ policy: { r: 1, w: 3, strict: false, leaderless: true } });
    const key = cluster.keyOf('n2', 'n1', 'n3');
    cluster.machine('n1').storage.automatic = false;
    const call = cluster.write('n2', key, 'v');
    cluster.pump();
    cluster.node('n1').stop();
    cluster.pump();
    const seen = cluster.node('n2').members();
    assert.equal(seen.find(({ id }) => id === 'n1')?.status, 'left');
    assert.equal(call.isDone, false, 'the write waits while n1 is connected');
    return { cluster, key, call };
  };

  test('still has its acknowledgements counted while it is connected', () => {
    const { cluster, call } = writeInFlight();
    const { storage } = cluster.machine('n1');
    while (storage.pending.length > 0) storage.complete();
    cluster.pump();
    assert.deepEqual([call.isDone, call.error], [true, undefined]);
    cluster.kill('n1');
    cluster.finish();
  });

  test('makes the outcome of a pending write unknown when it disconnects', () => {
    const { cluster, call } = writeInFlight();
    cluster.kill('n1');
    assert.deepEqual([call.isDone, call.error?.outcome], [true, 'unknown']);
    cluster.finish();
  });

  test('is sent no new requests', () => {
    const { cluster, key } = writeInFlight();
    cluster.trace.length = 0;
    const next = cluster.write('n2', key, 'w', { policy: SLOPPY_QUORUMS });
    cluster.pump();
    assert.deepEqual([next.isDone, next.error], [true, undefined]);
    assert.deepEqual(
      cluster.trace.filter((message) => message.startsWith('n2>n1')),
      [],
    );
    cluster.kill('n1');
    cluster.finish();
  });
});
