/**
 * Disconnects the shard subscribers of ioredis from a node that is not the master of their channels.
 *
 * When ioredis finds a new master in the slot map, it subscribes there, and relies on the former master to end the old
 * subscription. Every node of Dure delivers every channel, so the client would otherwise receive each message twice. Other
 * clients keep one subscription, which stays valid at any node.
 *
 * Redis pushes `sunsubscribe` instead. ioredis then fetches the map once, from any node, and subscribes again only if the map has
 * changed. If that node had not yet learned of the new leader, the subscription would be lost. After a lost connection, ioredis
 * subscribes again in any case.
 */

import { TOPIC_SHARD } from '../../node/api/pubsub.ts';
import { slotOf } from '../../ring/slots.ts';
import { masterOf, slotMapOf } from '../cluster/slot-map.ts';
import type { CommandContext } from '../table/command.ts';

/** How often `closeMovedSubscribers` should be called, in milliseconds. This also paces a client whose map is outdated. */
export const MOVED_SUBSCRIBERS_TICK_MS = 250;
/** The name that ioredis gives these connections. It appends the application's own name, if there is one. */
const namePrefix = 'ioredis-cluster(ssubscriber)';

export function closeMovedSubscribers(context: CommandContext): void {
  for (const { name, subscriptions, link } of context.server.sessions()) {
    if (subscriptions === undefined || !name.startsWith(namePrefix)) continue;
    const map = slotMapOf(context);
    const channels = subscriptions.names[TOPIC_SHARD]!.values();
    if (channels.some((channel) => masterOf(map, slotOf(channel)) !== context.node.id))
      link.close('after-replies');
  }
}
