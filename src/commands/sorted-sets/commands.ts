/**
 * Sorted-set commands. `score-order.ts` describes the representation, and `set-operations.ts` has ZUNION,
 * ZINTER and ZDIFF.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import {
  afterEach,
  countWhere,
  forEachInSteps,
  isSteps,
  mapInSteps,
  type Steps,
  type Stepwise,
  stepsOf,
  thenInSteps,
} from '../../base/steps.ts';
import { formatDouble, parseDouble } from '../../resp/number.ts';
import { DoubleReply, NULL_ARRAY, type RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { scoreOfEntry, scoreOfValue, valueOfScore } from '../../rows/entry-index.ts';
import { KIND_SORTED_SET } from '../../rows/names.ts';
import type { Values } from '../../rows/values.ts';
import { integerFrom, isWord, refuse, syntaxError } from '../arguments.ts';
import {
  expectKind,
  expectWritable,
  readingAny,
  readingValues,
  writing,
  writingAny,
} from '../collections/collections.ts';
import { listReply } from '../collections/long-commands.ts';
import { pairCountOf, pickCounted, pickOne, randomOf } from '../collections/pick-random.ts';
import { scanHandler } from '../collections/scan-collection.ts';
import { arityError, ERROR_NOT_FLOAT, ERROR_NOT_POSITIVE, errorReply } from '../error-replies.ts';
import { mpopOf } from '../lists/commands.ts';
import { replaceAll } from '../sets/commands.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import { type RangeBy, rangeOf, rangeQueryOf } from './ranges.ts';
import { type ScoredMember, scoredInSteps, scoreOf, setScore } from './score-order.ts';

const errorNotNumber = errorReply('ERR resulting score is not a number (NaN)');
const errorNxXx = errorReply('ERR XX and NX options at the same time are not compatible');
const errorGtLt = errorReply('ERR GT, LT, and/or NX options at the same time are not compatible');
const errorIncrement = errorReply('ERR INCR option supports a single increment-element pair');

const addFlags = ['NX', 'XX', 'GT', 'LT', 'CH', 'INCR'] as const;
type AddFlag = (typeof addFlags)[number];

/** The parsed arguments of ZADD, ZINCRBY and GEOADD. */
export interface AddRequest {
  readonly flags: ReadonlySet<string>;
  readonly members: readonly ScoredMember[];
}

/** Returns members as a reply. With scores they are pairs, which RESP2 flattens. */
export function replyOfScored(
  call: Call,
  list: readonly ScoredMember[],
  withScores: boolean,
): Steps<RespValue> {
  if (!withScores) return listReply(list, ({ member }) => bytesOf(member));
  return listReply(list, pairOf, call.session.protocol === 3 ? 'array' : 'flat');
}

function pairOf({ member, score }: ScoredMember): RespValue[] {
  return [bytesOf(member), new DoubleReply(score)];
}

function doubleOrNull(score: number | undefined): RespValue {
  return score === undefined ? null : new DoubleReply(score);
}

/** @throws CommandError if the options are incompatible */
function checkAddition(flags: ReadonlySet<string>, memberCount: number): void {
  if (flags.has('NX') && flags.has('XX')) refuse(errorNxXx);
  if ([...flags].filter((word) => word === 'NX' || word === 'GT' || word === 'LT').length > 1)
    refuse(errorGtLt);
  if (flags.has('INCR') && memberCount > 1) refuse(errorIncrement);
}

function additionOf(args: readonly Uint8Array[], isIncrement: boolean): AddRequest {
  const flags = new Set<AddFlag>(isIncrement ? ['INCR'] : []);
  let from = 2;
  for (; from < args.length; from++) {
    const word = addFlags.find((each) => isWord(args[from]!, each));
    if (word === undefined) break;
    flags.add(word);
  }
  const count = (args.length - from) / 2;
  if (count === 0 || !Number.isInteger(count)) syntaxError();
  checkAddition(flags, count);
  const members = Array.from({ length: count }, (_, at) => ({
    score: parseDouble(byteString(args[from + 2 * at]!)) ?? refuse(ERROR_NOT_FLOAT),
    member: byteString(args[from + 2 * at + 1]!),
  }));
  return { flags, members };
}

