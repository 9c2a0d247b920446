/** The pure parts of a coordinator: quorum counting, plans, policies, reply times and the hedge budget. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import * as fc from 'fast-check';
import { bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { Prng } from '../../../src/base/prng.ts';
import {
  checkPolicy,
  hasStrictQuorumOverlap,
  POLICY_PRESETS,
  PolicyTable,
  policyFor,
} from '../../../src/policy/policy.ts';
import { HedgeBudget, hedgeDelayMs, ReplyTime } from '../../../src/quorum/hedge.ts';
import { PlanCache } from '../../../src/quorum/plan.ts';
import { ReadCore } from '../../../src/quorum/read-core.ts';
import { WriteCore } from '../../../src/quorum/write-core.ts';
import { place } from '../../../src/ring/placement.ts';
import { mergeRows } from '../../../src/rows/merge.ts';
import type { Row, Timestamp } from '../../../src/rows/row.ts';
import {
  compareTimestamps,
  encodeTimestamp,
  KIND_STRING,
  rowTimestamp,
  TIMESTAMP_NONE,
} from '../../../src/rows/row.ts';
import { rowOfVersions } from '../../../src/rows/siblings.ts';
import { Topology } from '../../../src/topology/topology.ts';

function timestampAt(time: number): Timestamp {
  return time === 0 ? TIMESTAMP_NONE : encodeTimestamp({ time, logical: 0, actor: 1, counter: 1 });
}

const momentMs = 1000;

/** Returns a siblings row with one value for each dot, all written at the same time. */
function siblingsRow(dots: readonly { readonly actor: number; readonly counter: number }[]): Row {
  let row: Row | undefined;
  for (const { actor, counter } of dots) {
    const event = { time: momentMs, logical: 0, actor, counter };
    const value = { kind: KIND_STRING, value: bytesOf(`${actor}:${counter}`), expireAt: 0 };
    const alone = rowOfVersions('k', { vector: [event], register: undefined, siblings: [{ event, value }] })!;
    row = row === undefined ? alone : mergeRows('k', row, alone);
  }
  return row!;
}

