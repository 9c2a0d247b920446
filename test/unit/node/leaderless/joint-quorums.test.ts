/**
 * Leaderless requests while a topology change moves their partition: there are two replica sets, and nodes may be on
 * adjacent epochs.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import type { RequestOptions, ScanPage } from '../../../../src/node/api/api.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import type { NodeId } from '../../../../src/ports/transport.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { TIMESTAMP_NONE } from '../../../../src/rows/row.ts';
import { writeRead } from '../../../../src/wire/messages.ts';
import { SLOPPY_QUORUMS, STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import type { Owners } from '../../../support/moving-partition.ts';
import { MovingPartitionCluster } from '../../../support/moving-partition.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { textOf } from '../../../support/pumped-cluster.ts';

const key = 'key';
const quorums = { policy: STRICT_QUORUMS };

/** A write that needs two acknowledgements from replicas, and reads nothing first. */
const blind: RequestOptions = { policy: { r: 1, w: 2, strict: true, leaderless: true } };

/** Holds the frames from `from` to each node of `to`. */
function holdFrom(cluster: MovingPartitionCluster, from: NodeId, ...to: readonly NodeId[]): void {
  for (const other of to) cluster.hold(from, other);
}

function dropFrom(cluster: MovingPartitionCluster, from: NodeId, ...to: readonly NodeId[]): void {
  for (const other of to) cluster.drop(from, other);
}

