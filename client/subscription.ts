/**
 * A pub/sub subscription, consumed by async iteration or by a listener. Its creator feeds it messages:
 * `subscription-manager.ts` for a client, `local-messages.ts` for an embedded node.
 */

import { utf8Bytes, utf8Text } from '../src/base/bytes.ts';
import { type Codec, decodeWith, encodeWith } from './codec.ts';
import { DureError, invalid } from './errors.ts';
import { runCallback } from './events.ts';
import { checkOptionNames, SUBSCRIBE_NAMES, TOPICS_NAMES } from './option-names.ts';

/** A message received by a subscription. */
export interface Message<M> {
  readonly channel: string;
  /** The pattern that matched the channel, or undefined for a channel subscription. */
  readonly pattern: string | undefined;
  readonly value: M;
}

/** What to subscribe to: one channel, several channels, or channels and glob patterns such as `chat:*`. */
export type Topics =
  | string
  | readonly string[]
  | { readonly channels?: readonly string[]; readonly patterns?: readonly string[] };

export interface SubscribeOptions<M> {
  /** Decodes messages. Default: JSON, with a message that is not valid JSON returned as a string. */
  readonly codec?: Codec<M> | undefined;
  /** Ends the subscription. */
  readonly signal?: AbortSignal | undefined;
  /** Time limit for establishing the subscription, in milliseconds. Default: the client's `deadlineMs`. */
  readonly deadlineMs?: number | undefined;
  /**
   * Called after the client has resubscribed following a lost connection. Messages published in between were
   * missed.
   */
  readonly onGap?: (() => void) | undefined;
  /**
   * Maximum size of the messages buffered for the iterator, in bytes. If it is exceeded, the subscription
   * ends and the iterator throws `overloaded`. Default 16 MiB.
   */
  readonly waitingBytesMax?: number | undefined;
}

/** A callback that receives each message of a subscription. */
export type MessageListener<M> = (message: Message<M>) => void;

/** Estimated memory overhead of a buffered message. */
const messageOverheadBytes = 100;

const defaultCodec: Codec<unknown> = {
  encode: (value) => utf8Bytes(JSON.stringify(value)),
  decode: (bytes) => {
    const text = utf8Text(bytes);
    try {
      return JSON.parse(text) as unknown;
    } catch {
      return text;
    }
  },
};

/**
 * Encodes a message for publishing.
 * @throws DureError `codec`
 */
export function encodeMessage<M>(value: M, codec: Codec<M> | undefined): Uint8Array {
  return encodeWith(codec ?? (defaultCodec as Codec<M>), value, 'the message');
}

export interface NamedTopics {
  readonly channels: readonly string[];
  readonly patterns: readonly string[];
}

/**
 * Normalizes `Topics`.
 * @throws DureError `invalid` if there is no channel or pattern
 */
function namedTopics(topics: Topics): NamedTopics {
  const isList = (given: unknown): given is readonly string[] => {
    return Array.isArray(given) && given.every((name) => typeof name === 'string');
  };
  let named: NamedTopics = { channels: [], patterns: [] };
  if (typeof topics === 'string') named = { channels: [topics], patterns: [] };
  else if (isList(topics)) named = { channels: topics, patterns: [] };
  else {
    checkOptionNames(topics, TOPICS_NAMES);
    const { channels = [], patterns = [] } = topics as Exclude<Topics, string | readonly string[]>;
    if (isList(channels) && isList(patterns)) named = { channels, patterns };
  }
  if (named.channels.length + named.patterns.length > 0) return named;
  throw invalid('nothing to subscribe to: give a channel, a list of them, or { channels, patterns }');
}

interface PendingNext<M> {
  readonly resolve: (result: IteratorResult<Message<M>, undefined>) => void;
  readonly reject: (error: DureError) => void;
}

const done: IteratorReturnResult<undefined> = { done: true, value: undefined };

/**
 * An active subscription, created by `subscribe`. Iterate over it with `for await` unless it has a listener,
 * and end it with `close` or `await using`.
 */
