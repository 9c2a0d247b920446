/**
 * List commands. Each element is stored under its position (`src/rows/list-positions.ts`). The blocking commands and
 * cross-slot LMPOP are in `src/commands/blocking/commands.ts`.
 *
 * Checks run in the same order as in Redis, so a command with several errors reports the same one.
 */

import { type ByteString, equalBytes } from '../../base/bytes.ts';
import { afterEach, STEP_ITEMS, type Steps, type Stepwise, thenInSteps } from '../../base/steps.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import { NULL_ARRAY, OK, PackedReply, type RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import type { EncodedValues } from '../../rows/encoded-values.ts';
import { positionBetween, push, type Side } from '../../rows/list-positions.ts';
import { KIND_LIST } from '../../rows/names.ts';
import type { Values } from '../../rows/values.ts';
import { clampedIntegerOf, integerFrom, isWord, refuse, syntaxError } from '../arguments.ts';
import {
  expectKind,
  expectWritable,
  reading,
  readingAny,
  readingValues,
  writing,
  writingAny,
} from '../collections/collections.ts';
import { listReply } from '../collections/long-commands.ts';
import { signedCountOf } from '../collections/pick-random.ts';
import {
  arityError,
  ERROR_KEY_COUNT,
  ERROR_NO_KEY,
  ERROR_NOT_POSITIVE,
  ERROR_POP_COUNT,
  errorReply,
} from '../error-replies.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';

const errorIndex = errorReply('ERR index out of range');
const errorRank = errorReply(
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list",
);
const errorCount = errorReply("ERR COUNT can't be negative");
const errorLength = errorReply("ERR MAXLEN can't be negative");

export function sideOf(word: Uint8Array): Side {
  if (isWord(word, 'LEFT')) return 'left';
  return isWord(word, 'RIGHT') ? 'right' : syntaxError();
}

function popOne(list: Collection, side: Side): Uint8Array | null {
  const name = list.nameAt(side === 'left' ? 0 : -1);
  return name === undefined ? null : take(list, name);
}

function take(list: Collection, name: ByteString): Uint8Array {
  const { value } = list.get(name)!;
  list.delete(name);
  return value;
}

/** Pops up to `count` elements from one end. */
function* pop(list: Collection, side: Side, count: number): Steps<RespValue> {
  const names =
    side === 'left'
      ? yield* list.namesByRank(0, count)
      : (yield* list.namesByRank(list.size - count)).reverse();
  return yield* listReply(names, (name) => take(list, name));
}

/**
 * Returns the handler of a push command.
 * @param onlyIfExists do not create a missing list
 */
function pushHandler(side: Side, onlyIfExists = false): Handler {
  return writing(KIND_LIST, ({ args }, list) => {
    if (onlyIfExists && list.kind === 0) return 0;
    const pushOne = (element: Uint8Array): number => push(list, side, element);
    return afterEach(args.slice(2), pushOne, () => list.size);
  });
}

function popHandler(side: Side): Handler {
  return writingAny((call, list) => {
    const { args, command } = call;
    if (args.length > 3) refuse(arityError(command));
    const count = args.length === 3 ? integerFrom(0, args[2]!, ERROR_NOT_POSITIVE) : undefined;
    expectKind(list, KIND_LIST);
    if (count === undefined) return popOne(list, side);
    if (list.kind === 0) return NULL_ARRAY;
    return count === 0 ? [] : pop(list, side, count);
  });
}

/** Returns the position at an index. A negative index counts from the end. */
function positionAt(list: Collection, index: Uint8Array): ByteString | undefined {
  return list.nameAt(clampedIntegerOf(index));
}

/**
 * Converts the inclusive indices of LRANGE and LTRIM to a half-open range. Negative indices count from the
 * end.
 */
function rangeOf({ args }: Call, list: Values): { from: number; to: number } {
  const first = clampedIntegerOf(args[2]!);
  const last = clampedIntegerOf(args[3]!);
  expectKind(list, KIND_LIST);
  const { size } = list;
  const from = Math.max(0, first < 0 ? first + size : first);
  const to = Math.min(size, (last < 0 ? last + size : last) + 1);
  return { from, to: Math.max(from, to) };
}

