/** Merkle leaves stay correct under concurrent writes, failed write batches, restarts and read errors. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ByteString } from '../../../../../src/base/bytes.ts';
import { CodedError } from '../../../../../src/base/errors.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../../src/node/api/options.ts';
import type { ScanOptions } from '../../../../../src/node/repair/anti-entropy/ports.ts';
import type { RangeQuery, StorageEntry } from '../../../../../src/ports/storage.ts';
import { slotOf } from '../../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../../src/rows/key.ts';
import { ManualStorage } from '../../../../support/manual-storage.ts';
import { Pair, rowOf, type Side, totals } from '../../../../support/repair-pair.ts';

/** A storage that reads a page at once, but can delay the callback until the test releases it. */
class HeldStorage extends ManualStorage {
  held: (() => void)[] | undefined = undefined;
  pages = 0;

  constructor(entries?: ReadonlyMap<ByteString, Uint8Array>) {
    super(true, entries);
  }

  override range(
    query: RangeQuery,
    done: (error: CodedError | undefined, entries: readonly StorageEntry[]) => void,
  ): void {
    this.pages++;
    super.range(query, (error, entries) => {
      if (this.held === undefined) done(error, entries);
      else this.held.push(() => done(error, entries));
    });
  }
}

function pairOn(storage: HeldStorage): Pair {
  return new Pair({ storages: [storage, new ManualStorage(true)] });
}

const slot = slotOf('key');

function scanOptions(side: Side, more: Partial<ScanOptions> = {}): ScanOptions {
  return {
    since: side.nowMs,
    rescan: false,
    readsFullRows: true,
    urgent: true,
    until: side.nowMs + 1000,
    ...more,
  };
}

/** Refreshes the leaves of the key's slot, and returns their hash. */
function hashSlot(side: Side, more: Partial<ScanOptions> = {}): string {
  let result: CodedError | 'done' | undefined;
  side.rows.refresh([{ first: slot, end: slot + 1 }], scanOptions(side, more), (error) => {
    result = error ?? 'done';
  });
  for (let step = 0; result === undefined && step < 100; step++) side.advance(5);
  assert.equal(result, 'done');
  const { a, b } = side.rows.sum(slot * 16, 16);
  return `${a} ${b}`;
}

