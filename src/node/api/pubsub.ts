/**
 * Publish and subscribe, as upper layers see it. What is promised is told in docs/coding/publish-subscribe.md.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { InterestKind, TopicKind } from '../../wire/pubsub-messages.ts';

export {
  type InterestKind,
  TOPIC_CHANNEL,
  TOPIC_NODES,
  TOPIC_PATTERN,
  TOPIC_SHARD,
  type TopicKind,
} from '../../wire/pubsub-messages.ts';

/** Channel and payload together: what fits in a message between nodes, bytes. */
export const MESSAGE_BYTES_MAX: number = 7 * 1024 * 1024;

/**
 * The name under `TOPIC_NODES` by which a subscriber is told that a key has changed, once a turn, without a payload. Such a word may
 * be lost.
 */
export function topicOfKey(key: ByteString): ByteString {
  return `+${key}`;
}

/** What one subscription gets of a message that was published. */
export class Message {
  /** Of the subscription that it came by. */
  readonly kind: InterestKind;
  /** The pattern that matched, for `TOPIC_PATTERN`; else the channel. */
  readonly name: ByteString;
  readonly channel: ByteString;
  /** Good only while it is handed over. */
  readonly payload: Uint8Array;
  /** It as it is sent to clients, by the version of their protocol: whoever needs it first makes it, for all. */
  readonly encoded: (Uint8Array | undefined)[] = [];

  constructor(kind: InterestKind, name: ByteString, channel: ByteString, payload: Uint8Array) {
    this.kind = kind;
    this.name = name;
    this.channel = channel;
    this.payload = payload;
  }
}

export interface Subscriber {
  /** Takes a message. It may unsubscribe while it does. */
  take(message: Message): void;
}

/** Gauges, and counters since start. */
export interface PubSubFigures {
  /** Names that clients of this node subscribed to. */
  readonly channels: number;
  readonly patterns: number;
  readonly shardChannels: number;
  /** Messages published at this node; messages sent to other nodes for their subscribers, one a node. */
  readonly published: number;
  readonly forwarded: number;
  /** Messages handed to subscribers of this node, one a subscription. */
  readonly delivered: number;
  /** Messages of other nodes that were dropped because too many waited here. */
  readonly dropped: number;
}

export interface PubSubApi {
  /**
   * Subscribes to names. When `done` was called without an error the subscriber gets whatever is published to them
   * from then on, at any node that this one is connected to. `overloaded`: there are too many subscriptions.
   */
  subscribe(
    kind: InterestKind,
    names: readonly ByteString[],
    subscriber: Subscriber,
    done: (error: CodedError | undefined) => void,
  ): void;
  /** Ends subscriptions, at once. Names that there is none to are passed over. */
  unsubscribe(kind: InterestKind, names: Iterable<ByteString>, subscriber: Subscriber): void;
  /**
   * Publishes to a channel. `receivers` are the subscriptions, on all nodes that answered, that it was handed to.
   * @param kind `TOPIC_CHANNEL` or `TOPIC_SHARD`
   * @param payload read during the call only
   */
  publish(
    kind: TopicKind,
    channel: ByteString,
    payload: Uint8Array,
    done: (error: CodedError | undefined, receivers: number) => void,
  ): void;
  /** How many subscribed to just this name, on all nodes that answer. */
  count(kind: TopicKind, name: ByteString, done: (subscribers: number) => void): void;
  /** A lower bound of `count` without a round trip: the subscribers of this node, and one for each live peer that has any. */
  countAtLeast(kind: TopicKind, name: ByteString): number;
  /** All names that somebody in the cluster subscribed to. */
  names(kind: TopicKind): ReadonlySet<ByteString>;
  /** The other nodes that are known to subscribe to a name under `TOPIC_NODES`. */
  subscribedNodes(name: ByteString): readonly string[];
  readonly figures: PubSubFigures;
}