/** The longest range that is read without a pause. */
const packedItemsMax = 1024;

function lrange(call: Call, list: Collection): Stepwise<RespValue> {
  const { from, to } = rangeOf(call, list);
  const mayPack = !call.isInTransaction && to - from <= packedItemsMax;
  const runs = mayPack ? list.spansBetween(from, to, LARGE_BYTES) : undefined;
  return runs === undefined ? rangeInSteps(list, from, to) : new PackedReply('array', runs);
}

function* rangeInSteps(list: Collection, from: number, to: number): Steps<RespValue> {
  const entries = yield* list.entriesByRank(from, to);
  return yield* listReply(entries, (entry) => list.valueOfEntry(entry).value);
}

function lrangeInPlace(call: Call, list: EncodedValues): RespValue {
  const { from, to } = rangeOf(call, list);
  return new PackedReply('array', [list.valueSpans(from, to)]);
}

function* ltrim(call: Call, list: Collection): Steps<RespValue> {
  const { from, to } = rangeOf(call, list);
  if (from === to) yield* list.deleteVisible();
  else {
    yield* list.deleteAll(yield* list.namesByRank(to));
    yield* list.deleteAll(yield* list.namesByRank(0, from));
  }
  return OK;
}

function lset({ args }: Call, list: Collection): RespValue {
  if (list.kind === 0) refuse(ERROR_NO_KEY);
  const name = positionAt(list, args[2]!) ?? refuse(errorIndex);
  list.set(name, args[3]!);
  return OK;
}

/**
 * Passes the indices of an element to `visit`, searching from one end, until that returns false.
 * @param lengthMax the most elements to compare
 */
function* search(
  list: Collection,
  element: Uint8Array,
  from: Side,
  lengthMax: number,
  visit: (index: number, name: ByteString) => boolean,
): Steps<void> {
  const { size } = list;
  const compared = Math.min(size, lengthMax);
  for (let step = 0; step < compared;) {
    const end = Math.min(step + STEP_ITEMS, compared);
    const page =
      from === 'left'
        ? list.entriesBetween(step, end)
        : list.entriesBetween(size - end, size - step).reverse();
    for (const entry of page) {
      const index = from === 'left' ? step : size - 1 - step;
      if (equalBytes(list.valueOfEntry(entry).value, element) && !visit(index, entry.name)) return;
      step++;
    }
    yield;
  }
}

function* linsert({ args }: Call, list: Collection): Steps<RespValue> {
  const [, , where, pivot, element] = args as [Uint8Array, Uint8Array, Uint8Array, Uint8Array, Uint8Array];
  const isAfter = isWord(where, 'AFTER');
  if (!isAfter && !isWord(where, 'BEFORE')) syntaxError();
  expectKind(list, KIND_LIST);
  if (list.kind === 0) return 0;
  let at = -1;
  yield* search(list, pivot, 'left', Infinity, (index) => {
    at = index;
    return false;
  });
  if (at < 0) return -1;
  const next = isAfter ? at + 1 : at;
  const before = next === 0 ? undefined : list.nameAt(next - 1);
  const after = list.nameAt(next);
  if (before === undefined || after === undefined) return push(list, isAfter ? 'right' : 'left', element);
  list.set(positionBetween(before, after, list.mark()), element);
  return list.size;
}

/** Removes up to `count` matches from the left, or from the right if `count` is negative. 0 removes all. */
function* lrem({ args }: Call, list: Collection): Steps<RespValue> {
  const count = clampedIntegerOf(args[2]!);
  expectKind(list, KIND_LIST);
  const removed: ByteString[] = [];
  const from = count < 0 ? 'right' : 'left';
  yield* search(list, args[3]!, from, Infinity, (_, name) => removed.push(name) !== Math.abs(count));
  yield* list.deleteAll(removed);
  return removed.length;
}

