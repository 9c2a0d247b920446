/** Decides whether a node may delete a row outright, without a tombstone or a horizon. See docs/internals/eviction.md. */

import { WIDE_SLOT } from '../../ring/slots.ts';
import { type RowKey, rowKeySlot } from '../../rows/key.ts';
import { type Row, rowTime } from '../../rows/row.ts';
import { isSoleMember, type NodeContext } from './context.ts';

/**
 * Returns true if neither this version of the key nor an older one can return once the row is gone.
 *
 * A sole member has no other replicas, but its consensus records are copies too. A record stays in the journal until the
 * checkpoint after its truncation, and a node that restarts before then applies it again. Only a later row in the key
 * space makes that harmless.
 */
export function mayDropRow(context: NodeContext, rowKey: RowKey, row: Row): boolean {
  if (!isSoleMember(context)) return false;
  const time = rowTime(row);
  return [rowKeySlot(rowKey), WIDE_SLOT].every((slot) =>
    context.logs.every((records) => records.oldestPendingTime(slot, slot + 1) > time),
  );
}
