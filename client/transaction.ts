/**
 * Client transactions: atomic changes to several keys.
 *
 * A transaction is given as an array of operations, which is sent as is, or as a function. The function reads
 * keys and buffers writes, which are sent with the versions it read as preconditions. If one of those is out
 * of date, the function runs again (optimistic concurrency control, like WATCH).
 */

import { utf8Bytes } from '../src/base/bytes.ts';
import { packArguments } from '../src/base/packed-arguments.ts';
import { fullJitterMs } from './backoff.ts';
import type { CallOptions } from './call.ts';
import type { Consistency } from './consistency.ts';
import { sharedDeadline } from './deadlines.ts';
import { DureError, documentRefusal, invalid, stepFailure } from './errors.ts';
import {
  type Context,
  checkTtl,
  type RawStep,
  type RawTransactionResult,
  type RawVersions,
} from './operations.ts';
import { checkOptionNames, STEP_NAMES } from './option-names.ts';
import type { Resolver } from './resolver.ts';

/**
 * An operation on one element of a hash (`set`, `unset`), a list (`push`, `shift`) or a set (`add`,
 * `remove`). The operation's property holds the key.
 */
export type ElementOperation<T> =
  | { readonly set: string; readonly field: string; readonly value: T }
  | { readonly unset: string; readonly field: string }
  /** Appends a value to a list. */
  | { readonly push: string; readonly value: T }
  /** Removes and returns the first value of a list. */
  | { readonly shift: string }
  | { readonly add: string; readonly value: T }
  | { readonly remove: string; readonly value: T };

/** The expiry of a value that a transaction or `update` writes. */
export interface ExpiryOptions {
  /** Time to live in milliseconds. Default: the space's `ttlMs`. */
  readonly ttlMs?: number | undefined;
  /** Leaves the expiry of an existing key as it is. `ttlMs` then applies only to a new key. */
  readonly keepTtl?: boolean | undefined;
}

/** One operation of a transaction. A `check` is a precondition: if it does not hold, nothing is written. */
export type TransactionOperation<T> =
  | ElementOperation<T>
  | { readonly get: string }
  | ({ readonly put: string; readonly value: T } & ExpiryOptions)
  | { readonly delete: string }
  /** Adds `by` (default 1) to an integer, treating a missing key as 0. */
  | { readonly increment: string; readonly by?: number | undefined }
  | { readonly check: string; readonly exists: boolean }
  /** Requires that the key holds exactly the encoding of `value`. */
  | { readonly check: string; readonly value: T }
  /** Requires that the key has not been written since `getVersions` returned this context. */
  | { readonly check: string; readonly context: Context };

/**
 * The result of an operation: the value for `get` and `shift`, the new value for `increment`, the new length
 * for `push`, and the number of members changed for `add` and `remove`.
 */
export type TransactionResult<T, O> = O extends { readonly get: string } | { readonly shift: string }
  ? T | undefined
  : O extends Readonly<Record<'increment', string> | Record<'push', string>>
    ? number
    : O extends Readonly<Record<'add', string> | Record<'remove', string>>
      ? number
      : undefined;

/** The results of an array of operations, as a tuple in the same order. */
export type TransactionResults<T, O extends readonly TransactionOperation<T>[]> = {
  -readonly [K in keyof O]: TransactionResult<T, O[K]>;
};

export interface TransactionOptions<T> extends CallOptions {
  /**
   * The consistency for all keys of the transaction. Default: that of the space, otherwise each key's policy.
   */
  readonly consistency?: Consistency | undefined;
  /** Merges the siblings of keys that a transaction function reads. Default: the space's resolver. */
  readonly merge?: Resolver<T> | undefined;
}

