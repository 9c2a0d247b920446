/**
 * The order by score of a sorted set. A member is a name, its score the value: 8 bytes. The collection keeps that order beside the order of
 * names, once a command needs it.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { Collection } from '../../rows/collection.ts';
import { scoreOfEntry, scoreOfValue, valueOfScore } from '../../rows/entries.ts';
import type { Entry } from '../../rows/part.ts';

export interface Scored {
  readonly member: ByteString;
  readonly score: number;
}

export function scoreOf(set: Pick<Collection, 'get'>, member: ByteString): number | undefined {
  const value = set.get(member);
  return value === undefined ? undefined : scoreOfValue(value);
}

/** Below 0 if `a` comes before `b`: by score, then by the bytes of the member. */
export function compareScored(a: Scored, b: Scored): number {
  if (a.score !== b.score) return a.score < b.score ? -1 : 1;
  return a.member < b.member ? -1 : a.member === b.member ? 0 : 1;
}

function scoredOf(entry: Entry): Scored {
  return { member: entry.name, score: scoreOfEntry(entry) };
}

/** Members from one rank to another, the end left out. */
export function scoredBetween(set: Collection, from: number, to: number): Scored[] {
  return set.byScore.slice(Math.max(from, 0), Math.min(to, set.size)).map(scoredOf);
}

/** How many at the front are so. */
export function countWhile(set: Collection, isBefore: (scored: Scored) => boolean): number {
  const { byScore } = set;
  return byScore.placeOf(byScore.find((entry) => isBefore(scoredOf(entry))));
}

/** The place of a member of the set in its order. */
export function rankOf(set: Collection, member: ByteString, score: number): number {
  const one = { member, score };
  return countWhile(set, (other) => compareScored(other, one) < 0);
}

export function setScore(set: Collection, member: ByteString, score: number): void {
  set.set(member, valueOfScore(score).value);
}
