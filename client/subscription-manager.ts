/**
 * Multiplexes a client's subscriptions onto one connection, and resubscribes on another when it is lost. Each
 * channel or pattern is subscribed to once, however many subscriptions use it.
 */

import { ErrorReply, type PushReply, type RespValue } from '../src/resp/value.ts';
import type { CallRouter, NodeWatcher } from './call-router.ts';
import { type Connection, InternalRequest } from './connection.ts';
import { DureError } from './errors.ts';
import type { Subscription } from './subscription.ts';
import { textOf } from './topology.ts';

type Kind = 'SUBSCRIBE' | 'PSUBSCRIBE';

/** A channel or pattern with at least one subscription. */
interface Topic {
  readonly kind: Kind;
  readonly name: string;
  readonly subscriptions: Set<Subscription<unknown>>;
  /** The connection on which the subscribe command was sent, and whether the node has confirmed it. */
  sentOn: Connection | undefined;
  isConfirmed: boolean;
}

interface PendingSubscription {
  readonly subscription: Subscription<unknown>;
  readonly resolve: () => void;
  readonly reject: (error: DureError) => void;
}

/** Delay before retrying a rejected subscribe command. */
const retryDelayMs = 250;

export class SubscriptionManager implements NodeWatcher {
  readonly #router: CallRouter;
  readonly #topics: Map<string, Topic> = new Map();
  readonly #pending: Set<PendingSubscription> = new Set();
  #connection: Connection | undefined;
  /** Subscriptions that lost their connection and are not resubscribed yet. */
  #interrupted: Set<Subscription<unknown>> = new Set();
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(router: CallRouter) {
    this.#router = router;
    router.watchers.push(this);
  }

  /** Registers a subscription. Resolves once a node has confirmed all of its topics. */
  async begin(subscription: Subscription<unknown>, deadlineMs: number): Promise<void> {
    if (this.#closed) throw new DureError('closed', 'none', false, 'the client is closed');
    const { channels, patterns } = subscription.topics;
    for (const name of channels) this.#addTopic('SUBSCRIBE', name, subscription);
    for (const name of patterns) this.#addTopic('PSUBSCRIBE', name, subscription);
    await new Promise<void>((resolve, reject) => {
      const pending: PendingSubscription = {
        subscription,
        resolve: () => this.#finishPending(pending, timer, resolve),
        reject: (error) => {
          this.#finishPending(pending, timer, () => reject(error));
          subscription.end();
        },
      };
      const onTimeout = (): void => {
        const message = 'no node confirmed the subscription within the deadline';
        pending.reject(new DureError('deadline-exceeded', 'none', true, message));
      };
      const timer = setTimeout(onTimeout, deadlineMs);
      subscription.ended = () => {
        this.#end(subscription);
        pending.reject(new DureError('aborted', 'none', false, 'the subscription was ended'));
      };
      this.#pending.add(pending);
      this.#sendSubscribes();
    });
  }

  #finishPending(pending: PendingSubscription, timer: NodeJS.Timeout, then: () => void): void {
    clearTimeout(timer);
    if (this.#pending.delete(pending)) then();
  }

  #addTopic(kind: Kind, name: string, subscription: Subscription<unknown>): void {
    const known = this.#topics.get(`${kind} ${name}`);
    if (known !== undefined) known.subscriptions.add(subscription);
    else {
      const subscriptions = new Set([subscription]);
      this.#topics.set(`${kind} ${name}`, {
        kind,
        name,
        subscriptions,
        sentOn: undefined,
        isConfirmed: false,
      });
    }
  }

  #end(subscription: Subscription<unknown>): void {
    this.#interrupted.delete(subscription);
    for (const [key, { kind, name, subscriptions, sentOn }] of this.#topics) {
      if (!subscriptions.delete(subscription) || subscriptions.size > 0) continue;
      this.#topics.delete(key);
      const command = kind === 'SUBSCRIBE' ? 'UNSUBSCRIBE' : 'PUNSUBSCRIBE';
      if (sentOn?.ready === true) sentOn.send(new InternalRequest([command, name], () => {}));
    }
  }

  /** Sends a subscribe command for every topic that is not yet requested on the current connection. */
  #sendSubscribes(): void {
    if (this.#closed || this.#topics.size === 0) return;
    if (this.#connection?.ready !== true) this.#connection = this.#router.connection();
    const connection = this.#connection;
    if (connection === undefined) return;
    for (const topic of this.#topics.values()) {
      if (topic.sentOn === connection) continue;
      const { kind, name } = topic;
      topic.isConfirmed = false;
      topic.sentOn = connection;
      const isSent = connection.send(
        new InternalRequest([kind, name], (reply) => this.#onReply(topic, reply)),
      );
      if (!isSent) this.#retryLater(topic);
    }
  }

  #retryLater(topic: Topic): void {
    topic.sentOn = undefined;
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#sendSubscribes();
    }, retryDelayMs);
  }

  #onReply(topic: Topic, reply: RespValue): void {
    if (reply instanceof ErrorReply) {
      for (const { subscription, reject } of [...this.#pending]) {
        if (topic.subscriptions.has(subscription))
          reject(new DureError(reply.code, 'none', false, reply.text));
      }
      if (topic.subscriptions.size > 0) this.#retryLater(topic);
      return;
    }
    topic.isConfirmed = true;
    const unconfirmed = new Set<Subscription<unknown>>();
    for (const { isConfirmed, subscriptions } of this.#topics.values()) {
      if (!isConfirmed) for (const subscription of subscriptions) unconfirmed.add(subscription);
    }
    for (const { subscription, resolve } of [...this.#pending]) if (!unconfirmed.has(subscription)) resolve();
    for (const subscription of this.#interrupted) {
      if (unconfirmed.has(subscription)) continue;
      this.#interrupted.delete(subscription);
      subscription.missed();
    }
  }

  // `NodeWatcher` implementation.

  pushed({ items: [kind, first, second, third] }: PushReply): void {
    const isPattern = textOf(kind) === 'pmessage';
    if (!isPattern && textOf(kind) !== 'message') return;
    const name = textOf(first);
    const topic = this.#topics.get(`${isPattern ? 'PSUBSCRIBE' : 'SUBSCRIBE'} ${name}`);
    const value = isPattern ? third : second;
    if (topic === undefined || !(value instanceof Uint8Array)) return;
    // Copy the bytes, which are a view into a larger receive buffer.
    const copy = new Uint8Array(value);
    for (const subscription of [...topic.subscriptions]) {
      subscription.take(isPattern ? textOf(second) : name, isPattern ? name : undefined, copy);
    }
  }

  lost(): void {
    if (this.#connection === undefined || this.#connection.ready) return;
    this.#connection = undefined;
    for (const { isConfirmed, subscriptions } of this.#topics.values()) {
      if (isConfirmed) for (const subscription of subscriptions) this.#interrupted.add(subscription);
    }
    this.#sendSubscribes();
  }

  available(): void {
    this.#sendSubscribes();
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
    for (const { subscriptions } of [...this.#topics.values()]) {
      for (const subscription of [...subscriptions]) subscription.end();
    }
  }
}
