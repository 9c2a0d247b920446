/**
 * The values that a connection wrote most recently, so that `CLIENT TRACKING ON NOLOOP` can suppress
 * invalidations for them.
 *
 * Nothing is recorded for commands whose resulting value the client cannot know (APPEND, transactions,
 * scripts); these still invalidate.
 */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import type { RequestOptions } from '../../node/api/api.ts';
import { ErrorReply, OK, type RespValue } from '../../resp/value.ts';
import type { KeyMode } from './order-rules.ts';

/** The part of `Command` that tracking needs. */
export interface CommandTraits {
  readonly fullName: string;
  readonly spec: { readonly family: string };
  readonly flags: ReadonlySet<string>;
}

/** The part of `Call` that tracking needs. */
export interface TrackedCall {
  readonly command: CommandTraits;
  readonly mode: KeyMode;
  readonly args: readonly Uint8Array[];
  readonly keys: readonly ByteString[];
  readonly requestOptions: RequestOptions;
  readonly context: { readonly table: { readonly all: readonly CommandTraits[] } };
}

/** The most keys recorded. The oldest are evicted first. */
const keysMax = 1024;
/** Larger values are not recorded. */
const valueBytesMax = 16 * 1024;

export class OwnWrites {
  /** Null marks a deleted key. */
  readonly #values: Map<ByteString, Uint8Array | null> = new Map();

  get(key: ByteString): Uint8Array | null | undefined {
    return this.#values.get(key);
  }

  forget(key: ByteString): void {
    this.#values.delete(key);
  }

  clear(): void {
    this.#values.clear();
  }

  /** Records the values that a completed command wrote. */
  record({ command, args, keys }: TrackedCall, reply: RespValue | undefined): void {
    for (const [at, key] of keys.entries()) {
      this.#values.delete(key);
      const value = writtenValue(command.fullName, args, at, reply);
      if (value === undefined || (value !== null && value.length > valueBytesMax)) continue;
      if (this.#values.size >= keysMax) this.#values.delete(this.#values.keys().next().value!);
      this.#values.set(key, value);
    }
  }
}

/**
 * Returns a key's value after a command: null if it was deleted, or undefined if the client cannot know it.
 */
function writtenValue(
  name: string,
  args: readonly Uint8Array[],
  at: number,
  reply: RespValue | undefined,
): Uint8Array | null | undefined {
  if (reply === undefined || reply instanceof ErrorReply) return undefined;
  switch (name) {
    case 'set':
      return reply === OK ? args[2] : undefined;
    case 'getset':
      return args[2];
    case 'setex':
    case 'psetex':
      return args[3];
    case 'mset':
      return args[at * 2 + 2];
    case 'incr':
    case 'incrby':
    case 'decr':
    case 'decrby':
      return bytesOf(String(reply));
    case 'incrbyfloat':
      return reply instanceof Uint8Array ? reply : undefined;
    case 'del':
    case 'unlink':
    case 'getdel':
      return null;
    default:
      return undefined;
  }
}
