/** Recognizes a cluster of one node, which can decide alone what others must agree on. */

import type { Topology } from '../../../topology/topology.ts';

/** Returns true if no other node holds rows of this cluster, or can return with some. */
export function isSoleMember({ topology }: { readonly topology: Topology }): boolean {
  return topology.members.length === 1 && topology.lost.length === 0;
}
