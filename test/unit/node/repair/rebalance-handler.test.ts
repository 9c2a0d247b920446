/**
 * Rebalancing at one node: which replicas it compares with, when, and what must be done before it settles the epoch.
 * The test completes the anti-entropy sessions.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import { OrphanMarks } from '../../../../src/node/repair/anti-entropy/orphan-marks.ts';
import type { CompareDone, CompareMode } from '../../../../src/node/repair/anti-entropy/repair-work.ts';
import type { RebalancingContext } from '../../../../src/node/repair/rebalancing/dependencies.ts';
import { RebalanceHandler } from '../../../../src/node/repair/rebalancing/rebalance-handler.ts';
import type { RecoveryContext } from '../../../../src/node/repair/recovery/dependencies.ts';
import { movesTo } from '../../../../src/node/repair/recovery/move-plan.ts';
import { COMPARISONS_MAX, Rebuild } from '../../../../src/node/repair/recovery/rebuild.ts';
import { LOG_SILENT } from '../../../../src/ports/log.ts';
import { PartitionReadiness } from '../../../../src/replica/partition-readiness.ts';
import { Replica } from '../../../../src/replica/replica.ts';
import { place } from '../../../../src/ring/placement.ts';
import { advanceEpoch, applyRequest } from '../../../../src/topology/changes.ts';
import { Topology, type TopologyMember } from '../../../../src/topology/topology.ts';
import { ManualStorage } from '../../../support/manual-storage.ts';

const partitionCount = 64;

function member(id: string, zone = 'z'): TopologyMember {
  return { id, weight: 1, zone, host: id, respPort: 1, peerPort: 2, httpPort: 0 };
}

function bootstrapped(ids: readonly string[], replicaCount = 3): Topology {
  const members = ids.map((id) => member(id));
  return Topology.bootstrap(members, place(undefined, members, { partitionCount, replicaCount }));
}

/** Advances a change to its phase `copy`. */
function toCopyPhase(begin: Topology): Topology {
  return begin.phase === 'copy' ? begin : advanceEpoch(begin);
}

const joining = toCopyPhase(
  applyRequest(bootstrapped(['a', 'b', 'c', 'd']), { kind: 'join', member: member('e') }, 1, 0).topology,
);
const leaving = applyRequest(bootstrapped(['a', 'b', 'c']), { kind: 'leave', id: 'c' }, 1, 0).topology;
const removing = applyRequest(
  bootstrapped(['a', 'b', 'c', 'd', 'e']),
  { kind: 'remove', ids: ['e'] },
  1,
  0,
).topology;

function zoneless(): string {
  return '';
}

interface Comparison {
  readonly partition: number;
  readonly peer: string;
  readonly done: CompareDone;
  readonly moves: boolean | undefined;
}

/** A rebalancing node, and the comparisons that it has requested. */
class RebalancingNode {
  topology: Topology;
  readonly storage = new ManualStorage(true);
  readonly replica: Replica;
  readonly readiness = new PartitionReadiness(partitionCount);
  readonly epochs: Map<string, number> = new Map();
  readonly dead: Set<string> = new Set();
  readonly requested: Comparison[] = [];
  readonly rebuild: Rebuild;
  readonly handler: RebalanceHandler;
  hintRows = 0;
  nowMs = 1000;
  /** True once the node has finished starting. */
  open = true;

