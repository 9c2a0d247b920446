/** Extracts the keys from a command's arguments, for routing, pipeline ordering and COMMAND GETKEYS. */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { KEY_BYTES_MAX } from '../../node/api/api.ts';
import { parseSafeInteger } from '../../resp/number.ts';
import type { ErrorReply } from '../../resp/value.ts';
import { DATABASE_COUNT, databaseOf, databasePrefix } from '../../ring/databases.ts';
import { isInternalKey } from '../../ring/internal-keys.ts';
import { clampedIntegerOf, isWord } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Command } from './command.ts';

const noKeys: readonly ByteString[] = [];
const errorReserved = errorReply(
  'ERR keys that begin with the byte 0xff and the name of a database in braces are reserved; nothing was done; use SELECT for keys of other databases',
);
export const ERROR_RESERVED_KEY: ErrorReply = errorReply(
  "ERR keys that begin with the bytes 0xff 0xfe and 'receipt' are reserved; nothing was done",
);

/** Returns an error if the key is too long or reserved. */
export function validateKey(key: ByteString): ErrorReply | undefined {
  const { length } = key;
  if (length > KEY_BYTES_MAX)
    return errorReply(`ERR key is too long: ${length} bytes, the limit is ${KEY_BYTES_MAX}`);
  if (isInternalKey(key)) return ERROR_RESERVED_KEY;
  return databaseOf(key) === 0 ? undefined : errorReserved;
}

/**
 * Parses a `numkeys` argument.
 * @throws CommandError if it is not an integer
 */
export function keyCountOf(args: readonly Uint8Array[], at: number, error?: ErrorReply): number {
  return clampedIntegerOf(args[at]!, error);
}

/**
 * Returns the keys after a `numkeys` argument, or none if the count is invalid, which the handler then
 * rejects.
 */
function countedKeysOf(args: readonly Uint8Array[], countAt: number, step: number): readonly ByteString[] {
  const count = parseSafeInteger(args[countAt]!) ?? 0;
  if (count <= 0 || count * step > args.length - countAt - 1) return noKeys;
  const keys: ByteString[] = [];
  for (let index = 0; index < count; index++) keys.push(byteString(args[countAt + 1 + index * step]!));
  return keys;
}

/** Returns the first argument after the keys of a valid command whose `numkeys` is at `countAt`. */
export function argumentAfterKeys(args: readonly Uint8Array[], countAt: number): Uint8Array {
  return args[countAt + 1 + keyCountOf(args, countAt)]!;
}

/** Returns the keys among a command's arguments. The arity must have been checked. */
export function keysOf(command: Pick<Command, 'spec'>, args: readonly Uint8Array[]): readonly ByteString[] {
  const spec = command.spec.keys;
  if (spec === undefined) return noKeys;
  const { countAt, after, halfAfter } = spec;
  if (halfAfter !== undefined) {
    const at = args.findIndex((arg, index) => index >= halfAfter.from && isWord(arg, halfAfter.word));
    const rest = at < 0 ? [] : args.slice(at + 1);
    return rest.slice(0, rest.length / 2).map((key) => byteString(key));
  }
  if (countAt !== undefined) {
    const counted = countedKeysOf(args, countAt, spec.countedStep ?? 1);
    return spec.first === 0 ? counted : [byteString(args[spec.first]!), ...counted];
  }
  if (after !== undefined) {
    let other: Uint8Array | undefined;
    for (let at = after.from; at + 1 < args.length; at++) {
      if (after.words.some((word) => isWord(args[at]!, word))) other = args[++at];
    }
    if (other !== undefined) return [byteString(args[spec.first]!), byteString(other)];
  }
  if (spec.first === spec.last) return [byteString(args[spec.first]!)];
  const last = spec.last < 0 ? args.length + spec.last : spec.last;
  const keys: ByteString[] = [];
  for (let at = spec.first; at <= last; at += spec.step) keys.push(byteString(args[at]!));
  return keys;
}

/**
 * Returns a command's keys in stored form, prefixed with the connection's database or with the one that the
 * command names.
 * @param keys the keys as they appear in the arguments
 */
export function storedKeysOf(
  command: Command,
  args: readonly Uint8Array[],
  database: number,
  keys: readonly ByteString[] = keysOf(command, args),
): readonly ByteString[] {
  const target = command.namesDatabase ? targetOf(command, args) : undefined;
  // Shard channels hash to slots like keys, but are shared by all databases.
  const isChannel = command.spec.keys?.flags === 'not_key';
  if ((database === 0 && target === undefined) || isChannel) return keys;
  const own = keys.map((key) => databasePrefix(database) + key);
  return target === undefined ? own : [own[0]!, databasePrefix(target) + (keys[1] ?? keys[0]!)];
}

/** Returns the target database of COPY or MOVE, if it names a valid one. */
export function targetOf({ fullName }: Command, args: readonly Uint8Array[]): number | undefined {
  if (fullName === 'move') return parseDatabase(args[2]!);
  let named: number | undefined;
  for (let at = 3; at + 1 < args.length; at++)
    if (isWord(args[at]!, 'DB')) named = parseDatabase(args[++at]!);
  return named;
}

/** Parses a database number. Returns undefined if it is invalid. */
export function parseDatabase(bytes: Uint8Array): number | undefined {
  const database = parseSafeInteger(bytes);
  return database !== undefined && database >= 0 && database < DATABASE_COUNT ? database : undefined;
}
