/**
 * Multiplexes a client's subscriptions onto one connection, and resubscribes on another when it is lost. Each
 * channel or pattern is subscribed to once, however many subscriptions use it.
 */

import { utf8Text } from '../src/base/bytes.ts';
import { ErrorReply, type PushReply, type RespValue } from '../src/resp/value.ts';
import { type Connection, Internal } from './connection.ts';
import type { Engine, NodeWatcher } from './engine.ts';
import { DureError } from './errors.ts';
import type { Subscription } from './subscription.ts';

type Kind = 'SUBSCRIBE' | 'PSUBSCRIBE';

/** A channel or pattern with at least one subscription. */
interface Topic {
  readonly kind: Kind;
  readonly name: string;
  readonly subscriptions: Set<Subscription<unknown>>;
  /** The connection on which the subscribe command was sent, and whether the node has confirmed it. */
  askedOn: Connection | undefined;
  isHeard: boolean;
}

interface Beginning {
  readonly subscription: Subscription<unknown>;
  readonly resolve: () => void;
  readonly reject: (error: DureError) => void;
}

/** Delay before retrying a rejected subscribe command. */
const againMs = 250;

const textOf = (value: RespValue | undefined): string => (value instanceof Uint8Array ? utf8Text(value) : '');

export class Subscriptions implements NodeWatcher {
  readonly #engine: Engine;
  readonly #topics: Map<string, Topic> = new Map();
  readonly #beginning: Set<Beginning> = new Set();
  #connection: Connection | undefined;
  /** Subscriptions that lost their connection and are not resubscribed yet. */
  #gap: Set<Subscription<unknown>> = new Set();
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(engine: Engine) {
    this.#engine = engine;
    engine.watchers.push(this);
  }

  /** Registers a subscription. Resolves once a node has confirmed all of its topics. */
  async begin(subscription: Subscription<unknown>, deadlineMs: number): Promise<void> {
    if (this.#closed) throw new DureError('closed', 'none', false, 'the client is closed');
    const { channels, patterns } = subscription.topics;
    for (const name of channels) this.#want('SUBSCRIBE', name, subscription);
    for (const name of patterns) this.#want('PSUBSCRIBE', name, subscription);
    await new Promise<void>((resolve, reject) => {
      const beginning: Beginning = {
        subscription,
        resolve: () => this.#began(beginning, timer, resolve),
        reject: (error) => {
          this.#began(beginning, timer, () => reject(error));
          subscription.end();
        },
      };
      const late = (): void => {
        const message = 'no node confirmed the subscription within the deadline';
        beginning.reject(new DureError('deadline-exceeded', 'none', true, message));
      };
      const timer = setTimeout(late, deadlineMs);
      subscription.ended = () => {
        this.#end(subscription);
        beginning.reject(new DureError('aborted', 'none', false, 'the subscription was ended'));
      };
      this.#beginning.add(beginning);
      this.#settle();
    });
  }

  #began(beginning: Beginning, timer: NodeJS.Timeout, then: () => void): void {
    clearTimeout(timer);
    if (this.#beginning.delete(beginning)) then();
  }

  #want(kind: Kind, name: string, subscription: Subscription<unknown>): void {
    const known = this.#topics.get(`${kind} ${name}`);
    if (known !== undefined) known.subscriptions.add(subscription);
    else {
      const subscriptions = new Set([subscription]);
      this.#topics.set(`${kind} ${name}`, { kind, name, subscriptions, askedOn: undefined, isHeard: false });
    }
  }

  #end(subscription: Subscription<unknown>): void {
    this.#gap.delete(subscription);
    for (const [key, { kind, name, subscriptions, askedOn }] of this.#topics) {
      if (!subscriptions.delete(subscription) || subscriptions.size > 0) continue;
      this.#topics.delete(key);
      const word = kind === 'SUBSCRIBE' ? 'UNSUBSCRIBE' : 'PUNSUBSCRIBE';
      if (askedOn?.ready === true) askedOn.send(new Internal([word, name], () => {}));
    }
  }

  /** Sends a subscribe command for every topic that is not yet requested on the current connection. */
  #settle(): void {
    if (this.#closed || this.#topics.size === 0) return;
    if (this.#connection?.ready !== true) this.#connection = this.#engine.connection();
    const connection = this.#connection;
    if (connection === undefined) return;
    for (const topic of this.#topics.values()) {
      if (topic.askedOn === connection) continue;
      const { kind, name } = topic;
      topic.isHeard = false;
      topic.askedOn = connection;
      const isSent = connection.send(new Internal([kind, name], (reply) => this.#answered(topic, reply)));
      if (!isSent) this.#again(topic);
    }
  }

  #again(topic: Topic): void {
    topic.askedOn = undefined;
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#settle();
    }, againMs);
  }

  #answered(topic: Topic, reply: RespValue): void {
    if (reply instanceof ErrorReply) {
      for (const { subscription, reject } of [...this.#beginning]) {
        if (topic.subscriptions.has(subscription))
          reject(new DureError(reply.code, 'none', false, reply.text));
      }
      if (topic.subscriptions.size > 0) this.#again(topic);
      return;
    }
    topic.isHeard = true;
    const silent = new Set<Subscription<unknown>>();
    for (const { isHeard, subscriptions } of this.#topics.values()) {
      if (!isHeard) for (const subscription of subscriptions) silent.add(subscription);
    }
    for (const { subscription, resolve } of [...this.#beginning]) if (!silent.has(subscription)) resolve();
    for (const subscription of this.#gap) {
      if (silent.has(subscription)) continue;
      this.#gap.delete(subscription);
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
    const own = new Uint8Array(value);
    for (const subscription of [...topic.subscriptions]) {
      subscription.take(isPattern ? textOf(second) : name, isPattern ? name : undefined, own);
    }
  }

  lost(): void {
    if (this.#connection === undefined || this.#connection.ready) return;
    this.#connection = undefined;
    for (const { isHeard, subscriptions } of this.#topics.values()) {
      if (isHeard) for (const subscription of subscriptions) this.#gap.add(subscription);
    }
    this.#settle();
  }

  available(): void {
    this.#settle();
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
    for (const { subscriptions } of [...this.#topics.values()]) {
      for (const subscription of [...subscriptions]) subscription.end();
    }
  }
}