  constructor(self: string, topology: Topology) {
    this.topology = topology;
    for (const { id } of topology.members) this.epochs.set(id, topology.epoch);
    this.replica = new Replica({
      storage: this.storage,
      durability: 'always',
      log: LOG_SILENT,
      wake: () => {},
      commitMetadata: () => undefined,
      partitionCount,
    });
    this.replica.start({ time: 0, logical: 0 });
    const of = (): Topology => this.topology;
    const hintRows = (): number => this.hintRows;
    const context = {
      self,
      get topology(): Topology {
        return of();
      },
      replica: this.replica,
      readiness: this.readiness,
      log: LOG_SILENT,
      hints: {
        get isEmpty(): boolean {
          return hintRows() === 0;
        },
      },
      links: {
        isSlow: () => false,
        zoneOf: (id: string) => topology.member(id)?.zone ?? '',
        isLive: (id: string) => !this.dead.has(id),
        get: (id: string) => ({ id }),
        view: ({ id }: { id: string }) => ({ epoch: this.epochs.get(id) ?? 0 }),
      },
      collections: {},
      limits: NODE_LIMITS_DEFAULT,
      now: () => this.nowMs,
    } as unknown as RebalancingContext & RecoveryContext;
    const isOpen = (): boolean => this.open;
    const repair = {
      get open(): boolean {
        return isOpen();
      },
      compare: (partition: number, peer: string, done: CompareDone, { moves }: CompareMode): void => {
        this.requested.push({ partition, peer, done, moves });
      },
      pushTo: () => assert.fail('no rows are pushed while data is copied'),
    };
    this.rebuild = new Rebuild(context, repair);
    this.handler = new RebalanceHandler(context, this.storage, {
      rebuild: this.rebuild,
      repair,
      orphans: new OrphanMarks(partitionCount),
      areIndexesHandedOver: () => true,
    });
  }

  tick(ms = 5): void {
    this.nowMs += ms;
    this.rebuild.tick(this.nowMs);
    this.handler.tick(this.nowMs);
    this.replica.commit();
  }

  /** Completes all requested comparisons, including those that follow, and returns them. */
  completeAll(rows = 1): string[] {
    const pairs: string[] = [];
    for (let left = 10_000; left > 0; left--) {
      const requested = this.requested.shift();
      if (requested === undefined) {
        this.tick();
        if (this.requested.length === 0) return pairs;
        continue;
      }
      pairs.push(`${requested.partition} ${requested.peer}`);
      requested.done(undefined, { ...noDifference, rowsTaken: rows, rowBytesTaken: rows * 100 });
    }
    throw new Error('the comparisons do not end');
  }

  change(topology: Topology): void {
    this.topology = topology;
    this.rebuild.topologyChanged(topology);
    this.handler.topologyChanged();
  }
}

const noDifference = {
  equal: true,
  differing: 0,
  oldestDifferenceTime: Number.POSITIVE_INFINITY,
  rowsSent: 0,
  rowsTaken: 0,
  rowBytesTaken: 0,
  horizonTheirs: 0,
};

/** Returns the comparisons that `self` needs: each partition that it gains, with each old owner. */
function pairsOf(topology: Topology, self: string): string[] {
  const pairs: string[] = [];
  for (let partition = 0; partition < partitionCount; partition++) {
    const before = topology.read.preferenceListOfPartition(partition);
    const after = topology.next.preferenceListOfPartition(partition);
    if (!after.includes(self) || before.includes(self)) continue;
    for (const id of before) if (topology.has(id)) pairs.push(`${partition} ${id}`);
  }
  return pairs;
}

