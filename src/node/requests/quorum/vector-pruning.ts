/**
 * Keeps version vectors short. Each disk and each stand-in that ever wrote a row leaves an entry in it. A replica holds all that was
 * written before its horizon and not overwritten, so a row that it writes can say that in one entry (docs/internals/siblings.md).
 */

import { CodedError } from '../../../base/errors.ts';
import { covers, withHorizon } from '../../../causality/version-set.ts';
import type { Prune } from '../../../rows/collection.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { type RowVersions, versionsOfRow } from '../../../rows/siblings.ts';
import type { NodeContext } from '../../shared/context.ts';

/** Shorter vectors are left as they are: those of a cluster whose members stay. */
const vectorEntriesKept = 8;

export function vectorPruner(context: NodeContext): Prune {
  return (rowKey, set) => {
    if (set.vector.length <= (context.limits.vectorEntriesKept ?? vectorEntriesKept)) return set;
    const horizon = horizonFor(context, rowKey, set);
    return horizon === 0 ? set : withHorizon(set, horizon);
  };
}

/** The time before which a new row lacks nothing; 0 where this node cannot say so. */
function horizonFor(context: NodeContext, rowKey: RowKey, { vector }: RowVersions): number {
  const { replica, identity, readiness, plans } = context;
  const slot = rowKeySlot(rowKey);
  const partition = replica.horizons.partitionOf(slot);
  if (!plans.of(slot).selfIsReplica || !readiness.isWholeIn(partition)) return 0;
  if (!identity.isContinued || replica.mayHaveForgotten) return 0;
  const horizon = replica.horizons.horizonOf(partition);
  if (!vector.some(({ time }) => time > horizon)) return 0;
  try {
    // The row may have been made of what was read before the last comparison.
    return versionsOfRow(replica.held(rowKey)).vector.every((entry) => covers(vector, entry)) ? horizon : 0;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return 0;
  }
}
