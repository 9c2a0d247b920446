/**
 * Anti-entropy sessions between two replicas: what they exchange, what that costs, and how they handle concurrent
 * writes.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../../../../sim/mutants/load.ts';
import { slotOf } from '../../../../../src/ring/slots.ts';
import type { RowKey } from '../../../../../src/rows/key.ts';
import { rowKeyOf } from '../../../../../src/rows/key.ts';
import { ManualStorage } from '../../../../support/manual-storage.ts';
import { Pair, rowOf, type Side, totals, WALL_MS } from '../../../../support/repair-pair.ts';

const horizonOf = (ms: number): number => WALL_MS - 1_000_000 + ms;
const done = { stored: () => undefined };

describe('a session', () => {
  it('between equal replicas exchanges only the roots', () => {
    const pair = new Pair();
    for (let i = 0; i < 500; i++) for (const side of [pair.a, pair.b]) side.put(`key ${i}`, i);
    const { error, outcomes, bytes, messages } = pair.compare(pair.a);
    assert.equal(error, undefined);
    assert.equal(totals(outcomes).equal, 64);
    assert.equal(messages, 2);
    assert.ok(bytes / 64 <= 12, `${bytes / 64} bytes per partition`);
  });

  for (const exact of [false, true]) {
    it(`repairs missing and stale rows in both directions (${exact ? 'exact' : 'approximate'})`, () => {
      const pair = new Pair({ partitionCount: exact ? 1 : 64 });
      for (let i = 0; i < 300; i++) {
        if (i % 7 !== 1) pair.a.put(`key ${i}`, i);
        if (i % 7 !== 2) pair.b.put(`key ${i}`, i % 7 === 3 ? 1000 + i : i);
        if (i % 7 === 4) pair.a.put(`key ${i}`, 2000 + i, null);
      }
      const first = pair.compare(pair.a, { exact });
      assert.equal(first.error, undefined);
      const sum = totals(first.outcomes);
      const count = (rest: number): number =>
        Array.from({ length: 300 }, (_, i) => i % 7).filter((m) => m === rest).length;
      assert.equal(sum.taken, count(1) + count(3), 'taken');
      assert.equal(sum.sent, count(2) + count(4), 'sent');
      assert.equal(sum.differing, sum.taken + sum.sent);
      assert.equal(sum.unresolved, 0);
      assert.deepEqual(pair.held(pair.a), pair.held(pair.b));
      const again = pair.compare(pair.b, { exact });
      assert.equal(totals(again.outcomes).equal, pair.table.partitionCount);
      assert.equal(again.messages, 2);
    });
  }

  it('leaves nothing unresolved if a write in flight arrives during the descent', () => {
    let requests = 0;
    const pair: Pair = new Pair({
      partitionCount: 1,
      between: ({ b }) => {
        if (++requests !== 2) return;
        b.put('in flight', 10);
        // Another session brings the responder's leaves up to date.
        pair.compare(b);
      },
    });
    pair.a.put('in flight', 10);
    const { error, outcomes } = pair.compare(pair.a);
    assert.equal(error, undefined);
    const { equal, differing, unresolved } = totals(outcomes);
    assert.deepEqual({ equal, differing, unresolved }, { equal: 0, differing: 0, unresolved: 0 });
  });

  it('reports the times of the oldest difference and of the oldest row that the peer lacked', () => {
    const pair = new Pair({ partitionCount: 1 });
    pair.a.put('old', 10);
    pair.b.put('new', 20);
    const [outcome] = pair.compare(pair.a, { exact: true }).outcomes;
    assert.equal(outcome!.oldestDifferenceTime, horizonOf(10));
    assert.equal(outcome!.oldestLackingTime, horizonOf(10));
    const [equal] = pair.compare(pair.a, { exact: true }).outcomes;
    assert.equal(equal!.equal, true);
    assert.equal(equal!.oldestDifferenceTime, Number.POSITIVE_INFINITY);
  });

  for (const initiator of ['a', 'b'] as const) {
    it(`finds and drops a late write that arrived before the fence was raised (initiator: ${initiator})`, () => {
      let slipped = false;
      const late = rowKeyOf('late');
      const pair = new Pair({
        partitionCount: 1,
        between: ({ a }) => {
          if (slipped) return;
          slipped = true;
          // The key was deleted long ago and its tombstone collected, but side a does not know the horizon yet.
          a.replica.merge(late, rowOf(late, 50, 'deleted'), undefined, 'request');
        },
      });
      for (const side of [pair.a, pair.b]) side.put('key', 60);
      pair.b.replica.raiseHorizon(0, horizonOf(100), done);
      pair.pump();
      for (let round = 0; round < 3; round++) pair.compare(pair[initiator], { exact: true });
      assert.equal(slipped, true);
      assert.equal(pair.a.replica.horizons.horizonOf(0), horizonOf(100));
      for (const side of [pair.a, pair.b]) assert.equal(side.storage.get(late), undefined, side.id);
    });
  }

  it('splits buckets that do not fit in one message, for a peer that takes no ranges', () => {
    const pair = new Pair();
    const rows = Array.from({ length: 40_000 }, (_, i) => `{tag}${i}`);
    for (const key of rows) {
      const rowKey = rowKeyOf(key);
      pair.a.replica.merge(rowKey, rowOf(rowKey, 1, 'v'), undefined, 'sync');
    }
    pair.pump();
    pair.b.put('{tag}mine', 5);
    const { error, outcomes } = pair.compare(pair.b, {
      partitions: [slotOf('{tag}') >> 8],
      takesRanges: false,
    });
    assert.equal(error, undefined);
    assert.equal(totals(outcomes).taken, 40_000);
    assert.deepEqual(pair.held(pair.a), pair.held(pair.b));
  });

  it('converges over later rounds when writes arrive between its messages', () => {
    let writes = 0;
    const pair: Pair = new Pair({
      between: (both) => {
        if (writes >= 40) return;
        (writes % 2 === 0 ? both.a : both.b).put(`between ${writes}`, 5000 + writes);
        both.a.put(`key ${writes}`, 6000 + writes++);
      },
    });
    for (let i = 0; i < 200; i++) (i % 3 === 0 ? pair.a : pair.b).put(`key ${i}`, i);
    for (let round = 0; round < 30; round++) pair.compare(round % 2 === 0 ? pair.a : pair.b);
    assert.equal(writes, 40);
    assert.deepEqual(pair.held(pair.a), pair.held(pair.b));
    assert.equal(totals(pair.compare(pair.a).outcomes).equal, 64);
  });

  it('never sends a damaged row, and reports it for repair', () => {
    const pair = new Pair({ partitionCount: 1 });
    for (let i = 0; i < 50; i++) for (const side of [pair.a, pair.b]) side.put(`key ${i}`, i);
    const rowKey = rowKeyOf('key 7');
    const bytes = pair.a.storage.entries!.get(rowKey)!.slice();
    bytes[40]! ^= 1;
    pair.a.storage.entries!.set(rowKey, bytes);
    for (const from of [pair.a, pair.b]) {
      const { outcomes } = pair.compare(from, { exact: true, rescan: true });
      assert.equal(outcomes[0]!.equal, false);
      assert.equal(outcomes[0]!.damaged, 1);
      assert.equal(outcomes[0]!.oldestDifferenceTime, 0);
      assert.equal(outcomes[0]!.rowsSent + outcomes[0]!.rowsTaken + outcomes[0]!.rowsDropped, 0);
    }
    assert.equal(pair.a.rows.takeDamaged(), rowKey);
    assert.deepEqual(pair.b.storage.entries!.get(rowKey), rowOf(rowKey, 7, 'value key 7 7'));
    // Two sessions met the row, but it is reported only once.
    assert.equal(pair.a.rows.takeDamaged(), undefined);
  });

  it('ignores rows at or below the flush mark', () => {
    const pair = new Pair();
    for (let i = 0; i < 100; i++) pair.a.put(`key ${i}`, i);
    pair.compare(pair.a);
    const flushMark = rowOf(rowKeyOf('x'), 500, null).slice(2, 22);
    pair.a.replica.flushes.raise(flushMark);
    pair.pump();
    pair.b.put('key 3', 600);
    pair.b.replica.flushes.raise(flushMark);
    pair.pump();
    pair.compare(pair.b);
    const { outcomes } = pair.compare(pair.a);
    assert.equal(totals(outcomes).equal, 64);
    assert.equal(pair.held(pair.a).size, 1);
  });
});

/** A storage that calls a hook before each range read. */
class HookedStorage extends ManualStorage {
  before: (() => void) | undefined = undefined;

