/** Walks of one node over its own rows, by hand. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import { NODE_LIMITS_DEFAULT } from '../../../src/node/api/options.ts';
import { LocalScans } from '../../../src/node/requests/keyspace/local-scans.ts';
import { Throttle } from '../../../src/node/scheduling/throttle.ts';
import { Sweep } from '../../../src/node/tombstones/sweep.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { Replica } from '../../../src/replica/replica.ts';
import { SLOT_COUNT } from '../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { encodeRow, encodeTimestamp, KIND_STRING } from '../../../src/rows/row.ts';
import { ManualStorage } from '../../support/manual-storage.ts';

function startedOn(storage: ManualStorage): Replica {
  const replica = new Replica({
    storage,
    durability: 'always',
    log: LOG_SILENT,
    wake: () => {},
    commitMetadata: () => undefined,
    partitionCount: 64,
  });
  replica.start({ time: 0, logical: 0 });
  return replica;
}

test('a flush that met a full disk is stored when there is space, though nobody asks for a row', () => {
  const storage = new ManualStorage(true);
  const replica = startedOn(storage);
  const sweep = new Sweep({
    context: { replica, throttle: new Throttle(NODE_LIMITS_DEFAULT), now: () => 0, wall: () => 0 },
    storage,
    isClockConfirmed: () => true,
    isUnderPressure: () => false,
    rowDamaged: () => {},
    onSwept: () => {},
  });
  const codes: (string | undefined)[] = [];
  storage.writeError = new CodedError('storage-full', 'fail', 'no space');
  const stamp = encodeTimestamp({ time: 1_700_000_000_000, logical: 0, actor: 7, counter: 1 });
  replica.flushUpTo(stamp, { stored: (error) => codes.push(error?.code) });
  replica.commit();
  assert.deepEqual(codes, ['storage-full']);
  for (let now = 5; now < 3000; now += 5) {
    sweep.tick(now);
    replica.commit();
  }
  assert.equal(replica.isFlushDurable, false, 'the disk is full still');
  assert.equal(replica.hasUnpersistedChange(rowKeyOf('key')), true, 'a row may be dead, or not');
  storage.writeError = undefined;
  for (let now = 3000; now < 4100; now += 5) {
    sweep.tick(now);
    replica.commit();
  }
  assert.equal(replica.isFlushDurable, true);
  assert.equal(replica.hasUnpersistedChange(rowKeyOf('key')), false);
  const again = startedOn(storage);
  assert.deepEqual(again.flushes.least, stamp, 'a restart finds it');
});

test('a slot with more keys than are kept is gone through whole', () => {
  const storage = new ManualStorage(true);
  const size = 45_000;
  const stamp = { time: 1_700_000_000_000, logical: 0, actor: 7, counter: 1 };
  const body = { kind: KIND_STRING, value: new Uint8Array(1), expireAt: 0 };
  for (let i = 0; i < size; i++) {
    const rowKey = rowKeyOf(`{tag}${i}`);
    storage.entries.set(rowKey, encodeRow(rowKey, body, stamp));
  }
  const turns: (() => void)[] = [];
  const scans = new LocalScans(
    storage,
    startedOn(storage),
    () => stamp.time,
    () => turns.push(() => scans.advanceScans()),
  );
  const met: string[] = [];
  let cursor = 0;
  while (cursor < SLOT_COUNT * 2 ** 32) {
    scans.scan(
      cursor,
      SLOT_COUNT,
      4000,
      () => true,
      (error, next, rows) => {
        assert.equal(error, undefined);
        assert.ok(next > cursor);
        cursor = next;
        for (const { key } of rows) met.push(key);
      },
    );
    while (turns.length > 0) turns.shift()!();
  }
  assert.equal(met.length, size);
  assert.equal(new Set(met).size, size);
});
