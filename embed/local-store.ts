/**
 * The `Store` of an embedded node: key operations go directly to the node in this process.
 *
 * A read that needs only one replica is served synchronously if this node is a replica (`NodeApi.readNow`),
 * with no request, network message or event-loop iteration. Everything else becomes an ordinary request, like
 * those of the RESP and HTTP servers.
 */

import { setImmediate as nextIteration } from 'node:timers/promises';
import { RetryBudget, type RetryBudgetOptions } from '../client/backoff.ts';
import { BlockingCommands } from '../client/blocking-commands.ts';
import type { CallOptions } from '../client/call.ts';
import { deadlineMsMax } from '../client/deadlines.ts';
import { DureError, invalid } from '../client/errors.ts';
import type {
  BlockingCommand,
  ConsistencyArgs,
  RawCommand,
  RawStep,
  RawTransactionResult,
  RawVersions,
  ScanPage,
  WriteParams,
} from '../client/operations.ts';
import type { Script, ScriptArgument } from '../client/script.ts';
import type { SpaceCounters, Store } from '../client/store.ts';
import { type ByteString, displayText, utf8ByteString, utf8Bytes } from '../src/base/bytes.ts';
import type { Outcome } from '../src/base/errors.ts';
import { readVersionsAsJson } from '../src/commands/collection-json.ts';
import { writeIf } from '../src/commands/execution/write-if.ts';
import { SCRIPT_TRANSACTION } from '../src/commands/scripting/codec.ts';
import type { ScriptsContext } from '../src/commands/scripting/scripts-context.ts';
import { transact } from '../src/commands/transactions/conditional.ts';
import {
  type NodeApi,
  REQUEST_DEFAULTS,
  type RequestOptions,
  type ScanDone,
  type UpdateReply,
} from '../src/node/api/api.ts';
import type { RespValue } from '../src/resp/value.ts';
import { databasePrefix, keyInDatabase } from '../src/ring/databases.ts';
import { KIND_JSON } from '../src/rows/names.ts';
import {
  BODY_TOMBSTONE,
  EXPIRE_AT_MAX,
  KIND_STRING,
  type Row,
  type RowBody,
  rowKind,
  rowValue,
} from '../src/rows/row.ts';
import { CallQueue } from './call-queue.ts';
import type { LocalCache } from './local-cache.ts';
import { type Attempt, type CallHost, LocalCall } from './local-call.ts';
import { LocalCommands } from './local-commands.ts';
import { runLocally } from './local-scripts.ts';
import { RequestOptionsCache } from './request-options-cache.ts';

/**
 * Metrics of the application's calls on an embedded node. Counters are cumulative since the node was created.
 */
export interface NodeMetrics {
  /** Calls that became a request to the node, which excludes `localReads`. */
  readonly requests: number;
  /** Gets and peeks served synchronously from the local replica. */
  readonly localReads: number;
  readonly failures: number;
  readonly retries: number;
  /** Retries skipped because the retry budget was exhausted or the call reached its attempt limit. */
  readonly retriesRefused: number;
  /** Merged siblings that were written back. `mergesFailed` counts the write-backs that failed. */
  readonly mergesWritten: number;
  readonly mergesFailed: number;
  /** Calls that are in flight, or wait for their turn. */
  readonly callsUnderWay: number;
  /** Near cache hits. The cache holds only keys that have no local replica. */
  readonly nearHits: number;
  readonly nearMisses: number;
  /** Gets that were coalesced with an in-flight get of the same key. */
  readonly nearShared: number;
}

export interface LocalStoreOptions {
  readonly deadlineMs: number;
  readonly callsMax: number;
  readonly retryBudget: RetryBudgetOptions;
  readonly database?: number;
  /** The node's timeout for a request that has no deadline of its own. */
  readonly requestTimeoutMs: number;
  readonly cache?: LocalCache | undefined;
  readonly scripts: ScriptsContext;
}