/** The operations of a space that transactions use. */
export interface TransactionHost<T> {
  readonly deadlineMs: number;
  /** Returns the key with the prefix of the space. */
  fullKey(key: string): string;
  encode(value: T): Uint8Array;
  decode(bytes: Uint8Array | null): T | undefined;
  versions(fullKey: string, options: TransactionOptions<T>): Promise<RawVersions>;
  mergeSiblings(
    fullKey: string,
    values: readonly Uint8Array[],
    options: TransactionOptions<T>,
  ): T | undefined;
  transact(steps: readonly RawStep[], options: TransactionOptions<T>): Promise<RawTransactionResult>;
  readonly ttlMs: number | undefined;
  /** The step with which `put` writes. */
  readonly putWord: 'SET' | 'DOCUMENT';
}

/** Maximum number of runs of a transaction function. After that the application decides whether to retry. */
const runsMax = 64;
const conflictBaseMs = 2;
const conflictLimitMs = 200;

function stepsOfPut<T>(
  host: TransactionHost<T>,
  key: string,
  value: T,
  { ttlMs = host.ttlMs, keepTtl = false }: ExpiryOptions,
): readonly RawStep[] {
  checkTtl(ttlMs);
  const expiry: readonly RawStep[] =
    ttlMs === undefined ? [] : [{ key, word: 'PEXPIRE', argument: String(ttlMs) }];
  const kept: readonly RawStep[] = keepTtl ? [{ key, word: 'KEEPTTL' }] : [];
  return [{ key, word: host.putWord, argument: host.encode(value) }, ...expiry, ...kept];
}

function stepOfIncrement(key: string, by = 1): RawStep {
  if (Number.isSafeInteger(by)) return { key, word: 'INCRBY', argument: String(by) };
  throw invalid('`by` of an increment must be an integer');
}

function stepsOf<T>(host: TransactionHost<T>, operation: TransactionOperation<T>): readonly RawStep[] {
  checkOptionNames(operation, STEP_NAMES);
  if ('get' in operation) return [{ key: host.fullKey(operation.get), word: 'GET' }];
  if ('put' in operation) {
    return stepsOfPut(host, host.fullKey(operation.put), operation.value, operation);
  }
  if ('delete' in operation) return [{ key: host.fullKey(operation.delete), word: 'DEL' }];
  if ('increment' in operation) return [stepOfIncrement(host.fullKey(operation.increment), operation.by)];
  if (!('check' in operation)) return [stepOfElement(host, operation)];
  const key = host.fullKey(operation.check);
  if ('exists' in operation) return [{ key, word: operation.exists ? 'EXISTS' : 'ABSENT' }];
  if ('context' in operation) return [{ key, word: 'VERSION', argument: operation.context }];
  return [{ key, word: 'VALUE', argument: host.encode(operation.value) }];
}

function stepOfElement<T>(host: TransactionHost<T>, operation: ElementOperation<T>): RawStep {
  const step = (key: string, name: string, ...parts: readonly Uint8Array[]): RawStep => {
    return { key: host.fullKey(key), word: 'COMMAND', argument: packArguments([utf8Bytes(name), ...parts]) };
  };
  if ('set' in operation) {
    return step(operation.set, 'HSET', utf8Bytes(operation.field), host.encode(operation.value));
  }
  if ('unset' in operation) return step(operation.unset, 'HDEL', utf8Bytes(operation.field));
  if ('push' in operation) return step(operation.push, 'RPUSH', host.encode(operation.value));
  if ('shift' in operation) return step(operation.shift, 'LPOP');
  if ('add' in operation) return step(operation.add, 'SADD', host.encode(operation.value));
  return step(operation.remove, 'SREM', host.encode(operation.value));
}

const reasons: Readonly<Partial<Record<RawStep['word'], string>>> = {
  EXISTS: 'does not exist',
  ABSENT: 'already exists',
  VERSION: 'changed since it was read',
  VALUE: 'has another value',
};

