/** Redo records on storage that refuses: what is believed is what a restart would find. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import { encodeRecords } from '../../../src/node/consensus/codec.ts';
import type { Ballot } from '../../../src/paxos/ballot.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { ConsensusLog } from '../../../src/replica/consensus-log.ts';
import type { ConsensusRecord } from '../../../src/replica/consensus-record.ts';
import { Replica } from '../../../src/replica/replica.ts';
import type { StoredWaiter } from '../../../src/replica/write-batch.ts';
import { rowKeyOf, rowKeySlot } from '../../../src/rows/key.ts';
import { encodeRow, KIND_STRING, rowTime } from '../../../src/rows/row.ts';
import { ManualStorage } from '../../support/manual-storage.ts';

const rowKey = rowKeyOf('plum');
const slot = rowKeySlot(rowKey);
const row = encodeRow(
  rowKey,
  { kind: KIND_STRING, value: new Uint8Array(9), expireAt: 0 },
  { time: 1_700_000_000_000, logical: 0, actor: 7, counter: 1 },
);
const ballotOf = (round: number): Ballot => ({ round, node: 'n1', draw: 5 });
const recordOf = (number: number): ConsensusRecord => ({
  ballot: ballotOf(1),
  number,
  flushes: [],
  rows: [{ rowKey, row, base: undefined }],
  receipts: '',
  loan: 0,
});
const full = new CodedError('storage-full', 'fail', 'refused');

interface House {
  readonly storage: ManualStorage;
  readonly records: ConsensusLog;
  /** Codes, in order; `ok` for what became durable. */
  readonly answers: string[];
  readonly waiter: StoredWaiter;
  /** Lets so many milliseconds pass. */
  readonly pass: (ms: number) => void;
  /** Has all that was laid down stored, or refused. */
  readonly settle: (error?: CodedError) => void;
}

function house(storage: ManualStorage = new ManualStorage(false)): House {
  const replica = new Replica({
    storage,
    durability: 'always',
    log: LOG_SILENT,
    wake: () => {},
    commitMetadata: () => undefined,
  });
  replica.start();
  const answers: string[] = [];
  const settle = (error?: CodedError): void => {
    replica.commit();
    while (storage.pending.length > 0) storage.complete(error);
  };
  const waiter: StoredWaiter = { stored: (error) => void answers.push(error?.code ?? 'ok') };
  let now = 0;
  const records = new ConsensusLog(replica, () => now);
  records.load(storage, (areRead, damaged) => assert.deepEqual([areRead, damaged], [true, []]));
  const pass = (ms: number): void => {
    records.tick();
    now += ms;
    records.tick();
  };
  return { storage, records, answers, waiter, pass, settle };
}

/** A restart on what is on disk. */
function restarted({ storage }: House): ConsensusLog {
  return house(new ManualStorage(true, storage.entries)).records;
}

describe('redo records', () => {
  test('what several writes in a row did not store is not believed', () => {
    const one = house();
    one.records.promise(slot, ballotOf(1), one.waiter);
    assert.equal(
      one.records.accept([{ slot, record: recordOf(1), lastCommitted: undefined }], one.waiter),
      'accepted',
    );
    one.settle();
    for (const number of [2, 3])
      one.records.accept([{ slot, record: recordOf(number), lastCommitted: undefined }], one.waiter);
    one.records.promise(slot, ballotOf(2), one.waiter);
    one.settle(full);
    assert.deepEqual(one.answers, ['ok', 'ok', 'storage-full', 'storage-full', 'storage-full']);
    for (const records of [one.records, restarted(one)]) {
      assert.equal(records.record(slot)?.number, 1);
      assert.deepEqual(records.promised(slot), ballotOf(1));
    }
  });

  test('a promise holds for the slots around it, and a record for its own', () => {
    const one = house();
    const next = slot ^ 1;
    const far = slot ^ 16;
    assert.ok(one.records.promise(slot, ballotOf(3), one.waiter));
    const record = { ...recordOf(1), ballot: ballotOf(5) };
    assert.equal(
      one.records.accept(
        [{ slot, record: { ...record, ballot: ballotOf(2) }, lastCommitted: undefined }],
        one.waiter,
      ),
      'outbid',
    );
    assert.equal(one.records.accept([{ slot, record, lastCommitted: undefined }], one.waiter), 'accepted');
    one.settle();
    for (const records of [one.records, restarted(one)]) {
      assert.deepEqual(records.promised(slot), ballotOf(5));
      assert.deepEqual(records.promised(next), ballotOf(3));
      assert.equal(records.promised(far), undefined);
      assert.deepEqual(records.highestPromised(next), ballotOf(5));
      assert.deepEqual([...records.recordsOfGroup(next).keys()], [slot]);
      assert.equal(records.promise(next, ballotOf(4), one.waiter), false);
    }
  });

  test('what was stored is there after a restart', () => {
    const one = house();
    one.records.promise(slot, ballotOf(3), one.waiter);
    one.settle();
    assert.equal(one.records.promise(slot, ballotOf(2), one.waiter), false);
    assert.deepEqual(restarted(one).promised(slot), ballotOf(3));
  });
});

