/**
 * One update batch (`update-batches.ts`): it reads the keys, runs the transactions in order, writes them with
 * plain quorums, and replies.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { isSteps, type Steps, type Wait } from '../../../base/steps.ts';
import type { Policy } from '../../../policy/policy.ts';
import type { FlushMark } from '../../../replica/flush-marks.ts';
import { type RowKey, rowKeyOf, rowKeyUserKey } from '../../../rows/key.ts';
import type { ListingRequests } from '../../api/api.ts';
import {
  KeyNotLoaded,
  type UpdateDone,
  type UpdateReply,
  WouldBlock,
  type WriteProgress,
} from '../../api/api.ts';
import { Prefetch } from '../../execution/admission/prefetch.ts';
import { BATCH_BYTES_MAX } from '../../execution/batches/limits.ts';
import { InternalRedirect } from '../../execution/collections/internal-redirect.ts';
import type { Transaction } from '../../execution/transactions/transaction.ts';
import { type BatchKeys, KeyState, TransactionView } from '../../execution/transactions/transaction-view.ts';
import { deadlineError } from '../../runtime/request-errors.ts';
import type { Requester } from '../forwarding/forwarded-options.ts';
import type { LeaderlessLane } from '../lane.ts';
import type { DeferredDeletes } from './deferred-deletes.ts';
import type { PathListener } from './quorum-path.ts';
import { combineOutcomes, QuorumPath } from './quorum-path.ts';
import { AllReplicasRead, needsAllReplicas, needsDeferral } from './unseen-rows.ts';

/** A transaction that waits for its batch. */
export interface QueuedTransaction extends Transaction {
  deadline: number;
  /** Set if the deadline may be extended. */
  readonly requester?: Requester | undefined;
  readonly done: UpdateDone;
}

export interface BatchOwner {
  readonly lane: LeaderlessLane;
  readonly deferred: DeferredDeletes;
  /** The number of unanswered transactions. */
  waiting: number;
  /** The batches that have paused or wait for a collection to load, until they end. */
  readonly longBatches: Set<UpdateBatch>;
  /** @param unserved the transactions that are left for the next batch */
  batchEnded(slot: number, unserved: readonly QueuedTransaction[]): void;
}

/** Once a batch has run for this many milliseconds, as scripts may, its remaining transactions wait for the next. */
const batchMsMax = 20;

/** After this many restarts because its keys were overwritten during a pause, a batch is left to time out. */
const staleRunsMax = 2;

/** A transaction that has run, and waits for the keys it touched to be committed. */
interface Executed {
  readonly reply: UpdateReply;
  readonly view: TransactionView;
  readonly transaction: QueuedTransaction;
}

export class UpdateBatch implements BatchKeys, PathListener {
  readonly slot: number;
  /** The wall-clock time of the current run of the transactions. */
  wall = 0;
  /** The latest deadline of the transactions. */
  deadline = 0;
  readonly #lane: LeaderlessLane;
  readonly #owner: BatchOwner;
  readonly #path: QuorumPath;
  #transactions: readonly QueuedTransaction[];
  readonly #states: Map<ByteString, KeyState> = new Map();
  /** The keys whose rows could not be composed, each with its error if that has happened twice. */
  readonly #damaged: Map<ByteString, CodedError | undefined> = new Map();
  /** The number of keys that are `isLoading`. */
  #pending = 0;
  /** The slot's flush marks when the batch began. */
  #flushes: readonly FlushMark[] = [];
  /**
   * True while reads are being issued or transactions are running. A read that completes synchronously must
   * not advance the batch then.
   */
  #isAdvanceSuspended = false;
  /** True once other nodes may hold the batch's writes. */
  #isWriting = false;
  /** Transactions that timed out, and were answered before the batch ended. */
  readonly #expired: Set<QueuedTransaction> = new Set();
  /** Transactions left for the next batch, because this one reached its size or time limit. */
  #unserved: readonly QueuedTransaction[] = [];
  /** The results of the latest run. */
  #executed: Executed[] = [];
  #failed: Failed[] = [];
  #bytesWritten = 0;
  #mustRerun = false;
  #hasPaused = false;
  /** Monotonic milliseconds. */
  #cutoffAt = 0;
  /** Set once the batch has had to wait for its own long work. */
  #long: LongWork | undefined = undefined;

