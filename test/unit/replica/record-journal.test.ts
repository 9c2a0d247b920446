/** The storage of consensus records: journal, checkpoints, slot entries, snapshots and the memory limit. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { MemoryStorage } from '../../../src/adapters/storage/memory-storage.ts';
import type { ByteString } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { Prng } from '../../../src/base/prng.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import type { Storage, StorageWrite } from '../../../src/ports/storage.ts';
import { ConsensusLog } from '../../../src/replica/consensus-log.ts';
import { type ConsensusRecord, oldestRowTime, withoutRows } from '../../../src/replica/consensus-record.ts';
import {
  decodeEntry,
  decodeSlotEntry,
  isRecordEntry,
  JOURNAL_MARKER,
  JOURNAL_PREFIX,
  numberOfKey,
  PIECE_PREFIX,
  SLOT_ENTRY_PREFIX,
  storedRecords,
} from '../../../src/replica/record-entries.ts';
import type { RecordSnapshot } from '../../../src/replica/record-snapshot.ts';
import { Replica } from '../../../src/replica/replica.ts';
import { rowKeyOf, rowKeySlot } from '../../../src/rows/key.ts';
import { encodeRow, KIND_STRING, rowTimestamp } from '../../../src/rows/row.ts';
import { ManualStorage } from '../../support/manual-storage.ts';

const full = new CodedError('storage-full', 'fail', 'refused');
const ballot = { round: 1, node: 'n1', draw: 5 };
const slotOf = (key: string): number => rowKeySlot(rowKeyOf(key));

function recordOf(key: string, number: number, valueBytes = 9, receipts = ''): ConsensusRecord {
  const rowKey = rowKeyOf(key);
  const row = encodeRow(
    rowKey,
    { kind: KIND_STRING, value: new Uint8Array(valueBytes), expireAt: 0 },
    { time: 1_700_000_000_000 + number, logical: 0, actor: 7, counter: number },
  );
  const base = number % 3 === 0 ? new Uint8Array(rowTimestamp(row)) : undefined;
  return {
    ballot,
    number,
    flushes: [],
    rows: [{ rowKey, row: new Uint8Array(row), base }],
    receipts,
    loan: 0,
  };
}

class Acceptor<S extends Storage> {
  readonly storage: S;
  readonly replica: Replica;
  readonly log: ConsensusLog;
  damaged: readonly ByteString[] = [];
  now = 0;

  constructor(storage: S) {
    this.storage = storage;
    const options = { log: LOG_SILENT, wake: () => {}, commitMetadata: () => undefined };
    this.replica = new Replica({ storage, durability: 'always', ...options });
    this.replica.start();
    this.log = new ConsensusLog(this.replica, () => this.now);
    this.log.load(storage, (_, damaged) => {
      this.damaged = damaged;
    });
  }

  accept(key: string, record: ConsensusRecord, stored: (error?: CodedError) => void = () => {}): void {
    assert.equal(
      this.log.accept([{ slot: slotOf(key), record, lastCommitted: undefined }], { stored }),
      'accepted',
    );
  }

  /** Adds two pieces, and returns the record with their rows. */
  sentInPieces(key: string, rest: ConsensusRecord): ConsensusRecord {
    const transfer = { slot: slotOf(key), ballot, number: rest.number };
    for (const offset of [0, 1]) {
      const { rows } = recordOf(`{${key}}${offset}`, rest.number, 20_000);
      this.log.pieces.add({ transfer, offset, rows }, this.now, { stored() {} });
    }
    return this.log.pieces.joined(rest, transfer, 2)!;
  }

  /** Stores and truncates a record. Requires storage that completes its writes at once. */
  write(key: string, record: ConsensusRecord): string {
    let outcome = 'unanswered';
    this.accept(key, record, (error) => {
      outcome = error?.code ?? 'ok';
    });
    this.replica.commit();
    this.log.truncate(slotOf(key), record);
    this.replica.commit();
    return outcome;
  }

  pass(ms: number): void {
    this.log.tick();
    this.now += ms;
    this.log.tick();
    this.replica.commit();
  }
}

class CountingStorage extends ManualStorage {
  readonly writes: StorageWrite[] = [];

  override write(...[batch, durability, done]: Parameters<Storage['write']>): void {
    this.writes.push(...batch);
    super.write(batch, durability, done);
  }
}

/** Returns an acceptor that has stored its first record, and so its marker. */
function started(): Acceptor<CountingStorage> {
  const acceptor = new Acceptor(new CountingStorage(true));
  acceptor.write('first', recordOf('first', 1));
  acceptor.pass(1000);
  acceptor.storage.writes.length = 0;
  return acceptor;
}

function restarted({ storage }: Acceptor<ManualStorage>): Acceptor<ManualStorage> {
  return new Acceptor(new ManualStorage(true, storage.entries));
}