describe('a record whose rows lie among those of a majority', () => {
  function cleared(): House {
    const one = house();
    one.records.accept([{ slot, record: recordOf(1), lastCommitted: undefined }], one.waiter);
    one.settle();
    one.records.truncate(slot, recordOf(1));
    one.settle();
    assert.equal(one.records.hasPendingRows(slot), false);
    return one;
  }
  const oldestOf = ({ records }: House): number => records.oldestPendingTime(slot, slot + 1);

  test('keeps them until they are durable here too', () => {
    const one = house();
    one.records.accept([{ slot, record: recordOf(1), lastCommitted: undefined }], one.waiter);
    one.settle();
    one.records.truncate(slot, recordOf(1));
    one.settle(full);
    assert.deepEqual([one.records.hasPendingRows(slot), one.records.hasUnappliedWrite(rowKey)], [true, true]);
  });

  test('is not believed if it was not stored itself', () => {
    const one = house();
    one.storage.entries.set(rowKey, row);
    one.records.accept([{ slot, record: recordOf(1), lastCommitted: undefined }], one.waiter);
    one.records.truncate(slot, recordOf(1));
    one.settle(full);
    assert.equal(one.records.record(slot), undefined);
  });

  test('still outbids', () => {
    const { records, waiter } = cleared();
    const lower = { ...recordOf(2), ballot: { ...ballotOf(1), draw: 4 } };
    assert.equal(records.accept([{ slot, record: lower, lastCommitted: undefined }], waiter), 'outbid');
  });

  test('holds back the tombstone fence until its note is without them, which is tried again and again', () => {
    const one = cleared();
    for (const [ms, error] of [
      [100, undefined],
      [1000, full],
    ] as const) {
      one.pass(ms);
      one.settle(error);
      assert.deepEqual([oldestOf(one), restarted(one).hasPendingRows(slot)], [rowTime(row), true]);
    }
    one.pass(1000);
    one.settle();
    const after = restarted(one);
    assert.deepEqual(
      [oldestOf(one), after.hasPendingRows(slot), after.record(slot)?.number],
      [Infinity, false, 1],
    );
  });

  for (const error of [undefined, full]) {
    test(`is ${error ? 'noted without them if the next one is lost' : 'not noted over the next one'}`, () => {
      const one = cleared();
      one.records.accept([{ slot, record: recordOf(2), lastCommitted: undefined }], one.waiter);
      one.pass(1000);
      one.settle(error);
      one.pass(1000);
      one.settle();
      const after = restarted(one);
      assert.deepEqual(
        [after.record(slot)?.number, after.hasPendingRows(slot)],
        error ? [1, false] : [2, true],
      );
    });
  }

  test('is gone with its slot', () => {
    const one = cleared();
    one.records.retainOwned(() => false);
    one.pass(1000);
    one.settle();
    assert.deepEqual([oldestOf(one), restarted(one).record(slot)], [Infinity, undefined]);
  });
});

