/** A session reads a large slot in linear time, and infers nothing about rows outside a compared key range. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { SecureRandom } from '../../../../../src/adapters/random.ts';
import { MemoryStorage } from '../../../../../src/adapters/storage/memory-storage.ts';
import { RowHash } from '../../../../../src/merkle/row-hash.ts';
import { ENTRIES_MAX } from '../../../../../src/node/repair/anti-entropy/codec.ts';
import { ShortHasher } from '../../../../../src/node/repair/anti-entropy/tree.ts';
import { type RowKey, rowKeyOf, rowKeySlot } from '../../../../../src/rows/key.ts';
import { ManualStorage } from '../../../../support/manual-storage.ts';
import { Pair, rowOf, type Side, totals, WALL_MS } from '../../../../support/repair-pair.ts';

/** The time of a side's row of the i-th key; undefined if it has none. */
type Rows = (i: number) => number | undefined;

const keyOf = (i: number): RowKey => rowKeyOf(`{tag}${String(i).padStart(6, '0')}`);
const all: Rows = () => 1;
const none: Rows = () => undefined;
const sparse: Rows = (i) => (i % 10 === 0 ? 1 : undefined);
/** A fixed salt, with which short hashes collide only where a test says so. */
const salt = 1;

function rowsOf(count: number, rows: Rows, value = 'v'): Map<RowKey, Uint8Array> {
  const result = new Map<RowKey, Uint8Array>();
  for (let i = 0; i < count; i++) {
    const ms = rows(i);
    if (ms !== undefined) result.set(keyOf(i), rowOf(keyOf(i), ms, value));
  }
  return result;
}

function pairOf(count: number, ofA: Rows, ofB: Rows, value = 'v'): Pair {
  const storageOf = (rows: Rows): MemoryStorage => {
    const storage = new MemoryStorage({ random: new SecureRandom() });
    const batch = [...rowsOf(count, rows, value)].map(([key, row]) => ({ key, value: row }));
    storage.write(batch, 'interval', () => undefined);
    return storage;
  };
  return new Pair({ partitionCount: 1, storages: [storageOf(ofA), storageOf(ofB)] });
}

/** Runs a session of `a`, after which both sides must be equal. Returns the rows that it has read, per key. */
function readsPerKey(count: number, ofA: Rows, ofB: Rows, value = 'v'): number {
  const pair = pairOf(count, ofA, ofB, value);
  const { error, outcomes } = pair.compare(pair.a, { exact: true, salt });
  const reads = (pair.a.rows.rowsRead + pair.b.rows.rowsRead) / count;
  assert.equal(error, undefined);
  assert.equal(totals(outcomes).unresolved, 0);
  assert.equal(totals(pair.compare(pair.b, { exact: true, salt }).outcomes).equal, 1);
  return reads;
}

function raiseHorizon(pair: Pair, side: Side): void {
  side.replica.raiseHorizon(0, WALL_MS - 1_000_000 + 100, { stored: () => undefined });
  pair.pump();
}

describe('a session reads each row of a large slot a bounded number of times', () => {
  const shapes: readonly [string, Rows, Rows][] = [
    ['nothing is equal', (i) => 1 + (i % 2), (i) => 2 - (i % 2)],
    ['few rows differ', all, (i) => (i % 101 === 0 ? 2 : 1)],
    ['the initiator is empty', none, all],
    ['the responder is empty', all, none],
    ['the initiator has few rows', sparse, all],
  ];
  for (const [name, ofA, ofB] of shapes) {
    it(`if ${name}`, () => {
      // Each side hashes and lists, and one fetches. The rest allows for pages that cross the end of a range.
      for (const count of [4000, 40_000]) {
        const reads = readsPerKey(count, ofA, ofB);
        assert.ok(reads < 5.5, `${reads} reads for each of ${count} keys`);
      }
    });
  }

  it('if the rows fill many messages', () => {
    const reads = readsPerKey(5000, none, all, 'v'.repeat(4000));
    assert.ok(reads < 5.5, `${reads} reads per key`);
  });
});

it('a bulk copy begins before the peer has hashed its rows', (t) => {
  const pair = pairOf(2000, none, all);
  // Reading a page takes longer than the peer has for its roots.
  const { storage } = pair.b;
  const range = storage.range.bind(storage);
  t.mock.method(storage, 'range', (...[query, done]: Parameters<typeof range>) => {
    if (pair.a.storage.get(keyOf(0)) === undefined) pair.b.nowMs += 4000;
    range(query, done);
  });
  const isMarkedAtCopy = new Set<boolean>();
  const page = pair.b.rows.page.bind(pair.b.rows);
  t.mock.method(pair.b.rows, 'page', (...request: Parameters<typeof page>) => {
    isMarkedAtCopy.add(pair.b.forest.isMarked(rowKeySlot(keyOf(0))));
    page(...request);
  });
  const { error, outcomes } = pair.compare(pair.a, { exact: true, moves: true, salt });
  assert.equal(error, undefined);
  assert.equal(outcomes[0]!.equal, true);
  assert.deepEqual(isMarkedAtCopy, new Set([true]));
});

