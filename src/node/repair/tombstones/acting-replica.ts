/** Chooses the one replica of a partition that removes its expired fields and abandoned parts on behalf of all. */

import type { Plan } from '../../../quorum/plan.ts';
import type { TombstonesContext } from './dependencies.ts';

/**
 * Returns true if this node is the first live replica that can store, or the first live one if none can. A replica with a full
 * disk is live, but never stores the rows that would tell it what to remove.
 */
export function isActingReplica({ self, links, groups }: TombstonesContext, plan: Plan): boolean {
  const canAct = (id: string): boolean => links.isLive(id) && !groups.directory.hasFullDisk(id);
  return (plan.replicas.find(canAct) ?? plan.primary) === self;
}
