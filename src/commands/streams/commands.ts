/**
 * Stream commands such as XADD and XRANGE. The representation is in `src/rows/stream.ts`, and consumer groups are
 * in `consumer-groups.ts`.
 *
 * Checks run in the same order as in Redis, so a command with several errors reports the same one.
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { STEP_ITEMS, type Steps, type Stepwise, thenInSteps } from '../../base/steps.ts';
import { fitsInteger64 } from '../../resp/number.ts';
import { MapReply, NULL_ARRAY, OK, type RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_STREAM } from '../../rows/names.ts';
import {
  type Entry,
  entryOfName,
  ID_MAX,
  ID_MIN,
  idAfter,
  idBefore,
  idOf,
  parseId,
  Stream,
  type StreamId,
} from '../../rows/stream.ts';
import { PendingPrefix, pendingPrefixOf } from '../../rows/stream-index.ts';
import { clampedIntegerOf, integerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import {
  expectKind,
  expectWritable,
  reading,
  readingAny,
  writing,
  writingAny,
} from '../collections/collections.ts';
import { listReply } from '../collections/long-commands.ts';
import {
  arityError,
  ERROR_NO_KEY,
  ERROR_TIMEOUT_NEGATIVE,
  ERROR_TIMEOUT_NOT_INTEGER,
  ERROR_TIMEOUT_RANGE,
  errorReply,
} from '../error-replies.ts';
import { emit } from '../execution/updates.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import { ERROR_STREAM_ID, idReply, rangeIdOf, strictIdOf } from './ids.ts';
import { type ReferenceOption, References, referenceOptionOf } from './references.ts';

const errorBothLimits = errorReply(
  'ERR syntax error, MAXLEN and MINID options at the same time are not compatible',
);
const errorMaxLength = errorReply('ERR The MAXLEN argument must be >= 0.');
const errorLimit = errorReply('ERR The LIMIT argument must be >= 0.');
const errorLimitAlone = errorReply(
  'ERR syntax error, LIMIT cannot be used without specifying a trimming strategy',
);
const errorLimitExact = errorReply('ERR syntax error, LIMIT cannot be used without the special ~ option');
const errorTrim = errorReply('ERR syntax error, XTRIM must be called with a trimming strategy');
const errorZeroId = errorReply('ERR The ID specified in XADD must be greater than 0-0');
const errorSmallId = errorReply(
  'ERR The ID specified in XADD is equal or smaller than the target stream top item',
);
const errorExhausted = errorReply(
  'ERR The stream has exhausted the last possible ID, unable to add more items',
);
const errorStart = errorReply('ERR invalid start ID for the interval');
const errorEnd = errorReply('ERR invalid end ID for the interval');
const errorSetId = errorReply('ERR The ID specified in XSETID is smaller than the target stream top item');
const errorSetAdded = errorReply(
  'ERR The entries_added specified in XSETID is smaller than the target stream length',
);
const errorSetDeleted = errorReply(
  'ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id',
);
const errorSetBelowDeleted = errorReply(
  'ERR The ID specified in XSETID is smaller than current max_deleted_entry_id',
);
const errorAdded = errorReply('ERR entries_added must be positive');

/** Returns the stream at a key. Throws WRONGTYPE for another type. */
export function streamToRead(values: Collection): Stream {
  expectKind(values, KIND_STREAM);
  return new Stream(values);
}

/** Like `streamToRead`, but the first write to a missing key creates the stream. */
export function streamToWrite(values: Collection): Stream {
  expectWritable(values, KIND_STREAM);
  return new Stream(values);
}

/** Returns an entry as a reply: its ID, and a flat list of its fields and values. */
export function entryReply(stream: Stream, entry: Entry): RespValue {
  return [idReply(entry.id), stream.fieldsOf(entry)];
}

/** @param names from `Stream.namesOf` */
export function entriesReply(stream: Stream, names: readonly ByteString[]): Steps<RespValue> {
  return listReply(names, (name) => entryReply(stream, entryOfName(name)));
}

