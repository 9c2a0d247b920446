/**
 * Argument parsers for integers, keywords and expiry times, with the rules and errors of Redis.
 *
 * An invalid argument throws a `CommandError`, which ends the command; the dispatcher sends it as the reply.
 */

import { parseInteger } from '../resp/number.ts';
import type { ErrorReply } from '../resp/value.ts';
import { EXPIRE_AT_MAX } from '../rows/row.ts';
import { CommandError, ERROR_NOT_INTEGER, ERROR_SYNTAX, errorReply } from './error-replies.ts';

const integerMax = 2n ** 63n - 1n;
const integerMin = -(2n ** 63n);

/** Ends the command with an error. */
export function refuse(reply: ErrorReply): never {
  throw new CommandError(reply);
}

export function syntaxError(): never {
  throw new CommandError(ERROR_SYNTAX);
}

/** Parses a signed 64-bit integer. Returns a bigint outside the safe integer range. */
export function integerOf(bytes: Uint8Array, error: ErrorReply = ERROR_NOT_INTEGER): number | bigint {
  return parseInteger(bytes) ?? refuse(error);
}

/**
 * Like `integerOf`, but clamps to the safe integer range, which is enough for comparisons with a length or
 * count.
 */
export function clampedIntegerOf(bytes: Uint8Array, error: ErrorReply = ERROR_NOT_INTEGER): number {
  const value = integerOf(bytes, error);
  if (typeof value === 'number') return value;
  return value > 0n ? Number.MAX_SAFE_INTEGER : Number.MIN_SAFE_INTEGER;
}

/** Like `clampedIntegerOf`, with the same error for a value below `min`. */
export function integerFrom(min: number, bytes: Uint8Array, error: ErrorReply): number {
  const value = clampedIntegerOf(bytes, error);
  return value < min ? refuse(error) : value;
}

const errorRange32 = errorReply('ERR value is out of range, value must between -2147483648 and 2147483647');

/** Parses a signed 32-bit integer, such as a database number. */
export function integer32Of(bytes: Uint8Array): number {
  const value = clampedIntegerOf(bytes);
  return Math.abs(value + 0.5) < 2 ** 31 ? value : refuse(errorRange32);
}

/** Returns true if an argument equals a keyword, ignoring case. `word` must be upper-case ASCII. */
export function isWord(bytes: Uint8Array, word: string): boolean {
  if (bytes.length !== word.length) return false;
  for (let i = 0; i < bytes.length; i++) {
    const byte = bytes[i]!;
    const capital = byte >= 0x61 && byte <= 0x7a ? byte - 0x20 : byte;
    if (capital !== word.charCodeAt(i)) return false;
  }
  return true;
}

/** `EX` and `PX` are relative to now; `EXAT` and `PXAT` are Unix times. */
export interface ExpireUnit {
  readonly seconds: boolean;
  readonly absolute: boolean;
}

export const EXPIRE_UNITS: ReadonlyMap<string, ExpireUnit> = new Map([
  ['EX', { seconds: true, absolute: false }],
  ['PX', { seconds: false, absolute: false }],
  ['EXAT', { seconds: true, absolute: true }],
  ['PXAT', { seconds: false, absolute: true }],
]);

export function expireTimeError(command: string): ErrorReply {
  return errorReply(`ERR invalid expire time in '${command}' command`);
}

/**
 * Converts an option such as `EX 10` to Unix milliseconds, at most `EXPIRE_AT_MAX`. The argument must be
 * positive, as in SET.
 */
export function positiveExpireAt(command: string, bytes: Uint8Array, unit: ExpireUnit, wall: number): number {
  const time = integerOf(bytes);
  if (time <= 0) refuse(expireTimeError(command));
  return toUnixMs(command, time, unit, wall);
}

/** Like `positiveExpireAt`, but accepts any time, as EXPIRE does. A time in the past may be negative. */
export function expireAtOf(command: string, bytes: Uint8Array, unit: ExpireUnit, wall: number): number {
  return toUnixMs(command, integerOf(bytes), unit, wall);
}

function toUnixMs(command: string, time: number | bigint, unit: ExpireUnit, wall: number): number {
  if (typeof time === 'number') {
    const at = (unit.seconds ? time * 1000 : time) + (unit.absolute ? 0 : wall);
    if (Math.abs(at) <= EXPIRE_AT_MAX) return at;
  }
  const given = BigInt(time);
  const milliseconds = unit.seconds ? given * 1000n : given;
  const base = unit.absolute ? 0n : BigInt(wall);
  if (milliseconds > integerMax - base || milliseconds < integerMin) refuse(expireTimeError(command));
  const at = milliseconds + base;
  if (at > BigInt(EXPIRE_AT_MAX)) return EXPIRE_AT_MAX;
  return at < -BigInt(EXPIRE_AT_MAX) ? -EXPIRE_AT_MAX : Number(at);
}
