/**
 * Horizons and fences at a replica: which rows are too old to accept, which can be collected, and what survives a
 * restart.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import { bytesOf } from '../../../src/base/bytes.ts';
import type { CodedError } from '../../../src/base/errors.ts';
import type { WriteEvent } from '../../../src/causality/version-set.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import type { MergeSource } from '../../../src/replica/merge-sources.ts';
import { horizonOfRow, mergeReadRepair } from '../../../src/replica/read-repair-write.ts';
import { Replica } from '../../../src/replica/replica.ts';
import { rowKeyOf, rowKeySlot } from '../../../src/rows/key.ts';
import {
  encodeRow,
  isExpired,
  KIND_STRING,
  KIND_TOMBSTONE,
  type Row,
  rowDeathTime,
  rowTime,
  rowTimestamp,
  tombstoneOf,
} from '../../../src/rows/row.ts';
import { rowOfVersions, versionsOfRow } from '../../../src/rows/siblings.ts';
import { ManualStorage } from '../../support/manual-storage.ts';

const key = rowKeyOf('plum');
const partition = rowKeySlot(key) >> 4;

function row(time: number, kind = KIND_STRING, expireAt = 0): Row {
  const value = kind === KIND_STRING ? bytesOf(`at ${time}`) : new Uint8Array(0);
  return encodeRow(key, { kind, value, expireAt }, { time, logical: 0, actor: 7, counter: time });
}

function replicaOn(storage: ManualStorage, replicaClass = Replica): Replica {
  const replica = new replicaClass({
    storage,
    durability: 'always',
    log: LOG_SILENT,
    wake: () => {},
    commitMetadata: () => undefined,
  });
  replica.start({ time: 0, logical: 0 });
  return replica;
}

/** Returns the Replica class with the mutant applied, or the unchanged class if `mutant` is undefined. */
async function replicasWith(mutant: string | undefined): Promise<typeof Replica> {
  if (mutant === undefined) return Replica;
  const file = 'src/replica/replica.ts';
  return (await loadMutant<typeof import('../../../src/replica/replica.ts')>(mutant, file)).Replica;
}

/** Merges and commits a row. Returns the error code, or 'ok'. */
function mergeResult(replica: Replica, merged: Row, source: MergeSource = 'request'): string {
  let result = 'nothing';
  replica.merge(
    key,
    merged,
    { stored: (error: CodedError | undefined) => (result = error?.code ?? 'ok') },
    source,
  );
  replica.commit();
  return result;
}

const ignored = { stored: (): void => {} };