describe('hashing Merkle leaves', () => {
  it('detects a damaged value only when it reads full rows, not just timestamps', () => {
    const { a } = pairOn(new HeldStorage());
    a.put('key', 1, 'x'.repeat(500));
    const sum = hashSlot(a);
    const row = a.storage.entries!.get(rowKeyOf('key'))!;
    row[row.length - 1]! ^= 1;
    a.forest.mark(slot);
    assert.equal(hashSlot(a, { readsFullRows: false }), sum);
    assert.equal(a.rows.takeDamaged(), undefined);
    assert.notEqual(hashSlot(a), sum);
    assert.equal(a.rows.takeDamaged(), rowKeyOf('key'));
  });

  it('reads many empty slots per page, but few populated ones', () => {
    const all = [{ first: 0, end: 16_384 }];
    const pagesOf = (storage: HeldStorage): number => {
      const { a } = pairOn(storage);
      let isDone = false;
      a.rows.refresh(all, scanOptions(a), () => {
        isDone = true;
      });
      for (let step = 0; !isDone && step < 10_000; step++) a.advance(5);
      assert.equal(isDone, true);
      return storage.pages;
    };
    assert.ok(pagesOf(new HeldStorage()) <= 10);
    const keys = Array.from({ length: 50_000 }, (_, i) => rowKeyOf(`key ${i}`));
    assert.ok(pagesOf(new HeldStorage(new Map(keys.map((key) => [key, rowOf(key, 1, 'v')])))) >= 100);
  });

  it('resets a leaf to zero when its last row is removed', () => {
    const { a } = pairOn(new HeldStorage());
    const rowKey = a.put('key', 1);
    const around = [{ first: slot - 1, end: slot + 2 }];
    const leaves = (): boolean[] => {
      a.nowMs += 1;
      a.rows.refresh(around, scanOptions(a), (error) => assert.equal(error, undefined));
      return Array.from({ length: 16 }, (_, i) => a.rows.sum(slot * 16 + i, 1).a !== 0);
    };
    assert.equal(leaves().filter(Boolean).length, 1);
    a.storage.entries!.delete(rowKey);
    a.forest.markRange(slot - 1, slot + 2);
    assert.equal(leaves().filter(Boolean).length, 0);
    assert.equal(a.rows.sum(slot * 16, 16).a, 0);
  });

  it('leaves a slot dirty if it is written while being read', () => {
    const storage = new HeldStorage();
    const pair = pairOn(storage);
    pair.a.put('key', 1);
    storage.held = [];
    let done = false;
    pair.a.rows.refresh([{ first: slot, end: slot + 1 }], scanOptions(pair.a), () => {
      done = true;
    });
    assert.equal(storage.held.length, 1);
    pair.a.put('key', 2);
    for (const release of storage.held) release();
    storage.held = undefined;
    assert.equal(done, true);
    assert.equal(pair.a.forest.isMarked(slot), true, 'the slot must be hashed again');
    pair.a.nowMs += 1;
    const seen = hashSlot(pair.a);
    pair.b.put('key', 2);
    assert.equal(hashSlot(pair.b), seen);
    assert.equal(totals(pair.compare(pair.a).outcomes).equal, 64);
  });

  it('rereads a slot only after a write, on a rescan, or after four intervals', () => {
    const storage = new HeldStorage();
    const pair = pairOn(storage);
    pair.a.put('key', 1);
    const first = hashSlot(pair.a);
    const { pages } = storage;
    pair.a.nowMs += 1000;
    assert.equal(hashSlot(pair.a), first);
    assert.equal(storage.pages, pages);
    pair.a.put('key', 2);
    assert.notEqual(hashSlot(pair.a), first);
    assert.equal(storage.pages, pages + 1);
    // A rescan reads every row.
    pair.a.nowMs += 1;
    hashSlot(pair.a, { rescan: true });
    assert.equal(storage.pages, pages + 2);
    // So does a refresh after four repair intervals.
    pair.a.nowMs += 4 * 600_000 + 1;
    hashSlot(pair.a);
    assert.equal(storage.pages, pages + 3);
  });

  it('marks the slots of a failed write batch dirty again', () => {
    const storage = new HeldStorage();
    const pair = pairOn(storage);
    pair.a.put('key', 1);
    const held: (() => void)[] = [];
    storage.held = held;
    for (const first of [slot - 1, slot])
      pair.a.rows.refresh([{ first, end: first + 1 }], scanOptions(pair.a), () => undefined);
    storage.automatic = false;
    const rowKey = rowKeyOf('key');
    pair.a.replica.merge(rowKey, rowOf(rowKey, 2, 'lost'), undefined);
    pair.pump();
    // Meanwhile, a scan that was queued earlier reads the slot.
    storage.held = undefined;
    for (const release of held) release();
    assert.equal(pair.a.forest.isMarked(slot), false);
    storage.complete(new CodedError('storage-full', 'fail', 'full'));
    assert.equal(pair.a.forest.isMarked(slot), true);
  });

  it('starts with dirty slots after a restart, and yields the same hash', () => {
    const storage = new HeldStorage();
    const before = pairOn(storage);
    before.a.put('key', 1);
    const hash = hashSlot(before.a);
    const after = pairOn(new HeldStorage(storage.entries));
    assert.equal(after.a.forest.isMarked(slot), true);
    assert.equal(hashSlot(after.a), hash);
  });

  it('leaves a slot dirty if reading its page fails', () => {
    const storage = new HeldStorage();
    const pair = pairOn(storage);
    pair.a.put('key', 1);
    storage.rangeError = new CodedError('corrupt', 'none', 'a block fails its checksum');
    let result: CodedError | undefined;
    pair.a.rows.refresh([{ first: slot, end: slot + 1 }], scanOptions(pair.a), (error) => {
      result = error;
    });
    assert.equal(result?.code, 'corrupt');
    assert.equal(pair.a.forest.isMarked(slot), true);
    storage.rangeError = undefined;
    const hash = hashSlot(pair.a);
    pair.b.put('key', 1);
    assert.equal(hashSlot(pair.b), hash);
  });

  it('fails at its deadline, and completes on a retry', () => {
    const storage = new HeldStorage();
    const pair = pairOn(storage);
    const rowKey = rowKeyOf('key');
    for (let i = 0; i < 3000; i++) {
      const key = `${rowKey.slice(0, 2)}${String(i).padStart(6, '0')}\x00\x00`;
      pair.a.replica.merge(key, rowOf(key, 1, 'v'), undefined, 'sync');
    }
    pair.pump();
    storage.held = [];
    let result: CodedError | undefined;
    pair.a.rows.refresh(
      [{ first: slot, end: slot + 2 }],
      scanOptions(pair.a, { until: pair.a.nowMs + 10 }),
      (error) => {
        result = error;
      },
    );
    pair.a.nowMs += 20;
    for (const release of storage.held.splice(0)) release();
    pair.a.advance(5);
    assert.equal(result?.code, 'deadline-exceeded');
    assert.equal(pair.a.forest.isMarked(slot), true);
    storage.held = undefined;
    hashSlot(pair.a);
    assert.equal(pair.a.forest.isMarked(slot), false);
  });

  it('rejects jobs beyond the limit of its queue', () => {
    const storage = new HeldStorage();
    const pair = pairOn(storage);
    storage.held = [];
    const codes: (string | undefined)[] = [];
    for (let i = 0; i < 262; i++)
      pair.a.rows.refresh(
        [{ first: slot, end: slot + 1 }],
        scanOptions(pair.a),
        (error) => void codes.push(error?.code),
      );
    assert.deepEqual(new Set(codes), new Set(['overloaded']));
    assert.equal(codes.length, 6);
    for (let i = 0; storage.held.length > 0 && i < 10; i++)
      for (const release of storage.held.splice(0)) release();
    storage.held = undefined;
    for (let i = 0; i < 20; i++) pair.a.advance(5);
    assert.equal(codes.length, 262);
  });

  it('delays routine work while the token bucket is empty', () => {
    const storage = new HeldStorage();
    const pair = pairOn(storage);
    // 10 MB at 10 ms per megabyte and a share of 5 % take two seconds.
    pair.a.throttle.tick(pair.a.nowMs, 0, 0);
    pair.a.throttle.whenAllowed(false, 10_000_000, () => undefined);
    let done = false;
    const until = pair.a.nowMs + 60_000;
    pair.a.rows.refresh(
      [{ first: slot, end: slot + 1 }],
      scanOptions(pair.a, { urgent: false, until }),
      () => {
        done = true;
      },
    );
    for (let ms = 0; ms < 1500; ms += 5) pair.a.advance(5);
    assert.equal(done, false);
    for (let ms = 0; ms < 1000; ms += 5) pair.a.advance(5);
    assert.equal(done, true);
  });
});

