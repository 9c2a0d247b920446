/**
 * Prunes version vectors. Every disk and fallback node that has written a row leaves an entry in its vector.
 * A replica holds every surviving write from before its horizon, so a row that it writes can replace those
 * entries with one (docs/internals/siblings.md).
 */

import { CodedError } from '../../../base/errors.ts';
import { covers, withHorizon } from '../../../causality/version-set.ts';
import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { Prune } from '../../../rows/collection.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { type RowVersions, versionsOfRow } from '../../../rows/siblings.ts';
import type { Identity } from '../../cluster/identity/identity.ts';
import type { Lane } from '../../cluster/sites/lane.ts';

export interface PruningLane extends Lane {
  readonly node: Lane['node'] & {
    readonly replica: Replica;
    readonly identity: Identity;
    readonly readiness: PartitionReadiness;
  };
}

/** Vectors up to this length are not pruned, which covers clusters with stable membership. */
const vectorEntriesKept = 8;

export function vectorPruner(lane: PruningLane): Prune {
  return (rowKey, set) => {
    if (set.vector.length <= (lane.node.limits.vectorEntriesKept ?? vectorEntriesKept)) return set;
    const horizon = horizonFor(lane, rowKey, set);
    return horizon === 0 ? set : withHorizon(set, horizon);
  };
}

/** Returns the time before which the new row lacks no write, or 0 if this node cannot guarantee that. */
function horizonFor(lane: PruningLane, rowKey: RowKey, { vector }: RowVersions): number {
  const { plans } = lane;
  const { replica, identity, readiness } = lane.node;
  const slot = rowKeySlot(rowKey);
  const partition = replica.horizons.partitionOf(slot);
  if (!plans.of(slot).selfIsReplica || !readiness.isAuthoritativeFor(partition)) return 0;
  if (!identity.hasCompleteHistory || replica.mayHaveLostData) return 0;
  const horizon = replica.horizons.horizonOf(partition);
  if (!vector.some(({ time }) => time > horizon)) return 0;
  try {
    // The new row may be based on a read from before the last anti-entropy session, and lack a write that the session
    // brought. The horizon would mark that write as replaced. So prune only if the new vector covers all writes of the local
    // row.
    return versionsOfRow(replica.current(rowKey)).vector.every((entry) => covers(vector, entry))
      ? horizon
      : 0;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return 0;
  }
}
