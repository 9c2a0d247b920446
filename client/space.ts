/**
 * A space: the keys with one prefix, with the codec, the resolver and the consistency that belong to them.
 * The client itself is the space of the empty prefix.
 */

import type { CallOptions } from './call.ts';
import type { Codec } from './codec.ts';
import { Collections } from './collections.ts';
import type { Consistency } from './consistency.ts';
import { DureError, invalid } from './errors.ts';
import { acquireLock, type Lock, type LockOptions } from './lock.ts';
import { CALL_NAMES, checkNames, LINE_NAMES, SCAN_NAMES } from './names.ts';
import type { NearCache } from './near-cache.ts';
import { type Context, checkTtl, type Prefix, type RawStep, type RawVersions } from './operations.ts';
import type { Resolver } from './resolver.ts';
import type { Store } from './store.ts';
import { Terms } from './terms.ts';
import {
  type Transaction,
  type TransactionHost,
  type TransactionOperation,
  type TransactionOptions,
  type TransactionResults,
  transactFunction,
  transactList,
} from './transaction.ts';
import { OwnLimitError, shared, within } from './within.ts';

/** How a space keeps its values. */
export interface SpaceOptions<T> {
  readonly codec: Codec<T>;
  /** Used by each `get` and `update` of the space that brings none of its own. */
  readonly merge?: Resolver<T> | undefined;
  /** Of every operation on a key that brings none of its own. Default: the policy of the cluster. */
  readonly consistency?: Consistency | undefined;
  /** Of each value written that brings none of its own, merged ones included. Default: that of the policy. */
  readonly ttlMs?: number | undefined;
  /**
   * Whether a put or delete is sent again when it is unknown whether it was applied. Default: yes, unless it is
   * under a strict consistency (docs/internals/client.md).
   */
  readonly repeatWrites?: boolean | undefined;
}

export interface GetOptions<T> extends CallOptions {
  readonly merge?: Resolver<T> | undefined;
  /** Goes past the near cache. */
  readonly consistency?: Consistency | undefined;
  /** Goes past the near cache. */
  readonly fresh?: boolean | undefined;
}

export interface WriteOptions extends CallOptions {
  readonly consistency?: Consistency | undefined;
  /** From `getVersions`: replaces what that read has seen, and nothing else. */
  readonly context?: Context | undefined;
  /** Whether it is sent again when it is unknown whether it was applied. Default: that of the space. */
  readonly repeat?: boolean | undefined;
}

export interface PutOptions extends WriteOptions {
  /** The value is gone after so many milliseconds. Default: that of the space. */
  readonly ttlMs?: number | undefined;
}

export interface UpdateOptions<T> extends CallOptions {
  readonly merge?: Resolver<T> | undefined;
  readonly consistency?: Consistency | undefined;
  readonly ttlMs?: number | undefined;
  readonly repeat?: boolean | undefined;
}

export interface VersionsOptions extends CallOptions {
  readonly consistency?: Consistency | undefined;
}

/** All values of a key: none, one, or several that were written concurrently. */
export interface Versions<T> {
  readonly values: readonly T[];
  readonly context: Context;
}

export interface ScanOptions extends CallOptions {
  /** After the prefix of the space. Default: all keys of it. */
  readonly prefix?: string | undefined;
  /** Keys looked at for a page. Default 1000. */
  readonly count?: number | undefined;
}

/** One line of a batch. */
export type BatchOperation<T> =
  | { readonly get: string }
  | { readonly put: string; readonly value: T; readonly ttlMs?: number; readonly context?: Context }
  | { readonly delete: string; readonly context?: Context };

/** What became of one line of a batch; `value` is that of a get. */
export type BatchResult<T> =
  | { readonly ok: true; readonly value: T | undefined }
  | { readonly ok: false; readonly error: DureError };

export interface BatchOptions extends CallOptions {
  readonly consistency?: Consistency | undefined;
}

const writingSteps: ReadonlySet<RawStep['word']> = new Set(['SET', 'PEXPIRE', 'DEL', 'INCRBY', 'COMMAND']);
/** Operations of one batch under way at once. */
const batchWindow = 1024;

export class Space<T> extends Collections {
  readonly #store: Store;
  readonly #near: NearCache | undefined;
  readonly #codec: Codec<T>;
  readonly #merge: Resolver<T> | undefined;
  readonly #terms: Terms;
  readonly #ttlMs: number | undefined;