export class Subscription<M> implements AsyncIterable<Message<M>>, AsyncDisposable {
  readonly topics: NamedTopics;
  readonly #codec: Codec<M>;
  readonly #options: SubscribeOptions<M>;
  readonly #listener: MessageListener<M> | undefined;
  /** Messages received but not yet consumed. */
  readonly #messages: { readonly message: Message<Uint8Array>; readonly bytes: number }[] = [];
  #bytes = 0;
  readonly #waiting: PendingNext<M>[] = [];
  #isEnded = false;
  #failure: DureError | undefined = undefined;
  /** Set by the creator of the subscription, and called when it ends. */
  ended: (() => void) | undefined = undefined;

  /** Use `subscribe` to create a subscription. */
  constructor(topics: Topics, listener: MessageListener<M> | undefined, options: SubscribeOptions<M>) {
    checkOptionNames(options, SUBSCRIBE_NAMES);
    this.topics = namedTopics(topics);
    this.#codec = options.codec ?? (defaultCodec as Codec<M>);
    this.#options = options;
    this.#listener = listener;
    const { signal } = options;
    if (signal?.aborted === true) {
      throw new DureError('aborted', 'none', false, 'the call was aborted before it began', signal.reason);
    }
    signal?.addEventListener('abort', this.#onAbort, { once: true });
  }

  readonly #onAbort = (): void => this.end();

  /** Unsubscribes. An iterator still yields the buffered messages, and then finishes. */
  async close(): Promise<void> {
    this.end();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.end();
  }

  /**
   * Ends the subscription.
   * @param failure the error that the iterator throws after the buffered messages
   */
  end(failure?: DureError): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#failure = failure;
    this.#options.signal?.removeEventListener('abort', this.#onAbort);
    this.ended?.();
    for (const { resolve, reject } of this.#waiting.splice(0)) {
      if (failure === undefined) resolve(done);
      else reject(failure);
    }
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Reports a gap in delivery by calling `onGap`. */
  missed(): void {
    if (!this.#isEnded) runCallback(() => this.#options.onGap?.());
  }

  /**
   * Delivers a message to the listener or the iterator.
   * @param value retained, so the caller must not modify it
   */
  take(channel: string, pattern: string | undefined, value: Uint8Array): void {
    if (this.#isEnded) return;
    const message = { channel, pattern, value };
    if (this.#listener !== undefined) {
      runCallback(() => this.#listener!(this.#decode(message)));
      return;
    }
    const waiting = this.#waiting.shift();
    if (waiting !== undefined) {
      this.#deliver(message, waiting);
      return;
    }
    const bytes = value.length + channel.length + messageOverheadBytes;
    const { waitingBytesMax = 16 * 1024 * 1024 } = this.#options;
    this.#messages.push({ message, bytes });
    this.#bytes += bytes;
    if (this.#bytes <= waitingBytesMax) return;
    const text = `${this.#messages.length} messages are buffered, ${this.#bytes} bytes, and the limit is ${waitingBytesMax}`;
    this.end(new DureError('overloaded', 'none', true, text));
  }

  #decode({ channel, pattern, value }: Message<Uint8Array>): Message<M> {
    return { channel, pattern, value: decodeWith(this.#codec, value, `a message of ${channel}`) };
  }

  #deliver(message: Message<Uint8Array>, { resolve, reject }: PendingNext<M>): void {
    try {
      resolve({ done: false, value: this.#decode(message) });
    } catch (error) {
      reject(error as DureError);
    }
  }

  #next(): Promise<IteratorResult<Message<M>, undefined>> {
    return new Promise((resolve, reject) => {
      const first = this.#messages.shift();
      if (first !== undefined) {
        this.#bytes -= first.bytes;
        this.#deliver(first.message, { resolve, reject });
      } else if (this.#failure !== undefined) reject(this.#failure);
      else if (this.#isEnded) resolve(done);
      else this.#waiting.push({ resolve, reject });
    });
  }

  /** Iterates over all messages since the subscription began. Exiting the loop unsubscribes. */
  [Symbol.asyncIterator](): AsyncIterator<Message<M>, undefined> {
    if (this.#listener !== undefined) throw invalid('a subscription with a listener cannot be iterated');
    return {
      next: () => this.#next(),
      return: async () => {
        this.end();
        return done;
      },
    };
  }
}
