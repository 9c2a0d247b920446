/**
 * Delivers messages to local subscribers in arrival order, within a budget per iteration so that a flood
 * cannot starve other clients. The excess waits for the next iteration.
 */

import type { ByteString } from '../../../base/bytes.ts';
import type { TopicKind } from '../../api/pubsub.ts';
import type { SubscriptionTable } from './subscription-table.ts';

/** The budget per iteration, in deliveries weighted by message size: about three milliseconds. */
const costMax = 30_000;
/** A message of this size costs twice as much as an empty one. */
const costBytes = 2048;
/** Maximum size of the queue. */
const waitingBytesMax = 64 * 1024 * 1024;
/** Memory overhead per queued message. */
const messageBytes = 128;

interface QueuedMessage {
  readonly kind: TopicKind;
  readonly channel: ByteString;
  readonly payload: Uint8Array;
  readonly done: (receivers: number) => void;
}

export class DeliveryQueue {
  readonly #subscriptions: SubscriptionTable;
  readonly #wake: () => void;
  #waiting: QueuedMessage[] = [];
  #waitingAt = 0;
  #waitingBytes = 0;
  #cost = 0;
  delivered = 0;
  dropped = 0;

  constructor(subscriptions: SubscriptionTable, wake: () => void) {
    this.#subscriptions = subscriptions;
    this.#wake = wake;
  }

  /**
   * Delivers a message now, or queues it.
   *
   * @param payload copied if the message is queued
   * @param done receives the number of subscriptions that it was delivered to
   * @returns false if the queue is full and the message was dropped
   */
  submit(
    kind: TopicKind,
    channel: ByteString,
    payload: Uint8Array,
    done: (receivers: number) => void,
  ): boolean {
    if (this.#waiting.length === 0 && this.#cost < costMax) {
      done(this.#deliver(kind, channel, payload));
      return true;
    }
    const bytes = channel.length + payload.length + messageBytes;
    if (this.#waitingBytes + bytes > waitingBytesMax) {
      this.dropped++;
      return false;
    }
    this.#waitingBytes += bytes;
    this.#waiting.push({ kind, channel, payload: payload.slice(), done });
    this.#wake();
    return true;
  }

  #deliver(kind: TopicKind, channel: ByteString, payload: Uint8Array): number {
    const receivers = this.#subscriptions.deliver(kind, channel, payload);
    // The budget is reset at the end of the iteration.
    if (this.#cost === 0 && receivers > 0) this.#wake();
    this.#cost += receivers * (1 + payload.length / costBytes);
    this.delivered += receivers;
    return receivers;
  }

  endIteration(): void {
    this.#cost = 0;
    if (this.#waiting.length === 0) return;
    while (this.#waitingAt < this.#waiting.length && this.#cost < costMax) {
      const { kind, channel, payload, done } = this.#waiting[this.#waitingAt++]!;
      this.#waitingBytes -= channel.length + payload.length + messageBytes;
      done(this.#deliver(kind, channel, payload));
    }
    if (this.#waitingAt < this.#waiting.length) this.#wake();
    if (this.#waitingAt * 2 < this.#waiting.length) return;
    this.#waiting = this.#waiting.slice(this.#waitingAt);
    this.#waitingAt = 0;
  }
}