/** A trimming strategy: keep the latest `maxLength` entries, or those from `minId` on. */
interface Trim {
  maxLength?: number;
  minId?: StreamId;
  /** The most entries to remove (LIMIT, which requires `~`). */
  limit: number;
  references?: ReferenceOption | undefined;
}

interface AddOptions {
  readonly trim: Trim | undefined;
  readonly onlyIfExists: boolean;
  /** The index of XADD's ID argument. */
  readonly idAt: number;
}

/** Parses the options of XTRIM, or those of XADD before the ID. */
function addOptionsOf(args: readonly Uint8Array[], isAdd: boolean): AddOptions {
  let trim: Trim | undefined;
  let onlyIfExists = false;
  let limit: number | undefined;
  let isApproximate = false;
  let references: ReferenceOption | undefined;
  let at = 2;
  for (; at < args.length; at++) {
    const arg = args[at]!;
    const isLast = at + 1 === args.length;
    const isLength = isWord(arg, 'MAXLEN');
    if (isAdd && arg.length === 1 && arg[0] === 0x2a) break;
    if ((isLength || isWord(arg, 'MINID')) && !isLast) {
      if (trim !== undefined) refuse(errorBothLimits);
      const next = byteString(args[at + 1]!);
      const hasSign = at + 2 < args.length && (next === '~' || next === '=');
      isApproximate = hasSign && next === '~';
      if (hasSign) at++;
      const value = args[++at]!;
      trim = { limit: Number.POSITIVE_INFINITY };
      if (isLength) {
        trim.maxLength = clampedIntegerOf(value);
        if (trim.maxLength < 0) refuse(errorMaxLength);
      } else trim.minId = strictIdOf(value);
    } else if (isWord(arg, 'LIMIT') && !isLast) {
      limit = clampedIntegerOf(args[++at]!);
      if (limit < 0) refuse(errorLimit);
    } else if (isAdd && isWord(arg, 'NOMKSTREAM')) onlyIfExists = true;
    else if (references === undefined && referenceOptionOf(arg) !== undefined)
      references = referenceOptionOf(arg);
    else if (isAdd) {
      if (parseId(byteString(arg).replace(/-\*$/, '-0')) === undefined) refuse(ERROR_STREAM_ID);
      break;
    } else syntaxError();
  }
  if (limit !== undefined && limit > 0 && trim === undefined) refuse(errorLimitAlone);
  if (!isAdd && trim === undefined) refuse(errorTrim);
  if (limit !== undefined && !isApproximate) refuse(errorLimitExact);
  if (trim !== undefined && limit !== undefined && limit > 0) trim.limit = limit;
  if (trim !== undefined) trim.references = references;
  return { trim, onlyIfExists, idAt: at };
}

/**
 * Trims the oldest entries, and returns their number. `~` trims exactly too, because entries are not stored
 * in blocks.
 */
function trimStream(
  stream: Stream,
  { maxLength, minId, limit, references = 'KEEPREF' }: Trim,
): Stepwise<number> {
  const before = minId === undefined ? undefined : idBefore(minId);
  const tooMany = maxLength === undefined ? Number.POSITIVE_INFINITY : stream.length - maxLength;
  const countMax = Math.min(limit, tooMany);
  if (countMax <= 0 || (minId !== undefined && before === undefined)) return 0;
  if (references === 'KEEPREF') return stream.trim(before ?? ID_MAX, countMax);
  // Under DELREF nothing is kept, so there is nothing to remember for the next trim.
  const prefix = references === 'ACKED' ? pendingPrefixOf(stream) : new PendingPrefix();
  return trimReleased(stream, new References(stream, references), prefix, before ?? ID_MAX, countMax);
}

/** Like `Stream.trim`, under DELREF or ACKED. It continues after an entry that ACKED keeps. */
function* trimReleased(
  stream: Stream,
  references: References,
  prefix: PendingPrefix,
  to: StreamId,
  countMax: number,
): Steps<number> {
  let count = 0;
  let seen = 0;
  for (let id = prefix.next(stream, ID_MIN); id !== undefined; id = prefix.next(stream, id)) {
    if (count === countMax || id > to || references.keepsAllFrom(id)) break;
    let isCandidate = false;
    for (const entry of references.keepsPending(id) ? [] : stream.range(id, id)) {
      if (count < countMax && references.release(id, entry)) {
        stream.remove(entry);
        count++;
      } else isCandidate = true;
    }
    prefix.settle(id, isCandidate);
    if (++seen % STEP_ITEMS === 0) yield;
  }
  return count;
}

