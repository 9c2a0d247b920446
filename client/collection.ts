/**
 * Base class of lists, hashes, sets, sorted sets and streams: a key, a codec for the elements, and a `Store`.
 * Each method maps to one Redis command, which a client sends and an embedded node executes in process.
 */

import { byteString, utf8Text } from '../src/base/bytes.ts';
import { strictUtf8Text } from '../src/base/utf8.ts';
import { DoubleReply, MapReply, NULL_ARRAY, type RespValue, SetReply } from '../src/resp/value.ts';
import type { CallOptions } from './call.ts';
import { type Codec, encodeWith } from './codec.ts';
import type { Argument } from './connection.ts';
import type { Consistency } from './consistency.ts';
import { DureError, invalid } from './errors.ts';
import type { NearCache } from './near-cache.ts';
import { type BlockingCommand, checkTtl } from './operations.ts';
import { CALL_NAMES, checkOptionNames } from './option-names.ts';
import type { RequestPolicy } from './request-policy.ts';
import type { Store } from './store.ts';

/** Options of `list`, `hash`, `set`, `sortedSet` and `stream`. */
export interface CollectionOptions<V> {
  /** Encodes and decodes the elements. Default: JSON. */
  readonly codec?: Codec<V> | undefined;
}

/** Options of a collection method that reads. */
export interface ReadOptions extends CallOptions {
  /** Overrides the consistency for this call. */
  readonly consistency?: Consistency | undefined;
}

/** Options of a collection method that writes. */
export interface ChangeOptions extends ReadOptions {
  /**
   * Whether a retry without a request id may apply the command twice. Default: the space's `repeatWrites` for
   * idempotent commands, and false for the others.
   */
  readonly repeat?: boolean | undefined;
}

/** Options of a collection method that blocks. */
export interface WaitOptions {
  /**
   * Maximum time to block, in milliseconds; `Infinity` blocks indefinitely. Default: the `deadlineMs` of the
   * client or node.
   */
  readonly waitMs?: number | undefined;
  /** Cancels the wait. */
  readonly signal?: AbortSignal | undefined;
  /** Overrides the consistency for this call. */
  readonly consistency?: Consistency | undefined;
}

/** The key of a collection, and what it shares with its space. */
export interface CollectionBinding {
  readonly store: Store;
  readonly near: NearCache | undefined;
  readonly requestPolicy: RequestPolicy;
  /** The full key, including the prefix of the space. */
  readonly key: string;
}

/** Maximum number of characters of a value quoted in an error message. */
const quotedCharsMax = 1000;

export abstract class Collection<V> {
  /** The full key of the collection, including the prefix of its space. */
  readonly key: string;
  readonly #binding: CollectionBinding;
  readonly #codec: Codec<V>;

  /** @internal */
  constructor(binding: CollectionBinding, codec: Codec<V>) {
    this.key = binding.key;
    this.#binding = binding;
    this.#codec = codec;
  }

  /** The type name used in error messages, such as `list`. */
  protected abstract readonly kind: string;

  /** Returns the number of elements, or 0 if the key does not exist. */
  abstract size(options?: ReadOptions): Promise<number>;

  /** Removes all elements by deleting the key. */
  async clear(options?: ChangeOptions): Promise<void> {
    await this.change(['DEL', this.key], true, options);
  }

  /**
   * Sets a time to live on the whole collection, in milliseconds.
   * @returns false if the key does not exist
   */
  async expire(ttlMs: number, options?: ChangeOptions): Promise<boolean> {
    checkTtl(ttlMs);
    return (await this.change(['PEXPIRE', this.key, String(ttlMs)], true, options)) === 1;
  }

  /** @internal */
  protected async read(args: readonly Argument[], options: ReadOptions | undefined): Promise<RespValue> {
    checkOptionNames(options, CALL_NAMES);
    const { store, requestPolicy } = this.#binding;
    const command = { key: this.key, args, isWrite: false, isRepeatable: true };
    return this.#explainWrongType(store.execute(requestPolicy.consistencyOf(options), command, options));
  }

