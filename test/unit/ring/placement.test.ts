/**
 * The balance and movement that placement guarantees (docs/internals/ring.md). The test computes fair shares
 * independently of the code under test.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { oldPlacement } from '../../../src/migrate/old-placement.ts';
import { GroupLayout } from '../../../src/node/logged/layout.ts';
import { machineOf, memberIdOf } from '../../../src/ring/machines.ts';
import { isCompact, place, setCountOf } from '../../../src/ring/placement.ts';
import { fairShares, zoneBounds } from '../../../src/ring/shares.ts';
import type { Site } from '../../../src/ring/sites.ts';
import type { RingMember, Table } from '../../../src/ring/table.ts';
import { Topology } from '../../../src/topology/topology.ts';
import { movementOf, partitionsOf } from '../../support/ring-balance.ts';

function cluster(size: number, weights: readonly number[] = [1], zoneCount = 1): RingMember[] {
  return Array.from({ length: size }, (_, n) => ({
    id: `node-${n}`,
    weight: weights[n % weights.length]!,
    zone: `zone-${Math.floor(n / weights.length) % zoneCount}`,
  }));
}

/** Machines `m0`, `m1`, … with the given numbers of processes. */
function machines(...processes: readonly number[]): RingMember[] {
  return processes.flatMap((count, machine) =>
    Array.from({ length: count }, (_, at) => ({
      id: memberIdOf(`m${machine}`, at + 1),
      weight: 1,
      zone: 'z',
    })),
  );
}

function topologyOf(table: Table): Topology {
  const address = { host: 'h', respPort: 0, peerPort: 0, httpPort: 0 };
  return Topology.bootstrap(
    table.members.map((member) => ({ ...member, ...address })),
    table,
  );
}

/** Returns, for each member, the number of partitions whose group prefers it as leader. */
function ledCounts(table: Table): number[] {
  const counts = table.members.map(() => 0);
  for (const { candidates, partitions } of new GroupLayout(topologyOf(table)).groups.values())
    counts[table.indexOf(candidates[0]!)]! += partitions.size;
  return counts;
}

/** Shares by weight, none above `cap`. */
function cappedShares(weights: readonly number[], total: number, cap: number): number[] {
  const full = new Set<number>();
  for (;;) {
    const left = total - full.size * cap;
    const open = weights.reduce((sum, weight, n) => sum + (full.has(n) ? 0 : weight), 0);
    const over = weights.flatMap((weight, n) =>
      !full.has(n) && (weight / open) * left > cap + 1e-9 ? [n] : [],
    );
    if (over.length === 0) return weights.map((weight, n) => (full.has(n) ? cap : (weight / open) * left));
    for (const n of over) full.add(n);
  }
}

/** Asserts that no member exceeds its share by these ratios and one partition. */
function assertBalanced(table: Table, replicasRatio: number, leadersRatio: number): void {
  const weights = table.members.map(({ weight }) => weight);
  const { partitionCount, listLength } = table;
  for (const [kind, counts, copies, ratio] of [
    ['replicas', table.replicaCounts(), listLength, replicasRatio],
    ['leaders', ledCounts(table), 1, leadersRatio],
  ] as const) {
    for (const [n, share] of cappedShares(weights, copies * partitionCount, partitionCount).entries())
      assert.ok(counts[n]! < share * ratio + 1, `${kind} of ${weights.length}: ${counts[n]} for ${share}`);
  }
}

function assertMoves(before: Table, after: Table, ratio: number): void {
  const { replicasMoved, replicasMovedMin } = movementOf(before, after);
  assert.ok(
    replicasMoved <= ratio * replicasMovedMin,
    `${replicasMoved} moved, the minimum is ${replicasMovedMin}`,
  );
}

test('three nodes have one replica set', () => {
  assert.equal(setCountOf(place(undefined, cluster(3))), 1);
  assert.equal(setCountOf(place(place(undefined, cluster(4)), cluster(3))), 1);
});

test('equal members lead one set each, also in equal zones and on equal machines', () => {
  const clusters = [
    ...[4, 5, 6, 7, 12, 30, 100].map((size) => cluster(size)),
    ...[6, 9, 12, 30].map((size) => cluster(size, [1], 3)),
    ...[machines(2, 2, 2), machines(4, 4, 4), machines(4, 4, 4, 4, 4)],
  ];
  for (const members of clusters) {
    const table = place(undefined, members);
    assert.equal(setCountOf(table), members.length);
    assertBalanced(table, 1.02, 1);
    assert.deepEqual(ledCounts(table), table.primaryCounts());
  }
});

