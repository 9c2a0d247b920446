/**
 * String commands. A read fetches the key's row, and a write that ignores the old value is a blind write.
 * Every other command runs at the key's leader; `updates.ts` has those that compute a new value.
 */

import { BYTES_EMPTY, type ByteString } from '../../base/bytes.ts';
import { type Steps, type Stepwise, stepsOf } from '../../base/steps.ts';
import type { RequestOptions, ValuesView } from '../../node/api/api.ts';
import { parseSafeInteger } from '../../resp/number.ts';
import { OK, type RespValue } from '../../resp/value.ts';
import { ChunkedString, STRING_STEP_BYTES, type StringBytes } from '../../rows/chunked-string.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import {
  BODY_DELETE_UNSEEN,
  BODY_TOMBSTONE,
  KIND_STRING,
  type Row,
  type RowBody,
  rowKind,
  rowValue,
} from '../../rows/row.ts';
import { clampedIntegerOf, EXPIRE_UNITS, positiveExpireAt, refuse } from '../arguments.ts';
import { bulkReply, replyAfterSteps, valuesReply } from '../collections/long-commands.ts';
import { arityError } from '../error-replies.ts';
import { countLookup } from '../execution/lookups.ts';
import {
  checkPairBytes,
  gather,
  gatherValues,
  readString,
  replyValuesBytesMax,
  silent,
  UNPAUSED_KEYS_MAX,
  writeBody,
  writeKeyIf,
} from '../execution/node-requests.ts';
import { currentString, emit, updating } from '../execution/updates.ts';
import { withoutValue } from '../session/option-variants.ts';
import type { Session } from '../session/session.ts';
import type { Call, CommandContext, HandlerTable } from '../table/command.ts';
import { executeUpdate } from '../transactions/send.ts';
import { meetsCondition, type ValueCondition } from './conditions.ts';
import { readChunkedString } from './long-strings.ts';
import { readRanges, STRING_EMPTY } from './ranges.ts';
import { setOptionsOf } from './set-options.ts';

function get(call: Call): void {
  if (readChunkedString(call, (value) => replyAfterSteps(call, bulkReply(value)))) return;
  readString(call, (value) => call.reply(value ?? null));
}

/**
 * The fast path of GET, for a row that this node can read synchronously: at R=1, or behind a read barrier. It serves
 * most GETs.
 */
export function getFastPath(
  context: CommandContext,
  _session: Session,
  options: RequestOptions,
  key: ByteString,
): RespValue | undefined {
  const row = context.node.readNow(key, options, true);
  if (row === undefined || (row !== null && rowKind(row) !== KIND_STRING)) return undefined;
  if (row === null) context.statistics.keyspaceMisses++;
  else context.statistics.keyspaceHits++;
  return row === null ? null : rowValue(row);
}

/** The fast path of a plain SET in a cluster of one node. With more nodes, every SET takes the handler `set`. */
export function setFastPath(
  { node }: CommandContext,
  session: Session,
  options: RequestOptions,
  key: ByteString,
  args: readonly Uint8Array[],
): RespValue | undefined {
  if (args.length > 3) return undefined;
  const progress = node.writeNow(key, { kind: KIND_STRING, value: args[2]!, expireAt: 0 }, options);
  if (progress === undefined) return undefined;
  session.recordWrite(progress);
  return OK;
}

function strlen(call: Call): void {
  readRanges(call, (string) => call.reply(string?.length ?? 0));
}

function set(call: Call): void {
  const { args } = call;
  if (args.length === 3) {
    writeBody(call, { kind: KIND_STRING, value: args[2]!, expireAt: 0 });
    return;
  }
  const { view } = call.data;
  const { flags, time, unit, condition } = setOptionsOf(args, 3, 'NXGKC');
  if (flags !== '' && view === undefined) {
    executeUpdate(call);
    return;
  }
  const wall = call.data.wall();
  const expireAt = time === undefined ? 0 : positiveExpireAt('set', time, unit!, wall);
  // A SET with a past expiry time deletes the key, so it is not a blind write.
  if (flags === '' && expireAt > wall) writeBody(call, { kind: KIND_STRING, value: args[2]!, expireAt });
  else if (view === undefined) executeUpdate(call);
  else call.reply(setInView(call, view, flags, expireAt, condition));
}

