/** Detects whether a change needs rebalancing, for nodes that cannot compare and fetch rows. */

import { difference } from '../ring/difference.ts';
import type { Topology } from './topology.ts';

/** @param next the epoch after `now`, which starts a change */
export function movesData(now: Topology, next: Topology): boolean {
  // Placement is computed after `enrol`, and gives the joining node its share.
  if (next.phase === 'enrol') return true;
  if (next.phase !== 'copy' || next.other === undefined) return false;
  // A decommissioned node is compared with the remaining ones, even if they already replicate all its
  // partitions.
  const isDecommission = next.members.some(({ id }) => now.read.has(id) && !next.next.has(id));
  return isDecommission || difference(now.read, next.next).replicasMoved > 0;
}
