/** The cluster state changes only with a quorum and in one order, whatever happens to links, processes and disks. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { BYTES_EMPTY, byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { affiliationKey, stateKey } from '../../../../src/node/cluster/state/state-store.ts';
import {
  answerOf,
  begin,
  entryAt,
  imageOf,
  replaceDisk,
  setEntries,
} from '../../../support/cluster-state.ts';
import { PumpedCluster, pumpedMember } from '../../../support/pumped-cluster.ts';
import { advanceUntil, deliverAll, holdAll, hop } from '../../../support/pumped-faults.ts';

function assertOnAllNodes(cluster: PumpedCluster, name: string, expected: string | undefined): void {
  for (const id of cluster.ids) assert.equal(entryAt(cluster, id, name), expected, `${name} at ${id}`);
}

function append(cluster: PumpedCluster, id: string, text: string) {
  return begin((done) =>
    cluster
      .node(id)
      .changeMetadata(
        (entries) => new Map([['log', bytesOf(byteString(entries.get('log') ?? BYTES_EMPTY) + text)]]),
        done,
      ),
  );
}

/** Lets n1 get a value chosen with the vote of n2, which does not learn that. n3 must be isolated. */
function chooseUnannounced(cluster: PumpedCluster, isChosen: () => boolean): void {
  cluster.hold('n1', 'n2');
  for (let ms = 0; !isChosen(); ms++) {
    assert.ok(ms < 5000, 'a value is chosen');
    deliverAll(cluster, 'n1', 'n2');
    cluster.advance(1, 1);
  }
  cluster.advance(50, 5);
}

