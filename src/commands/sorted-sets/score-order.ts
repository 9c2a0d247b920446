/**
 * The score order of a sorted set. A member is stored as a name whose value is its 8-byte score. The
 * collection builds the score index on first use, and maintains it beside the name order.
 */

import type { ByteString } from '../../base/bytes.ts';
import { STEP_ITEMS, type Steps } from '../../base/steps.ts';
import type { Collection } from '../../rows/collection.ts';
import { scoreOfEntry, scoreOfValue, valueOfScore } from '../../rows/entry-index.ts';
import type { Entry } from '../../rows/part.ts';

export interface ScoredMember {
  readonly member: ByteString;
  readonly score: number;
}

export function scoreOf(set: Pick<Collection, 'get'>, member: ByteString): number | undefined {
  const value = set.get(member);
  return value === undefined ? undefined : scoreOfValue(value);
}

/** Compares by score, and then by the bytes of the member. */
export function compareScored(a: ScoredMember, b: ScoredMember): number {
  if (a.score !== b.score) return a.score < b.score ? -1 : 1;
  return a.member < b.member ? -1 : a.member === b.member ? 0 : 1;
}

function scoredOf(entry: Entry): ScoredMember {
  return { member: entry.name, score: scoreOfEntry(entry) };
}

/** Returns the members with ranks in `[from, to)`. */
export function scoredBetween(set: Collection, from: number, to: number): ScoredMember[] {
  return set.byScore.slice(Math.max(from, 0), Math.min(to, set.size)).map(scoredOf);
}

/** Like `scoredBetween`, for a range of any size. */
export function* scoredInSteps(set: Collection, from: number, to: number): Steps<ScoredMember[]> {
  const scored: ScoredMember[] = [];
  const end = Math.min(to, set.size);
  for (let at = Math.max(from, 0); at < end; at += STEP_ITEMS) {
    for (const one of scoredBetween(set, at, Math.min(at + STEP_ITEMS, end))) scored.push(one);
    yield;
  }
  return scored;
}

/** Returns the number of leading members that satisfy `isBefore`. */
export function countWhile(set: Collection, isBefore: (scored: ScoredMember) => boolean): number {
  const { byScore } = set;
  return byScore.rankOf(byScore.find((entry) => isBefore(scoredOf(entry))));
}

/** Returns the rank of a member of the set. */
export function rankOf(set: Collection, member: ByteString, score: number): number {
  const one = { member, score };
  return countWhile(set, (other) => compareScored(other, one) < 0);
}

export function setScore(set: Collection, member: ByteString, score: number): void {
  set.set(member, valueOfScore(score).value);
}