describe('a write while its partition moves', () => {
  for (const mutant of [undefined, 'joint-write-one-set']) {
    const isCorrect = mutant === undefined;
    test(`${isCorrect ? 'waits' : `mutant ${mutant}: does not wait`} for W acknowledgements from both replica sets`, async () => {
      const cluster = new MovingPartitionCluster(2, { ...quorums, ...(await nodesWithMutant(mutant)) });
      holdFrom(cluster, 'n1', 'n3', 'n4');
      const write = cluster.write('n1', key, 'new', blind);
      cluster.pump();
      // n1 and n2 are a quorum of the old set, but only n2 is in the new one.
      assert.equal(write.isDone, !isCorrect);
      if (isCorrect) {
        cluster.release('n1', 'n4');
        cluster.pump();
        assert.equal(write.isDone, true);
        assert.equal(write.error, undefined);
      }
      dropFrom(cluster, 'n1', 'n3', ...(isCorrect ? [] : ['n4']));
      cluster.releaseAll();
      cluster.learn(3);
      cluster.isolate('n2');
      // A read quorum of the new set must intersect the write.
      const read = cluster.read('n3', key);
      cluster.pump();
      assert.equal(textOf(read.value), isCorrect ? 'new' : undefined);
      cluster.finish();
    });
  }

  test('is replanned in a new epoch: acknowledgements are kept, and the new replica is sent the row', () => {
    const cluster = new MovingPartitionCluster(1, { policy: SLOPPY_QUORUMS });
    holdFrom(cluster, 'n1', 'n2', 'n3');
    const write = cluster.write('n1', key, 'new');
    cluster.pump();
    assert.equal(write.isDone, false, 'only n1 has stored the row');
    cluster.trace = [];
    cluster.learn(2, 'n1');
    cluster.release('n1', 'n3');
    cluster.pump();
    // n1 and n3 are a quorum of the old set, and n3 and n4 of the new one.
    assert.deepEqual(cluster.trace.filter((line) => line.startsWith('n1>')).sort(), [
      'n1>n3 write',
      'n1>n4 write',
    ]);
    assert.equal(write.isDone, true);
    assert.equal(write.error, undefined);
    cluster.releaseAll();
    cluster.finish();
  });

  for (const mutant of [undefined, 'request-not-replanned']) {
    const isCorrect = mutant === undefined;
    test(`${isCorrect ? 'is not acknowledged' : `mutant ${mutant}: is acknowledged`} by a quorum of a past epoch`, async () => {
      const cluster = new MovingPartitionCluster(
        1,
        { ...quorums, ...(await nodesWithMutant(mutant)) },
        {
          old: ['n1', 'n2', 'n3'],
          next: ['n1', 'n3', 'n4'],
        },
      );
      holdFrom(cluster, 'n1', 'n2', 'n3');
      cluster.machine('n1').storage.writeError = new CodedError('storage-full', 'fail', 'the disk is full');
      const write = cluster.write('n1', key, 'new', blind);
      cluster.pump();
      cluster.machine('n1').storage.writeError = undefined;
      assert.equal(write.isDone, false);
      cluster.learn(2);
      // All nodes know the epoch, and n4 compares itself with every old replica. None of them has the row.
      for (const id of ['n1', 'n2', 'n3']) assert.equal(cluster.stored(id, key), undefined);
      cluster.hold('n1', 'n4');
      cluster.learn(3);
      cluster.release('n1', 'n2');
      cluster.release('n1', 'n3');
      cluster.pump();
      assert.equal(
        write.isDone,
        !isCorrect,
        'n2 and n3 are a quorum of the old set, but only n3 is in the new one',
      );
      cluster.release('n1', 'n4');
      cluster.pump();
      assert.equal(write.error, undefined);
      cluster.isolate('n3');
      const read = cluster.read('n4', key);
      cluster.pump();
      assert.equal(textOf(read.value), isCorrect ? 'new' : undefined);
      cluster.finish();
    });
  }

  test('fails without sending anything if one set has too few live replicas', () => {
    const cluster = new MovingPartitionCluster(2, quorums);
    for (const id of ['n3', 'n4']) cluster.kill(id);
    const write = cluster.write('n1', key, 'new', blind);
    cluster.pump();
    assert.equal(write.error?.code, 'quorum-unreachable');
    assert.equal(write.error?.outcome, 'fail');
    assert.equal(cluster.stored('n1', key), undefined);
    for (const id of ['n3', 'n4']) cluster.restart(id);
    cluster.finish();
  });

  test('has an unknown outcome if one set loses its quorum while it is in flight', () => {
    const cluster = new MovingPartitionCluster(2, quorums);
    holdFrom(cluster, 'n1', 'n3', 'n4');
    const write = cluster.write('n1', key, 'new', blind);
    cluster.pump();
    for (const id of ['n3', 'n4']) cluster.kill(id);
    cluster.pump();
    assert.equal(write.error?.code, 'quorum-unreachable');
    assert.equal(write.error?.outcome, 'unknown');
    for (const id of ['n3', 'n4']) cluster.restart(id);
    cluster.finish();
  });

  test('counts a restarted replica in neither set until it has acknowledged the row again', () => {
    const cluster = new MovingPartitionCluster(2, quorums);
    holdFrom(cluster, 'n1', 'n3', 'n4');
    const write = cluster.write('n1', key, 'new', blind);
    cluster.pump();
    cluster.kill('n2');
    cluster.restart('n2');
    cluster.hold('n1', 'n2');
    cluster.release('n1', 'n4');
    cluster.pump();
    assert.equal(write.error, undefined, 'n2 has the row again, which completes both quorums');
    cluster.releaseAll();

    const second = cluster.write('n1', key, 'second', blind);
    holdFrom(cluster, 'n1', 'n3', 'n4');
    cluster.pump();
    cluster.kill('n2');
    cluster.hold('n1', 'n2');
    cluster.restart('n2');
    cluster.release('n1', 'n4');
    cluster.pump();
    assert.equal(second.isDone, false, 'only n1 of the old set, and only n4 of the new');
    cluster.releaseAll();
    cluster.pump();
    assert.equal(second.error, undefined);
    cluster.finish();
  });

  test('reports to WAIT the acknowledgements of the set that has fewer', () => {
    const cluster = new MovingPartitionCluster(2, quorums);
    holdFrom(cluster, 'n1', 'n4');
    const write = cluster.write('n1', key, 'new');
    cluster.pump();
    assert.equal(write.error, undefined);
    assert.equal(write.progress?.acknowledgements, 2, 'three in the old set, two in the new');
    cluster.releaseAll();
    cluster.pump();
    assert.equal(write.progress?.acknowledgements, 3);
    assert.equal(write.progress?.settled, true);
    cluster.finish();
  });

  test('reaches both sets under the siblings policy, and is stored locally first', () => {
    const policy: Policy = { r: 2, w: 2, strict: false, conflicts: 'siblings' };
    const cluster = new MovingPartitionCluster(2, { policy, storageAutomatic: false });
    cluster.trace = [];
    const write = cluster.write('n1', key, 'new');
    cluster.endIterations();
    assert.deepEqual(cluster.trace, []);
    // The epoch changes before the row is durable on n1.
    cluster.learn(3, 'n1');
    for (const { storage } of cluster.machines.values()) storage.automatic = true;
    for (const id of ['n2', 'n3', 'n4'])
      while (cluster.machine(id).storage.pending.length > 0) cluster.machine(id).storage.complete();
    cluster.pump();
    assert.equal(write.error, undefined);
    for (const id of cluster.ids) assert.ok(cluster.stored(id, key) !== undefined, id);
    cluster.learn(3);
    cluster.mustWrite('n1', key, 'again');
    cluster.learn(4);
    cluster.mustWrite('n4', key, 'and again');
    cluster.finish();
  });
});

