/**
 * The wire encoding of a script sent to the node that executes it, and of its result.
 *
 * The arguments of the `script` transaction are a header, the source, the keys, and the script's arguments.
 * They are part of the peer protocol, so only additive changes are allowed. The reply is an array of the
 * script's reply followed by the messages it published.
 */

import {
  BYTES_EMPTY,
  ByteReader,
  type ByteString,
  byteString,
  bytesOf,
  transientWriter,
} from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { SCRIPT_RESULT_BYTES_MAX, type Script } from '../../ports/scripts.ts';
import type { RespValue } from '../../resp/value.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { decodeOutboxMessage, encodeOutboxMessage, type OutboxMessage } from '../execution/outbox.ts';
import { decodeReplies, encodeReplies } from '../transactions/codec.ts';
import { type CallerPermissions, readCallerPermissions, writeCallerPermissions } from './caller.ts';

/** The transaction's name in the peer protocol. */
export const SCRIPT_TRANSACTION = 'script';

const isReadOnlyFlag = 1;
const hasTimeFlag = 2;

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
  /** The seed of `math.random` and of its commands. */
  readonly seed: number;
  /** See `FixedInputs`. Set if an earlier run, or the transaction around it, has fixed the time. */
  readonly time?: number | undefined;
  /**
   * For a script that declares no keys, the first key it accessed, with its database prefix. Otherwise empty.
   */
  readonly discoveredKey: ByteString;
  /** The caller's permissions; omitted for an unrestricted user. */
  readonly permissions?: CallerPermissions | undefined;
}

export function encodeScript(run: ScriptRun): Uint8Array[] {
  const { script, keys, args, database, isReadOnly, seed, discoveredKey, name, eventClasses, permissions } =
    run;
  const header = transientWriter(64);
  header.u8((isReadOnly ? isReadOnlyFlag : 0) | (run.time === undefined ? 0 : hasTimeFlag));
  header.u8(database);
  header.u32(seed);
  header.u32(keys.length);
  header.text(script.sha);
  header.text(discoveredKey);
  header.text(name);
  header.u16(eventClasses);
  if (run.time !== undefined) header.f64(run.time);
  if (permissions !== undefined) writeCallerPermissions(header, permissions);
  return [header.view(), script.source, ...keys.map(bytesOf), ...args];
}

/** @throws CodedError `protocol` if the arguments are malformed */
export function decodeScript(encoded: readonly Uint8Array[]): ScriptRun {
  const header = new ByteReader(encoded[0] ?? BYTES_EMPTY);
  const flags = header.u8();
  const database = header.u8();
  const seed = header.u32();
  const keyCount = header.u32();
  const sha = header.text();
  const discoveredKey = header.text();
  const name = header.text();
  const eventClasses = header.u16();
  const time = (flags & hasTimeFlag) === 0 ? undefined : header.f64();
  const permissions = readCallerPermissions(header);
  const source = encoded[1];
  if (source === undefined || encoded.length < keyCount + 2 || database >= DATABASE_COUNT) {
    throw new CodedError('protocol', 'fail', 'malformed script request; nothing was written');
  }
  return {
    script: { sha, source },
    keys: encoded.slice(2, keyCount + 2).map((key) => byteString(key)),
    args: encoded.slice(keyCount + 2),
    database,
    isReadOnly: (flags & isReadOnlyFlag) !== 0,
    seed,
    time,
    discoveredKey,
    name,
    eventClasses,
    permissions,
  };
}

/** The result of running a script. */
export interface ScriptResult {
  readonly reply: RespValue;
  /** Messages to publish once the script's writes are acknowledged. */
  readonly published: readonly OutboxMessage[];
}

/** @throws CodedError `invalid` if the result is too large */
export function encodeScriptResult({ reply, published }: ScriptResult): Uint8Array {
  return encodeReplies([reply, ...published.map(encodeOutboxMessage)], SCRIPT_RESULT_BYTES_MAX);
}

export function decodeScriptResult(bytes: Uint8Array): ScriptResult {
  const [reply = null, ...published] = decodeReplies(bytes);
  return { reply, published: published.map(decodeOutboxMessage) };
}
