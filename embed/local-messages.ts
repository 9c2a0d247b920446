/**
 * Publish/subscribe for an embedded node. The application subscribes through the same interface as the node's
 * Redis clients.
 */

import { DureError } from '../client/errors.ts';
import type { Subscription } from '../client/subscription.ts';
import { displayText, utf8ByteString } from '../src/base/bytes.ts';
import type { CodedError } from '../src/base/errors.ts';
import { type PubSubApi, type Subscriber, TOPIC_CHANNEL, TOPIC_PATTERN } from '../src/node/api/pubsub.ts';
import { errorOf } from './local-call.ts';

export class LocalMessages {
  readonly #pubsub: PubSubApi;
  readonly #subscriptions: Set<Subscription<unknown>> = new Set();

  constructor(pubsub: PubSubApi) {
    this.#pubsub = pubsub;
  }

  /** Registers a subscription. Resolves once all reachable nodes know of it. */
  async begin(subscription: Subscription<unknown>): Promise<void> {
    const { topics } = subscription;
    const names = [
      [TOPIC_CHANNEL, topics.channels.map(utf8ByteString)],
      [TOPIC_PATTERN, topics.patterns.map(utf8ByteString)],
    ] as const;
    const subscriber: Subscriber = {
      // Copy the payload, which the node owns.
      take: ({ kind, name, channel, payload }) => {
        const pattern = kind === TOPIC_PATTERN ? displayText(name) : undefined;
        subscription.take(displayText(channel), pattern, new Uint8Array(payload));
      },
      onMissed: () => subscription.missed(),
    };
    this.#subscriptions.add(subscription);
    subscription.ended = () => {
      this.#subscriptions.delete(subscription);
      for (const [kind, topicNames] of names) this.#pubsub.unsubscribe(kind, topicNames, subscriber);
    };
    for (const [kind, topicNames] of names) {
      const error = await new Promise<CodedError | undefined>((resolve) => {
        this.#pubsub.subscribe(kind, topicNames, subscriber, resolve);
      });
      // The subscription ended while it was being propagated, so undo what was just registered.
      if (subscription.isEnded) this.#pubsub.unsubscribe(kind, topicNames, subscriber);
      if (error === undefined) continue;
      subscription.end();
      throw errorOf(error, 'none', true);
    }
    if (subscription.isEnded) throw new DureError('aborted', 'none', false, 'the subscription was ended');
  }

  publish(channel: string, message: Uint8Array): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#pubsub.publish(TOPIC_CHANNEL, utf8ByteString(channel), message, (error, receivers) => {
        if (error === undefined) resolve(receivers);
        else reject(errorOf(error, 'fail', error.code === 'overloaded'));
      });
    });
  }

  close(): void {
    for (const subscription of [...this.#subscriptions]) subscription.end();
  }
}
