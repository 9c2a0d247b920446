/** Records of several slots that share an accept phase. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { slotOf } from '../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { PumpedCluster, textOf } from '../../support/pumped-cluster.ts';
import { replyOf } from '../../support/pumped-faults.ts';

/** Five counters at 1, in different slots that n1 leads. */
function counters() {
  const cluster = new PumpedCluster({ limits: { hintBytesMax: 1, repairIntervalMs: 600_000 } });
  const { table } = cluster.node('n1');
  const keys = Array.from({ length: 100 }, (_, at) => `counter${at}`)
    .filter((key) => table.preferenceListOfPartition(table.partitionOfSlot(slotOf(key)))[0] === 'n1')
    .slice(0, 5);
  assert.equal(new Set(keys.map((key) => slotOf(key))).size, 5);
  for (const key of keys) assert.equal(replyOf(cluster, cluster.update('n1', key, 'incr')), 1);
  cluster.advance(100);
  const incrementAll = () => keys.map((key) => cluster.update('n1', key, 'incr'));
  const storedAt = (id: string) => keys.map((key) => textOf(cluster.stored(id, key)));
  return { cluster, keys, incrementAll, storedAt };
}

/** Sets a counter to 10 on all replicas but one. */
function setWithout(cluster: PumpedCluster, key: string, id: string): void {
  const old = cluster.stored(id, key)!;
  cluster.mustWrite('n2', key, '10');
  cluster.advance(100);
  cluster.seat(id).storage.entries.set(rowKeyOf(key), old);
}

describe('updates of several slots in one event-loop iteration', () => {
  it('take as many messages as one update', () => {
    const { cluster, keys, incrementAll, storedAt } = counters();
    const messagesOf = (start: () => unknown): number => {
      const before = cluster.node('n1').figures().messagesSent;
      start();
      cluster.pump();
      return cluster.node('n1').figures().messagesSent - before;
    };
    const one = messagesOf(() => cluster.update('n1', keys[0]!, 'incr'));
    assert.equal(messagesOf(incrementAll), one);
    cluster.advance(100);
    for (const id of cluster.ids) assert.deepEqual(storedAt(id), ['3', '2', '2', '2', '2']);
    cluster.finish();
  });

  for (const stale of ['n1', 'n3']) {
    it(`each run once if ${stale} has missed a write of one key`, () => {
      const { cluster, keys, incrementAll, storedAt } = counters();
      setWithout(cluster, keys[2]!, stale);
      const calls = incrementAll();
      // No time passes, so no record was left in doubt until a retry.
      cluster.pump();
      assert.deepEqual(
        calls.map(({ reply }) => reply),
        [2, 2, 11, 2, 2],
      );
      cluster.advance(100);
      for (const id of cluster.ids) assert.deepEqual(storedAt(id), ['2', '2', '11', '2', '2']);
      cluster.finish();
    });
  }

  it('each run once if their leader dies after the followers have accepted them', () => {
    const { cluster, keys, storedAt } = counters();
    for (const id of ['n2', 'n3']) cluster.hold('n1', id);
    const calls = keys.map((key) => cluster.update('n2', key, 'incr'));
    cluster.pump();
    for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
    for (const id of ['n2', 'n3']) while (cluster.waiting('n1', id).length > 0) cluster.deliver('n1', id);
    cluster.pump();
    cluster.kill('n1');
    cluster.releaseAll();
    assert.deepEqual(
      calls.map((call) => replyOf(cluster, call)),
      [2, 2, 2, 2, 2],
    );
    cluster.advance(100);
    assert.deepEqual(storedAt('n3'), ['2', '2', '2', '2', '2']);
    cluster.finish();
  });
});
