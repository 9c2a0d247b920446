/** The subscriptions of this node's clients, and delivery to them. */

import type { ByteString } from '../../../base/bytes.ts';
import { matchesGlob } from '../../../base/glob.ts';
import {
  type InterestKind,
  isTopicOfKey,
  Message,
  type Subscriber,
  TOPIC_CHANNEL,
  TOPIC_NODES,
  TOPIC_PATTERN,
  type TopicKind,
} from '../../api/pubsub.ts';

/** The heap that a subscription takes, without its name: its topic, that topic's set, and the entry of its connection. */
const subscriptionBytes = 384;

export function bytesOfSubscriptions(names: readonly ByteString[]): number {
  return names.reduce((sum, { length }) => sum + length + subscriptionBytes, 0);
}

/** A name with active or pending subscriptions. */
interface Topic {
  readonly subscribers: Set<Subscriber>;
  /** Number of subscriptions that wait for the peers' acknowledgements. */
  expected: number;
}

export class SubscriptionTable {
  /** By kind. */
  readonly #topics: readonly Map<ByteString, Topic>[] = [new Map(), new Map(), new Map(), new Map()];
  /** Estimated memory of all subscriptions. */
  bytes = 0;
  /** The number of `topicOfKey` names. */
  keyTopics = 0;

  /** Registers a pending subscription. Returns true if the name is new. */
  expect(kind: InterestKind, name: ByteString): boolean {
    const topics = this.#topics[kind]!;
    this.bytes += name.length + subscriptionBytes;
    const topic = topics.get(name);
    if (topic !== undefined) {
      topic.expected++;
      return false;
    }
    topics.set(name, { subscribers: new Set(), expected: 1 });
    if (isTopicOfKey(kind, name)) this.keyTopics++;
    return true;
  }

  /** Activates a pending subscription. */
  add(kind: InterestKind, name: ByteString, subscriber: Subscriber): void {
    const topic = this.#topics[kind]!.get(name)!;
    topic.expected--;
    if (topic.subscribers.has(subscriber)) this.bytes -= name.length + subscriptionBytes;
    else topic.subscribers.add(subscriber);
  }

  /** Removes a subscription. Returns true if it was the last one for the name. */
  remove(kind: InterestKind, name: ByteString, subscriber: Subscriber): boolean {
    const topic = this.#topics[kind]!.get(name);
    if (topic?.subscribers.delete(subscriber) !== true) return false;
    this.bytes -= name.length + subscriptionBytes;
    if (topic.subscribers.size + topic.expected > 0) return false;
    this.#topics[kind]!.delete(name);
    if (isTopicOfKey(kind, name)) this.keyTopics--;
    return true;
  }

  has(kind: InterestKind, name: ByteString): boolean {
    return this.#topics[kind]!.has(name);
  }

  names(kind: InterestKind): IterableIterator<ByteString> {
    return this.#topics[kind]!.keys();
  }

  size(kind: InterestKind): number {
    return this.#topics[kind]!.size;
  }

  /** Returns the number of subscribers to exactly this name. */
  count(kind: TopicKind, name: ByteString): number {
    return this.#topics[kind]!.get(name)?.subscribers.size ?? 0;
  }

  /** Delivers a message to all matching subscriptions, and returns their number. */
  deliver(kind: InterestKind, channel: ByteString, payload: Uint8Array): number {
    const topic = this.#topics[kind]!.get(channel);
    let count = topic === undefined ? 0 : deliverTo(topic, new Message(kind, channel, channel, payload));
    if (kind !== TOPIC_CHANNEL) return count;
    for (const [pattern, matching] of this.#topics[TOPIC_PATTERN]!) {
      if (!matchesGlob(pattern, channel)) continue;
      count += deliverTo(matching, new Message(TOPIC_PATTERN, pattern, channel, payload));
    }
    return count;
  }

  /** Calls `onMissed` of the subscribers that a message on a channel would reach, or without a channel of all clients. */
  reportMissed(channel: { readonly kind: TopicKind; readonly name: ByteString } | undefined): void {
    const affected: Set<Subscriber> = new Set();
    const add = (topic: Topic | undefined): void => {
      for (const subscriber of topic?.subscribers ?? []) affected.add(subscriber);
    };
    if (channel === undefined)
      for (const topics of this.#topics.slice(0, TOPIC_NODES)) topics.values().forEach(add);
    else add(this.#topics[channel.kind]!.get(channel.name));
    if (channel?.kind === TOPIC_CHANNEL)
      for (const [pattern, topic] of this.#topics[TOPIC_PATTERN]!)
        if (matchesGlob(pattern, channel.name)) add(topic);
    for (const subscriber of affected) subscriber.onMissed?.();
  }
}

function deliverTo({ subscribers }: Topic, message: Message): number {
  // Count first, because delivery may close a subscriber and remove its subscription.
  const count = subscribers.size;
  for (const subscriber of subscribers) subscriber.take(message);
  return count;
}
