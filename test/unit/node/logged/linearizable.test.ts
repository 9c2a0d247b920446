/**
 * Strict quorums step by step: read repair before the reply, which acknowledgements count for it, flush marks,
 * tombstones, and storage failures.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { SLOPPY_QUORUMS, STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster, textOf } from '../../../support/pumped-cluster.ts';
import { advanceUntil, outcomeOf } from '../../../support/pumped-faults.ts';

/** Writes `text` so that only n1 holds it. */
function onlyAtFirst(cluster: PumpedCluster, key: string, text: string | undefined): void {
  for (const other of ['n2', 'n3']) cluster.hold('n1', other);
  const write = cluster.write('n1', key, text, { policy: { r: 1, w: 1, strict: false } });
  cluster.pump();
  assert.equal(write.error, undefined);
  for (const other of ['n2', 'n3']) cluster.drop('n1', other);
  cluster.releaseAll();
}

/** Makes the stored row fail its checksum. */
function damage(cluster: PumpedCluster, id: string, key: string): void {
  const bytes = new Uint8Array(cluster.stored(id, key)!);
  bytes[bytes.length - 1]! ^= 4;
  cluster.machine(id).storage.entries.set(rowKeyOf(key), bytes);
}

describe('read repair', () => {
  test('under a strict quorum, a read returns only after the write-back is durable', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'old');
    onlyAtFirst(cluster, key, 'new');
    for (const id of ['n2', 'n3']) cluster.machine(id).storage.automatic = false;
    const read = cluster.read('n1', key);
    cluster.pump();
    assert.equal(read.isDone, false, 'n2 and n3 have not stored the row yet');
    cluster.machine('n2').storage.complete();
    assert.equal(read.isDone, false);
    cluster.trace = [];
    cluster.pump();
    assert.deepEqual(cluster.trace, ['n2>n1 stored']);
    assert.equal(textOf(read.value), 'new');
    assert.equal(cluster.node('n1').stats().repairsBlocking, 1);
    assert.equal(textOf(cluster.stored('n2', key)), 'new');
    cluster.finish();
  });

  test('under a sloppy quorum, a read returns first and repairs afterwards', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'old');
    onlyAtFirst(cluster, key, 'new');
    cluster.trace = [];
    const read = cluster.read('n1', key);
    cluster.hold('n1', 'n2');
    cluster.endIterations();
    cluster.deliver('n1', 'n2');
    cluster.pump();
    assert.equal(textOf(read.value), 'new');
    assert.equal(textOf(cluster.stored('n2', key)), 'old', 'the repair is still in flight');
    cluster.release('n1', 'n2');
    cluster.pump();
    assert.equal(textOf(cluster.stored('n2', key)), 'new');
    assert.deepEqual(cluster.trace, ['n1>n2 read', 'n2>n1 readTimestamp', 'n1>n2 write']);
    assert.equal(cluster.node('n1').stats().repairsAfter, 1);
    cluster.finish();
  });

  test('once one read has returned the new row, all later reads do', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'old');
    onlyAtFirst(cluster, key, 'new');
    assert.equal(cluster.mustRead('n1', key), 'new');
    cluster.kill('n1');
    assert.equal(cluster.mustRead('n2', key), 'new');
    assert.equal(cluster.mustRead('n3', key), 'new');
    cluster.finish();
  });

  test('a tombstone is written back like any row', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'old');
    onlyAtFirst(cluster, key, undefined);
    assert.equal(cluster.mustRead('n1', key), undefined);
    cluster.kill('n1');
    for (const id of ['n2', 'n3']) assert.equal(cluster.mustRead(id, key), undefined);
    cluster.finish();
  });

  test('a replica that fails to store the write-back does not count', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'old');
    onlyAtFirst(cluster, key, 'new');
    cluster.machine('n2').storage.writeError = new CodedError('storage-full', 'fail', 'full');
    cluster.hold('n1', 'n3');
    const read = cluster.read('n1', key);
    cluster.pump();
    assert.equal(read.isDone, false, 'n2 refused it, n3 may still store it');
    cluster.release('n1', 'n3');
    cluster.pump();
    assert.equal(textOf(read.value), 'new');
    assert.equal(textOf(cluster.stored('n3', key)), 'new');
    cluster.finish();
  });

  test('a read fails if no replica can store the write-back', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'old');
    onlyAtFirst(cluster, key, 'new');
    for (const id of ['n2', 'n3']) {
      cluster.machine(id).storage.writeError = new CodedError('storage-full', 'fail', 'full');
    }
    const read = cluster.read('n1', key);
    advanceUntil(cluster, () => read.isDone);
    assert.equal(read.error?.code, 'quorum-unreachable');
    cluster.finish();
  });

  test('the local replica counts at once if it has meanwhile received the row', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    cluster.disableDetours();
    const key = cluster.keyOf('n2', 'n1', 'n3');
    cluster.mustWrite('n2', key, 'old');
    cluster.kill('n3');
    // n1 reads while n2's write is in flight to n1, and n2 replies to the read with the new row.
    cluster.hold('n2', 'n1');
    const write = cluster.write('n2', key, 'new', { policy: { r: 1, w: 1, strict: false } });
    cluster.pump();
    assert.equal(write.error, undefined);
    const read = cluster.read('n1', key);
    cluster.pump();
    assert.equal(read.isDone, false);
    cluster.deliver('n2', 'n1');
    cluster.endIteration('n1');
    assert.equal(textOf(cluster.stored('n1', key)), 'new', 'the write arrived first');
    cluster.release('n2', 'n1');
    cluster.pump();
    assert.equal(read.isDone, true, 'both replicas hold the row');
    assert.equal(textOf(read.value), 'new');
    cluster.finish();
  });

  test('an acknowledged write-back counts only for the row that was sent', () => {
    // n1 has a newer row in its write batch, which becomes durable while an older row is being written back. The STORED
    // for the older row must not count for the newer one.
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'oldest');
    // Only n2 holds `old`.
    for (const other of ['n1', 'n3']) cluster.hold('n2', other);
    cluster.write('n2', key, 'old', { policy: { r: 1, w: 1, strict: false } });
    cluster.pump();
    for (const other of ['n1', 'n3']) cluster.drop('n2', other);
    cluster.releaseAll();
    // n1 is still storing `new`, and its messages to the others are lost.
    cluster.advance(5);
    cluster.machine('n1').storage.automatic = false;
    const write = cluster.write('n1', key, 'new', {
      policy: { r: 1, w: 3, strict: false, leaderless: true },
    });
    cluster.endIteration('n1');
    for (const other of ['n2', 'n3']) cluster.drop('n1', other);
    // The read goes to n2, and the hedge to n3. Both reply before n1's own disk does.
    cluster.hold('n2', 'n1');
    const read = cluster.read('n1', key);
    cluster.pump();
    cluster.advance(50);
    assert.equal(cluster.node('n1').stats().hedges, 1);
    cluster.hold('n1', 'n3');
    cluster.release('n2', 'n1');
    cluster.pump();
    assert.equal(read.isDone, false, 'the older row is being written back to n3');
    cluster.hold('n1', 'n2');
    cluster.machine('n1').storage.complete();
    cluster.pump();
    cluster.deliver('n1', 'n3');
    cluster.pump();
    assert.equal(textOf(cluster.stored('n3', key)), 'old');
    const holders = cluster.ids.filter((id) => textOf(cluster.stored(id, key)) === 'new');
    assert.deepEqual(holders, ['n1'], 'only one replica holds the newer row');
    assert.equal(textOf(read.value), 'old', 'the newer row must not be returned');
    cluster.machine('n1').storage.automatic = true;
    advanceUntil(cluster, () => write.isDone);
    cluster.finish();
  });
});

