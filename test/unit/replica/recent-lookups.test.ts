/** An update's lookup is cached for its merge, and the cache never changes the result. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { Replica } from '../../../src/replica/replica.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { encodeTimestamp, KIND_STRING, type Row, rowTimestamp } from '../../../src/rows/row.ts';
import { rowOfVersions } from '../../../src/rows/siblings.ts';
import { ManualStorage } from '../../support/manual-storage.ts';

const key = rowKeyOf('plum');

/** The row after `count` writes of one actor. Rows of different actors are concurrent. */
function rowOf(actor: number, count: number): Row {
  const event = { time: 10 * count + actor, logical: 0, actor, counter: count };
  const value = { kind: KIND_STRING, value: bytesOf(`${actor}.${count}`), expireAt: 0 };
  return rowOfVersions(key, { vector: [event], register: undefined, siblings: [{ event, value }] })!;
}

const baseOf = (actor: number, count: number) =>
  count === 1 ? undefined : rowTimestamp(rowOf(actor, count - 1));

function start(isAutomatic: boolean): { storage: ManualStorage; replica: Replica } {
  const storage = new ManualStorage(isAutomatic);
  Object.assign(storage, { head: (name: string) => storage.get(name) });
  const replica = new Replica({
    storage,
    durability: 'always',
    log: LOG_SILENT,
    wake: () => {},
    commitMetadata: () => undefined,
  });
  replica.start({ time: 0, logical: 0 });
  return { storage, replica };
}

it('an update looks its row up once, unless it takes many ticks', (context) => {
  const { storage, replica } = start(true);
  const get = context.mock.method(storage, 'get');
  const lookupsOf = (count: number, read: () => void): number => {
    get.mock.resetCalls();
    read();
    replica.merge(key, rowOf(1, count), undefined, 'sync', baseOf(1, count));
    replica.commit();
    assert.deepEqual([...storage.entries.get(key)!], [...rowOf(1, count)]);
    return get.mock.callCount();
  };
  const read = (): void => void replica.currentForUpdate(key);
  const readAndWait = (): void => {
    read();
    for (let ticks = 0; ticks < 8; ticks++) replica.tick(false);
  };
  const counts = [lookupsOf(1, read), lookupsOf(2, read), lookupsOf(3, readAndWait)];
  assert.deepEqual(counts, [1, 1, 2]);
});

it('a replica stores the same rows with and without cached lookups', async () => {
  const step = fc.record({
    kind: fc.constantFrom('read', 'merge', 'merge', 'store', 'submit', 'complete', 'fail', 'drop', 'flush'),
    actor: fc.integer({ min: 1, max: 2 }),
    count: fc.integer({ min: 1, max: 3 }),
  });
  const full = new CodedError('storage-full', 'fail', 'no space');
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30, size: 'max' }), (steps) => {
      const [plain, other] = [start(false), start(false)];
      for (const { kind, actor, count } of steps) {
        const row = rowOf(actor, count);
        const timestamp = rowTimestamp(row);
        if (kind === 'read')
          assert.deepEqual(other.replica.currentForUpdate(key), plain.replica.current(key));
        for (const { replica, storage } of [plain, other]) {
          if (kind === 'merge' || kind === 'store')
            replica.merge(key, row, undefined, 'sync', baseOf(actor, count));
          if (kind === 'drop') replica.cleaner.dropRows([{ key, timestamp }], undefined);
          if (kind === 'flush')
            replica.flushes.raise(encodeTimestamp({ time: 10 * count, logical: 0, actor, counter: 0 }));
          if (kind === 'submit' || kind === 'store') replica.commit();
          const isEnded = kind === 'complete' || kind === 'fail' || kind === 'store';
          if (isEnded && storage.pending.length > 0) storage.complete(kind === 'fail' ? full : undefined);
        }
        assert.deepEqual(other.replica.current(key), plain.replica.current(key));
      }
    }),
    { numRuns: 2000 },
  );
});