/** Maximum time that one attempt of a blocking command blocks before it is reissued. */
const waitMsMax = 60_000;
const pageKeysMax = 10_000;
/** Number of gets after which the store yields to the event loop. */
const readsInARowMax = 1024;

class LocalCounters implements SpaceCounters {
  requests = 0;
  localReads = 0;
  failures = 0;
  retries = 0;
  retriesRefused = 0;
  nearHits = 0;
  nearMisses = 0;
  nearShared = 0;
  mergesWritten = 0;
  mergesFailed = 0;
}

export class LocalStore implements Store, CallHost {
  readonly deadlineMs: number;
  readonly requestTimeoutMs: number;
  readonly cache: LocalCache | undefined;
  readonly counters: LocalCounters = new LocalCounters();
  readonly #node: NodeApi;
  readonly #options: LocalStoreOptions;
  readonly #budget: RetryBudget;
  readonly #calls: Set<LocalCall<unknown>> = new Set();
  readonly #queue: CallQueue = new CallQueue(() => this.#node.roundTripMs);
  readonly #requestOptions: RequestOptionsCache;
  readonly #commands: LocalCommands;
  readonly #blocking: BlockingCommands = new BlockingCommands(waitMsMax);
  #readsInARow = 0;
  #failure: string | undefined;
  #closed = false;
  /** Called when the last in-flight call settles during `close`. */
  #onIdle: (() => void) | undefined;

  constructor(node: NodeApi, options: LocalStoreOptions) {
    this.#node = node;
    this.#requestOptions = new RequestOptionsCache(node);
    this.#commands = new LocalCommands(node, options.scripts, options.database ?? 0);
    this.#options = options;
    this.deadlineMs = options.deadlineMs;
    this.requestTimeoutMs = options.requestTimeoutMs;
    this.#budget = new RetryBudget(options.retryBudget);
    this.cache = options.cache;
  }