/** Returns the error for a transaction that was aborted by failed steps. */
function abortError(
  steps: readonly RawStep[],
  { failed, results }: RawTransactionResult,
  operations?: readonly number[],
): DureError {
  const unmet = failed.map((index) => steps[index]!);
  const badStep = unmet.find(({ word }) => reasons[word] === undefined);
  if (badStep?.word === 'SET') return documentRefusal(badStep.key);
  if (badStep?.word === 'DOCUMENT') return stepFailure(badStep.key, results);
  if (badStep !== undefined) {
    const reason =
      badStep.word === 'COMMAND'
        ? 'is not a collection of that type, or an earlier operation puts or deletes it'
        : badStep.word === 'GET'
          ? 'holds a collection or a JSON document: read it with its handle, such as `object`'
          : 'does not hold an integer, or the sum overflows';
    return new DureError('WRONGTYPE', 'fail', false, `\`${badStep.key}\` ${reason}; nothing was written`);
  }
  const parts = unmet.map(({ key, word }) => `\`${key}\` ${reasons[word]}`);
  return new PreconditionError(`${parts.join(', ')}; nothing was written`, operations ?? []);
}

/**
 * A precondition of a transaction did not hold, and nothing was written. Its `code` is `precondition-failed`.
 */
export class PreconditionError extends DureError {
  /** Zero-based indexes of the failed checks in the array of operations. Empty for a transaction function. */
  readonly failed: readonly number[];

  constructor(message: string, failed: readonly number[], retryable = false) {
    super('precondition-failed', 'fail', retryable, message);
    this.failed = failed;
  }
}

/** The `put` of a space with `documents`. Like any write under last-write-wins, it needs no causal context. */
export async function putDocument<T>(
  host: TransactionHost<T>,
  fullKey: string,
  value: T,
  options: TransactionOptions<T> & Pick<ExpiryOptions, 'ttlMs'>,
): Promise<void> {
  const steps = stepsOfPut(host, fullKey, value, { ttlMs: options.ttlMs });
  const outcome = await host.transact(steps, options);
  if (outcome.failed.length > 0) throw abortError(steps, outcome);
}

/** Executes a transaction given as an array of operations. */
export async function transactList<T>(
  host: TransactionHost<T>,
  operations: readonly TransactionOperation<T>[],
  options: TransactionOptions<T>,
): Promise<(T | number | undefined)[]> {
  const steps: RawStep[] = [];
  /** Index of the first step of each operation. */
  const starts: number[] = [];
  for (const operation of operations) {
    starts.push(steps.length);
    steps.push(...stepsOf(host, operation));
  }
  if (steps.length === 0) return [];
  const outcome = await host.transact(steps, options);
  if (outcome.failed.length > 0) {
    // Only the first step of an operation can fail, so every failed step is in `starts`.
    const failed = outcome.failed.map((index) => starts.indexOf(index));
    throw abortError(steps, outcome, failed);
  }
  return starts.map((start, at) => {
    const result = outcome.results[start]!;
    if ('field' in operations[at]!) return undefined;
    if (typeof result === 'number') return result;
    try {
      return host.decode(result);
    } catch (error) {
      const { message, cause } = error as DureError;
      throw new DureError('codec', 'unknown', false, `the transaction committed, but ${message}`, cause);
    }
  });
}

/**
 * The handle passed to a transaction function. Reads are executed immediately; writes are buffered and
 * committed atomically when the function returns.
 */
export class Transaction<T> {
  readonly #host: TransactionHost<T>;
  readonly #options: () => TransactionOptions<T>;
  readonly #reads: Map<string, Promise<RawVersions>> = new Map();
  /** Buffered values by key; undefined for a delete. */
  readonly #written: Map<string, T | undefined> = new Map();
  readonly #changed: Set<string> = new Set();
  readonly #preconditions: RawStep[] = [];
  readonly #steps: RawStep[] = [];

  /** @internal */
  constructor(host: TransactionHost<T>, options: () => TransactionOptions<T>) {
    this.#host = host;
    this.#options = options;
  }

