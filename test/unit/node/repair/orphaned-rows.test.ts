/**
 * A node drops orphaned rows only after it has offered them to every owner, including rows that arrive meanwhile. The
 * test completes the sessions with the owners.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { MerkleForest } from '../../../../src/merkle/merkle-forest.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import { OrphanMarks } from '../../../../src/node/repair/anti-entropy/orphan-marks.ts';
import { RepairMarks } from '../../../../src/node/repair/anti-entropy/repair-marks.ts';
import type { RebalancingContext } from '../../../../src/node/repair/rebalancing/dependencies.ts';
import { OrphanedRows } from '../../../../src/node/repair/rebalancing/orphaned-rows.ts';
import { Throttle } from '../../../../src/node/runtime/throttle.ts';
import { LOG_SILENT } from '../../../../src/ports/log.ts';
import type { Storage } from '../../../../src/ports/storage.ts';
import { Replica } from '../../../../src/replica/replica.ts';
import { place } from '../../../../src/ring/placement.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { encodeRow, KIND_STRING } from '../../../../src/rows/row.ts';
import { advanceEpoch, applyRequest } from '../../../../src/topology/changes.ts';
import { Topology } from '../../../../src/topology/topology.ts';
import { ManualStorage } from '../../../support/manual-storage.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

const partitionCount = 64;
const wall = 1_700_000_000_000;
const ids = ['a', 'b', 'c', 'd', 'e'];
const members = ids.map((id) => ({
  id,
  weight: 1,
  zone: 'z',
  host: id,
  respPort: 1,
  peerPort: 2,
  httpPort: 0,
}));
const initial = Topology.bootstrap(members, place(undefined, members, { partitionCount, replicaCount: 3 }));
const begin = applyRequest(
  initial,
  { kind: 'join', member: { ...members[0]!, id: 'f', host: 'f' } },
  1,
  0,
).topology;
/** The epoch of phase `copy`. */
const copying = begin.phase === 'copy' ? begin : advanceEpoch(begin);
const settled = advanceEpoch(advanceEpoch(copying));

interface Push {
  readonly partition: number;
  readonly owner: string;
  readonly done: (error: CodedError | undefined) => void;
}

/** Node `a`, with its storage and the push sessions that it has requested. */
class OrphanFixture {
  topology: Topology;
  readonly storage = new ManualStorage(true);
  readonly replica: Replica;
  readonly marks = new OrphanMarks(partitionCount);
  readonly orphans: OrphanedRows;
  readonly pushes: Push[] = [];
  readonly throttle = new Throttle(NODE_LIMITS_DEFAULT);
  allKnowEpoch = true;
  nowMs = 1000;
  #counter = 0;

  constructor(topology: Topology = initial) {
    this.topology = topology;
    this.replica = new Replica({
      storage: this.storage,
      durability: 'always',
      log: LOG_SILENT,
      wake: () => {},
      commitMetadata: () => undefined,
      partitionCount,
      watcher: new RepairMarks(new MerkleForest(), this.marks),
    });
    this.replica.start({ time: 0, logical: 0 });
    const of = (): Topology => this.topology;
    const context = {
      self: 'a',
      get topology(): Topology {
        return of();
      },
      replica: this.replica,
      links: {
        get: (id: string) => id,
        view: () => ({ epoch: this.allKnowEpoch ? this.topology.epoch : 0 }),
      },
      now: () => this.nowMs,
      throttle: this.throttle,
    } as unknown as RebalancingContext;
    this.orphans = new OrphanedRows(context, this.storage, this.marks, {
      pushTo: (partition, owner, done) => this.pushes.push({ partition, owner, done }),
    });
  }

