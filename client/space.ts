/**
 * A space is a typed view of the keys with one prefix, with its own codec, resolver and consistency. The
 * client itself is the space of the empty prefix.
 */

import type { CallOptions } from './call.ts';
import { type Codec, decodeWith, encodeWith, jsonCodec } from './codec.ts';
import { Collections } from './collections.ts';
import type { Consistency } from './consistency.ts';
import { CallerLimitError, sharedDeadline, withDeadline } from './deadlines.ts';
import { DureError, documentRefusal, invalid } from './errors.ts';
import { JsonObject } from './json-object.ts';
import { acquireLock, type Lock, type LockOptions } from './lock.ts';
import type { NearCache } from './near-cache.ts';
import {
  type ConsistencyArgs,
  type Context,
  checkTtl,
  type RawStep,
  type RawVersions,
} from './operations.ts';
import {
  BATCH_OPERATION_NAMES,
  CALL_NAMES,
  checkOptionNames,
  SCAN_NAMES,
  SPACE_NAMES,
  UPDATE_NAMES,
} from './option-names.ts';
import { RequestPolicy } from './request-policy.ts';
import type { Resolver } from './resolver.ts';
import type { Store } from './store.ts';
import {
  type ExpiryOptions,
  putDocument,
  type Transaction,
  type TransactionHost,
  type TransactionOperation,
  type TransactionOptions,
  type TransactionResults,
  transactFunction,
  transactList,
} from './transaction.ts';

/** How a space encodes, merges and replicates its values. */
export interface SpaceOptions<T> {
  /** Encodes and decodes values. */
  readonly codec: Codec<T>;
  /** Merges siblings in `get`, `update` and transactions, unless the call passes its own resolver. */
  readonly merge?: Resolver<T> | undefined;
  /**
   * The consistency of all operations, unless a call overrides it. Default: that of the client or node,
   * otherwise the key's policy.
   */
  readonly consistency?: Consistency | undefined;
  /**
   * Time to live of written values in milliseconds, including merged siblings, unless a call overrides it.
   * Default: the TTL of the key's policy.
   */
  readonly ttlMs?: number | undefined;
  /**
   * Whether a retry may apply a put or delete twice. Default: false, except under a sloppy quorum
   * (docs/internals/client.md).
   */
  readonly repeatWrites?: boolean | undefined;
  /**
   * Stores values as JSON documents, which Redis clients use with `JSON.*`, instead of as strings. The codec must write JSON. A
   * write fails with `WRONGTYPE` if its key holds another type. Default: false.
   */
  readonly documents?: boolean | undefined;
}

/** Checks the options given to `space`, and fills in the defaults. @param inherited those of the client or node */
export function spaceOptionsOf<T>(
  options: Partial<SpaceOptions<T>>,
  inherited: Pick<SpaceOptions<unknown>, 'consistency' | 'repeatWrites'>,
): SpaceOptions<T> {
  checkOptionNames(options, SPACE_NAMES);
  return {
    merge: options.merge,
    ttlMs: options.ttlMs,
    documents: options.documents,
    codec: options.codec ?? jsonCodec<T>(),
    consistency: options.consistency ?? inherited.consistency,
    repeatWrites: options.repeatWrites ?? inherited.repeatWrites,
  };
}

/** Options of `get`. */
export interface GetOptions<T> extends CallOptions {
  /** Merges siblings. Default: the space's resolver. */
  readonly merge?: Resolver<T> | undefined;
  /** Overrides the consistency for this read, and bypasses the near cache. */
  readonly consistency?: Consistency | undefined;
  /** Bypasses the near cache. */
  readonly fresh?: boolean | undefined;
}

/** Options of `put` and `delete`. */
export interface WriteOptions extends CallOptions {
  /** Overrides the consistency for this call. */
  readonly consistency?: Consistency | undefined;
  /** The causal context from `getVersions`. The write replaces exactly the versions that this read saw. */
  readonly context?: Context | undefined;
  /** Whether a retry may apply this write twice. Default: the space's `repeatWrites`. */
  readonly repeat?: boolean | undefined;
}

/** Options of `put`. */
export interface PutOptions extends WriteOptions {
  /** Time to live in milliseconds. Default: the space's `ttlMs`. */
  readonly ttlMs?: number | undefined;
}