  /** @param consistency of the store, where the options say nothing of it, if that is known */
  constructor(
    store: Store,
    near: NearCache | undefined,
    prefix: string,
    options: SpaceOptions<T>,
    consistency?: Consistency,
  ) {
    const terms = new Terms(store, options, consistency);
    super(store, near, prefix, terms);
    this.#store = store;
    this.#near = near;
    this.#terms = terms;
    this.#codec = options.codec;
    this.#merge = options.merge;
    this.#ttlMs = options.ttlMs;
  }

  /**
   * The value of a key; undefined if it has none. With a resolver, several values are merged to one, which
   * is written back in their place; that this write fails does not fail the get.
   *
   * @throws DureError `SIBLINGS` for several values without a resolver (as the policy has it)
   */
  async get(key: string, options?: GetOptions<T>): Promise<T | undefined> {
    checkNames(options, CALL_NAMES);
    const full = this.#full(key);
    const near = this.#nearFor(full, options);
    const cached = near?.get(full);
    if (cached !== undefined) {
      this.#store.tally.nearHits += 1;
      return this.#decode(cached);
    }
    const merge = options?.merge ?? this.#merge;
    if (merge !== undefined) return this.#getMerged(full, merge, options, near);
    const prefix = this.#terms.prefixOf(options);
    if (near === undefined) return this.#decode(await this.#store.get(prefix, full, options));
    return this.#decode(await this.#getNear(near, full, prefix, options));
  }