/** Adds members or updates their scores, as the options allow. */
export function addMembers(set: Collection, { flags, members }: AddRequest): Stepwise<RespValue> {
  let added = 0;
  let updated = 0;
  let last: number | undefined;
  const add = ({ member, score }: ScoredMember): void => {
    const current = scoreOf(set, member);
    if (flags.has(current === undefined ? 'XX' : 'NX')) return;
    const next = flags.has('INCR') ? (current ?? 0) + score : score;
    if (Number.isNaN(next)) refuse(errorNotNumber);
    if (current !== undefined) {
      if ((flags.has('LT') && next >= current) || (flags.has('GT') && next <= current)) return;
    }
    last = next;
    if (next === current) {
      // A reaffirmed score counts as assigned, and would replace the increments of other sites.
      if (!flags.has('INCR') || set.site === undefined) set.reaffirm(member);
      return;
    }
    if (current === undefined) added++;
    else updated++;
    if (flags.has('INCR')) set.setSum(member, valueOfScore(next).value);
    else setScore(set, member, next);
  };
  return afterEach(members, add, () => {
    if (flags.has('INCR')) return doubleOrNull(last);
    return flags.has('CH') ? added + updated : added;
  });
}

function addHandler(isIncrement: boolean): Handler {
  return writingAny((call, set) => {
    const addition = additionOf(call.args, isIncrement);
    expectWritable(set, KIND_SORTED_SET);
    return addMembers(set, addition);
  });
}

/** Returns the handler of ZRANGE, or of a legacy form whose name implies the range type and direction. */
function rangeHandler(by?: RangeBy, isReverse = false): Handler {
  return readingAny(function* (call, set) {
    const { run, withScores } = rangeQueryOf(call.args, 2, false, by, isReverse);
    expectKind(set, KIND_SORTED_SET);
    return yield* replyOfScored(call, yield* run(set), withScores);
  });
}

/** Replaces a key of any type with the given members, and returns their number. */
export function* storeScored(target: Collection, list: readonly ScoredMember[]): Steps<number> {
  replaceAll(target, KIND_SORTED_SET);
  yield* forEachInSteps(list, ({ member, score }) => setScore(target, member, score));
  return list.length;
}

function* zrangestore({ args }: Call, target: Collection, source: Collection): Steps<RespValue> {
  const { run } = rangeQueryOf(args, 3, true);
  expectKind(source, KIND_SORTED_SET);
  return yield* storeScored(target, yield* run(source));
}

function countHandler(by: RangeBy): Handler {
  return readingAny(({ args }, set) => {
    const range = rangeOf(by, args[2]!, args[3]!);
    expectKind(set, KIND_SORTED_SET);
    const span = range(set);
    return isSteps(span) ? thenInSteps(span, ({ count }) => count) : span.count;
  });
}

function removeRangeHandler(by: RangeBy): Handler {
  return writingAny(function* ({ args }, set) {
    const range = rangeOf(by, args[2]!, args[3]!);
    expectKind(set, KIND_SORTED_SET);
    const span = yield* stepsOf(range(set));
    if (span.count < set.size) return yield* removeAll(set, yield* span.slice());
    yield* set.deleteVisible();
    return span.count;
  });
}

function* removeAll(set: Collection, list: readonly ScoredMember[]): Steps<number> {
  if (list.length === set.size) yield* set.deleteVisible();
  else yield* forEachInSteps(list, ({ member }) => void set.delete(member));
  return list.length;
}

function rankHandler(isReverse: boolean): Handler {
  return readingAny(({ args, command }, set) => {
    if (args.length > 4) refuse(arityError(command));
    const withScore = args.length === 4;
    if (withScore && !isWord(args[3]!, 'WITHSCORE')) syntaxError();
    expectKind(set, KIND_SORTED_SET);
    const entry = set.entryOf(byteString(args[2]!));
    if (entry === undefined) return withScore ? NULL_ARRAY : null;
    const index = set.orders.scoreRankOf(entry);
    const rank = isReverse ? set.size - 1 - index : index;
    return withScore ? [rank, new DoubleReply(scoreOfEntry(entry))] : rank;
  });
}

