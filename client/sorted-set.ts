/**
 * Typed Redis sorted sets: unique members ordered by score, for leaderboards, schedules and priority queues.
 */

import {
  type ChangeOptions,
  Collection,
  formatInteger,
  formatSeconds,
  listOf,
  numberOf,
  type ReadOptions,
  untilAborted,
  type WaitOptions,
} from './collection.ts';
import type { Argument } from './connection.ts';
import { invalid } from './errors.ts';
import { checkOptionNames, RANGE_NAMES, TAKE_RANKED_NAMES } from './option-names.ts';

/** A member and its score, in the same shape as in the HTTP API. */
export interface Scored<T> {
  readonly member: T;
  readonly score: number;
}

/** Sort direction: `lowest` is ascending by score, `highest` descending. */
export type ScoreOrder = 'lowest' | 'highest';

export interface ScoreRange extends ReadOptions {
  /** Minimum score, inclusive. Default: unbounded. */
  readonly min?: number | undefined;
  /** Maximum score, inclusive. Default: unbounded. */
  readonly max?: number | undefined;
  /** Which scores come first. Default `lowest`. */
  readonly order?: ScoreOrder | undefined;
  /** Number of matching members to skip. Default 0. */
  readonly offset?: number | undefined;
  /** Maximum number of members to return. Default: all. */
  readonly limit?: number | undefined;
}

export interface TakeScoredOptions extends WaitOptions {
  /** Whether to pop the member with the lowest or the highest score. Default `lowest`. */
  readonly order?: ScoreOrder | undefined;
}

/** Formats a score as a command argument. */
function formatScore(score: number): string {
  if (typeof score !== 'number' || Number.isNaN(score)) throw invalid('a score must be a number');
  return score === Infinity ? '+inf' : score === -Infinity ? '-inf' : String(score);
}

function isHighest(order: ScoreOrder = 'lowest'): boolean {
  if (order === 'lowest' || order === 'highest') return order === 'highest';
  throw invalid('order must be `lowest` or `highest`');
}

/** A handle to a Redis sorted set: unique members ordered by score. Created by `sortedSet`. */
export class SortedSet<T> extends Collection<T> {
  protected override readonly kind = 'sorted set';

  async size(options?: ReadOptions): Promise<number> {
    return numberOf(await this.read(['ZCARD', this.key], options));
  }

  /** Adds a member, or updates its score if it exists (ZADD). */
  set(member: T, score: number, options?: ChangeOptions): Promise<void> {
    return this.setMany([{ member, score }], options);
  }

  /** Adds or updates several members atomically (ZADD). */
  async setMany(entries: readonly Scored<T>[], options?: ChangeOptions): Promise<void> {
    if (entries.length === 0) return;
    const args = entries.flatMap(({ member, score }) => [formatScore(score), this.encode(member)]);
    await this.change(['ZADD', this.key, ...args], true, options);
  }

  /**
   * Adds `by` to a member's score, treating a missing member as 0 (ZINCRBY).
   * @returns the new score
   */
  async increment(member: T, by = 1, options?: ChangeOptions): Promise<number> {
    const args = ['ZINCRBY', this.key, formatScore(by), this.encode(member)];
    return numberOf(await this.change(args, false, options));
  }

  /** Returns the score of a member, or undefined if it is not in the set (ZSCORE). */
  async score(member: T, options?: ReadOptions): Promise<number | undefined> {
    const reply = await this.read(['ZSCORE', this.key, this.encode(member)], options);
    return reply === null ? undefined : numberOf(reply);
  }

  /**
   * Returns the zero-based rank of a member in the given order, or undefined if it is not in the set (ZRANK,
   * ZREVRANK).
   */
  async rank(member: T, order?: ScoreOrder, options?: ReadOptions): Promise<number | undefined> {
    const name = isHighest(order) ? 'ZREVRANK' : 'ZRANK';
    const reply = await this.read([name, this.key, this.encode(member)], options);
    return reply === null ? undefined : numberOf(reply);
  }

