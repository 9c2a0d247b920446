/**
 * The score order of a sorted set. A member is stored as a name whose value is its 8-byte score. The
 * collection builds the score index on first use, and maintains it beside the name order.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { SortedList } from '../../base/sorted-list.ts';
import type { Steps } from '../../base/steps.ts';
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

/** Returns the members with ranks in `[from, to)` of an order. */
export function scoredBetween(
  set: Collection,
  from: number,
  to: number,
  order: SortedList<Entry> = set.byScore,
): ScoredMember[] {
  return order.slice(from, to).map((entry) => ({ member: set.nameOf(entry), score: scoreOfEntry(entry) }));
}

/** Like `scoredBetween`, for a range of any size. */
export function* scoredInSteps(
  set: Collection,
  from: number,
  to: number,
  order: SortedList<Entry> = set.byScore,
): Steps<ScoredMember[]> {
  const scored: ScoredMember[] = [];
  const end = Math.min(to, set.size);
  const { stepItems } = set;
  for (let at = Math.max(from, 0); at < end; at += stepItems) {
    for (const one of scoredBetween(set, at, Math.min(at + stepItems, end), order)) scored.push(one);
    yield;
  }
  return scored;
}

/** Returns the number of leading members whose score satisfies `isBefore`. */
export function countWhile(set: Collection, isBefore: (score: number) => boolean): number {
  const { byScore } = set;
  return byScore.rankOf(byScore.find((entry) => isBefore(scoreOfEntry(entry))));
}

export function setScore(set: Collection, member: ByteString, score: number): void {
  set.set(member, valueOfScore(score).value);
}