/** Pops members from one end. */
function* popMembers(set: Collection, isMax: boolean, count: number): Steps<readonly ScoredMember[]> {
  const popped = isMax
    ? (yield* scoredInSteps(set, set.size - count, set.size)).reverse()
    : yield* scoredInSteps(set, 0, count);
  yield* removeAll(set, popped);
  return popped;
}

function popHandler(isMax: boolean): Handler {
  return writingAny(function* (call, set) {
    const { args } = call;
    if (args.length > 3) syntaxError();
    const count = args.length === 3 ? integerFrom(0, args[2]!, ERROR_NOT_POSITIVE) : undefined;
    expectKind(set, KIND_SORTED_SET);
    const popped = yield* popMembers(set, isMax, count ?? 1);
    return count === undefined ? popped.flatMap(pairOf) : yield* replyOfScored(call, popped, true);
  });
}

export function scoreSideOf(word: Uint8Array): 'min' | 'max' {
  if (isWord(word, 'MIN')) return 'min';
  return isWord(word, 'MAX') ? 'max' : syntaxError();
}

/** Pops from the first non-empty key. Returns that key and the popped members, or a null array. */
function* popFirst({ args }: Call, ...sets: readonly Collection[]): Steps<RespValue> {
  const { side, count } = mpopOf(args, 1, scoreSideOf);
  const at = sets.findIndex(({ kind }) => kind !== 0);
  if (at < 0) return NULL_ARRAY;
  expectKind(sets[at]!, KIND_SORTED_SET);
  return [args[at + 2]!, yield* listReply(yield* popMembers(sets[at]!, side === 'max', count), pairOf)];
}

export const popFirstMembers: Handler = writingAny(popFirst);

function* zrandmember(call: Call, set: Collection): Steps<RespValue> {
  const { args } = call;
  const count = pairCountOf(args, 'WITHSCORES');
  expectKind(set, KIND_SORTED_SET);
  const random = randomOf(call);
  if (count === undefined) {
    const member = pickOne(random, set);
    return member === undefined ? null : bytesOf(member);
  }
  const picked = yield* pickCounted(random, set, count, args.length === 4);
  const list = yield* mapInSteps(picked, (member) => ({ member, score: scoreOf(set, member)! }));
  return yield* replyOfScored(call, list, args.length === 4);
}

function scoreReply(set: Values, member: ByteString): RespValue {
  return doubleOrNull(scoreOf(set, member));
}

export const SORTED_SETS_HANDLERS: HandlerTable = {
  zadd: addHandler(false),
  zincrby: addHandler(true),
  zrem: writing(KIND_SORTED_SET, ({ args }, set) =>
    countWhere(args.slice(2), (member) => set.delete(byteString(member))),
  ),
  zscore: readingValues(KIND_SORTED_SET, (call, set) => scoreReply(set, call.text(2))),
  zmscore: readingValues(KIND_SORTED_SET, ({ args }, set) =>
    args.slice(2).map((member) => scoreReply(set, byteString(member))),
  ),
  zcard: readingValues(KIND_SORTED_SET, (_, set) => set.size),
  zcount: countHandler('score'),
  zlexcount: countHandler('member'),
  zrange: rangeHandler(),
  zrevrange: rangeHandler('rank', true),
  zrangebyscore: rangeHandler('score'),
  zrevrangebyscore: rangeHandler('score', true),
  zrangebylex: rangeHandler('member'),
  zrevrangebylex: rangeHandler('member', true),
  zrangestore: writingAny(zrangestore),
  zrank: rankHandler(false),
  zrevrank: rankHandler(true),
  zremrangebyrank: removeRangeHandler('rank'),
  zremrangebyscore: removeRangeHandler('score'),
  zremrangebylex: removeRangeHandler('member'),
  zpopmin: popHandler(false),
  zpopmax: popHandler(true),
  zrandmember: readingAny(zrandmember),
  zscan: scanHandler(KIND_SORTED_SET, (value) => bytesOf(formatDouble(scoreOfValue(value))), 'NOSCORES'),
};