test('weights of 1, 2 and 4 decide the shares', () => {
  for (const size of [9, 30, 100]) {
    const table = place(undefined, cluster(size, [1, 2, 4]));
    assert.ok(setCountOf(table) <= 2.4 * size);
    assertBalanced(table, 1.06, 1.15);
  }
});

test('with the weights 1, 1, 1 and 0.5, four sets give each member its share of replicas and primaries', () => {
  const members = cluster(4, [1, 1, 1, 0.5]);
  const befores = [cluster(3), cluster(4), cluster(5, [1, 1, 1, 0.5, 1]), members];
  for (const before of befores.map((each) => place(undefined, each))) {
    const table = place(before, members, { style: 'compact' });
    assert.equal(setCountOf(table), 4);
    for (const [counts, copies] of [
      [table.replicaCounts(), 3],
      [table.primaryCounts(), 1],
    ] as const) {
      for (const [n, { weight }] of members.entries())
        assert.ok(Math.abs(counts[n]! / ((copies * 1024 * weight) / 3.5) - 1) < 0.053, String(counts));
    }
  }
});

test('the first table is that of release 0.5.0, since nodes derive it from their configuration', () => {
  const clusters = [
    cluster(5),
    cluster(4, [1, 1, 1, 0.5]),
    cluster(9, [1, 2, 4]),
    cluster(7, [1], 3),
    cluster(12, [0.5, 1, 2], 2),
  ];
  assert.deepEqual(
    clusters.map((members) => place(undefined, members).hash),
    [3842325260, 3832431826, 558809027, 1090288511, 2466920930],
  );
});

test('a cluster stays balanced from 4 to 20 nodes and back, and moves at most twice the minimum', () => {
  let table = place(undefined, cluster(4));
  for (let step = 1; step <= 32; step++) {
    const members = step <= 16 ? cluster(4 + step) : table.members.toSpliced(step % table.members.length, 1);
    const next = place(table, members);
    assert.equal(setCountOf(next), members.length);
    assertBalanced(next, 1.05, 1.1);
    assertMoves(table, next, 2.1);
    table = next;
  }
});

test('a successor takes exactly the replicas of the member that it replaces', () => {
  const members = cluster(10, [1], 5);
  for (const style of [undefined, oldPlacement] as const) {
    const table = place(undefined, members, { style });
    const successors = new Map([['node-4', 'substitute']]);
    const after = place(table, members.with(4, { ...members[4]!, id: 'substitute' }), { successors });
    const held = partitionsOf(table, 'node-4');
    assert.equal(movementOf(table, after).replicasMoved, held.length);
    assert.deepEqual(partitionsOf(after, 'substitute'), held);
  }
});

test('with N or more zones each list spans N of them; a new zone is used at once', () => {
  const spans = (table: Table): number[] =>
    [...table.owners.keys()].map(
      (partition) =>
        new Set(Array.from(table.replicaIndices(partition), (at) => table.members[at]!.zone)).size,
    );
  const two = place(undefined, cluster(9, [1], 2));
  assert.ok(spans(two).every((span) => span === 2));
  const three = place(two, [...cluster(9, [1], 2), { id: 'far', weight: 1, zone: 'zone-2' }]);
  assert.ok(spans(three).every((span) => span === 3));
  assert.equal(partitionsOf(three, 'far').length, 1024);
  assert.ok(spans(place(three, cluster(9, [1], 2))).every((span) => span === 2));
});

test('a machine has one replica of a partition, one fallback node and one vote', () => {
  const table = place(undefined, machines(4, 1, 2, 3, 1));
  for (let slot = 0; slot < 16_384; slot += 16) {
    const all = [...table.preferenceList(slot), ...table.fallbacks(slot)];
    assert.deepEqual(all.map(machineOf).sort(), ['m0', 'm1', 'm2', 'm3', 'm4']);
  }
  const { voters } = topologyOf(place(undefined, machines(8, 1, 2)));
  assert.deepEqual(
    voters.map(({ id }) => id),
    ['m0', 'm1', 'm2'],
  );
});

test('lists have as many replicas as there are machines, up to N', () => {
  const alone = place(undefined, machines(4));
  assert.deepEqual(
    [alone.listLength, alone.replicaCounts(), alone.fallbacks(0)],
    [1, [256, 256, 256, 256], []],
  );
  const two = place(alone, machines(4, 1));
  assert.deepEqual([two.listLength, two.sharesOf('m1').replicas], [2, 1024]);
});

