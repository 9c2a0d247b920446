/**
 * Holds the messages of a subscriber whose SUBSCRIBE is in effect but not answered yet.
 *
 * Peers count a subscription as soon as they learn of it, which precedes the answer. A subscriber that is counted must
 * get the message, and may get it only after that answer.
 */

import { Message, type Subscriber } from '../../api/pubsub.ts';

/** Beyond this many bytes, the subscriptions are answered without waiting for the peers any longer. */
export const HELD_BYTES_MAX: number = 32 * 1024 * 1024;
/** Memory overhead of a message, and of each further subscriber that it is held for. */
const messageBytes = 256;
const referenceBytes = 8;

interface HeldMessage {
  readonly message: Message;
  holders: number;
}

interface Hold {
  /** The number of the subscriber's unanswered requests. */
  requests: number;
  readonly messages: HeldMessage[];
}

export class HeldMessages {
  readonly #holds: Map<Subscriber, Hold> = new Map();
  #bytes = 0;
  /** Passes on the messages of the subscriber that is being answered. */
  #release: (() => void) | undefined = undefined;

  get isFull(): boolean {
    return this.#bytes > HELD_BYTES_MAX;
  }

  begin(subscriber: Subscriber): void {
    this.#holds.getOrInsert(subscriber, { requests: 0, messages: [] }).requests++;
  }

  /** Passes a message to each subscriber, or holds it. Those that wait share one copy. */
  deliver(subscribers: ReadonlySet<Subscriber>, message: Message): void {
    this.#release?.();
    let held: HeldMessage | undefined;
    for (const subscriber of subscribers) {
      const hold = this.#holds.size === 0 ? undefined : this.#holds.get(subscriber);
      if (hold === undefined) {
        subscriber.take(message);
        continue;
      }
      if (held === undefined) {
        const { kind, name, channel, payload } = message;
        held = { message: new Message(kind, name, channel, new Uint8Array(payload)), holders: 0 };
        this.#bytes += bytesOfMessage(message);
      }
      held.holders++;
      this.#bytes += referenceBytes;
      hold.messages.push(held);
    }
  }

  /**
   * Calls `answer`, and then passes the subscriber's messages to `take`. `answer` may go on to run later commands, so
   * the held messages are released earlier if one of those publishes.
   */
  end(subscriber: Subscriber, answer: () => void, take: (message: Message) => void): void {
    this.#release?.();
    const hold = this.#holds.get(subscriber)!;
    const due = hold.messages.splice(0);
    if (--hold.requests === 0) this.#holds.delete(subscriber);
    this.#release = () => {
      this.#release = undefined;
      for (const held of due) {
        this.#bytes -= referenceBytes + (--held.holders === 0 ? bytesOfMessage(held.message) : 0);
        take(held.message);
      }
    };
    answer();
    this.#release?.();
  }
}

function bytesOfMessage({ channel, payload }: Message): number {
  return channel.length + payload.length + messageBytes;
}
