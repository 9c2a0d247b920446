/**
 * Adapts a transaction's view to `KeysApi`, so that ordinary command handlers can run inside it. Every
 * request completes synchronously, or in steps that the transaction takes over (`takeSteps`).
 */

import { assertInCommand } from '../../base/assert.ts';
import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../base/errors.ts';
import { Prng } from '../../base/prng.ts';
import { isSteps, runToEnd, type Steps, stepsOf } from '../../base/steps.ts';
import type {
  CollectionDone,
  KeysApi,
  Keyspace,
  KeysView,
  ReadDone,
  RequestOptions,
  TransactionFunction,
  UpdateDone,
  UpdateReply,
  ValuesView,
  Versions,
  VersionsDone,
  WriteDone,
} from '../../node/api/api.ts';
import { EVENTS_NEW, eventClassOf } from '../../node/api/events.ts';
import type { ChunkedString } from '../../rows/chunked-string.ts';
import { KIND_TOMBSTONE, type RowBody, rowOfBody } from '../../rows/row.ts';
import { checkBitfield } from '../bitmaps/increments.ts';
import { KEY_EVENT, type OutboxMessage } from '../execution/outbox.ts';
import type { Statistics } from '../monitoring/statistics.ts';
import { isAddition } from './additions.ts';
import type { FixedInputs } from './fixed-inputs.ts';

/**
 * These follow from a command's arguments or the key's content, like WRONGTYPE. A temporary failure is never among
 * them: a client that retries the transaction would repeat the commands that succeeded.
 */
const commandErrors: ReadonlySet<ErrorCode> = new Set(['pair-too-large', 'siblings']);

/** Returns true if an error fails only one command, while the rest of its transaction continues. */
export function isCommandError(error: unknown): error is CodedError {
  return error instanceof CodedError && commandErrors.has(error.code);
}

export class TransactionKeys implements KeysApi, ValuesView {
  readonly #view: KeysView;
  readonly #transactions: ReadonlyMap<string, TransactionFunction>;
  readonly eventClasses: number;
  readonly #outbox: OutboxMessage[];
  readonly #inputs: FixedInputs;
  #random: Prng | undefined = undefined;
  /** An error thrown by the view that aborts the whole transaction, even if the command caught it. */
  failure: unknown = undefined;
  /** The latest error thrown by the view that failed only one command. */
  commandError: CodedError | undefined = undefined;
  /** Called with the keys of each command of a script. An exception aborts the whole transaction. */
  checkScriptKeys: ((keys: readonly ByteString[]) => void) | undefined = undefined;
  #steps: Steps<void>[] | undefined = undefined;
  #hits = 0;
  #misses = 0;

  /**
   * @param transactions the nested transactions that a command may run, such as EVAL inside MULTI/EXEC
   * @param eventClasses see `KeysApi`
   * @param outbox collects keyspace events
   * @param inputs the same object for each run of the transaction
   */
  constructor(
    view: KeysView,
    transactions: ReadonlyMap<string, TransactionFunction>,
    eventClasses: number,
    outbox: OutboxMessage[],
    inputs: FixedInputs,
  ) {
    this.#inputs = inputs;
    this.eventClasses = eventClasses;
    this.#outbox = outbox;
    this.#view = view;
    this.#transactions = transactions;
  }

  /** Call it before each command. @throws CodedError if the command must not run on its key here */
  beginCommand(
    name: string,
    args: readonly Uint8Array[],
    keys: readonly ByteString[],
    isScript: boolean,
  ): void {
    const view = this.#view;
    try {
      runToEnd(view.endCommand?.());
      if (isScript) this.checkScriptKeys?.(keys);
    } catch (error) {
      this.failure = error;
      throw error;
    }
    const added = view.additionKey;
    view.additionKey = undefined;
    // A script has seen the reply of its addition, and may have chosen this command by it. That counts as a read.
    if (isScript && added !== undefined && view.isUnknown?.(added) === true) this.get(added);
    if (isAddition(name, args)) view.additionKey = keys[0];
    if (name === 'bitfield') checkBitfield(this.#view, keys[0]!, args);
  }

  /** Call it after a command that ran in steps. The next `beginCommand` would derive its effects without a pause. */
  *endLongCommand(): Steps<void> {
    try {
      yield* stepsOf(this.#view.endCommand?.());
    } catch (error) {
      this.failure = error;
      throw error;
    }
  }

  countLookup(isHit: boolean): void {
    if (isHit) this.#hits++;
    else this.#misses++;
  }

  /** Call it when a run is complete. Only the first such run of a transaction counts. */
  reportLookups(statistics: Statistics | undefined): void {
    if (!this.#inputs.hasCompleted) statistics?.addLookups(this.#hits, this.#misses);
    this.#inputs.hasCompleted = true;
  }

  get pairBytesMax(): number {
    return this.#view.pairBytesMax;
  }

  get mayCrossSlots(): boolean {
    return this.#view.mayCrossSlots;
  }

  /** See `KeysView`. */
  exemptFromSizeLimit(key: ByteString): void {
    this.#view.exemptFromSizeLimit?.(key);
  }

  wall(): number {
    return this.#view.wall;
  }

  fixedTime(): number {
    return this.#inputs.timeOr(this.#view.wall);
  }

  nextSeed(): number {
    this.#random ??= new Prng(this.#inputs.seed);
    return this.#random.u32();
  }

  notifyKeyspaceEvent(key: ByteString, event: string): void {
    if (this.eventClasses === 0 || (this.eventClasses & eventClassOf(event)) === 0) return;
    this.#outbox.push({ kind: KEY_EVENT, channel: event, message: bytesOf(key) });
  }

  /** Returns true if a write creates the key and `new` events are enabled. */
  #isNew(key: ByteString, body: RowBody): boolean {
    if ((this.eventClasses & EVENTS_NEW) === 0 || body.kind === KIND_TOMBSTONE) return false;
    return (
      this.#try(() => this.#view.isUnknown?.(key) !== true && this.#view.peek(key) === undefined) === true
    );
  }

  /**
   * Returns the result of `action`, or its error if that fails only this command. Other errors are recorded
   * and rethrown.
   */
  #try<T>(action: () => T): T | CodedError {
    try {
      return action();
    } catch (error) {
      this.#record(error);
      if (isCommandError(error)) return error;
      throw error;
    }
  }

  #record(error: unknown): unknown {
    if (isCommandError(error)) this.commandError = error;
    else this.failure = error;
    return error;
  }

