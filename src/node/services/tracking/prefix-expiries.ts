/**
 * Reports the local keys that expire, while a client anywhere tracks prefixes. Such a client may cache what it has read at
 * another node, or on a connection without tracking, so its own node cannot know the expiry times.
 */

import type { Storage } from '../../../ports/storage.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { isHeadKey, isRowKey, type RowKey } from '../../../rows/key.ts';
import { isTombstone, type Row, rowExpireAt } from '../../../rows/row.ts';
import type { TombstonesContext } from '../../repair/tombstones/dependencies.ts';
import { ExpirySchedule } from '../../repair/tombstones/expiry-schedule.ts';
import type { TrackingHandler } from './tracking-handler.ts';

/** The most keys that one tick reports. */
const keysPerTick = 1024;

function timeOf(rowKey: RowKey, header: Row | undefined): number {
  const expireAt = header === undefined || isTombstone(header) ? 0 : rowExpireAt(header);
  return expireAt !== 0 && isHeadKey(rowKey) && !isInternalKey(rowKey, 2) ? expireAt : 0;
}

type ExpiriesContext = Pick<TombstonesContext, 'limits' | 'now' | 'wall' | 'replica' | 'throttle'>;

export class PrefixExpiries {
  readonly #context: ExpiriesContext;
  readonly #storage: Storage;
  readonly #tracking: TrackingHandler;
  #schedule: ExpirySchedule | undefined = undefined;

  constructor(context: ExpiriesContext, storage: Storage, tracking: TrackingHandler) {
    this.#context = context;
    this.#storage = storage;
    this.#tracking = tracking;
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey, row: Row | undefined): void {
    if (this.#schedule === undefined) return;
    const time = timeOf(rowKey, row);
    if (time > this.#context.wall()) this.#schedule.add(rowKey, time);
  }

  tick(now: number): void {
    if (!this.#tracking.arePrefixesTracked) {
      this.#schedule = undefined;
      return;
    }
    const wall = this.#context.wall();
    this.#schedule ??= this.#newSchedule(wall);
    for (let left = keysPerTick; left > 0; left--) {
      const rowKey = this.#schedule.take(wall);
      if (rowKey === undefined) break;
      const header = this.#context.replica.currentHeader(rowKey);
      // The sweep may have replaced the expired value by a tombstone, which is a change of its own.
      const time = timeOf(rowKey, header);
      if (time > wall) this.#schedule.add(rowKey, time);
      else if (time !== 0) this.#tracking.rowChanged(rowKey, false);
    }
    this.#schedule.tick(now);
  }

  #newSchedule(wall: number): ExpirySchedule {
    const schedule = new ExpirySchedule({
      context: this.#context,
      storage: this.#storage,
      timeOf: ({ key, value }) => (isRowKey(key) ? timeOf(key, value) : 0),
    });
    schedule.scanSince(wall - this.#context.limits.clockOffsetMaxMs);
    return schedule;
  }
}
