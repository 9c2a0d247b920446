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
import { HeldMessages } from './held-messages.ts';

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
  /** The subscribers that peers are to count no longer. They receive messages until the peers know that. */
  leaving: Set<Subscriber> | undefined;
}

export class SubscriptionTable {
  /** By kind. */
  readonly #topics: readonly Map<ByteString, Topic>[] = [new Map(), new Map(), new Map(), new Map()];
  /** Estimated memory of all subscriptions. */
  bytes = 0;
  /** The number of `topicOfKey` names. */
  keyTopics = 0;
  readonly held: HeldMessages = new HeldMessages();

  /** Registers a pending subscription. Returns true if the name is new. */
  expect(kind: InterestKind, name: ByteString): boolean {
    const topics = this.#topics[kind]!;
    this.bytes += name.length + subscriptionBytes;
    const topic = topics.get(name);
    if (topic !== undefined) {
      topic.expected++;
      return false;
    }
    topics.set(name, { subscribers: new Set(), expected: 1, leaving: undefined });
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

  /** Stops announcing a subscription, which stays active until `remove`. Returns false if there is none. */
  leave(kind: InterestKind, name: ByteString, subscriber: Subscriber): boolean {
    const topic = this.#topics[kind]!.get(name);
    if (topic?.subscribers.has(subscriber) !== true) return false;
    topic.leaving ??= new Set();
    topic.leaving.add(subscriber);
    return true;
  }

  /** Removes a subscription. Returns true if that changes `announced`. */
  remove(kind: InterestKind, name: ByteString, subscriber: Subscriber): boolean {
    const topic = this.#topics[kind]!.get(name);
    if (topic?.subscribers.delete(subscriber) !== true) return false;
    const wasCounted = topic.leaving?.delete(subscriber) !== true && kind !== TOPIC_NODES;
    if (topic.leaving?.size === 0) topic.leaving = undefined;
    this.bytes -= name.length + subscriptionBytes;
    if (topic.subscribers.size + topic.expected > 0) return wasCounted;
    this.#topics[kind]!.delete(name);
    if (isTopicOfKey(kind, name)) this.keyTopics--;
    return true;
  }

  /** Returns `TopicChange.subscribers`. Nothing counts the subscribers of a node topic, so they are announced as one. */
  announced(kind: InterestKind, name: ByteString): number | undefined {
    const topic = this.#topics[kind]!.get(name);
    if (topic === undefined) return undefined;
    return kind === TOPIC_NODES ? 1 : topic.subscribers.size - (topic.leaving?.size ?? 0);
  }

  isSubscribed(kind: InterestKind, name: ByteString, subscriber: Subscriber): boolean {
    return this.#topics[kind]!.get(name)?.subscribers.has(subscriber) === true;
  }

  has(kind: InterestKind, name: ByteString): boolean {
    return this.#topics[kind]!.has(name);
  }

  names(kind: InterestKind): MapIterator<ByteString> {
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
    let count =
      topic === undefined ? 0 : this.#deliverTo(topic, new Message(kind, channel, channel, payload));
    if (kind !== TOPIC_CHANNEL) return count;
    for (const [pattern, matching] of this.#topics[TOPIC_PATTERN]!) {
      if (!matchesGlob(pattern, channel)) continue;
      count += this.#deliverTo(matching, new Message(TOPIC_PATTERN, pattern, channel, payload));
    }
    return count;
  }

  #deliverTo({ subscribers }: Topic, message: Message): number {
    // Count first, because delivery may close a subscriber and remove its subscription.
    const count = subscribers.size;
    this.held.deliver(subscribers, message);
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