describe('hashing a large slot', () => {
  const count = 5000;

  /** Returns a side with `count` rows in the key's slot, whose pages are read only by `readPage`. */
  function largeSlot(): { pair: Pair; a: Side; storage: HeldStorage; readPage: () => void } {
    const keys = Array.from({ length: count }, (_, i) => rowKeyOf(`{key}${i}`));
    const rows = new Map(keys.map((key) => [key, rowOf(key, 1, 'v')]));
    const storage = new HeldStorage(rows);
    const pair = new Pair({ storages: [storage, new ManualStorage(true, rows)] });
    storage.held = [];
    const readPage = (): void => {
      pair.a.advance(5);
      storage.held!.shift()?.();
    };
    return { pair, a: pair.a, storage, readPage };
  }

  /** Starts a refresh of one slot. The result gets a code when it ends. */
  function refresh(side: Side, first: number, more: Partial<ScanOptions> = {}): { code?: string } {
    const result: { code?: string } = {};
    side.rows.refresh([{ first, end: first + 1 }], scanOptions(side, more), (error) => {
      result.code = error?.code ?? 'done';
    });
    return result;
  }

  it('reads each row once, although every deadline is shorter than the hashing', () => {
    const { pair, a, readPage } = largeSlot();
    const since = a.nowMs - 1;
    const codes: string[] = [];
    while (codes.at(-1) !== 'done' && codes.length < 20) {
      const result = refresh(a, slot, { since, until: a.nowMs + 8 });
      while (result.code === undefined) readPage();
      codes.push(result.code);
    }
    assert.equal(codes[0], 'deadline-exceeded');
    assert.equal(codes.at(-1), 'done');
    assert.equal(a.rows.rowsRead, count);
    assert.equal(hashSlot(a), hashSlot(pair.b));
  });

  it('lets the scan of another slot pass, and shares its work with a scan of the same slot', () => {
    const { a, readPage } = largeSlot();
    const [first, second, other] = [refresh(a, slot), refresh(a, slot), refresh(a, slot + 1)];
    while (other.code === undefined) readPage();
    assert.deepEqual([first.code, second.code], [undefined, undefined]);
    while (first.code === undefined || second.code === undefined) readPage();
    assert.equal(a.rows.rowsRead, count);
  });

  it('does not take the former leaves for fresh meanwhile', () => {
    const { a, readPage } = largeSlot();
    for (const first = refresh(a, slot); first.code === undefined;) readPage();
    a.put('{key}0', 2);
    refresh(a, slot);
    readPage();
    assert.equal(refresh(a, slot).code, undefined);
  });

  for (const change of ['a write', 'damage']) {
    it(`finds ${change} among the rows that an earlier scan has hashed before its deadline`, () => {
      const { pair, a, storage, readPage } = largeSlot();
      const first = refresh(a, slot, { readsFullRows: change === 'a write', until: a.nowMs + 8 });
      while (first.code === undefined) readPage();
      storage.held = undefined;
      if (change === 'a write') {
        for (const side of [a, pair.b]) side.put('{key}0', 2);
        assert.equal(hashSlot(a), hashSlot(pair.b));
        assert.ok(a.rows.rowsRead < 1.5 * count, 'the outdated hash is not completed first');
      } else {
        const rowKey = rowKeyOf('{key}0');
        storage.entries.set(rowKey, storage.entries.get(rowKey)!.with(-1, 0));
        hashSlot(a);
        assert.equal(a.rows.takeDamaged(), rowKey);
      }
    });
  }
});