describe('a session that compares a slot in several ranges', () => {
  const count = 2 * ENTRIES_MAX + 1000;

  for (const isInitiatorAhead of [true, false]) {
    for (const isInitiatorSparse of [true, false]) {
      const name = `${isInitiatorAhead ? 'ahead' : 'behind'}, and has ${isInitiatorSparse ? 'fewer' : 'more'} rows`;
      it(`drops exactly the collected rows if the initiator is ${name}`, () => {
        // Both hold every tenth row. Another tenth was deleted, and one side has later rows between them.
        const rows =
          (isAhead: boolean, isSparse: boolean): Rows =>
          (i) => {
            if (i % 10 === 1) return isAhead ? undefined : 1;
            return sparse(i) ?? (isSparse ? undefined : 200);
          };
        const pair = pairOf(
          count,
          rows(isInitiatorAhead, isInitiatorSparse),
          rows(!isInitiatorAhead, !isInitiatorSparse),
        );
        raiseHorizon(pair, isInitiatorAhead ? pair.a : pair.b);
        const { outcomes } = pair.compare(pair.a, { exact: true, salt });
        assert.equal(outcomes[0]!.settled, true);
        assert.equal(outcomes[0]!.rowsDropped, Math.ceil((count - 1) / 10));
        for (const side of [pair.a, pair.b]) {
          for (let i = 0; i < count; i++)
            assert.equal(side.storage.get(keyOf(i)) === undefined, i % 10 === 1);
        }
      });
    }
  }

  it('pushes only the rows that the peer lacks, if it is push-only', () => {
    const pair = pairOf(count, sparse, (i) => (i % 1000 === 0 ? undefined : 1));
    raiseHorizon(pair, pair.a);
    const sum = totals(pair.compare(pair.a, { exact: true, isPushOnly: true, salt }).outcomes);
    assert.deepEqual([sum.sent, sum.taken, sum.dropped], [Math.ceil(count / 1000), 0, 0]);
  });

  it("counts a damaged row once, and keeps the peer's copy", () => {
    const [ofA, ofB] = [rowsOf(count, sparse), rowsOf(count, (i) => sparse(i) ?? 200)];
    const damaged = keyOf(17_000);
    ofA.set(damaged, ofA.get(damaged)!.with(-1, 0));
    const pair = new Pair({
      partitionCount: 1,
      storages: [new ManualStorage(true, ofA), new ManualStorage(true, ofB)],
    });
    raiseHorizon(pair, pair.a);
    const [outcome] = pair.compare(pair.a, { exact: true, salt }).outcomes;
    assert.deepEqual([outcome!.damaged, outcome!.rowsDropped, outcome!.settled], [1, 0, false]);
  });

  it('gets past more flushed rows than one range reads', () => {
    const pair = pairOf(20_000, none, (i) => (i === 19_999 ? 600 : 1));
    for (const side of [pair.a, pair.b]) side.replica.flushes.raise(rowOf(keyOf(0), 500, null).slice(2, 22));
    assert.equal(totals(pair.compare(pair.a, { salt }).outcomes).taken, 1);
  });
});

describe('two keys of a bucket with the same short hash', () => {
  /** Returns the indices of two such keys, between which lie more keys than one range lists. */
  function collision(): [number, number] {
    const short = new ShortHasher(false, salt);
    const hash = new RowHash();
    const seen = new Map<number, number>();
    for (let i = 0; i < 1_000_000; i++) {
      hash.key(keyOf(i));
      const first = seen.getOrInsert(short.key(short.keyFull(hash)) * 16 + hash.bucket, i);
      if (i - first > ENTRIES_MAX) return [first, i];
    }
    assert.fail('no short hashes collide');
  }
  const [first, second] = collision();

  it('are both pushed, in separate ranges', () => {
    const pair = pairOf(second + 1, (i) => (i === first || i === second ? 1 : undefined), none);
    const sum = totals(pair.compare(pair.a, { salt }).outcomes);
    assert.deepEqual([sum.sent, sum.unresolved], [2, 0]);
  });

  it("leave a difference unresolved if the peer's row matches an entry beyond its range", () => {
    const pair = pairOf(
      second + 1,
      (i) => (i === second ? 2 : undefined),
      (i) => (i >= first && i < second ? 1 : undefined),
    );
    assert.equal(totals(pair.compare(pair.a, { salt }).outcomes).unresolved, 1);
  });
});
