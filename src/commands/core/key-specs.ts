/**
 * Where the keys are: for routing, for keeping order, and for COMMAND GETKEYS.
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { KEY_BYTES_MAX } from '../../node/api/api.ts';
import { parseSafeInteger } from '../../resp/number.ts';
import type { ErrorReply } from '../../resp/value.ts';
import { DATABASE_COUNT, databaseOf, databasePrefix } from '../../ring/databases.ts';
import { clampedIntegerOf, isWord } from './arguments.ts';
import type { Command } from './command.ts';
import { errorReply } from './error-replies.ts';

const noKeys: readonly ByteString[] = [];
const errorReserved = errorReply(
  'ERR keys that begin with the byte 0xff and the name of a database in braces are reserved; nothing was done; use SELECT for keys of other databases',
);

/** Why a key cannot be used, whatever the command. */
export function refusalOfKey(key: ByteString): ErrorReply | undefined {
  const { length } = key;
  if (length > KEY_BYTES_MAX)
    return errorReply(`ERR key is too long: ${length} bytes, the limit is ${KEY_BYTES_MAX}`);
  return databaseOf(key) === 0 ? undefined : errorReserved;
}

/** How many keys there are, as an argument says it. @throws CommandError where that is no number */
export function keyCountOf(args: readonly Uint8Array[], at: number, error?: ErrorReply): number {
  return clampedIntegerOf(args[at]!, error);
}

/** The keys of a command that says how many it has; none where it says nonsense, which its handler refuses. */
function countedKeysOf(args: readonly Uint8Array[], countAt: number): readonly ByteString[] {
  const count = parseSafeInteger(args[countAt]!) ?? 0;
  if (count <= 0 || count > args.length - countAt - 1) return noKeys;
  return args.slice(countAt + 1, countAt + 1 + count).map((key) => byteString(key));
}

/** The keys among the arguments of a command. The number of arguments must fit its arity. */
export function keysOf(command: Command, args: readonly Uint8Array[]): readonly ByteString[] {
  const spec = command.spec.keys;
  if (spec === undefined) return noKeys;
  const { countAt, after, halfAfter } = spec;
  if (halfAfter !== undefined) {
    const at = args.findIndex((arg, place) => place >= halfAfter.from && isWord(arg, halfAfter.word));
    const rest = at < 0 ? [] : args.slice(at + 1);
    return rest.slice(0, rest.length / 2).map((key) => byteString(key));
  }
  if (countAt !== undefined) {
    const counted = countedKeysOf(args, countAt);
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
 * The keys that a command touches as they are stored: in the database of its connection, or where it says.
 * @param keys those among its arguments
 */
export function storedKeysOf(
  command: Command,
  args: readonly Uint8Array[],
  database: number,
  keys: readonly ByteString[] = keysOf(command, args),
): readonly ByteString[] {
  const target = command.namesDatabase ? targetOf(command, args) : undefined;
  // Channels lie in slots as keys do, and are the same for all databases.
  const isOfAll = command.spec.keys?.flags === 'not_key';
  if ((database === 0 && target === undefined) || isOfAll) return keys;
  const own = keys.map((key) => databasePrefix(database) + key);
  return target === undefined ? own : [own[0]!, databasePrefix(target) + (keys[1] ?? keys[0]!)];
}

/** The database that COPY or MOVE names, if there is such a one. */
function targetOf({ fullName }: Command, args: readonly Uint8Array[]): number | undefined {
  if (fullName === 'move') return databaseNamed(args[2]!);
  let named: number | undefined;
  for (let at = 3; at + 1 < args.length; at++)
    if (isWord(args[at]!, 'DB')) named = databaseNamed(args[++at]!);
  return named;
}

/** The number of a database as it was typed; undefined if there is none. */
export function databaseNamed(bytes: Uint8Array): number | undefined {
  const database = parseSafeInteger(bytes);
  return database !== undefined && database >= 0 && database < DATABASE_COUNT ? database : undefined;
}
