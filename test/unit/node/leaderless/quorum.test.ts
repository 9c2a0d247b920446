/**
 * Quorum reads and writes, message by message: the replies while nodes are down, and the outcomes of guarantee P2.
 * `fail` means that no replica got the row, and every other error is `unknown`.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { rowTime } from '../../../../src/rows/row.ts';
import { FRAME_HEADER_BYTES } from '../../../../src/wire/frame.ts';
import { SLOPPY_QUORUMS, STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster, textOf } from '../../../support/pumped-cluster.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';

const policies = ['PA/EL', 'PA/EC', 'PC/EL', 'PC/EC'] as const;

describe('with all nodes up', () => {
  for (const policy of policies) {
    test(`${policy}: a write or a delete at one node is visible at all nodes`, () => {
      const cluster = new PumpedCluster({ policy });
      cluster.mustWrite('n1', 'plum', 'blue');
      for (const id of cluster.ids) assert.equal(cluster.mustRead(id, 'plum'), 'blue');
      cluster.mustWrite('n2', 'plum', 'green');
      for (const id of cluster.ids) assert.equal(cluster.mustRead(id, 'plum'), 'green');
      cluster.mustWrite('n3', 'plum', undefined);
      for (const id of cluster.ids) assert.equal(cluster.mustRead(id, 'plum'), undefined);
      assert.equal(cluster.mustRead('n1', 'never written'), undefined);
      cluster.finish();
    });
  }

  test('a write completes at the W-th durable acknowledgement, not earlier', () => {
    const cluster = new PumpedCluster({
      policy: { r: 2, w: 2, strict: false, leaderless: true },
      storageAutomatic: false,
    });
    const write = cluster.write('n1', 'plum', 'blue');
    cluster.pump();
    assert.equal(write.isDone, false, 'three write batches are in flight, and none is durable');
    cluster.machine('n1').storage.complete();
    cluster.pump();
    assert.equal(write.isDone, false, 'one acknowledgement');
    cluster.machine('n3').storage.complete();
    cluster.pump();
    assert.equal(write.isDone, true, 'two acknowledgements');
    assert.equal(write.error, undefined);
    cluster.finish();
  });

  test("a write's progress counts acknowledgements after its reply, and is settled at the last", () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS, storageAutomatic: false });
    const write = cluster.write('n1', 'plum', 'blue');
    cluster.pump();
    for (const [id, count] of [
      ['n1', 1],
      ['n2', 2],
      ['n3', 3],
    ] as const) {
      cluster.machine(id).storage.complete();
      cluster.pump();
      if (count < 2) continue;
      assert.equal(write.progress?.acknowledgements, count);
      assert.equal(write.progress?.settled, count === 3);
    }
    assert.equal(cluster.node('n1').stats().requestsInFlight, 0);
    cluster.finish();
  });

  test('a read with R=2 queries one peer, which sends no row if the timestamps are equal', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    cluster.mustWrite('n1', 'plum', 'blue');
    cluster.trace = [];
    assert.equal(cluster.mustRead('n1', 'plum'), 'blue');
    assert.equal(cluster.trace.length, 2);
    assert.match(cluster.trace[1]!, /readEqual$/);
    cluster.finish();
  });
});

describe('with one node down', () => {
  for (const policy of policies) {
    test(`${policy}: writes and reads succeed`, () => {
      const cluster = new PumpedCluster({ policy });
      cluster.mustWrite('n1', 'plum', 'blue');
      cluster.kill('n3');
      cluster.mustWrite('n1', 'plum', 'green');
      for (const id of ['n1', 'n2']) assert.equal(cluster.mustRead(id, 'plum'), 'green');
      cluster.finish();
    });
  }

  test('a read with R=2 returns the latest value at any node after the stale node returns', () => {
    const cluster = new PumpedCluster();
    cluster.mustWrite('n1', 'plum', 'blue');
    cluster.kill('n3');
    cluster.mustWrite('n1', 'plum', 'green');
    cluster.restart('n3');
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, 'plum'), 'green');
    cluster.advance(3000, 100);
    assert.equal(textOf(cluster.stored('n3', 'plum')), 'green', 'n3 has caught up');
    cluster.finish();
  });
});

describe('with two nodes down', () => {
  for (const policy of ['PA/EC', 'PC/EC'] as const) {
    test(`${policy}: a write fails without being stored, and a read fails`, () => {
      const cluster = new PumpedCluster({ policy });
      cluster.kill('n2');
      cluster.kill('n3');
      const write = cluster.write('n1', 'plum', 'blue');
      const read = cluster.read('n1', 'plum');
      // A linearizable request first waits for a majority to return.
      assert.equal(advanceUntil(cluster, () => write.isDone && read.isDone) > 0, policy === 'PC/EC');
      assert.equal(write.error?.code, 'quorum-unreachable');
      assert.equal(write.error?.outcome, 'fail');
      assert.equal(read.error?.outcome, 'none');
      for (const id of cluster.ids) assert.equal(cluster.stored(id, 'plum'), undefined);
      cluster.finish();
    });
  }

  test('PA/EL: writes and reads succeed on the remaining node', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EL' });
    cluster.kill('n2');
    cluster.kill('n3');
    cluster.mustWrite('n1', 'plum', 'blue');
    assert.equal(cluster.mustRead('n1', 'plum'), 'blue');
    cluster.finish();
  });
});

describe('the outcome of a write', () => {
  test('is fail if its timestamp query does not finish by the deadline', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    for (const other of ['n2', 'n3']) cluster.hold(other, 'n1');
    const key = cluster.keyOf('n1');
    const write = cluster.write('n1', key, 'blue', { timeoutMs: 50 });
    cluster.advance(60);
    assert.equal(write.error?.code, 'deadline-exceeded');
    assert.equal(write.error?.outcome, 'fail');
    cluster.finish();
    for (const id of cluster.ids) assert.equal(cluster.stored(id, key), undefined, id);
  });

  test('is unknown if both peers disconnect after it was sent', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    for (const other of ['n2', 'n3']) cluster.hold(other, 'n1');
    const write = cluster.write('n1', 'plum', 'blue');
    cluster.pump();
    cluster.cut('n1', 'n2');
    assert.equal(write.isDone, false, 'n3 may still reply');
    cluster.cut('n1', 'n3');
    assert.equal(write.error?.code, 'quorum-unreachable');
    assert.equal(write.error?.outcome, 'unknown');
    assert.equal(textOf(cluster.stored('n2', 'plum')), 'blue', 'the write was applied');
    cluster.finish();
  });

  test('is unknown if no peer replies by the deadline', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    for (const other of ['n2', 'n3']) cluster.hold(other, 'n1');
    const write = cluster.write('n1', 'plum', 'blue', { timeoutMs: 50 });
    cluster.advance(60);
    assert.equal(write.error?.code, 'deadline-exceeded');
    assert.equal(write.error?.outcome, 'unknown');
    assert.equal(write.progress?.settled, true);
    cluster.finish();
  });

  test("is fail, with storage-full, if every replica's disk is full", () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    for (const { storage } of cluster.machines.values()) {
      storage.writeError = new CodedError('storage-full', 'fail', 'the disk is full');
    }
    const write = cluster.write('n1', 'plum', 'blue');
    cluster.pump();
    assert.equal(write.error?.code, 'storage-full');
    assert.equal(write.error?.outcome, 'fail');
    for (const id of cluster.ids) assert.equal(cluster.stored(id, 'plum'), undefined, id);
    cluster.finish();
  });

  test('is unknown if a disk filled up in the middle of the write batch', () => {
    for (const isLocal of [true, false]) {
      const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
      for (const id of cluster.ids) {
        const outcome = (id === 'n1') === isLocal ? 'unknown' : 'fail';
        cluster.machine(id).storage.writeError = new CodedError('storage-full', outcome, 'the disk is full');
      }
      const write = cluster.write('n1', 'plum', 'blue');
      cluster.pump();
      assert.equal(write.error?.outcome, 'unknown', isLocal ? 'the local disk' : 'the other disks');
      cluster.finish();
    }
  });

  test('is unknown if two disks are full and the third stored the row', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    for (const id of ['n1', 'n2']) {
      cluster.machine(id).storage.writeError = new CodedError('storage-full', 'fail', 'the disk is full');
    }
    cluster.hold('n3', 'n1');
    const write = cluster.write('n1', 'plum', 'blue');
    cluster.pump();
    assert.equal(write.isDone, false, 'the outcome depends on the third replica');
    cluster.release('n3', 'n1');
    cluster.pump();
    assert.equal(write.error?.code, 'storage-full');
    assert.equal(write.error?.outcome, 'unknown');
    assert.equal(textOf(cluster.stored('n3', 'plum')), 'blue');
    cluster.finish();
  });

  test('is unknown if an fsync failed', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    for (const id of cluster.ids) {
      cluster.machine(id).storage.writeError = new CodedError('storage-failed', 'unknown', 'fsync failed');
    }
    const write = cluster.write('n1', 'plum', 'blue');
    cluster.pump();
    assert.equal(write.error?.outcome, 'unknown');
    cluster.finish();
  });

  for (const leader of ['n1', 'n2']) {
    test(`is ok if only the origin's disk fails, and that node then refuses all requests (leader ${leader})`, () => {
      const cluster = new PumpedCluster();
      elect(cluster, leader, 'plum');
      cluster.machine('n1').storage.writeError = new CodedError('storage-failed', 'unknown', 'fsync failed');
      const write = cluster.write('n1', 'plum', 'blue');
      cluster.pump();
      assert.equal(write.error, undefined);
      const later = cluster.write('n1', 'plum', 'green');
      const read = cluster.read('n1', 'plum');
      assert.equal(later.error?.code, 'unavailable');
      assert.equal(later.error?.outcome, 'fail');
      assert.equal(read.error?.code, 'unavailable');
      assert.equal(cluster.mustRead('n2', 'plum'), 'blue');
      assert.equal(cluster.mustRead('n3', 'plum'), 'blue');
      cluster.finish();
    });
  }

  test("is unknown if a replica's storage read fails, and no connection is reset", () => {
    const cluster = new PumpedCluster({ policy: { r: 2, w: 3, strict: false, leaderless: true } });
    cluster.hold('n1', 'n2');
    const write = cluster.write('n1', 'plum', 'blue');
    cluster.pump();
    // A newer row arrives first, so that the late one must be compared with the stored row.
    cluster.write('n3', 'plum', 'grey');
    cluster.pump();
    assert.equal(textOf(cluster.stored('n2', 'plum')), 'grey');
    cluster.machine('n2').storage.getError = new CodedError('storage-failed', 'none', 'read error');
    cluster.release('n1', 'n2');
    cluster.pump();
    assert.equal(write.isDone, true);
    assert.equal(write.error?.outcome, 'unknown');
    assert.deepEqual(cluster.machine('n2').resets, []);
    cluster.finish();
  });

  test("is ok while one node's storage is being reopened, and reads, scans and flushes complete too", () => {
    for (const policy of ['PA/EL', 'PA/EC', 'PC/EC'] as const) {
      const cluster = new PumpedCluster({ policy });
      const key = cluster.keyOf('n1', 'n2', 'n3');
      cluster.mustWrite('n1', key, 'blue');
      const { storage } = cluster.machine('n1');
      storage.getError = new CodedError('unavailable', 'none', 'the database is being reopened');
      storage.rangeError = storage.getError;
      for (const id of cluster.ids) assert.equal(cluster.mustRead(id, key), 'blue');
      cluster.mustWrite('n2', key, 'grey');
      const update = cluster.update('n1', key, 'append', ['!']);
      const scan = cluster.scan('n1', 0, 10);
      const count = cluster.count('n1');
      cluster.pump();
      const flush = cluster.flush('n2');
      cluster.pump();
      for (const call of [update, scan, count, flush]) assert.equal(call.isDone, true);
      assert.equal(flush.error, undefined);
      // The sweep after the flush reads pages, and then each row again. Both reads may be refused.
      cluster.advance(500);
      storage.rangeError = undefined;
      cluster.advance(500);
      storage.getError = undefined;
      cluster.advance(1000);
      assert.equal(cluster.mustRead('n1', key), undefined);
      cluster.mustWrite('n1', key, 'red');
      for (const id of cluster.ids) assert.equal(cluster.mustRead(id, key), 'red');
      cluster.finish();
    }
  });

  test('is unknown at once if a full send queue breaks the connection', () => {
    const cluster = new PumpedCluster({ policy: { r: 2, w: 3, strict: false, leaderless: true } });
    cluster.full('n1', 'n2', true);
    const write = cluster.write('n1', 'plum', 'blue');
    cluster.endIterations();
    assert.equal(write.isDone, true);
    assert.equal(write.error?.outcome, 'unknown');
    cluster.finish();
  });

  test('is reported at once if the send queue fills up in the middle of an event-loop iteration', () => {
    const cluster = new PumpedCluster({
      policy: { r: 2, w: 3, strict: false, leaderless: true },
      limits: { pairBytesMax: 2 * 1024 * 1024 },
    });
    cluster.full('n1', 'n2', true);
    const first = cluster.write('n1', 'plum', 'x'.repeat(1024 * 1024 + 1));
    const second = cluster.write('n1', 'pear', 'blue');
    cluster.endIterations();
    assert.equal(first.isDone, true);
    assert.equal(second.isDone, true, 'the second write found the connection broken');
    cluster.full('n1', 'n2', false);
    cluster.pump();
    cluster.mustWrite('n1', 'plum', 'small');
    cluster.finish();
  });
});

describe('late and duplicate messages', () => {
  test('a reply that arrives after a reconnection is ignored', () => {
    const cluster = new PumpedCluster({ policy: { r: 2, w: 3, strict: false, leaderless: true } });
    cluster.hold('n2', 'n1');
    const write = cluster.write('n1', 'plum', 'blue');
    cluster.pump();
    cluster.cut('n1', 'n2');
    assert.equal(write.error?.outcome, 'unknown');
    cluster.heal('n1', 'n2');
    cluster.pump();
    cluster.release('n2', 'n1');
    cluster.pump();
    assert.equal(write.progress?.acknowledgements, 2, 'the stale STORED does not count');
    cluster.finish();
  });

  test('a reply for a broken connection is not sent on the next one', () => {
    const cluster = new PumpedCluster({
      policy: { r: 2, w: 3, strict: false, leaderless: true },
      storageAutomatic: false,
    });
    const write = cluster.write('n1', 'plum', 'blue');
    cluster.pump();
    cluster.cut('n2', 'n1');
    cluster.heal('n2', 'n1');
    cluster.pump();
    for (const id of cluster.ids) cluster.machine(id).storage.complete();
    cluster.trace = [];
    cluster.pump();
    assert.deepEqual(cluster.trace, ['n3>n1 stored']);
    advanceUntil(cluster, () => write.isDone);
    assert.equal(write.error?.code, 'deadline-exceeded');
    cluster.finish();
  });

  test('a READ that waits for a commit gets a reply within its timeout, or none', () => {
    for (const [waitMs, replies] of [
      [30, 1],
      [60, 0],
    ] as const) {
      const cluster = new PumpedCluster({
        policy: SLOPPY_QUORUMS,
        storageAutomatic: false,
        limits: { hedgeShareMax: 0 },
      });
      const write = cluster.write('n2', 'plum', 'blue');
      cluster.pump();
      for (const id of ['n1', 'n3']) cluster.machine(id).storage.complete();
      cluster.pump();
      assert.equal(write.error, undefined);
      cluster.cut('n1', 'n3');
      const read = cluster.read('n1', 'plum', { timeoutMs: 50 });
      cluster.pump();
      cluster.trace = [];
      cluster.advance(waitMs);
      assert.equal(read.isDone, replies === 0, 'the row of n2 is not durable yet');
      cluster.machine('n2').storage.complete();
      cluster.pump();
      assert.equal(cluster.trace.filter((name) => name.startsWith('n2>n1 read')).length, replies);
      if (replies === 1) assert.equal(textOf(read.value), 'blue');
      else assert.equal(read.error?.code, 'deadline-exceeded');
      cluster.finish();
    }
  });

  test('duplicates of every frame and message change no result', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    const key = cluster.keyOf('n1');
    for (let i = 0; i < 3; i++) {
      const write = cluster.write('n1', key, `value ${i}`);
      const read = cluster.read('n2', key);
      for (let round = 0; round < 40; round++) {
        cluster.endIterations();
        for (const from of cluster.ids) {
          for (const to of cluster.ids) {
            if (from === to || cluster.waiting(from, to).length === 0) continue;
            const frame = cluster.waiting(from, to)[0]!;
            cluster.deliver(from, to);
            // Deliver the same frame again, which is rejected, and then its messages in a new frame, which is accepted.
            cluster.machine(to).node.frame(from, frame);
            const messages = frame.subarray(FRAME_HEADER_BYTES);
            const duplicate = cluster.forge(from, to, (writer) => writer.raw(messages));
            cluster.machine(to).node.frame(from, duplicate);
          }
        }
      }
      assert.equal(write.error, undefined);
      assert.equal(read.error, undefined);
      assert.equal(write.progress?.acknowledgements, 3, 'a duplicate STORED counts once');
      assert.equal(cluster.mustRead('n3', key), `value ${i}`);
    }
    for (const id of cluster.ids) assert.ok(cluster.node(id).stats().framesLate > 0);
    cluster.finish();
  });
});

describe('clocks', () => {
  test('under a strict policy, the later write wins although its node is 400 ms behind', () => {
    const cluster = new PumpedCluster();
    cluster.machine('n2').clock.wallMs -= 400;
    const key = cluster.keyOf('n1', 'n3', 'n2');
    cluster.hold('n1', 'n2');
    cluster.mustWrite('n1', key, 'first');
    cluster.drop('n1', 'n2');
    cluster.release('n1', 'n2');
    cluster.mustWrite('n2', key, 'second');
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, key), 'second');
    cluster.finish();
  });

  test('replicas refuse a row whose timestamp is too far ahead, and raise an alarm', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    cluster.mustWrite('n2', 'plum', 'today');
    // Its monotonic clock advances too, so n1 cannot detect that its wall clock was stepped.
    cluster.machine('n1').clock.wallMs += 10_000;
    cluster.machine('n1').clock.monotonicMs += 10_000;
    const write = cluster.write('n1', 'plum', 'tomorrow');
    cluster.pump();
    assert.equal(write.error?.outcome, 'unknown', 'n1 itself holds it');
    for (const id of ['n2', 'n3']) {
      assert.equal(textOf(cluster.stored(id, 'plum')), 'today');
      assert.equal(cluster.node(id).stats().rowsRefusedClock, 1);
      assert.ok(cluster.machine(id).events.includes('row-refused-clock'));
    }
    cluster.machine('n1').clock.wallMs -= 10_000;
    const refused = cluster.write('n1', 'pear', 'stamped above tomorrow');
    assert.equal(refused.error?.code, 'clock-offset');
    assert.equal(refused.error?.outcome, 'fail');
    for (const id of cluster.ids) assert.equal(cluster.stored(id, 'pear'), undefined);
    cluster.mustWrite('n2', 'plum', 'still today');
    assert.ok(rowTime(cluster.stored('n2', 'plum')!) < cluster.machine('n2').clock.wallMs + 500);
    cluster.finish();
  });

  test('an expired row reads as missing, before and after the sweep reclaims it', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' });
    const call = cluster.call<never>('write with a TTL');
    const expireAt = cluster.machine('n1').clock.wallMs + 100;
    const body = { kind: 1, value: new Uint8Array([65]), expireAt };
    cluster.node('n1').write('plum', body, {}, call.done);
    cluster.pump();
    assert.equal(cluster.mustRead('n2', 'plum'), 'A');
    cluster.advance(101);
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, 'plum'), undefined);
    cluster.advance(200_000, 250);
    for (const id of cluster.ids) {
      assert.equal(textOf(cluster.stored(id, 'plum')), '', 'only the timestamp is left');
      assert.equal(cluster.mustRead(id, 'plum'), undefined);
    }
    cluster.finish();
  });
});