describe('ReadCore', () => {
  test('finds the same newest row, holders and stale replicas in any order of replies', async () => {
    const replies = fc.uniqueArray(fc.record({ from: fc.nat(9), time: fc.nat(4) }), {
      selector: (reply) => reply.from,
      minLength: 1,
      maxLength: 7,
    });
    await fc.assert(
      fc.property(replies, fc.iterator(fc.nat(), { minLength: Infinity }), (given, picks) => {
        const shuffled = [...given].sort(() => (picks.next().value! % 2 === 0 ? 1 : -1));
        const rows = new Map(given.map(({ time }) => [time, new Uint8Array([time]) as Row]));
        const max = Math.max(...given.map((reply) => reply.time));
        for (const order of [given, shuffled]) {
          const core = new ReadCore(given.length, 'k');
          for (const [i, { from, time }] of order.entries()) {
            assert.equal(core.hasQuorum, i >= given.length);
            core.add(`n${from}`, timestampAt(time), time === 0 ? undefined : rows.get(time));
          }
          assert.equal(core.hasQuorum, true);
          assert.equal(compareTimestamps(core.timestamp, timestampAt(max)), 0);
          assert.equal(core.row?.[0], max === 0 ? undefined : max);
          const behind = given.filter((reply) => reply.time < max).map((reply) => `n${reply.from}`);
          assert.deepEqual(core.staleReplicas().sort(), behind.sort());
          assert.equal(core.holders(), given.length - behind.length);
          for (const from of behind) core.repaired(from);
          assert.deepEqual(core.staleReplicas(), []);
          assert.equal(core.holders(), given.length);
          core.repaired('someone else');
          core.repaired('someone else');
          assert.equal(core.holders(), given.length + 1, 'a replica counts once');
        }
      }),
    );
  });

  test('does not count a restarted replica as a holder until it is repaired, but keeps its reply', () => {
    const core = new ReadCore(2, 'k');
    core.add('n1', timestampAt(5), new Uint8Array([5]) as Row);
    core.add('n2', timestampAt(5), undefined);
    assert.equal(core.holders(), 2);
    assert.equal(core.onRestart('n2'), true);
    assert.equal(core.onRestart('n2'), false, 'the restart is already known');
    assert.equal(core.onRestart('n3'), false, 'n3 never replied');
    assert.equal(core.hasQuorum, true);
    assert.equal(core.holders(), 1);
    assert.deepEqual(core.staleReplicas(), ['n2']);
    core.repaired('n2');
    assert.equal(core.holders(), 2);
    assert.deepEqual(core.staleReplicas(), []);
  });

  test('merges all siblings in any order of replies, including replies that carry only a timestamp', async () => {
    const dots = fc.record({
      actor: fc.integer({ min: 1, max: 3 }),
      counter: fc.integer({ min: 1, max: 3 }),
    });
    // All writes have the same time, so only their digests order the timestamps.
    const holdings = fc.array(
      fc.uniqueArray(dots, { minLength: 1, maxLength: 3, selector: (dot) => dot.actor }),
      {
        minLength: 1,
        maxLength: 4,
      },
    );
    await fc.assert(
      fc.property(holdings, fc.array(fc.nat(), { minLength: 8, maxLength: 8 }), (given, picks) => {
        const rows = given.map((held) => siblingsRow(held));
        const all = rows.reduce((a, b) => mergeRows('k', a, b));
        const core = new ReadCore(2 * rows.length, 'k');
        const received: Row[] = [];
        for (const [i, row] of rows.entries()) {
          core.add(`n${i}`, rowTimestamp(row), row);
          received.push(row);
          const same = received[picks[i]! % received.length]!;
          core.add(`same${i}`, rowTimestamp(same), undefined);
        }
        assert.deepEqual(core.row, all);
        assert.equal(compareTimestamps(core.timestamp, rowTimestamp(all)), 0);
      }),
    );
  });

  test('hides siblings below a flush mark, but not those above it', () => {
    const row = siblingsRow([{ actor: 1, counter: 1 }]);
    for (const [time, isWinner] of [
      [momentMs - 1, false],
      [momentMs + 1, true],
    ] as const) {
      for (const rowFirst of [true, false]) {
        const core = new ReadCore(2, 'k');
        if (rowFirst) core.add('a', rowTimestamp(row), row);
        core.add('b', timestampAt(time), undefined);
        if (!rowFirst) core.add('a', rowTimestamp(row), row);
        assert.equal(core.row === undefined, isWinner);
      }
    }
  });

  test('keeps the row when a later reply has the same timestamp and no row', () => {
    const core = new ReadCore(2, 'k');
    const row = new Uint8Array([1]);
    core.add('n1', timestampAt(5), row);
    core.add('n2', timestampAt(5), undefined);
    assert.equal(core.row, row);
  });
});

describe('WriteCore', () => {
  test('is reached when both sets have a quorum, impossible when one cannot, and settled at the last reply', async () => {
    const target = fc.record({ lists: fc.constantFrom('read', 'other', 'both'), holds: fc.boolean() });
    await fc.assert(
      fc.property(
        fc.array(target, { minLength: 1, maxLength: 30 }),
        fc.integer({ min: 1, max: 15 }),
        (targets, w) => {
          const lists = ['other', 'read'].map((not) => targets.filter(({ lists }) => lists !== not));
          const [readMask, otherMask] = lists.map((list) =>
            list.reduce((mask, one) => mask | (1 << targets.indexOf(one)), 0),
          );
          const [needed, neededOther] = lists.map(({ length }) => Math.min(w, length));
          const masks = { readMask: readMask!, otherMask: otherMask!, otherLength: lists[1]!.length };
          const core = new WriteCore(masks, needed!, neededOther!);
          const areEnough = (counts: (one: (typeof targets)[0]) => boolean) =>
            lists.every((list) => list.filter(counts).length >= Math.min(w, list.length));
          for (const [at, { holds }] of targets.entries()) {
            assert.equal(core.settled, false);
            if (holds) core.acknowledge(1 << at);
            else core.lose(1 << at);
            const isReached = areEnough((one) => one.holds && targets.indexOf(one) <= at);
            const isPossible = areEnough((one) => one.holds || targets.indexOf(one) > at);
            assert.equal(core.state, isReached ? 'reached' : isPossible ? 'waiting' : 'impossible');
          }
          assert.equal(core.settled, true);
        },
      ),
    );
  });

  test('counts a duplicate acknowledgement once, and a retracted one not at all', () => {
    const core = new WriteCore({ readMask: 0b111, otherMask: 0, otherLength: 0 }, 2, 0);
    core.acknowledge(0b001);
    assert.equal(core.acknowledge(0b001), 'waiting');
    core.retract(0b001);
    assert.equal(core.acknowledge(0b010), 'waiting');
    assert.equal(core.acknowledge(0b001), 'reached');
  });
});

