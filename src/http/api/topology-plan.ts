/**
 * Dry run of a membership change (`?plan=true`): each member's resulting share, the amount of data to copy,
 * and a lower bound on the duration. It uses the same functions as the real change.
 */

import type { TopologyRequest } from '../../node/api/api.ts';
import { setCountOf } from '../../ring/placement.ts';
import type { Shares, Table } from '../../ring/table.ts';
import { advanceEpoch, applyRequest, baseOf } from '../../topology/changes.ts';
import type { RemovalContext } from '../../topology/removal-check.ts';
import type { UserNode } from './user-node.ts';

/** A current, joining or leaving member. */
export interface PlannedMember extends Shares {
  readonly id: string;
  readonly next: Shares;
  /** Partition replicas that would be copied to the member. */
  readonly copies: number;
}

/** The response to `?plan=true`, which changes nothing. */
export interface TopologyPlan {
  /** The responding node. */
  readonly node: string;
  readonly partitions: number;
  /** The number of distinct replica sets, now and after the change. */
  readonly sets: number;
  readonly setsNext: number;
  /** Partition replicas that would be copied in total. */
  readonly copies: number;
  /** Their size in bytes, estimated from this node's data. */
  readonly bytes: number;
  /** Lower bound on the duration, in milliseconds. Client load makes the change take longer. */
  readonly msLeast: number;
  /** Sorted by id, including unaffected members. */
  readonly members: readonly PlannedMember[];
  readonly warnings: readonly string[];
}

/** A placeholder, because the change is never proposed. */
const changeId = 1;

function removalContextOf(node: UserNode): RemovalContext {
  return {
    rebuilding: node.info.members().flatMap(({ id, rebuildingSince }) => (rebuildingSince > 0 ? id : [])),
    hasSiteQuorums: node.hasSiteQuorums,
  };
}

/** @throws CodedError if the real change would be rejected */
export function planOf(node: UserNode, request: TopologyRequest): TopologyPlan {
  const topology = baseOf(node.info.topology, request);
  const { topology: first, warnings } = applyRequest(
    topology,
    request,
    changeId,
    node.info.wall(),
    removalContextOf(node),
  );
  // The new table is computed in the epoch after `enrol`, the phase that waits for joining nodes.
  const { next } = first.phase === 'enrol' && first !== topology ? advanceEpoch(first) : first;
  const before = topology.read;
  const copies = copiesOf(before, next);
  const replicasMoved = [...copies.values()].reduce((sum, count) => sum + count, 0);
  const bytesPerReplica = node.bytesHeld / Math.max(1, before.sharesOf(node.info.id).replicas);
  const copiesMax = Math.max(0, ...copies.values());
  const bytesPerMs = node.info.rebalanceStats().bytesPerSecondMax / 1000;
  const ids = new Set([...before.members, ...next.members].map(({ id }) => id));
  return {
    node: node.info.id,
    partitions: next.partitionCount,
    sets: setCountOf(before),
    setsNext: setCountOf(next),
    copies: replicasMoved,
    bytes: Math.round(replicasMoved * bytesPerReplica),
    msLeast: bytesPerMs > 0 ? Math.round((copiesMax * bytesPerReplica) / bytesPerMs) : 0,
    members: [...ids].sort().map((id) => ({
      id,
      ...before.sharesOf(id),
      next: next.sharesOf(id),
      copies: copies.get(id) ?? 0,
    })),
    warnings,
  };
}

/** Counts, by member, the partitions of which it becomes a replica. */
export function copiesOf(before: Table, after: Table): ReadonlyMap<string, number> {
  const copies = new Map<string, number>();
  for (let partition = 0; partition < after.partitionCount; partition++) {
    const old = before.preferenceListOfPartition(partition);
    for (const id of after.preferenceListOfPartition(partition))
      if (!old.includes(id)) copies.set(id, (copies.get(id) ?? 0) + 1);
  }
  return copies;
}
