/**
 * ZUNION, ZINTER, ZDIFF, their STORE variants, and ZINTERCARD. A plain set is a valid input, and its members
 * have the score 1.
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { forEachInSteps, mapInSteps, type Steps, sortInSteps } from '../../base/steps.ts';
import { parseDouble } from '../../resp/number.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_SET, KIND_SORTED_SET } from '../../rows/names.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { checkDuplicateKeys, readingAny, writingAny } from '../collections/collections.ts';
import { errorReply } from '../error-replies.ts';
import { ERROR_WRONG_TYPE } from '../execution/node-requests.ts';
import { cardinalityLimitOf, difference as namesOnlyInFirst } from '../sets/commands.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import { replyOfScored, storeScored } from './commands.ts';
import { compareScored, type ScoredMember, scoreOf } from './score-order.ts';

const errorWeight = errorReply('ERR weight value is not a float');

/** An input set and the factor for its scores. */
interface Source {
  readonly set: Collection;
  readonly weight: number;
}

type Aggregate = (a: number, b: number) => number;

/** Maps NaN to 0: the result of adding opposite infinities, or of multiplying infinity by 0. */
function orZero(score: number): number {
  return Number.isNaN(score) ? 0 : score;
}

const aggregates: ReadonlyMap<string, Aggregate> = new Map([
  ['SUM', (a: number, b: number) => orZero(a + b)],
  ['MIN', (a: number, b: number) => (Number.isNaN(b) ? a : Math.min(a, b))],
  ['MAX', (a: number, b: number) => (Number.isNaN(b) ? a : Math.max(a, b))],
]);

/** A set operation. Its result is unsorted. */
type Combine = (sources: readonly Source[], aggregate: Aggregate) => Steps<ScoredMember[]>;

function plainScore(set: Collection, member: ByteString): number | undefined {
  if (set.kind !== KIND_SET) return scoreOf(set, member);
  return set.get(member) === undefined ? undefined : 1;
}

/** Sorts the inputs by ascending size, as Redis does, because floating-point sums depend on the order. */
function bySize(sources: readonly Source[]): readonly Source[] {
  return [...sources].sort((a, b) => a.set.size - b.set.size);
}

function* union(sources: readonly Source[], aggregate: Aggregate): Steps<ScoredMember[]> {
  const all: (ScoredMember & { readonly source: number })[] = [];
  for (const [source, { set, weight }] of bySize(sources).entries()) {
    yield* forEachInSteps(yield* set.namesInSteps(), (member) => {
      all.push({ member, score: orZero(weight * plainScore(set, member)!), source });
    });
  }
  if (sources.length === 1) return all;
  const merged: ScoredMember[] = [];
  const sorted = yield* sortInSteps(all, (a, b) =>
    a.member === b.member ? a.source - b.source : a.member < b.member ? -1 : 1,
  );
  yield* forEachInSteps(sorted, ({ member, score }) => {
    const known = merged.at(-1)?.member === member ? merged.pop() : undefined;
    merged.push({ member, score: known === undefined ? score : aggregate(known.score, score) });
  });
  return merged;
}

function* intersection(
  sources: readonly Source[],
  aggregate: Aggregate,
  countMax = Infinity,
): Steps<ScoredMember[]> {
  const [smallest, ...others] = bySize(sources);
  const common: ScoredMember[] = [];
  const { size, stepItems } = smallest!.set;
  for (let at = 0; at < size; at += stepItems) {
    for (const member of smallest!.set.namesBetween(at, at + stepItems)) {
      if (common.length >= countMax) return common;
      let score: number | undefined = orZero(smallest!.weight * plainScore(smallest!.set, member)!);
      for (const { set, weight } of others) {
        const other = plainScore(set, member);
        score = other === undefined ? undefined : aggregate(score, other * weight);
        if (score === undefined) break;
      }
      if (score !== undefined) common.push({ member, score });
    }
    yield;
  }
  return common;
}

function* difference(sources: readonly Source[]): Steps<ScoredMember[]> {
  const members = yield* namesOnlyInFirst(sources.map(({ set }) => set));
  return yield* mapInSteps(members, (member) => ({ member, score: plainScore(sources[0]!.set, member)! }));
}

/**
 * Parses and validates `numkeys`.
 * @param at the index of that argument
 */
function keyCountOf({ args, command }: Call, at: number): number {
  const count = clampedIntegerOf(args[at]!);
  if (count < 1) refuse(errorReply(`ERR at least 1 input key is needed for '${command.fullName}' command`));
  return count > args.length - at - 1 ? syntaxError() : count;
}

function checkKinds(sets: readonly Collection[]): void {
  for (const { kind } of sets)
    if (kind !== 0 && kind !== KIND_SET && kind !== KIND_SORTED_SET) refuse(ERROR_WRONG_TYPE);
}

/** Parses the arguments from `numkeys` on, and combines the sets. The result is unsorted. */
function* combineSets(
  call: Call,
  at: number,
  sets: readonly Collection[],
  combine: Combine,
): Steps<{ readonly list: ScoredMember[]; readonly withScores: boolean }> {
  const { args } = call;
  const keyCount = keyCountOf(call, at);
  checkDuplicateKeys(call);
  checkKinds(sets);
  let weights: readonly number[] = [];
  let aggregate = aggregates.get('SUM')!;
  let withScores = false;
  const takesWeights = combine !== difference;
  for (let next = at + keyCount + 1; next < args.length; next++) {
    const word = args[next]!;
    if (takesWeights && isWord(word, 'WEIGHTS') && next + keyCount < args.length) {
      const given = args.slice(next + 1, next + 1 + keyCount);
      weights = given.map((weight) => parseDouble(byteString(weight)) ?? refuse(errorWeight));
      next += keyCount;
    } else if (takesWeights && isWord(word, 'AGGREGATE') && next + 1 < args.length) {
      aggregate = aggregates.get(byteString(args[++next]!).toUpperCase()) ?? syntaxError();
    } else if (at === 1 && isWord(word, 'WITHSCORES')) withScores = true;
    else syntaxError();
  }
  const sources = sets.map((set, index) => ({ set, weight: weights[index] ?? 1 }));
  return { list: yield* combine(sources, aggregate), withScores };
}

function combineHandler(combine: Combine): Handler {
  return readingAny(function* (call, ...sets) {
    const { list, withScores } = yield* combineSets(call, 1, sets, combine);
    return yield* replyOfScored(call, yield* sortInSteps(list, compareScored), withScores);
  });
}

/**
 * Returns the handler of a …STORE command. The destination may have any type, and may be one of the sources.
 */
function storeHandler(combine: Combine): Handler {
  return writingAny(function* (call, target, ...sets) {
    const { list } = yield* combineSets(call, 2, sets, combine);
    return yield* storeScored(target, list);
  });
}

function* zintercard(call: Call, sets: readonly Collection[]): Steps<RespValue> {
  const keyCount = keyCountOf(call, 1);
  checkDuplicateKeys(call);
  checkKinds(sets);
  const limit = cardinalityLimitOf(call.args, 2 + keyCount);
  const sources = sets.map((set) => ({ set, weight: 1 }));
  return (yield* intersection(sources, aggregates.get('SUM')!, limit)).length;
}

export const SORTED_SET_ALGEBRA_HANDLERS: HandlerTable = {
  zunion: combineHandler(union),
  zunionstore: storeHandler(union),
  zinter: combineHandler(intersection),
  zinterstore: storeHandler(intersection),
  zintercard: readingAny((call, ...sets) => zintercard(call, sets)),
  zdiff: combineHandler(difference),
  zdiffstore: storeHandler(difference),
};