/** Returns the ID for a new entry. */
function nextId(stream: Stream, given: string, wall: number): StreamId {
  const { lastId } = stream.metadata;
  if (lastId === ID_MAX) refuse(errorExhausted);
  const after = idAfter(lastId)!;
  if (given === '*') {
    const now = idOf(BigInt(wall), 0n);
    return now > lastId ? now : after;
  }
  const isOpenEnded = given.endsWith('-*');
  let id = parseId(isOpenEnded ? given.slice(0, -2) : given)!;
  // Keep the requested milliseconds even if their sequence numbers are exhausted; the command then fails.
  if (isOpenEnded && id.slice(0, 8) === after.slice(0, 8)) id = after;
  return id > lastId ? id : refuse(errorSmallId);
}

function xadd(call: Call, values: Collection): Stepwise<RespValue> {
  const { args, command } = call;
  const { trim, onlyIfExists, idAt } = addOptionsOf(args, true);
  const fields = args.slice(idAt + 1);
  if (fields.length < 2 || fields.length % 2 === 1) refuse(arityError(command));
  const given = byteString(args[idAt]!);
  if (parseId(given) === ID_MIN) refuse(errorZeroId);
  const stream = streamToWrite(values);
  if (onlyIfExists && !stream.exists) return null;
  const id = nextId(stream, given, call.time());
  const isNew = !stream.exists;
  stream.add(id, fields, true);
  const trimmed = trim === undefined ? 0 : trimStream(stream, trim);
  const finish = (trimmedCount: number): RespValue => {
    if (isNew) emit(call, 'new');
    emit(call, 'xadd');
    if (trimmedCount > 0) emit(call, 'xtrim');
    return idReply(id);
  };
  return typeof trimmed === 'number' ? finish(trimmed) : thenInSteps(trimmed, finish);
}

/** Parses a range bound. `(` makes it exclusive. */
export function boundOf(bytes: Uint8Array, isStart: boolean): StreamId {
  const isOpen = bytes.length > 1 && bytes[0] === 0x28;
  const missing = isStart ? 0n : 2n ** 64n - 1n;
  if (!isOpen) return rangeIdOf(bytes, missing);
  const id = strictIdOf(bytes.subarray(1), missing);
  return (isStart ? idAfter(id) : idBefore(id)) ?? refuse(isStart ? errorStart : errorEnd);
}

/** Parses the arguments of XRANGE or XREVRANGE. Both bounds are inclusive. */
export function rangeOptionsOf(
  args: readonly Uint8Array[],
  isReverse: boolean,
): { readonly from: StreamId; readonly to: StreamId; readonly count: number } {
  const [start, end] = isReverse ? [args[3]!, args[2]!] : [args[2]!, args[3]!];
  const from = boundOf(start, true);
  const to = boundOf(end, false);
  let count = Number.POSITIVE_INFINITY;
  for (let at = 4; at < args.length; at += 2) {
    if (!isWord(args[at]!, 'COUNT') || at + 1 === args.length) syntaxError();
    count = Math.max(0, clampedIntegerOf(args[at + 1]!));
  }
  return { from, to, count };
}

function* xrange({ args }: Call, values: Collection, isReverse: boolean): Steps<RespValue> {
  const { from, to, count } = rangeOptionsOf(args, isReverse);
  const stream = streamToRead(values);
  if (!stream.exists) return [];
  if (count === 0) return NULL_ARRAY;
  return yield* entriesReply(stream, yield* stream.namesOf(from, to, count, isReverse));
}