describe('the rebalancing plan', () => {
  it('lists every old owner for each partition that a node gains, and spreads the bulk copies over them', () => {
    const moves = movesTo('e', joining, zoneless);
    const pairs = moves.flatMap(({ partition, peers }) => peers.map((id) => `${partition} ${id}`));
    assert.deepEqual(pairs.toSorted(), pairsOf(joining, 'e').toSorted());
    assert.ok(moves.length >= 30, `${moves.length}`);
    const firsts = new Map<string, number>();
    for (const { peers } of moves) firsts.set(peers[0]!, (firsts.get(peers[0]!) ?? 0) + 1);
    for (const id of ['a', 'b', 'c', 'd'])
      assert.ok((firsts.get(id) ?? 0) > 3, `${id} is the first source for its share`);
    for (const self of ['a', 'b', 'c', 'd']) {
      const own = movesTo(self, joining, zoneless).flatMap(({ partition, peers }) =>
        peers.map((id) => `${partition} ${id}`),
      );
      assert.deepEqual(own.toSorted(), pairsOf(joining, self).toSorted());
    }
  });

  it('lists the local zone first', () => {
    const zoneOf = (id: string): string => (id === 'e' || id === 'b' ? 'near' : 'far');
    for (const { peers } of movesTo('e', joining, zoneOf)) {
      if (peers.includes('b')) assert.equal(peers[0], 'b');
    }
  });

  it('makes each remaining owner of a shrinking replica set compare with all other old owners', () => {
    for (const [self, others] of [
      ['a', ['b', 'c']],
      ['b', ['a', 'c']],
    ] as const) {
      const moves = movesTo(self, leaving, zoneless);
      assert.equal(moves.length, partitionCount);
      for (const { peers } of moves) assert.deepEqual(peers.toSorted(), others);
    }
    assert.deepEqual(movesTo('c', leaving, zoneless), []);
  });

  it('omits removed members, and is empty outside phase copy', () => {
    const moves = ['a', 'b', 'c', 'd'].flatMap((id) => movesTo(id, removing, zoneless));
    assert.ok(moves.length > 20);
    for (const { peers } of moves) {
      assert.equal(peers.includes('e'), false);
      assert.equal(peers.length, 2);
    }
    assert.deepEqual(movesTo('e', advanceEpoch(joining), zoneless), []);
    assert.deepEqual(movesTo('e', advanceEpoch(advanceEpoch(joining)), zoneless), []);
  });
});

