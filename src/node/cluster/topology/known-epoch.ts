/** Checks which members report that they have durably stored this node's current epoch, and which cannot. */

import type { NodeId } from '../../../ports/transport.ts';
import { STORAGE_STALL_MS } from '../../api/verdict.ts';
import type { TopologyContext } from './dependencies.ts';

type EpochContext = Pick<TopologyContext, 'self' | 'now' | 'topology' | 'links'>;

export function knowsEpoch({ topology, links, now, self }: EpochContext, id: NodeId): boolean {
  const link = links.get(id);
  return id === self || (link !== undefined && links.view(link, now()).epoch >= topology.epoch);
}

/**
 * Returns true if every member has stored the current epoch. This node always counts, so call it only once its startup
 * is complete.
 */
export function doAllKnowEpoch(context: EpochContext): boolean {
  return context.topology.members.every(({ id }) => knowsEpoch(context, id));
}

/**
 * Returns true if every member has stored the current epoch, except for at most one that has settled it while its disk
 * is stalled. Such a member may restart with an earlier epoch. Alone it is a majority of no replica set, but two of
 * them could be the majority of a former one, and serve requests without the current replicas.
 */
export function doAllUseEpoch(context: EpochContext): boolean {
  const { topology, links, now } = context;
  const [first, second] = topology.members.filter(({ id }) => !knowsEpoch(context, id));
  if (first === undefined) return true;
  const link = links.get(first.id);
  return second === undefined && link !== undefined && links.view(link, now()).settledEpoch >= topology.epoch;
}

/** Returns true if the disk of a live member, which may be this node, has stalled while most others work. */
export function hasStalledDisk({ links, self }: Pick<EpochContext, 'links' | 'self'>, id: NodeId): boolean {
  if (!links.isSlow(id)) return false;
  const delays = id === self ? links.slow.own : links.get(id)?.delay.reported;
  return (delays?.storageMs ?? 0) >= STORAGE_STALL_MS;
}
