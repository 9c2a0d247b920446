/**
 * Sorted-set ranges by rank, score and member, for ZRANGE and its legacy forms, ZCOUNT, ZLEXCOUNT and
 * ZREMRANGEBY….
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { mapInSteps, type Steps } from '../../base/steps.ts';
import { parseDouble } from '../../resp/number.ts';
import type { Collection } from '../../rows/collection.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../core/arguments.ts';
import { errorReply } from '../core/error-replies.ts';
import { countWhile, type ScoredMember, scoredInSteps, scoreOf } from './score-order.ts';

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

export type Range = (set: Collection) => MemberSpan;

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
    const from = countWhile(set, ({ score }) => (min.isOpen ? score <= min.score : score < min.score));
    const to = countWhile(set, ({ score }) => (max.isOpen ? score < max.score : score <= max.score));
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

/** Parses a lexicographical bound (`-`, `+`, `[a`, `(a`) into a function that counts the members below it. */
function memberBound(bytes: Uint8Array, isLow: boolean): (set: Collection) => number {
  const text = byteString(bytes);
  if (text === '-') return () => 0;
  if (text === '+') return (set) => set.size;
  const member: ByteString = text.slice(1);
  const isOpen = text.startsWith('(');
  if (!isOpen && !text.startsWith('[')) refuse(errorMember);
  return (set) => set.rankOf(member) + (isOpen === isLow && set.get(member) !== undefined ? 1 : 0);
}

/**
 * Returns a lexicographical range. It is meant for sets with equal scores, and uses member order even if the
 * scores differ.
 */
function memberRange(low: Uint8Array, high: Uint8Array): Range {
  const from = memberBound(low, true);
  const to = memberBound(high, false);
  return (set) => memberSpan(from(set), to(set), (first, end) => scoredMembers(set, first, end));
}

function* scoredMembers(set: Collection, first: number, end: number): Steps<ScoredMember[]> {
  const members = yield* set.namesInSteps(first, end);
  return yield* mapInSteps(members, (member) => ({ member, score: scoreOf(set, member)! }));
}

/** @param isReverse ranks are counted from the highest score */
function rankRange(first: Uint8Array, last: Uint8Array, isReverse: boolean): Range {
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
  const [first, second] = [args[at]!, args[at + 1]!];
  if (isByRank) {
    const range = rankRange(first, second, isReverse);
    return { withScores, run: (set) => (isReverse ? reversed(range(set).slice()) : range(set).slice()) };
  }
  const range = isReverse ? rangeOf(kind!, second, first) : rangeOf(kind!, first, second);
  const run = (set: Collection): Steps<readonly ScoredMember[]> => {
    const found = range(set);
    if (offset < 0) return found.slice(0, 0);
    const end = count < 0 ? found.count : Math.min(offset + count, found.count);
    return isReverse
      ? reversed(found.slice(found.count - end, found.count - offset))
      : found.slice(offset, end);
  };
  return { withScores, run };
}

function* reversed(steps: Steps<ScoredMember[]>): Steps<ScoredMember[]> {
  return (yield* steps).reverse();
}
