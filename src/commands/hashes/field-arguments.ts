/** Parses the arguments of the hash commands that take `FIELDS numfields …`, with the errors of Redis 8. */

import { type ByteString, byteString, utf8Text } from '../../base/bytes.ts';
import type { ErrorReply } from '../../resp/value.ts';
import {
  EXPIRE_UNITS,
  type ExpireUnit,
  expireAtOf,
  expireTimeError,
  integerFrom,
  integerOf,
  isWord,
  refuse,
  syntaxError,
} from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Call } from '../table/command.ts';

const errorPosition = errorReply('ERR Mandatory argument FIELDS is missing or not at the right position');
const errorTrailingCount = errorReply('ERR Number of fields must be a positive integer');
const errorCountMismatch = errorReply('ERR The `numfields` parameter must match the number of arguments');
const errorExpireCount = errorReply('ERR Parameter `numFields` should be greater than 0');
const errorCount = errorReply('ERR invalid number of fields');
const errorTooFew = errorReply('ERR wrong number of arguments');
const errorNoFields = errorReply('ERR missing FIELDS argument');
const errorFieldsTwice = errorReply('ERR FIELDS keyword specified multiple times');
const errorEmptyFields = errorReply('ERR FIELDS requires at least numfields and one field argument');
const errorNegative = errorReply('ERR invalid expire time, must be >= 0');
const errorNoTime = errorReply('ERR missing expire time');
const errorExistence = errorReply('ERR Only one of FXX or FNX arguments can be specified');
const errorConditions = errorReply('ERR Multiple condition flags specified');

/** The latest field expiry that Redis accepts, in Unix milliseconds (the year 4199). */
const expireAtMax = 2 ** 46 - 1;

/** Parses `FIELDS numfields field …`, which follows the key and ends the command. */
export function trailingFieldsOf(args: readonly Uint8Array[]): ByteString[] {
  if (!isWord(args[2]!, 'FIELDS')) refuse(errorPosition);
  if (integerFrom(1, args[3]!, errorTrailingCount) !== args.length - 4) refuse(errorCountMismatch);
  return args.slice(4).map((field) => byteString(field));
}

/** Converts a time argument to Unix milliseconds. */
function fieldExpireAt({ command, data }: Call, time: Uint8Array, unit: ExpireUnit): number {
  if (integerOf(time) < 0) refuse(errorNegative);
  const at = expireAtOf(command.fullName, time, unit, data.wall());
  return at > expireAtMax ? refuse(expireTimeError(command.fullName)) : at;
}

/**
 * Returns the arguments after `FIELDS numfields`, whose keyword is at `at`.
 * @param width the number of arguments for each field
 */
function fieldBlockAt(
  args: readonly Uint8Array[],
  at: number,
  width: number,
  error: ErrorReply,
): Uint8Array[] {
  const count = integerFrom(1, args[at + 1]!, error);
  if (count >= 2 ** 31) refuse(error);
  const end = at + 2 + count * width;
  return end > args.length ? refuse(errorTooFew) : args.slice(at + 2, end);
}

function unknownArgument(word: Uint8Array): never {
  return refuse(errorReply(`ERR unknown argument: ${utf8Text(word.subarray(0, 128))}`));
}

export interface ExpireArguments {
  /** Unix milliseconds. */
  readonly expireAt: number;
  /** `NX`, `XX`, `GT`, `LT` or empty. */
  readonly condition: string;
  readonly fields: readonly ByteString[];
}

/** Parses HEXPIRE and its variants. The condition may precede or follow the fields. */
export function expireArgumentsOf(call: Call, unit: ExpireUnit): ExpireArguments {
  const { args } = call;
  const expireAt = fieldExpireAt(call, args[2]!, unit);
  const conditions = new Set<string>();
  let block: Uint8Array[] | undefined;
  for (let at = 3; at < args.length; at++) {
    const word = args[at]!;
    if (isWord(word, 'FIELDS')) {
      if (block !== undefined) refuse(errorFieldsTwice);
      if (at + 2 >= args.length) refuse(errorEmptyFields);
      block = fieldBlockAt(args, at, 1, errorExpireCount);
      at += 1 + block.length;
    } else
      conditions.add(['NX', 'XX', 'GT', 'LT'].find((name) => isWord(word, name)) ?? unknownArgument(word));
  }
  if (block === undefined) refuse(errorNoFields);
  if (conditions.size > 1) refuse(errorConditions);
  const [condition = ''] = conditions;
  return { expireAt, condition, fields: block.map((field) => byteString(field)) };
}

export interface AccessArguments {
  /** Unix milliseconds, the keyword that takes no time, or undefined without an option. */
  readonly expiry: number | 'PERSIST' | 'KEEPTTL' | undefined;
  readonly existence: 'FNX' | 'FXX' | undefined;
  /** Valkey's condition on the key. */
  readonly keyExistence: 'NX' | 'XX' | undefined;
  /** The fields; for HSETEX, each is followed by its value. */
  readonly block: readonly Uint8Array[];
}

/** Parses HGETEX or HSETEX. The options may precede or follow the fields. */
export function accessArgumentsOf(call: Call, isSet: boolean): AccessArguments {
  const { args } = call;
  const keyword = isSet ? 'KEEPTTL' : 'PERSIST';
  let expiry: AccessArguments['expiry'];
  let existence: AccessArguments['existence'];
  let keyExistence: AccessArguments['keyExistence'];
  let block: Uint8Array[] | undefined;
  for (let at = 2; at < args.length; at++) {
    const word = args[at]!;
    const name = byteString(word.subarray(0, 8)).toUpperCase();
    const unit = EXPIRE_UNITS.get(name);
    if (name === 'FIELDS') {
      if (block !== undefined) refuse(errorFieldsTwice);
      if (at + 2 >= args.length) refuse(errorTooFew);
      block = fieldBlockAt(args, at, isSet ? 2 : 1, errorCount);
      at += 1 + block.length;
    } else if (unit !== undefined || name === keyword) {
      if (expiry !== undefined)
        refuse(errorReply(`ERR Only one of EX, PX, EXAT, PXAT or ${keyword} arguments can be specified`));
      expiry = unit === undefined ? keyword : fieldExpireAt(call, args[++at] ?? refuse(errorNoTime), unit);
    } else if (isSet && (name === 'FNX' || name === 'FXX')) {
      if (existence !== undefined) refuse(errorExistence);
      existence = name;
    } else if (isSet && (name === 'NX' || name === 'XX')) {
      if (keyExistence !== undefined && keyExistence !== name) syntaxError();
      keyExistence = name;
    } else unknownArgument(word);
  }
  return { expiry, existence, keyExistence, block: block ?? refuse(errorNoFields) };
}