function* lpos({ args }: Call, list: Collection): Steps<RespValue> {
  let rank = 1;
  let count: number | undefined;
  let lengthMax = 0;
  for (let at = 3; at < args.length; at += 2) {
    const value = args[at + 1];
    if (value === undefined) syntaxError();
    if (isWord(args[at]!, 'RANK')) {
      rank = signedCountOf(value);
      if (rank === 0) refuse(errorRank);
    } else if (isWord(args[at]!, 'COUNT')) count = integerFrom(0, value, errorCount);
    else if (isWord(args[at]!, 'MAXLEN')) lengthMax = integerFrom(0, value, errorLength);
    else syntaxError();
  }
  expectKind(list, KIND_LIST);
  const found: number[] = [];
  let matches = 0;
  const visit = (at: number): boolean => ++matches < Math.abs(rank) || found.push(at) !== (count ?? 1);
  yield* search(list, args[2]!, rank > 0 ? 'left' : 'right', lengthMax || Infinity, visit);
  return count === undefined ? (found[0] ?? null) : yield* listReply(found, (at) => at);
}

/** Pops an element from one list and pushes it to another, or to the same list. */
function move(source: Collection, destination: Collection, from: Side, to: Side): RespValue {
  expectKind(source, KIND_LIST);
  if (source.kind === 0) return null;
  expectWritable(destination, KIND_LIST);
  const name = source.nameAt(from === 'left' ? 0 : -1)!;
  const { value } = source.get(name)!;
  // Push before deleting, so that a rotated list never becomes empty and keeps its expiry time.
  push(destination, to, value);
  source.delete(name);
  return value;
}

/**
 * Parses the arguments of LMPOP, ZMPOP and their blocking forms.
 * @param countAt the index of `numkeys`
 */
export function mpopOf<End>(
  args: readonly Uint8Array[],
  countAt: number,
  parseSide: (word: Uint8Array) => End,
): { side: End; count: number } {
  const keyCount = integerFrom(1, args[countAt]!, ERROR_KEY_COUNT);
  const [where, word, count, ...more] = args.slice(countAt + keyCount + 1);
  const side = parseSide(where ?? syntaxError());
  if (word === undefined) return { side, count: 1 };
  if (count === undefined || !isWord(word, 'COUNT')) syntaxError();
  const limit = integerFrom(1, count, ERROR_POP_COUNT);
  return more.length > 0 ? syntaxError() : { side, count: limit };
}

/** LMPOP within one slot: pops from the first non-empty list. */
export const popFirst: Handler = writingAny(({ args }, ...lists) => {
  const { side, count } = mpopOf(args, 1, sideOf);
  const at = lists.findIndex(({ kind }) => kind !== 0);
  if (at < 0) return NULL_ARRAY;
  expectKind(lists[at]!, KIND_LIST);
  if (count === 1) return [args[at + 2]!, [popOne(lists[at]!, side)]];
  return thenInSteps(pop(lists[at]!, side, count), (popped): RespValue => [args[at + 2]!, popped]);
});

export const LISTS_HANDLERS: HandlerTable = {
  lpush: pushHandler('left'),
  rpush: pushHandler('right'),
  lpushx: pushHandler('left', true),
  rpushx: pushHandler('right', true),
  lpop: popHandler('left'),
  rpop: popHandler('right'),
  llen: readingValues(KIND_LIST, (_, list) => list.size),
  lindex: reading(KIND_LIST, ({ args }, list) => {
    if (list.kind === 0) return null;
    const name = positionAt(list, args[2]!);
    return name === undefined ? null : list.get(name)!.value;
  }),
  lrange: readingAny(lrange, { runInPlace: lrangeInPlace }),
  lpos: readingAny(lpos),
  lset: writing(KIND_LIST, lset),
  linsert: writingAny(linsert),
  lrem: writingAny(lrem),
  ltrim: writingAny(ltrim),
  lmove: writingAny(({ args }, source, destination) =>
    move(source, destination, sideOf(args[3]!), sideOf(args[4]!)),
  ),
  rpoplpush: writingAny((_, source, destination) => move(source, destination, 'right', 'left')),
};