/** Options of `update`. They have the same meaning as in `get` and `put`. */
export interface UpdateOptions<T> extends CallOptions, ExpiryOptions {
  readonly merge?: Resolver<T> | undefined;
  /** Overrides the consistency for this call. */
  readonly consistency?: Consistency | undefined;
  readonly repeat?: boolean | undefined;
}

/** Options of `getVersions`. */
export interface VersionsOptions extends CallOptions {
  /** Overrides the consistency for this call. */
  readonly consistency?: Consistency | undefined;
}

/** The current values of a key (none, one, or several siblings) and the causal context for replacing them. */
export interface Versions<T> {
  readonly values: readonly T[];
  readonly context: Context;
}

/** Options of `scan`. */
export interface ScanOptions extends CallOptions {
  /**
   * Returns only keys that start with this prefix, relative to the space's prefix. Default: all keys of the
   * space.
   */
  readonly prefix?: string | undefined;
  /** Number of keys examined per page, like the COUNT of SCAN. Default 1000. */
  readonly count?: number | undefined;
}

/** One operation of a `batch`. */
export type BatchOperation<T> =
  | { readonly get: string }
  | { readonly put: string; readonly value: T; readonly ttlMs?: number; readonly context?: Context }
  | { readonly delete: string; readonly context?: Context };

/** The result of one operation of a `batch`. `value` is set only for a get. */
export type BatchResult<T> =
  { readonly ok: true; readonly value: T | undefined } | { readonly ok: false; readonly error: DureError };

/** Options of `batch`. */
export interface BatchOptions extends CallOptions {
  /** Overrides the consistency for this call. */
  readonly consistency?: Consistency | undefined;
}

const writingSteps: ReadonlySet<RawStep['word']> = new Set([
  'SET',
  'DOCUMENT',
  'PEXPIRE',
  'DEL',
  'INCRBY',
  'COMMAND',
]);
/** Maximum number of operations of one batch in flight at a time. */
const batchConcurrency = 1024;

/**
 * A typed view of the keys with one prefix, created by `space`. It has its own codec, resolver and
 * consistency.
 */
export class Space<T> extends Collections {
  readonly #store: Store;
  readonly #near: NearCache | undefined;
  readonly #codec: Codec<T>;
  readonly #merge: Resolver<T> | undefined;
  readonly #policy: RequestPolicy;
  readonly #ttlMs: number | undefined;
  readonly #hasDocuments: boolean;

  /** @param consistency the store's default consistency, if known; applies when `options` has none */
  constructor(
    store: Store,
    near: NearCache | undefined,
    prefix: string,
    options: SpaceOptions<T>,
    consistency?: Consistency,
  ) {
    const policy = new RequestPolicy(store, options, consistency);
    super(store, near, prefix, policy);
    this.#store = store;
    this.#near = near;
    this.#policy = policy;
    this.#codec = options.codec;
    this.#merge = options.merge;
    this.#ttlMs = options.ttlMs;
    this.#hasDocuments = options.documents === true;
  }

  /**
   * Returns the value of a key, or undefined if it does not exist.
   *
   * If the key has siblings and a resolver is set (`merge`), they are merged and the result is written back.
   * A failed write-back does not fail the get.
   * @throws DureError `SIBLINGS` if the key has siblings, there is no resolver, and the policy does not
   *   return the newest
   */
  async get(key: string, options?: GetOptions<T>): Promise<T | undefined> {
    checkOptionNames(options, CALL_NAMES);
    const fullKey = this.#fullKey(key);
    const near = this.#nearCacheFor(fullKey, options);
    const cached = near?.get(fullKey);
    if (cached !== undefined) {
      this.#store.counters.nearHits += 1;
      return this.#decode(cached);
    }
    const merge = options?.merge ?? this.#merge;
    if (merge !== undefined) return this.#getMerged(fullKey, merge, options, near);
    const prefix = this.#policy.consistencyOf(options);
    if (near === undefined) return this.#decode(await this.#store.get(prefix, fullKey, options));
    return this.#decode(await this.#getThroughCache(near, fullKey, prefix, options));
  }

