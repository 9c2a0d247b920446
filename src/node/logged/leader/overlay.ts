/**
 * The rows that a leader has logged, held in memory until a majority of their replicas has stored them. Uncommitted rows must
 * not enter the key space, so later jobs see them here. Merged with the row of a complete replica, or with the rows of any
 * majority, the overlay gives a key's latest version (invariant 6).
 */

import { assert } from '../../../base/assert.ts';
import { youngCopy } from '../../../base/young-map.ts';
import { isHeadKey, type RowKey, rowKeyElement } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import type { Row } from '../../../rows/row.ts';
import type { PendingRows } from '../../execution/collections/collections.ts';
import type { LoggedRow } from '../replica/entry.ts';

/** The `derivedAt` of a row whose batch has waited since it read the key. It equals no count, so the stored row is read again. */
export const DERIVED_BEFORE_WAIT = -1;

export interface OverlayRow {
  row: Row;
  /**
   * The index of the entry with the key's latest row, or of the first entry of its series. A read of the row waits for its
   * commit.
   */
  index: number;
  /** The number of logged versions of the key that are not stable yet. The key leaves the overlay with the last of them. */
  count: number;
  /**
   * Set if this leader derived the row from the key's latest version. It is the slot's `Replica.unloggedChanges` at that
   * time, or `DERIVED_BEFORE_WAIT`. While that count is unchanged, no write around the log has reached the slot, so the
   * leader need not read the stored row.
   *
   * It is cleared once another group may write the key. A stalled disk keeps rows here for any length of time, and when the
   * partition comes back, the leader would otherwise take this row for the latest and miss the other group's writes.
   */
  derivedAt: number | undefined;
}

export class Overlay implements PendingRows {
  #rows: Map<RowKey, OverlayRow> = new Map();
  /** The keys of the collection parts in the overlay, by the key of their head row. */
  readonly #parts: Map<RowKey, Set<RowKey>> = new Map();

  get(rowKey: RowKey): OverlayRow | undefined {
    return this.#rows.get(rowKey);
  }

  pendingRow(rowKey: RowKey): Row | undefined {
    return this.#rows.get(rowKey)?.row;
  }

  pendingParts(head: RowKey): Iterable<RowKey> {
    return this.#parts.get(head) ?? [];
  }

  keys(): Iterable<RowKey> {
    return this.#rows.keys();
  }

  add({ rowKey, row }: LoggedRow, index: number, derivedAt?: number): void {
    const known = this.#rows.get(rowKey);
    if (known !== undefined) {
      known.row = derivedAt === undefined ? mergeRows(rowKey, known.row, row) : row;
      known.count++;
      known.index = index;
      known.derivedAt = derivedAt;
      return;
    }
    this.#rows.set(rowKey, { row, index, count: 1, derivedAt });
    if (isHeadKey(rowKey)) return;
    const head = headOf(rowKey);
    this.#parts.set(head, (this.#parts.get(head) ?? new Set<RowKey>()).add(rowKey));
  }

  remove(rows: readonly LoggedRow[]): void {
    for (const { rowKey, row } of rows) {
      const known = this.#rows.get(rowKey);
      assert(known !== undefined, 'every row that a majority may lack is in the overlay');
      // A borrowed row is removed when it has been delivered. Its loan may then end, and the owner may write the key again.
      if (known.row === row) known.derivedAt = undefined;
      if (--known.count > 0) continue;
      this.#rows.delete(rowKey);
      const parts = isHeadKey(rowKey) ? undefined : this.#parts.get(headOf(rowKey));
      if (parts?.delete(rowKey) && parts.size === 0) this.#parts.delete(headOf(rowKey));
    }
  }

  /** Call it with each epoch, which may give the rows' partitions to other groups. */
  clearDerivations(): void {
    for (const known of this.#rows.values()) known.derivedAt = undefined;
  }

  /** Call it when another group may write the keys of these rows. */
  clearDerivationsOf(rows: readonly LoggedRow[]): void {
    for (const { rowKey } of rows) {
      const known = this.#rows.get(rowKey);
      if (known !== undefined) known.derivedAt = undefined;
    }
  }

  /** Replaces the map with a copy, which keeps its high turnover from burdening the garbage collector (`young-map.ts`). */
  renew(): void {
    this.#rows = youngCopy(this.#rows);
  }
}

function headOf(part: RowKey): RowKey {
  return part.slice(0, -rowKeyElement(part).length);
}