describe('while a partition moves, a fallback node', () => {
  const members = ['n1', 'n2', 'n3', 'n4', 'n5'];
  const owners: Owners = { old: ['n1', 'n2', 'n3'], next: ['n2', 'n3', 'n4'], members };

  test('counts in every set of the replica that it replaces, and is never a replica itself', () => {
    const cluster = new MovingPartitionCluster(
      2,
      { policy: { r: 2, w: 3, strict: false, leaderless: true } },
      owners,
    );
    cluster.kill('n2');
    cluster.trace = [];
    const write = cluster.write('n1', key, 'new');
    cluster.pump();
    assert.equal(write.error, undefined);
    const sent = cluster.trace.filter((line) => line.startsWith('n1>'));
    assert.deepEqual(sent.sort(), ['n1>n3 write', 'n1>n4 write', 'n1>n5 hint']);
    cluster.restart('n2');
    cluster.finish();
  });

  test('that becomes a replica is sent the row, and its acknowledged hint does not count', () => {
    const cluster = new MovingPartitionCluster(
      1,
      { policy: { r: 2, w: 2, strict: false, leaderless: true } },
      {
        ...owners,
        next: ['n1', 'n2', 'n4'],
      },
    );
    for (const id of ['n2', 'n3']) cluster.kill(id);
    holdFrom(cluster, 'n1', 'n4', 'n5');
    const write = cluster.write('n1', key, 'new');
    cluster.pump();
    assert.equal(write.isDone, false, 'n4 and n5 are the fallback nodes');
    cluster.learn(2, 'n1');
    cluster.releaseAll();
    cluster.deliver('n1', 'n4');
    cluster.pump();
    assert.equal(write.error, undefined);
    assert.equal(textOf(cluster.stored('n4', key)), 'new');
    for (const id of ['n2', 'n3']) cluster.restart(id);
    cluster.finish();
  });

  test('is never a node that is leaving', () => {
    const leaving: Owners = { ...owners, change: { kind: 'leave', nodes: ['n5'] } };
    const cluster = new MovingPartitionCluster(
      2,
      { policy: { r: 2, w: 3, strict: false, leaderless: true } },
      leaving,
    );
    cluster.kill('n2');
    const write = cluster.write('n1', key, 'new');
    cluster.pump();
    assert.equal(write.error?.code, 'quorum-unreachable');
    cluster.restart('n2');
    cluster.finish();
  });

  for (const w of [2, 3]) {
    test(`${w === 2 ? 'is not used' : 'is used, if W=N,'} for a removed member`, () => {
      const cluster = new MovingPartitionCluster(
        2,
        { policy: { r: 2, w, strict: false, leaderless: true } },
        {
          old: ['n1', 'n2', 'n5'],
          next: ['n1', 'n2', 'n3'],
          members: ['n1', 'n2', 'n3', 'n4'],
          change: { kind: 'remove', nodes: ['n5'], gone: ['n5'] },
        },
      );
      const write = cluster.write('n1', key, 'new');
      cluster.pump();
      assert.equal(write.error, undefined);
      assert.equal(cluster.node('n4').stats().hints, w === 2 ? 0 : 1);
      assert.equal(cluster.node('n1').stats().hints, 0, 'no reference hint is stored for it');
    });
  }
});

