/**
 * The publish/subscribe interface for upper layers. See docs/coding/publish-subscribe.md for its guarantees.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { type InterestKind, TOPIC_NODES, type TopicKind } from '../../wire/pubsub-messages.ts';

export {
  type InterestKind,
  TOPIC_CHANNEL,
  TOPIC_NODES,
  TOPIC_PATTERN,
  TOPIC_SHARD,
  type TopicKind,
} from '../../wire/pubsub-messages.ts';

/** Maximum combined size of channel and payload, in bytes, so that they fit in a peer message. */
export const MESSAGE_BYTES_MAX: number = 7 * 1024 * 1024;

/**
 * Returns the topic under `TOPIC_NODES` that notifies subscribers of changes to a key. Notifications have no
 * payload, are sent once per event-loop iteration, and may be lost.
 */
export function topicOfKey(key: ByteString): ByteString {
  return `+${key}`;
}

export function isTopicOfKey(kind: InterestKind, name: ByteString): boolean {
  return kind === TOPIC_NODES && name.startsWith('+');
}

/** A published message as delivered to one subscription. */
export class Message {
  /** The kind of the matching subscription. */
  readonly kind: InterestKind;
  /** The matching pattern for `TOPIC_PATTERN`; otherwise the channel. */
  readonly name: ByteString;
  readonly channel: ByteString;
  /** Valid only during delivery. */
  readonly payload: Uint8Array;
  /** Cached encodings, indexed by RESP version. The first subscriber that needs one fills it in. */
  readonly encoded: (Uint8Array | undefined)[] = [];

  constructor(kind: InterestKind, name: ByteString, channel: ByteString, payload: Uint8Array) {
    this.kind = kind;
    this.name = name;
    this.channel = channel;
    this.payload = payload;
  }
}

export interface Subscriber {
  /** Receives a message. It may unsubscribe during the call. */
  take(message: Message): void;
  /** Called if it may have missed a message. It must tell its client, as by closing the connection, and may unsubscribe during the call. */
  onMissed?(): void;
}

/** Gauges, and counters since startup. */
export interface PubSubStats {
  /** Names that clients of this node subscribed to. */
  readonly channels: number;
  readonly patterns: number;
  readonly shardChannels: number;
  /** Messages published on this node, and messages forwarded to other nodes, counted once per node. */
  readonly published: number;
  readonly forwarded: number;
  /** Messages delivered to local subscribers, counted once per subscription. */
  readonly delivered: number;
  /** Messages from other nodes that were dropped because the queue was full. */
  readonly dropped: number;
}

export interface PubSubApi {
  /**
   * Subscribes to names. Once `done` reports success, the subscriber receives everything published to them on
   * any connected node. Fails with `overloaded` if there are too many subscriptions.
   */
  subscribe(
    kind: InterestKind,
    names: readonly ByteString[],
    subscriber: Subscriber,
    done: (error: CodedError | undefined) => void,
  ): void;
  /**
   * Ends subscriptions, and ignores names without one. Without `done`, they end immediately. With it, the subscriber
   * receives messages until `done` is called, and from then on no connected node counts it.
   */
  unsubscribe(
    kind: InterestKind,
    names: Iterable<ByteString>,
    subscriber: Subscriber,
    done?: () => void,
  ): void;
  /**
   * Publishes to a channel. `receivers` counts the subscriptions that the message was sent to, on all
   * nodes. `isInDoubt` is true if the message may have been lost on its way to a node that it was waiting for.
   * @param kind `TOPIC_CHANNEL` or `TOPIC_SHARD`
   * @param payload read during the call only
   * @param isRepeatedIfInDoubt the caller then publishes the message again, so its subscribers are not told of a gap
   */
  publish(
    kind: TopicKind,
    channel: ByteString,
    payload: Uint8Array,
    done: (error: CodedError | undefined, receivers: number, isInDoubt?: boolean) => void,
    isRepeatedIfInDoubt?: boolean,
  ): void;
  /** Counts the subscribers of exactly this name, on all connected nodes. */
  count(kind: TopicKind, name: ByteString, done: (subscribers: number) => void): void;
  /** Like `count` without a round trip. It may still include subscribers of other nodes that have just disconnected. */
  countAnnounced(kind: TopicKind, name: ByteString): number;
  /** Returns all names that have a subscriber in the cluster. */
  names(kind: InterestKind): ReadonlySet<ByteString>;
  /** The other nodes that are known to subscribe to a name under `TOPIC_NODES`. */
  subscribedNodes(name: ByteString): readonly string[];
  /** Returns true if this node or another is known to subscribe to a name under `TOPIC_NODES`. */
  hasSubscribedNode(name: ByteString): boolean;
  /** Counts changes of liveness and topology. Notifications of `topicOfKey` may have been lost before each. */
  readonly viewChanges: number;
  readonly stats: PubSubStats;
}
