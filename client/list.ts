/**
 * Typed Redis lists, with methods named after those of `Array`. `take` is a blocking pop. `move` transfers an
 * element to another list, so that it survives a crash of its consumer.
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
import { checkOptionNames, MOVE_NAMES, TAKE_NAMES } from './option-names.ts';

/** An end of a list: `start` is the head (LEFT in Redis), `end` the tail (RIGHT). */
export type ListEnd = 'start' | 'end';

export interface TakeOptions extends WaitOptions {
  /** The end to pop from. Default `start`. */
  readonly from?: ListEnd | undefined;
}

export interface MoveOptions extends WaitOptions {
  /** The end of this list to pop from. Default `start`. */
  readonly from?: ListEnd | undefined;
  /** The end of the destination list to push to. Default `end`. */
  readonly to?: ListEnd | undefined;
  /**
   * Maximum time to block while the list is empty, in milliseconds; `Infinity` blocks indefinitely. Default
   * 0: do not block.
   */
  readonly waitMs?: number | undefined;
}

const sides: Readonly<Record<ListEnd, string>> = { start: 'LEFT', end: 'RIGHT' };

function sideOf(end: ListEnd): string {
  if (Object.hasOwn(sides, end)) return sides[end];
  throw invalid('a list end must be `start` or `end`');
}

/** A handle to a Redis list, with methods named after those of `Array`. Created by `list`. */
export class List<T> extends Collection<T> {
  protected override readonly kind = 'list';

  async size(options?: ReadOptions): Promise<number> {
    return numberOf(await this.read(['LLEN', this.key], options));
  }

  /**
   * Appends a value (RPUSH).
   * @returns the new length
   */
  push(value: T, options?: ChangeOptions): Promise<number> {
    return this.pushMany([value], options);
  }

  /**
   * Appends several values atomically (RPUSH).
   * @returns the new length
   */
  async pushMany(values: readonly T[], options?: ChangeOptions): Promise<number> {
    if (values.length === 0) return this.size(options);
    const args = ['RPUSH', this.key, ...values.map((value) => this.encode(value))];
    return numberOf(await this.change(args, false, options));
  }

  /**
   * Prepends a value (LPUSH).
   * @returns the new length
   */
  async unshift(value: T, options?: ChangeOptions): Promise<number> {
    return numberOf(await this.change(['LPUSH', this.key, this.encode(value)], false, options));
  }

  /** Removes and returns the last value, or undefined if the list is empty (RPOP). */
  async pop(options?: ChangeOptions): Promise<T | undefined> {
    return this.decodeTaken(await this.change(['RPOP', this.key], false, options));
  }

  /** Removes and returns the first value, or undefined if the list is empty (LPOP). */
  async shift(options?: ChangeOptions): Promise<T | undefined> {
    return this.decodeTaken(await this.change(['LPOP', this.key], false, options));
  }

  /**
   * Removes and returns the first value (see `from`), blocking while the list is empty (BLPOP, BRPOP). The
   * wait survives node failures and membership changes. Each value goes to only one of the waiting consumers
   * in the cluster.
   *
   * A client recovers a lost reply by its request id. Delivery is still at most once: the value is lost if
   * this process dies, or if a lost reply cannot be recovered. Use `move` if that is not acceptable.
   * @returns undefined on timeout
   * @throws DureError with outcome `unknown` if a lost reply cannot be recovered before the wait ends. Under a sloppy quorum,
   *   the wait continues instead.
   */
  async take(options: TakeOptions = {}): Promise<T | undefined> {
    checkOptionNames(options, TAKE_NAMES);
    const name = sideOf(options.from ?? 'start') === 'LEFT' ? 'BLPOP' : 'BRPOP';
    const argsFor = (ms: number): readonly Argument[] => [name, this.key, formatSeconds(ms)];
    const reply = await this.waitAndPop(argsFor, options);
    return this.decodeTaken(listOf(reply)[1]);
  }

  /** Yields values from repeated calls to `take`, until `signal` is aborted or the loop exits. */
  takeAll(options: Omit<TakeOptions, 'waitMs'> = {}): AsyncGenerator<T, void, undefined> {
    return untilAborted(options.signal, () => this.take({ ...options, waitMs: Infinity }));
  }

  /**
   * Atomically moves a value from this list to `other` (LMOVE, BLMOVE), so it is always in exactly one of
   * them. If the cluster's `cross-slot` mode is `split`, both keys need a common `{tag}`.
   * @returns the value, or undefined if the list is empty or the wait timed out
   * @throws DureError with outcome `unknown` if the reply was lost; the value may have been moved
   */
  async move(other: List<T>, options: MoveOptions = {}): Promise<T | undefined> {
    checkOptionNames(options, MOVE_NAMES);
    const { from = 'start', to = 'end', waitMs = 0, ...rest } = options;
    const args = [this.key, other.key, sideOf(from), sideOf(to)];
    try {
      if (waitMs === 0) return this.decode(await this.change(['LMOVE', ...args], false, rest));
      const argsFor = (ms: number): readonly Argument[] => ['BLMOVE', ...args, formatSeconds(ms)];
      return this.decode(
        await this.wait({ isWrite: true, isRepeatable: false, argsFor }, { ...rest, waitMs }),
      );
    } finally {
      other.forget();
    }
  }

  /**
   * Returns the value at a zero-based index, or undefined if it is out of range (LINDEX). A negative index
   * counts from the end.
   */
  async at(index: number, options?: ReadOptions): Promise<T | undefined> {
    return this.decode(await this.read(['LINDEX', this.key, formatInteger('an index', index)], options));
  }

  /**
   * Returns the values from index `from` up to but excluding `to`, by default all of them (LRANGE). Negative
   * indexes count from the end.
   */
  async slice(from = 0, to?: number, options?: ReadOptions): Promise<T[]> {
    const first = formatInteger('an index', from);
    const end = to === undefined ? undefined : formatInteger('an index', to);
    if (end === '0') return [];
    const last = to === undefined ? -1 : to - 1;
    return this.decodeAll(await this.read(['LRANGE', this.key, first, String(last)], options));
  }

  /** Returns the index of the first element with the same encoding as `value`, or -1 (LPOS). */
  async indexOf(value: T, options?: ReadOptions): Promise<number> {
    const reply = await this.read(['LPOS', this.key, this.encode(value)], options);
    return reply === null ? -1 : numberOf(reply);
  }

  /**
   * Replaces the value at an index (LSET).
   * @throws DureError `ERR` if the index is out of range
   */
  async set(index: number, value: T, options?: ChangeOptions): Promise<void> {
    await this.change(
      ['LSET', this.key, formatInteger('an index', index), this.encode(value)],
      true,
      options,
    );
  }

  /**
   * Removes all elements with the same encoding as `value` (LREM).
   * @returns the number of elements removed
   */
  async remove(value: T, options?: ChangeOptions): Promise<number> {
    return numberOf(await this.change(['LREM', this.key, '0', this.encode(value)], true, options));
  }

  /**
   * Keeps the elements that `slice(from, to)` would return and removes the rest (LTRIM). `trim(-100)` keeps
   * the last 100.
   */
  async trim(from: number, to?: number, options?: ChangeOptions): Promise<void> {
    const first = formatInteger('an index', from);
    if (to === 0) return this.clear(options);
    const last = to === undefined ? '-1' : formatInteger('an index', to - 1);
    await this.change(['LTRIM', this.key, first, last], false, options);
  }
}
