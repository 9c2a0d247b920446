/**
 * The replica on a storage whose writes the test completes: group commit, when waiters are notified, flush marks, the
 * sweep, damaged rows and storage failures.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import type { ReadWaiter, StoredWaiter } from '../../../src/replica/replica.ts';
import { Replica } from '../../../src/replica/replica.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import type { Row, RowBody, Timestamp } from '../../../src/rows/row.ts';
import {
  compareTimestamps,
  encodeRow,
  encodeTimestamp,
  KIND_STRING,
  KIND_TOMBSTONE,
  rowKind,
  rowTimestamp,
  TIMESTAMP_NONE,
} from '../../../src/rows/row.ts';
import { ManualStorage } from '../../support/manual-storage.ts';

const rowKey = rowKeyOf('plum');
const otherKey = rowKeyOf('pear');

function row(time: number, text = `at ${time}`, key = rowKey, expireAt = 0): Row {
  const body: RowBody = { kind: KIND_STRING, value: bytesOf(text), expireAt };
  return encodeRow(key, body, { time, logical: 0, actor: 7, counter: time });
}

function timestampAt(time: number): Timestamp {
  return encodeTimestamp({ time, logical: 0, actor: 7, counter: 0 });
}

class Stored implements StoredWaiter {
  times = 0;
  error: CodedError | undefined = undefined;
  stored(error: CodedError | undefined): void {
    this.times++;
    assert.equal(this.times, 1, 'a waiter is notified once');
    this.error = error;
  }
  /** `waiting`, `stored`, or the code of the error. */
  get state(): string {
    return this.times === 0 ? 'waiting' : (this.error?.code ?? 'stored');
  }
}

class Read implements ReadWaiter {
  times = 0;
  error: CodedError | undefined = undefined;
  timestamp: Timestamp = TIMESTAMP_NONE;
  row: Row | undefined = undefined;
  local(error: CodedError | undefined, heldTimestamp: Timestamp, heldRow: Row | undefined): void {
    this.times++;
    assert.equal(this.times, 1, 'a reader is notified once');
    this.error = error;
    this.timestamp = heldTimestamp;
    this.row = heldRow;
  }
}

interface ReplicaFixture {
  readonly replica: Replica;
  readonly storage: ManualStorage;
  wakes: number;
  merge(merged: Row, key?: string): Stored;
  read(key?: string): Read;
  raise(time: number): Stored;
}

function newFixture(storage: ManualStorage = new ManualStorage(false)): ReplicaFixture {
  const fixture: ReplicaFixture = {
    replica: new Replica({
      storage,
      durability: 'always',
      log: LOG_SILENT,
      wake: () => {
        fixture.wakes++;
      },
      commitMetadata: () => undefined,
    }),
    storage,
    wakes: 0,
    merge(merged, key = rowKey) {
      const waiter = new Stored();
      fixture.replica.merge(key, merged, waiter);
      return waiter;
    },
    read(key = rowKey) {
      const waiter = new Read();
      fixture.replica.read(key, waiter);
      return waiter;
    },
    raise(time) {
      const waiter = new Stored();
      fixture.replica.flushes.raise(timestampAt(time), undefined, waiter);
      return waiter;
    },
  };
  fixture.replica.start();
  return fixture;
}

const full = new CodedError('storage-full', 'fail', 'the disk is full');
const failed = new CodedError('storage-failed', 'unknown', 'fsync failed');