  constructor(owner: BatchOwner, slot: number, transactions: readonly QueuedTransaction[]) {
    const { lane } = owner;
    for (const transaction of transactions) this.deadline = Math.max(this.deadline, transaction.deadline);
    this.slot = slot;
    this.#lane = lane;
    this.#owner = owner;
    this.#transactions = transactions;
    this.#path = new QuorumPath(lane, slot, this);
  }

  start(): void {
    this.#flushes = this.#lane.replica.flushes.ofSlot(this.slot);
    this.#readDeclaredKeys();
  }

  get listings(): ListingRequests {
    return this.#lane.listings;
  }

  /**
   * Times out transactions that are past their deadline. Once the writes have been sent, the outcome is
   * unknown.
   */
  expire(now: number): void {
    for (const transaction of this.#transactions) {
      if (transaction.deadline > now || this.#expired.has(transaction)) continue;
      const isSent = this.#isWriting && !this.#unserved.includes(transaction);
      this.#answerOne(transaction, deadlineError(this.#lane, 'update', isSent ? 'unknown' : 'fail'), null);
      this.#expired.add(transaction);
    }
  }

  #answerOne(
    transaction: QueuedTransaction,
    error: CodedError | undefined,
    reply: UpdateReply,
    progress?: WriteProgress,
    deletedUnseen: readonly KeyState[] = [],
  ): void {
    if (this.#expired.has(transaction)) return;
    this.#owner.waiting--;
    for (const state of deletedUnseen)
      if (needsDeferral(this.#lane, state)) this.#owner.deferred.add(state.rowKey);
    transaction.done(error, reply, progress);
  }

  #withoutExpired(transactions: readonly QueuedTransaction[]): readonly QueuedTransaction[] {
    return transactions.filter((transaction) => !this.#expired.has(transaction));
  }

  #end(unserved: readonly QueuedTransaction[]): void {
    // A connection keeps its write's progress, and so this batch, which must not retain other connections.
    this.#transactions = [];
    this.#unserved = [];
    this.#expired.clear();
    this.#executed = [];
    this.#failed = [];
    this.#owner.longBatches.delete(this);
    this.#releaseKeys();
    this.#owner.batchEnded(this.slot, unserved);
  }

  /** Ends a batch that has sent no writes, because the node stops. */
  #abandon(): void {
    const error = deadlineError(this.#lane, 'update', 'fail');
    for (const transaction of this.#transactions) this.#answerOne(transaction, error, null);
    this.#end([]);
  }

  #releaseKeys(): void {
    for (const state of this.#states.values()) state.release();
    this.#lane.collections.release(this.slot, this);
  }

  /** Restarts the batch. Nothing was written, and its reads may be stale. */
  #restart(): void {
    this.#releaseKeys();
    this.#isWriting = false;
    this.#unserved = [];
    this.#states.clear();
    this.#long?.changed.clear();
    this.expire(this.#lane.now());
    this.#transactions = this.#withoutExpired(this.#transactions);
    if (this.#transactions.length === 0) this.#end([]);
    else this.start();
  }

  extendDeadlines(extend: (transaction: QueuedTransaction) => void): void {
    for (const transaction of this.#transactions) {
      extend(transaction);
      this.deadline = Math.max(this.deadline, transaction.deadline);
    }
  }

  #beginLongWork(): LongWork {
    this.#long ??= { since: this.#lane.now(), isPaused: false, changed: new Set(), staleRuns: 0 };
    this.#owner.longBatches.add(this);
    return this.#long;
  }

  /** True while this node itself is working for the batch, so that a timeout would mean no fault. */
  get isProgressing(): boolean {
    const { collections, limits, now } = this.#lane;
    const { since, isPaused, staleRuns } = this.#long!;
    // Tombstone collection assumes that no request is older than the margin.
    if (staleRuns > staleRunsMax || now() - since > limits.horizonMarginMs / 2) return false;
    return (
      isPaused || this.states.some(({ rowKey, isLoading }) => isLoading && collections.isLoading(rowKey))
    );
  }

  /** Called for the rows of the slot that change while the batch is in `longBatches`. */
  rowChanged(rowKey: RowKey): void {
    const state = this.find(rowKeyUserKey(rowKey));
    if (state !== undefined) this.#long!.changed.add(state);
  }

  /**
   * Returns true if a flush or a blind write has overtaken the batch's reads during a pause. Its own writes would
   * get later timestamps, and undo that write.
   */
  #isOvertaken(): boolean {
    const { replica } = this.#lane;
    const long = this.#long!;
    const isOverwritten = [...long.changed].some((state) => state.isOlderThanLocal(replica));
    if (!isOverwritten || !this.states.some(({ written }) => written !== undefined))
      return replica.flushes.isAbove(this.slot, this.#flushes);
    long.staleRuns++;
    return true;
  }

  #pause<T>(
    steps: Steps<T>,
    wait: Wait | undefined,
    done: (thrown: unknown, result: T | undefined) => void,
  ): void {
    const long = this.#beginLongWork();
    long.isPaused = true;
    this.#lane.steps.finish(steps, wait, (thrown, result) => {
      long.isPaused = false;
      if (this.#lane.inFlight.closed) this.#abandon();
      else done(thrown, result);
    });
  }

  /** Reads all declared keys in parallel. */
  #readDeclaredKeys(): void {
    this.#isAdvanceSuspended = true;
    for (const transaction of this.#transactions)
      for (const key of transaction.keys) this.read(key, transaction.policyOf(key), true);
    this.#isAdvanceSuspended = false;
    this.#advance();
  }

  get states(): readonly KeyState[] {
    return [...this.#states.values()];
  }

  find(key: ByteString): KeyState | undefined {
    return this.#states.get(key);
  }

  /**
   * Reads a key. If that completes synchronously, a running transaction continues without a rerun.
   * @param isDeclared false for a key that is not prefetched, since each wait for one makes all transactions run again
   */
  read(key: ByteString, policy: Policy, isDeclared = false): KeyState | undefined {
    let state = this.find(key);
    if (state === undefined) {
      state = new KeyState(key, rowKeyOf(key), policy);
      state.batch = this;
      state.error = this.#damaged.get(key);
      this.#states.set(key, state);
      const isCold = isDeclared && this.#lane.replica.wouldBlock(state.rowKey, 'value');
      if (isCold || !this.#path.tryRead(state)) this.#readWaiting(state, isCold);
    }
    return state.isLoading ? undefined : state;
  }

  /** Reads a key from other replicas or, if it `isCold`, from a slow disk. */
  #readWaiting(state: KeyState, isCold: boolean): void {
    this.#markPending(state);
    state.isReading = true;
    const onRead = (error: CodedError | undefined): void => this.#onRead(state, error);
    if (!isCold) {
      this.#path.read(state, onRead);
      return;
    }
    new Prefetch(this.#lane, this.deadline, (error) => {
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
    if (error !== undefined)
      state.error =
        error instanceof InternalRedirect ? error : new CodedError(error.code, 'fail', error.message);
    if (state.isLoading) this.#pending--;
    state.isLoading = false;
    if (!this.#isAdvanceSuspended) this.#advance();
  }

  /** Loads all parts of a large collection. The transactions run again afterwards. */
  open(state: KeyState): void {
    if (state.isLoading) return;
    this.#markPending(state);
    this.#beginLongWork();
    this.#path.openParts(state, (error) => this.#onRead(state, error));
  }

  #advance(): void {
    if (this.#pending > 0) return;
    // A flush arrived: some keys were read before it, and others possibly after.
    if (this.#lane.replica.flushes.isAbove(this.slot, this.#flushes)) this.#restart();
    else this.#run();
  }

  /**
   * Runs the transactions in order. Only the first may last beyond `#cutoffAt`, so that no other transaction's
   * reply waits long for a later one, or uses a stale clock.
   */
  #run(): void {
    const lane = this.#lane;
    this.wall = lane.wall();
    for (const state of this.#states.values()) state.reset();
    this.#transactions = this.#withoutExpired(this.#transactions);
    this.#executed = [];
    this.#failed = [];
    this.#bytesWritten = 0;
    this.#mustRerun = false;
    this.#hasPaused = false;
    this.#isAdvanceSuspended = true;
    this.#cutoffAt = this.#transactions.length > 1 ? lane.now() + batchMsMax : 0;
    this.#runFrom(0);
  }

  #runFrom(first: number): void {
    let at = first;
    while (at < this.#transactions.length && this.#bytesWritten <= BATCH_BYTES_MAX) {
      const transaction = this.#transactions[at]!;
      if (at > 0 && (transaction.isLong === true || this.#isPastCutoff || this.#expired.has(transaction)))
        break;
      const outcome = this.#execute(at);
      if (outcome === 'paused') return;
      if (outcome === 'ended') at++;
    }
    this.#endRun(at);
  }

  get #isPastCutoff(): boolean {
    return this.#lane.now() >= this.#cutoffAt;
  }

  #execute(at: number): RunOutcome | 'paused' {
    const transaction = this.#transactions[at]!;
    const view = new TransactionView(this.#lane, this, transaction);
    try {
      transaction.checkLoan();
      const work = transaction.run(view);
      if (isSteps(work)) return this.#executeSteps(at, view, work);
      this.#succeed(transaction, view, work);
      return 'ended';
    } catch (error) {
      return this.#fail(transaction, view, error);
    }
  }

  #executeSteps(at: number, view: TransactionView, steps: Steps<UpdateReply>): 'ended' | 'paused' {
    const step = this.#lane.steps.advance(steps);
    if (step.done === true) {
      this.#succeed(this.#transactions[at]!, view, step.value);
      return 'ended';
    }
    if (at > 0) this.#checkCutoff(steps, step.value);
    this.#hasPaused = true;
    this.#pause(at > 0 ? this.#untilCutoff(steps) : steps, step.value, (thrown, reply) =>
      this.#resumeRun(at, view, thrown, reply!),
    );
    return 'paused';
  }

  *#untilCutoff(steps: Steps<UpdateReply>): Steps<UpdateReply> {
    try {
      for (let step = steps.next(); ; step = steps.next()) {
        if (step.done === true) return step.value;
        this.#checkCutoff(steps, step.value);
        yield;
      }
    } finally {
      steps.return(null);
    }
  }

  /** @throws WouldBlock if the steps must be abandoned */
  #checkCutoff(steps: Steps<UpdateReply>, wait: Wait | undefined): void {
    if (wait === undefined && !this.#isPastCutoff) return;
    steps.return(null);
    throw new WouldBlock();
  }

  #resumeRun(at: number, view: TransactionView, thrown: unknown, reply: UpdateReply): void {
    const transaction = this.#transactions[at]!;
    let outcome: RunOutcome = 'ended';
    try {
      if (thrown !== undefined) throw thrown;
      this.#succeed(transaction, view, reply);
    } catch (error) {
      outcome = this.#fail(transaction, view, error);
    }
    this.#mustRerun ||= at === 0 && outcome === 'too-long';
    if (this.#mustRerun) this.#endRun(at);
    else this.#runFrom(outcome === 'ended' ? at + 1 : at);
  }

  /** @throws CodedError if the transaction's writes cannot be committed */
  #succeed(transaction: QueuedTransaction, view: TransactionView, reply: UpdateReply): void {
    if (this.#hasPaused) transaction.checkLoan();
    view.commit();
    this.#bytesWritten += view.bytesWritten;
    this.#executed.push({ transaction, reply, view });
  }

  #fail(transaction: QueuedTransaction, view: TransactionView, error: unknown): RunOutcome {
    view.rollBack();
    if (error instanceof WouldBlock) {
      transaction.isLong = true;
      return 'too-long';
    }
    if (error instanceof KeyNotLoaded) this.#mustRerun = true;
    else if (error instanceof CodedError) this.#failed.push({ transaction, error });
    else throw error;
    return 'ended';
  }

  /** @param served how many transactions have run */
  #endRun(served: number): void {
    const lane = this.#lane;
    this.#isAdvanceSuspended = false;
    // A transaction that timed out during a pause was answered "nothing was written".
    if (this.#mustRerun || this.#pending > 0 || (this.#hasPaused && this.#hasExpiredAmong(served))) {
      this.#advance();
      return;
    }
    if (this.#hasPaused && this.#isOvertaken()) {
      this.#restart();
      return;
    }
    this.#unserved = this.#transactions.slice(served);
    const unseen = this.states.filter((state) => needsAllReplicas(lane, state));
    if (unseen.length === 0) this.#commit();
    else this.#readAllReplicas(unseen);
  }