  override range(...[query, done]: Parameters<ManualStorage['range']>): void {
    this.before?.();
    super.range(query, done);
  }
}

/** Returns a key in one of the first slots, which are hashed first. */
function keyInFirstSlots(): string {
  for (let i = 0; i < 100_000; i++) if (slotOf(`key ${i}`) < 64) return `key ${i}`;
  assert.fail('no key is in the first 64 slots');
}

/** Merges a row from a third member. The key was deleted long ago. */
function mergeFromThird(side: Side, rowKey: RowKey, pair: Pair): void {
  side.rows.merge('c', rowKey, rowOf(rowKey, 10, 'deleted long ago'), 'sync', () => undefined);
  pair.pump();
}

describe('a session between replicas with different horizons', () => {
  for (const isInitiatorAhead of [true, false]) {
    it(`makes the lagging replica drop collected rows and adopt the horizon (initiator: ${isInitiatorAhead ? 'ahead' : 'behind'})`, () => {
      const pair = new Pair({ partitionCount: 1 });
      for (let i = 0; i < 40; i++) for (const side of [pair.a, pair.b]) side.put(`key ${i}`, i);
      // The key was deleted, proved equal and collected at a. Side b runs on an old disk image, with an old tombstone.
      pair.a.put('key 5', 50, null);
      pair.b.put('buried', 60, null);
      pair.a.replica.raiseHorizon(0, horizonOf(100), done);
      pair.pump();
      pair.b.put('new at b', 200);
      pair.a.put('key 6', 210);
      const from = isInitiatorAhead ? pair.a : pair.b;
      const { error, outcomes } = pair.compare(from, { exact: true });
      assert.equal(error, undefined);
      assert.equal(outcomes[0]!.unresolved, 0);
      assert.equal(outcomes[0]!.rowsDropped, 2);
      assert.equal(outcomes[0]!.settled, true);
      assert.equal(outcomes[0]!.oldestDifferenceTime, 0);
      assert.equal(pair.b.replica.horizons.horizonOf(0), horizonOf(100));
      assert.equal(pair.held(pair.b).has(rowKeyOf('key 5')), false);
      assert.equal(pair.held(pair.a).has(rowKeyOf('key 5')), false);
      assert.equal(pair.held(pair.a).has(rowKeyOf('new at b')), true);
      assert.deepEqual(pair.held(pair.a), pair.held(pair.b));
      assert.equal(totals(pair.compare(pair.b, { exact: true }).outcomes).equal, 1);
    });
  }

  it('does not adopt the horizon if a row arrived from a third member meanwhile', () => {
    for (const side of ['a', 'b'] as const) {
      let requests = 0;
      const pair: Pair = new Pair({
        partitionCount: 1,
        between: (both) => {
          if (++requests !== 3) return;
          const rowKey = rowKeyOf('from c');
          both.b.rows.merge('c', rowKey, rowOf(rowKey, 10, 'deleted long ago'), 'sync', () => undefined);
          both.pump();
        },
      });
      for (let i = 0; i < 40; i++) for (const one of [pair.a, pair.b]) one.put(`key ${i}`, i);
      pair.b.put('only b', 300);
      pair.a.replica.raiseHorizon(0, horizonOf(100), done);
      pair.pump();
      const first = pair.compare(pair[side], { exact: true });
      assert.equal(first.outcomes[0]!.settled, false, side);
      assert.equal(pair.b.replica.horizons.horizonOf(0), 0);
      const second = pair.compare(pair[side], { exact: true });
      assert.equal(second.outcomes[0]!.settled, true, side);
      assert.equal(pair.held(pair.b).has(rowKeyOf('from c')), false);
      assert.equal(pair.held(pair.a).has(rowKeyOf('from c')), false);
    }
  });

  it('does not adopt the horizon on hashes that predate a row from a third member', () => {
    const rowKey = rowKeyOf(keyInFirstSlots());
    for (const when of ['hashed for a third member', 'requested again'] as const) {
      const [atA, atB] = [new HookedStorage(true), new HookedStorage(true)];
      let requests = 0;
      const pair: Pair = new Pair({
        partitionCount: 1,
        storages: [atA, atB],
        between: ({ a, b }) => {
          requests++;
          if (requests === 1) for (const side of [a, b]) side.nowMs += 10;
          if (requests === 2 && when === 'requested again') mergeFromThird(b, rowKey, pair);
        },
      });
      for (const side of [pair.a, pair.b]) side.put('key', 60);
      pair.a.replica.raiseHorizon(0, horizonOf(100), done);
      pair.pump();
      if (when === 'requested again') {
        // After half of the slots, the token bucket is empty for 4 s, so the initiator requests the rest again.
        let pages = 0;
        atB.before = () => {
          if (++pages === 100) pair.b.throttle.whenAllowed(true, 120_000_000, () => undefined);
        };
      } else {
        // While side a hashes, side b hashes for a third member, and then receives a row from it.
        atA.before = () => {
          atA.before = undefined;
          for (const side of [pair.a, pair.b]) side.nowMs += 1000;
          const need = {
            since: pair.b.nowMs,
            rescan: false,
            readsFullRows: true,
            urgent: true,
            until: Number.POSITIVE_INFINITY,
          };
          pair.b.rows.refresh([{ first: 0, end: 16_384 }], need, (error) => {
            assert.equal(error, undefined);
            mergeFromThird(pair.b, rowKey, pair);
          });
        };
      }
      let tries = 0;
      while (!pair.compare(pair.a, { exact: true }).outcomes[0]!.settled) {
        assert.ok(++tries < 3, when);
        assert.equal(pair.b.replica.horizons.horizonOf(0), 0);
      }
      assert.ok(requests > 2, when);
      assert.equal(pair.b.replica.horizons.horizonOf(0), horizonOf(100));
      assert.equal(pair.held(pair.b).has(rowKey), false, when);
    }
  });

  it("keeps a row of the lagging replica if the other replica's copy is damaged", () => {
    const pair = new Pair({ partitionCount: 1 });
    for (let i = 0; i < 20; i++) for (const side of [pair.a, pair.b]) side.put(`key ${i}`, i);
    pair.a.replica.raiseHorizon(0, horizonOf(100), done);
    pair.pump();
    const rowKey = rowKeyOf('key 9');
    const bytes = pair.a.storage.entries!.get(rowKey)!.slice();
    bytes[40]! ^= 1;
    pair.a.storage.entries!.set(rowKey, bytes);
    for (const from of [pair.a, pair.b]) {
      pair.compare(from, { exact: true });
      assert.equal(pair.held(pair.b).has(rowKey), true);
    }
  });

  it('does not adopt a horizon in the future', () => {
    for (const side of ['a', 'b'] as const) {
      const pair = new Pair({ partitionCount: 1 });
      pair.b.put('key', 10);
      pair.a.replica.raiseHorizon(0, WALL_MS + 60_000, done);
      pair.pump();
      assert.equal(pair.compare(pair[side], { exact: true }).outcomes[0]!.settled, false);
      assert.equal(pair.b.replica.horizons.horizonOf(0), 0);
      assert.equal(pair.b.replica.horizons.fenceOf(0), 0);
    }
  });

  it('neither adopts the horizon nor fetches rows if it is approximate', () => {
    const pair = new Pair({ partitionCount: 1 });
    pair.b.put('only b', 10);
    pair.a.replica.raiseHorizon(0, horizonOf(100), done);
    pair.pump();
    const [outcome] = pair.compare(pair.a).outcomes;
    assert.equal(outcome!.compared, true);
    assert.equal(outcome!.equal, false);
    assert.equal(outcome!.rowsTaken, 0);
    assert.equal(outcome!.horizonTheirs, 0);
    assert.equal(pair.held(pair.a).size, 0);
  });
});