describe('group commit', () => {
  test('one write batch is in flight at a time, and later writes share the next', () => {
    const { replica, storage, merge } = newFixture();
    const first = merge(row(1));
    assert.equal(
      storage.pending.length,
      0,
      'nothing reaches storage before the end of the event-loop iteration',
    );
    replica.commit();
    const second = merge(row(2));
    const third = merge(row(3, 'other', otherKey), otherKey);
    replica.commit();
    replica.commit();
    assert.equal(storage.pending.length, 1, 'the second batch waits for the first');
    assert.deepEqual([first.state, second.state, third.state], ['waiting', 'waiting', 'waiting']);
    storage.complete();
    assert.deepEqual([first.state, second.state, third.state], ['stored', 'waiting', 'waiting']);
    replica.commit();
    assert.equal(storage.pending[0]!.batch.length, 2, 'both rows are in one batch');
    storage.complete();
    assert.deepEqual([second.state, third.state], ['stored', 'stored']);
    assert.equal(storage.pendingMax, 1);
  });

  test('a completed batch wakes the event loop only if writes are waiting', () => {
    const fixture = newFixture();
    fixture.merge(row(1));
    fixture.replica.commit();
    fixture.merge(row(2));
    const before = fixture.wakes;
    fixture.storage.complete();
    assert.equal(fixture.wakes, before + 1);
    fixture.replica.commit();
    fixture.storage.complete();
    assert.equal(fixture.wakes, before + 1, 'no write is waiting, so there is no wake-up');
    fixture.replica.commit();
    assert.equal(fixture.storage.pending.length, 0, 'an empty batch is not committed');
  });

  test('several rows of one key in a batch cause one write, of the newest', () => {
    const { replica, storage, merge } = newFixture();
    const waiters = [merge(row(5)), merge(row(3)), merge(row(9)), merge(row(9)), merge(row(7))];
    replica.commit();
    assert.equal(storage.pending[0]!.batch.length, 1);
    storage.complete();
    assert.deepEqual(storage.entries.get(rowKey), row(9));
    assert.ok(waiters.every((waiter) => waiter.state === 'stored'));
  });

  test('a waiter can merge again from its callback when storage completes synchronously', () => {
    const { replica, storage } = newFixture(new ManualStorage(true));
    const notified: number[] = [];
    const mergingWaiter = (time: number): StoredWaiter => ({
      stored: () => {
        notified.push(time);
        if (time < 5) replica.merge(rowKey, row(time + 1), mergingWaiter(time + 1));
      },
    });
    replica.merge(rowKey, row(1), mergingWaiter(1));
    for (let iteration = 0; iteration < 5; iteration++) replica.commit();
    assert.deepEqual(notified, [1, 2, 3, 4, 5]);
    assert.deepEqual(storage.entries.get(rowKey), row(5));
  });
});

describe('replies wait for durability', () => {
  test('a read waits for the batch of its row, and not for other rows', () => {
    const { replica, storage, merge, read } = newFixture();
    storage.entries.set(otherKey, row(1, 'other', otherKey));
    merge(row(4));
    assert.equal(replica.hasUnpersistedChange(rowKey), true);
    const queued = read();
    assert.equal(read(otherKey).times, 1, 'a row without a pending write is read at once');
    replica.commit();
    const inFlight = read();
    assert.deepEqual([queued.times, inFlight.times], [0, 0]);
    storage.complete();
    assert.deepEqual(queued.row, row(4));
    assert.deepEqual(inFlight.row, row(4));
    assert.equal(replica.hasUnpersistedChange(rowKey), false);
  });

  test('a read of a row that is in both batches waits for the later one', () => {
    const { replica, storage, merge, read } = newFixture();
    merge(row(4));
    replica.commit();
    merge(row(6));
    const reader = read();
    storage.complete();
    assert.equal(reader.times, 0);
    replica.commit();
    storage.complete();
    assert.deepEqual(reader.row, row(6));
  });

  test('an older row is acknowledged only when the newer one in flight is durable', () => {
    const { replica, storage, merge } = newFixture();
    merge(row(6));
    replica.commit();
    const older = merge(row(4));
    assert.equal(older.state, 'waiting');
    storage.complete();
    assert.equal(older.state, 'stored');
    assert.equal(merge(row(5)).state, 'stored', 'a newer row is already durable');
  });
});