  /**
   * Returns members with their scores, in order (ZRANGE). The top ten are
   * `entries({ order: 'highest', limit: 10 })`.
   */
  async entries(range: ScoreRange = {}): Promise<Scored<T>[]> {
    checkOptionNames(range, RANGE_NAMES);
    const { min = -Infinity, max = Infinity, order, offset = 0, limit, ...options } = range;
    const bounds = [formatScore(min), formatScore(max)];
    const isDescending = isHighest(order);
    const rangeArgs = isDescending ? [...bounds.reverse(), 'BYSCORE', 'REV'] : [...bounds, 'BYSCORE'];
    const limitArgs = [
      'LIMIT',
      formatInteger('offset', offset),
      limit === undefined ? '-1' : formatInteger('limit', limit),
    ];
    const reply = await this.read(['ZRANGE', this.key, ...rangeArgs, ...limitArgs, 'WITHSCORES'], options);
    return listOf(reply).map((pair) => this.#decodeScored(listOf(pair)));
  }

  /** Returns the number of members with a score from `min` to `max`, inclusive (ZCOUNT). */
  async count(min: number, max: number, options?: ReadOptions): Promise<number> {
    return numberOf(await this.read(['ZCOUNT', this.key, formatScore(min), formatScore(max)], options));
  }

  /**
   * Removes a member (ZREM).
   * @returns true if it existed
   */
  async delete(member: T, options?: ChangeOptions): Promise<boolean> {
    return (await this.deleteMany([member], options)) === 1;
  }

  /**
   * Removes members (ZREM).
   * @returns the number of members that existed
   */
  async deleteMany(members: readonly T[], options?: ChangeOptions): Promise<number> {
    if (members.length === 0) return 0;
    const args = members.map((member) => this.encode(member));
    return numberOf(await this.change(['ZREM', this.key, ...args], true, options));
  }

  /**
   * Removes all members with a score from `min` to `max`, inclusive (ZREMRANGEBYSCORE).
   * @returns the number of members removed
   */
  async deleteRange(min: number, max: number, options?: ChangeOptions): Promise<number> {
    const args = ['ZREMRANGEBYSCORE', this.key, formatScore(min), formatScore(max)];
    return numberOf(await this.change(args, true, options));
  }

  /**
   * Removes and returns the member with the lowest (default) or highest score, or undefined if the set is
   * empty (ZPOPMIN, ZPOPMAX).
   */
  async pop(order?: ScoreOrder, options?: ChangeOptions): Promise<Scored<T> | undefined> {
    const name = isHighest(order) ? 'ZPOPMAX' : 'ZPOPMIN';
    const reply = listOf(await this.change([name, this.key], false, options));
    return reply.length === 0 ? undefined : this.#decodePopped(reply);
  }

  /**
   * Like `pop`, but blocks while the set is empty (BZPOPMIN, BZPOPMAX). Delivery is at most once, as with
   * `List.take`.
   * @returns undefined on timeout
   */
  async take(options: TakeScoredOptions = {}): Promise<Scored<T> | undefined> {
    checkOptionNames(options, TAKE_RANKED_NAMES);
    const name = isHighest(options.order) ? 'BZPOPMAX' : 'BZPOPMIN';
    const argsFor = (ms: number): readonly Argument[] => [name, this.key, formatSeconds(ms)];
    const [, ...pair] = listOf(await this.waitAndPop(argsFor, options));
    return pair.length === 0 ? undefined : this.#decodePopped(pair);
  }

  /** Yields members from repeated calls to `take`, until `signal` is aborted or the loop exits. */
  takeAll(options: Omit<TakeScoredOptions, 'waitMs'> = {}): AsyncGenerator<Scored<T>, void, undefined> {
    return untilAborted(options.signal, () => this.take({ ...options, waitMs: Infinity }));
  }

  #decodePopped([member, score]: ReturnType<typeof listOf>): Scored<T> {
    return { member: this.decodeTaken(member)!, score: numberOf(score) };
  }

  #decodeScored([member, score]: ReturnType<typeof listOf>): Scored<T> {
    return { member: this.decode(member)!, score: numberOf(score) };
  }
}
