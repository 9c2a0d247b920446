/**
 * Sorted-set ranges by rank, score and member, for ZRANGE and its legacy forms, ZCOUNT, ZLEXCOUNT and
 * ZREMRANGEBY….
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import type { SortedList } from '../../base/sorted-list.ts';
import { type Steps, type Stepwise, stepsOf } from '../../base/steps.ts';
import { parseDouble } from '../../resp/number.ts';
import type { Collection } from '../../rows/collection.ts';
import type { Entry } from '../../rows/part.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import { countWhile, type ScoredMember, scoredInSteps } from './score-order.ts';

const errorScore = errorReply('ERR min or max is not a float');
const errorMember = errorReply('ERR min or max not valid string range item');
const errorRankLimit = errorReply(
  'ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX',
);
const errorMemberScores = errorReply('ERR syntax error, WITHSCORES not supported in combination with BYLEX');

/** The consecutive members in a range, in ascending order. */
export interface MemberSpan {
  readonly count: number;
  /** Returns the members at the offsets `[from, to)`. */
  slice(from?: number, to?: number): Steps<ScoredMember[]>;
}

export type Range = (set: Collection) => Stepwise<MemberSpan>;

export type RangeBy = 'rank' | 'score' | 'member';

/**
 * Redis parses range bounds more leniently than scores: it allows leading spaces, overflow to infinity and
 * underflow to 0.
 */
const looseDecimal = /^[ \t-\r]*[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;

/** Parses a score bound such as `1.5` or `(1.5`. An empty string is 0, as with `strtod`. */
function scoreBound(bytes: Uint8Array): { readonly score: number; readonly isOpen: boolean } {
  const text = byteString(bytes);
  const isOpen = text.startsWith('(');
  const digits = isOpen ? text.slice(1) : text;
  if (digits === '' || looseDecimal.test(digits)) return { isOpen, score: Number(digits) };
  return { isOpen, score: parseDouble(digits) ?? refuse(errorScore) };
}

function scoreRange(low: Uint8Array, high: Uint8Array): Range {
  const min = scoreBound(low);
  const max = scoreBound(high);
  return (set) => {
    const from = countWhile(set, (score) => (min.isOpen ? score <= min.score : score < min.score));
    const to = countWhile(set, (score) => (max.isOpen ? score < max.score : score <= max.score));
    return memberSpan(from, to, (first, end) => scoredInSteps(set, first, end));
  };
}

/** @param slice returns members by their rank in the whole set */
function memberSpan(
  from: number,
  to: number,
  slice: (from: number, to: number) => Steps<ScoredMember[]>,
): MemberSpan {
  const count = Math.max(0, to - from);
  return {
    count,
    slice: (first = 0, end = count) => slice(from + first, from + Math.min(end, count)),
  };
}

/** Counts the members below a bound, given their byte order. */
type MemberBound = (set: Collection, order: SortedList<Entry>) => number;

/** Parses a lexicographical bound: `-`, `+`, `[a` or `(a`. */
function memberBound(bytes: Uint8Array, isLow: boolean): MemberBound {
  const text = byteString(bytes);
  if (text === '-') return () => 0;
  if (text === '+') return (set) => set.size;
  const member: ByteString = text.slice(1);
  const isOpen = text.startsWith('(');
  if (!isOpen && !text.startsWith('[')) refuse(errorMember);
  const isBelow = (name: ByteString): boolean => (isOpen === isLow ? name <= member : name < member);
  return (set, order) => order.rankOf(order.find((entry) => isBelow(set.nameOf(entry))));
}

/**
 * Returns a lexicographical range. It is meant for sets with equal scores, and uses member order even if the
 * scores differ.
 */
function memberRange(low: Uint8Array, high: Uint8Array): Range {
  const from = memberBound(low, true);
  const to = memberBound(high, false);
  return (set) => spanBetween(set, from, to);
}

function* spanBetween(set: Collection, from: MemberBound, to: MemberBound): Steps<MemberSpan> {
  const order = yield* set.byFullName();
  return memberSpan(from(set, order), to(set, order), (first, end) => scoredInSteps(set, first, end, order));
}

/** @param isReverse ranks are counted from the highest score */
function rankRange(first: Uint8Array, last: Uint8Array, isReverse: boolean): (set: Collection) => MemberSpan {
  const start = clampedIntegerOf(first);
  const stop = clampedIntegerOf(last);
  return (set) => {
    const from = Math.max(start < 0 ? set.size + start : start, 0);
    const to = Math.min((stop < 0 ? set.size + stop : stop) + 1, set.size);
    const [first, end] = isReverse ? [set.size - to, set.size - from] : [from, to];
    return memberSpan(first, end, (one, other) => scoredInSteps(set, one, other));
  };
}

/**
 * Parses a range from its lower and upper bound.
 * @throws CommandError
 */
export function rangeOf(by: RangeBy, low: Uint8Array, high: Uint8Array): Range {
  if (by === 'score') return scoreRange(low, high);
  return by === 'member' ? memberRange(low, high) : rankRange(low, high, false);
}

/** The parsed arguments of a command in the ZRANGE family. */
export interface RangeQuery {
  readonly withScores: boolean;
  readonly run: (set: Collection) => Steps<readonly ScoredMember[]>;
}

/**
 * @param at the index of the first bound
 * @param by if omitted, the options determine the range type and direction
 */
export function rangeQueryOf(
  args: readonly Uint8Array[],
  at: number,
  isStore: boolean,
  by?: RangeBy,
  isReversed = false,
): RangeQuery {
  let kind = by;
  let isReverse = isReversed;
  let withScores = false;
  let offset = 0;
  let count = -1;
  for (let next = at + 2; next < args.length; next++) {
    const word = args[next]!;
    if (!isStore && isWord(word, 'WITHSCORES')) withScores = true;
    else if (isWord(word, 'LIMIT') && next + 2 < args.length) {
      offset = clampedIntegerOf(args[++next]!);
      count = clampedIntegerOf(args[++next]!);
    } else if (by === undefined && isWord(word, 'REV')) isReverse = true;
    else if (kind === undefined && isWord(word, 'BYLEX')) kind = 'member';
    else if (kind === undefined && isWord(word, 'BYSCORE')) kind = 'score';
    else syntaxError();
  }
  const isByRank = kind === undefined || kind === 'rank';
  if (isByRank && count !== -1) refuse(errorRankLimit);
  if (kind === 'member' && withScores) refuse(errorMemberScores);
  const first = args[at]!;
  const second = args[at + 1]!;
  if (isByRank) {
    const range = rankRange(first, second, isReverse);
    return { withScores, run: (set) => (isReverse ? reversed(range(set).slice()) : range(set).slice()) };
  }
  const range = isReverse ? rangeOf(kind!, second, first) : rangeOf(kind!, first, second);
  return { withScores, run: (set) => limited(range(set), offset, count, isReverse) };
}

function* limited(
  span: Stepwise<MemberSpan>,
  offset: number,
  count: number,
  isReverse: boolean,
): Steps<ScoredMember[]> {
  const found = yield* stepsOf(span);
  if (offset < 0) return [];
  const end = count < 0 ? found.count : Math.min(offset + count, found.count);
  return yield* isReverse
    ? reversed(found.slice(found.count - end, found.count - offset))
    : found.slice(offset, end);
}

function* reversed(steps: Steps<ScoredMember[]>): Steps<ScoredMember[]> {
  return (yield* steps).reverse();
}
