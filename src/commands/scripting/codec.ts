/**
 * The wire encoding of a script sent to the coordinator of its slot, and of its result.
 *
 * The arguments of the `script` transaction are a header, the source, the keys, and the script's arguments.
 * They are part of the peer protocol, so only additive changes are allowed. The reply is an array of the
 * script's reply followed by the messages it published.
 */

import {
  BYTES_EMPTY,
  ByteReader,
  type ByteString,
  briefWriter,
  byteString,
  bytesOf,
} from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Script } from '../../ports/scripts.ts';
import type { RespValue } from '../../resp/value.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { type Published, publishedOf, valueOfPublished } from '../core/outbox.ts';
import { decodeReplies, encodeReplies } from '../transactions/codec.ts';
import { type CallerRights, readCallerRights, writeCallerRights } from './caller.ts';

/** The transaction's name in the peer protocol. */
export const SCRIPT_PROGRAM = 'script';

const isReadOnlyFlag = 1;

export interface ScriptRun {
  readonly script: Script;
  readonly keys: readonly ByteString[];
  readonly args: readonly Uint8Array[];
  readonly database: number;
  /** The function to call if the script is a library, otherwise empty. */
  readonly name: string;
  /** See `KeysApi`. */
  readonly eventClasses: number;
  /** Write commands are rejected. */
  readonly isReadOnly: boolean;
  /** The seed of `math.random`. */
  readonly seed: number;
  /**
   * For a script that declares no keys, the first key it accessed, with its database prefix. Otherwise empty.
   */
  readonly keyFound: ByteString;
  /** The caller's permissions; omitted for an unrestricted user. */
  readonly rights?: CallerRights | undefined;
}

export function encodeScript(run: ScriptRun): Uint8Array[] {
  const { script, keys, args, database, isReadOnly, seed, keyFound, name, eventClasses, rights } = run;
  const head = briefWriter(64);
  head.u8(isReadOnly ? isReadOnlyFlag : 0);
  head.u8(database);
  head.u32(seed);
  head.u32(keys.length);
  head.text(script.sha);
  head.text(keyFound);
  head.text(name);
  head.u16(eventClasses);
  if (rights !== undefined) writeCallerRights(head, rights);
  return [head.view(), script.source, ...keys.map(bytesOf), ...args];
}

/** @throws CodedError `protocol` if the arguments are malformed */
export function decodeScript(given: readonly Uint8Array[]): ScriptRun {
  const head = new ByteReader(given[0] ?? BYTES_EMPTY);
  const flags = head.u8();
  const database = head.u8();
  const seed = head.u32();
  const keyCount = head.u32();
  const sha = head.text();
  const keyFound = head.text();
  const name = head.text();
  const eventClasses = head.u16();
  const rights = readCallerRights(head);
  const source = given[1];
  if (source === undefined || given.length < keyCount + 2 || database >= DATABASE_COUNT) {
    throw new CodedError('protocol', 'fail', 'malformed script request; nothing was written');
  }
  return {
    script: { sha, source },
    keys: given.slice(2, keyCount + 2).map((key) => byteString(key)),
    args: given.slice(keyCount + 2),
    database,
    isReadOnly: (flags & isReadOnlyFlag) !== 0,
    seed,
    keyFound,
    name,
    eventClasses,
    rights,
  };
}

/** The result of running a script. */
export interface ScriptResult {
  readonly reply: RespValue;
  /** Messages to publish once the script's writes are acknowledged. */
  readonly published: readonly Published[];
}

/** A script's result must fit in one frame. */
const resultBytesMax = 16 * 1024 * 1024;

/** @throws CodedError `invalid` if the result is too large */
export function encodeScriptResult({ reply, published }: ScriptResult): Uint8Array {
  return encodeReplies([reply, ...published.map(valueOfPublished)], resultBytesMax);
}

export function decodeScriptResult(bytes: Uint8Array): ScriptResult {
  const [reply = null, ...published] = decodeReplies(bytes);
  return { reply, published: published.map(publishedOf) };
}