describe('reads while a partition moves', () => {
  for (const mutant of [undefined, 'joint-repair-one-set']) {
    const isCorrect = mutant === undefined;
    test(`${isCorrect ? 'both sets return' : `mutant ${mutant}: only one set returns`} a row that a strict read has returned`, async () => {
      const cluster = new MovingPartitionCluster(2, { ...quorums, ...(await nodesWithMutant(mutant)) });
      cluster.mustWrite('n1', key, 'old');
      cluster.learn(3, 'n2', 'n3', 'n4');
      // This write reaches only n4.
      holdFrom(cluster, 'n4', 'n1', 'n2', 'n3');
      const write = cluster.write('n4', key, 'new', blind);
      cluster.pump();
      dropFrom(cluster, 'n4', 'n1', 'n2', 'n3');
      cluster.releaseAll();
      // Over a detour, the write would reach n1 and n2 after all.
      cluster.disableDetours();
      for (const other of ['n1', 'n2']) {
        cluster.cut('n4', other);
        cluster.cut(other, 'n4');
      }
      const seen = cluster.read('n4', key);
      cluster.pump();
      // n4 and n3 hold the row, a quorum of the new set. The old set also needs n1 or n2, which only n3 can reach.
      if (isCorrect) {
        cluster.advance(1100, 20);
        if (seen.error === undefined) assert.equal(cluster.mustRead('n1', key), textOf(seen.value));
        else assert.equal(seen.error.outcome, 'none');
      } else {
        assert.equal(textOf(seen.value), 'new');
        assert.equal(cluster.mustRead('n1', key), 'old', 'n1 reads the old set, and returns an older value');
      }
      cluster.finish();
      assert.equal(write.isDone, true);
    });
  }

  test('a read writes nothing if no replica is stale', () => {
    const cluster = new MovingPartitionCluster(2, quorums);
    cluster.mustWrite('n1', key, 'old');
    cluster.pump();
    for (const id of ['n1', 'n2', 'n3', 'n4']) {
      cluster.trace = [];
      assert.equal(cluster.mustRead(id, key), 'old');
      assert.deepEqual(
        cluster.trace.filter((line) => / (write|readRepair)$/.test(line)),
        [],
        id,
      );
    }
    cluster.finish();
  });

  for (const mutant of [undefined, 'read-old-owners']) {
    const isCorrect = mutant === undefined;
    test(`${isCorrect ? 'a read in switch sees' : `mutant ${mutant}: a read in switch misses`} a write of the next epoch`, async () => {
      const cluster = new MovingPartitionCluster(3, {
        ...(await nodesWithMutant(mutant)),
        policy: SLOPPY_QUORUMS,
      });
      cluster.mustWrite('n2', key, 'old');
      cluster.learn(4, 'n2', 'n3', 'n4');
      holdFrom(cluster, 'n4', 'n2');
      const write = cluster.write('n4', key, 'new', blind);
      cluster.pump();
      assert.equal(write.error, undefined, 'n3 and n4 hold it');
      dropFrom(cluster, 'n4', 'n2');
      cluster.releaseAll();
      assert.equal(cluster.mustRead('n1', key), isCorrect ? 'new' : 'old');
      cluster.finish();
    });
  }

  test('a replica of only the new set serves reads, under a sloppy policy too', () => {
    const cluster = new MovingPartitionCluster(2, { policy: SLOPPY_QUORUMS });
    cluster.mustWrite('n1', key, 'new');
    cluster.learn(3, 'n3');
    // n3 reads the new set. n4 belongs to it but is an epoch behind, and n2 is unreachable.
    cluster.isolate('n2');
    cluster.trace = [];
    assert.equal(cluster.mustRead('n3', key), 'new');
    assert.deepEqual(cluster.trace, ['n3>n4 read', 'n4>n3 readEqual']);
    cluster.finish();
  });

  test('a read in flight restarts with the replicas of the new epoch', () => {
    const cluster = new MovingPartitionCluster(2, quorums);
    cluster.mustWrite('n1', key, 'old');
    // The last message about the write is sent on a tick.
    cluster.advance(5);
    holdFrom(cluster, 'n2', 'n1');
    holdFrom(cluster, 'n3', 'n1');
    const read = cluster.read('n1', key);
    cluster.pump();
    assert.equal(read.isDone, false);
    cluster.learn(3);
    cluster.trace = [];
    cluster.releaseAll();
    cluster.pump();
    assert.equal(textOf(read.value), 'old');
    // Replies to the first attempt do not count for the second.
    const requests = cluster.trace.filter((line) => line.startsWith('n1>') && !line.endsWith(' log'));
    assert.deepEqual(requests.sort(), ['n1>n2 read', 'n1>n3 read']);
    cluster.finish();
  });

  test('a former replica refuses a strict read', () => {
    const cluster = new MovingPartitionCluster(3, quorums);
    cluster.mustWrite('n2', key, 'old');
    // The last message about the write is sent on a tick.
    cluster.advance(5);
    cluster.learn(4, 'n1');
    const replies: string[] = [];
    const frame = cluster.forge('n2', 'n1', (writer) =>
      writeRead(writer, 77, 1000, false, rowKeyOf(key), TIMESTAMP_NONE, true),
    );
    cluster.trace = [];
    cluster.node('n1').frame('n2', frame);
    cluster.pump();
    replies.push(...cluster.trace.filter((line) => !line.endsWith(' log')));
    assert.deepEqual(replies, ['n1>n2 refused']);
    cluster.finish();
  });
});

