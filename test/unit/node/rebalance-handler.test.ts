/**
 * What a change of owners brings here, by hand: who is asked for what, when, and what has to be done before the change
 * may go on. Anti-entropy is played by the test.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import { NODE_LIMITS_DEFAULT } from '../../../src/node/api/options.ts';
import type { NodeContext } from '../../../src/node/context/context.ts';
import { RebalanceHandler } from '../../../src/node/rebalancing/rebalance-handler.ts';
import { movesTo } from '../../../src/node/recovery/move-plan.ts';
import { COMPARISONS_MAX, Rebuild } from '../../../src/node/recovery/rebuild.ts';
import { OrphanMarks } from '../../../src/node/repair/orphan-marks.ts';
import type { CompareDone, CompareMode } from '../../../src/node/repair/repair-work.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { PartitionReadiness } from '../../../src/replica/partition-readiness.ts';
import { Replica } from '../../../src/replica/replica.ts';
import { place } from '../../../src/ring/placement.ts';
import { advanceEpoch, applyRequest } from '../../../src/topology/changes.ts';
import { Topology, type TopologyMember } from '../../../src/topology/topology.ts';
import { ManualStorage } from '../../support/manual-storage.ts';

const partitionCount = 64;

function member(id: string, zone = 'z'): TopologyMember {
  return { id, weight: 1, zone, host: id, respPort: 1, peerPort: 2, httpPort: 0 };
}

function founded(ids: readonly string[], replicaCount = 3): Topology {
  const members = ids.map((id) => member(id));
  return Topology.bootstrap(members, place(undefined, members, { partitionCount, replicaCount }));
}

/** The page of a change on which data are copied. */
function copied(begin: Topology): Topology {
  return begin.phase === 'copy' ? begin : advanceEpoch(begin);
}

const joining = copied(
  applyRequest(founded(['a', 'b', 'c', 'd']), { kind: 'join', member: member('e') }, 1, 0).topology,
);
const leaving = applyRequest(founded(['a', 'b', 'c']), { kind: 'leave', id: 'c' }, 1, 0).topology;
const removing = applyRequest(
  founded(['a', 'b', 'c', 'd', 'e']),
  { kind: 'remove', ids: ['e'] },
  1,
  0,
).topology;

function zoneless(): string {
  return '';
}

interface Asked {
  readonly partition: number;
  readonly peer: string;
  readonly done: CompareDone;
  readonly moves: boolean | undefined;
}

/** A node that moves rows, and what it sees. */
class Mover {
  topology: Topology;
  readonly storage = new ManualStorage(true);
  readonly replica: Replica;
  readonly readiness = new PartitionReadiness(partitionCount);
  readonly epochs: Map<string, number> = new Map();
  readonly dead: Set<string> = new Set();
  readonly asked: Asked[] = [];
  readonly rebuild: Rebuild;
  readonly handler: RebalanceHandler;
  hintRows = 0;
  nowMs = 1000;
  /** The start is over. */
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
        zoneOf: (id: string) => topology.member(id)?.zone ?? '',
        isLive: (id: string) => !this.dead.has(id),
        get: (id: string) => ({ id }),
        view: ({ id }: { id: string }) => ({ epoch: this.epochs.get(id) ?? 0 }),
      },
      limits: NODE_LIMITS_DEFAULT,
      now: () => this.nowMs,
    } as unknown as NodeContext;
    const isOpen = (): boolean => this.open;
    const repair = {
      get open(): boolean {
        return isOpen();
      },
      compare: (partition: number, peer: string, done: CompareDone, { moves }: CompareMode): void => {
        this.asked.push({ partition, peer, done, moves });
      },
      pushTo: () => assert.fail('nothing is given away while data move'),
    };
    this.rebuild = new Rebuild(context, repair);
    this.handler = new RebalanceHandler(context, this.storage, {
      rebuild: this.rebuild,
      repair,
      orphans: new OrphanMarks(partitionCount),
    });
  }

  tick(ms = 5): void {
    this.nowMs += ms;
    this.rebuild.tick(this.nowMs);
    this.handler.tick(this.nowMs);
    this.replica.commit();
  }

  /** Answers what was asked, and all that is asked then, until there is nothing more. */
  answerAll(rows = 1): string[] {
    const pairs: string[] = [];
    for (let left = 10_000; left > 0; left--) {
      const asked = this.asked.shift();
      if (asked === undefined) {
        this.tick();
        if (this.asked.length === 0) return pairs;
        continue;
      }
      pairs.push(`${asked.partition} ${asked.peer}`);
      asked.done(undefined, { ...nothing, rowsTaken: rows, rowBytesTaken: rows * 100 });
    }
    throw new Error('it comes to an end');
  }

  change(topology: Topology): void {
    this.topology = topology;
    this.rebuild.topologyChanged(topology);
    this.handler.topologyChanged();
  }
}