describe('storage errors', () => {
  test('a full disk fails the waiters of the batch, and later writes succeed', () => {
    const { replica, storage, merge, read } = newFixture();
    storage.entries.set(rowKey, row(1));
    const writer = merge(row(2));
    const older = merge(row(1, 'a greater value of the same timestamp'));
    replica.commit();
    const reader = read();
    storage.complete(full);
    assert.equal(writer.state, 'storage-full');
    assert.equal(older.state, 'storage-full', 'an acknowledgement that depended on the row fails with it');
    assert.equal(reader.error?.code, 'storage-full');
    assert.deepEqual(read().row, row(1), 'the durable row is served');
    assert.equal(replica.failure, undefined);
    const later = merge(row(3));
    replica.commit();
    storage.complete();
    assert.equal(later.state, 'stored');
  });

  test('after a storage failure, all reads and writes fail, and nothing more is written', () => {
    const { replica, storage, merge, read, raise } = newFixture();
    storage.entries.set(otherKey, row(1, 'other', otherKey));
    const first = merge(row(2));
    replica.commit();
    const nextWrite = merge(row(3));
    const nextReader = read();
    const flush = raise(9);
    storage.complete(failed);
    assert.equal(first.state, 'storage-failed');
    replica.commit();
    assert.equal(storage.pending.length, 0, 'the next batch does not go to the failed engine');
    assert.equal(nextWrite.state, 'storage-failed');
    assert.equal(nextReader.error?.code, 'storage-failed');
    assert.equal(flush.state, 'storage-failed');
    assert.equal(merge(row(4)).state, 'storage-failed');
    assert.equal(read(otherKey).error?.code, 'storage-failed');
    assert.throws(() => replica.peek(otherKey), CodedError);
    assert.equal(replica.failure, failed);
  });

  test('a read error during a merge goes to the waiter, and is not thrown', () => {
    const { storage, merge } = newFixture();
    storage.getError = new CodedError('storage-failed', 'none', 'read error');
    assert.equal(merge(row(1)).state, 'storage-failed');
  });

  test('pending writes are bounded while storage hangs', () => {
    const { replica, merge, read } = newFixture();
    const value = 'x'.repeat(1024 * 1024);
    merge(row(1));
    replica.commit();
    let accepted = 0;
    for (let i = 0; i < 100; i++) {
      const key = rowKeyOf(`large-${i}`);
      const waiter = merge(row(2, value, key), key);
      if (waiter.state === 'waiting') accepted++;
      else assert.equal(waiter.state, 'overloaded');
    }
    assert.ok(accepted >= 64 && accepted <= 66, `${accepted} rows of 1 MiB were accepted`);
    assert.equal(read().error?.code, 'overloaded', 'a read that must wait is refused too');
  });

  test('backpressure admits the rows of a transaction together, or rejects them together', () => {
    const { replica, merge } = newFixture();
    const transaction = (time: number): string[] =>
      ['{tag}1', '{tag}2'].map(rowKeyOf).map((key) => merge(row(time, 'value', key), key).state);
    merge(row(1));
    replica.commit();
    // With the batch in flight, exactly as many waiters as are allowed.
    const waiter = { stored: () => {} };
    for (let at = 1; at < 200_000; at++) replica.writeMetadata('\xffkey', undefined, waiter);
    assert.deepEqual(transaction(2), ['waiting', 'waiting']);
    replica.commit();
    assert.deepEqual(transaction(3), ['overloaded', 'overloaded']);
  });
});

describe('the flush mark', () => {
  test('makes older and missing rows read as a tombstone at the mark', () => {
    const { replica, storage, merge, read, raise } = newFixture();
    storage.entries.set(rowKey, row(4));
    const flush = raise(5);
    replica.commit();
    storage.complete();
    assert.equal(flush.state, 'stored');
    for (const key of [rowKey, otherKey]) {
      const reader = read(key);
      assert.equal(reader.row, undefined);
      assert.equal(compareTimestamps(reader.timestamp, timestampAt(5)), 0);
      assert.equal(replica.peek(key), undefined);
    }
    assert.equal(
      merge(row(4, 'late')).state,
      'stored',
      'a late row is acknowledged, since the mark supersedes it',
    );
    replica.commit();
    assert.equal(storage.pending.length, 0, 'the late row is not stored');
    merge(row(6));
    replica.commit();
    storage.complete();
    assert.deepEqual(read().row, row(6));
  });

  test('never falls, and survives a restart', () => {
    const { replica, storage, raise } = newFixture();
    raise(5);
    replica.commit();
    storage.complete();
    assert.equal(raise(3).state, 'stored');
    assert.equal(compareTimestamps(replica.flushes.least, timestampAt(5)), 0);
    const later = newFixture(new ManualStorage(false, storage.entries));
    assert.equal(compareTimestamps(later.replica.flushes.least, timestampAt(5)), 0);
    assert.equal(later.read().row, undefined);
    assert.equal(compareTimestamps(later.read().timestamp, timestampAt(5)), 0);
  });

  test('delays the replies that depend on it until it is durable', () => {
    const { replica, storage, merge, read, raise } = newFixture();
    storage.entries.set(rowKey, row(4));
    const flush = raise(5);
    const dead = read();
    const missing = read(otherKey);
    const late = merge(row(3));
    assert.equal(replica.hasUnpersistedChange(rowKey), true, 'the synchronous read path is closed too');
    assert.deepEqual([flush.state, dead.times, missing.times, late.state], ['waiting', 0, 0, 'waiting']);
    replica.commit();
    assert.equal(read().times, 0, 'a mark in flight is not durable yet');
    storage.complete();
    assert.deepEqual([flush.state, dead.times, missing.times, late.state], ['stored', 1, 1, 'stored']);
    assert.equal(compareTimestamps(dead.timestamp, timestampAt(5)), 0);
  });

  test('is written again after a failed write, before any reply depends on it', () => {
    const { replica, storage, raise, read } = newFixture();
    const first = raise(5);
    replica.commit();
    storage.complete(full);
    assert.equal(first.state, 'storage-full');
    const second = raise(5);
    const reader = read();
    replica.commit();
    assert.equal(storage.pending.length, 1, 'the mark is written again');
    assert.deepEqual([second.state, reader.times], ['waiting', 0]);
    storage.complete();
    assert.deepEqual([second.state, reader.times], ['stored', 1]);
    assert.equal(
      compareTimestamps(
        newFixture(new ManualStorage(false, storage.entries)).replica.flushes.least,
        timestampAt(5),
      ),
      0,
    );
  });

  test('can be raised again in the same iteration, and while an earlier mark is in flight', () => {
    const { replica, storage, raise } = newFixture();
    const five = raise(5);
    const six = raise(6);
    replica.commit();
    const seven = raise(7);
    storage.complete();
    assert.deepEqual([five.state, six.state, seven.state], ['stored', 'stored', 'waiting']);
    replica.commit();
    storage.complete();
    assert.equal(seven.state, 'stored');
    assert.equal(
      compareTimestamps(
        newFixture(new ManualStorage(false, storage.entries)).replica.flushes.least,
        timestampAt(7),
      ),
      0,
    );
  });

  test('hides a row in flight from a reader that was already waiting for it', () => {
    const { replica, storage, merge, read, raise } = newFixture();
    merge(row(4));
    const reader = read();
    replica.commit();
    raise(5);
    storage.complete();
    assert.equal(reader.times, 0, 'the mark is not durable yet');
    replica.commit();
    storage.complete();
    assert.equal(reader.row, undefined);
    assert.equal(compareTimestamps(reader.timestamp, timestampAt(5)), 0);
  });
});