function xdel({ args }: Call, stream: Stream): RespValue {
  if (!stream.exists) return 0;
  const ids = args.slice(2).map((arg) => strictIdOf(arg));
  let count = 0;
  for (const id of ids) {
    const [entry] = stream.range(id, id, 1);
    if (entry === undefined) continue;
    stream.remove(entry);
    count++;
    stream.recordDeleted(id);
  }
  return count;
}

function xsetid({ args }: Call, values: Collection): RespValue {
  const lastId = strictIdOf(args[2]!);
  let entriesAdded: number | undefined;
  let maxDeletedId: StreamId | undefined;
  for (let at = 3; at < args.length; at += 2) {
    const value = args[at + 1];
    if (value === undefined) syntaxError();
    if (isWord(args[at]!, 'ENTRIESADDED')) {
      entriesAdded = clampedIntegerOf(value);
      if (entriesAdded < 0) refuse(errorAdded);
    } else if (isWord(args[at]!, 'MAXDELETEDID')) {
      maxDeletedId = strictIdOf(value);
      if (lastId < maxDeletedId) refuse(errorSetDeleted);
    } else syntaxError();
  }
  const stream = streamToWrite(values);
  if (!stream.exists) refuse(ERROR_NO_KEY);
  const { metadata } = stream;
  if (lastId < metadata.maxDeletedId) refuse(errorSetBelowDeleted);
  const [top] = stream.range(ID_MIN, ID_MAX, 1, true);
  if (top !== undefined && lastId < top.id) refuse(errorSetId);
  if (entriesAdded !== undefined && entriesAdded < stream.length) refuse(errorSetAdded);
  const hasMaxDeletedId = maxDeletedId !== undefined && maxDeletedId !== ID_MIN;
  stream.metadata = {
    lastId,
    entriesAdded: entriesAdded ?? metadata.entriesAdded,
    maxDeletedId: hasMaxDeletedId ? maxDeletedId! : metadata.maxDeletedId,
  };
  if (entriesAdded !== undefined && entriesAdded < metadata.entriesAdded) {
    // As in Redis 8.10, no group has read more entries than were added.
    for (const name of stream.groups()) {
      const group = stream.group(name)!;
      if (group.entriesRead > entriesAdded) stream.setGroup(name, { ...group, entriesRead: entriesAdded });
    }
  }
  return OK;
}

const errorNoGroup = errorReply('ERR Missing GROUP option for XREADGROUP');
const errorMinIdle = errorReply('ERR min-idle-time is not an integer or out of range');
const errorMinIdleNegative = errorReply('ERR min-idle-time must be a positive integer');
const errorGroupOnly = errorReply(
  'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.',
);

/** The parsed arguments of XREAD and XREADGROUP. */
export interface ReadOptions {
  readonly count: number;
  readonly noAck: boolean;
  /** CLAIM: entries that have been pending for this many milliseconds are delivered again, before new ones. */
  readonly minIdleMs: number | undefined;
  /** The BLOCK timeout in milliseconds. 0 blocks forever. */
  readonly timeoutMs: number | undefined;
  /** The index of the consumer group name, which the consumer name follows. 0 for XREAD. */
  readonly groupAt: number;
  /** The index of the first key. */
  readonly streamsAt: number;
  readonly ids: readonly Uint8Array[];
}

function timeoutOf(bytes: Uint8Array, wall: number): number {
  const timeoutMs = integerOf(bytes, ERROR_TIMEOUT_NOT_INTEGER);
  if (timeoutMs < 0) refuse(ERROR_TIMEOUT_NEGATIVE);
  return fitsInteger64(BigInt(timeoutMs) + BigInt(wall)) ? Number(timeoutMs) : refuse(ERROR_TIMEOUT_RANGE);
}

