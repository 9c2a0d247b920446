/**
 * Derives the access that a command needs to each key from the command table (`keys.flags`, as in COMMAND
 * INFO). For SET, BITFIELD and some JSON writes it also depends on the arguments.
 */

import { byteString } from '../base/bytes.ts';
import { memoized } from '../base/memoized.ts';
import type { KnownCommand } from './known-command.ts';
import { ACCESS_READ, ACCESS_WRITE } from './selector.ts';

/** The access needed to the first key, and to the other keys. */
type KeyAccess = readonly [first: number, others: number];

function isWord(bytes: Uint8Array, word: string): boolean {
  return bytes.length === word.length && byteString(bytes).toUpperCase() === word;
}

/** Returns the `ACCESS_…` bits for a set of key flags. Reading only a key's existence or type needs none. */
function accessOf(flags: string): number {
  const tokens = flags.split(' ');
  const isWritten = ['insert', 'update', 'delete'].some((word) => tokens.includes(word));
  return (tokens.includes('access') ? ACCESS_READ : 0) | (isWritten ? ACCESS_WRITE : 0);
}

const declaredAccess = memoized(({ spec }: KnownCommand): KeyAccess => {
  const each = spec.keys!.flags.split('; ').map(accessOf);
  return [each[0]!, each.at(-1)!];
});

const write: KeyAccess = [ACCESS_WRITE, ACCESS_WRITE];
const read: KeyAccess = [ACCESS_READ, ACCESS_READ];

/** SET needs read access only with the GET option. */
function setAccess(command: KnownCommand, args: readonly Uint8Array[]): KeyAccess {
  return args.some((arg, at) => at > 2 && isWord(arg, 'GET')) ? declaredAccess(command) : write;
}

/** BITFIELD is read-only if all its operations are GET. */
function bitfieldAccess(command: KnownCommand, args: readonly Uint8Array[]): KeyAccess {
  let at = 2;
  while (at < args.length) {
    if (isWord(args[at]!, 'GET') && at + 2 < args.length) at += 3;
    else if (isWord(args[at]!, 'OVERFLOW') && at + 1 < args.length) at += 2;
    else return declaredAccess(command);
  }
  return read;
}

const readWrite: KeyAccess = [ACCESS_READ | ACCESS_WRITE, ACCESS_READ | ACCESS_WRITE];
const questionMark = 0x3f;

/** A filter in a JSON path tests stored values, and the reply shows whether it has matched. A path follows each key. */
function jsonWriteAccess(command: KnownCommand, args: readonly Uint8Array[]): KeyAccess {
  const mayFilter = args.some((arg, at) => at % 3 === 2 && arg.includes(questionMark));
  return mayFilter ? readWrite : declaredAccess(command);
}

const variable: ReadonlyMap<string, (command: KnownCommand, args: readonly Uint8Array[]) => KeyAccess> =
  new Map([
    ['set', setAccess],
    ['bitfield', bitfieldAccess],
    ['json.set', jsonWriteAccess],
    ['json.mset', jsonWriteAccess],
    ['json.merge', jsonWriteAccess],
    ['json.del', jsonWriteAccess],
    ['json.forget', jsonWriteAccess],
  ]);

/** Returns true if a command's key arguments are keys, rather than shard channels. */
export function hasKeys({ spec }: KnownCommand): boolean {
  return spec.keys !== undefined && spec.keys.flags !== 'not_key';
}

/** Returns the access that a command needs to its keys. The command must have keys. */
export function keyAccessOf(command: KnownCommand, args: readonly Uint8Array[]): KeyAccess {
  return variable.get(command.fullName)?.(command, args) ?? declaredAccess(command);
}