  /** Sets the value of a key. Without a context it replaces whatever is there (policy `siblings`: nothing). */
  put(key: string, value: T, options?: PutOptions): Promise<void> {
    return this.#write(key, options, (full, prefix, isRepeatable) => {
      const context = options?.context;
      const ttlMs = options?.ttlMs ?? this.#ttlMs;
      checkTtl(ttlMs);
      return this.#store.put(prefix, full, this.#encode(value), { context, ttlMs, isRepeatable }, options);
    });
  }

  /** Removes the value of a key, if it has one. */
  delete(key: string, options?: WriteOptions): Promise<void> {
    return this.#write(key, options, (full, prefix, isRepeatable) =>
      this.#store.delete(prefix, full, { context: options?.context, isRepeatable }, options),
    );
  }

  /** All values of a key, and the context to replace them by one. Goes past the near cache. */
  async getVersions(key: string, options?: VersionsOptions): Promise<Versions<T>> {
    checkNames(options, CALL_NAMES);
    const raw = await this.#rawVersions(this.#full(key), options);
    return { values: raw.values.map((value) => this.#decode(value)!), context: raw.context };
  }

  /**
   * Reads a key, hands its value to `change` (several ones merged, none as undefined), and writes what that
   * gives in place of what was read. Two updates at once are both kept as siblings, if the policy of the
   * key is `siblings`; else the later one wins.
   *
   * @returns what was written
   */
  async update(key: string, change: (value: T | undefined) => T, options?: UpdateOptions<T>): Promise<T> {
    checkNames(options, CALL_NAMES);
    const full = this.#full(key);
    const limits = shared(options, this.#store.deadlineMs);
    const { values, context } = await this.#rawVersions(full, limits());
    const value = change(this.#merged(full, values, options?.merge ?? this.#merge));
    await this.put(key, value, { ...limits(), context });
    return value;
  }

  /**
   * Several operations in one go, each to the replica of its key, and each with a result of its own: a batch
   * is not atomic. The deadline is that of the whole. Two lines on one key are in no order.
   */
  async batch(operations: readonly BatchOperation<T>[], options?: BatchOptions): Promise<BatchResult<T>[]> {
    checkNames(options, CALL_NAMES);
    const limits = shared(options, this.#store.deadlineMs);
    const results: BatchResult<T>[] = new Array(operations.length);
    let next = 0;
    const work = async (): Promise<void> => {
      while (next < operations.length) {
        const line = next++;
        results[line] = await this.#runOne(operations[line]!, limits());
      }
    };
    // A window, so that a large batch is neither refused nor in the way of other calls.
    await Promise.all(Array.from({ length: Math.min(batchWindow, operations.length) }, work));
    return results;
  }

  async #runOne(operation: BatchOperation<T>, options: BatchOptions): Promise<BatchResult<T>> {
    try {
      return { ok: true, value: await this.#runLine(operation, options) };
    } catch (error) {
      if (error instanceof DureError) return { ok: false, error };
      throw error;
    }
  }

  async #runLine(operation: BatchOperation<T>, options: BatchOptions): Promise<T | undefined> {
    checkNames(operation, LINE_NAMES);
    if ('get' in operation) return this.get(operation.get, options);
    if ('put' in operation) {
      const { put, value, ttlMs, context } = operation;
      await this.put(put, value, { ...options, ttlMs, context });
    } else await this.delete(operation.delete, { ...options, context: operation.context });
    return undefined;
  }

  /**
   * Does several things to keys of one slot as a whole: others see all of it or nothing. Keys with a common `{tag}` lie in
   * one slot.
   *
   * Given a list, it is done if all that `check` says is so. Given a function, that reads keys and says what is to be written;
   * it runs again if others change what it read meanwhile, so it should do nothing else.
   *
   * @returns a result an operation, or what the function returned
   * @throws PreconditionError when nothing was written for what was found; its `failed` names the checks
   */
  transaction<const O extends readonly TransactionOperation<T>[]>(
    operations: O,
    options?: TransactionOptions<T>,
  ): Promise<TransactionResults<T, O>>;
  transaction<R>(
    change: (transaction: Transaction<T>) => R | Promise<R>,
    options?: TransactionOptions<T>,
  ): Promise<R>;
  async transaction(
    work: readonly TransactionOperation<T>[] | ((transaction: Transaction<T>) => unknown),
    options: TransactionOptions<T> = {},
  ): Promise<unknown> {
    checkNames(options, CALL_NAMES);
    const host = this.#transactionHost();
    if (typeof work === 'function') return transactFunction(host, work, options);
    if (!Array.isArray(work)) throw invalid('a transaction takes a list of operations, or a function');
    return transactList(host, work as readonly TransactionOperation<T>[], options);
  }

  /**
   * Waits for a lock, and holds it until it is released: `await using lock = await client.lock('name')`. Locks of different spaces
   * are different ones.
   *
   * @throws DureError `locked` when another held it all the time
   */
  lock(name: string, options?: LockOptions): Promise<Lock> {
    return acquireLock(this.#store, this.prefix, name, options);
  }

  #transactionHost(): TransactionHost<T> {
    return {
      deadlineMs: this.#store.deadlineMs,
      isOneSlot: this.#store.isOneSlot,
      ttlMs: this.#ttlMs,
      full: (key) => this.#full(key),
      encode: (value) => this.#encode(value),
      decode: (bytes) => this.#decode(bytes),
      versions: (full, options) => this.#rawVersions(full, options),
      merged: (full, values, { merge = this.#merge }) => this.#merged(full, values, merge),
      transact: async (steps, options) => {
        const isRead = steps.every(({ word }) => !writingSteps.has(word));
        const written = isRead ? [] : steps.map(({ key }) => key);
        for (const key of written) this.#near?.invalidate(key);
        try {
          return await this.#store.transact(this.#terms.prefixOf(options), steps, isRead, options);
        } finally {
          for (const key of written) this.#near?.invalidate(key);
        }
      },
    };
  }

  /**
   * The keys of the space (without its prefix), a page at a time, in no order that means anything. A key
   * that is there all the while is met at least once. Keys are taken for UTF-8.
   */
  async *scan(options: ScanOptions = {}): AsyncGenerator<string, void, undefined> {
    checkNames(options, SCAN_NAMES);
    const { count = 1000, prefix = '' } = options;
    if (!Number.isSafeInteger(count) || count < 1) throw invalid('count is a whole number above 0');
    let cursor = '0';
    do {
      const page = await this.#store.scan(cursor, this.prefix + prefix, count, options);
      for (const key of page.keys) yield key.slice(this.prefix.length);
      cursor = page.cursor;
    } while (cursor !== '0');
  }

  #full(key: string): string {
    if (typeof key !== 'string') throw invalid('a key is a string');
    return this.prefix.length === 0 ? key : this.prefix + key;
  }

  /** The near cache for a get, unless that asks for more than it can promise. */
  #nearFor(full: string, options: GetOptions<T> | undefined): NearCache | undefined {
    if (this.#near === undefined || options?.fresh === true || options?.consistency !== undefined) return;
    if (this.#terms.isStrictFor(full, undefined) || this.#store.isAtHand?.(full) === true) return;
    return this.#near;
  }

  #rawVersions(full: string, options: VersionsOptions | undefined): Promise<RawVersions> {
    return this.#store.getVersions(this.#terms.prefixOf(options), full, options);
  }

  async #getMerged(
    full: string,
    merge: Resolver<T>,
    options: GetOptions<T> | undefined,
    near: NearCache | undefined,
  ): Promise<T | undefined> {
    if (near !== undefined) this.#store.tally.nearMisses += 1;
    const pending = near?.begin(full);
    const limits = shared(options, this.#store.deadlineMs);
    let raw: RawVersions | undefined;
    try {
      raw = await this.#rawVersions(full, limits());
    } finally {
      // Several values are not kept: they are about to be replaced.
      const single = raw === undefined || raw.values.length > 1 ? undefined : (raw.values[0] ?? null);
      if (pending !== undefined) near!.finish(pending, single);
    }
    const { values, context } = raw;
    const value = this.#merged(full, values, merge);
    if (values.length > 1) await this.#writeBack(full, value!, context, limits());
    return value;
  }

  #merged(full: string, values: readonly Uint8Array[], merge: Resolver<T> | undefined): T | undefined {
    if (values.length <= 1) return this.#decode(values[0] ?? null);
    if (merge === undefined) {
      const message = `${full} has ${values.length} values, written concurrently: give \`merge\`, or use getVersions`;
      throw new DureError('SIBLINGS', 'none', false, message);
    }
    const decoded = values.map((value) => this.#decode(value)!);
    try {
      return merge(decoded);
    } catch (error) {
      throw new DureError('merge', 'none', false, `the resolver failed on ${full}: ${error}`, error);
    }
  }

  async #writeBack(
    full: string,
    value: T,
    context: Context,
    options: GetOptions<T> | undefined,
  ): Promise<void> {
    const { tally } = this.#store;
    try {
      await this.put(full.slice(this.prefix.length), value, {
        signal: options?.signal,
        deadlineMs: options?.deadlineMs,
        consistency: options?.consistency,
        context,
      });
      tally.mergesWritten += 1;
    } catch (error) {
      if (!(error instanceof DureError)) throw error;
      // The siblings are still there, and the next reader merges them.
      tally.mergesFailed += 1;
    }
  }

  /** A get that others may share, and that leaves an entry in the near cache. */
  async #getNear(
    near: NearCache,
    full: string,
    prefix: Prefix,
    options: GetOptions<T> | undefined,
  ): Promise<Uint8Array | null> {
    const { tally } = this.#store;
    const flight = near.shared(full);
    if (flight !== undefined) {
      tally.nearShared += 1;
      const limits = shared(options, this.#store.deadlineMs);
      try {
        return await within(flight, limits().deadlineMs, options?.signal);
      } catch (error) {
        if (error instanceof OwnLimitError) throw error;
        // It failed for the one who asked, by a deadline or a signal of his: that says nothing to us.
        return this.#getNear(near, full, prefix, limits());
      }
    }
    tally.nearMisses += 1;
    const pending = near.begin(full, () => this.#store.get(prefix, full, options));
    let value: Uint8Array | null | undefined;
    try {
      value = await pending.answer!;
      return value;
    } finally {
      near.finish(pending, value);
    }
  }

  async #write(
    key: string,
    options: WriteOptions | undefined,
    write: (full: string, prefix: Prefix, isRepeatable: boolean) => Promise<void>,
  ): Promise<void> {
    checkNames(options, CALL_NAMES);
    const full = this.#full(key);
    this.#near?.invalidate(full);
    try {
      await write(full, this.#terms.prefixOf(options), this.#terms.isRepeatable(full, options));
    } finally {
      this.#near?.invalidate(full);
    }
  }

  #encode(value: T): Uint8Array {
    try {
      return this.#codec.encode(value);
    } catch (error) {
      throw new DureError('codec', 'fail', false, `the value cannot be encoded: ${error}`, error);
    }
  }

  #decode(bytes: Uint8Array | null): T | undefined {
    if (bytes === null) return undefined;
    try {
      return this.#codec.decode(bytes);
    } catch (error) {
      throw new DureError('codec', 'none', false, `the value cannot be decoded: ${error}`, error);
    }
  }
}