describe('a change of the cluster state', () => {
  test('reaches all nodes, names one that is isolated, and survives a restart of all', () => {
    const cluster = new PumpedCluster();
    assert.deepEqual(setEntries(cluster, 'n2', { a: '1', b: '2' }).change, {
      acknowledged: ['n1', 'n2', 'n3'],
      missed: [],
    });
    cluster.isolate('n3');
    cluster.advance(2000, 100);
    assert.deepEqual(setEntries(cluster, 'n1', { a: undefined }).change, {
      acknowledged: ['n1', 'n2'],
      missed: ['n3'],
    });
    setEntries(cluster, 'n1', { b: '3' });
    assert.equal(entryAt(cluster, 'n3', 'a'), '1');
    cluster.healAll();
    cluster.advance(300);
    assertOnAllNodes(cluster, 'a', undefined);
    for (const id of cluster.ids) cluster.kill(id);
    cluster.restart('n3');
    assert.equal(entryAt(cluster, 'n3', 'b'), '3', 'a node alone has its stored state');
    for (const id of ['n1', 'n2']) cluster.restart(id);
    assert.equal(setEntries(cluster, 'n3', { c: '4' }).error, undefined);
    assertOnAllNodes(cluster, 'b', '3');
    cluster.finish();
  });

  test('does not change the topology', () => {
    const cluster = new PumpedCluster();
    const { revision } = cluster.node('n3').cluster;
    setEntries(cluster, 'n1', { a: '1' });
    assert.deepEqual(
      [cluster.node('n3').topology.epoch, cluster.node('n3').cluster.revision],
      [1, revision + 1],
    );
    cluster.finish();
  });

  test('fails in a minority, and never takes effect', () => {
    const cluster = new PumpedCluster();
    cluster.isolate('n3');
    const { error } = setEntries(cluster, 'n3', { a: '1' });
    assert.equal(error?.outcome, 'fail');
    assert.match(
      error.message,
      /needs the votes of 2 of 3 members, and no answer came from n1, n2.*nothing was changed$/,
    );
    cluster.healAll();
    cluster.advance(10_000, 50);
    assertOnAllNodes(cluster, 'a', undefined);
    cluster.finish();
  });

  test('sees every concurrent one, and takes effect once', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    const answers = cluster.ids.flatMap((id) => [
      append(cluster, id, `${id}a `),
      append(cluster, id, `${id}b `),
    ]);
    advanceUntil(cluster, () => answers.every(({ isDone }) => isDone));
    assert.deepEqual(
      answers.flatMap(({ error }) => error ?? []),
      [],
    );
    const log = entryAt(cluster, 'n1', 'log')!;
    assert.deepEqual(
      log.trim().split(' ').sort(),
      cluster.ids.flatMap((id) => [`${id}a`, `${id}b`]),
    );
    assertOnAllNodes(cluster, 'log', log);
    cluster.finish();
  });

  test('whose proposer dies before announcing it is completed by a voter', () => {
    const cluster = new PumpedCluster();
    cluster.isolate('n3');
    append(cluster, 'n1', 'x');
    chooseUnannounced(cluster, () => entryAt(cluster, 'n1', 'log') === 'x');
    cluster.kill('n1');
    cluster.healAll();
    assert.equal(entryAt(cluster, 'n2', 'log'), undefined);
    cluster.advance(6000, 50);
    assert.deepEqual([entryAt(cluster, 'n2', 'log'), entryAt(cluster, 'n3', 'log')], ['x', 'x']);
  });

  test('whose announcement was lost is fetched', () => {
    const cluster = new PumpedCluster();
    cluster.hold('n1', 'n3');
    cluster.hold('n2', 'n3');
    const answer = append(cluster, 'n1', 'x');
    cluster.pump();
    for (const id of ['n1', 'n2']) cluster.dropWithGap(id, 'n3');
    cluster.releaseAll();
    advanceUntil(cluster, () => answer.isDone);
    assert.deepEqual(answer.change?.missed, []);
    assertOnAllNodes(cluster, 'log', 'x');
    cluster.finish();
  });

  test('is in force on a node whose disk is full, which counts as missed until it has stored it', () => {
    const cluster = new PumpedCluster();
    const { storage } = cluster.machine('n3');
    const before = storage.entries.get(stateKey);
    storage.writeError = new CodedError('storage-full', 'fail', 'no space');
    assert.deepEqual(setEntries(cluster, 'n3', { a: '1' }).change?.missed, ['n3']);
    assertOnAllNodes(cluster, 'a', '1');
    storage.writeError = undefined;
    cluster.advance(1000, 50);
    assert.notEqual(storage.entries.get(stateKey), before);
    cluster.finish();
  });

  test('is refused beyond the size limit, which deletions free again', () => {
    const cluster = new PumpedCluster();
    const large = 'x'.repeat(3 * 1024 * 1024);
    assert.equal(setEntries(cluster, 'n1', { a: large }).error, undefined);
    assert.match(
      setEntries(cluster, 'n1', { b: large }).error?.message ?? '',
      /the limit is 4194304; nothing was changed$/,
    );
    assert.equal(setEntries(cluster, 'n1', { a: undefined, b: large }).error, undefined);
    cluster.finish();
  });

  test('keeps its order with membership changes, after which the new voters have it', () => {
    const cluster = new PumpedCluster({ nodes: 4 }).settled(1000, 50);
    const leave = cluster.call<never>('leave');
    cluster.node('n1').changeTopology({ kind: 'leave', id: 'n4' }, leave.done);
    let expected = '';
    for (let round = 0; cluster.node('n1').topology.has('n4'); round++) {
      assert.ok(round < 300, 'the member leaves');
      const answer = append(cluster, 'n2', `${round} `);
      advanceUntil(cluster, () => answer.isDone);
      assert.equal(answer.error, undefined);
      expected += `${round} `;
      cluster.advance(40, 10);
    }
    assert.equal(leave.error, undefined);
    assert.ok(cluster.node('n1').topology.revision > 1, 'decrees were chosen between the epochs');
    for (const id of ['n1', 'n2', 'n3']) assert.equal(entryAt(cluster, id, 'log'), expected);
  });
});