describe('horizons', () => {
  test('behind the fence, an unknown row is rejected from a request but accepted from anti-entropy', () => {
    const storage = new ManualStorage(true);
    const replica = replicaOn(storage);
    replica.raiseFence(partition, 100, ignored);
    replica.commit();
    assert.equal(mergeResult(replica, row(100)), 'straggler');
    assert.equal(storage.get(key), undefined);
    assert.equal(mergeResult(replica, row(101)), 'ok');
    assert.equal(mergeResult(replica, row(90)), 'ok', 'a row older than the stored one is acknowledged');
    const other = replicaOn(new ManualStorage(true));
    other.raiseFence(partition, 100, ignored);
    assert.equal(mergeResult(other, row(100), 'sync'), 'ok');
  });

  test("behind the fence, a read-repair row is accepted only if its source's horizon is not below the local one", () => {
    const readRepair = (ours: number, theirs: number, body: Row = row(50)): string => {
      const storage = new ManualStorage(true);
      const replica = replicaOn(storage);
      if (ours > 0) replica.raiseHorizon(partition, ours, ignored);
      replica.raiseFence(partition, 100, ignored);
      replica.commit();
      let result = 'nothing';
      mergeReadRepair(replica, key, body, theirs, { stored: (error) => (result = error?.code ?? 'ok') });
      replica.commit();
      const held = storage.get(key) === undefined ? 'not held' : 'held';
      return `${result}, ${held}, ${replica.horizons.readRepairsBehindFence(partition)}`;
    };
    assert.equal(readRepair(80, 80), 'ok, held, 1');
    assert.equal(readRepair(80, 90), 'ok, held, 1');
    assert.equal(
      readRepair(80, 79),
      'straggler, not held, 0',
      'the row may have been deleted between the two horizons',
    );
    assert.equal(readRepair(0, 90), 'straggler, not held, 0', 'the local horizon may have been lost');
    assert.equal(readRepair(80, 0), 'straggler, not held, 0', 'the source has no horizon');
    assert.equal(
      readRepair(80, 80, row(50, KIND_TOMBSTONE)),
      'ok, not held, 0',
      'a collectable tombstone is not stored',
    );
    assert.equal(
      readRepair(80, 70, row(50, KIND_TOMBSTONE)),
      'ok, not held, 0',
      'a collectable tombstone is acknowledged even if its source is a round behind',
    );
    assert.equal(readRepair(80, 0, row(101)), 'ok, held, 0', 'above the fence, horizons do not matter');
  });

  test('a row that is about to be dropped is reported with horizon 0', () => {
    const replica = replicaOn(new ManualStorage(true));
    const held = row(50);
    assert.equal(mergeResult(replica, held), 'ok');
    replica.raiseHorizon(partition, 80, ignored);
    replica.commit();
    assert.equal(horizonOfRow(replica, key), 80);
    assert.equal(replica.cleaner.dropRows([{ key, timestamp: rowTimestamp(held) }], undefined), 1);
    assert.equal(horizonOfRow(replica, key), 0);
  });

  test("the fence also rejects a row that is above its slot's earlier high-water mark", () => {
    const replica = replicaOn(new ManualStorage(true));
    assert.equal(mergeResult(replica, row(10)), 'ok');
    replica.raiseFence(partition, 100, ignored);
    assert.equal(mergeResult(replica, row(50)), 'straggler');
    assert.equal(mergeResult(replica, row(50, KIND_TOMBSTONE)), 'straggler');
  });

  test('a fence applies only to its own partition', () => {
    const replica = replicaOn(new ManualStorage(true));
    replica.raiseFence(partition + 1, 100, ignored);
    replica.raiseFence(partition - 1, 100, ignored);
    assert.equal(mergeResult(replica, row(50)), 'ok');
  });

  test('fence and horizon survive a restart', async () => {
    const storage = new ManualStorage(true);
    const replica = replicaOn(storage);
    replica.raiseHorizon(partition, 80, ignored);
    replica.raiseFence(partition, 100, ignored);
    replica.commit();
    const restarted = replicaOn(storage);
    assert.equal(restarted.horizons.fenceOf(partition), 100);
    assert.equal(restarted.horizons.horizonOf(partition), 80);
    assert.equal(mergeResult(restarted, row(100)), 'straggler');
    const mutated = await replicasWith('fence-not-stored');
    assert.equal(mergeResult(replicaOn(storage, mutated), row(90)), 'ok');
  });

  test('a tombstone at or below the horizon is collected, and not stored again', () => {
    const storage = new ManualStorage(true);
    const replica = replicaOn(storage);
    assert.equal(mergeResult(replica, row(50, KIND_TOMBSTONE)), 'ok');
    replica.raiseHorizon(partition, 49, ignored);
    replica.commit();
    assert.equal(replica.isGone(key, row(50, KIND_TOMBSTONE)), false);
    assert.equal(replica.cleaner.cleanUp([{ key, value: row(50, KIND_TOMBSTONE) }], 0), 0);
    replica.raiseHorizon(partition, 50, ignored);
    assert.equal(replica.isGone(key, row(50, KIND_TOMBSTONE)), true);
    assert.equal(replica.isGone(key, row(50)), false, 'a live row stays');
    assert.equal(replica.cleaner.cleanUp([{ key, value: row(50, KIND_TOMBSTONE) }], 0), 1);
    replica.commit();
    assert.equal(storage.get(key), undefined);
    assert.equal(
      mergeResult(replica, row(50, KIND_TOMBSTONE), 'sync'),
      'ok',
      'a collected tombstone is acknowledged',
    );
    assert.equal(storage.get(key), undefined);
  });

  test('an expired row and its tombstone are collectable only once the horizon reaches the expiry time', () => {
    const storage = new ManualStorage(true);
    const replica = replicaOn(storage);
    const expiring = row(50, KIND_STRING, 70);
    assert.equal(rowDeathTime(expiring, 0), 70);
    const tombstone = tombstoneOf(key, expiring);
    assert.equal(rowTime(tombstone), 50);
    assert.equal(rowDeathTime(tombstone, 0), 70);
    assert.equal(isExpired(expiring, 71), true);
    replica.raiseHorizon(partition, 60, ignored);
    assert.equal(replica.isGone(key, expiring), false);
    assert.equal(replica.isGone(key, tombstone), false);
    replica.raiseHorizon(partition, 70, ignored);
    assert.equal(replica.isGone(key, expiring), true);
    assert.equal(replica.isGone(key, tombstone), true);
    assert.equal(rowDeathTime(row(50, KIND_STRING, 20), 0), 50, 'a row cannot die before it is written');
    assert.equal(rowDeathTime(row(50), 0), Number.POSITIVE_INFINITY);
  });

  test('a row is dropped only if its timestamp is unchanged', () => {
    const storage = new ManualStorage(true);
    const replica = replicaOn(storage);
    mergeResult(replica, row(50));
    const timestamp = row(50).slice(2, 22);
    mergeResult(replica, row(60));
    assert.equal(replica.cleaner.dropRows([{ key, timestamp }], undefined), 0);
    assert.equal(replica.cleaner.dropRows([{ key, timestamp: row(60).slice(2, 22) }], undefined), 1);
    replica.commit();
    assert.equal(storage.get(key), undefined);
  });

  test('the watcher is notified of every changed row, but not of metadata', () => {
    const changed: string[] = [];
    const storage = new ManualStorage(true);
    const replica = new Replica({
      storage,
      durability: 'always',
      log: LOG_SILENT,
      wake: () => {},
      commitMetadata: () => ({ key: '\xffclock', value: new Uint8Array(8) }),
      watcher: { rowChanged: (rowKey) => changed.push(rowKey) },
    });
    replica.start({ time: 0, logical: 0 });
    mergeResult(replica, row(50));
    replica.cleaner.dropRows([{ key, timestamp: row(50).slice(2, 22) }], undefined);
    replica.commit();
    assert.deepEqual(changed, [key, key]);
  });
});