const nothing = {
  equal: true,
  differing: 0,
  oldestDifferenceTime: Number.POSITIVE_INFINITY,
  rowsSent: 0,
  rowsTaken: 0,
  rowBytesTaken: 0,
  horizonTheirs: 0,
};

/** What `e` has to ask: every partition it gains, of each old owner. */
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

describe('the plan of what moves', () => {
  it('asks every old owner for each partition that a node gains, in turns', () => {
    const moves = movesTo('e', joining, zoneless);
    const pairs = moves.flatMap(({ partition, peers }) => peers.map((id) => `${partition} ${id}`));
    assert.deepEqual(pairs.toSorted(), pairsOf(joining, 'e').toSorted());
    assert.ok(moves.length >= 30, `${moves.length}`);
    const firsts = new Map<string, number>();
    for (const { peers } of moves) firsts.set(peers[0]!, (firsts.get(peers[0]!) ?? 0) + 1);
    for (const id of ['a', 'b', 'c', 'd']) assert.ok((firsts.get(id) ?? 0) > 3, `${id} gives its share`);
    for (const self of ['a', 'b', 'c', 'd']) {
      const own = movesTo(self, joining, zoneless).flatMap(({ partition, peers }) =>
        peers.map((id) => `${partition} ${id}`),
      );
      assert.deepEqual(own.toSorted(), pairsOf(joining, self).toSorted());
    }
  });

  it('asks the own zone first', () => {
    const zoneOf = (id: string): string => (id === 'e' || id === 'b' ? 'near' : 'far');
    for (const { peers } of movesTo('e', joining, zoneOf)) {
      if (peers.includes('b')) assert.equal(peers[0], 'b');
    }
  });

  it('of a partition that only loses owners, each that stays asks all other old owners', () => {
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

  it('asks nobody who is gone for good, and nothing outside phase copy', () => {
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
  it('asks every old owner, and is settled when all were compared, and not before', () => {
    const mover = new Mover('e', joining);
    const pairs: string[] = [];
    for (mover.tick(); mover.asked.length > 0; mover.tick()) {
      assert.equal(mover.handler.isSettled, false);
      const { partition, peer, done, moves } = mover.asked.shift()!;
      assert.equal(moves, true, 'at the pace of moves');
      pairs.push(`${partition} ${peer}`);
      done(undefined, { ...nothing, rowsTaken: 1, rowBytesTaken: 100 });
    }
    assert.deepEqual(pairs.toSorted(), pairsOf(joining, 'e').toSorted());
    assert.equal(mover.handler.isSettled, true);
    const figures = mover.handler.stats();
    assert.equal(figures.partitionsDone, figures.partitions);
    assert.equal(figures.rows, pairs.length);
    assert.equal(figures.bytes, pairs.length * 100);
  });

  it('asks one old owner after the other, of a few partitions at a time', () => {
    const mover = new Mover('e', joining);
    mover.tick();
    assert.equal(new Set(mover.asked.map(({ partition }) => partition)).size, mover.asked.length);
    assert.ok(mover.asked.length > 1 && mover.asked.length < 30);
    const { partition, peer, done } = mover.asked.shift()!;
    done(undefined, nothing);
    const next = mover.asked.at(-1)!;
    assert.equal(next.partition, partition);
    assert.notEqual(next.peer, peer);
  });

  it('asks nobody before all members know the epoch, this node too', () => {
    for (const late of ['a', 'e']) {
      const mover = new Mover('e', joining);
      if (late === 'e') mover.open = false;
      else mover.epochs.set(late, joining.epoch - 1);
      for (let i = 0; i < 10; i++) mover.tick(1000);
      assert.deepEqual(mover.asked, [], `${late} is behind`);
      assert.equal(mover.handler.isSettled, false);
      mover.open = true;
      mover.epochs.set(late, joining.epoch);
      mover.tick();
      assert.ok(mover.asked.length > 0);
    }
  });

  it('begins anew when the disk is lost on the way, and waits until what it lost is won back', () => {
    const mover = new Mover('e', joining);
    mover.answerAll();
    assert.equal(mover.handler.isSettled, true);
    mover.readiness.markUnready('lost', mover.rebuild.partitions, 0);
    mover.rebuild.restart();
    assert.equal(mover.handler.isSettled, false);
    const pairs = pairsOf(joining, 'e');
    assert.deepEqual(mover.answerAll().toSorted(), pairs.toSorted(), 'one comparison serves both');
    assert.equal(mover.handler.isSettled, false, 'writes may have counted on the disk that is lost');
    for (const { id } of joining.members) mover.rebuild.peerAnswered(id);
    assert.deepEqual(mover.answerAll().toSorted(), pairs.toSorted());
    assert.equal(mover.handler.isSettled, true);
    assert.equal(mover.readiness.isFull, true);
  });

  it('begins no more comparisons than its limit though the disk is lost again, and counts none from before', () => {
    const mover = new Mover('e', joining);
    mover.tick();
    assert.equal(mover.asked.length, COMPARISONS_MAX);
    for (let losses = 0; losses < 3; losses++) {
      mover.readiness.markUnready('lost', mover.rebuild.partitions, 0);
      mover.rebuild.restart();
      mover.tick();
      assert.equal(mover.asked.length, COMPARISONS_MAX);
    }
    for (const { done } of mover.asked.splice(0)) done(undefined, nothing);
    assert.deepEqual(mover.answerAll().toSorted(), pairsOf(joining, 'e').toSorted());
  });

  it('passes over an owner that is away, names it, and is not settled before it came', () => {
    const mover = new Mover('e', joining);
    mover.dead.add('b');
    const pairs = mover.answerAll();
    assert.equal(
      pairs.some((pair) => pair.endsWith(' b')),
      false,
    );
    mover.tick(1000);
    assert.equal(mover.handler.isSettled, false);
    assert.deepEqual(mover.handler.stats().waitsFor, ['b']);
    mover.dead.clear();
    assert.deepEqual(mover.handler.stats().waitsFor, []);
    assert.deepEqual(
      mover.answerAll().toSorted(),
      pairsOf(joining, 'e')
        .filter((pair) => pair.endsWith(' b'))
        .toSorted(),
    );
    mover.tick(1000);
    assert.equal(mover.handler.isSettled, true);
  });

  it('leaves an owner that failed alone for a while, and asks it again', () => {
    const mover = new Mover('e', joining);
    mover.tick();
    const { partition, peer, done } = mover.asked.shift()!;
    done(new CodedError('unavailable', 'none', 'not now'), undefined);
    mover.tick();
    assert.equal(
      mover.asked.some((asked) => asked.peer === peer && asked.partition === partition),
      false,
    );
    mover.tick(600);
    const pairs = mover.answerAll();
    assert.ok(pairs.includes(`${partition} ${peer}`));
  });

  it('heeds no answer to what was asked in an epoch before', () => {
    const mover = new Mover('e', joining);
    mover.tick();
    const asked = mover.asked.splice(0);
    const { members, read, other, change, epoch } = joining;
    mover.change(new Topology({ epoch: epoch + 1, phase: 'copy', members, read, other, change }));
    for (const { done } of asked) done(undefined, nothing);
    for (const { id } of members) mover.epochs.set(id, epoch + 1);
    assert.equal(mover.answerAll().length, pairsOf(joining, 'e').length);
  });

  it('is settled when the change goes on', () => {
    const mover = new Mover('e', joining);
    mover.tick();
    mover.change(advanceEpoch(joining));
    assert.equal(mover.handler.isSettled, true);
  });
});

describe('a node that gains nothing', () => {
  it('is settled at once, but one that goes only when it owes nobody a hint', () => {
    const mover = new Mover('c', leaving);
    assert.equal(mover.handler.isSettled, true);
    mover.hintRows = 1;
    mover.change(advanceEpoch(leaving));
    assert.equal(mover.handler.isSettled, false);
    mover.hintRows = 0;
    assert.equal(mover.handler.isSettled, true);
    const staying = new Mover('a', leaving);
    staying.hintRows = 1;
    staying.change(advanceEpoch(leaving));
    assert.equal(staying.handler.isSettled, true);
  });
});
