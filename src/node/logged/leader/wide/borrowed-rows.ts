/**
 * The wide leader's cache of the rows of one loan, so that a queue's keys are not fetched for every transaction. No logged
 * request can change them elsewhere. Writes around the log can, so the cache is dropped when the owner reports one.
 */

import type { RowKey } from '../../../../rows/key.ts';
import type { Row } from '../../../../rows/row.ts';

/** What an entry counts besides its row, in bytes. */
const entryBytes = 128;

/** The bytes that the caches of all loans may still take. */
export interface CacheBudget {
  bytes: number;
}

export class BorrowedRows {
  /** Null for an absent key. */
  readonly #rows: Map<RowKey, Row | null> = new Map();
  readonly #budget: CacheBudget;

  constructor(budget: CacheBudget) {
    this.#budget = budget;
  }

  get(rowKey: RowKey): Row | null | undefined {
    return this.#rows.get(rowKey);
  }

  /** Call it with every version that the leader fetches or writes. It copies the row, which would retain its whole frame. */
  set(rowKey: RowKey, row: Row | undefined): void {
    const known = this.#rows.get(rowKey);
    this.#budget.bytes -=
      (row?.length ?? 0) - (known?.length ?? 0) + (known === undefined ? entryBytes + rowKey.length : 0);
    if (this.#budget.bytes < 0) this.#rows.delete(rowKey);
    else this.#rows.set(rowKey, row === undefined ? null : new Uint8Array(row));
  }
}
