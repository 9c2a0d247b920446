/**
 * Adapts a transaction's view to `KeysApi`, so that ordinary command handlers can run inside it. Every
 * request completes synchronously.
 */

import { assert } from '../../base/assert.ts';
import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../base/errors.ts';
import type {
  CollectionDone,
  KeysApi,
  KeysView,
  ReadDone,
  RequestOptions,
  TransactionFunction,
  UpdateDone,
  UpdateFunction,
  VersionsDone,
  WriteDone,
} from '../../node/api/api.ts';
import { EVENTS_MISS, EVENTS_NEW } from '../../node/api/events.ts';
import { BODY_DELETE_UNSEEN, KIND_TOMBSTONE, type RowBody, rowOfBody } from '../../rows/row.ts';
import { KEY_EVENT, type OutboxMessage } from '../core/outbox.ts';
import { eventsOf } from '../strings/events.ts';

/** Errors that fail only one command, while the rest of its transaction continues. */
const commandErrors: ReadonlySet<ErrorCode> = new Set(['pair-too-large', 'clock-offset', 'siblings']);

export class TransactionKeys implements KeysApi {
  readonly #view: KeysView;
  readonly #updates: ReadonlyMap<string, UpdateFunction>;
  readonly #transactions: ReadonlyMap<string, TransactionFunction>;
  readonly eventClasses: number;
  readonly #outbox: OutboxMessage[];
  /** An error thrown by the view that aborts the whole transaction, even if the command caught it. */
  failure: unknown = undefined;

  /**
   * @param transactions the nested transactions that a command may run, such as EVAL inside MULTI/EXEC
   * @param eventClasses see `KeysApi`
   * @param outbox collects keyspace events
   */
  constructor(
    view: KeysView,
    updates: ReadonlyMap<string, UpdateFunction>,
    transactions: ReadonlyMap<string, TransactionFunction>,
    eventClasses: number,
    outbox: OutboxMessage[],
  ) {
    this.eventClasses = eventClasses;
    this.#outbox = outbox;
    this.#view = view;
    this.#updates = updates;
    this.#transactions = transactions;
  }

  get pairBytesMax(): number {
    return this.#view.pairBytesMax;
  }

  wall(): number {
    return this.#view.wall;
  }

  notifyKeyspaceEvent(key: ByteString, event: string): void {
    if (this.eventClasses === 0) return;
    this.#outbox.push({ kind: KEY_EVENT, channel: event, message: bytesOf(key) });
  }

  /** Returns true if a write creates the key and `new` events are enabled. */
  #isNew(key: ByteString, body: RowBody): boolean {
    if ((this.eventClasses & EVENTS_NEW) === 0 || body.kind === KIND_TOMBSTONE) return false;
    return this.#try(() => this.#view.get(key)) === undefined;
  }

  /**
   * Returns the result of `action`, or its error if that fails only this command. Other errors are recorded
   * and rethrown.
   */
  #try<T>(action: () => T): T | CodedError {
    try {
      return action();
    } catch (error) {
      if (error instanceof CodedError && commandErrors.has(error.code)) return error;
      this.failure = error;
      throw error;
    }
  }

  read(key: ByteString, { isSilent }: RequestOptions, done: ReadDone): void {
    const body = this.#try(() => this.#view.get(key));
    const isMissed = body === undefined && isSilent !== true;
    if (isMissed && (this.eventClasses & EVENTS_MISS) !== 0) this.notifyKeyspaceEvent(key, 'keymiss');
    if (body instanceof CodedError) done(new CodedError(body.code, 'none', body.message), undefined);
    else done(undefined, body === undefined ? undefined : rowOfBody(body));
  }

  readVersions(key: ByteString, _options: RequestOptions, done: VersionsDone): void {
    const versions = this.#try(() => this.#view.versions(key));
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
    const error = this.#put(key, body, true);
    if (error === undefined && options.isSilent !== true) {
      if (isNew) this.notifyKeyspaceEvent(key, 'new');
      this.notifyKeyspaceEvent(key, 'set');
      if (body.expireAt > 0) this.notifyKeyspaceEvent(key, 'expire');
    }
    done(error, undefined);
  }

  update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    options: RequestOptions,
    done: UpdateDone,
  ): void {
    const view = this.#view;
    const transaction = this.#transactions.get(operation);
    if (transaction !== undefined) {
      const reply = this.#try(() => transaction.run(view, args));
      if (reply instanceof CodedError) done(reply, null, undefined);
      else done(undefined, reply, undefined);
      return;
    }
    const apply = this.#updates.get(operation);
    assert(apply !== undefined, 'the update function is registered');
    const context = { key, wall: view.wall, contextOf: () => view.versions(key).context };
    const result = this.#try(() => apply(view.get(key), args, context));
    if (result instanceof CodedError) {
      done(result, null, undefined);
      return;
    }
    const { reply, body, isNew } = result;
    const isCreated = options.isSilent !== true && body !== undefined && this.#isNew(key, body);
    const error = body === undefined ? undefined : this.#put(key, body, isNew === true);
    if (this.eventClasses !== 0 && error === undefined && options.isSilent !== true) {
      if (isCreated) this.notifyKeyspaceEvent(key, 'new');
      const hasWritten = body !== undefined && body !== BODY_DELETE_UNSEEN;
      for (const event of eventsOf(operation, args, reply, hasWritten, view.wall))
        this.notifyKeyspaceEvent(key, event);
    }
    done(error, error === undefined ? reply : null, undefined);
  }

  #put(key: ByteString, body: RowBody, isNew: boolean): CodedError | undefined {
    return this.#try(() => this.#view.put(key, body, isNew)) ?? undefined;
  }

  /** Access statistics exist only in the storage engine. */
  idleSeconds(): number | undefined {
    return undefined;
  }

  frequency(): number | undefined {
    return undefined;
  }
}