describe('a node that gets an epoch before the decree that preceded it', () => {
  for (const isSourceSlow of [false, true]) {
    test(`does not undo that decree${isSourceSlow ? ', although the state is slow to arrive' : ''}`, () => {
      const cluster = new PumpedCluster({ nodes: 5 });
      cluster.disableDetours();
      cluster.advance(1000, 50);
      const others = cluster.ids.filter((id) => id !== 'n3');
      for (const id of others) cluster.hold(id, 'n3');
      append(cluster, 'n1', 'first ');
      cluster.advance(20);
      for (const id of others) cluster.dropWithGap(id, 'n3');
      cluster.node('n1').changeTopology({ kind: 'weight', id: 'n4', weight: 2 }, () => {});
      advanceUntil(cluster, () => cluster.node('n1').topology.epoch === 2);
      for (const id of others) cluster.hold('n3', id);
      for (const id of others) cluster.release(id, 'n3');
      cluster.advance(5);
      assert.equal(cluster.node('n3').topology.epoch, 2);
      const second = append(cluster, 'n3', 'second ');
      cluster.advance(5);
      if (isSourceSlow) {
        for (const id of others) cluster.release('n3', id);
        cluster.hold('n1', 'n3');
        cluster.advance(300);
      }
      cluster.releaseAll();
      advanceUntil(cluster, () => second.isDone);
      assertOnAllNodes(cluster, 'log', 'first second ');
    });
  }
});

describe('competing changes', () => {
  for (const [busy, kind] of [
    ['n1', 'decree'],
    ['n3', 'decree'],
    ['n2', 'epoch'],
    ['n3', 'epoch'],
  ] as const) {
    test(`clients that change the state at ${busy} without a pause do not starve a ${kind} of n2`, () => {
      const cluster = new PumpedCluster().settled(1000, 50);
      holdAll(cluster);
      const loop = (): void => cluster.node(busy).setMetadata(new Map([['a', bytesOf('1')]]), loop);
      for (let clients = 0; clients < 2; clients++) {
        loop();
        hop(cluster);
        hop(cluster);
      }
      const call = cluster.call<never>(kind);
      if (kind === 'epoch')
        cluster.node('n2').changeTopology({ kind: 'weight', id: 'n1', weight: 2 }, call.done);
      else cluster.node('n2').setMetadata(new Map([['b', bytesOf('1')]]), call.done);
      for (let ms = 0; ms < 1000 && !call.isDone; ms++) hop(cluster);
      assert.deepEqual([call.isDone, call.error], [true, undefined]);
    });
  }

  test('distant sites that change the state at once, or shortly after each other, all succeed', () => {
    const cluster = new PumpedCluster({ sites: ['eu', 'us', 'asia'] });
    // A node measures the round trip anew on each connection.
    for (const id of cluster.ids) cluster.isolate(id);
    holdAll(cluster);
    cluster.healAll();
    const wait = (hops: number): void => {
      for (let left = hops; left > 0; left--) hop(cluster, 150);
    };
    wait(40);
    for (let round = 0; round < 12; round++) {
      const answers = [...cluster.ids, ...cluster.ids].map((id) => {
        wait(round % 4);
        return append(cluster, id, id);
      });
      wait(40);
      for (const { isDone, error } of answers) assert.deepEqual([isDone, error?.message], [true, undefined]);
    }
    assert.equal(entryAt(cluster, 'n1', 'log')?.length, 12 * 2 * 'n1n2n3'.length);
  });

  test('a change that shares its decree with an older one keeps its own deadline', () => {
    const cluster = new PumpedCluster().settled(1000, 50);
    holdAll(cluster);
    const first = append(cluster, 'n1', 'a');
    hop(cluster);
    const older = append(cluster, 'n1', 'b');
    cluster.advance(400, 50);
    const newer = append(cluster, 'n1', 'c');
    // The first decree is chosen, and the second gets as far as its ACCEPT.
    for (let hops = 0; hops < 6; hops++) hop(cluster);
    for (let hops = 0; hops < 100 && !older.isDone; hops++) cluster.advance(50, 50);
    assert.deepEqual([first.error, older.error?.outcome, newer.isDone], [undefined, 'unknown', false]);
    cluster.releaseAll();
    advanceUntil(cluster, () => newer.isDone, 1000);
    assert.deepEqual([newer.error, entryAt(cluster, 'n1', 'log')], [undefined, 'abc']);
  });

  test('a removal whose outcome is unknown is settled within seconds, and not by some later decree', () => {
    const cluster = new PumpedCluster({ nodes: 4 }).settled(1000, 50);
    cluster.kill('n4');
    cluster.advance(8000, 50);
    holdAll(cluster);
    const removal = cluster.call<never>('removal');
    cluster.node('n1').changeTopology({ kind: 'remove', ids: ['n4'] }, removal.done);
    for (let hops = 0; hops < 3; hops++) hop(cluster);
    cluster.isolate('n1');
    cluster.releaseAll();
    advanceUntil(cluster, () => removal.isDone, 20_000);
    assert.equal(removal.error?.outcome, 'unknown');
    cluster.healAll();
    advanceUntil(cluster, () => !cluster.node('n2').topology.has('n4'), 8000);
  });
});

