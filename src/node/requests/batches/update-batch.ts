/**
 * One update batch (`update-batches.ts`): it reads the keys, runs the transactions in order, commits through a
 * `CommitPath`, and replies.
 */

import { ByteReader, type ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { appended } from '../../../base/short-list.ts';
import type { Policy } from '../../../coordinator/policy.ts';
import { type FlushMark, NO_FLUSHES } from '../../../replica/flush-marks.ts';
import { rowKeyOf } from '../../../rows/key.ts';
import type { Attempt } from '../../../wire/request-messages.ts';
import { KeyNotLoaded, type UpdateDone, type UpdateReply, type WriteProgress } from '../../api/api.ts';
import { RECEIPT_REPLY_BYTES_MAX } from '../../consensus/receipts.ts';
import type { SlotConsensus } from '../../consensus/slot-consensus.ts';
import { deadlineError, type NodeContext } from '../../shared/context.ts';
import { InternalRedirect } from '../../shared/internal-redirect.ts';
import { Prefetch } from '../../shared/prefetch.ts';
import { ReturnedRequest } from '../../shared/returned-request.ts';
import { readReply } from '../forward-codec.ts';
import {
  type CommitPath,
  combineOutcomes,
  type Executed as ExecutedAttempt,
  openParts,
  type PathListener,
} from './commit-path.ts';
import type { DeferredDeletes } from './deferred-deletes.ts';
import { LeaderPath } from './leader-path.ts';
import { QuorumPath } from './quorum-path.ts';
import {
  type BatchKeys,
  type KeyPolicies,
  KeyState,
  type KeyWriteResult,
  TransactionView,
} from './transaction-view.ts';
import { AllReplicasRead, needsAllReplicas, needsDeferral, needsTombstone } from './unseen-rows.ts';

/** A transaction that waits for its batch. */
export interface QueuedTransaction extends KeyPolicies {
  /** The declared keys. The transaction may access others. */
  readonly keys: readonly ByteString[];
  /**
   * Executes the transaction. If it throws a `CodedError`, that is its reply and none of its writes take
   * effect.
   */
  run(view: TransactionView): UpdateReply;
  readonly deadline: number;
  readonly done: UpdateDone;
  /** Set if its origin may retry it. */
  readonly attempt: Attempt | undefined;
  /** It writes nothing, and must not see or depend on the batch's uncommitted writes. */
  readonly goesFirst?: boolean;
  /** It does not read the keys that it writes. */
  readonly isBlind?: boolean;
}

/** The queue that a batch was taken from. */
export interface BatchQueue {
  readonly slot: number;
  /** True for the queue of the slot's leader. Transactions without a leader have a separate queue. */
  readonly usesConsensus: boolean;
}

export interface BatchOwner<Queue extends BatchQueue> {
  readonly context: NodeContext;
  readonly consensus: SlotConsensus;
  readonly deferred: DeferredDeletes;
  /** The number of unanswered transactions. */
  waiting: number;
  /** @param unserved the transactions that are left for the next batch */
  batchEnded(queue: Queue, unserved: readonly QueuedTransaction[]): void;
}

/** Once a batch has written this many bytes, its remaining transactions wait for the next batch. */
const batchBytesMax = 4 * 1024 * 1024;
/** Likewise once it has run for this many milliseconds, as scripts may. */
const batchMsMax = 20;

/** The keys of a batch are searched linearly while there are at most so many. */
const unindexedKeysMax = 8;

const noTransactions: readonly QueuedTransaction[] = [];
const noneExecuted: readonly Executed[] = [];
const noneFailed: readonly Failed[] = [];

/** A transaction that has run, and waits for the keys it touched to be committed. */
interface Executed extends ExecutedAttempt {
  readonly transaction: QueuedTransaction;
}

export class UpdateBatch<Queue extends BatchQueue> implements BatchKeys, PathListener {
  readonly slot: number;
  /** The wall-clock time of the current run of the transactions. */
  wall = 0;
  readonly #context: NodeContext;
  readonly #owner: BatchOwner<Queue>;
  readonly #queue: Queue;
  readonly #path: CommitPath;
  #transactions: readonly QueuedTransaction[];
  #states: KeyState[] = [];
  #index: Map<ByteString, KeyState> | undefined = undefined;
  /** The number of keys that are `isLoading`. */
  #pending = 0;
  /** The slot's flush marks when the batch began. */
  #flushes: readonly FlushMark[] = NO_FLUSHES;
  /**
   * True while reads are being issued or transactions are running. A read that completes synchronously must
   * not advance the batch then.
   */
  #isAdvanceSuspended = false;
  /** True once other nodes may hold the batch's writes. */
  #isWriting = false;
  /** Transactions that timed out, and were answered before the batch ended. */
  #expired: Set<QueuedTransaction> | undefined = undefined;
  /** Transactions left for the next batch, because this one reached its size or time limit. */
  #unserved: readonly QueuedTransaction[] = noTransactions;
  /** The results of the latest complete run. */
  #executed: readonly Executed[] = noneExecuted;
  #failed: readonly Failed[] = noneFailed;

  constructor(owner: BatchOwner<Queue>, queue: Queue, transactions: readonly QueuedTransaction[]) {
    const { context, consensus } = owner;
    const { slot, usesConsensus } = queue;
    let deadline = 0;
    for (const transaction of transactions) deadline = Math.max(deadline, transaction.deadline);
    this.slot = slot;
    this.#context = context;
    this.#owner = owner;
    this.#queue = queue;
    this.#transactions = transactions;
    this.#path = usesConsensus
      ? new LeaderPath(context, consensus, slot, deadline, this)
      : new QuorumPath(context, slot, deadline, this);
  }

  start(): void {
    this.#path.begin();
  }

  begun(error: CodedError | undefined): void {
    this.#flushes = this.#context.replica.flushes.ofSlot(this.slot);
    let admitsAll = error === undefined;
    for (const transaction of this.#transactions) admitsAll &&= this.#admits(transaction);
    if (!admitsAll) this.#refuseSome(error);
    if (this.#transactions.length > 0) this.#readDeclaredKeys();
    else this.#end(noTransactions);
  }

  #admits({ attempt }: QueuedTransaction): boolean {
    return attempt === undefined || this.#path.admits(attempt);
  }

  /** Answers the transactions that the path does not admit, or all of them if it failed to begin. */
  #refuseSome(error: CodedError | undefined): void {
    const all = this.#transactions;
    const refused = all.filter((transaction) => error !== undefined || !this.#admits(transaction));
    this.#transactions = all.filter((transaction) => error === undefined && this.#admits(transaction));
    const refusal = error ?? new ReturnedRequest('fail');
    for (const transaction of refused) this.#answerOne(transaction, refusal, null);
  }

  /**
   * Times out transactions that are past their deadline. Once the writes have been sent, the outcome is
   * unknown.
   */
  expire(now: number): void {
    for (const transaction of this.#transactions) {
      if (transaction.deadline > now || this.#expired?.has(transaction)) continue;
      const isSent = this.#isWriting && !this.#unserved.includes(transaction);
      this.#answerOne(transaction, deadlineError(this.#context, 'update', isSent ? 'unknown' : 'fail'), null);
      this.#expired ??= new Set();
      this.#expired.add(transaction);
    }
  }

  #answerOne(
    transaction: QueuedTransaction,
    error: CodedError | undefined,
    reply: UpdateReply,
    progress?: WriteProgress,
    deletedUnseen?: readonly KeyState[],
  ): void {
    if (this.#expired?.has(transaction)) return;
    this.#owner.waiting--;
    if (deletedUnseen !== undefined) {
      for (const state of deletedUnseen)
        if (needsDeferral(this.#context, state)) this.#owner.deferred.add(state.rowKey);
    }
    transaction.done(error, reply, progress);
  }

  #withoutExpired(transactions: readonly QueuedTransaction[]): readonly QueuedTransaction[] {
    return this.#expired === undefined ? transactions : without(transactions, this.#expired);
  }

  #end(unserved: readonly QueuedTransaction[]): void {
    // A connection keeps its write's progress, and so this batch, which must not retain other connections.
    this.#transactions = noTransactions;
    this.#unserved = noTransactions;
    this.#expired = undefined;
    this.#executed = noneExecuted;
    this.#failed = noneFailed;
    this.#releaseKeys();
    this.#owner.batchEnded(this.#queue, unserved);
  }

  #releaseKeys(): void {
    for (const state of this.#states) state.release();
    this.#context.collections.release(this.slot, this);
  }

  /** Restarts the batch. Nothing was written, and its reads may be stale. */
  #restart(): void {
    this.#releaseKeys();
    this.#isWriting = false;
    this.#unserved = noTransactions;
    this.#states = [];
    this.#index = undefined;
    this.expire(this.#context.now());
    this.#transactions = this.#withoutExpired(this.#transactions);
    if (this.#transactions.length === 0) this.#end(noTransactions);
    else this.start();
  }

  get transactions(): readonly QueuedTransaction[] {
    return this.#transactions;
  }

  get deadline(): number {
    return this.#path.deadline;
  }

  /** Reads all declared keys in parallel, except those that are only written blindly. */
  #readDeclaredKeys(): void {
    for (const transaction of this.#transactions) {
      for (const key of transaction.keys) {
        const state = this.#stateOf(key, transaction.policyOf(key));
        state.isBlind &&= transaction.isBlind === true;
      }
    }
    this.#isAdvanceSuspended = true;
    for (const state of this.#states) {
      state.isBlind &&= this.#path.allowsBlindWrite(state);
      if (!state.isBlind) this.#read(state, true);
    }
    this.#isAdvanceSuspended = false;
    this.#advance();
  }

  find(key: ByteString): KeyState | undefined {
    if (this.#index !== undefined) return this.#index.get(key);
    for (const state of this.#states) if (state.key === key) return state;
    return undefined;
  }

  /** Returns the state of a key, creating it if necessary. A new key is blind until it is read. */
  #stateOf(key: ByteString, policy: Policy): KeyState {
    const known = this.find(key);
    if (known !== undefined) return known;
    const state = new KeyState(key, rowKeyOf(key), policy);
    state.isBlind = true;
    state.batch = this;
    this.#states = appended(this.#states, state);
    if (this.#index !== undefined) this.#index.set(key, state);
    else if (this.#states.length > unindexedKeysMax)
      this.#index = new Map(this.#states.map((each) => [each.key, each]));
    return state;
  }

  /** @param mayPrefetch false for an undeclared key, since each wait for one makes all transactions run again */
  #read(state: KeyState, mayPrefetch: boolean): void {
    state.wasPrefetched = mayPrefetch && this.#context.replica.wouldBlock(state.rowKey, 'value');
    if (state.wasPrefetched || !this.#path.tryRead(state)) this.#readWaiting(state);
  }

  /** Reads a key from a slow disk or from other replicas. */
  #readWaiting(state: KeyState): void {
    this.#markPending(state);
    state.isReading = true;
    const onRead = (error: CodedError | undefined): void => this.#onRead(state, error);
    if (!state.wasPrefetched) {
      this.#path.read(state, onRead);
      return;
    }
    new Prefetch(this.#context, this.#path.deadline, (error) => {
      if (error !== undefined || this.#path.tryRead(state)) onRead(error);
      else this.#path.read(state, onRead);
    }).start(state.rowKey, 'value');
  }

  #markPending(state: KeyState): void {
    if (!state.isLoading) this.#pending++;
    state.isLoading = true;
  }

  #onRead(state: KeyState, error: CodedError | undefined): void {
    state.isReading = false;
    if (error instanceof InternalRedirect) state.error = error;
    else if (error !== undefined) state.error = new CodedError(error.code, 'fail', error.message);
    if (state.isLoading) this.#pending--;
    state.isLoading = false;
    if (!this.#isAdvanceSuspended) this.#advance();
  }

  /** Loads all parts of a large collection. The transactions run again afterwards. */
  open(state: KeyState): void {
    if (state.isLoading) return;
    this.#markPending(state);
    openParts(this.#context, this.#path, state, (error) => this.#onRead(state, error));
  }

  #advance(): void {
    if (this.#pending > 0) return;
    // A flush arrived: some keys were read before it, and others possibly after.
    if (this.#context.replica.flushes.isAbove(this.slot, this.#flushes)) this.#restart();
    else this.#run();
  }

  /**
   * Reads an undeclared key for a running transaction. If the read completes synchronously, the transaction
   * continues without a rerun.
   */
  read(key: ByteString, policy: Policy): KeyState | undefined {
    const state = this.#stateOf(key, policy);
    if (state.isBlind) {
      state.isBlind = false;
      this.#read(state, false);
    }
    return state.isLoading ? undefined : state;
  }

  #run(): void {
    const context = this.#context;
    this.wall = context.wall();
    for (const state of this.#states) state.reset();
    this.#transactions = this.#withoutExpired(this.#transactions);
    let executed: Executed[] = [];
    let failed: Failed[] | undefined;
    let bytesWritten = 0;
    let at = 0;
    let allKeysLoaded = true;
    this.#isAdvanceSuspended = true;
    const cutoffAt = this.#transactions.length > 1 ? context.now() + batchMsMax : 0;
    for (; at < this.#transactions.length && bytesWritten <= batchBytesMax; at++) {
      if (at > 0 && context.now() >= cutoffAt) break;
      const transaction = this.#transactions[at]!;
      const { attempt } = transaction;
      const view = new TransactionView(context, this, transaction);
      try {
        const kept = attempt?.isInDoubt ? this.#path.replyOf(attempt) : undefined;
        if (kept !== undefined) {
          executed = appended(executed, {
            transaction,
            attempt,
            reply: decodeKeptReply(kept),
            view: undefined,
          });
          continue;
        }
        const reply = transaction.run(view);
        view.commit();
        bytesWritten += view.bytesWritten + (view.hasWritten ? bytesOfReply(reply) : 0);
        executed = appended(executed, { transaction, attempt, reply, view });
      } catch (error) {
        view.rollBack();
        if (error instanceof KeyNotLoaded) allKeysLoaded = false;
        else if (error instanceof CodedError) failed = appended(failed ?? [], { transaction, error });
        else throw error;
      }
    }
    this.#isAdvanceSuspended = false;
    if (!allKeysLoaded || this.#pending > 0) {
      this.#advance();
      return;
    }
    this.#unserved = at === this.#transactions.length ? noTransactions : this.#transactions.slice(at);
    this.#executed = executed;
    this.#failed = failed ?? noneFailed;
    let unseen: KeyState[] | undefined;
    for (const state of this.#states)
      if (needsAllReplicas(context, state)) unseen = appended(unseen ?? [], state);
    if (unseen === undefined) this.#commit();
    else this.#readAllReplicas(unseen);
  }

  /**
   * Reads absent keys from all replicas, because a quorum may have missed them. The transactions run again if one
   * is found.
   */
  #readAllReplicas(states: readonly KeyState[]): void {
    const context = this.#context;
    let left = states.length;
    let isFound = false;
    for (const state of states) {
      new AllReplicasRead(context, state, this.#path.deadline, (row, silent) => {
        if (state.applyReplicaRead(row, silent)) isFound = true;
        if (--left > 0) return;
        if (context.inFlight.closed) {
          const error = deadlineError(context, 'update', 'fail');
          for (const transaction of this.#transactions) this.#answerOne(transaction, error, null);
          this.#end(noTransactions);
          return;
        }
        // A transaction that timed out meanwhile was answered "nothing was written", so rerun without it.
        const isStale =
          this.#expired !== undefined || context.replica.flushes.isAbove(this.slot, this.#flushes);
        if (isFound || isStale) this.#advance();
        else this.#commit();
      }).start();
    }
  }

  /** Commits the batch's writes, or validates its reads if there are none. */
  #commit(): void {
    let written: KeyState[] = [];
    for (const state of this.#states) {
      if (needsTombstone(this.#context, state)) state.writeTombstone();
      if (state.written !== undefined) written = appended(written, state);
    }
    // A receipt may be in a record that was never committed, so its reply waits for this batch's record.
    if (written.length === 0 && this.#executed.every(({ view }) => view !== undefined)) {
      this.#path.validateReads(this.#transactions.some(({ keys }) => keys.length === 0));
      return;
    }
    this.#isWriting = true;
    this.#path.commit(written, this.#executed);
  }

  ended(failure: CodedError | 'retry' | undefined): void {
    if (failure === 'retry') this.#restart();
    else this.#reply(failure);
  }

  /** @param failure why the reads of a batch without writes could not be validated */
  #reply(failure: CodedError | undefined): void {
    for (const { transaction, error } of this.#failed) this.#answerOne(transaction, error, null);
    for (const { transaction, reply, view } of this.#executed) {
      if (failure !== undefined) {
        this.#answerOne(transaction, failure, null);
        continue;
      }
      const hasWritten = view?.hasWritten ?? true;
      const { error, progress } = this.#outcomeOf(view, hasWritten);
      if (error !== undefined) this.#answerOne(transaction, error, null);
      else
        this.#answerOne(
          transaction,
          undefined,
          reply,
          hasWritten ? progress : undefined,
          view?.deletedUnseen,
        );
    }
    this.#end(this.#withoutExpired(this.#unserved));
  }

  #outcomeOf(view: TransactionView | undefined, hasWritten: boolean): KeyWriteResult {
    const shared = this.#path.outcome;
    if (shared !== undefined) {
      const isInDoubt = shared.error?.outcome === 'unknown';
      return isInDoubt && !hasWritten ? { error: new ReturnedRequest('fail'), progress: undefined } : shared;
    }
    // A transaction that read an earlier write of this batch shares that write's outcome.
    const outcomes: KeyWriteResult[] = [];
    for (const { outcome } of view?.touched ?? []) if (outcome !== undefined) outcomes.push(outcome);
    return combineOutcomes(outcomes, hasWritten);
  }
}

function without<T>(list: readonly T[], excluded: ReadonlySet<T>): readonly T[] {
  return list.filter((item) => !excluded.has(item));
}

/** Estimates the size of a reply, which a receipt adds to the record. */
function bytesOfReply(reply: UpdateReply): number {
  if (typeof reply === 'string' || reply instanceof Uint8Array) return reply.length;
  let bytes = 0;
  if (Array.isArray(reply)) for (const item of reply) bytes += bytesOfReply(item);
  return bytes;
}

/** @throws CodedError if the receipt has no reply */
function decodeKeptReply(kept: Uint8Array): UpdateReply {
  if (kept.length > 0) return readReply(new ByteReader(kept));
  const message = `the leader of the slot changed during the write, and its reply was not kept: it exceeds ${RECEIPT_REPLY_BYTES_MAX} bytes, or a flush came between`;
  throw new CodedError('deadline-exceeded', 'unknown', message);
}

/** A transaction that threw, and wrote nothing. */
interface Failed {
  readonly transaction: QueuedTransaction;
  readonly error: CodedError;
}
