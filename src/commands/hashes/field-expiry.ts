/**
 * Expiry of individual hash fields, and HGETEX, HSETEX and HGETDEL. The clock of the answering node decides whether a field has
 * expired. Changing an expiry time rewrites the field with its original `origin`, so that it does not win
 * over a concurrent write of a new value.
 */

import { byteString } from '../../base/bytes.ts';
import { afterEach, type Stepwise } from '../../base/steps.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_HASH } from '../../rows/names.ts';
import { type ExpireUnit, refuse } from '../arguments.ts';
import { expectWritable, reading, writing, writingAny } from '../collections/collections.ts';
import { emit } from '../execution/updates.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { ERROR_TOO_MANY_VALUES, VALUES_BYTES_MAX } from './commands.ts';
import { accessArgumentsOf, expireArgumentsOf, trailingFieldsOf } from './field-arguments.ts';

const noField = -2;
const noExpiry = -1;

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
function hexpire(call: Call, hash: Collection, unit: ExpireUnit): RespValue {
  const { expireAt, condition, fields } = expireArgumentsOf(call, unit);
  const isPast = expireAt <= call.data.wall();
  const results = fields.map((field) => {
    const current = hash.get(field);
    if (current === undefined) return noField;
    if (!isMet(condition, current.expireAt, expireAt)) return 0;
    if (isPast) hash.delete(field);
    else hash.setExpiry(field, expireAt);
    return isPast ? 2 : 1;
  });
  if (results.some((result) => result > 0)) emitChange(call, hash, isPast ? 'hdel' : 'hexpire');
  return results;
}

/** Emits the last event of a command whose events depend on the time, and `del` if no field remains. */
function emitChange(call: Call, hash: Collection, event: string): void {
  emit(call, event);
  if (hash.kind === 0) emit(call, 'del');
}

function hgetex(call: Call, hash: Collection): Stepwise<RespValue> {
  const { expiry, block } = accessArgumentsOf(call, false);
  const isPast = typeof expiry === 'number' && expiry <= call.data.wall();
  const values: (Uint8Array | null)[] = [];
  let bytes = 0;
  let event: string | undefined;
  const getField = (name: Uint8Array): void => {
    const field = byteString(name);
    const current = hash.get(field);
    values.push(current?.value ?? null);
    if (current === undefined) return;
    bytes += current.value.length;
    if (bytes > VALUES_BYTES_MAX) refuse(ERROR_TOO_MANY_VALUES);
    if (isPast) {
      hash.delete(field);
      event = 'hdel';
    } else if (typeof expiry === 'number') {
      hash.setExpiry(field, expiry);
      event = 'hexpire';
    } else if (expiry === 'PERSIST' && current.expireAt !== 0) {
      hash.setExpiry(field, 0);
      event = 'hpersist';
    }
  };
  return afterEach(block, getField, () => {
    if (event !== undefined) emitChange(call, hash, event);
    return values;
  });
}

function hgetdel({ args }: Call, hash: Collection): Stepwise<RespValue> {
  const values: (Uint8Array | null)[] = [];
  let bytes = 0;
  const takeField = (field: string): void => {
    const value = hash.get(field)?.value ?? null;
    values.push(value);
    if (value === null) return;
    bytes += value.length;
    if (bytes > VALUES_BYTES_MAX) refuse(ERROR_TOO_MANY_VALUES);
    hash.delete(field);
  };
  return afterEach(trailingFieldsOf(args), takeField, () => values);
}

/** Replies with 1, or with 0 if the key fails NX or XX, or a field FNX or FXX. No field is set then. */
function hsetex(call: Call, hash: Collection): Stepwise<RespValue> {
  const { expiry, existence, keyExistence, block } = accessArgumentsOf(call, true);
  expectWritable(hash, KIND_HASH);
  if (keyExistence === (hash.kind === 0 ? 'XX' : 'NX')) return 0;
  const fields = block.filter((_, at) => at % 2 === 0).map((field) => byteString(field));
  if (
    existence !== undefined &&
    fields.some((field) => (hash.get(field) === undefined) === (existence === 'FXX'))
  )
    return 0;
  const isNew = hash.kind === 0;
  const isPast = typeof expiry === 'number' && expiry <= call.data.wall();
  const setField = (field: string, at: number): void => {
    const value = block[at * 2 + 1]!;
    if (isPast) hash.delete(field);
    else if (typeof expiry === 'number') hash.set(field, value, expiry);
    else hash.set(field, value, expiry === 'KEEPTTL' ? hash.get(field)?.expireAt : 0);
  };
  return afterEach(fields, setField, () => {
    if (isNew) emit(call, 'new');
    emit(call, 'hset');
    if (typeof expiry === 'number') emitChange(call, hash, isPast ? 'hdel' : 'hexpire');
    return 1;
  });
}

function hpersist({ args }: Call, hash: Collection): RespValue {
  return trailingFieldsOf(args).map((field) => {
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
    trailingFieldsOf(args).map((field) => {
      const current = hash.get(field);
      if (current === undefined) return noField;
      return current.expireAt === 0 ? noExpiry : render(current.expireAt, data.wall());
    }),
  );
}

const ceilSeconds = (milliseconds: number): number => Math.ceil(milliseconds / 1000);
const setExpiryHandler = (unit: ExpireUnit) => writing(KIND_HASH, (call, hash) => hexpire(call, hash, unit));

export const HASH_EXPIRY_HANDLERS: HandlerTable = {
  hexpire: setExpiryHandler({ seconds: true, absolute: false }),
  hpexpire: setExpiryHandler({ seconds: false, absolute: false }),
  hexpireat: setExpiryHandler({ seconds: true, absolute: true }),
  hpexpireat: setExpiryHandler({ seconds: false, absolute: true }),
  hpersist: writing(KIND_HASH, hpersist),
  hgetex: writing(KIND_HASH, hgetex),
  hgetdel: writing(KIND_HASH, hgetdel),
  hsetex: writingAny(hsetex),
  httl: getExpiryHandler((at, wall) => ceilSeconds(at - wall)),
  hpttl: getExpiryHandler((at, wall) => at - wall),
  hexpiretime: getExpiryHandler(ceilSeconds),
  hpexpiretime: getExpiryHandler((at) => at),
};