test('N may grow and shrink', () => {
  const five = place(place(undefined, cluster(8)), cluster(8), { replicaCount: 5 });
  assertBalanced(five, 1.05, 1.1);
  assertBalanced(place(five, cluster(8), { replicaCount: 2 }), 1.05, 1.1);
});

test('a scattered table stays scattered in ordinary changes, which move little, until it is converted', () => {
  const released = place(undefined, cluster(12), { style: oldPlacement });
  assertBalanced(released, 1, 1.05);
  const joined = place(released, cluster(13));
  const left = place(joined, cluster(13).slice(1));
  assertMoves(released, joined, 1.2);
  assertMoves(joined, left, 1.05);
  for (const table of [joined, left]) assertBalanced(table, 1.02, 1.1);
  const converted = place(left, left.members, { style: 'compact' });
  assert.deepEqual([released, joined, left, converted].map(isCompact), [false, false, false, true]);
  assert.equal(setCountOf(converted), 12);
  assertBalanced(converted, 1.02, 1.02);
  assert.ok(movementOf(left, converted).replicasMoved < 0.4 * 3 * 1024);
});

test('the sets of three sites stay aligned while the sites grow and shrink alternately', () => {
  const sites = ['a', 'b', 'c'].map((name): Site => ({ name, role: 'full' }));
  const membersOf = (sizes: readonly number[]): RingMember[] =>
    sites.flatMap(({ name }, at) =>
      cluster(sizes[at]!).map((member) => ({ ...member, id: name + member.id, site: name })),
    );
  assert.equal(setCountOf(place(undefined, membersOf([10, 10, 10]), { sites })), 10);
  assert.ok(setCountOf(place(undefined, membersOf([12, 7, 5]), { sites })) <= 22);
  const sizes = [3, 3, 3];
  let table = place(undefined, membersOf(sizes), { sites });
  for (let step = 0; step < 30; step++) {
    sizes[step % 3]! += step < 21 ? 1 : -1;
    const next = place(table, membersOf(sizes));
    assert.ok(setCountOf(next) <= 3 * Math.max(...sizes), `${setCountOf(next)} sets for ${sizes}`);
    assertMoves(table, next, 3);
    table = next;
  }
  const released = place(undefined, membersOf([4, 4, 4]), { sites, style: oldPlacement });
  assert.ok(!isCompact(released));
  assert.ok(setCountOf(place(released, released.members, { style: 'compact' })) <= 10);
});

test('the time of a placement is bounded at the largest size', () => {
  const costOf = (size: number): number => {
    const before = process.cpuUsage();
    place(place(undefined, cluster(size, [1], 3)), cluster(size - 1, [1], 3));
    return process.cpuUsage(before).user / 1000;
  };
  assert.ok(costOf(100) < 1000);
  assert.ok(costOf(1024) < 10_000);
});

test('zone bounds are as even as zone sizes allow', () => {
  assert.deepEqual(zoneBounds([4, 4, 4], 3), { low: [1, 1, 1], high: [2, 2, 2] });
  assert.deepEqual(zoneBounds([4, 4, 4, 1], 3), { low: [0, 0, 0, 0], high: [1, 1, 1, 1] });
  assert.deepEqual(zoneBounds([4, 4], 3), { low: [1, 1], high: [2, 2] });
  assert.deepEqual(zoneBounds([1, 5], 3), { low: [1, 2], high: [1, 3] });
  assert.deepEqual(zoneBounds([5], 3), { low: [3], high: [4] });
});

test('fair shares redistribute the excess of full nodes and full zones', () => {
  const near = (found: readonly number[], wanted: readonly number[]): void => {
    assert.equal(found.length, wanted.length);
    found.forEach((share, n) => {
      assert.ok(Math.abs(share - wanted[n]!) < 1e-6, `${found} is not ${wanted}`);
    });
  };
  const one = { zoneOf: [0, 0, 0, 0], zoneLow: [300], zoneHigh: [300] };
  const caps = [100, 100, 100, 100];
  near(fairShares({ ...one, weights: [1, 1, 1, 1], caps, total: 300 }), [75, 75, 75, 75]);
  near(fairShares({ ...one, weights: [1, 2, 4, 1], caps, total: 300 }), [50, 100, 100, 50]);
  const zones = { zoneOf: [0, 1, 1, 2], zoneLow: [0, 0, 0], zoneHigh: [100, 100, 100] };
  near(fairShares({ ...zones, weights: [1, 1, 1, 1], caps, total: 200 }), [50, 50, 50, 50]);
  near(fairShares({ ...zones, weights: [1, 1, 1, 1], caps, total: 300 }), [100, 50, 50, 100]);
});
