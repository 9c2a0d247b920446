/**
 * Expiry of individual hash fields (Redis 7.4). The clock of the answering node decides whether a field has
 * expired. Changing an expiry time rewrites the field with its original `origin`, so that it does not win
 * over a concurrent write of a new value.
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_HASH } from '../../rows/names.ts';
import { type ExpireUnit, expireAtOf, expireTimeError, integerOf, isWord, refuse } from '../arguments.ts';
import { reading, writing } from '../collections/collections.ts';
import { errorReply } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';

const errorNoFields = errorReply('ERR Mandatory argument FIELDS is missing or not at the right position');
const errorCount = errorReply('ERR Parameter `numFields` should be greater than 0');
const errorFieldCount = errorReply('ERR Number of fields must be a positive integer');
const errorCountMismatch = errorReply('ERR The `numfields` parameter must match the number of arguments');
const errorNegative = errorReply('ERR invalid expire time, must be >= 0');

/** The latest field expiry that Redis accepts, in Unix milliseconds (the year 4199). */
const expireAtMax = 2 ** 46 - 1;

const noField = -2;
const noExpiry = -1;

/**
 * Parses `FIELDS numfields field …`, from argument `at` to the end.
 * @param error the error for an invalid or non-positive count; commands that set an expiry word it
 *   differently
 */
function fieldsOf(args: readonly Uint8Array[], at: number, error = errorFieldCount): ByteString[] {
  if (args[at] === undefined || !isWord(args[at], 'FIELDS')) refuse(errorNoFields);
  const count = args[at + 1] === undefined ? 0 : integerOf(args[at + 1]!, error);
  if (count <= 0) refuse(error);
  const fields = args.slice(at + 2);
  if (count !== fields.length) refuse(errorCountMismatch);
  return fields.map((field) => byteString(field));
}

function isMet(condition: string, before: number, next: number): boolean {
  if (condition === 'NX') return before === 0;
  if (condition === 'XX') return before !== 0;
  // No expiry counts as later than any time.
  if (condition === 'GT') return before !== 0 && next > before;
  return condition !== 'LT' || before === 0 || next < before;
}

/**
 * Replies for each field with 1 if the expiry was set, 0 if the condition failed, 2 if a past time deleted
 * the field, or -2 if it is missing.
 */
function hexpire({ args, command, data }: Call, hash: Collection, unit: ExpireUnit): RespValue {
  if (integerOf(args[2]!) < 0) refuse(errorNegative);
  const wall = data.wall();
  const at = expireAtOf(command.fullName, args[2]!, unit, wall);
  if (at > expireAtMax) refuse(expireTimeError(command.fullName));
  const condition = ['NX', 'XX', 'GT', 'LT'].find((word) => isWord(args[3]!, word)) ?? '';
  return fieldsOf(args, condition === '' ? 3 : 4, errorCount).map((field) => {
    const current = hash.get(field);
    if (current === undefined) return noField;
    if (!isMet(condition, current.expireAt, at)) return 0;
    if (at <= wall) {
      hash.delete(field);
      return 2;
    }
    hash.setExpiry(field, at);
    return 1;
  });
}

function hpersist({ args }: Call, hash: Collection): RespValue {
  return fieldsOf(args, 2).map((field) => {
    const current = hash.get(field);
    if (current === undefined) return noField;
    if (current.expireAt === 0) return noExpiry;
    hash.setExpiry(field, 0);
    return 1;
  });
}

/**
 * Returns the handler of a command that reads expiry times.
 * @param render converts an expiry time to its reply
 */
function getExpiryHandler(render: (at: number, wall: number) => number) {
  return reading(KIND_HASH, ({ args, data }, hash) =>
    fieldsOf(args, 2).map((field) => {
      const current = hash!.get(field);
      if (current === undefined) return noField;
      return current.expireAt === 0 ? noExpiry : render(current.expireAt, data.wall());
    }),
  );
}

const ceilSeconds = (milliseconds: number): number => Math.ceil(milliseconds / 1000);
const setExpiryHandler = (unit: ExpireUnit) => writing(KIND_HASH, (call, hash) => hexpire(call, hash!, unit));

export const HASH_EXPIRY_HANDLERS: HandlerTable = {
  hexpire: setExpiryHandler({ seconds: true, absolute: false }),
  hpexpire: setExpiryHandler({ seconds: false, absolute: false }),
  hexpireat: setExpiryHandler({ seconds: true, absolute: true }),
  hpexpireat: setExpiryHandler({ seconds: false, absolute: true }),
  hpersist: writing(KIND_HASH, (call, hash) => hpersist(call, hash!)),
  httl: getExpiryHandler((at, wall) => ceilSeconds(at - wall)),
  hpttl: getExpiryHandler((at, wall) => at - wall),
  hexpiretime: getExpiryHandler(ceilSeconds),
  hpexpiretime: getExpiryHandler((at) => at),
};