describe('requests that are forwarded between epochs', () => {
  test('are coordinated by a replica of either set, whether the sender is an epoch behind or ahead', () => {
    for (const policy of [STRICT_QUORUMS, SLOPPY_QUORUMS]) {
      const cluster = new MovingPartitionCluster(2, { policy });
      // n1 is an epoch ahead, and is a replica only in the old set.
      cluster.learn(3, 'n1');
      for (const other of ['n2', 'n3']) {
        cluster.cut('n4', other);
      }
      // n4 is an epoch behind and can forward only to n1, which is no longer in the read set of its own epoch.
      cluster.mustWrite('n4', key, 'by n1');
      assert.equal(cluster.mustRead('n4', key), 'by n1');
      const update = cluster.update('n4', 'count', 'incr');
      cluster.pump();
      assert.equal(update.error, undefined);
      cluster.finish();

      const ahead = new MovingPartitionCluster(2, { policy });
      ahead.learn(3, 'n1');
      for (const other of ['n2', 'n3']) {
        ahead.cut('n1', other);
      }
      // n1 is an epoch ahead and can forward only to n4, which is not yet in the read set of its own epoch.
      ahead.mustWrite('n1', key, 'by n4');
      assert.equal(ahead.mustRead('n1', key), 'by n4');
      ahead.finish();
    }
  });

  test('are all served at a node that is in no read set yet', () => {
    const cluster = new MovingPartitionCluster(2, quorums);
    cluster.mustWrite('n4', key, 'one');
    assert.equal(cluster.mustRead('n4', key), 'one');
    const update = cluster.update('n4', 'n', 'incr');
    cluster.pump();
    assert.equal(update.error, undefined);
    assert.deepEqual(cluster.mustScan('n4', 10).sort(), ['key', 'n']);
    const count = cluster.count('n4');
    cluster.pump();
    assert.equal(count.value, 2);
    cluster.finish();
  });
});