  /**
   * Executes a write command.
   * @param isIdempotent true if executing it twice has the same effect as once
   * @internal
   */
  protected async change(
    args: readonly Argument[],
    isIdempotent: boolean,
    options: ChangeOptions | undefined,
  ): Promise<RespValue> {
    checkOptionNames(options, CALL_NAMES);
    const { store, requestPolicy } = this.#binding;
    const isRepeatable = isIdempotent
      ? requestPolicy.isRepeatable(this.key, options)
      : options?.repeat === true;
    const command = { key: this.key, args, isWrite: true, isRepeatable };
    this.forget();
    try {
      return await this.#explainWrongType(
        store.execute(requestPolicy.consistencyOf(options), command, options),
      );
    } finally {
      this.forget();
    }
  }

  /**
   * Executes a blocking command. A repeatable one keeps waiting after an attempt with an unknown outcome.
   * @returns null on timeout
   * @internal
   */
  protected async wait(command: Omit<BlockingCommand, 'key'>, options: WaitOptions): Promise<RespValue> {
    const { store, requestPolicy } = this.#binding;
    const { waitMs = store.deadlineMs, signal } = options;
    if (!(waitMs >= 0)) throw invalid('waitMs must be a number of milliseconds, or Infinity');
    const keyedCommand = { ...command, key: this.key };
    const deadlineAt = performance.now() + waitMs;
    for (;;) {
      try {
        const leftMs = Math.max(0, deadlineAt - performance.now());
        return await this.#explainWrongType(
          store.wait(requestPolicy.consistencyOf(options), keyedCommand, leftMs, signal),
        );
      } catch (error) {
        if (!command.isRepeatable || !(error instanceof DureError) || error.outcome !== 'unknown')
          throw error;
      } finally {
        if (command.isWrite) this.forget();
      }
    }
  }

  /**
   * Executes a blocking pop. Popping again after an unknown outcome could drop an element unnoticed, which only a sloppy
   * quorum permits.
   * @internal
   */
  protected waitAndPop(argsFor: BlockingCommand['argsFor'], options: WaitOptions): Promise<RespValue> {
    const isRepeatable = !this.#binding.requestPolicy.isStrictFor(this.key, options.consistency);
    return this.wait({ isWrite: true, isRepeatable, argsFor }, options);
  }

  /**
   * Invalidates the key in the near cache.
   * @internal
   */
  protected forget(): void {
    this.#binding.near?.invalidate(this.key);
  }

  /** Replaces the message of a WRONGTYPE error with one that names the key and the expected type. */
  async #explainWrongType(reply: Promise<RespValue>): Promise<RespValue> {
    try {
      return await reply;
    } catch (error) {
      if (!(error instanceof DureError) || error.code !== 'WRONGTYPE') throw error;
      const message = `\`${this.key}\` is not a ${this.kind}: it holds a plain value or a collection of another type`;
      throw new DureError('WRONGTYPE', error.outcome, false, message, error);
    }
  }

  /** @internal */
  protected encode(value: V): Uint8Array {
    return encodeWith(this.#codec, value);
  }

  /**
   * Decodes an element. Returns undefined for a nil reply.
   * @internal
   */
  protected decode(reply: RespValue | undefined): V | undefined {
    if (!(reply instanceof Uint8Array)) return undefined;
    try {
      return this.#codec.decode(reply);
    } catch (error) {
      const message = `a value of \`${this.key}\` cannot be decoded: ${error}; use the codec that it was written with`;
      throw new DureError('codec', 'none', false, message, error);
    }
  }

  /**
   * Decodes an element that was popped. It no longer exists in the store, so a decoding error quotes it.
   * @internal
   */
  protected decodeTaken(reply: RespValue | undefined): V | undefined {
    try {
      return this.decode(reply);
    } catch (error) {
      const { message, cause } = error as DureError;
      const text = JSON.stringify(utf8Text(reply as Uint8Array).slice(0, quotedCharsMax));
      throw new DureError(
        'codec',
        'unknown',
        false,
        `${message}; it was already removed, and its content is ${text}`,
        cause,
      );
    }
  }

  /** @internal */
  protected decodeAll(reply: RespValue): V[] {
    return listOf(reply).map((each) => this.decode(each)!);
  }
}

/** Returns the items of an array or set reply, the pairs of a map reply, or an empty array for nil. */
export function listOf(reply: RespValue | undefined): readonly RespValue[] {
  if (Array.isArray(reply)) return reply;
  if (reply instanceof SetReply) return reply.items;
  if (reply instanceof MapReply) return reply.pairs;
  if (reply === null || reply === undefined || reply === NULL_ARRAY) return [];
  throw new DureError('protocol', 'none', false, 'unexpected reply from the node');
}

export function numberOf(reply: RespValue | undefined): number {
  if (reply instanceof DoubleReply) return reply.value;
  return reply instanceof Uint8Array ? Number(byteString(reply)) : Number(reply);
}

/** Decodes a field name as UTF-8. Invalid UTF-8 is decoded as one character per byte, as in the HTTP API. */
export function nameOf(reply: RespValue | undefined): string {
  return reply instanceof Uint8Array ? (strictUtf8Text(reply) ?? byteString(reply)) : '';
}

/** Decodes a string generated by the server, such as a stream entry ID. */
export function textOf(reply: RespValue | undefined): string {
  return reply instanceof Uint8Array ? utf8Text(reply) : String(reply);
}

/** Formats a timeout as the seconds argument of a blocking command. */
export function formatSeconds(ms: number): string {
  return (ms / 1000).toFixed(3);
}

/**
 * Formats an integer argument.
 * @throws DureError `invalid` if `value` is not a safe integer
 */
export function formatInteger(name: string, value: number): string {
  if (Number.isSafeInteger(value)) return String(value);
  throw invalid(`${name} must be an integer`);
}

/** Yields the results of repeated calls to `take` until `signal` is aborted. */
export async function* untilAborted<T>(
  signal: AbortSignal | undefined,
  take: () => Promise<T | undefined>,
): AsyncGenerator<T, void, undefined> {
  while (signal?.aborted !== true) {
    let taken: T | undefined;
    try {
      taken = await take();
    } catch (error) {
      if (error instanceof DureError && error.code === 'aborted') return;
      throw error;
    }
    if (taken !== undefined) yield taken;
  }
}
