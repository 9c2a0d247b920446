/**
 * Orders pub/sub messages for a subscribed connection relative to the replies to its own commands.
 *
 * Since Redis 7.2, a message that a command publishes to its own connection follows the command's reply. In
 * Dure commands are asynchronous, and several run at once. So a message that arrives while commands are
 * running is sent after the reply to the most recently started one. Messages keep their relative order.
 */

import { type PushReply, Replies, type RespValue } from '../../resp/value.ts';

/** Beyond this many bytes, held messages are sent at once: the output limits of the connection then apply to them. */
const heldBytesMax = 1024 * 1024;

/** Receives a reply, or `undefined` if the client disabled replies. */
type Complete = (reply: RespValue | undefined) => void;

/** A started command whose reply has not been passed on yet. */
interface Started {
  readonly complete: Complete;
  isDone: boolean;
  reply: RespValue | undefined;
  readonly messages: { readonly value: PushReply; readonly bytes: Uint8Array }[];
}

export class MessageOrder {
  readonly #push: (bytes: Uint8Array) => void;
  /** In pipeline order. */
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

  /** Registers a starting command, and returns the callback to use in place of `complete`. */
  start(complete: Complete): Complete {
    const own: Started = { complete, isDone: false, reply: undefined, messages: [] };
    this.#started.push(own);
    return (reply) => {
      own.isDone = true;
      // Copy the reply, because the next command may overwrite its bytes.
      own.reply = reply instanceof Uint8Array ? new Uint8Array(reply) : reply;
      this.#release();
    };
  }

  /**
   * Holds a message until the most recently started command has replied.
   * @param bytes the encoded message
   */
  hold(value: PushReply, bytes: Uint8Array): void {
    this.#started.at(-1)!.messages.push({ value, bytes });
    this.#heldBytes += bytes.length;
    if (this.#heldBytes <= heldBytesMax) return;
    this.#heldBytes = 0;
    for (const { messages } of this.#started) for (const held of messages.splice(0)) this.#push(held.bytes);
  }

  /** Drops the messages that would follow the reply to the most recently started command. */
  discard(): void {
    for (const { bytes } of this.#started.at(-1)?.messages.splice(0) ?? []) this.#heldBytes -= bytes.length;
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
