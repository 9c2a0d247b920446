/**
 * Plans a node's rebalancing: which partitions it must copy, and from which peers. A pure function of the
 * topology and the node.
 *
 * A new replica compares with every old replica, since an acknowledged write may be on any W of them. If a
 * replica set shrinks, each remaining replica does the same: a write may be left on a single node, which a
 * quorum of the smaller set need not include.
 */

import type { NodeId } from '../../../ports/transport.ts';
import type { Topology } from '../../../topology/topology.ts';

/** A partition to compare with these peers, in this order. */
export interface PartitionMove {
  readonly partition: number;
  readonly peers: readonly NodeId[];
}

/**
 * Returns the partitions that `self` must compare before the change advances; none outside the `copy` phase.
 * @param zoneOf a member's failure zone; peers in this node's zone come first
 */
export function movesTo(self: NodeId, topology: Topology, zoneOf: (id: NodeId) => string): PartitionMove[] {
  const moves: PartitionMove[] = [];
  if (topology.phase !== 'copy' || !topology.has(self)) return moves;
  for (let partition = 0; partition < topology.partitionCount; partition++) {
    const peers = peersOf(self, topology, partition);
    if (peers.length > 0)
      moves.push({
        partition,
        peers: ownSiteFirst(self, topology, nearestFirst(self, peers, partition, zoneOf)),
      });
  }
  return moves;
}

/** Returns the peers with which `self` must compare a partition. */
function peersOf(self: NodeId, topology: Topology, partition: number): NodeId[] {
  const before = topology.read.preferenceListOfPartition(partition);
  const after = topology.next.preferenceListOfPartition(partition);
  const present = before.filter((id) => id !== self && topology.has(id));
  if (!after.includes(self)) return [];
  return !before.includes(self) || after.length < before.length ? present : [];
}

/** Puts peers in this node's zone first, and rotates the order by partition to spread the load. */
function nearestFirst(
  self: NodeId,
  peers: readonly NodeId[],
  partition: number,
  zoneOf: (id: NodeId) => string,
): NodeId[] {
  const rotation = partition % peers.length;
  const rotated = [...peers.slice(rotation), ...peers.slice(0, rotation)];
  const zone = zoneOf(self);
  return [...rotated.filter((id) => zoneOf(id) === zone), ...rotated.filter((id) => zoneOf(id) !== zone)];
}

function ownSiteFirst(self: NodeId, topology: Topology, peers: readonly NodeId[]): NodeId[] {
  const distance = (id: NodeId): number => (topology.siteOf(id) === topology.siteOf(self) ? 0 : 1);
  return peers.toSorted((a, b) => distance(a) - distance(b));
}