  put(name: string, text = 'v'): void {
    const key = rowKeyOf(name);
    const timestamp = { time: wall, logical: 0, actor: 7, counter: ++this.#counter };
    const row = encodeRow(key, { kind: KIND_STRING, value: bytesOf(text), expireAt: 0 }, timestamp);
    this.replica.merge(key, row, undefined, 'sync');
    this.replica.commit();
  }

  has(name: string): boolean {
    return this.storage.entries.has(rowKeyOf(name));
  }

  tick(ms = 5): void {
    this.nowMs += ms;
    this.throttle.tick(this.nowMs, 0, 0);
    this.throttle.release();
    this.orphans.tick(this.nowMs);
    for (let i = 0; i < 20; i++) this.replica.commit();
  }

  ticks(count: number, ms = 5): void {
    for (let i = 0; i < count; i++) this.tick(ms);
  }

  change(topology: Topology): void {
    this.topology = topology;
    this.orphans.topologyChanged();
  }
}

/** Returns `count` keys of one partition that satisfies `isHeld`. */
function keysWhere(
  isHeld: (partition: number) => boolean,
  count: number,
): { names: string[]; partition: number } {
  const byPartition = new Map<number, string[]>();
  for (let i = 0; i < 100_000; i++) {
    const partition = slotOf(`key-${i}`) >> 8;
    if (!isHeld(partition)) continue;
    const names = byPartition.get(partition) ?? [];
    byPartition.set(partition, names);
    names.push(`key-${i}`);
    if (names.length === count) return { names, partition };
  }
  throw new Error('no such partition');
}

const foreign = keysWhere(
  (partition) => !initial.isHolder(partition, 'a') && !copying.isHolder(partition, 'a'),
  600,
);
const own = keysWhere((partition) => settled.isHolder(partition, 'a'), 5);
/** Keys of a partition that moves from `a` to `f`. */
const lost = keysWhere(
  (partition) => initial.isHolder(partition, 'a') && !settled.isHolder(partition, 'a'),
  5,
);

function ownersOf(topology: Topology, partition: number): readonly string[] {
  return topology.read.preferenceListOfPartition(partition);
}

describe('orphaned rows', () => {
  it('from a late message are dropped once they have been offered to every owner', () => {
    const node = new OrphanFixture();
    node.ticks(100);
    for (const name of [...own.names, ...foreign.names]) node.put(name);
    const offeredTo: string[] = [];
    for (let i = 0; i < 3; i++) {
      node.ticks(20);
      assert.equal(node.orphans.count, 1);
      assert.equal(node.pushes.length, 1, 'one session runs at a time');
      const { partition, owner, done } = node.pushes.shift()!;
      assert.equal(partition, foreign.partition);
      for (const name of foreign.names) assert.ok(node.has(name), 'nothing is dropped yet');
      offeredTo.push(owner);
      done(undefined);
    }
    assert.deepEqual(offeredTo, ownersOf(initial, foreign.partition));
    node.ticks(20);
    for (const name of foreign.names) assert.equal(node.has(name), false);
    for (const name of own.names) assert.ok(node.has(name));
    assert.equal(node.orphans.count, 0);
    assert.equal(node.orphans.cleaned, 1);
    assert.equal(node.pushes.length, 0);
  });

  it('that are already in storage are found after a start', () => {
    const node = new OrphanFixture();
    const name = foreign.names[0]!;
    const key = rowKeyOf(name);
    const timestamp = { time: wall, logical: 0, actor: 7, counter: 1 };
    node.storage.entries.set(
      key,
      encodeRow(key, { kind: KIND_STRING, value: bytesOf('v'), expireAt: 0 }, timestamp),
    );
    node.ticks(200);
    assert.equal(node.orphans.count, 1);
    assert.equal(node.pushes[0]?.partition, foreign.partition);
  });

  it('that arrive during the sessions are offered to all owners', () => {
    const node = new OrphanFixture();
    node.put(foreign.names[0]!);
    node.ticks(20);
    node.pushes.shift()!.done(undefined);
    node.put(foreign.names[1]!);
    const offeredTo: string[] = [];
    for (let i = 0; i < 10 && node.has(foreign.names[0]!); i++) {
      for (const { owner, done } of node.pushes.splice(0)) {
        offeredTo.push(owner);
        done(undefined);
      }
      node.ticks(20);
    }
    const owners = ownersOf(initial, foreign.partition);
    assert.deepEqual(offeredTo.slice(-3), owners, 'the sessions restart with the first owner');
    assert.ok(offeredTo.length > 3);
    assert.equal(node.has(foreign.names[1]!), false);
    assert.equal(node.orphans.count, 0);
  });

  it('that arrive while others are being dropped stay until they have been offered', () => {
    const node = new OrphanFixture();
    for (const name of foreign.names) node.put(name);
    node.storage.automatic = false;
    const complete = (): void => {
      while (node.storage.pending.length > 0) node.storage.complete();
    };
    node.tick();
    for (let i = 0; i < 3; i++) node.pushes.shift()!.done(undefined);
    complete();
    node.replica.commit();
    complete();
    node.replica.commit();
    assert.ok(node.storage.pending.length > 0, 'a page of deletions is in flight');
    const rewritten = foreign.names.find((name) => node.has(name))!;
    node.put(rewritten, 'newer');
    complete();
    node.storage.automatic = true;
    node.ticks(20);
    assert.ok(node.has(rewritten), 'the newer row stays until it is offered');
    assert.equal(node.pushes[0]?.owner, ownersOf(initial, foreign.partition)[0]);
    while (node.has(rewritten)) {
      node.pushes.shift()!.done(undefined);
      node.ticks(20);
    }
    node.ticks(20);
    for (const name of foreign.names) assert.equal(node.has(name), false);
  });

  it('stay while a session fails, and until all members know the epoch', () => {
    const node = new OrphanFixture();
    node.allKnowEpoch = false;
    node.put(foreign.names[0]!);
    node.ticks(20, 1000);
    assert.equal(node.pushes.length, 0);
    node.allKnowEpoch = true;
    node.tick();
    for (let i = 0; i < 5; i++) {
      const { done } = node.pushes.shift()!;
      done(new CodedError('unavailable', 'none', 'it is away'));
      node.tick();
      assert.equal(node.pushes.length, 0, 'the retry is delayed');
      node.tick(1000);
    }
    assert.ok(node.has(foreign.names[0]!));
  });

  it('of a partition that moves away are dropped only after the change is complete', () => {
    const node = new OrphanFixture();
    for (const name of lost.names) node.put(name);
    for (const topology of [copying, advanceEpoch(copying)]) {
      node.change(topology);
      node.ticks(20, 1000);
      assert.equal(node.pushes.length, 0);
    }
    node.change(settled);
    const owners = ownersOf(settled, lost.partition);
    assert.ok(owners.includes('f'));
    const offeredTo: string[] = [];
    for (let i = 0; i < 100 && node.has(lost.names[0]!); i++) {
      node.tick();
      for (const { partition, owner, done } of node.pushes.splice(0)) {
        assert.equal(partition, lost.partition);
        offeredTo.push(owner);
        done(undefined);
      }
    }
    assert.deepEqual(offeredTo, owners);
    node.ticks(20);
    for (const name of lost.names) assert.equal(node.has(name), false);
  });

  it('are counted as soon as ownership changes, before their partitions are examined', () => {
    const partitions = Array.from({ length: partitionCount }, (_, partition) => partition);
    const isLost = (partition: number): boolean =>
      initial.isHolder(partition, 'a') && !settled.isHolder(partition, 'a');
    const lostCount = partitions.filter(isLost).length;
    assert.ok(lostCount > 4, 'more partitions than are processed at a time');
    const node = new OrphanFixture(advanceEpoch(copying));
    node.ticks(20);
    assert.equal(node.orphans.count, 0, 'empty partitions do not count after a start');
    for (const name of lost.names) node.put(name);
    node.allKnowEpoch = false;
    node.change(settled);
    node.ticks(20);
    assert.equal(node.orphans.count, lostCount);
    node.allKnowEpoch = true;
    node.ticks(20);
    assert.equal(node.orphans.count, 1, 'most were empty');
    for (let i = 0; i < 3; i++) {
      node.pushes.shift()!.done(undefined);
      node.ticks(20);
    }
    assert.equal(node.orphans.count, 0);
  });

  it('stay if their partition is assigned to this node again before they are dropped', () => {
    const node = new OrphanFixture(settled);
    for (const name of lost.names) node.put(name);
    node.tick();
    for (let i = 0; i < 2; i++) node.pushes.shift()!.done(undefined);
    const [last] = node.pushes.splice(0);
    node.change(
      new Topology({
        epoch: settled.epoch + 1,
        phase: 'copy',
        members: settled.members,
        read: settled.read,
        other: initial.read,
        change: settled.change,
      }),
    );
    last!.done(undefined);
    node.ticks(50, 1000);
    for (const name of lost.names) assert.ok(node.has(name));
    assert.equal(node.orphans.count, 0);
  });

  it('are kept by a node that is no longer a member', () => {
    const others = members.filter(({ id }) => id !== 'a');
    const read = place(undefined, others, { partitionCount, replicaCount: 3 });
    const node = new OrphanFixture(Topology.bootstrap(others, read));
    node.put(own.names[0]!);
    node.ticks(20, 1000);
    assert.equal(node.pushes.length, 0);
    assert.ok(node.has(own.names[0]!));
  });

  it('are dropped only after their horizon is discarded, which would imply that they were deleted', () => {
    const node = new OrphanFixture();
    const { horizons } = node.replica;
    for (const partition of [foreign.partition, own.partition]) {
      node.replica.raiseHorizon(partition, wall - 1000, { stored: () => undefined }, wall);
    }
    node.put(foreign.names[0]!);
    node.ticks(20);
    assert.equal(horizons.horizonOf(foreign.partition), wall - 1000);
    node.storage.automatic = false;
    for (let i = 0; i < 3; i++) node.pushes.shift()!.done(undefined);
    node.replica.commit();
    const [batch] = node.storage.pending;
    assert.ok(batch!.batch.some(({ key }) => key === horizons.metadataKey(foreign.partition)));
    assert.equal(
      batch!.batch.some(({ key }) => key === rowKeyOf(foreign.names[0]!)),
      false,
      'the horizon is durably discarded before the first row',
    );
    node.storage.automatic = true;
    while (node.storage.pending.length > 0) node.storage.complete();
    node.ticks(20);
    assert.equal(node.has(foreign.names[0]!), false);
    assert.equal(horizons.horizonOf(foreign.partition), 0);
    assert.equal(horizons.fenceOf(foreign.partition), wall - 1000);
    assert.equal(horizons.horizonOf(own.partition), wall - 1000);
  });

  it('that are damaged are dropped with the others', () => {
    const node = new OrphanFixture();
    node.put(foreign.names[0]!);
    node.storage.entries.set(rowKeyOf(foreign.names[1]!), bytesOf('no'));
    const damaged = node.storage.entries.get(rowKeyOf(foreign.names[0]!))!;
    damaged[damaged.length - 1]! ^= 1;
    node.ticks(20);
    for (let i = 0; i < 3; i++) node.pushes.shift()!.done(undefined);
    node.ticks(20);
    assert.equal(node.has(foreign.names[0]!), false);
    assert.equal(node.has(foreign.names[1]!), false);
  });

  it('that the engine cannot read are dropped too', () => {
    const node = new OrphanFixture();
    node.storage.entries.set(rowKeyOf(foreign.names[0]!), new Uint8Array(0));
    node.storage.getError = new CodedError('corrupt', 'none', 'a value is damaged');
    node.ticks(200);
    for (let i = 0; i < 3; i++) node.pushes.shift()!.done(undefined);
    node.ticks(20);
    assert.equal(node.has(foreign.names[0]!), false);
    assert.equal(node.orphans.count, 0);
  });

  it('that reappear after damage in storage are found without a restart', () => {
    const node = new OrphanFixture();
    node.ticks(200);
    assert.equal(node.marks.marked.size, 0);
    node.storage.entries.set(rowKeyOf(foreign.names[0]!), bytesOf('dropped long ago'));
    node.marks.storageReopened();
    node.ticks(200);
    assert.equal(node.orphans.count, 1);
    assert.equal(node.pushes[0]?.partition, foreign.partition);
  });

  it('are searched for when the storage of a running node is reopened', () => {
    const cluster = new PumpedCluster({ nodes: 4 });
    const key = cluster.keyNotAt('n1');
    cluster.mustWrite('n2', key, 'v');
    const owner = cluster.table.preferenceList(slotOf(key))[0]!;
    // The search after the start has finished.
    cluster.advance(3000, 20);
    const { storage } = cluster.machine('n1');
    storage.entries.set(rowKeyOf(key), cluster.stored(owner, key)!);
    cluster.advance(3000, 20);
    assert.notEqual(cluster.stored('n1', key), undefined, 'no other mechanism finds the row');
    (storage as Storage).onReopened!();
    cluster.advance(3000, 20);
    assert.equal(cluster.stored('n1', key), undefined);
    assert.equal(cluster.mustRead('n1', key), 'v');
    cluster.finish();
  });
});