describe('a node that gains partitions', () => {
  it('is settled only after it has compared with every old owner', () => {
    const node = new RebalancingNode('e', joining);
    const pairs: string[] = [];
    for (node.tick(); node.requested.length > 0; node.tick()) {
      assert.equal(node.handler.isSettled, false);
      const { partition, peer, done, moves } = node.requested.shift()!;
      assert.equal(moves, true, 'the comparison uses the rebalancing budget');
      pairs.push(`${partition} ${peer}`);
      done(undefined, { ...noDifference, rowsTaken: 1, rowBytesTaken: 100 });
    }
    assert.deepEqual(pairs.toSorted(), pairsOf(joining, 'e').toSorted());
    assert.equal(node.handler.isSettled, true);
    const stats = node.handler.stats();
    assert.equal(stats.partitionsDone, stats.partitions);
    assert.equal(stats.rows, pairs.length);
    assert.equal(stats.bytes, pairs.length * 100);
  });

  it('compares with one old owner after another, for a few partitions at a time', () => {
    const node = new RebalancingNode('e', joining);
    node.tick();
    assert.equal(new Set(node.requested.map(({ partition }) => partition)).size, node.requested.length);
    assert.ok(node.requested.length > 1 && node.requested.length < 30);
    const { partition, peer, done } = node.requested.shift()!;
    done(undefined, noDifference);
    const next = node.requested.at(-1)!;
    assert.equal(next.partition, partition);
    assert.notEqual(next.peer, peer);
  });

  it('starts no comparison until it has started up and all members know the epoch', () => {
    for (const late of ['a', 'e']) {
      const node = new RebalancingNode('e', joining);
      if (late === 'e') node.open = false;
      else node.epochs.set(late, joining.epoch - 1);
      for (let i = 0; i < 10; i++) node.tick(1000);
      assert.deepEqual(node.requested, [], `${late} is behind`);
      assert.equal(node.handler.isSettled, false);
      node.open = true;
      node.epochs.set(late, joining.epoch);
      node.tick();
      assert.ok(node.requested.length > 0);
    }
  });

  it('starts over if its disk is lost meanwhile, and is settled only after its rebuild', () => {
    const node = new RebalancingNode('e', joining);
    node.completeAll();
    assert.equal(node.handler.isSettled, true);
    node.readiness.markUnready('lost', node.rebuild.partitions, 0);
    node.rebuild.restart();
    assert.equal(node.handler.isSettled, false);
    const pairs = pairsOf(joining, 'e');
    assert.deepEqual(
      node.completeAll().toSorted(),
      pairs.toSorted(),
      'one comparison serves both rebalancing and rebuild',
    );
    assert.equal(node.handler.isSettled, false, 'writes may have depended on the lost disk');
    for (const { id } of joining.members) node.rebuild.peerAnswered(id);
    assert.deepEqual(node.completeAll().toSorted(), pairs.toSorted());
    assert.equal(node.handler.isSettled, true);
    assert.equal(node.readiness.isFull, true);
  });

  it('stays within its limit of comparisons across repeated disk losses, and counts none from before them', () => {
    const node = new RebalancingNode('e', joining);
    node.tick();
    assert.equal(node.requested.length, COMPARISONS_MAX);
    for (let losses = 0; losses < 3; losses++) {
      node.readiness.markUnready('lost', node.rebuild.partitions, 0);
      node.rebuild.restart();
      node.tick();
      assert.equal(node.requested.length, COMPARISONS_MAX);
    }
    for (const { done } of node.requested.splice(0)) done(undefined, noDifference);
    assert.deepEqual(node.completeAll().toSorted(), pairsOf(joining, 'e').toSorted());
  });

  it('skips and reports an owner that is down, and is not settled until it returns', () => {
    const node = new RebalancingNode('e', joining);
    node.dead.add('b');
    const pairs = node.completeAll();
    assert.equal(
      pairs.some((pair) => pair.endsWith(' b')),
      false,
    );
    node.tick(1000);
    assert.equal(node.handler.isSettled, false);
    assert.deepEqual(node.handler.stats().waitsFor, ['b']);
    node.dead.clear();
    assert.deepEqual(node.handler.stats().waitsFor, []);
    assert.deepEqual(
      node.completeAll().toSorted(),
      pairsOf(joining, 'e')
        .filter((pair) => pair.endsWith(' b'))
        .toSorted(),
    );
    node.tick(1000);
    assert.equal(node.handler.isSettled, true);
  });

  it('retries a failed comparison after a delay', () => {
    const node = new RebalancingNode('e', joining);
    node.tick();
    const { partition, peer, done } = node.requested.shift()!;
    done(new CodedError('unavailable', 'none', 'not now'), undefined);
    node.tick();
    assert.equal(
      node.requested.some((requested) => requested.peer === peer && requested.partition === partition),
      false,
    );
    node.tick(600);
    const pairs = node.completeAll();
    assert.ok(pairs.includes(`${partition} ${peer}`));
  });

  it('ignores the results of comparisons from an earlier epoch', () => {
    const node = new RebalancingNode('e', joining);
    node.tick();
    const requested = node.requested.splice(0);
    const { members, read, other, change, epoch } = joining;
    node.change(new Topology({ epoch: epoch + 1, phase: 'copy', members, read, other, change }));
    for (const { done } of requested) done(undefined, noDifference);
    for (const { id } of members) node.epochs.set(id, epoch + 1);
    assert.equal(node.completeAll().length, pairsOf(joining, 'e').length);
  });

  it('is settled once the change reaches switch', () => {
    const node = new RebalancingNode('e', joining);
    node.tick();
    node.change(advanceEpoch(joining));
    assert.equal(node.handler.isSettled, true);
  });
});

describe('a node that gains nothing', () => {
  it('is settled at once, except that a leaving node must first deliver its hints', () => {
    const node = new RebalancingNode('c', leaving);
    assert.equal(node.handler.isSettled, true);
    node.hintRows = 1;
    node.change(advanceEpoch(leaving));
    assert.equal(node.handler.isSettled, false);
    node.hintRows = 0;
    assert.equal(node.handler.isSettled, true);
    const staying = new RebalancingNode('a', leaving);
    staying.hintRows = 1;
    staying.change(advanceEpoch(leaving));
    assert.equal(staying.handler.isSettled, true);
  });
});