describe('the sweep', () => {
  const entry = (value: Row, key = rowKey): { key: string; value: Row } => ({ key, value });

  test('deletes rows below the flush mark, and turns expired rows into tombstones', () => {
    const { replica, storage, raise, read } = newFixture();
    const expired = row(8, 'old news', otherKey, 100);
    storage.entries.set(rowKey, row(4));
    storage.entries.set(otherKey, expired);
    raise(5);
    replica.commit();
    storage.complete();
    assert.equal(replica.cleaner.cleanUp([entry(row(4)), entry(expired, otherKey)], 200), 2);
    replica.commit();
    storage.complete();
    assert.equal(storage.entries.has(rowKey), false);
    const left = storage.entries.get(otherKey)!;
    assert.equal(rowKind(left), KIND_TOMBSTONE);
    assert.equal(compareTimestamps(rowTimestamp(left), rowTimestamp(expired)), 0);
    assert.equal(compareTimestamps(read().timestamp, timestampAt(5)), 0);
  });

  test('never deletes a newer row that is queued, in flight, or stored since the page was read', () => {
    const { replica, storage, merge, raise } = newFixture();
    raise(5);
    replica.commit();
    storage.complete();
    const page = [entry(row(4))];
    storage.entries.set(rowKey, row(4));
    merge(row(8));
    assert.equal(replica.cleaner.cleanUp(page, 0), 0, 'queued');
    replica.commit();
    assert.equal(replica.cleaner.cleanUp(page, 0), 0, 'in flight');
    storage.complete();
    assert.equal(replica.cleaner.cleanUp(page, 0), 0, 'stored');
    assert.deepEqual(storage.entries.get(rowKey), row(8));
  });

  test('does not delete a row that is written later in the same iteration', () => {
    const { replica, storage, merge, raise } = newFixture();
    storage.entries.set(rowKey, row(4));
    raise(5);
    replica.commit();
    storage.complete();
    assert.equal(replica.cleaner.cleanUp([entry(row(4))], 0), 1);
    merge(row(8));
    replica.commit();
    storage.complete();
    assert.deepEqual(storage.entries.get(rowKey), row(8));
  });

  test('deletes no rows for a flush mark that is not durable', () => {
    const { replica, storage, raise } = newFixture();
    storage.entries.set(rowKey, row(4));
    raise(5);
    assert.equal(replica.cleaner.cleanUp([entry(row(4))], 0), 0);
  });
});