describe('requests on many keys while epochs change', () => {
  const keys = Array.from({ length: 60 }, (_, i) => `key-${i}`);

  test('a scan returns every key, although the epoch changes between its pages', () => {
    const cluster = new MovingPartitionCluster(1, quorums);
    for (const each of keys) cluster.mustWrite('n1', each, 'v');
    let epoch = 1;
    const seen = cluster.mustScan('n1', 7, () => {
      if (epoch === 4) return;
      epoch++;
      cluster.learn(epoch);
      if (epoch === 2) for (const each of keys) cluster.mustWrite('n2', each, 'v2');
    });
    assert.equal(epoch, 4);
    assert.deepEqual([...new Set(seen)].sort(), keys.toSorted());
    cluster.finish();
  });

  test('a scan and a count in flight restart with the replicas of the new epoch', () => {
    const cluster = new MovingPartitionCluster(2, quorums);
    for (const each of keys) cluster.mustWrite('n1', each, 'v');
    for (const from of ['n1', 'n2', 'n3']) cluster.hold(from, 'n4');
    const scan = cluster.scan('n4', 0, 100);
    const count = cluster.count('n4');
    cluster.pump();
    assert.equal(scan.isDone || count.isDone, false);
    cluster.learn(3);
    cluster.releaseAll();
    cluster.pump();
    assert.equal(count.error, undefined);
    assert.equal(count.value, keys.length);
    const { entries } = scan.value as ScanPage;
    assert.deepEqual(entries.map((entry) => entry.key).sort(), keys.toSorted());
    cluster.finish();
  });

  test('a flush in flight waits for its quorum across an epoch change, and then empties all nodes', () => {
    const cluster = new MovingPartitionCluster(1, quorums);
    for (const each of keys.slice(0, 5)) cluster.mustWrite('n1', each, 'v');
    for (const to of ['n2', 'n3', 'n4']) cluster.hold(to, 'n1');
    const flush = cluster.flush('n1');
    cluster.pump();
    cluster.learn(2);
    cluster.pump();
    assert.equal(flush.isDone, false);
    cluster.releaseAll();
    cluster.pump();
    assert.equal(flush.error, undefined);
    for (const id of cluster.ids) assert.deepEqual(cluster.mustScan(id, 10), []);
    cluster.finish();
  });
});

describe('replica sets smaller than N', () => {
  test('a write waits for both replicas of a set that shrinks to two, and all reads then return it', () => {
    const shrinking: Owners = { old: ['n1', 'n2', 'n3'], next: ['n2', 'n3'], members: ['n1', 'n2', 'n3'] };
    const cluster = new MovingPartitionCluster(2, quorums, shrinking);
    assert.equal(cluster.node('n1').replicas, 3);
    holdFrom(cluster, 'n1', 'n3');
    const write = cluster.write('n1', key, 'new', blind);
    cluster.pump();
    assert.equal(write.isDone, false, 'both replicas of the new set are needed');
    cluster.releaseAll();
    cluster.pump();
    assert.equal(write.error, undefined);
    cluster.learn(3);
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, key), 'new');
    cluster.finish();
  });

  test('a policy that is set at run time is validated against N, not against the number of members', () => {
    const growing: Owners = { old: ['n1'], next: ['n1', 'n2', 'n3'], members: ['n1', 'n2', 'n3'] };
    const cluster = new MovingPartitionCluster(1, quorums, growing);
    const set = cluster.call<never>('policy');
    cluster.node('n1').setPolicy('strict:', { r: 1, w: 3, strict: true, leaderless: true }, set.done);
    cluster.pump();
    assert.equal(set.error, undefined);
    cluster.mustWrite('n1', 'strict:a', 'alone');
    assert.equal(cluster.mustRead('n1', 'strict:a'), 'alone');
    cluster.learn(2);
    cluster.hold('n1', 'n3');
    const write = cluster.write('n1', 'strict:a', 'all');
    cluster.pump();
    assert.equal(write.isDone, false);
    cluster.releaseAll();
    cluster.pump();
    assert.equal(write.error, undefined);
    cluster.finish();
  });
});