describe('PlanCache', () => {
  const members = [1, 2, 3, 4, 5].map((i) => ({ id: `n${i}`, weight: 1, zone: i <= 2 ? 'near' : `far${i}` }));
  const table = place(undefined, members, { partitionCount: 64, replicaCount: 3 });
  const addresses = { host: '127.0.0.1', respPort: 6371, peerPort: 7371, httpPort: 0 };
  const addressed = members.map((member) => ({ ...member, ...addresses }));

  function planCacheOf(self: string, dead: Set<string>, slow?: string): PlanCache {
    return new PlanCache(self, Topology.bootstrap(addressed, table), {
      isLive: (id) => id === self || !dead.has(id),
      isSlow: (id) => id === slow,
      zoneOf: (id) => members.find((member) => member.id === id)!.zone,
    });
  }

  test('splits replicas by liveness, lists the local zone first, and makes the first live replica the primary', () => {
    const dead = new Set<string>();
    for (const self of ['n1', 'n3', 'n5']) {
      const plans = planCacheOf(self, dead);
      for (const gone of [[], ['n2'], ['n1', 'n4'], ['n1', 'n2', 'n3', 'n4', 'n5']]) {
        dead.clear();
        for (const id of gone) dead.add(id);
        plans.invalidate();
        for (let slot = 0; slot < 16384; slot += 128) {
          const plan = plans.of(slot);
          const list = table.preferenceList(slot);
          const isLive = (id: string): boolean => id === self || !dead.has(id);
          assert.deepEqual(plan.replicas, list);
          assert.equal(plan.selfIsReplica, list.includes(self));
          assert.equal(plan.primary, list.find(isLive));
          assert.equal(plan.epoch, table.epoch);
          const others = list.filter((id) => id !== self);
          assert.deepEqual([...plan.remotesLive].sort(), others.filter(isLive).sort());
          assert.deepEqual(
            plan.remotesDead,
            others.filter((id) => !isLive(id)),
          );
          const zone = members.find((member) => member.id === self)!.zone;
          const isNear = plan.remotesLive.map((id) => members.find((one) => one.id === id)!.zone === zone);
          assert.deepEqual(
            isNear,
            [...isNear].sort((a, b) => Number(b) - Number(a)),
            'replicas in the local zone come first',
          );
        }
      }
    }
  });

  test('lists a slow replica last, even if it is in the local zone', () => {
    const plans = planCacheOf('n1', new Set(), 'n2');
    const slots = Array.from({ length: 128 }, (_, at) => at * 128);
    const lists = slots.map((slot) => plans.of(slot).remotesLive).filter((list) => list.includes('n2'));
    assert.deepEqual([...new Set(lists.map((list) => list.at(-1)))], ['n2']);
  });

  test('caches one plan for all slots of a partition, until it is invalidated', () => {
    const plans = planCacheOf('n1', new Set());
    const plan = plans.of(0);
    assert.equal(plans.of(255), plan);
    assert.notEqual(plans.of(16_383), plan);
    plans.invalidate();
    assert.notEqual(plans.of(0), plan);
  });
});

