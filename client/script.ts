/**
 * Typed Lua scripts. A script is declared once, with its number of keys and its result type:
 *
 * ```ts
 * const take = defineScript({ lua: "return redis.call('DECRBY', KEYS[1], ARGV[1])", keys: 1, read: Number });
 * const left: number = await client.run(take, ['stock'], [3]);
 * ```
 */

import { utf8Bytes, utf8Text } from '../src/base/bytes.ts';
import {
  DoubleReply,
  ErrorReply,
  MapReply,
  type RespValue,
  SetReply,
  SimpleString,
} from '../src/resp/value.ts';
import type { CallOptions } from './call.ts';
import type { Consistency } from './consistency.ts';
import { DureError, invalid } from './errors.ts';
import { checkOptionNames, SCRIPT_NAMES } from './option-names.ts';

/** The reply of a script. Strings are decoded as UTF-8. */
export type ScriptReply = null | boolean | number | string | readonly ScriptReply[];

/** A tuple of exactly `K` key names. */
export type Keys<K extends number> = number extends K ? readonly string[] : KeysOf<K, readonly []>;
type KeysOf<K extends number, Found extends readonly string[]> = Found['length'] extends K
  ? Found
  : KeysOf<K, readonly [...Found, string]>;

export interface ScriptDefinition<K extends number, R> {
  /** The Lua source. Give either this or `function`. */
  readonly lua?: string;
  /** The name of a function loaded with FUNCTION LOAD. Give either this or `lua`. */
  readonly function?: string;
  /** The number of keys that the script takes. If the cluster's `cross-slot` mode is `split`, they need a common `{tag}`. */
  readonly keys: K;
  /** Converts the reply to the result of `run`. Default: the reply is returned unchanged. */
  readonly read?: (reply: ScriptReply) => R;
  /** Declares that the script does not write, so it is retried like a read. Default false. */
  readonly isReadOnly?: boolean;
}

export interface RunOptions extends CallOptions {
  readonly consistency?: Consistency | undefined;
}

export type ScriptArgument = string | number | Uint8Array;

/** A declared script or function, to pass to `run`. Create one with `defineScript`. */
export class Script<K extends number, R> {
  readonly keyCount: K;
  readonly isReadOnly: boolean;
  /** The Lua source; undefined for a function. */
  readonly lua: Uint8Array | undefined;
  readonly functionName: string;
  /** True once the source has been sent to a cluster, so that EVALSHA is tried first. */
  isSent = false;
  readonly #read: ((reply: ScriptReply) => R) | undefined;
  #sha: Promise<string> | undefined;

  constructor({ lua, function: name, keys, read, isReadOnly = false }: ScriptDefinition<K, R>) {
    this.keyCount = keys;
    this.isReadOnly = isReadOnly;
    this.lua = lua === undefined ? undefined : utf8Bytes(lua);
    this.functionName = name ?? '';
    this.#read = read;
  }

  /** The SHA-1 digest of the source, as used by EVALSHA. */
  get sha(): Promise<string> {
    this.#sha ??= crypto.subtle.digest('SHA-1', new Uint8Array(this.lua ?? [])).then((hash) => {
      return Array.from(new Uint8Array(hash), (byte) => byte.toString(16).padStart(2, '0')).join('');
    });
    return this.#sha;
  }

  /**
   * Validates the keys of a call and returns them.
   * @throws DureError `invalid` unless `given` is an array of `keyCount` strings
   */
  keysOf(given: unknown): readonly string[] {
    const isList = Array.isArray(given) && given.every((key) => typeof key === 'string');
    if (isList && given.length === this.keyCount) return given;
    throw invalid(`the script takes a list of ${this.keyCount} keys`);
  }

  /**
   * Converts a reply to the script's result type.
   * @throws DureError `codec` if `read` throws
   */
  answerOf(reply: RespValue): R {
    const plain = replyOf(reply);
    if (this.#read === undefined) return plain as R;
    try {
      return this.#read(plain);
    } catch (error) {
      const outcome = this.isReadOnly ? 'none' : 'unknown';
      const message = `the script ran, but \`read\` failed on its reply: ${error}`;
      throw new DureError('codec', outcome, false, message, error);
    }
  }
}

/**
 * Declares a Lua script, or a function loaded with FUNCTION LOAD, for use with `run`. Nothing is sent until
 * it is first run.
 * @throws DureError `invalid` for an invalid definition
 */
export function defineScript<const K extends number, R = ScriptReply>(
  definition: ScriptDefinition<K, R>,
): Script<K, R> {
  checkOptionNames(definition, SCRIPT_NAMES);
  const { lua, function: name, keys } = definition;
  if ((lua === undefined) === (name === undefined))
    throw invalid('a script has either `lua` or a `function`');
  if (!Number.isSafeInteger(keys) || keys < 0)
    throw invalid('`keys` must be the number of keys that the script takes');
  return new Script(definition);
}

/** Converts script arguments to command arguments. */
export function argumentsOf(given: readonly ScriptArgument[]): (string | Uint8Array)[] {
  return given.map((each) => (typeof each === 'number' ? String(each) : each));
}

function replyOf(reply: RespValue): ScriptReply {
  if (reply instanceof Uint8Array) return utf8Text(reply);
  if (reply instanceof SimpleString) return reply.text;
  if (reply instanceof DoubleReply) return reply.value;
  if (typeof reply === 'bigint') return Number(reply);
  if (Array.isArray(reply)) return reply.map(replyOf);
  if (reply instanceof SetReply) return reply.items.map(replyOf);
  if (reply instanceof MapReply) return reply.pairs.map((pair) => pair.map(replyOf));
  if (reply instanceof ErrorReply) return reply.text;
  return reply === null || typeof reply !== 'object' ? (reply as ScriptReply) : null;
}
