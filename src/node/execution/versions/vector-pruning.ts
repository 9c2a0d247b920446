/**
 * Prunes version vectors. Every disk and fallback node that has written a row leaves an entry in its vector.
 * A replica holds every surviving write from before its horizon, so a row that it writes can replace those
 * entries with one (docs/internals/siblings.md).
 */

import { CodedError } from '../../../base/errors.ts';
import { covers, withHorizon } from '../../../causality/version-set.ts';
import type { Prune } from '../../../rows/collection.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { type RowVersions, versionsOfRow } from '../../../rows/siblings.ts';
import type { NodeContext } from '../../runtime/context.ts';

/** Vectors up to this length are not pruned, which covers clusters with stable membership. */
const vectorEntriesKept = 8;

export function vectorPruner(context: NodeContext): Prune {
  return (rowKey, set) => {
    if (set.vector.length <= (context.limits.vectorEntriesKept ?? vectorEntriesKept)) return set;
    const horizon = horizonFor(context, rowKey, set);
    return horizon === 0 ? set : withHorizon(set, horizon);
  };
}

/** Returns the time before which the new row lacks no write, or 0 if this node cannot guarantee that. */
function horizonFor(context: NodeContext, rowKey: RowKey, { vector }: RowVersions): number {
  const { replica, identity, readiness, plans } = context;
  const slot = rowKeySlot(rowKey);
  const partition = replica.horizons.partitionOf(slot);
  if (!plans.of(slot).selfIsReplica || !readiness.isAuthoritativeFor(partition)) return 0;
  if (!identity.hasCompleteHistory || replica.mayHaveLostData) return 0;
  const horizon = replica.horizons.horizonOf(partition);
  if (!vector.some(({ time }) => time > horizon)) return 0;
  try {
    // The row may be based on a read from before the last anti-entropy session.
    return versionsOfRow(replica.current(rowKey)).vector.every((entry) => covers(vector, entry))
      ? horizon
      : 0;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return 0;
  }
}
