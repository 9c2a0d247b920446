/** The schedule of expiring rows keeps within its memory, and still yields every row on time. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import { ExpirySchedule } from '../../../../src/node/repair/tombstones/expiry-schedule.ts';
import { Throttle } from '../../../../src/node/runtime/throttle.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { ManualStorage } from '../../../support/manual-storage.ts';

for (const [name, timeAt, lateMaxMs] of [
  ['one after the other', (at: number) => 20_000 + 20 * at, 10],
  ['at once', () => 20_000, 3000],
] as const) {
  it(`yields five times as many rows as it can hold, if they expire ${name}`, () => {
    const storage = new ManualStorage(true);
    const throttle = new Throttle(NODE_LIMITS_DEFAULT);
    const times = new Map(Array.from({ length: 2000 }, (_, at) => [rowKeyOf(`k${at}`), timeAt(at)]));
    let now = 0;
    const schedule = new ExpirySchedule({
      context: { now: () => now, wall: () => now, throttle },
      storage,
      timeOf: ({ key }) => times.get(key) ?? 0,
      bytesMax: 400 * 170,
    });
    for (const [rowKey, time] of times) {
      storage.entries.set(rowKey, new Uint8Array(32));
      schedule.add(rowKey, time);
    }
    for (; now < 70_000; now += 10) {
      throttle.tick(now, 0, 0);
      let taken = 0;
      for (let rowKey = schedule.take(now); rowKey !== undefined; rowKey = schedule.take(now)) {
        const lateMs = now - times.get(rowKey)!;
        assert.ok(lateMs >= 0 && lateMs <= lateMaxMs, `${lateMs} ms late`);
        assert.ok(++taken <= 410, 'it holds no more than its limit');
        times.delete(rowKey);
      }
      schedule.tick(now);
    }
    assert.equal(times.size, 0);
  });
}
