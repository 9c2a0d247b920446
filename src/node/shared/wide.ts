/** What the replicas and the leaders need to know about transactions over several slots (docs/internals/cross-slot.md). */

import { WIDE_SLOT } from '../../ring/slots.ts';
import { type RowKey, rowKeySlot } from '../../rows/key.ts';
import type { NodeContext } from './context.ts';

/** Returns true if a transaction may access several slots. Members on protocol 6 know no loans. */
export function mayCrossSlots({ crossSlot, links }: NodeContext): boolean {
  return crossSlot === 'atomic' && !links.hasOlderPeer;
}

/** Returns true if the slot has the replicas of `WIDE_SLOT`, so that a wide record reaches all of them. */
export function sharesWideReplicas({ plans }: NodeContext, slot: number): boolean {
  const [own, wide] = [plans.of(slot), plans.of(WIDE_SLOT)];
  return own.targetSet === wide.targetSet && own.otherMask === 0 && wide.otherMask === 0;
}

/**
 * Returns true if this replica must refuse a linearizable read of the key, because it may lack a committed write: one
 * in an unapplied record, or one in a wide record that it would not have.
 */
export function mayLackCommittedWrite(context: NodeContext, rowKey: RowKey): boolean {
  const { records, readiness } = context;
  if (records.hasUnappliedWrite(rowKey)) return true;
  if (!records.isLent(rowKey)) return false;
  return !sharesWideReplicas(context, rowKeySlot(rowKey)) || !readiness.mayServeRead(WIDE_SLOT, true);
}