  /**
   * Sets the value of a key. Under last-write-wins it overwrites the current value. Under a `siblings` policy
   * it replaces only the versions in `context`, so without a context it adds a sibling.
   */
  put(key: string, value: T, options?: PutOptions): Promise<void> {
    return this.#write(key, options, (fullKey, prefix, isRepeatable) => {
      const context = options?.context;
      const ttlMs = options?.ttlMs ?? this.#ttlMs;
      checkTtl(ttlMs);
      if (this.#hasDocuments)
        return putDocument(this.#transactionHost(isRepeatable), fullKey, value, options ?? {});
      return this.#store.put(
        prefix,
        fullKey,
        encodeWith(this.#codec, value),
        { context, ttlMs, isRepeatable },
        options,
      );
    });
  }

  /** Deletes a key. Succeeds if the key does not exist. */
  delete(key: string, options?: WriteOptions): Promise<void> {
    return this.#write(key, options, (fullKey, prefix, isRepeatable) =>
      this.#store.delete(prefix, fullKey, { context: options?.context, isRepeatable }, options),
    );
  }

  /**
   * Returns all siblings of a key, and the causal context to pass to the `put` that replaces them. Bypasses
   * the near cache.
   */
  async getVersions(key: string, options?: VersionsOptions): Promise<Versions<T>> {
    checkOptionNames(options, CALL_NAMES);
    const raw = await this.#rawVersions(this.#fullKey(key), options);
    return { values: raw.values.map((value) => this.#decode(value)!), context: raw.context };
  }

  /**
   * Reads a key, passes its value to `change`, and writes the result in place of the versions read. `change`
   * receives undefined for a missing key, and the merged value for siblings.
   *
   * This is not atomic. Concurrent updates become siblings under a `siblings` policy; otherwise the last
   * write wins. Use `transaction` for an atomic read-modify-write. With `keepTtl` it is such a transaction, so
   * `change` may run again.
   * @returns the value written
   * @throws DureError `WRONGTYPE` if the key holds a JSON document, unless the space has `documents`
   */
  async update(key: string, change: (value: T | undefined) => T, options?: UpdateOptions<T>): Promise<T> {
    checkOptionNames(options, UPDATE_NAMES);
    const { keepTtl, ...rest } = options ?? {};
    if (keepTtl === true) {
      // The step that keeps the expiry replaces all siblings, so the write must fail if there is one that `change` has not seen.
      return this.transaction(async (transaction) => {
        const changed = change(await transaction.get(key));
        transaction.put(key, changed, { ttlMs: rest.ttlMs, keepTtl });
        return changed;
      }, rest);
    }
    const fullKey = this.#fullKey(key);
    const limits = sharedDeadline(rest, this.#store.deadlineMs);
    const { values, context, isDocument } = await this.#rawVersions(fullKey, limits());
    if (isDocument && !this.#hasDocuments) throw documentRefusal(fullKey);
    const value = change(this.#mergeSiblings(fullKey, values, options?.merge ?? this.#merge));
    await this.put(key, value, { ...limits(), context });
    return value;
  }

  /**
   * Returns a handle that reads and changes parts of the JSON value at `key`, without contacting the cluster. It does not use
   * the codec of the space.
   */
  object<O = T>(key: string): JsonObject<O> {
    return new JsonObject(this.bind(key));
  }

  /**
   * Runs several operations concurrently, each routed to a replica of its key. A batch is not atomic: each
   * operation succeeds or fails independently, and two operations on one key run in no defined order. The
   * deadline covers the whole batch.
   * @returns one result per operation, in the same order
   */
  async batch(operations: readonly BatchOperation<T>[], options?: BatchOptions): Promise<BatchResult<T>[]> {
    checkOptionNames(options, CALL_NAMES);
    const limits = sharedDeadline(options, this.#store.deadlineMs);
    const results: BatchResult<T>[] = new Array(operations.length);
    let next = 0;
    const work = async (): Promise<void> => {
      while (next < operations.length) {
        const index = next++;
        results[index] = await this.#runOne(operations[index]!, limits());
      }
    };
    // Bound the concurrency, so that a large batch neither exceeds `callsMax` nor starves other calls.
    await Promise.all(Array.from({ length: Math.min(batchConcurrency, operations.length) }, work));
    return results;
  }

  async #runOne(operation: BatchOperation<T>, options: BatchOptions): Promise<BatchResult<T>> {
    try {
      return { ok: true, value: await this.#runOperation(operation, options) };
    } catch (error) {
      if (error instanceof DureError) return { ok: false, error };
      throw error;
    }
  }

  async #runOperation(operation: BatchOperation<T>, options: BatchOptions): Promise<T | undefined> {
    checkOptionNames(operation, BATCH_OPERATION_NAMES);
    if ('get' in operation) return this.get(operation.get, options);
    if ('put' in operation) {
      const { put, value, ttlMs, context } = operation;
      await this.put(put, value, { ...options, ttlMs, context });
    } else await this.delete(operation.delete, { ...options, context: operation.context });
    return undefined;
  }

  /**
   * Atomically reads and writes several keys. If the cluster's `cross-slot` mode is `split`, they need a common `{tag}`.
   *
   * Given an array of operations, it applies them only if every `check` holds.
   *
   * Given a function, it uses optimistic concurrency control: the function reads keys and buffers writes, and
   * runs again if a key that it read changes before the commit. It should therefore have no other side
   * effects.
   * @returns one result per operation, or the function's return value
   * @throws PreconditionError if a check fails (`failed` lists which), or if the function keeps conflicting;
   *   nothing was written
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
    checkOptionNames(options, CALL_NAMES);
    const host = this.#transactionHost();
    if (typeof work === 'function') return transactFunction(host, work, options);
    if (!Array.isArray(work)) throw invalid('a transaction takes a list of operations, or a function');
    return transactList(host, work as readonly TransactionOperation<T>[], options);
  }

  /**
   * Acquires a distributed lock, waiting while it is held, and renews it until it is released. Lock names are
   * scoped to the space.
   *
   * ```ts
   * await using lock = await client.lock('name');
   * ```
   *
   * @throws DureError `locked` if the lock was held for the whole wait
   */
  lock(name: string, options?: LockOptions): Promise<Lock> {
    return acquireLock(this.#store, this.prefix, name, options);
  }

  /** @param isRepeatable its writes may be applied twice */
  #transactionHost(isRepeatable = false): TransactionHost<T> {
    return {
      deadlineMs: this.#store.deadlineMs,
      ttlMs: this.#ttlMs,
      putWord: this.#hasDocuments ? 'DOCUMENT' : 'SET',
      fullKey: (key) => this.#fullKey(key),
      encode: (value) => encodeWith(this.#codec, value),
      decode: (bytes) => this.#decode(bytes),
      versions: (fullKey, options) => this.#rawVersions(fullKey, options),
      mergeSiblings: (fullKey, values, { merge = this.#merge }) =>
        this.#mergeSiblings(fullKey, values, merge),
      transact: async (steps, options) => {
        const isRead = steps.every(({ word }) => !writingSteps.has(word));
        const written = isRead ? [] : steps.map(({ key }) => key);
        for (const key of written) this.#near?.invalidate(key);
        try {
          return await this.#store.transact(
            this.#policy.consistencyOf(options),
            steps,
            isRead || isRepeatable,
            options,
          );
        } finally {
          for (const key of written) this.#near?.invalidate(key);
        }
      },
    };
  }

  /**
   * Iterates over the keys of the space, without its prefix, in arbitrary order. A key that exists throughout
   * the scan is returned at least once. Keys are decoded as UTF-8.
   */
  async *scan(options: ScanOptions = {}): AsyncGenerator<string, void, undefined> {
    checkOptionNames(options, SCAN_NAMES);
    const { count = 1000, prefix = '' } = options;
    if (!Number.isSafeInteger(count) || count < 1) throw invalid('count must be a positive integer');
    let cursor = '0';
    do {
      const page = await this.#store.scan(cursor, this.prefix + prefix, count, options);
      for (const key of page.keys) yield key.slice(this.prefix.length);
      cursor = page.cursor;
    } while (cursor !== '0');
  }

  #fullKey(key: string): string {
    if (typeof key !== 'string') throw invalid('a key must be a string');
    return this.prefix.length === 0 ? key : this.prefix + key;
  }

  /** Returns the near cache, or undefined if this read must bypass it. */
  #nearCacheFor(fullKey: string, options: GetOptions<T> | undefined): NearCache | undefined {
    if (this.#near === undefined || options?.fresh === true || options?.consistency !== undefined) return;
    if (this.#policy.isStrictFor(fullKey, undefined) || this.#store.isLocal?.(fullKey) === true) return;
    return this.#near;
  }

  #rawVersions(fullKey: string, options: VersionsOptions | undefined): Promise<RawVersions> {
    return this.#store.getVersions(this.#policy.consistencyOf(options), fullKey, options);
  }

  async #getMerged(
    fullKey: string,
    merge: Resolver<T>,
    options: GetOptions<T> | undefined,
    near: NearCache | undefined,
  ): Promise<T | undefined> {
    if (near !== undefined) this.#store.counters.nearMisses += 1;
    const pending = near?.begin(fullKey);
    const limits = sharedDeadline(options, this.#store.deadlineMs);
    let raw: RawVersions | undefined;
    try {
      raw = await this.#rawVersions(fullKey, limits());
    } finally {
      // Do not cache siblings: they are about to be replaced.
      const single = raw === undefined || raw.values.length > 1 ? undefined : (raw.values[0] ?? null);
      if (pending !== undefined) near!.finish(pending, single);
    }
    const { values, context } = raw;
    const value = this.#mergeSiblings(fullKey, values, merge);
    if (values.length > 1) await this.#writeBack(fullKey, value!, context, limits());
    return value;
  }

  #mergeSiblings(
    fullKey: string,
    values: readonly Uint8Array[],
    merge: Resolver<T> | undefined,
  ): T | undefined {
    if (values.length <= 1) return this.#decode(values[0] ?? null);
    if (merge === undefined) {
      const message = `${fullKey} has ${values.length} values, written concurrently: give \`merge\`, or use getVersions`;
      throw new DureError('SIBLINGS', 'none', false, message);
    }
    const decoded = values.map((value) => this.#decode(value)!);
    try {
      return merge(decoded);
    } catch (error) {
      throw new DureError('merge', 'none', false, `the resolver failed on ${fullKey}: ${error}`, error);
    }
  }

  async #writeBack(
    fullKey: string,
    value: T,
    context: Context,
    options: GetOptions<T> | undefined,
  ): Promise<void> {
    const { counters } = this.#store;
    try {
      await this.put(fullKey.slice(this.prefix.length), value, {
        signal: options?.signal,
        deadlineMs: options?.deadlineMs,
        consistency: options?.consistency,
        context,
      });
      counters.mergesWritten += 1;
    } catch (error) {
      if (!(error instanceof DureError)) throw error;
      // The siblings remain, and the next reader merges them.
      counters.mergesFailed += 1;
    }
  }

  /**
   * Reads a key after a near cache miss. Joins an in-flight read of the key if there is one, and caches the
   * result.
   */
  async #getThroughCache(
    near: NearCache,
    fullKey: string,
    prefix: ConsistencyArgs,
    options: GetOptions<T> | undefined,
  ): Promise<Uint8Array | null> {
    const { counters } = this.#store;
    const inFlight = near.inFlightRead(fullKey);
    if (inFlight !== undefined) {
      counters.nearShared += 1;
      const limits = sharedDeadline(options, this.#store.deadlineMs);
      try {
        return await withDeadline(inFlight, limits().deadlineMs, options?.signal);
      } catch (error) {
        if (error instanceof CallerLimitError) throw error;
        // The shared read may have failed on its own caller's deadline or signal, so try again with ours.
        return this.#getThroughCache(near, fullKey, prefix, limits());
      }
    }
    counters.nearMisses += 1;
    const pending = near.begin(fullKey, () => this.#store.get(prefix, fullKey, options));
    let value: Uint8Array | null | undefined;
    try {
      value = await pending.result!;
      return value;
    } finally {
      near.finish(pending, value);
    }
  }

  async #write(
    key: string,
    options: WriteOptions | undefined,
    write: (fullKey: string, prefix: ConsistencyArgs, isRepeatable: boolean) => Promise<void>,
  ): Promise<void> {
    checkOptionNames(options, CALL_NAMES);
    const fullKey = this.#fullKey(key);
    this.#near?.invalidate(fullKey);
    try {
      await write(fullKey, this.#policy.consistencyOf(options), this.#policy.isRepeatable(fullKey, options));
    } finally {
      this.#near?.invalidate(fullKey);
    }
  }

  #decode(bytes: Uint8Array | null): T | undefined {
    return bytes === null ? undefined : decodeWith(this.#codec, bytes);
  }
}