/** Executes SET with `SetOptions.flags`, and returns its reply. */
function setInView(
  call: Call,
  view: ValuesView,
  flags: string,
  expireAt: number,
  condition?: ValueCondition,
): RespValue {
  const { key, args, data } = call;
  const isGet = flags.includes('G');
  const current = isGet || condition !== undefined ? currentString(call, view) : view.peek(key);
  const isSet =
    condition !== undefined
      ? meetsCondition(current?.value, condition)
      : !flags.includes(current === undefined ? 'X' : 'N');
  const isPast = expireAt !== 0 && expireAt <= data.wall();
  if (isSet) {
    const keepsTtl = flags.includes('K');
    const body = {
      kind: KIND_STRING,
      value: args[2]!,
      expireAt: keepsTtl ? (current?.expireAt ?? 0) : expireAt,
    };
    view.put(key, isPast ? BODY_TOMBSTONE : body, !keepsTtl);
    if (current === undefined && !isPast) emit(call, 'new');
  }
  if (isGet) countLookup(call, current !== undefined);
  if (isGet && current === undefined) emit(call, 'keymiss');
  if (isSet) {
    emit(call, 'set');
    if (expireAt !== 0) emit(call, 'expire');
    if (isPast) emit(call, 'expired');
  }
  if (isGet) return current?.value ?? null;
  return isSet ? OK : null;
}

function setWithExpiry(call: Call, unitName: 'EX' | 'PX'): void {
  const wall = call.data.wall();
  const unit = EXPIRE_UNITS.get(unitName)!;
  const expireAt = positiveExpireAt(call.command.fullName, call.args[2]!, unit, wall);
  writeBody(call, { kind: KIND_STRING, value: call.args[3]!, expireAt });
}

function getex(call: Call): void {
  if (call.args.length === 2) get(call);
  else getAndExpire(call);
}

const getAndExpire = updating((call, view) => {
  const { key, args, data } = call;
  const { time, unit } = setOptionsOf(args, 2, 'P');
  const current = currentString(call, view);
  const wall = data.wall();
  countLookup(call, current !== undefined);
  if (current === undefined) {
    // A time in the past deletes the key, which another replica may hold. Redis validates it only if the key exists.
    const given = time !== undefined && unit!.absolute ? (parseSafeInteger(time) ?? 0) : 0;
    if (given > 0 && given * (unit!.seconds ? 1000 : 1) <= wall) view.put(key, BODY_DELETE_UNSEEN, false);
    emit(call, 'keymiss');
    return null;
  }
  const expireAt = time === undefined ? 0 : positiveExpireAt('getex', time, unit!, wall);
  const isPast = expireAt !== 0 && expireAt <= wall;
  const isChanged = expireAt !== current.expireAt;
  // A chunked string keeps its chunks.
  if (isChanged) view.put(key, isPast ? BODY_TOMBSTONE : { ...view.peek(key)!, expireAt }, false);
  if (expireAt !== 0) emit(call, isPast ? 'del' : 'expire');
  else if (isChanged) emit(call, 'persist');
  return current.value;
});

function getdel(call: Call, view: ValuesView): RespValue {
  const current = currentString(call, view);
  countLookup(call, current !== undefined);
  view.put(call.key, current === undefined ? BODY_DELETE_UNSEEN : BODY_TOMBSTONE, false);
  emit(call, current === undefined ? 'keymiss' : 'del');
  return current?.value ?? null;
}

/** Returns the reply of a short MGET in a transaction, without copying a value. Returns undefined if a string is chunked. */
function valuesInView(call: Call, view: ValuesView): readonly (Uint8Array | null)[] | undefined {
  const bodies = call.keys.map((key) => view.peek(key));
  if (bodies.some((body) => body?.kind === KIND_CHUNKED)) return undefined;
  for (const body of bodies) countLookup(call, body !== undefined);
  return bodies.map((body) => (body?.kind === KIND_STRING ? body.value : null));
}

function mget(call: Call): void {
  const { view, eventClasses } = call.data;
  const isDirect = view !== undefined && eventClasses === 0 && call.keys.length <= UNPAUSED_KEYS_MAX;
  const values = isDirect ? valuesInView(call, view) : undefined;
  if (values !== undefined) {
    replyAfterSteps(call, valuesReply(call, values));
    return;
  }
  gatherValues<Row | undefined>(
    call,
    call.keys,
    (key, _, done) => call.data.read(key, call.requestOptions, done),
    (rows) => {
      for (const row of rows) countLookup(call, row !== undefined);
      const found = rows.map((row) =>
        row === undefined || rowKind(row) !== KIND_STRING ? null : rowValue(row),
      );
      replyAfterSteps(call, valuesReply(call, found));
    },
    replyValuesBytesMax(call),
  );
}