  /**
   * Returns the value of a key, or undefined if it does not exist. It sees this transaction's own puts and
   * deletes. The commit succeeds only if the key is unchanged.
   * @throws DureError `invalid` after an `increment` or `change` of the key, whose result is not known until
   *   the commit
   */
  async get(key: string): Promise<T | undefined> {
    const fullKey = this.#host.fullKey(key);
    if (this.#changed.has(fullKey)) {
      throw invalid(
        `\`${fullKey}\` has a change that is applied only at commit: read it before the change, or after the transaction`,
      );
    }
    if (this.#written.has(fullKey)) return this.#written.get(fullKey);
    const options = this.#options();
    let read = this.#reads.get(fullKey);
    if (read === undefined) {
      read = this.#host.versions(fullKey, options);
      this.#reads.set(fullKey, read);
      const { values, context } = await read;
      // Expiry does not change the context, so existence is checked separately.
      if (values.length === 0) this.#preconditions.push({ key: fullKey, word: 'ABSENT' });
      else
        this.#preconditions.push(
          { key: fullKey, word: 'VERSION', argument: context },
          { key: fullKey, word: 'EXISTS' },
        );
    }
    return this.#host.mergeSiblings(fullKey, (await read).values, options);
  }

  /** Sets the value of a key when the transaction commits. The commit fails with `WRONGTYPE` if it would turn a document that `get` has read into a string. */
  put(key: string, value: T, options: ExpiryOptions = {}): void {
    const fullKey = this.#host.fullKey(key);
    this.#steps.push(...stepsOfPut(this.#host, fullKey, value, options));
    this.#written.set(fullKey, value);
    this.#changed.delete(fullKey);
  }

  /** Deletes a key when the transaction commits. */
  delete(key: string): void {
    const fullKey = this.#host.fullKey(key);
    this.#steps.push({ key: fullKey, word: 'DEL' });
    this.#written.set(fullKey, undefined);
    this.#changed.delete(fullKey);
  }

  /**
   * Adds `by` to an integer, treating a missing key as 0. It does not read the key, so concurrent increments
   * do not conflict.
   */
  increment(key: string, by = 1): void {
    const fullKey = this.#host.fullKey(key);
    this.#steps.push(stepOfIncrement(fullKey, by));
    this.#changed.add(fullKey);
  }

  /**
   * Changes one element of a collection without reading it:
   * `transaction.change({ push: 'jobs', value: job })`.
   */
  change(operation: ElementOperation<T>): void {
    checkOptionNames(operation, STEP_NAMES);
    const step = stepOfElement(this.#host, operation);
    this.#steps.push(step);
    this.#changed.add(step.key);
  }

  /** @internal */
  get steps(): readonly RawStep[] {
    return [...this.#preconditions, ...this.#steps];
  }
}

/** Runs a transaction function and commits its writes, retrying with backoff on conflict. */
export async function transactFunction<T, R>(
  host: TransactionHost<T>,
  change: (transaction: Transaction<T>) => R | Promise<R>,
  options: TransactionOptions<T>,
): Promise<R> {
  const limits = sharedDeadline(options, host.deadlineMs);
  for (let run = 1; ; run++) {
    const transaction = new Transaction(host, limits);
    const result = await change(transaction);
    const { steps } = transaction;
    if (steps.length === 0) return result;
    const outcome = await host.transact(steps, limits());
    if (outcome.failed.length === 0) return result;
    const error = abortError(steps, outcome);
    if (!(error instanceof PreconditionError)) throw error;
    const waitMs = fullJitterMs(run, conflictBaseMs, conflictLimitMs, Math.random);
    if (run >= runsMax || waitMs >= limits().deadlineMs) {
      const message = `the transaction conflicted with concurrent writes ${run} times: ${error.message}`;
      throw new PreconditionError(message, [], true);
    }
    await new Promise((resolve) => setTimeout(resolve, waitMs));
  }
}
