/**
 * What a node has to fetch while owners change: which partitions, and from whom.
 *
 * A new owner asks every old owner for what the other did not have, since a write may lie on any W of them. Where
 * the list gets shorter, every owner that stays does the same: a write may be left on one node, which a quorum of the
 * shorter list need not include. Pure: a function of the topology and the node.
 */

import type { NodeId } from '../../ports/transport.ts';
import type { Topology } from '../../topology/topology.ts';

/** A partition to be compared here with these peers, in this order. */
export interface PartitionMove {
  readonly partition: number;
  readonly peers: readonly NodeId[];
}

/**
 * The partitions `self` has to compare before the change goes on; none outside phase `copy`.
 * @param zoneOf what a member fails together with: those of the own zone are asked first
 */
export function movesTo(self: NodeId, topology: Topology, zoneOf: (id: NodeId) => string): PartitionMove[] {
  const moves: PartitionMove[] = [];
  if (topology.phase !== 'copy' || !topology.has(self)) return moves;
  for (let partition = 0; partition < topology.partitionCount; partition++) {
    const peers = peersOf(self, topology, partition);
    if (peers.length > 0) moves.push({ partition, peers: nearestFirst(self, peers, partition, zoneOf) });
  }
  return moves;
}

/** Whom `self` has to ask for a partition. */
function peersOf(self: NodeId, topology: Topology, partition: number): NodeId[] {
  const before = topology.read.preferenceListOfPartition(partition);
  const after = topology.next.preferenceListOfPartition(partition);
  const present = before.filter((id) => id !== self && topology.has(id));
  if (!after.includes(self)) return [];
  return !before.includes(self) || after.length < before.length ? present : [];
}

/** The own zone first; within a zone another one first for each partition, so that all give their share. */
function nearestFirst(
  self: NodeId,
  peers: readonly NodeId[],
  partition: number,
  zoneOf: (id: NodeId) => string,
): NodeId[] {
  const turn = partition % peers.length;
  const turned = [...peers.slice(turn), ...peers.slice(0, turn)];
  const zone = zoneOf(self);
  return [...turned.filter((id) => zoneOf(id) === zone), ...turned.filter((id) => zoneOf(id) !== zone)];
}