describe('damaged rows', () => {
  test('a damaged row is counted and not served, and an intact copy replaces it', () => {
    const { replica, storage, merge, read } = newFixture();
    const damaged = new Uint8Array(row(4, 'some words'));
    damaged[35]! ^= 1;
    storage.entries.set(rowKey, damaged);
    assert.equal(read().error?.code, 'corrupt');
    assert.throws(() => replica.peek(rowKey), CodedError);
    assert.ok(replica.rowsDamaged >= 2);
    const repair = merge(row(4, 'some words'));
    replica.commit();
    storage.complete();
    assert.equal(repair.state, 'stored');
    assert.deepEqual(read().row, row(4, 'some words'));
  });

  test('an older row does not replace a damaged one, unless the damaged timestamp is implausibly far ahead', () => {
    const { replica, storage, merge, read } = newFixture();
    const damaged = new Uint8Array(row(10_000_000, 'newest'));
    damaged[35]! ^= 1;
    storage.entries.set(rowKey, damaged);
    const late = merge(row(9_999_999));
    assert.equal(late.state, 'corrupt', 'this replica acknowledged the newer one');
    assert.equal(read().error?.code, 'corrupt');
    const next = merge(row(10_000_001));
    replica.commit();
    storage.complete();
    assert.equal(next.state, 'stored');
    const absurd = new Uint8Array(row(10_000_002));
    absurd[2]! ^= 0x80;
    storage.entries.set(rowKey, absurd);
    assert.equal(
      merge(row(10_000_003)).state,
      'waiting',
      'a damaged timestamp does not block the key forever',
    );
  });

  test('with high-water marks, even a row that is days older does not replace a damaged one', () => {
    const day = 86_400_000;
    const storage = new ManualStorage(false);
    const { replica, merge, read } = newFixture(storage);
    replica.start({ time: 10 * day, logical: 0 });
    const damaged = new Uint8Array(row(9 * day, 'newest'));
    damaged[35]! ^= 1;
    storage.entries.set(rowKey, damaged);
    assert.equal(merge(row(2 * day)).state, 'corrupt', 'the newer one was acknowledged here');
    assert.equal(read().error?.code, 'corrupt');
    damaged[2]! ^= 0x80;
    const fresh = merge(row(10 * day + 1));
    replica.commit();
    storage.complete();
    assert.equal(fresh.state, 'stored', 'a damaged timestamp does not block a new write');
  });

  describe('repair with the row of a quorum', () => {
    const longAfter = 10_000_000;

    function damaged(time: number): { fixture: ReplicaFixture; bytes: Uint8Array } {
      const fixture = newFixture();
      const bytes = new Uint8Array(row(time, 'newest'));
      bytes[35]! ^= 1;
      fixture.storage.entries.set(rowKey, bytes);
      return { fixture, bytes };
    }

    test('replaces a damaged row with an older one', () => {
      const { replica, storage, read, merge } = damaged(1000).fixture;
      assert.equal(replica.merger.replaceDamaged(rowKey, row(900), longAfter), true);
      replica.commit();
      storage.complete();
      assert.deepEqual(read().row, row(900));
      assert.equal(
        replica.merger.replaceDamaged(rowKey, row(800), longAfter),
        false,
        'the row is intact now',
      );
      merge(row(1000));
      replica.commit();
      storage.complete();
      assert.deepEqual(read().row, row(1000), 'the newer row is still accepted');
    });

    test('does not replace a recent damaged row with an older one, since a write in flight may depend on it', () => {
      const { fixture, bytes } = damaged(1000);
      const { replica, storage } = fixture;
      for (const wall of [900, 1000, 60_000]) {
        assert.equal(replica.merger.replaceDamaged(rowKey, row(900), wall), false);
        assert.equal(replica.merger.replaceDamaged(rowKey, undefined, wall), false);
      }
      replica.commit();
      assert.equal(storage.pending.length, 0);
      assert.deepEqual(storage.entries.get(rowKey), bytes);
      assert.equal(replica.merger.replaceDamaged(rowKey, row(1000), 1000), true);
    });

    test('deletes the damaged row if the quorum has no row, or a flushed one', () => {
      const { replica, storage } = damaged(1000).fixture;
      assert.equal(replica.merger.replaceDamaged(rowKey, undefined, longAfter), true);
      replica.commit();
      storage.complete();
      assert.equal(storage.entries.has(rowKey), false);
      assert.equal(
        replica.merger.replaceDamaged(rowKey, row(5), longAfter),
        false,
        'a missing row is not damaged',
      );

      const other = damaged(1000).fixture;
      other.raise(950);
      assert.equal(
        other.replica.merger.replaceDamaged(rowKey, row(900), longAfter),
        false,
        'the flush mark is not durable yet',
      );
      other.replica.commit();
      other.storage.complete();
      assert.equal(other.replica.merger.replaceDamaged(rowKey, row(900), longAfter), true);
      other.replica.commit();
      other.storage.complete();
      assert.equal(other.storage.entries.has(rowKey), false);
    });

    test('skips a key with a pending write, but replaces a row that the engine reports as corrupt', () => {
      const { replica, storage, merge, read } = damaged(1000).fixture;
      merge(row(1001));
      assert.equal(replica.merger.replaceDamaged(rowKey, row(900), longAfter), false);
      replica.commit();
      assert.equal(replica.merger.replaceDamaged(rowKey, row(900), longAfter), false);
      storage.complete();
      storage.getError = new CodedError('unavailable', 'none', 'being reopened');
      assert.equal(replica.merger.replaceDamaged(rowKey, row(900), longAfter), false);
      storage.getError = new CodedError('corrupt', 'none', 'a block fails its checksum');
      assert.equal(replica.merger.replaceDamaged(rowKey, row(900), longAfter), true);
      replica.commit();
      storage.complete();
      storage.getError = undefined;
      assert.deepEqual(read().row, row(900));
    });
  });

  test('a row that is stored under the wrong key counts as damaged', () => {
    const { storage, read } = newFixture();
    storage.entries.set(rowKey, row(4, 'other', otherKey));
    assert.equal(read().error?.code, 'corrupt');
  });
});

