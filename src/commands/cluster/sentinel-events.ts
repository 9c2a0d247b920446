/**
 * Publishes `+switch-master` to the subscribers of this node when a member dies, leaves or drains.
 *
 * Jedis asks each Sentinel for the master once, and then moves only when that channel names another address, whatever
 * the old address in the message is. Lettuce subscribes to `*`, and asks a Sentinel again when the message arrives. Both
 * subscribe at every Sentinel, so every node names the same successor: the first available member by id. A client whose
 * node is fine moves there too, once. Nothing is published when a member returns.
 *
 * A node on the minority side of a network partition stays silent, as a Redis Sentinel does, unless it can serve every
 * key: it would pull clients away from the side that works.
 */

import { bytesOf } from '../../base/bytes.ts';
import { matchesGlob } from '../../base/glob.ts';
import type { MemberView, NodeApi } from '../../node/api/api.ts';
import {
  Message,
  type Subscriber,
  TOPIC_CHANNEL,
  TOPIC_NODES,
  TOPIC_PATTERN,
} from '../../node/api/pubsub.ts';
import { partitionsWithoutQuorum } from '../../node/status/availability.ts';
import { applicationOf } from '../connection/client-application.ts';
import type { CommandContext } from '../core/command.ts';
import { siteMembersOf } from '../core/own-site.ts';

/** How often `SentinelEvents.tick` should be called, in milliseconds. */
export const SENTINEL_TICK_MS = 50;

const channel = '+switch-master';

/**
 * A member is announced as lost after it has been down for this long. The delay keeps a brief reconnect from
 * moving clients, and gives an isolated node time to lose all its peers, not only the first.
 */
const settleMs = 500;

/** A draining node subscribes to this internal topic, which is how its peers learn of the drain. Nothing is published to it. */
const drainingTopic = 'draining';
const drainingMark: Subscriber = { take: () => {} };

type Sources = Pick<CommandContext, 'node' | 'server'>;

/** Returns the members that have a Redis port, are live and are not draining. */
function available({ node, server }: Sources): MemberView[] {
  const draining = node.pubsub.subscribedNodes(drainingTopic);
  return siteMembersOf(node).filter(({ id, respPort, live }) => {
    return respPort > 0 && live && !(id === node.id ? server.isDraining : draining.includes(id));
  });
}

/**
 * Returns the member that clients are sent to when their node is gone. Nodes with the same view choose the
 * same member.
 */
export function successorOf(sources: Sources): MemberView | undefined {
  return available(sources).sort((a, b) => (a.id < b.id ? -1 : 1))[0];
}

function mayAnnounce(node: NodeApi): boolean {
  const members = siteMembersOf(node);
  return (
    2 * members.filter(({ live }) => live).length >= members.length || partitionsWithoutQuorum(node) === 0
  );
}

export class SentinelEvents {
  readonly #sources: Sources;
  /** Members that clients may be using, since their loss has not been announced, and when each was last available. */
  readonly #inUse: Map<string, { readonly member: MemberView; readonly at: number }> = new Map();
  #isMarked = false;
  /** The drain of this node was announced in the previous tick. */
  #shouldDisconnect = false;

  constructor(sources: Sources) {
    this.#sources = sources;
  }

  tick(): void {
    const { node, server } = this.#sources;
    if (server.isDraining && !this.#isMarked) {
      this.#isMarked = true;
      node.pubsub.subscribe(TOPIC_NODES, [drainingTopic], drainingMark, () => {});
    }
    if (this.#shouldDisconnect) this.#disconnect();
    const now = node.monotonic();
    for (const member of available(this.#sources)) this.#inUse.set(member.id, { member, at: now });
    const draining = [...node.pubsub.subscribedNodes(drainingTopic), ...(server.isDraining ? [node.id] : [])];
    for (const [id, { member, at }] of this.#inUse) {
      if (now - at < settleMs && !draining.includes(id)) continue;
      const successor = successorOf(this.#sources);
      if (successor === undefined || !mayAnnounce(node)) return;
      this.#inUse.delete(id);
      this.#deliver(
        `${node.clusterName} ${member.host} ${member.respPort} ${successor.host} ${successor.respPort}`,
      );
      this.#shouldDisconnect ||= id === node.id;
    }
  }

  /**
   * Closes the data connections of redirected clients, as a Sentinel does on a former master. Jedis's pool
   * keeps a connection that was in use during the switch, and would get errors on it for as long as this node
   * runs.
   */
  #disconnect(): void {
    this.#shouldDisconnect = false;
    const sessions = [...this.#sources.server.sessions()];
    const notified = new Set(
      sessions
        .filter(({ subscriptions }) => subscriptions?.names[TOPIC_CHANNEL]?.has(channel))
        .map(applicationOf),
    );
    for (const session of sessions)
      if (notified.has(applicationOf(session)) && !session.subscriptions?.size)
        session.link.close('after-replies');
  }

  /** Delivers to local subscribers only: this node's view must not reach the clients of other nodes. */
  #deliver(text: string): void {
    const payload = bytesOf(text);
    for (const { subscriptions } of this.#sources.server.sessions()) {
      if (subscriptions === undefined) continue;
      if (subscriptions.names[TOPIC_CHANNEL]!.has(channel))
        subscriptions.take(new Message(TOPIC_CHANNEL, channel, channel, payload));
      for (const pattern of subscriptions.names[TOPIC_PATTERN]!)
        if (matchesGlob(pattern, channel))
          subscriptions.take(new Message(TOPIC_PATTERN, pattern, channel, payload));
    }
  }
}