describe('flush', () => {
  test('a flush hides all earlier writes on all nodes, but not later ones', () => {
    for (const policy of ['PA/EC', 'PC/EC'] as const) {
      const cluster = new PumpedCluster({ policy });
      for (let i = 0; i < 20; i++) cluster.mustWrite(cluster.ids[i % 3]!, `key ${i}`, 'v');
      const flush = cluster.flush('n2');
      cluster.pump();
      assert.equal(flush.error, undefined);
      for (const id of cluster.ids) {
        for (let i = 0; i < 20; i++) assert.equal(cluster.mustRead(id, `key ${i}`), undefined);
      }
      cluster.mustWrite('n3', 'key 0', 'again');
      for (const id of cluster.ids) assert.equal(cluster.mustRead(id, 'key 0'), 'again');
      cluster.advance(500);
      for (const id of cluster.ids) {
        assert.equal(cluster.stored(id, 'key 1'), undefined, 'the sweep removed the row');
      }
      cluster.finish();
    }
  });

  test('a flush at a node with a slow clock covers all acknowledged writes', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' });
    cluster.machine('n3').clock.wallMs -= 400;
    cluster.hold('n1', 'n3');
    const key = cluster.keyOf('n1', 'n2');
    cluster.mustWrite('n1', key, 'v');
    cluster.drop('n1', 'n3');
    cluster.release('n1', 'n3');
    const flush = cluster.flush('n3');
    cluster.pump();
    assert.equal(flush.error, undefined);
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, key), undefined);
    cluster.finish();
  });

  test('a node that missed a flush learns its mark from a read, or from a heartbeat', () => {
    for (const way of ['read', 'heartbeat'] as const) {
      const cluster = new PumpedCluster();
      cluster.mustWrite('n1', 'plum', 'old');
      cluster.advance(20);
      cluster.isolate('n3');
      const flush = cluster.flush('n1');
      cluster.pump();
      assert.equal(flush.error, undefined, 'N-W nodes may be unreachable');
      assert.equal(textOf(cluster.stored('n3', 'plum')), 'old');
      cluster.healAll();
      cluster.pump();
      if (way === 'read') assert.equal(cluster.mustRead('n3', 'plum'), undefined);
      else cluster.advance(250);
      const local = { policy: { r: 1, w: 1, strict: false } };
      assert.equal(cluster.mustRead('n3', 'plum', local), undefined, 'n3 has the mark');
      cluster.finish();
    }
  });

  test('a row from before a flush that arrives after it is not stored', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.hold('n1', 'n3');
    cluster.mustWrite('n1', key, 'late');
    const flush = cluster.flush('n2');
    cluster.pump();
    assert.equal(flush.error, undefined);
    cluster.release('n1', 'n3');
    cluster.pump();
    assert.equal(cluster.stored('n3', key), undefined, 'the row is dropped on arrival');
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, key), undefined);
    cluster.finish();
  });

  test('a flush without a quorum fails, and flushes nothing', () => {
    const cluster = new PumpedCluster();
    cluster.mustWrite('n1', 'plum', 'v');
    cluster.isolate('n1');
    const flush = cluster.flush('n1');
    cluster.pump();
    assert.equal(flush.error?.outcome, 'fail');
    cluster.healAll();
    cluster.pump();
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, 'plum'), 'v');
    cluster.finish();
  });

  for (const [name, policy] of [
    ['the log', 'PC/EC'],
    ['strict quorums', STRICT_QUORUMS],
  ] as const) {
    test(`with ${name}, a crash of all nodes does not undo a flush that a read has observed`, () => {
      for (let writes = 0, isShown = false; !isShown; writes++) {
        assert.ok(writes < 50, 'the flush takes effect');
        const cluster = new PumpedCluster({ policy });
        cluster.mustWrite('n1', 'plum', 'v');
        cluster.advance(100);
        for (const { storage } of cluster.machines.values()) storage.automatic = false;
        cluster.flush('n1');
        cluster.pump();
        for (let at = 0; at < writes; at++) {
          const { storage } = cluster.machine(cluster.ids[at % 3]!);
          if (storage.pending.length > 0) storage.complete();
          cluster.pump();
        }
        const reads = cluster.ids.map((id) => cluster.read(id, 'plum'));
        cluster.pump();
        isShown = reads.some(
          ({ isDone, error, value }) => isDone && error === undefined && value === undefined,
        );
        if (!isShown) continue;
        for (const id of cluster.ids) cluster.kill(id);
        for (const id of cluster.ids) cluster.restart(id);
        for (const id of cluster.ids) {
          const read = cluster.read(id, 'plum');
          assert.deepEqual([outcomeOf(cluster, read), read.value], ['ok', undefined]);
        }
      }
    });
  }
});

