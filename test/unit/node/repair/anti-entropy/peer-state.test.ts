/** The anti-entropy state for one peer: when each partition is compared, and what the last comparison found. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { PartitionOutcome } from '../../../../../src/node/repair/anti-entropy/outcome.ts';
import { PeerRepairState } from '../../../../../src/node/repair/anti-entropy/peer-state.ts';
import { place } from '../../../../../src/ring/placement.ts';
import { partitionsOf } from '../../../../support/ring-balance.ts';

const members = ['a', 'b', 'c', 'd'].map((id) => ({ id, weight: 1, zone: 'z' }));
const table = place(undefined, members, { partitionCount: 1024, replicaCount: 3 });
const intervalMs = 600_000;

function outcome(partition: number, more: Partial<PartitionOutcome> = {}): PartitionOutcome {
  return {
    partition,
    compared: true,
    equal: true,
    isCaughtUp: false,
    oldestChangeTime: Number.POSITIVE_INFINITY,
    horizonOurs: 0,
    horizonTheirs: 0,
    differing: 0,
    unresolved: 0,
    damaged: 0,
    oldestDifferenceTime: Number.POSITIVE_INFINITY,
    oldestLackingTime: Number.POSITIVE_INFINITY,
    rowsSent: 0,
    rowsTaken: 0,
    rowsDropped: 0,
    rowBytesSent: 0,
    rowBytesTaken: 0,
    settled: false,
    ...more,
  };
}

describe('the repair state of a peer', () => {
  it('assigns each pair of replicas of a partition to exactly one initiator', () => {
    let initiated = 0;
    for (const { id } of members) {
      for (const { id: peer } of members) {
        if (peer !== id) initiated += new PeerRepairState(id, peer, table, intervalMs, 0).initiated.length;
      }
    }
    assert.equal(initiated, 1024 * 3);
  });

  it('spreads a round over the interval, and then begins the next', () => {
    const state = new PeerRepairState('a', 'b', table, intervalMs, 1000);
    state.adjustRangeLength(true);
    const visits = new Map<number, number>();
    const times: number[] = [];
    for (let now = 0; now < 1000 + 2 * intervalMs - 1; now += 1000) {
      const range = state.takeRange(now);
      if (range.length === 0) continue;
      times.push(now);
      assert.deepEqual(state.takeRange(now), [], 'only one range is in progress at a time');
      for (const partition of range) visits.set(partition, (visits.get(partition) ?? 0) + 1);
      state.rangeDone(true, now);
    }
    assert.deepEqual(new Set(visits.keys()), new Set(state.initiated));
    assert.deepEqual(new Set(visits.values()), new Set([2]));
    assert.equal(state.rounds, 2);
    for (let i = 1; i < times.length; i++) assert.ok(times[i]! - times[i - 1]! >= 60_000, `${times}`);
  });

  it('does not count a round in which a range failed', () => {
    const state = new PeerRepairState('a', 'b', table, 1000, 0);
    for (let now = 0, ranges = 0; now < 1000; now += 10) {
      if (state.takeRange(now).length > 0) state.rangeDone(ranges++ > 0, now);
    }
    assert.equal(state.rounds, 0);
    assert.equal(state.roundBeganAt, Number.NEGATIVE_INFINITY);
    for (let now = 1000; now < 2000; now += 10)
      if (state.takeRange(now).length > 0) state.rangeDone(true, now);
    assert.equal(state.rounds, 1);
    assert.ok(state.roundBeganAt >= 1000);
  });

  it('rechecks a differing partition soon, but only once, and all partitions when the peer returns', () => {
    const state = new PeerRepairState('a', 'b', table, intervalMs, 1e9);
    const [first, second] = state.initiated;
    state.record(outcome(first!, { equal: false, differing: 1 }), false, 0, 0);
    state.record(outcome(second!), false, 0, 0);
    assert.deepEqual(state.takeSoon(state.recheckMs - 1), []);
    assert.deepEqual(state.takeSoon(state.recheckMs), [first]);
    state.record(outcome(first!, { equal: false, differing: 1 }), false, 6000, 6000);
    assert.deepEqual(state.takeSoon(1e6), [], 'a third comparison has low priority');
    assert.deepEqual(state.takeLater(1e6), [first]);
    assert.deepEqual(state.takeLater(2e6), []);
    state.compareAllSoon(2e6);
    assert.deepEqual(state.takeSoon(2e6 - 1), []);
    const soon: number[] = [];
    for (let taken = state.takeSoon(2e6); taken.length > 0; taken = state.takeSoon(2e6)) soon.push(...taken);
    assert.deepEqual(
      soon.toSorted((a, b) => a - b),
      [...state.initiated],
    );
  });

  it('counts a partition as unknown after a hint is delivered, and rechecks it once deliveries stop', () => {
    const state = new PeerRepairState('a', 'b', table, intervalMs, 1e9);
    const notInitiated = state.shared.find((partition) => !state.initiated.includes(partition))!;
    for (const partition of state.shared) state.comparedByPeer(partition, true, 0);
    assert.equal(state.counts().unknown, 0);
    state.hintDelivered(notInitiated, 1000);
    assert.equal(state.counts().unknown, 1);
    state.hintDelivered(notInitiated, 2000);
    state.record(outcome(notInitiated), false, 900, 2000);
    assert.equal(state.counts().unknown, 1, 'the comparison began before the last delivery');
    assert.deepEqual(state.takeSoon(1999 + state.recheckMs), []);
    assert.deepEqual(state.takeSoon(2000 + state.recheckMs), [notInitiated]);
    state.record(outcome(notInitiated), false, 2000 + state.recheckMs, 9000);
    assert.equal(state.counts().unknown, 0);
  });

  it('counts equal, differing and unknown partitions, and tracks the oldest row that the peer lacks', () => {
    const state = new PeerRepairState('a', 'b', table, intervalMs, 0);
    const [x, y, z] = state.shared;
    assert.deepEqual(state.counts(), { equal: 0, differing: 0, unknown: state.shared.length });
    state.record(outcome(x!), false, 10, 20);
    state.record(outcome(y!, { equal: false, differing: 2, oldestLackingTime: 77 }), true, 10, 20);
    state.comparedByPeer(z!, true, 30);
    assert.deepEqual(state.counts(), { equal: 2, differing: 1, unknown: state.shared.length - 3 });
    assert.equal(state.oldestLackingTime(), 77);
    assert.equal(state.completedAt(x!), 10);
    assert.equal(state.completedAt(y!), Number.NEGATIVE_INFINITY);
    assert.equal(state.completedAt(z!), 30);
    state.record(outcome(y!, { equal: false, differing: 2, oldestLackingTime: 77 }), false, 40, 50);
    assert.equal(state.oldestLackingTime(), Number.POSITIVE_INFINITY);
    assert.equal(state.completedAt(y!), 40);
  });
});

describe('the repair state of a peer, when ownership changes,', () => {
  const without = (id: string): typeof table =>
    place(
      table,
      members.filter((member) => member.id !== id),
      { partitionCount: 1024, replicaCount: 3 },
    );
  const pairOf =
    (...tables: (typeof table)[]): ((partition: number) => boolean) =>
    (partition) =>
      tables.some((one) => ['a', 'b'].every((id) => one.preferenceListOfPartition(partition).includes(id)));

  it('keeps the results for partitions that are still shared, and discards the others', () => {
    const state = new PeerRepairState('a', 'b', table, intervalMs, 1e9);
    for (const partition of state.shared) state.record(outcome(partition), false, 10, 20);
    const before = state.shared;
    const next = without('d');
    state.setTable(next, pairOf(next), 100);
    assert.equal(state.shared.length, 1024, 'each of three members holds every partition');
    assert.equal(state.counts().equal, before.length);
    assert.equal(state.counts().unknown, 1024 - before.length);
    for (const partition of before) assert.equal(state.completedAt(partition), 10);
    state.setTable(table, pairOf(table), 200);
    assert.equal(state.counts().equal, before.length);
    state.setTable(without('b'), pairOf(), 300);
    assert.deepEqual(state.shared, []);
    state.setTable(table, pairOf(table), 400);
    assert.equal(state.counts().equal, 0);
    assert.equal(state.completedAt(before[0]!), Number.NEGATIVE_INFINITY);
  });

  it('keeps the results for partitions that are shared only in the next table', () => {
    const state = new PeerRepairState('a', 'b', table, intervalMs, 1e9);
    const next = without('d');
    const gained = partitionsOf(next, 'a').find((partition) => !state.shared.includes(partition))!;
    state.setTable(table, pairOf(table, next), 100);
    state.record(outcome(gained), false, 110, 120);
    state.record(outcome(gained, { equal: false, differing: 3 }), false, 115, 120);
    assert.deepEqual(state.takeSoon(1e9 - 1), [], 'a partition outside the rounds is not rechecked');
    state.record(outcome(gained), false, 130, 140);
    state.setTable(next, pairOf(next), 200);
    assert.equal(state.completedAt(gained), 130);
  });

  it('soon compares newly assigned partitions, and restarts the round in progress', () => {
    const state = new PeerRepairState('a', 'b', table, intervalMs, 0);
    state.adjustRangeLength(true);
    const first = state.takeRange(0);
    assert.ok(first.length > 0 && first.length < state.initiated.length);
    const initiated = new Set(state.initiated);
    const next = without('d');
    state.setTable(next, pairOf(next), 1000);
    state.rangeDone(true, 1001);
    assert.equal(state.rounds, 0);
    const soon = new Set<number>();
    for (let now = 1000 + state.recheckMs, left = 100; left > 0; now += 100, left--) {
      for (const partition of state.takeSoon(now)) soon.add(partition);
    }
    assert.deepEqual(soon, new Set(state.initiated.filter((partition) => !initiated.has(partition))));
    assert.deepEqual(
      state.takeRange(2000),
      state.initiated.slice(0, 64),
      'the round restarts at the first partition',
    );
  });

  it('does not count a round whose partitions all moved away while a range was in progress', () => {
    const state = new PeerRepairState('a', 'b', table, intervalMs, 0);
    assert.ok(state.takeRange(0).length > 0);
    state.setTable(without('b'), pairOf(), 10);
    state.rangeDone(true, 20);
    assert.equal(state.rounds, 0);
    assert.deepEqual(state.takeRange(1e9), []);
  });
});

describe('a difference that the peer found', () => {
  function differing() {
    const state = new PeerRepairState('a', 'b', table, intervalMs, intervalMs);
    const partition = state.shared.find((shared) => !state.initiated.includes(shared))!;
    state.comparedByPeer(partition, false, 0);
    return { state, partition };
  }

  it('is rechecked by this node if the peer does not, long before the next round', () => {
    const { state, partition } = differing();
    assert.deepEqual(state.takeLater(2 * state.recheckMs), []);
    assert.deepEqual(state.takeLater(3 * state.recheckMs), [partition]);
    state.record(outcome(partition), false, 3 * state.recheckMs, 3 * state.recheckMs);
    assert.equal(state.counts().differing, 0);
    assert.deepEqual(state.takeLater(intervalMs), []);
  });

  it('is left to a peer that keeps rechecking it', () => {
    const { state, partition } = differing();
    for (let now = 0; now < intervalMs; now += 2 * state.recheckMs) {
      assert.deepEqual(state.takeLater(now), []);
      state.comparedByPeer(partition, false, now);
    }
    state.comparedByPeer(partition, true, intervalMs);
    assert.deepEqual(state.takeLater(2 * intervalMs), []);
  });
});
