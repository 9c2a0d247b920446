/**
 * Deletes rows from storage without leaving a tombstone (docs/internals/background-deletion.md).
 *
 * The callers have read their rows some time ago, and a write may have arrived since. Each row is therefore read again,
 * and is skipped if its timestamp differs or a write batch holds a newer version.
 */

import type { Storage } from '../ports/storage.ts';
import { type RowKey, rowKeySlot } from '../rows/key.ts';
import type { Row, Timestamp } from '../rows/row.ts';
import {
  compareRowTimestamp,
  compareRowTimestamps,
  isExpired,
  isRowIntact,
  ROW_HEADER_BYTES,
  tombstoneOf,
} from '../rows/row.ts';
import type { Horizons } from './horizons.ts';
import { peekStored } from './stored-bytes.ts';
import { putRow, type StoredWaiter } from './write-batch.ts';
import type { WritePipeline } from './write-pipeline.ts';

export class RowCleaner {
  readonly #storage: Storage;
  readonly #pipeline: WritePipeline;
  readonly #horizons: Horizons;

  constructor(storage: Storage, pipeline: WritePipeline, horizons: Horizons) {
    this.#storage = storage;
    this.#pipeline = pipeline;
    this.#horizons = horizons;
  }

  /**
   * Reclaims space from scanned rows that have not changed since. Deletes rows that are flushed or past the
   * horizon, and replaces those that expired before `expiredBefore` (wall-clock time) with tombstones.
   * @returns the number of rows deleted or replaced
   */
  cleanUp(entries: readonly { key: RowKey; value: Row }[], expiredBefore: number): number {
    let cleaned = 0;
    for (const { key, value } of entries) {
      const dead =
        this.#pipeline.flushes.coversDurably(key, value) || this.#horizons.isPast(rowKeySlot(key), value);
      if ((!dead && !isExpired(value, expiredBefore)) || this.#pipeline.writeBatchOf(key) !== undefined)
        continue;
      const current = peekStored(this.#storage, key);
      if (current === undefined || !isRowIntact(key, current) || compareRowTimestamps(current, value) !== 0)
        continue;
      if (!dead) putRow(this.#pipeline.open, key, tombstoneOf(key, value));
      else if (
        this.#pipeline.flushes.covers(key, value) ||
        this.#horizons.mayCollect(rowKeySlot(key), value)
      ) {
        this.#pipeline.addBlindWrite(key, undefined);
      } else continue;
      cleaned++;
    }
    if (cleaned > 0) this.#pipeline.schedule();
    return cleaned;
  }

  /**
   * Deletes rows with the next write batch, skipping any that changed since they were read. Used when anti-entropy
   * finds that other replicas deleted them and collected the tombstones.
   * @returns the number of rows deleted
   */
  dropRows(
    entries: readonly { key: RowKey; timestamp: Timestamp }[],
    waiter: StoredWaiter | undefined,
  ): number {
    let dropped = 0;
    for (const { key, timestamp } of entries) {
      if (this.#pipeline.writeBatchOf(key) !== undefined) continue;
      const current = peekStored(this.#storage, key);
      if (
        current === undefined ||
        current.length < ROW_HEADER_BYTES ||
        compareRowTimestamp(current, timestamp) !== 0
      )
        continue;
      this.#pipeline.addBlindWrite(key, undefined);
      this.#pipeline.changes.record(rowKeySlot(key));
      this.#horizons.dropped(rowKeySlot(key));
      dropped++;
    }
    if (dropped > 0) {
      this.#pipeline.waitFor(this.#pipeline.open, waiter);
      this.#pipeline.schedule();
    } else waiter?.stored(undefined);
    return dropped;
  }
}
