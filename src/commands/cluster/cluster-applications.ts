/**
 * Tells every node which applications have fetched the slot map.
 *
 * A cluster client fetches the map from one node, and may then send a command to another as the first on a new connection.
 * An application is only a host and a library name, so a plain client beside a cluster client is mistaken for one. Use
 * this only where that is harmless or ends in an error: it must not decide which keys or messages a client gets.
 */

import type { PubSubApi } from '../../node/api/pubsub.ts';
import { applicationOf } from '../connection/client-application.ts';
import type { Session } from '../session/session.ts';
import type { Call } from '../table/command.ts';
import { Advertisement } from './advertisement.ts';

/** Together these limit a node's advertisements to 64 KiB. Those that were recorded longest ago are withdrawn first. */
const applicationsMax = 256;
const topicBytesMax = 256;

const advertised: WeakMap<PubSubApi, Map<string, Advertisement>> = new WeakMap();

type Caller = Pick<Call, 'node' | 'session'>;

/** Returns the topic that advertises a fact about the application of a connection. */
export function applicationTopic(fact: 'cluster-client' | 'counting', session: Session): string {
  return `${fact} ${applicationOf(session)}`.slice(0, topicBytesMax);
}

/** Records that the caller's application is a cluster client, until this node restarts. */
export function recordClusterApplication(call: Caller): void {
  const { node, session } = call;
  const own = advertised.getOrInsertComputed(node.pubsub, () => new Map<string, Advertisement>());
  const topic = applicationTopic('cluster-client', session);
  const advertisement = own.get(topic) ?? new Advertisement(node, topic);
  own.delete(topic);
  own.set(topic, advertisement);
  for (const [oldest, each] of own) {
    if (own.size <= applicationsMax) break;
    each.withdraw();
    own.delete(oldest);
  }
}

export function isClusterApplication(call: Caller): boolean {
  const { node, session } = call;
  // The node that the client fetched its map from may have restarted since.
  if (session.routing === 'cluster') recordClusterApplication(call);
  const topic = applicationTopic('cluster-client', session);
  return advertised.get(node.pubsub)?.has(topic) === true || node.pubsub.subscribedNodes(topic).length > 0;
}
