/** Checks which members report that they have durably stored this node's current epoch. */

import type { NodeId } from '../../ports/transport.ts';
import type { NodeContext } from './context.ts';

export function knowsEpoch({ topology, links, now, self }: NodeContext, id: NodeId): boolean {
  const link = links.get(id);
  return id === self || (link !== undefined && links.view(link, now()).epoch >= topology.epoch);
}

/** Returns true if every member has. This node has once its startup is complete. */
export function doAllKnowEpoch(context: NodeContext): boolean {
  return context.topology.members.every(({ id }) => knowsEpoch(context, id));
}