describe('a damaged state', () => {
  test('is replaced by the configured one if no member has another', () => {
    const cluster = new PumpedCluster({ nodes: 1 });
    const { id } = cluster.node('n1').cluster;
    for (const value of ['1', '2']) setEntries(cluster, 'n1', { a: value });
    cluster.kill('n1');
    const { entries } = cluster.machine('n1').storage;
    entries.set(stateKey, entries.get(stateKey)!.with(3, 0));
    cluster.restart('n1');
    assert.deepEqual([cluster.node('n1').cluster.hasState, cluster.node('n1').cluster.id], [true, id]);
  });

  const damages = {
    'fails its checksum': (entries: Map<string, Uint8Array>) =>
      entries.set(stateKey, entries.get(stateKey)!.with(3, 0)),
    'is gone with the affiliation': (entries: Map<string, Uint8Array>) =>
      entries.delete(stateKey) && entries.delete(affiliationKey),
  };
  for (const [how, damage] of Object.entries(damages))
    test(`serves nobody until a member has sent it, if it ${how}`, () => {
      const cluster = new PumpedCluster({ policy: 'PA/EL' });
      setEntries(cluster, 'n1', { a: '1' });
      for (const id of cluster.ids) cluster.kill(id);
      damage(cluster.machine('n2').storage.entries);
      cluster.restart('n2');
      cluster.advance(5000, 50);
      assert.ok(cluster.machine('n2').events.includes('cluster-state-missing'));
      assert.match(
        cluster.read('n2', 'key').error?.message ?? '',
        /yet to get the cluster's users and policies/,
      );
      cluster.restart('n1');
      advanceUntil(cluster, () => cluster.node('n2').cluster.hasState);
      assert.equal(entryAt(cluster, 'n2', 'a'), '1');
    });

  test('is sent again to a node that first received it while it was storing a disk loss', () => {
    const cluster = new PumpedCluster().settled(3000, 50);
    cluster.kill('n2');
    replaceDisk(cluster, 'n2');
    // Starting alone ends the check for data loss, which would otherwise store the identity once more.
    cluster.isolate('n2');
    cluster.restart('n2');
    cluster.advance(5000, 50);
    const { storage, events } = cluster.machine('n2');
    storage.automatic = false;
    cluster.healAll();
    advanceUntil(cluster, () => {
      if (!events.includes('cluster-chosen') && storage.pending.length > 0) storage.complete();
      return events.includes('disk-lost-rows') && cluster.node('n2').cluster.hasState;
    });
    storage.automatic = true;
    while (storage.pending.length > 0) storage.complete();
    cluster.advance(100);

    cluster.kill('n2');
    damages['is gone with the affiliation'](storage.entries);
    cluster.restart('n2');
    assert.equal(cluster.node('n2').cluster.id, cluster.node('n1').cluster.id);
    advanceUntil(cluster, () => cluster.node('n2').cluster.hasState);
  });
});