  get metrics(): NodeMetrics {
    return { ...this.counters, callsUnderWay: this.#calls.size };
  }

  isStrict(key: string): boolean {
    return this.#node.policyOf(this.storedKey(key)).strict;
  }

  isLocal(key: string): boolean {
    return this.cache?.isReplicaOf(this.storedKey(key)) === true;
  }

  async get(
    prefix: ConsistencyArgs,
    key: string,
    options: CallOptions | undefined,
  ): Promise<Uint8Array | null> {
    this.#check('none', options);
    const bytes = this.storedKey(key);
    const request = this.#requestOptions.requestOf(prefix);
    this.cache?.trackRead(bytes);
    if (++this.#readsInARow > readsInARowMax) await this.#yieldToEventLoop();
    const now = this.#readNow(bytes, request, false);
    if (now !== undefined) return now;
    return this.#call(
      readAttempt<Uint8Array | null>((timeoutMs, done) => {
        this.#node.read(bytes, withTimeout(request, timeoutMs), (error, row) => {
          if (error !== undefined) done(error, null);
          else if (row === undefined || rowKind(row) === KIND_STRING) {
            done(undefined, row === undefined ? null : rowValue(row));
          } else {
            readVersionsAsJson(this.#node, bytes, withTimeout(request, timeoutMs), (failure, read) =>
              done(failure, read?.versions[0]?.value ?? null),
            );
          }
        });
      }),
      options,
    );
  }

  /** Yields to the event loop. A loop of synchronous reads would otherwise starve the node's peer I/O. */
  async #yieldToEventLoop(): Promise<void> {
    this.#readsInARow = 0;
    await nextIteration();
  }

  /**
   * Reads the local replica only, like a read with R=1. Returns null for a missing key, and undefined if the
   * replica cannot answer.
   * @throws DureError if the node is closed or has failed
   */
  peek(prefix: ConsistencyArgs, key: string): Uint8Array | null | undefined {
    this.#check('none', undefined);
    return this.#readNow(this.storedKey(key), this.#requestOptions.requestOf(prefix), true);
  }

  #readNow(key: ByteString, request: RequestOptions, mayBlock: boolean): Uint8Array | null | undefined {
    const row: Row | null | undefined = this.#node.readNow(key, request, false, mayBlock);
    if (row === undefined || (row !== null && rowKind(row) !== KIND_STRING)) return undefined;
    this.counters.localReads += 1;
    return row === null ? null : rowValue(row);
  }

  async getVersions(
    prefix: ConsistencyArgs,
    key: string,
    options: CallOptions | undefined,
  ): Promise<RawVersions> {
    this.#check('none', options);
    const bytes = this.storedKey(key);
    this.cache?.trackRead(bytes);
    const request = this.#requestOptions.requestOf(prefix);
    return this.#call(
      readAttempt<RawVersions>((timeoutMs, done) => {
        readVersionsAsJson(this.#node, bytes, withTimeout(request, timeoutMs), (error, read) => {
          if (error !== undefined || read === undefined) done(error, noVersions);
          else {
            const { versions, context } = read;
            const isDocument = versions[0]?.kind === KIND_JSON;
            done(undefined, { values: versions.map(({ value }) => value), context, isDocument });
          }
        });
      }),
      options,
    );
  }

  async put(
    prefix: ConsistencyArgs,
    key: string,
    value: Uint8Array,
    { context, ttlMs, isRepeatable }: WriteParams,
    options: CallOptions | undefined,
  ): Promise<void> {
    const expireAt = ttlMs === undefined ? 0 : Math.min(this.#node.wall() + ttlMs, EXPIRE_AT_MAX);
    const body: RowBody = { kind: KIND_STRING, value, expireAt };
    return this.#write(prefix, key, body, context, isRepeatable, options);
  }

  /**
   * Without a context, deletes the versions that the leader or coordinator sees, like DEL. With one, deletes the
   * versions that it covers.
   */
  async delete(
    prefix: ConsistencyArgs,
    key: string,
    { context, isRepeatable }: Omit<WriteParams, 'ttlMs'>,
    options: CallOptions | undefined,
  ): Promise<void> {
    if (context !== undefined) {
      return this.#write(prefix, key, BODY_TOMBSTONE, context, isRepeatable, options);
    }
    this.#check('fail', options);
    const bytes = this.storedKey(key);
    const request = this.#requestOptions.requestOf(prefix);
    return this.#call(
      writeAttempt(isRepeatable, (timeoutMs, done) => {
        writeIf(this.#node, bytes, BODY_TOMBSTONE, 'any', withTimeout(request, timeoutMs), (error) =>
          done(error),
        );
      }),
      options,
    );
  }

  async #write(
    prefix: ConsistencyArgs,
    key: string,
    body: RowBody,
    context: Uint8Array | undefined,
    isRepeatable: boolean,
    options: CallOptions | undefined,
  ): Promise<void> {
    this.#check('fail', options);
    const bytes = this.storedKey(key);
    const plain = this.#requestOptions.requestOf(prefix);
    const request = context === undefined ? plain : { ...plain, context };
    return this.#call(
      writeAttempt(isRepeatable, (timeoutMs, done) => {
        this.#node.write(bytes, body, withTimeout(request, timeoutMs), (error) => done(error));
      }),
      options,
    );
  }

  /** Runs a script. */
  async run(
    prefix: ConsistencyArgs,
    script: Script<number, unknown>,
    keys: readonly string[],
    args: readonly ScriptArgument[],
    options: CallOptions | undefined,
  ): Promise<RespValue> {
    const { isReadOnly } = script;
    this.#check(isReadOnly ? 'none' : 'fail', options);
    const request = { ...this.#requestOptions.requestOf(prefix), isReadOnly };
    const update = (given: readonly Uint8Array[]): Promise<UpdateReply> => {
      const run: Attempt<UpdateReply>['run'] = (timeoutMs, done) => {
        const key = this.storedKey(keys[0]!);
        this.#node.update(key, SCRIPT_TRANSACTION, given, withTimeout(request, timeoutMs), done);
      };
      return this.#call({ isWrite: !isReadOnly, isRepeatable: isReadOnly, run }, options);
    };
    return runLocally(
      { node: this.#node, database: this.#options.database ?? 0, update },
      script,
      keys,
      args,
    );
  }

  async transact(
    prefix: ConsistencyArgs,
    steps: readonly RawStep[],
    isRepeatable: boolean,
    options: CallOptions | undefined,
  ): Promise<RawTransactionResult> {
    this.#check('fail', options);
    const request = this.#requestOptions.requestOf(prefix);
    const storedSteps = steps.map(({ key, word: name, argument = '' }) => {
      return {
        key: this.storedKey(key),
        name,
        argument: typeof argument === 'string' ? utf8Bytes(argument) : argument,
      };
    });
    return this.#call(
      {
        isWrite: true,
        isRepeatable,
        run: (timeoutMs, done) => {
          transact(this.#node, storedSteps, withTimeout(request, timeoutMs), (error, transacted) => {
            const { failed, results } = transacted ?? emptyResult;
            const converted = results.map((each) => (typeof each === 'bigint' ? Number(each) : each));
            done(error, { failed, results: converted });
          });
        },
      },
      options,
    );
  }

  async execute(
    prefix: ConsistencyArgs,
    { args, isWrite, isRepeatable }: RawCommand,
    options: CallOptions | undefined,
  ): Promise<RespValue> {
    const outcome = isWrite ? 'fail' : 'none';
    this.#check(outcome, options);
    const request = this.#requestOptions.requestOf(prefix);
    const run: Attempt<RespValue>['run'] = (timeoutMs, done) =>
      this.#commands.run(args, withTimeout(request, timeoutMs), outcome, done);
    return this.#call({ isWrite, isRepeatable, run }, options);
  }

  async wait(
    prefix: ConsistencyArgs,
    command: BlockingCommand,
    waitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<RespValue> {
    const outcome = command.isWrite ? 'fail' : 'none';
    this.#check(outcome, { signal });
    const request = this.#requestOptions.requestOf(prefix);
    return this.#blocking.wait(command, waitMs, signal, ({ argsFor }, ms, handle) =>
      this.#commands.wait(argsFor(ms), request, outcome, handle),
    );
  }

  async scan(
    cursor: string,
    keyPrefix: string,
    count: number,
    options: CallOptions | undefined,
  ): Promise<ScanPage> {
    this.#check('none', options);
    const prefix = this.storedKey(keyPrefix);
    return this.#call(
      readAttempt<ScanPage>((timeoutMs, done) => {
        const request = withTimeout(REQUEST_DEFAULTS, timeoutMs);
        const read: ScanDone = (error, page) => {
          if (error !== undefined || page === undefined) {
            done(error, lastPage);
            return;
          }
          const keys: string[] = [];
          for (const { key } of page.entries) {
            if (key.startsWith(prefix)) keys.push(displayText(keyInDatabase(key)));
          }
          done(undefined, { cursor: String(page.cursor), keys });
        };
        const { database = 0 } = this.#options;
        this.#node.scan(Number(cursor), Math.min(count, pageKeysMax), request, read, database);
      }),
      options,
    );
  }

  /** Returns the stored form of a key: its UTF-8 bytes, after the database prefix. */
  storedKey(key: string): ByteString {
    const { database = 0 } = this.#options;
    return database === 0 ? utf8ByteString(key) : databasePrefix(database) + utf8ByteString(key);
  }

  /** Fails all current and future calls after a storage failure. */
  fail(reason: string): void {
    this.#failure ??= reason;
    void this.#blocking.close(`the storage of this node failed: ${reason}`, 0);
    for (const call of this.#calls) call.end();
  }

  /** Rejects new calls, and waits up to `graceMs` for those in flight. */
  async close(graceMs: number): Promise<void> {
    this.#closed = true;
    await this.#blocking.close('the node is closed', graceMs);
    this.#commands.close();
    if (this.#calls.size === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, graceMs);
    this.#onIdle = resolve;
    await promise;
    clearTimeout(timer);
  }

  /** Fails the calls that are still in flight after `close`. */
  endCalls(): void {
    for (const call of this.#calls) call.end();
  }

  terminalError(outcome: Outcome): DureError | undefined {
    const advice =
      outcome === 'unknown' ? '; the write may or may not be applied; read the key to check' : '';
    if (this.#failure !== undefined) {
      const message = `the storage of this node failed: ${this.#failure}${advice}`;
      return new DureError('storage-failed', outcome, false, message);
    }
    return this.#closed ? new DureError('closed', outcome, false, `the node is closed${advice}`) : undefined;
  }

  tryRetry(attempts: number): boolean {
    if (attempts < this.#budget.attemptsMax && this.#budget.withdraw()) {
      this.counters.retries += 1;
      return true;
    }
    this.counters.retriesRefused += 1;
    return false;
  }

  settled(call: LocalCall<unknown>, failed: boolean): void {
    if (failed) this.counters.failures += 1;
    this.#calls.delete(call);
    this.#queue.settled(call);
    if (this.#calls.size === 0) this.#onIdle?.();
  }

  /**
   * Checks that a call can start.
   * @throws DureError if the node is closed or has failed, the signal is aborted, or the deadline is invalid
   *   or has passed
   */
  #check(outcome: Outcome, options: CallOptions | undefined): void {
    if (this.#failure !== undefined || this.#closed) throw this.terminalError(outcome)!;
    if (options === undefined) return;
    const { signal, deadlineMs } = options;
    if (signal?.aborted === true) {
      throw new DureError('aborted', outcome, false, 'the call was aborted before it began', signal.reason);
    }
    if (deadlineMs === undefined) return;
    if (typeof deadlineMs !== 'number' || !(deadlineMs <= deadlineMsMax)) {
      throw invalid(`deadlineMs must be a number of milliseconds up to ${deadlineMsMax}`);
    }
    if (deadlineMs > 0) return;
    const message = 'the deadline of the call passed before anything was done';
    throw new DureError('deadline-exceeded', outcome, true, message);
  }

  #call<T>(attempt: Attempt<T>, options: CallOptions | undefined): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      if (this.#calls.size >= this.#options.callsMax) {
        const message = `${this.#calls.size} calls are in flight; nothing was done; try again later`;
        reject(new DureError('overloaded', attempt.isWrite ? 'fail' : 'none', true, message));
        return;
      }
      const deadlineMs = options?.deadlineMs ?? this.deadlineMs;
      const call = new LocalCall(attempt, this, deadlineMs, options?.signal, resolve, reject);
      this.counters.requests += 1;
      this.#budget.deposit();
      this.#calls.add(call as LocalCall<unknown>);
      this.#queue.add(call);
    });
  }
}

const emptyResult: RawTransactionResult = { failed: [], results: [] };
const noVersions: RawVersions = { values: [], context: new Uint8Array(0), isDocument: false };
const lastPage: ScanPage = { cursor: '0', keys: [] };

function readAttempt<T>(run: Attempt<T>['run']): Attempt<T> {
  return { isWrite: false, isRepeatable: true, run };
}

function writeAttempt(
  isRepeatable: boolean,
  run: (timeoutMs: number | undefined, done: (error: Error | undefined) => void) => void,
): Attempt<void> {
  return {
    isWrite: true,
    isRepeatable,
    run: (timeoutMs, done) => run(timeoutMs, (error) => done(error, undefined)),
  };
}

function withTimeout(request: RequestOptions, timeoutMs: number | undefined): RequestOptions {
  return timeoutMs === undefined ? request : { ...request, timeoutMs };
}