function recordsIn(snapshot: RecordSnapshot): ReadonlyMap<number, ConsensusRecord> {
  const records: Map<number, ConsensusRecord> = new Map();
  for (let from = `${SLOT_ENTRY_PREFIX}\0\0`; ; ) {
    const entries = snapshot.range({ from, to: `${SLOT_ENTRY_PREFIX}\x40\0`, limit: 2 });
    for (const { key, value } of entries)
      records.set(numberOfKey(SLOT_ENTRY_PREFIX, key), decodeSlotEntry(value)!);
    if (entries.length === 0) return records;
    from = `${entries.at(-1)!.key}\0`;
  }
}

describe('the journal of consensus records', () => {
  test('stores an iteration in one entry, with the truncations since the last', () => {
    const acceptor = started();
    acceptor.write('done', recordOf('done', 1));
    acceptor.storage.writes.length = 0;
    for (let at = 0; at < 50; at++) acceptor.accept(`k${at}`, recordOf(`k${at}`, 1));
    acceptor.replica.commit();
    assert.equal(acceptor.storage.writes.length, 1);
    const { log } = restarted(acceptor);
    assert.deepEqual([log.unstoredKeys().length, log.hasPendingRows(slotOf('done'))], [50, false]);
  });

  test('is deleted within three seconds, and an idle node writes nothing once its receipts have expired', () => {
    const acceptor = started();
    for (let at = 0; at < 1000; at++) acceptor.write(`k${at}`, recordOf(`k${at}`, 1, 9, 'receipt'));
    acceptor.pass(3000);
    assert.ok(![...acceptor.storage.entries.keys()].some((key) => key.startsWith(JOURNAL_PREFIX)));
    assert.equal(restarted(acceptor).log.record(slotOf('k7'))?.receipts, 'receipt');
    const idle = (): number => {
      acceptor.storage.writes.length = 0;
      acceptor.now += 40_000;
      acceptor.log.pruneReceipts((receipts) => receipts);
      acceptor.pass(3000);
      return acceptor.storage.writes.length;
    };
    assert.ok(idle() <= 256);
    assert.equal(restarted(acceptor).log.record(slotOf('k7'))?.receipts, '');
    assert.equal(idle(), 0);
  });

  test('writes a large record once, however many checkpoints it outlasts', () => {
    const acceptor = started();
    const neighbour = slotOf('large') ^ 1;
    acceptor.accept('large', recordOf('large', 1, 100_000));
    for (let number = 1; number <= 5; number++) {
      acceptor.log.accept(
        [
          {
            slot: neighbour,
            record: withoutRows({ ballot, number, receipts: '', loan: 0 }),
            lastCommitted: undefined,
          },
        ],
        {
          stored() {},
        },
      );
      acceptor.replica.commit();
      acceptor.pass(1000);
    }
    assert.equal(acceptor.storage.writes.filter(({ value }) => (value?.length ?? 0) > 1000).length, 1);
    assert.ok(restarted(acceptor).log.hasPendingRows(slotOf('large')));
  });

  test('writes the rows of pieces once, and stores their record whole at a clean stop', () => {
    const acceptor = started();
    const record = acceptor.sentInPieces('k', recordOf('k', 1));
    acceptor.accept('k', record);
    acceptor.replica.commit();
    acceptor.pass(1000);
    assert.equal(acceptor.storage.writes.filter(({ value }) => (value?.length ?? 0) > 1000).length, 2);
    assert.deepEqual(restarted(acceptor).log.record(slotOf('k')), record);
    acceptor.log.stop();
    acceptor.replica.commit();
    assert.ok([...acceptor.storage.entries.keys()].every((key) => !key.startsWith(PIECE_PREFIX)));
    assert.deepEqual(restarted(acceptor).log.record(slotOf('k')), record);
  });

  test('reports a damaged piece only if a record names it', () => {
    for (const isAccepted of [false, true]) {
      const acceptor = started();
      const record = acceptor.sentInPieces('k', recordOf('k', 1));
      if (isAccepted) acceptor.accept('k', record);
      acceptor.replica.commit();
      const { key } = acceptor.storage.writes.find(({ key }) => key.startsWith(PIECE_PREFIX))!;
      acceptor.storage.entries.get(key)![30]! ^= 1;
      const { damaged, log } = restarted(acceptor);
      assert.deepEqual([damaged.length, log.record(slotOf('k'))], [isAccepted ? 1 : 0, undefined]);
    }
  });

  test('reports a damaged entry, and neither deletes nor overwrites it', () => {
    const acceptor = started();
    acceptor.write('k', recordOf('k', 1));
    const { key } = acceptor.storage.writes[0]!;
    acceptor.storage.entries.get(key)![3]! ^= 1;
    const next = restarted(acceptor);
    next.write('k', recordOf('k', 2));
    next.pass(1000);
    assert.deepEqual([next.damaged, restarted(next).damaged], [[key], [key]]);
  });

  test('is obsolete once release 0.2.0 has deleted its marker', () => {
    const acceptor = started();
    acceptor.write('k', recordOf('k', 1));
    assert.equal(decodeSlotEntry(acceptor.storage.entries.get(JOURNAL_MARKER.key)!), undefined);
    acceptor.storage.entries.delete(JOURNAL_MARKER.key);
    const next = restarted(acceptor);
    next.write('other', recordOf('other', 1));
    for (const { log } of [next, restarted(next)])
      assert.deepEqual([log.record(slotOf('k')), log.record(slotOf('first'))], [undefined, undefined]);
  });

  test('leaves only slot entries after a clean stop', () => {
    const acceptor = started();
    acceptor.write('k', recordOf('k', 1, 9, 'receipt'));
    acceptor.log.stop();
    acceptor.replica.commit();
    acceptor.accept('late', recordOf('late', 3));
    acceptor.replica.commit();
    const metadata = [...acceptor.storage.entries].filter(([key]) => key.startsWith('\xff'));
    assert.ok(metadata.every(([key, value]) => key.startsWith(SLOT_ENTRY_PREFIX) && decodeSlotEntry(value)));
    const { log } = restarted(acceptor);
    assert.deepEqual([metadata.length, log.record(slotOf('k'))?.receipts], [3, 'receipt']);
    assert.deepEqual(log.record(slotOf('late')), recordOf('late', 3));
  });

  test('is written again after storage has lost entries', () => {
    const acceptor = started();
    acceptor.accept('large', recordOf('large', 1, 100_000));
    acceptor.pass(1000);
    acceptor.storage.entries.clear();
    acceptor.log.storageReopened();
    acceptor.pass(1000);
    const { log } = restarted(acceptor);
    assert.deepEqual([log.record(slotOf('first'))?.number, log.hasPendingRows(slotOf('large'))], [1, true]);
  });

  test('agrees with the acknowledgements under random failures, restarts and snapshots', () => {
    const candidates = Array.from({ length: 500 }, (_, at) => `k${at}`);
    // Several slots share a page.
    const keys = candidates.sort((a, b) => slotOf(a) - slotOf(b)).slice(0, 4);
    assert.equal(new Set(keys.map(slotOf)).size, keys.length);
    const random = new Prng(1);
    const below = (end: number): number => random.u32() % end;
    const acknowledged: Map<string, ConsensusRecord> = new Map();
    const truncated: Set<ConsensusRecord> = new Set();
    let acceptor = new Acceptor(new ManualStorage(false));
    let snapshot: RecordSnapshot | undefined;

    const check = (found: ReadonlyMap<number, ConsensusRecord>, hasReceipts: boolean): void => {
      for (const key of keys) {
        const [record, expected] = [found.get(slotOf(key)), acknowledged.get(key)];
        const isTruncated = expected !== undefined && truncated.has(expected) && record?.rows.length === 0;
        const content = isTruncated ? withoutRows(expected) : expected;
        assert.deepEqual(
          record,
          hasReceipts || content === undefined ? content : { ...content, receipts: '' },
        );
      }
    };

    for (let number = 1; number <= 2000; number++) {
      const { log, replica, storage } = acceptor;
      const key = keys[below(keys.length)]!;
      const step = below(100);
      if (step < 25) {
        const whole = recordOf(
          key,
          number,
          random.pick([9, 9, 2000, 9000]),
          'r'.repeat(random.pick([0, 30, 1100, 8200])),
        );
        const record = below(3) === 0 ? acceptor.sentInPieces(key, whole) : whole;
        acceptor.accept(key, record, (error) => error ?? void acknowledged.set(key, record));
      } else if (step < 45 && acknowledged.has(key)) {
        truncated.add(acknowledged.get(key)!);
        log.truncate(slotOf(key), acknowledged.get(key)!);
      } else if (step < 65) replica.commit();
      else if (step < 85 && storage.pending.length > 0) {
        storage.complete(below(4) === 0 ? full : undefined);
        if (snapshot !== undefined) check(recordsIn(snapshot), false);
        snapshot = undefined;
        check(storedRecords(storage.entries), true);
        for (const [name, value] of storage.entries)
          for (const [slot, record] of isRecordEntry(name)
            ? decodeEntry(name, value, (piece) => storage.entries.get(piece))!
            : [])
            assert.ok(log.oldestPendingTime(slot, slot + 1) <= oldestRowTime(record));
      } else if (step < 95) acceptor.pass(150);
      else if (step < 97 && storage.pending.length > 0) snapshot = log.snapshot();
      else if (step === 98) log.stop();
      else if (step === 99) {
        acceptor = new Acceptor(new ManualStorage(false, storage.entries));
        snapshot = undefined;
        const loaded = keys.map(slotOf).map((slot) => [slot, acceptor.log.record(slot)!] as const);
        check(new Map(loaded), true);
      }
    }
  });
});

describe('consensus records on the memory engine', () => {
  test('take no memory', () => {
    const storage = new MemoryStorage({ random: new Prng(1) });
    const acceptor = new Acceptor(storage);
    for (let number = 1; number <= 100; number++)
      assert.equal(acceptor.write('k', recordOf('k', number, 9000)), 'ok');
    assert.ok(storage.figures().bytesMemory < 10_000);
    assert.equal(recordsIn(acceptor.log.snapshot()).get(slotOf('k'))?.number, 100);
  });
});
