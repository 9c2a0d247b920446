/** A node's limits: which requests are refused, that a refused request has no effect, and what does not count. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

describe('limits', () => {
  test('requests beyond requestsMax are refused at once, without effect, and counted', () => {
    const cluster = new PumpedCluster({ limits: { requestsMax: 3 } });
    for (const other of ['n2', 'n3']) cluster.hold(other, 'n1');
    const admitted = [1, 2, 3].map((i) => cluster.write('n1', `key ${i}`, 'v'));
    const write = cluster.write('n1', 'plum', 'v');
    const read = cluster.read('n1', 'plum');
    const update = cluster.update('n1', 'plum', 'incr');
    const scan = cluster.scan('n1', 0, 10);
    const flush = cluster.flush('n1');
    for (const call of [write, read, update, scan, flush]) assert.equal(call.error?.code, 'overloaded');
    assert.deepEqual(
      [write, read, update, flush].map((call) => call.error?.outcome),
      ['fail', 'none', 'fail', 'fail'],
    );
    assert.equal(cluster.node('n1').stats().failuresOverload, 5);
    cluster.releaseAll();
    cluster.pump();
    const reasons = () =>
      cluster
        .node('n1')
        .status()
        .reasons.map(({ code }) => code);
    cluster.advance(1000, 100);
    assert.deepEqual(reasons(), ['overloaded']);
    cluster.advance(15_000, 100);
    assert.deepEqual(reasons(), []);
    assert.ok(admitted.every((call) => call.error === undefined));
    cluster.finish();
  });

  test('acknowledged writes that wait for a slow replica have their own limit, four times requestsMax', () => {
    const cluster = new PumpedCluster({ limits: { requestsMax: 3 }, policy: SLOPPY_QUORUMS });
    const stats = () => cluster.node('n1').stats();
    cluster.hold('n3', 'n1');
    for (let i = 0; i < 12; i++) {
      cluster.mustWrite('n1', `key ${i}`, 'v');
      assert.equal(stats().requestsInFlight, 0);
      assert.equal(stats().writesUnsettled, i + 1);
    }
    assert.equal(cluster.write('n1', 'plum', 'v').error?.code, 'overloaded', 'memory stays bounded');
    assert.equal(cluster.read('n1', 'plum').error?.code, 'overloaded');
    cluster.releaseAll();
    cluster.pump();
    assert.equal(stats().writesUnsettled, 0);
    cluster.mustWrite('n1', 'plum', 'v');
    const lost = cluster.write('n1', 'pear', 'v', { policy: { r: 1, w: 1, strict: false }, timeoutMs: 50 });
    cluster.hold('n2', 'n1');
    cluster.hold('n3', 'n1');
    cluster.pump();
    assert.equal(lost.error, undefined);
    assert.equal(stats().writesUnsettled, 1);
    cluster.advance(60);
    assert.equal(stats().writesUnsettled, 0, 'the write is abandoned at its deadline');
    assert.equal(stats().requestsInFlight, 0);
    cluster.finish();
  });

  test('an oversized value and an oversized key are refused', () => {
    const cluster = new PumpedCluster();
    const login = cluster.write('n1', 'login', 'x'.repeat(12_000));
    const page = cluster.write('n1', 'page', 'x'.repeat(8 * 1024 * 1024));
    cluster.pump();
    assert.ok(login.isDone && page.isDone);
    assert.deepEqual([login.error, page.error], [undefined, undefined], 'sessions and cached pages fit');
    const pair = cluster.write('n1', 'plum', 'x'.repeat(9 * 1024 * 1024));
    assert.equal(pair.error?.code, 'pair-too-large');
    assert.equal(pair.error?.outcome, 'fail');
    const key = cluster.read('n1', 'x'.repeat(40_000));
    assert.equal(key.error?.code, 'pair-too-large');
    cluster.finish();
  });

  test('stop fails all requests in flight, and refuses new ones', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    const keys = Array.from({ length: 20 }, (_, i) => `key ${i}`);
    for (const other of ['n2', 'n3', 'n4', 'n5']) cluster.hold(other, 'n1');
    const calls = keys.flatMap((key) => [
      cluster.read('n1', key),
      cluster.write('n1', key, 'v'),
      cluster.update('n1', key, 'incr'),
      cluster.update('n1', key, 'incr'),
    ]);
    calls.push(cluster.scan('n1', 0, 10), cluster.flush('n1'));
    cluster.pump();
    cluster.node('n1').stop();
    for (const call of calls) {
      assert.equal(call.isDone, true);
      assert.notEqual(call.error, undefined);
    }
    assert.equal(cluster.node('n1').stats().requestsInFlight, 0);
    assert.equal(cluster.read('n1', 'plum').error?.code, 'unavailable');
    assert.equal(cluster.write('n1', 'plum', 'v').error?.code, 'unavailable');
    cluster.finish();
  });

  test('a callback can issue the next request synchronously', () => {
    const cluster = new PumpedCluster();
    let left = 50;
    const again = (): void => {
      if (left-- === 0) return;
      const id = cluster.ids[left % 3]!;
      const call = cluster.call<never>('one of many', again);
      if (left % 2 === 0) cluster.node(id).read('plum', {}, call.done);
      else cluster.node(id).write('plum', { kind: 1, value: new Uint8Array(3), expireAt: 0 }, {}, call.done);
    };
    again();
    cluster.pump();
    assert.equal(left, -1);
    cluster.finish();
  });
});
