/**
 * Read-repair writes: a row that a read found on one replica, sent to another that lacks it.
 *
 * The source reports the tombstone horizon under which it holds the row. The receiver accepts a row from
 * behind its own fence only if that horizon is not below its own. `docs/internals/tombstones.md` explains why
 * this cannot resurrect deleted data.
 */

import { type RowKey, rowKeySlot } from '../rows/key.ts';
import type { Row } from '../rows/row.ts';
import type { Replica } from './replica.ts';
import type { StoredWaiter } from './write-batch.ts';

/**
 * Merges a read-repair write.
 * @param theirs the source replica's horizon in milliseconds, or 0 if unknown; the row is then treated like
 *   any other delayed message
 */
export function mergeReadRepair(
  replica: Replica,
  rowKey: RowKey,
  row: Row,
  theirs: number,
  waiter: StoredWaiter | undefined,
): void {
  const { horizons } = replica;
  const slot = rowKeySlot(rowKey);
  // A tombstone that this replica has collected is acknowledged without being stored, whatever the source's horizon.
  const trusted = (theirs > 0 && horizons.acceptsReadRepair(slot, theirs)) || horizons.isPast(slot, row);
  replica.merge(rowKey, row, waiter, trusted ? 'read-repair' : 'request');
}

/**
 * Returns the horizon under which the replica holds a row, in milliseconds; 0 if there is none or the row is
 * being deleted.
 */
export function horizonOfRow(replica: Replica, rowKey: RowKey): number {
  const { horizons, metadata } = replica;
  const horizon = horizons.horizonOf(horizons.partitionOf(rowKeySlot(rowKey)));
  return horizon > 0 && metadata.hasPendingBlindWrite(rowKey) ? 0 : horizon;
}
