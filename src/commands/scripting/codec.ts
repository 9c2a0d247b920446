/**
 * A script on its way to the coordinator of its slot.
 *
 * The arguments of the program `script`: a head, the source, the keys, and the arguments of the script. They are part of
 * the protocol between nodes: change them only by adding. The reply is an array of that of the script and what it published.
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

/** The name of the program. */
export const SCRIPT_PROGRAM = 'script';

const isReadOnlyFlag = 1;

export interface ScriptRun {
  readonly script: Script;
  readonly keys: readonly ByteString[];
  readonly args: readonly Uint8Array[];
  readonly database: number;
  /** The function to be called, where the script is a library; else empty. */
  readonly name: string;
  /** See `KeysApi`. */
  readonly eventClasses: number;
  /** It may not write. */
  readonly isReadOnly: boolean;
  /** Of `math.random`. */
  readonly seed: number;
  /** A key that it is known to use though it names none, as it is stored; else empty. */
  readonly keyFound: ByteString;
  /** What its user may do; left out for everything. */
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

/** @throws CodedError `protocol` for what `encodeScript` never makes. */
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
    throw new CodedError('protocol', 'fail', 'a script that makes no sense; nothing was written');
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

/** What became of a script. */
export interface ScriptResult {
  readonly reply: RespValue;
  /** To be published when what it wrote is acknowledged. */
  readonly published: readonly Published[];
}

/** What a script answers travels in one frame. */
const resultBytesMax = 16 * 1024 * 1024;

/** @throws CodedError `invalid` for too much */
export function encodeScriptResult({ reply, published }: ScriptResult): Uint8Array {
  return encodeReplies([reply, ...published.map(valueOfPublished)], resultBytesMax);
}

export function decodeScriptResult(bytes: Uint8Array): ScriptResult {
  const [reply = null, ...published] = decodeReplies(bytes);
  return { reply, published: published.map(publishedOf) };
}