describe('a deferred change', () => {
  function deferred() {
    const fixture = newFixture(new ManualStorage(true));
    let waiter = new Stored();
    fixture.replica.deferring(() => {
      waiter = fixture.merge(row(5));
    });
    const stateAfterCommit = (): string => {
      fixture.replica.commit();
      return waiter.state;
    };
    assert.deepEqual([fixture.wakes, stateAfterCommit()], [0, 'waiting']);
    return { fixture, stateAfterCommit };
  }

  const triggers: Record<string, (fixture: ReplicaFixture) => unknown> = {
    'another change': (fixture) => fixture.merge(row(6, 'other', otherKey), otherKey),
    'an older row of its key': (fixture) => fixture.merge(row(4)),
    'a read of its key': (fixture) => fixture.read(),
    'a tick': (fixture) => fixture.replica.tick(false),
  };
  for (const [name, trigger] of Object.entries(triggers)) {
    test(`is stored after ${name}, in one write`, () => {
      const { fixture, stateAfterCommit } = deferred();
      const { commits } = fixture.storage;
      trigger(fixture);
      assert.ok(fixture.wakes > 0);
      assert.deepEqual([stateAfterCommit(), fixture.storage.commits - commits], ['stored', 1]);
    });
  }

  test('skips one tick at most', () => {
    const { fixture, stateAfterCommit } = deferred();
    const states = [1, 2].map(() => {
      fixture.replica.tick(true);
      return stateAfterCommit();
    });
    assert.deepEqual(states, ['waiting', 'stored']);
  });

  test('that may wait is stored at the next tick nonetheless if rows are watched, or another change may not wait', () => {
    const stateAfterTick = (isWatched: boolean, ...waitsMs: number[]): string => {
      const { replica, merge } = newFixture(new ManualStorage(true));
      let waiter = new Stored();
      for (const [at, waitMs] of waitsMs.entries()) {
        replica.deferring(() => {
          waiter = merge(row(5 + at));
        }, waitMs);
      }
      replica.tick(false, isWatched);
      replica.commit();
      return waiter.state;
    };
    assert.equal(stateAfterTick(false, 50), 'waiting');
    assert.equal(stateAfterTick(true, 50), 'stored');
    assert.equal(stateAfterTick(false, 50, 0, 50), 'stored');
  });

  test('does not delay an earlier change', () => {
    const fixture = newFixture(new ManualStorage(true));
    const first = fixture.merge(row(6, 'other', otherKey), otherKey);
    fixture.replica.deferring(() => fixture.merge(row(5)));
    fixture.replica.commit();
    assert.equal(first.state, 'stored');
  });
});
