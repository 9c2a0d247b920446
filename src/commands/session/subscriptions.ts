/** The pub/sub subscriptions of one connection, and the delivery of messages to it. */

import { type ByteString, ByteWriter, bytesOf } from '../../base/bytes.ts';
import {
  type Message,
  type PubSubApi,
  type Subscriber,
  TOPIC_CHANNEL,
  TOPIC_PATTERN,
  TOPIC_SHARD,
  type TopicKind,
} from '../../node/api/pubsub.ts';
import { encodeReply } from '../../resp/encoder.ts';
import { PushReply } from '../../resp/value.ts';
import type { Account } from '../../users/account.ts';
import { notificationNeeds } from '../../users/needs.ts';
import { MessageOrder } from './message-order.ts';

const kinds = [TOPIC_CHANNEL, TOPIC_PATTERN, TOPIC_SHARD] as const;

/** The message type, by subscription kind. */
const messageTypes: readonly string[] = ['message', 'pmessage', 'smessage'];

/** The part of `Session` that delivery needs. */
export interface SubscriberSession {
  readonly protocol: 2 | 3;
  readonly account: Account;
  readonly link: { push(message: Uint8Array): void; close(when: 'at-once'): void };
}

export class Subscriptions implements Subscriber {
  readonly #pubsub: PubSubApi;
  readonly #session: SubscriberSession;
  /** The subscribed channels and patterns, by kind. */
  readonly names: readonly Set<ByteString>[] = [new Set(), new Set(), new Set()];
  readonly order: MessageOrder;

  constructor(pubsub: PubSubApi, session: SubscriberSession) {
    this.#pubsub = pubsub;
    this.#session = session;
    this.order = new MessageOrder((bytes) => session.link.push(bytes));
  }

  /** The number of subscriptions of all kinds. */
  get size(): number {
    return this.names.reduce((sum, { size }) => sum + size, 0);
  }

  /** Returns the subscription count that replies report. Channels and patterns are counted together. */
  countOf(kind: TopicKind): number {
    if (kind === TOPIC_SHARD) return this.names[TOPIC_SHARD]!.size;
    return this.names[TOPIC_CHANNEL]!.size + this.names[TOPIC_PATTERN]!.size;
  }

  take(message: Message): void {
    const { protocol, link, account } = this.#session;
    if (!mayReceive(account, message)) return;
    let bytes = message.encoded[protocol];
    if (bytes === undefined) {
      bytes = encode(message, protocol);
      message.encoded[protocol] = bytes;
    }
    if (!this.order.isHolding) link.push(bytes);
    else this.order.hold(pushOf({ ...message, payload: new Uint8Array(message.payload) }), bytes);
  }

  /** As with Redis, the client learns of a gap by losing its connection. */
  onMissed(): void {
    this.#session.link.close('at-once');
  }

  /** Ends all subscriptions, and calls `done` once no node counts them. */
  leave(done: () => void): void {
    let left = kinds.length;
    for (const kind of kinds) {
      this.#pubsub.unsubscribe(kind, this.names[kind]!, this, () => {
        this.names[kind]!.clear();
        if (--left === 0) done();
      });
    }
  }

  /** Ends all subscriptions immediately. */
  end(): void {
    for (const kind of kinds) {
      this.#pubsub.unsubscribe(kind, this.names[kind]!, this);
      this.names[kind]!.clear();
    }
  }
}

/** Returns true if the user may receive a message of a channel to which it has subscribed. */
export function mayReceive(account: Account, { channel, payload }: Message): boolean {
  return account.permissions === undefined || account.meets(notificationNeeds(channel, payload));
}

function pushOf({ kind, name, channel, payload }: Message): PushReply {
  const names = kind === TOPIC_PATTERN ? [bytesOf(name), bytesOf(channel)] : [bytesOf(channel)];
  return new PushReply([messageTypes[kind]!, ...names, payload]);
}

/**
 * Encodes a message into a new buffer, because the bytes are shared by many connections and may stay queued.
 */
function encode(message: Message, protocol: 2 | 3): Uint8Array {
  const { name, channel, payload } = message;
  const writer = new ByteWriter(name.length + channel.length + payload.length + 80);
  encodeReply(writer, pushOf(message), protocol);
  return writer.view();
}