describe('policies', () => {
  test('the longest matching prefix wins, whatever the order of the rules', () => {
    const loose = { r: 1, w: 1, strict: false };
    const middle = { r: 2, w: 1, strict: false };
    const tight = { r: 2, w: 2, strict: true };
    const rules = [
      { prefix: 'user:', policy: middle },
      { prefix: 'user:lock:', policy: tight },
      { prefix: 'u', policy: loose },
    ];
    for (const order of [rules, [...rules].reverse()]) {
      const table = new PolicyTable(POLICY_PRESETS['PA/EC'], order, 3);
      assert.equal(table.policyOf('user:lock:1'), tight);
      assert.equal(table.policyOf('user:1'), middle);
      assert.equal(table.policyOf('ux'), loose);
      assert.equal(table.policyOf('x'), POLICY_PRESETS['PA/EC']);
      assert.equal(table.policyOf(''), POLICY_PRESETS['PA/EC']);
    }
  });

  test('a rule with the empty prefix is the default', () => {
    const policy = { r: 3, w: 1, strict: false };
    const table = new PolicyTable(POLICY_PRESETS['PA/EC'], [{ prefix: '', policy }], 3);
    assert.equal(table.defaultPolicy, policy);
    assert.equal(table.policyOf('x'), policy);
  });

  test('R and W outside 1 to N are refused with the reason', () => {
    for (const [r, w] of [
      [0, 1],
      [1, 4],
      [1.5, 1],
      [1, Number.NaN],
    ] as const) {
      assert.throws(
        () => checkPolicy({ r, w, strict: false }, 3),
        (error) => error instanceof CodedError && error.code === 'invalid' && /N=3/.test(error.message),
      );
      const rule = { prefix: 'x', policy: { r, w, strict: false } };
      assert.throws(() => new PolicyTable(POLICY_PRESETS['PA/EC'], [rule], 3), CodedError);
    }
  });

  test('presets are valid for N from 1 to 7, and PC/EC has overlapping strict quorums', () => {
    for (let n = 1; n <= 7; n++) {
      for (const preset of ['PA/EL', 'PA/EC', 'PC/EL', 'PC/EC'] as const) {
        checkPolicy(policyFor(preset, n), n);
      }
      assert.equal(hasStrictQuorumOverlap(policyFor('PC/EC', n), n), true);
      assert.equal(hasStrictQuorumOverlap(policyFor('PA/EC', n), n), false);
    }
    assert.equal(hasStrictQuorumOverlap(policyFor('PC/EL', 3), 3), false);
  });
});

describe('ReplyTime', () => {
  test('converges near the 95th percentile, and follows a change of the distribution', () => {
    const prng = new Prng(7);
    const time = new ReplyTime();
    assert.equal(time.p95Ms, 0);
    // Exponential times: the 95th percentile is mean * ln 20.
    for (const meanMs of [1, 20, 0.5]) {
      for (let i = 0; i < 5000; i++) time.sample(-meanMs * Math.log(1 - prng.unit()));
      let sum = 0;
      for (let i = 0; i < 5000; i++) {
        time.sample(-meanMs * Math.log(1 - prng.unit()));
        sum += time.p95Ms;
      }
      const expected = meanMs * Math.log(20);
      const mean = sum / 5000;
      assert.ok(mean > expected * 0.7 && mean < expected * 1.3, `${mean} for a p95 of ${expected}`);
    }
  });

  test('stays above a small minimum, so that the hedge delay is always positive', () => {
    const time = new ReplyTime();
    for (let i = 0; i < 1000; i++) time.sample(0);
    time.sample(1);
    for (let i = 0; i < 100_000; i++) time.sample(0);
    assert.ok(time.p95Ms >= 0.02);
    assert.equal(hedgeDelayMs(time.p95Ms), 2);
    assert.equal(hedgeDelayMs(70), 70);
  });
});

describe('HedgeBudget', () => {
  test('allows at most one hedge plus its share of the reads', async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom(0.01, 0.05, 0.25, 1),
        fc.array(fc.boolean(), { maxLength: 500 }),
        (share, steps) => {
          const budget = new HedgeBudget(share);
          let reads = 0;
          let hedges = 0;
          for (const isRead of steps) {
            if (isRead) {
              reads++;
              budget.earn();
            } else if (budget.spend()) hedges++;
            assert.ok(hedges <= 1 + reads * share + 1e-9, `${hedges} hedges for ${reads} reads`);
          }
        },
      ),
    );
  });

  test('allows no hedge with a share of 0, and only a bounded burst after a long quiet period', () => {
    assert.equal(new HedgeBudget(0).spend(), false);
    const budget = new HedgeBudget(0.05);
    for (let i = 0; i < 1_000_000; i++) budget.earn();
    let burst = 0;
    while (budget.spend()) burst++;
    assert.ok(burst >= 99 && burst <= 101, `${burst}`);
  });
});
