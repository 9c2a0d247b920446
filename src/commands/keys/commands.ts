/** Generic key commands: existence, deletion and expiry, for any data type. */

import { type ByteString, byteString, utf8Text } from '../../base/bytes.ts';
import type { RequestOptions, ValuesView } from '../../node/api/api.ts';
import { type RespValue, SimpleString } from '../../resp/value.ts';
import { BODY_DELETE_UNSEEN, BODY_TOMBSTONE, rowExpireAt, rowKind } from '../../rows/row.ts';
import { type ExpireUnit, expireAtOf, refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import { countLookup } from '../execution/lookups.ts';
import { gather, readRow, untouched, writeKeyIf } from '../execution/node-requests.ts';
import { emit, updating } from '../execution/updates.ts';
import { withoutValue } from '../session/option-variants.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import { kindName } from './type-names.ts';

const typeNone = new SimpleString('none');
const errorNxWithOther = errorReply('ERR NX and XX, GT or LT options at the same time are not compatible');
const errorGtWithLt = errorReply('ERR GT and LT options at the same time are not compatible');

/** Deletes each key once; a key named twice counts once, as in Redis. */
function del(call: Call): void {
  if (call.keys.length === 1) {
    deleteOne(call);
    return;
  }
  const isSent = gather<boolean>(
    call,
    [...new Set(call.keys)],
    (key, _, done) => writeKeyIf(call, key, BODY_TOMBSTONE, 'present', done),
    (results) => call.reply(results.filter((wasPresent) => wasPresent).length),
  );
  if (isSent) call.sent();
}

const deleteOne = updating((call, view) => {
  const exists = view.peek(call.key) !== undefined;
  // Another replica may hold a key that is absent here.
  view.put(call.key, exists ? BODY_TOMBSTONE : BODY_DELETE_UNSEEN, false);
  if (exists) emit(call, 'del');
  return exists ? 1 : 0;
});

/** Counts the keys that exist. A key named twice counts twice, as in Redis. */
function exists(call: Call, options: RequestOptions): void {
  const isSent = gather<boolean>(
    call,
    call.keys,
    // Do not retain the rows: together they could exceed the available memory.
    (key: ByteString, _, done) =>
      call.data.read(key, withoutValue(options), (error, row) => done(error, row !== undefined)),
    (results) => {
      for (const isPresent of results) countLookup(call, isPresent);
      call.reply(results.filter((isPresent) => isPresent).length);
    },
  );
  if (isSent) call.sent();
}

function type(call: Call): void {
  readRow(
    call,
    (row) => call.reply(row === undefined ? typeNone : new SimpleString(kindName(rowKind(row)))),
    withoutValue(untouched(call)),
  );
}

/** Parses the conditions of EXPIRE: any of NX, XX, GT and LT. */
function conditionsOf({ args }: Call): ReadonlySet<string> {
  const conditions = new Set<string>();
  for (const arg of args.slice(3)) {
    const word = byteString(arg).toUpperCase();
    if (word !== 'NX' && word !== 'XX' && word !== 'GT' && word !== 'LT') {
      refuse(errorReply(`ERR Unsupported option ${utf8Text(arg)}`));
    }
    conditions.add(word);
  }
  if (conditions.has('NX') && conditions.size > 1) refuse(errorNxWithOther);
  if (conditions.has('GT') && conditions.has('LT')) refuse(errorGtWithLt);
  return conditions;
}

/** Returns the handler of EXPIRE or one of its variants. */
function expire(unit: ExpireUnit): Handler {
  return updating((call, view) => {
    const { key, args, command, data } = call;
    const conditions = conditionsOf(call);
    const expireAt = expireAtOf(command.fullName, args[2]!, unit, data.wall());
    const isPast = expireAt <= data.wall();
    const current = view.peek(key);
    if (current === undefined) {
      if (isPast && conditions.size === 0) view.put(key, BODY_DELETE_UNSEEN, false);
      return 0;
    }
    // A key without an expiry counts as expiring last.
    const old = current.expireAt === 0 ? Infinity : current.expireAt;
    if (conditions.has(old === Infinity ? 'XX' : 'NX')) return 0;
    if ((conditions.has('GT') && expireAt <= old) || (conditions.has('LT') && expireAt >= old)) return 0;
    view.put(key, isPast ? BODY_TOMBSTONE : { ...current, expireAt }, false);
    emit(call, isPast ? 'del' : 'expire');
    return 1;
  });
}

function persist(call: Call, view: ValuesView): RespValue {
  const current = view.peek(call.key);
  if (current === undefined || current.expireAt === 0) return 0;
  view.put(call.key, { ...current, expireAt: 0 }, false);
  emit(call, 'persist');
  return 1;
}

/** Replies -2 if the key does not exist, -1 if it has no expiry, and otherwise `render(expireAt)`. */
function expiry(call: Call, render: (expireAt: number) => number): void {
  readRow(
    call,
    (row) => {
      if (row === undefined) call.reply(-2);
      else if (rowExpireAt(row) === 0) call.reply(-1);
      else call.reply(render(rowExpireAt(row)));
    },
    withoutValue(untouched(call)),
  );
}

/** Rounds to the nearest second, as Redis rounds a TTL. */
function inSeconds(milliseconds: number): number {
  return Math.floor((milliseconds + 500) / 1000);
}

export const KEYS_HANDLERS: HandlerTable = {
  del,
  unlink: del,
  exists: (call) => exists(call, untouched(call)),
  touch: (call) => exists(call, { ...call.requestOptions, isUntouched: false }),
  type,
  expire: expire({ seconds: true, absolute: false }),
  pexpire: expire({ seconds: false, absolute: false }),
  expireat: expire({ seconds: true, absolute: true }),
  pexpireat: expire({ seconds: false, absolute: true }),
  ttl: (call) => expiry(call, (at) => inSeconds(Math.max(0, at - call.data.wall()))),
  pttl: (call) => expiry(call, (at) => Math.max(0, at - call.data.wall())),
  expiretime: (call) => expiry(call, inSeconds),
  pexpiretime: (call) => expiry(call, (at) => at),
  persist: updating(persist),
};