describe('rows that are rebalanced', () => {
  it('are fetched at no more than the configured rate', () => {
    const { rows, throttle, nowMs } = pairOn(new HeldStorage()).a;
    const pageBytes = 256 * 1024;
    let fetched = 0;
    let isRequested = false;
    const began = nowMs;
    const fetch = (): void => {
      isRequested = false;
      fetched += pageBytes;
      throttle.fetched(pageBytes);
    };
    for (let now = began; now < began + 10_000; now += 5) {
      throttle.tick(now, 0, 0);
      rows.tick(now);
      if (isRequested) continue;
      isRequested = true;
      throttle.whenFetchAllowed(fetch);
    }
    const perSecond = fetched / 10;
    assert.ok(perSecond <= NODE_LIMITS_DEFAULT.moveBytesPerSecond * 1.02, `${perSecond} bytes a second`);
    assert.ok(perSecond >= NODE_LIMITS_DEFAULT.moveBytesPerSecond * 0.5, `${perSecond} bytes a second`);
  });

  it('are paged in key order within a byte limit, skipping damaged rows', () => {
    const pair = pairOn(new HeldStorage());
    const names: string[] = [];
    for (let i = 0; names.length < 300; i++) {
      if (pair.table.partitionOfSlot(slotOf(`key ${i}`)) !== 5) continue;
      names.push(`key ${i}`);
      pair.a.put(`key ${i}`, i, 'x'.repeat(500));
    }
    const damaged = rowKeyOf(names[10]!);
    pair.a.storage.entries!.get(damaged)![40]! ^= 1;
    const received: string[] = [];
    const sizes: number[] = [];
    for (let after = '', more = true; more;) {
      let isDone = false;
      pair.a.rows.page(5, after, 20_000, true, (error, rows, rest) => {
        assert.equal(error, undefined);
        sizes.push(rows.reduce((sum, { rowKey, row }) => sum + rowKey.length + row.length, 0));
        for (const { rowKey } of rows) received.push(rowKey);
        after = received.at(-1)!;
        more = rest;
        isDone = true;
      });
      for (let i = 0; i < 1000 && !isDone; i++) pair.a.advance(5);
      assert.ok(isDone);
    }
    const expected = names.map((name) => rowKeyOf(name)).filter((key) => key !== damaged);
    assert.deepEqual(
      received,
      expected.toSorted((x, y) => (x < y ? -1 : 1)),
    );
    for (const size of sizes) assert.ok(size <= 20_000, `${size}`);
    for (const size of sizes.slice(0, -1)) assert.ok(size > 18_000, `${size}`);
  });
});