  takeTurn(): void {
    this.#try(() => this.#view.takeTurn?.());
  }

  get keyspace(): Keyspace {
    return this.#view.keyspace;
  }

  get view(): ValuesView {
    return this;
  }

  get(key: ByteString): RowBody | undefined {
    try {
      return this.#view.get(key);
    } catch (error) {
      throw this.#record(error);
    }
  }

  peek(key: ByteString): RowBody | undefined {
    try {
      return this.#view.peek(key);
    } catch (error) {
      throw this.#record(error);
    }
  }

  chunks(key: ByteString): ChunkedString {
    try {
      return this.#view.chunks(key);
    } catch (error) {
      throw this.#record(error);
    }
  }

  chunksToChange(key: ByteString, length: number): ChunkedString | undefined {
    try {
      return this.#view.chunksToChange(key, length);
    } catch (error) {
      throw this.#record(error);
    }
  }

  versions(key: ByteString, isValueUnused?: boolean): Versions {
    try {
      return this.#view.versions(key, isValueUnused);
    } catch (error) {
      throw this.#record(error);
    }
  }

  put(key: ByteString, body: RowBody, isNew: boolean, isSum?: boolean): void {
    try {
      this.#view.put(key, body, isNew, isSum);
    } catch (error) {
      throw this.#record(error);
    }
  }

  read(key: ByteString, { isSilent, isValueUnused }: RequestOptions, done: ReadDone): void {
    const body = this.#try(() => (isValueUnused === true ? this.#view.peek(key) : this.#view.get(key)));
    if (body === undefined && isSilent !== true) this.notifyKeyspaceEvent(key, 'keymiss');
    if (body instanceof CodedError) done(new CodedError(body.code, 'none', body.message), undefined);
    else done(undefined, body === undefined ? undefined : rowOfBody(body));
  }

  readVersions(key: ByteString, { isValueUnused }: RequestOptions, done: VersionsDone): void {
    const versions = this.#try(() => this.#view.versions(key, isValueUnused));
    if (versions instanceof CodedError) done(versions, undefined);
    else done(undefined, versions);
  }

  readCollection(key: ByteString, _options: RequestOptions, done: CollectionDone): void {
    const collection = this.#try(() => this.#view.collection(key));
    if (collection instanceof CodedError) done(collection, undefined);
    else done(undefined, collection);
  }

  write(key: ByteString, body: RowBody, options: RequestOptions, done: WriteDone): void {
    if (options.context !== undefined) {
      const message =
        'a transaction does not accept a causal context: WATCH the key instead; nothing was written';
      done(new CodedError('invalid', 'fail', message), undefined);
      return;
    }
    const isNew = options.isSilent !== true && this.#isNew(key, body);
    const error = this.#try(() => this.#view.put(key, body, true)) ?? undefined;
    if (error === undefined && options.isSilent !== true) {
      if (isNew) this.notifyKeyspaceEvent(key, 'new');
      this.notifyKeyspaceEvent(key, body.kind === KIND_TOMBSTONE ? 'del' : 'set');
      if (body.expireAt > 0) this.notifyKeyspaceEvent(key, 'expire');
    }
    done(error, undefined);
  }

  update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    _options: RequestOptions,
    done: UpdateDone,
  ): void {
    const transaction = this.#transactions.get(operation);
    assertInCommand(transaction !== undefined, 'the nested transaction is registered');
    const reply = this.#try(() => transaction.run(this.#view, args, key));
    if (reply instanceof CodedError) done(reply, null, undefined);
    else if (isSteps(reply)) this.runSteps(this.#finishUpdate(reply, done));
    else done(undefined, reply, undefined);
  }

  *#finishUpdate(steps: Steps<UpdateReply>, done: UpdateDone): Steps<void> {
    let reply: UpdateReply;
    try {
      reply = yield* steps;
    } catch (error) {
      this.#record(error);
      if (!isCommandError(error)) throw error;
      done(error, null, undefined);
      return;
    }
    done(undefined, reply, undefined);
  }

  runSteps(steps: Steps<void>): void {
    this.#steps ??= [];
    this.#steps.push(steps);
  }

  /** Returns the next work that the running command has started, if any. */
  takeSteps(): Steps<void> | undefined {
    return this.#steps?.shift();
  }
}