/** Parses the options, which may come in any order, including GROUP. */
export function readOptionsOf({ args, command, data }: Call): ReadOptions {
  const isGroup = command.fullName === 'xreadgroup';
  const expectGroup = (option: string): void => {
    if (isGroup) return;
    refuse(errorReply(`ERR The ${option} option is only supported by XREADGROUP. You called XREAD instead.`));
  };
  let count = Number.POSITIVE_INFINITY;
  let noAck = false;
  let minIdleMs: number | undefined;
  let timeoutMs: number | undefined;
  let groupAt = 0;
  let at = 1;
  for (; at + 1 < args.length && !isWord(args[at]!, 'STREAMS'); at++) {
    const arg = args[at]!;
    if (isWord(arg, 'COUNT')) {
      const given = clampedIntegerOf(args[++at]!);
      count = given > 0 ? given : Number.POSITIVE_INFINITY;
    } else if (isWord(arg, 'BLOCK')) timeoutMs = timeoutOf(args[++at]!, data.wall());
    else if (isWord(arg, 'GROUP') && at + 2 < args.length) {
      expectGroup('GROUP');
      groupAt = at + 1;
      at += 2;
    } else if (isWord(arg, 'NOACK')) {
      expectGroup('NOACK');
      noAck = true;
    } else if (isWord(arg, 'CLAIM')) {
      expectGroup('CLAIM');
      minIdleMs = clampedIntegerOf(args[++at]!, errorMinIdle);
      if (minIdleMs < 0) refuse(errorMinIdleNegative);
    } else syntaxError();
  }
  const streams = args.slice(at + 1);
  if (streams.length === 0) syntaxError();
  if (streams.length % 2 !== 0) {
    const wanted = `for each stream key ${isGroup ? "an ID or '>'" : "an ID, '+', or '$'"} must be specified.`;
    refuse(errorReply(`ERR Unbalanced '${command.fullName}' list of streams: ${wanted}`));
  }
  if (isGroup && groupAt === 0) refuse(errorNoGroup);
  // Key extraction looks for the first STREAMS that can be the keyword, and would mistake a consumer group or consumer
  // name this late for it.
  if (groupAt > 2 && args.slice(groupAt, groupAt + 2).some((name) => isWord(name, 'STREAMS'))) syntaxError();
  return {
    count,
    noAck,
    minIdleMs,
    timeoutMs,
    groupAt,
    streamsAt: at + 1,
    ids: streams.slice(streams.length / 2),
  };
}

/** Returns the entries of each stream by key, or nil if there are none. */
export function streamsReply(call: Call, found: readonly (readonly [RespValue, RespValue])[]): RespValue {
  if (found.length === 0) return NULL_ARRAY;
  return call.session.protocol === 3 ? new MapReply(found) : found;
}

function* xread(call: Call, all: readonly Collection[]): Steps<RespValue> {
  const { count, streamsAt, ids } = readOptionsOf(call);
  const after = ids.map((id, at) => {
    const stream = streamToRead(all[at]!);
    const text = byteString(id);
    if (text === '>') refuse(errorGroupOnly);
    if (text === '+') return idBefore(stream.range(ID_MIN, ID_MAX, 1, true)[0]?.id ?? ID_MIN) ?? ID_MIN;
    return text === '$' ? stream.metadata.lastId : strictIdOf(id);
  });
  const found: (readonly [RespValue, RespValue])[] = [];
  for (const [at, values] of all.entries()) {
    const stream = new Stream(values);
    const from = idAfter(after[at]!);
    const names = from === undefined ? [] : yield* stream.namesOf(from, ID_MAX, count);
    if (names.length > 0) found.push([call.args[streamsAt + at]!, yield* entriesReply(stream, names)]);
  }
  return streamsReply(call, found);
}

/** Non-blocking XREAD of streams that are read together. */
export const READ: Handler = readingAny((call, ...all) => xread(call, all));

export const STREAMS_HANDLERS: HandlerTable = {
  xadd: writingAny(xadd),
  xdel: writing(KIND_STREAM, (call, values) => xdel(call, new Stream(values))),
  xlen: reading(KIND_STREAM, (_, values) => new Stream(values).length),
  xrange: readingAny((call, values) => xrange(call, values, false)),
  xrevrange: readingAny((call, values) => xrange(call, values, true)),
  xsetid: writingAny(xsetid),
  xtrim: writingAny(({ args }, values) => {
    const { trim } = addOptionsOf(args, false);
    return trimStream(streamToWrite(values), trim!);
  }),
};