describe('siblings behind the horizon', () => {
  const event = (time: number, actor = 7): WriteEvent => ({ time, logical: 0, actor, counter: time });
  const siblings = (vector: readonly WriteEvent[], shown: readonly WriteEvent[]): Row =>
    rowOfVersions(key, {
      vector,
      register: undefined,
      siblings: shown.map((one) => ({
        event: one,
        value: { kind: KIND_STRING, value: bytesOf(`at ${one.time}`), expireAt: 0 },
      })),
    })!;
  const shownTimes = (replica: Replica): number[] =>
    versionsOfRow(replica.current(key)).siblings.map((one) => one.event.time);

  /** Runs the sweep on the key. */
  const sweep = (replica: Replica, storage: ManualStorage): void => {
    const entries = [...storage.entries].filter(([name]) => name === key);
    replica.cleaner.cleanUp(
      entries.map(([name, value]) => ({ key: name, value })),
      0,
    );
    replica.commit();
  };
  const raise = (replica: Replica, time: number, wall: number): void => {
    replica.raiseHorizon(partition, time, { stored: () => {} }, wall);
    replica.commit();
  };

  test('a deleted row is collected only when a second horizon passes the time at which the first was proved', async () => {
    for (const mutant of [undefined, 'sibling-collected-early']) {
      const storage = new ManualStorage(true);
      const replica = replicaOn(storage, await replicasWith(mutant));
      assert.equal(mergeResult(replica, siblings([event(100)], [])), 'ok');
      raise(replica, 150, 10_000);
      sweep(replica, storage);
      assert.equal(storage.entries.has(key), mutant === undefined, 'the first horizon is not enough');
      raise(replica, 9000, 11_000);
      sweep(replica, storage);
      assert.equal(
        storage.entries.has(key),
        mutant === undefined,
        'the second horizon is still below the time of the first proof',
      );
      raise(replica, 13_000, 15_000);
      sweep(replica, storage);
      assert.equal(storage.entries.has(key), false);
    }
  });

  test('an unknown value below the horizon is ignored, even inside a newer row', async () => {
    const newer = siblings([event(100), event(300, 8)], [event(100), event(300, 8)]);
    for (const [mutant, times] of [
      [undefined, [300]],
      ['old-sibling-resurrected', [100, 300]],
    ] as const) {
      const replica = replicaOn(new ManualStorage(true), await replicasWith(mutant));
      raise(replica, 150, 10_000);
      assert.equal(mergeResult(replica, newer, 'sync'), 'ok');
      assert.deepEqual(shownTimes(replica), times);
    }
  });

  test('a stored value below the horizon stays, and values above it are accepted', () => {
    const replica = replicaOn(new ManualStorage(true));
    assert.equal(mergeResult(replica, siblings([event(100)], [event(100)])), 'ok');
    raise(replica, 150, 10_000);
    const newer = siblings(
      [event(100), event(200, 8), event(300, 9)],
      [event(100), event(200, 8), event(300, 9)],
    );
    assert.equal(mergeResult(replica, newer), 'ok');
    assert.deepEqual(shownTimes(replica), [100, 200, 300]);
  });

  test('repairing a damaged row restores its values below the horizon', () => {
    const storage = new ManualStorage(true);
    const replica = replicaOn(storage);
    const held = siblings([event(100)], [event(100)]);
    assert.equal(mergeResult(replica, held), 'ok');
    raise(replica, 150, 10_000);
    const damaged = held.slice();
    damaged[damaged.length - 1]! ^= 1;
    storage.entries.set(key, damaged);
    const newer = siblings([event(120, 8)], [event(120, 8)]);
    assert.equal(
      replica.merger.replaceDamaged(key, newer, 130),
      false,
      'a write in flight may depend on the damaged row',
    );
    assert.equal(replica.merger.replaceDamaged(key, held, Number.POSITIVE_INFINITY), true);
    replica.commit();
    assert.deepEqual(shownTimes(replica), [100]);
  });
});
