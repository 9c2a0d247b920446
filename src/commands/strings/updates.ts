/**
 * Update functions: each read-modify-write command as a pure function of the key's row. It runs at the key's
 * coordinator, which may be another node.
 *
 * The arguments carry everything that depends on the requesting node: times are absolute, and options are
 * already parsed. The function names and argument layouts are part of the peer protocol, so they may only be
 * extended.
 */

import { byteString, bytesOf } from '../../base/bytes.ts';
import type { UpdateContext, UpdateFunction, UpdateReply, UpdateResult } from '../../node/api/api.ts';
import { fitsInteger64, parseInteger64 } from '../../resp/number.ts';
import { KIND_STRING, type RowBody } from '../../rows/row.ts';
import { bits } from '../bitmaps/updates.ts';
import { KEY_UPDATES, matchesContext } from '../core/key-updates.ts';
import { addLongDoubles, formatLongDouble, LONG_DOUBLE_ZERO, parseLongDouble } from '../core/long-double.ts';
import { type Args, fail, keep, numberOf, remove, removeUnseen, WRONG_TYPE } from '../core/update-results.ts';

const notInteger = 'ERR value is not an integer or out of range';
const overflow = 'ERR increment or decrement would overflow';
const notFloat = 'ERR value is not a valid float';
const floatOverflow = 'ERR increment would produce NaN or Infinity';
/** Redis' `proto-max-bulk-len`. */
export const STRING_BYTES_MAX: number = 512 * 1024 * 1024;
export const STRING_TOO_LONG = 'ERR string exceeds maximum allowed size (proto-max-bulk-len)';

function isPast(expireAt: number, context: UpdateContext): boolean {
  return expireAt !== 0 && expireAt <= context.wall;
}

/** Writes a string, or deletes the key if the expiry time has passed. */
function put(reply: UpdateReply, value: Uint8Array, expireAt: number, context: UpdateContext): UpdateResult {
  if (isPast(expireAt, context)) return remove(reply);
  return { reply, body: { kind: KIND_STRING, value, expireAt } };
}

function isWrongType(current: RowBody | undefined): boolean {
  return current !== undefined && current.kind !== KIND_STRING;
}

/**
 * `set value options expireAt`. Options: `N` only if missing, `X` only if present, `G` return the old value,
 * `K` keep the expiry time. Replies 1, or null if not set; with `G`, the old value or null.
 */
function set(current: RowBody | undefined, args: Args, context: UpdateContext): UpdateResult {
  const options = byteString(args[1]!);
  const get = options.includes('G');
  if (get && isWrongType(current)) return fail(WRONG_TYPE);
  const old = current === undefined ? null : current.value;
  if (options.includes(current === undefined ? 'X' : 'N')) return keep(get ? old : null);
  const reply = get ? old : 1;
  if (options.includes('K')) return put(reply, args[0]!, current?.expireAt ?? 0, context);
  return { ...put(reply, args[0]!, numberOf(args[2]), context), isNew: true };
}

/**
 * `getex expireAt [error]`. An `expireAt` of 0 removes the expiry. `error` is an argument error, reported
 * only if the key exists.
 */
function getex(current: RowBody | undefined, args: Args, context: UpdateContext): UpdateResult {
  if (current === undefined)
    return args[1] === undefined && isPast(numberOf(args[0]), context) ? removeUnseen(null) : keep(null);
  if (isWrongType(current)) return fail(WRONG_TYPE);
  if (args[1] !== undefined) return fail(byteString(args[1]));
  const expireAt = numberOf(args[0]);
  if (expireAt === current.expireAt) return keep(current.value);
  return put(current.value, current.value, expireAt, context);
}

/** `getdel`. */
function getdel(current: RowBody | undefined): UpdateResult {
  if (current === undefined) return removeUnseen(null);
  return isWrongType(current) ? fail(WRONG_TYPE) : remove(current.value);
}

/** `append value`. Replies with the new length. */
function append(current: RowBody | undefined, args: Args, context: UpdateContext): UpdateResult {
  if (isWrongType(current)) return fail(WRONG_TYPE);
  const old = current?.value;
  const added = args[0]!;
  if (old === undefined) return put(added.length, added, 0, context);
  if (added.length === 0) return keep(old.length);
  const value = new Uint8Array(old.length + added.length);
  value.set(old);
  value.set(added, old.length);
  return put(value.length, value, current!.expireAt, context);
}

/** `setrange offset value`. Replies with the new length. The requesting node has validated the offset. */
function setrange(current: RowBody | undefined, args: Args, context: UpdateContext): UpdateResult {
  if (isWrongType(current)) return fail(WRONG_TYPE);
  const old = current?.value;
  const patch = args[1]!;
  if (patch.length === 0) return keep(old?.length ?? 0);
  const offset = numberOf(args[0]);
  if (offset + patch.length > STRING_BYTES_MAX) return fail(STRING_TOO_LONG);
  const value = new Uint8Array(Math.max(old?.length ?? 0, offset + patch.length));
  if (old !== undefined) value.set(old);
  value.set(patch, offset);
  return put(value.length, value, current?.expireAt ?? 0, context);
}

/** `incr delta`, with a signed 64-bit delta. Replies with the new value. */
function incr(current: RowBody | undefined, args: Args, context: UpdateContext): UpdateResult {
  if (isWrongType(current)) return fail(WRONG_TYPE);
  const old = current === undefined ? 0n : parseInteger64(current.value);
  const delta = parseInteger64(args[0]!);
  if (old === undefined || delta === undefined) return fail(notInteger);
  const value = old + delta;
  if (!fitsInteger64(value)) return fail(overflow);
  return put(value, bytesOf(value.toString()), current?.expireAt ?? 0, context);
}

/** `incrbyfloat increment`. Replies with the new value as text. */
function incrbyfloat(current: RowBody | undefined, args: Args, context: UpdateContext): UpdateResult {
  if (isWrongType(current)) return fail(WRONG_TYPE);
  const old = current === undefined ? LONG_DOUBLE_ZERO : parseLongDouble(byteString(current.value));
  const increment = parseLongDouble(byteString(args[0]!));
  if (old === undefined || increment === undefined) return fail(notFloat);
  const sum = addLongDoubles(old, increment);
  if (sum === undefined) return fail(floatOverflow);
  const value = bytesOf(formatLongDouble(sum));
  return put(value, value, current?.expireAt ?? 0, context);
}

/**
 * `putmatch context value expireAt [options]`: compare-and-set by causal context. Replies 1, or 0 if the key
 * has changed. Accepts the option `X`.
 */
function putmatch(current: RowBody | undefined, args: Args, context: UpdateContext): UpdateResult {
  if (!matchesContext(current, args[0]!, args[3], context)) return keep(0);
  return { ...put(1, args[1]!, numberOf(args[2]), context), isNew: true };
}

/** All update functions by name, including those of bitmaps and of keys of any type, for `NodeOptions.updates`. */
export const UPDATES: ReadonlyMap<string, UpdateFunction> = new Map<string, UpdateFunction>([
  ['set', set],
  ['getex', getex],
  ['getdel', getdel],
  ['append', append],
  ['setrange', setrange],
  ['incr', incr],
  ['incrbyfloat', incrbyfloat],
  ['putmatch', putmatch],
  ['bits', bits],
  ...KEY_UPDATES,
]);