test('superseded keys reach their limit at 100,000, and only their latest record resolves them', () => {
  const { records, waiter, settle } = house();
  const keys = Array.from({ length: 99_999 }, (_, at) => rowKeyOf(`{plum}${at}`));
  const accept = (number: number, rowKeys: readonly string[]): void => {
    const rows = rowKeys.map((key) => ({ rowKey: key, row, base: undefined }));
    assert.equal(
      records.accept([{ slot, record: { ...recordOf(number), rows }, lastCommitted: undefined }], waiter),
      'accepted',
    );
    settle();
  };
  accept(1, keys);
  accept(2, [rowKey]);
  assert.equal(records.hasTooManySuperseded, false);
  accept(3, []);
  assert.equal(records.hasTooManySuperseded, true);

  const earlier = records.superseded.get(rowKey)!;
  accept(4, [rowKey]);
  accept(5, []);
  records.resolveSuperseded(rowKey, earlier);
  assert.equal(records.hasUnappliedWrite(rowKey), true);
  records.resolveSuperseded(rowKey, records.superseded.get(rowKey)!);
  assert.deepEqual([records.hasUnappliedWrite(rowKey), records.hasTooManySuperseded], [false, false]);
});

describe('a bundle', () => {
  const keys = ['plum', 'pear', 'quince'].map((key) => rowKeyOf(key));
  const slots = keys.map((key) => rowKeySlot(key));
  const proposed = (number: number, ...chosen: number[]) =>
    chosen.map((at) => {
      const body = { kind: KIND_STRING, value: new Uint8Array(1), expireAt: 0 };
      const event = { time: 1_700_000_000_000 + number, logical: 0, actor: 7, counter: number };
      const rows = [{ rowKey: keys[at]!, row: encodeRow(keys[at]!, body, event), base: undefined }];
      return {
        slot: slots[at]!,
        record: { ...recordOf(number), rows, receipts: 'r' },
        lastCommitted: undefined,
      };
    });
  const accepted = (): House => {
    const one = house();
    // The first write is a checkpoint.
    one.records.accept(
      [{ slot: 0, record: { ...recordOf(1), rows: [] }, lastCommitted: undefined }],
      one.waiter,
    );
    one.settle();
    const bundle = proposed(1, 0, 1, 2);
    one.records.accept(bundle, one.waiter, encodeRecords(bundle));
    one.settle();
    one.answers.length = 0;
    return one;
  };
  const unapplied = (records: ConsensusLog): boolean[] => keys.map((key) => records.hasUnappliedWrite(key));

  test('is rejected as a whole', () => {
    const { records, waiter } = house();
    records.promise(slots[2]!, ballotOf(2), waiter);
    assert.equal(records.accept(proposed(1, 0, 1, 2), waiter), 'outbid');
    assert.deepEqual(unapplied(records), [false, false, false]);
  });

  test('is applied and truncated by the id of any record, and keeps its receipts through a restart', () => {
    const one = accepted();
    assert.ok(one.records.apply(slots[1]!, recordOf(1), one.waiter, 3));
    one.settle();
    assert.deepEqual(
      [one.answers, keys.map((key) => one.storage.entries.has(key))],
      [['ok'], [true, true, true]],
    );
    one.records.truncate(slots[2]!, recordOf(1));
    one.records.accept(proposed(2, 0), one.waiter);
    one.settle();
    for (const records of [one.records, restarted(one)]) {
      assert.deepEqual(unapplied(records), [true, false, false]);
      assert.deepEqual(
        [records.record(slots[1]!)?.rows.length, records.record(slots[1]!)?.receipts],
        [0, 'r'],
      );
    }
  });

  test('is not reported as applied if a restart has split it', () => {
    const { waiter, answers, ...one } = accepted();
    const records = restarted({ ...one, waiter, answers });
    assert.equal(records.accept(proposed(1, 0, 1, 2), waiter), 'accepted');
    assert.deepEqual(answers, ['ok']);
    assert.equal(records.apply(slots[0]!, recordOf(1), waiter, 3), false);
  });

  test('is not reported as applied if a record was replaced, which counts again if that write fails', () => {
    const one = accepted();
    one.records.accept(proposed(2, 0), one.waiter);
    assert.equal(one.records.apply(slots[1]!, recordOf(1), one.waiter, 3), false);
    assert.equal(one.records.hasAppliedSince(slots[0]!, recordOf(1)), false);
    one.settle(full);
    assert.ok(one.records.apply(slots[1]!, recordOf(1), undefined));
    one.settle();
    assert.deepEqual(
      [one.records.record(slots[0]!)?.number, unapplied(one.records)],
      [1, [true, false, false]],
    );
  });
});