  #hasExpiredAmong(count: number): boolean {
    return this.#transactions.some((transaction, at) => at < count && this.#expired.has(transaction));
  }

  /**
   * Reads absent keys from all replicas, because a quorum may have missed them. The transactions run again if one
   * is found.
   */
  #readAllReplicas(states: readonly KeyState[]): void {
    const lane = this.#lane;
    let left = states.length;
    let isFound = false;
    for (const state of states) {
      new AllReplicasRead(lane, state, this.deadline, (row, silent) => {
        if (state.applyReplicaRead(row, silent)) isFound = true;
        if (--left > 0) return;
        if (lane.inFlight.closed) {
          this.#abandon();
          return;
        }
        // A transaction that timed out meanwhile was answered "nothing was written", so rerun without it.
        const isStale = this.#expired.size > 0 || lane.replica.flushes.isAbove(this.slot, this.#flushes);
        if (isFound || isStale) this.#advance();
        else this.#commit();
      }).start();
    }
  }

  #commit(): void {
    const written = this.states.filter((state) => state.written !== undefined);
    this.#isWriting = written.length > 0;
    if (this.#isWriting) this.#path.commit(written);
    else this.ended();
  }

  /**
   * Restarts the batch, which reloads its collections and fetches their missing parts. If a key fails again, only the
   * transactions that access it fail. Failing the others would send them to the next replica while this node goes on
   * coordinating their keys, so that concurrent updates could be lost.
   */
  composeFailed(failures: ReadonlyMap<ByteString, CodedError>): void {
    for (const [key, error] of failures) this.#damaged.set(key, this.#damaged.has(key) ? error : undefined);
    this.#restart();
  }

  ended(): void {
    for (const { transaction, error } of this.#failed) this.#answerOne(transaction, error, null);
    for (const { transaction, reply, view } of this.#executed) {
      // A transaction that read an earlier write of this batch shares that write's outcome.
      const outcomes = view.touched.flatMap(({ outcome }) => outcome ?? []);
      const { error, progress } = combineOutcomes(outcomes, view.hasWritten);
      if (error !== undefined) this.#answerOne(transaction, error, null);
      else
        this.#answerOne(
          transaction,
          undefined,
          reply,
          view.hasWritten ? progress : undefined,
          view.deletedUnseen,
        );
    }
    this.#end(this.#withoutExpired(this.#unserved));
  }
}

/** `too-long` if the transaction was rolled back, and must run again as the first of a batch. */
type RunOutcome = 'ended' | 'too-long';

interface LongWork {
  /** Monotonic milliseconds. */
  readonly since: number;
  isPaused: boolean;
  /** The keys whose local rows have changed since they were read, possibly by earlier writes of the slot. */
  readonly changed: Set<KeyState>;
  staleRuns: number;
}

/** A transaction that threw, and wrote nothing. */
interface Failed {
  readonly transaction: QueuedTransaction;
  readonly error: CodedError;
}