describe('mutants', () => {
  const pairWith = async (name: string, partitionCount?: number): Promise<Pair> => {
    const file = 'test/support/repair-pair.ts';
    const mutant = await loadMutant<typeof import('../../../../support/repair-pair.ts')>(name, file);
    return new mutant.Pair(partitionCount === undefined ? {} : { partitionCount });
  };

  it("sync-skips-older: the initiator's newer rows never reach the responder", async () => {
    const pair = await pairWith('sync-skips-older');
    pair.a.put('key', 1);
    pair.compare(pair.a);
    assert.equal(pair.held(pair.b).size, 0);
  });

  it('horizon-not-caught-up: a deleted row is not dropped', async () => {
    const pair = await pairWith('horizon-not-caught-up', 1);
    pair.b.put('deleted elsewhere', 10);
    pair.a.replica.raiseHorizon(0, horizonOf(100), done);
    pair.pump();
    pair.compare(pair.a, { exact: true });
    assert.equal(pair.held(pair.b).size, 1);
  });

  it('tree-not-marked: new writes are missing from the Merkle tree', async () => {
    const pair = await pairWith('tree-not-marked');
    pair.compare(pair.a);
    for (let i = 0; i < 30; i++) pair.a.put(`key ${i}`, i);
    pair.compare(pair.a);
    assert.notDeepEqual(pair.held(pair.a), pair.held(pair.b));
  });
});
