/**
 * The results of lookups that precede a change of the row. A collection's row is merged, whatever its slot's mark
 * (`slot-marks.ts`). It would thus be looked up twice: when an update reads it, and at the commit.
 *
 * Only the timestamps of durable rows are kept, and only for a few ticks, since each retains its row's buffer.
 */

import type { StorageWrite } from '../ports/storage.ts';
import type { RowKey } from '../rows/key.ts';
import type { Timestamp } from '../rows/row.ts';

/** The interval, in ticks, at which all results are dropped. A commit rarely takes a quarter of that time. */
const keptTicks = 8;

export class RecentLookups {
  #timestamps: Map<RowKey, Timestamp | null> = new Map();
  #ticks = 0;

  /** @param timestamp null if there is no row */
  add(rowKey: RowKey, timestamp: Timestamp | null): void {
    this.#timestamps.set(rowKey, timestamp);
  }

  /** Returns the timestamp of the stored row, null if there is none, or undefined if that is not known. */
  get(rowKey: RowKey): Timestamp | null | undefined {
    return this.#timestamps.get(rowKey);
  }

  /** Call it when storage has applied some writes, or may have. */
  invalidate(writes: readonly StorageWrite[]): void {
    if (this.#timestamps.size > 0) for (const { key } of writes) this.#timestamps.delete(key);
  }

  clear(): void {
    if (this.#timestamps.size > 0) this.#timestamps = new Map();
  }

  tick(): void {
    if (++this.#ticks % keptTicks === 0) this.clear();
  }
}
