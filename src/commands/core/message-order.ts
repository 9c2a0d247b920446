/**
 * Orders the messages for a subscribed connection with the replies to its own commands.
 *
 * Since Redis 7.2 a message that a command publishes to its own connection follows the command's reply. Here a command takes its
 * time, and several run at once. So every message that arrives while commands are running is sent behind the reply to the one
 * that started last. Messages keep their order among themselves.
 */

import { type PushReply, Replies, type RespValue } from '../../resp/value.ts';

/** Beyond this many bytes, held messages are sent at once: the output limits of the connection then apply to them. */
const heldBytesMax = 1024 * 1024;

/** Takes a reply; `undefined` where the client wants none. */
type Complete = (reply: RespValue | undefined) => void;

/** A command that has started, and whose reply is not passed on yet. */
interface Started {
  readonly complete: Complete;
  isDone: boolean;
  reply: RespValue | undefined;
  readonly messages: { readonly value: PushReply; readonly bytes: Uint8Array }[];
}

export class MessageOrder {
  readonly #push: (bytes: Uint8Array) => void;
  /** In the order of the pipeline. */
  readonly #started: Started[] = [];
  #heldBytes = 0;

  /** @param push sends a message at once */
  constructor(push: (bytes: Uint8Array) => void) {
    this.#push = push;
  }

  /** True while messages must go to `hold`. */
  get isHolding(): boolean {
    return this.#started.length > 0;
  }

  /** A command starts. @returns what takes its reply in place of `complete` */
  start(complete: Complete): Complete {
    const own: Started = { complete, isDone: false, reply: undefined, messages: [] };
    this.#started.push(own);
    return (reply) => {
      own.isDone = true;
      // The next command may write over the bytes of a reply.
      own.reply = reply instanceof Uint8Array ? new Uint8Array(reply) : reply;
      this.#release();
    };
  }

  /** @param bytes the message encoded */
  hold(value: PushReply, bytes: Uint8Array): void {
    this.#started.at(-1)!.messages.push({ value, bytes });
    this.#heldBytes += bytes.length;
    if (this.#heldBytes <= heldBytesMax) return;
    this.#heldBytes = 0;
    for (const { messages } of this.#started) for (const held of messages.splice(0)) this.#push(held.bytes);
  }

  #release(): void {
    while (this.#started[0]?.isDone) {
      const { complete, reply, messages } = this.#started.shift()!;
      for (const { bytes } of messages) this.#heldBytes -= bytes.length;
      const values = messages.map(({ value }) => value);
      if (values.length === 0) complete(reply);
      else complete(new Replies(reply === undefined ? values : [reply, ...values]));
    }
  }
}