describe('damaged rows', () => {
  test('a coordinator whose row is damaged returns the row of the other replicas', () => {
    const cluster = new PumpedCluster();
    cluster.mustWrite('n1', 'plum', 'blue');
    const damaged = new Uint8Array(cluster.stored('n1', 'plum')!);
    damaged[34]! ^= 4;
    for (const [key, value] of cluster.machine('n1').storage.entries) {
      if (value.length === damaged.length) cluster.machine('n1').storage.entries.set(key, damaged);
    }
    assert.equal(cluster.mustRead('n1', 'plum'), 'blue');
    assert.equal(cluster.mustRead('n2', 'plum'), 'blue');
    assert.equal(cluster.mustRead('n3', 'plum'), 'blue');
    assert.ok(cluster.node('n1').stats().rowsDamaged > 0);
    const alone = cluster.read('n1', 'plum', { policy: { r: 1, w: 1, strict: false } });
    cluster.pump();
    assert.equal(textOf(alone.value), 'blue', 'R=1 too');
    cluster.finish();
  });

  for (const policy of ['PA/EL', 'PA/EC', 'PC/EC'] as const) {
    test(`${policy}: a read repairs the coordinator's own damaged row`, () => {
      const cluster = new PumpedCluster({ policy });
      cluster.mustWrite('n1', 'plum', 'blue');
      // A leader reads the row from its overlay until the entry is stable.
      cluster.advance(30);
      const intact = cluster.stored('n1', 'plum')!;
      damage(cluster, 'n1', 'plum');
      assert.equal(cluster.mustRead('n1', 'plum'), 'blue');
      assert.deepEqual(cluster.stored('n1', 'plum'), intact);
      const { repairsAfter, rowsDamaged } = cluster.node('n1').stats();
      assert.equal(repairsAfter, 1);
      assert.equal(cluster.mustRead('n1', 'plum'), 'blue');
      assert.equal(cluster.node('n1').stats().rowsDamaged, rowsDamaged, 'the row is intact now');
      cluster.finish();
    });
  }

  test('a damaged row that no other replica has is replaced by their older one, once no write can depend on it', () => {
    for (const policy of ['PA/EL', 'PA/EC', 'PC/EC'] as const) {
      const cluster = new PumpedCluster({ policy });
      const key = cluster.keyOf('n1', 'n2', 'n3');
      cluster.mustWrite('n1', key, 'old');
      onlyAtFirst(cluster, key, 'new');
      damage(cluster, 'n1', key);
      const bytes = cluster.stored('n1', key);
      assert.equal(cluster.mustRead('n1', key), 'old');
      assert.deepEqual(
        cluster.stored('n1', key),
        bytes,
        'a write with so recent a timestamp may be in flight',
      );
      cluster.advance(70_000, 100);
      assert.equal(cluster.mustRead('n1', key), 'old');
      // The repair read from all other replicas, whatever the policy.
      assert.deepEqual(cluster.stored('n1', key), cluster.stored('n2', key));
      cluster.finish();
    }
  });

  test('empty replies from fallback nodes do not delete a damaged row that a strict write depends on', () => {
    const strict = { policy: STRICT_QUORUMS };
    const cluster = new PumpedCluster({
      nodes: 4,
      policy: SLOPPY_QUORUMS,
      limits: { repairIntervalMs: 3_600_000 },
    });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.hold('n1', 'n3');
    cluster.mustWrite('n1', key, 'kept', strict);
    cluster.drop('n1', 'n3');
    cluster.releaseAll();
    cluster.kill('n2');
    for (const { clock } of cluster.machines.values()) clock.wallMs += 100_000;
    damage(cluster, 'n1', key);
    assert.equal(cluster.mustRead('n1', key), undefined, 'a sloppy read may miss the write');
    cluster.pump();
    assert.notEqual(cluster.stored('n1', key), undefined);
    assert.equal(cluster.read('n3', key, strict).isDone, false);
    cluster.restart('n2');
    cluster.advance(3000, 20);
    assert.equal(cluster.mustRead('n3', key, strict), 'kept');
    cluster.finish();
  });

  test('a strict read that writes back also repairs the local damaged row', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'old');
    cluster.hold('n1', 'n3');
    cluster.mustWrite('n1', key, 'new', { policy: SLOPPY_QUORUMS });
    cluster.drop('n1', 'n3');
    cluster.releaseAll();
    damage(cluster, 'n1', key);
    assert.equal(cluster.mustRead('n1', key), 'new');
    const { repairsBlocking, repairsAfter } = cluster.node('n1').stats();
    assert.deepEqual([repairsBlocking, repairsAfter], [1, 1]);
    for (const id of cluster.ids) assert.equal(textOf(cluster.stored(id, key)), 'new');
    cluster.finish();
  });
});