/** Returns the key-value pairs, with the last value for a duplicate key. Throws if a pair is too large. */
function pairsOf(call: Call): ReadonlyMap<ByteString, Uint8Array> {
  const { args, keys } = call;
  const pairs = new Map<ByteString, Uint8Array>();
  for (const [index, key] of keys.entries()) {
    const value = args[index * 2 + 2]!;
    checkPairBytes(call, key.length + value.length);
    pairs.set(key, value);
  }
  return pairs;
}

function mset(call: Call): void {
  if (call.args.length % 2 === 0) refuse(arityError(call.command));
  const pairs = pairsOf(call);
  const isSent = gather<undefined>(
    call,
    [...pairs.keys()],
    (key, _, done) => {
      const body: RowBody = { kind: KIND_STRING, value: pairs.get(key)!, expireAt: 0 };
      call.data.write(key, body, call.requestOptions, (error, progress) => {
        if (progress !== undefined) call.session.recordWrite(progress);
        done(error, undefined);
      });
    },
    () => call.reply(OK),
  );
  if (isSent) call.sent();
}

/**
 * Within a slot this runs as one transaction (`src/commands/multi-key.ts`). Across slots it is not
 * atomic: if none of the keys exists, each is set with NX, and if another client sets one of them first, the
 * others are deleted again.
 */
function msetnx(call: Call): void {
  if (call.args.length % 2 === 0) refuse(arityError(call.command));
  const pairs = pairsOf(call);
  const keys = [...pairs.keys()];
  gather<Row | undefined>(
    call,
    keys,
    (key, _, done) => call.data.read(key, withoutValue(silent(call)), done),
    (rows) => {
      if (rows.some((row) => row !== undefined)) call.reply(0);
      else setAllIfNone(call, keys, pairs);
    },
  );
}

function setAllIfNone(
  call: Call,
  keys: readonly ByteString[],
  pairs: ReadonlyMap<ByteString, Uint8Array>,
): void {
  gather<boolean>(
    call,
    keys,
    (key, _, done) =>
      writeKeyIf(call, key, { kind: KIND_STRING, value: pairs.get(key)!, expireAt: 0 }, 'absent', done),
    (wasSet) => {
      const written = keys.filter((_, index) => wasSet[index]);
      if (written.length === keys.length) call.reply(1);
      else undo(call, written, pairs);
    },
  );
}

function undo(call: Call, keys: readonly ByteString[], pairs: ReadonlyMap<ByteString, Uint8Array>): void {
  if (keys.length === 0) {
    call.reply(0);
    return;
  }
  gather<boolean>(
    call,
    keys,
    (key, _, done) => writeKeyIf(call, key, BODY_TOMBSTONE, { value: pairs.get(key)! }, done),
    () => call.reply(0),
  );
}

function getrange(call: Call): void {
  const from = clampedIntegerOf(call.args[2]!);
  const to = clampedIntegerOf(call.args[3]!);
  readRanges(call, (string = STRING_EMPTY) => replyAfterSteps(call, rangeReply(string, from, to)));
}

/** Returns the bytes in `[from, to]`. Negative indices count from the end. */
function rangeReply(value: StringBytes, from: number, to: number): Stepwise<RespValue> {
  if (from < 0 && to < 0 && from > to) return BYTES_EMPTY;
  const start = Math.max(0, from < 0 ? from + value.length : from);
  const end = Math.min(value.length - 1, Math.max(0, to < 0 ? to + value.length : to));
  if (start > end || value.length === 0) return BYTES_EMPTY;
  const isLong = value instanceof ChunkedString && end - start >= STRING_STEP_BYTES;
  return isLong ? longRangeReply(value, start, end + 1) : value.read(start, end + 1);
}

function* longRangeReply(value: ChunkedString, from: number, to: number): Steps<RespValue> {
  return yield* stepsOf(bulkReply(yield* value.readInSteps(from, to)));
}

export const STRINGS_HANDLERS: HandlerTable = {
  get,
  set,
  setnx: updating((call, view) => (setInView(call, view, 'N', 0) === null ? 0 : 1)),
  setex: (call) => setWithExpiry(call, 'EX'),
  psetex: (call) => setWithExpiry(call, 'PX'),
  getex,
  getdel: updating(getdel),
  getset: updating((call, view) => setInView(call, view, 'G', 0)),
  mget,
  mset,
  msetnx,
  strlen,
  getrange,
  substr: getrange,
};