describe('a voter that has restarted', () => {
  /** n1 and n2 choose a value. n2 then returns with an image from before its vote, which n3 cannot tell from its present disk. */
  function forgetVote(choose: (cluster: PumpedCluster) => () => boolean): PumpedCluster {
    const cluster = new PumpedCluster().settled(7000, 50);
    cluster.isolate('n3');
    cluster.advance(7000, 50);
    const image = imageOf(cluster, 'n2');
    chooseUnannounced(cluster, choose(cluster));
    cluster.kill('n1');
    cluster.kill('n2');
    cluster.releaseAll();
    cluster.healAll();
    replaceDisk(cluster, 'n2', image);
    cluster.restart('n2');
    cluster.advance(10_000, 50);
    return cluster;
  }

  test('does not choose a second epoch from an old image', () => {
    const cluster = forgetVote((each) => {
      each.node('n1').changeTopology({ kind: 'remove', ids: ['n3'] }, () => {});
      return () => each.machine('n1').events.includes('topology-learned');
    });
    const removal = cluster.call<never>('removal');
    cluster.node('n3').changeTopology({ kind: 'remove', ids: ['n1'] }, removal.done);
    advanceUntil(cluster, () => removal.isDone, 12_000);
    assert.match(
      removal.error?.message ?? '',
      /n2 restarted and could have an old or new disk.*"dure node remove n1 --force"/,
    );
    assert.equal(cluster.node('n3').topology.epoch, 1);
  });

  test('does not choose a second decree from an old image', () => {
    const cluster = forgetVote((each) => {
      append(each, 'n1', 'first ');
      return () => entryAt(each, 'n1', 'log') !== undefined;
    });
    assert.equal(setEntries(cluster, 'n3', { log: 'other ' }).error?.outcome, 'fail');
    cluster.restart('n1');
    const answer = append(cluster, 'n3', 'second ');
    advanceUntil(cluster, () => answer.isDone);
    assertOnAllNodes(cluster, 'log', 'first second ');
  });

  test('has a full vote again as soon as it has met the others', () => {
    for (const isDiskNew of [false, true]) {
      const cluster = new PumpedCluster().settled(1000, 50);
      cluster.kill('n2');
      if (isDiskNew) replaceDisk(cluster, 'n2');
      cluster.restart('n2');
      cluster.advance(300);
      cluster.kill('n1');
      assert.deepEqual(setEntries(cluster, 'n3', { a: '1' }).change?.missed, ['n1']);
      assert.equal(cluster.node('n3').topology.epoch, 1);
    }
  });

  test('needs no answer from a joining node that never starts', () => {
    const cluster = new PumpedCluster({ nodes: 1 });
    cluster.node('n1').changeTopology({ kind: 'join', member: pumpedMember('n9') }, () => {});
    cluster.advance(1000, 50);
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(5000, 50);
    assert.deepEqual(setEntries(cluster, 'n1', { a: '1' }).change?.missed, ['n9']);
  });

  test('needs only one more vote: four of five that have all restarted suffice, and three do not', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of ['n1', 'n2', 'n3']) cluster.restart(id);
    cluster.advance(5000, 50);
    assert.match(setEntries(cluster, 'n1', { a: '1' }).error?.message ?? '', /needs more than 3 of 5 votes/);
    cluster.restart('n4');
    cluster.advance(4000, 50);
    cluster.kill('n4');
    const change = new Map([['a', bytesOf('2')]]);
    assert.deepEqual(
      answerOf(cluster, (done) => cluster.node('n1').setMetadata(change, done)).change?.missed,
      ['n4', 'n5'],
    );
  });
});
