/**
 * The wide leader's cache of the rows of one loan, so that it does not fetch a hot key for every transaction. During the
 * loan, no other leader logs writes to these keys. Writes around the log can change them, so the cache is dropped when the
 * owner reports one.
 */

import type { RowKey } from '../../../../rows/key.ts';
import type { Row } from '../../../../rows/row.ts';

/** The overhead that is counted for each cached key, besides the key and its row. */
const entryBytes = 128;

/** The bytes that the caches of all loans may still take. Once that is negative, `Borrower.tick` drops all caches. */
export interface CacheBudget {
  bytes: number;
}

export class BorrowedRows {
  /** The cached rows. Null means that the key is known to be absent. */
  readonly #rows: Map<RowKey, Row | null> = new Map();
  readonly #budget: CacheBudget;

  constructor(budget: CacheBudget) {
    this.#budget = budget;
  }

  get(rowKey: RowKey): Row | null | undefined {
    return this.#rows.get(rowKey);
  }

  /**
   * Call it with every version that the leader fetches or writes. It copies the row, because a view would retain its whole frame.
   */
  set(rowKey: RowKey, row: Row | undefined): void {
    const known = this.#rows.get(rowKey);
    this.#budget.bytes -=
      (row?.length ?? 0) - (known?.length ?? 0) + (known === undefined ? entryBytes + rowKey.length : 0);
    if (this.#budget.bytes < 0) this.#rows.delete(rowKey);
    else this.#rows.set(rowKey, row === undefined ? null : new Uint8Array(row));
  }
}
