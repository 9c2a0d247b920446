/**
 * Batches read-modify-write operations per slot. See "Update batches" in docs/internals/requests.md.
 *
 * Transactions (an INCR, a MULTI/EXEC, a script) queue at their slot's coordinator, the first live replica in
 * ring order. A batch takes all queued transactions, runs them in order, and commits their combined writes
 * once, provided that the rows they read were current. Fifty clients that increment one key thus share one
 * round trip. A transaction's writes travel in one frame and are stored in one write batch, so each replica
 * holds all of them or none.
 *
 * A slot runs one batch at a time per commit path, which gives invariant 4 of docs/internals/consensus.md.
 *
 * With a leader, transactions are atomic under any fault (`leader-path.ts`). Without one they are atomic only
 * while all nodes agree on the coordinator. During a network partition or failover, two nodes may update a key
 * concurrently and the later timestamp wins, so an increment can be lost (docs/concepts/guarantees.md).
 */

import { ByteReader, type ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { youngCopy } from '../../../base/young-map.ts';
import { type Policy, policyFor } from '../../../coordinator/policy.ts';
import { type FlushMark, NO_FLUSHES } from '../../../replica/flush-marks.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { rowKeyOf } from '../../../rows/key.ts';
import type { Attempt } from '../../../wire/request-messages.ts';
import { KeyNotLoaded, type UpdateDone, type UpdateReply, type WriteProgress } from '../../api/api.ts';
import { BUNDLE_RECORDS_MAX } from '../../consensus/proposal-queue.ts';
import { nameOf, RECEIPT_REPLY_BYTES_MAX } from '../../consensus/receipts.ts';
import type { SlotConsensus } from '../../consensus/slot-consensus.ts';
import type { NodeContext } from '../../shared/context.ts';
import { deadlineError } from '../../shared/context.ts';
import { InternalRedirect } from '../../shared/internal-redirect.ts';
import { Prefetch } from '../../shared/prefetch.ts';
import { ReturnedRequest } from '../../shared/returned-request.ts';
import { readReply } from '../forward-codec.ts';
import {
  type CommitPath,
  combineOutcomes,
  type Executed as ExecutedAttempt,
  openParts,
} from './commit-path.ts';
import { DeferredDeletes } from './deferred-deletes.ts';
import { LeaderPath, leaderRefusal } from './leader-path.ts';
import { QuorumPath } from './quorum-path.ts';
import { KeyState, type KeyWriteResult, TransactionView } from './transaction-view.ts';
import { AllReplicasRead, needsAllReplicas, needsDeferral, needsTombstone } from './unseen-rows.ts';

/** A transaction that waits for its batch. */
export interface QueuedTransaction {
  /** The declared keys. The transaction may access others. */
  readonly keys: readonly ByteString[];
  /** Returns the policy under which the transaction reads and writes a key. */
  readonly policyOf: (key: ByteString) => Policy;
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

interface SlotQueue {
  readonly slot: number;
  /** True for the queue of the slot's leader. Transactions without a leader have a separate queue. */
  readonly usesConsensus: boolean;
  waiting: QueuedTransaction[];
  /** True if a batch is running or scheduled. */
  isBusy: boolean;
  batch: UpdateBatch | undefined;
}

/** The most transactions that may queue for one slot. Further ones are rejected. */
const queueMax = 10_000;

/** Once a batch has written this many bytes, its remaining transactions wait for the next batch. */
const batchBytesMax = 4 * 1024 * 1024;
/** Likewise once it has run for this many milliseconds, as scripts may. */
const batchMsMax = 20;

export class UpdateBatches {
  readonly #context: NodeContext;
  readonly #consensus: SlotConsensus;
  readonly #wake: () => void;
  /** Keyed by slot, plus `SLOT_COUNT` for queues that use consensus. */
  #queues: Map<number, SlotQueue> = new Map();
  /** Queues whose next batch starts at the end of this event-loop iteration. */
  #ready: SlotQueue[] = [];
  /** False if they must start although a bundle is in flight: a tick has passed, or they fill a bundle. */
  #mayPostpone = true;
  readonly #holds: Map<number, number> = new Map();
  /** Slots whose leader waits for updates without consensus. See `drainLeaderless`. */
  readonly #draining: Set<number> = new Set();
  /** The number of unanswered transactions, including those in running batches. */
  waiting = 0;
  readonly deferred: DeferredDeletes;

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(context: NodeContext, consensus: SlotConsensus, wake: () => void) {
    this.#context = context;
    this.#consensus = consensus;
    this.#wake = wake;
    this.deferred = new DeferredDeletes(context);
  }

  /** @param policy the quorums that the transaction's first key needs */
  enqueue(slot: number, usesConsensus: boolean, policy: Policy, transaction: QueuedTransaction): void {
    const context = this.#context;
    const isFirst = context.plans.of(slot).primary === context.self;
    const refusal =
      (isFirst ? context.collections.redirectFor(slot) : undefined) ??
      (usesConsensus ? leaderRefusal(context, slot, policy) : undefined);
    if (refusal !== undefined) {
      transaction.done(refusal, null, undefined);
      return;
    }
    const queueKey = usesConsensus ? slot + SLOT_COUNT : slot;
    let queue = this.#queues.get(queueKey);
    if (queue === undefined) {
      queue = { slot, usesConsensus, waiting: [], isBusy: false, batch: undefined };
      this.#queues.set(queueKey, queue);
    }
    if (queue.waiting.length >= queueMax) {
      this.#context.counters.failuresOverload++;
      const message = `${queueMax} updates of keys in this slot are already queued; nothing was written; try again later`;
      transaction.done(new CodedError('overloaded', 'fail', message), null, undefined);
      return;
    }
    this.waiting++;
    if (queue.waiting.length === 0) queue.waiting = [transaction];
    else if (transaction.goesFirst) queue.waiting.unshift(transaction);
    else queue.waiting.push(transaction);
    this.#scheduleIfFree(queue);
  }

  /** Returns true if updates of the slot are queued or running. */
  isBusy(slot: number): boolean {
    return this.#queues.has(slot) || this.#queues.has(slot + SLOT_COUNT);
  }

  /** Delays the slot's batches until `release` has been called as often. */
  hold(slot: number): void {
    this.#holds.set(slot, (this.#holds.get(slot) ?? 0) + 1);
  }

  release(slot: number): void {
    const count = this.#holds.get(slot)! - 1;
    if (count > 0) {
      this.#holds.set(slot, count);
      return;
    }
    this.#holds.delete(slot);
    for (const queue of [this.#queues.get(slot), this.#queues.get(slot + SLOT_COUNT)])
      this.#scheduleIfFree(queue);
  }

  /**
   * Makes each slot's leader wait for the updates that are now queued or running without consensus. Call it when a sole member
   * gets a peer: later updates of the same keys go through the leader, and must not run concurrently with those.
   */
  drainLeaderless(): void {
    const { n, now, limits } = this.#context;
    for (const { slot, usesConsensus, waiting, batch } of this.#queues.values()) {
      if (usesConsensus) continue;
      this.#draining.add(slot);
      this.waiting++;
      const lastDeadline = Math.max(batch?.deadline ?? now(), ...waiting.map(({ deadline }) => deadline));
      waiting.push({
        keys: [],
        policyOf: () => policyFor('PA/EC', n),
        run: () => null,
        deadline: lastDeadline + limits.requestTimeoutMs,
        attempt: undefined,
        done: () => {
          this.#draining.delete(slot);
          this.#scheduleIfFree(this.#queues.get(slot + SLOT_COUNT));
        },
      });
    }
  }

  #scheduleIfFree(queue: SlotQueue | undefined): void {
    if (queue === undefined || queue.isBusy || this.#holds.has(queue.slot)) return;
    if (!queue.usesConsensus || !this.#draining.has(queue.slot)) this.#schedule(queue);
  }

  #schedule(queue: SlotQueue): void {
    queue.isBusy = true;
    this.#ready.push(queue);
    if (this.#ready.length >= BUNDLE_RECORDS_MAX) this.#mayPostpone = false;
    if (!this.#mayPostpone || !this.#awaitsBundle(queue)) this.#wake();
  }

  /**
   * Returns true if the queue's next record would wait for a bundle in flight, whose commit ends an iteration. Batches
   * that start together then take less CPU time, and include the updates that arrive meanwhile.
   */
  #awaitsBundle({ slot, waiting }: SlotQueue): boolean {
    return (waiting[0]?.attempt?.number ?? 0) !== 0 && this.#consensus.hasBundleInFlight(slot);
  }

  /**
   * Starts the scheduled batches. Transactions that arrive later must wait for the next batch, since they may
   * have begun after a write that this batch's reads do not reflect.
   */
  endIteration(): void {
    if (this.#mayPostpone && this.#ready.every((queue) => this.#awaitsBundle(queue))) return;
    this.#mayPostpone = true;
    // A batch that completes synchronously may schedule its queue again.
    for (let queue = this.#ready.pop(); queue !== undefined; queue = this.#ready.pop())
      this.#startBatch(queue);
  }

  /** Times out each transaction at its own deadline, whether it is queued or in a running batch. */
  tick(now: number): void {
    this.deferred.tick();
    if (this.#ready.length > 0) {
      this.#mayPostpone = false;
      this.#wake();
    }
    this.#queues = youngCopy(this.#queues);
    for (const queue of this.#queues.values()) {
      queue.batch?.expire(now);
      if (!queue.waiting.some(({ deadline }) => deadline <= now)) continue;
      const overdue = queue.waiting.filter(({ deadline }) => deadline <= now);
      queue.waiting = queue.waiting.filter(({ deadline }) => deadline > now);
      for (const transaction of overdue) this.#expire(transaction);
    }
  }

  #expire(transaction: QueuedTransaction): void {
    this.waiting--;
    transaction.done(deadlineError(this.#context, 'update', 'fail'), null, undefined);
  }

  #startBatch(queue: SlotQueue): void {
    const transactions = this.#dequeue(queue);
    const ended = (unserved: readonly QueuedTransaction[]): void => {
      if (unserved.length > 0) queue.waiting = [...unserved, ...queue.waiting];
      queue.isBusy = false;
      queue.batch = undefined;
      if (queue.waiting.length > 0) this.#schedule(queue);
      else this.#queues.delete(queue.usesConsensus ? queue.slot + SLOT_COUNT : queue.slot);
    };
    if (transactions.length === 0) {
      ended([]);
      return;
    }
    const answer: UpdateAnswer = (transaction, error, reply, progress, deletedUnseen) => {
      this.waiting--;
      if (deletedUnseen !== undefined) {
        for (const state of deletedUnseen)
          if (needsDeferral(this.#context, state)) this.deferred.add(state.rowKey);
      }
      transaction.done(error, reply, progress);
    };
    let deadline = 0;
    for (const transaction of transactions) deadline = Math.max(deadline, transaction.deadline);
    const { slot, usesConsensus } = queue;
    const path = usesConsensus
      ? new LeaderPath(this.#context, this.#consensus, slot, deadline)
      : new QuorumPath(this.#context, slot, deadline);
    queue.batch = new UpdateBatch(this.#context, path, slot, transactions, answer, ended);
    queue.batch.start();
  }

  /**
   * Dequeues the longest prefix that can share a batch: its transactions must agree on each key's quorums,
   * and a retry must find the receipt of its earlier attempt.
   */
  #dequeue(queue: SlotQueue): QueuedTransaction[] {
    const { waiting } = queue;
    const now = this.#context.now();
    if (waiting.length === 1 && waiting[0]!.deadline > now) {
      queue.waiting = [];
      return waiting;
    }
    const policies: Map<ByteString, Policy> = new Map();
    const dequeued: QueuedTransaction[] = [];
    const isCompatible = (transaction: QueuedTransaction): boolean =>
      transaction.keys.every((key) => {
        const policy = transaction.policyOf(key);
        const known = policies.get(key);
        if (known === undefined) policies.set(key, policy);
        return known === undefined || isSameQuorum(known, policy);
      });
    const requests = waiting.some(({ attempt }) => attempt?.isInDoubt) ? new Set<string>() : undefined;
    const isRepeated = ({ attempt }: QueuedTransaction): boolean => {
      if (requests === undefined || attempt === undefined || attempt.number === 0) return false;
      return requests.size === requests.add(nameOf(attempt)).size;
    };
    const overdue: QueuedTransaction[] = [];
    let at = 0;
    for (; at < waiting.length; at++) {
      const transaction = waiting[at]!;
      if (transaction.deadline <= now) overdue.push(transaction);
      else if (isCompatible(transaction) && !isRepeated(transaction)) dequeued.push(transaction);
      else break;
    }
    queue.waiting = at === waiting.length ? [] : waiting.slice(at);
    // Do this last, because a reply callback may enqueue another transaction.
    for (const transaction of overdue) this.#expire(transaction);
    return dequeued;
  }
}

/**
 * Returns true if one read and one write of a key satisfy both policies. Each transaction applies its own
 * visibility and expiry rules.
 */
function isSameQuorum(a: Policy, b: Policy): boolean {
  return a === b || (a.r === b.r && a.w === b.w && a.strict === b.strict && a.conflicts === b.conflicts);
}

type UpdateAnswer = (
  transaction: QueuedTransaction,
  error: CodedError | undefined,
  reply: UpdateReply,
  progress?: WriteProgress,
  /** Set if the transaction succeeded. See `TransactionView.deletedUnseen`. */
  deletedUnseen?: readonly KeyState[],
) => void;

/** A transaction that has run, and waits for the keys it touched to be committed. */
interface Executed extends ExecutedAttempt {
  readonly transaction: QueuedTransaction;
}

/** One batch: reads the keys, runs the transactions in order, commits through a `CommitPath`, and replies. */
class UpdateBatch {
  readonly #context: NodeContext;
  readonly #path: CommitPath;
  readonly #slot: number;
  #transactions: readonly QueuedTransaction[];
  readonly #answer: UpdateAnswer;
  readonly #ended: (unserved: readonly QueuedTransaction[]) => void;
  #states: Map<ByteString, KeyState> = new Map();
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
  #unserved: readonly QueuedTransaction[] = [];

  /** @param ended receives the transactions that are left for the next batch */
  constructor(
    context: NodeContext,
    path: CommitPath,
    slot: number,
    transactions: readonly QueuedTransaction[],
    answer: UpdateAnswer,
    ended: (unserved: readonly QueuedTransaction[]) => void,
  ) {
    this.#context = context;
    this.#path = path;
    this.#slot = slot;
    this.#transactions = transactions;
    this.#answer = answer;
    this.#ended = ended;
  }

  start(): void {
    this.#path.begin((error) => {
      this.#flushes = this.#context.replica.flushes.ofSlot(this.#slot);
      const all = this.#transactions;
      const isAdmitted = ({ attempt }: QueuedTransaction): boolean =>
        error === undefined && (attempt === undefined || this.#path.admits(attempt));
      if (!all.every(isAdmitted)) {
        const refused = all.filter((transaction) => !isAdmitted(transaction));
        this.#transactions = all.filter(isAdmitted);
        const refusal = error ?? new ReturnedRequest('fail');
        for (const transaction of refused) this.#answerOne(transaction, refusal, null);
      }
      if (this.#transactions.length > 0) this.#readDeclaredKeys();
      else this.#end([]);
    });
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
    if (!this.#expired?.has(transaction)) this.#answer(transaction, error, reply, progress, deletedUnseen);
  }

  #withoutExpired(transactions: readonly QueuedTransaction[]): readonly QueuedTransaction[] {
    const expired = this.#expired;
    return expired === undefined
      ? transactions
      : transactions.filter((transaction) => !expired.has(transaction));
  }

  #end(unserved: readonly QueuedTransaction[]): void {
    this.#context.collections.release(this.#slot, this);
    this.#ended(unserved);
  }

  /** Restarts the batch. Nothing was written, and its reads may be stale. */
  #restart(): void {
    this.#context.collections.release(this.#slot, this);
    this.#isWriting = false;
    this.#unserved = [];
    this.#states = new Map();
    this.expire(this.#context.now());
    this.#transactions = this.#withoutExpired(this.#transactions);
    if (this.#transactions.length === 0) this.#end([]);
    else this.start();
  }

  get deadline(): number {
    return this.#path.deadline;
  }

  /** Reads all declared keys in parallel, except those that are only written blindly. */
  #readDeclaredKeys(): void {
    for (const { keys, isBlind = false, policyOf } of this.#transactions) {
      for (const key of keys) {
        const state = this.#stateOf(key, policyOf(key));
        state.isBlind &&= isBlind;
      }
    }
    this.#isAdvanceSuspended = true;
    for (const state of this.#states.values()) {
      state.isBlind &&= this.#path.allowsBlindWrite(state);
      if (!state.isBlind) this.#read(state, true);
    }
    this.#isAdvanceSuspended = false;
    this.#advance();
  }

  /** Returns the state of a key, creating it if necessary. A new key is blind until it is read. */
  #stateOf(key: ByteString, policy: Policy): KeyState {
    let state = this.#states.get(key);
    if (state === undefined) {
      state = new KeyState(key, rowKeyOf(key), policy);
      state.isBlind = true;
      state.batch = this;
      this.#states.set(key, state);
    }
    return state;
  }

  /** @param mayPrefetch false for an undeclared key, since each wait for one makes all transactions run again */
  #read(state: KeyState, mayPrefetch: boolean): void {
    this.#markPending(state);
    state.isReading = true;
    const onRead = (error: CodedError | undefined): void => this.#onRead(state, error);
    state.wasPrefetched = mayPrefetch && this.#context.replica.wouldBlock(state.rowKey, 'value');
    if (!state.wasPrefetched) {
      this.#path.read(state, onRead);
      return;
    }
    new Prefetch(this.#context, this.#path.deadline, (error) => {
      if (error === undefined) this.#path.read(state, onRead);
      else onRead(error);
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
  #open(state: KeyState): void {
    if (state.isLoading) return;
    this.#markPending(state);
    openParts(this.#context, this.#path, state, (error) => this.#onRead(state, error));
  }

  #advance(): void {
    if (this.#pending > 0) return;
    // A flush arrived: some keys were read before it, and others possibly after.
    if (this.#context.replica.flushes.isAbove(this.#slot, this.#flushes)) this.#restart();
    else this.#run();
  }

  /**
   * Reads an undeclared key for a running transaction. If the read completes synchronously, the transaction
   * continues without a rerun.
   */
  #readUndeclared(key: ByteString, policy: Policy): KeyState | undefined {
    const state = this.#stateOf(key, policy);
    if (state.isBlind) {
      state.isBlind = false;
      this.#read(state, false);
    }
    return state.isLoading ? undefined : state;
  }

  #run(): void {
    const context = this.#context;
    const read = (key: ByteString, policy: Policy): KeyState | undefined => this.#readUndeclared(key, policy);
    const open = (state: KeyState): void => this.#open(state);
    const keys = { slot: this.#slot, wall: context.wall(), states: this.#states, read, open };
    for (const state of this.#states.values()) state.reset();
    this.#transactions = this.#withoutExpired(this.#transactions);
    const executed: Executed[] = [];
    const failed: Failed[] = [];
    let bytesWritten = 0;
    let at = 0;
    let allKeysLoaded = true;
    this.#isAdvanceSuspended = true;
    const cutoffAt = this.#transactions.length > 1 ? context.now() + batchMsMax : 0;
    for (; at < this.#transactions.length && bytesWritten <= batchBytesMax; at++) {
      if (at > 0 && context.now() >= cutoffAt) break;
      const transaction = this.#transactions[at]!;
      const { attempt } = transaction;
      const view = new TransactionView(context, keys, transaction.policyOf);
      try {
        const kept = attempt?.isInDoubt ? this.#path.replyOf(attempt) : undefined;
        if (kept !== undefined) {
          executed.push({ transaction, attempt, reply: decodeKeptReply(kept), view: undefined });
          continue;
        }
        const reply = transaction.run(view);
        view.commit();
        bytesWritten += view.bytesWritten + (view.hasWritten ? bytesOfReply(reply) : 0);
        executed.push({ transaction, attempt, reply, view });
      } catch (error) {
        view.rollBack();
        if (error instanceof KeyNotLoaded) allKeysLoaded = false;
        else if (error instanceof CodedError) failed.push({ transaction, error });
        else throw error;
      }
    }
    this.#isAdvanceSuspended = false;
    if (!allKeysLoaded || this.#pending > 0) {
      this.#advance();
      return;
    }
    this.#unserved = this.#transactions.slice(at);
    this.#readAllReplicas(executed, failed);
  }

  /**
   * Reads absent keys from all replicas if a quorum may have missed them. The transactions run again if one
   * is found.
   */
  #readAllReplicas(executed: readonly Executed[], failed: readonly Failed[]): void {
    const context = this.#context;
    let states: KeyState[] | undefined;
    for (const state of this.#states.values()) {
      if (!needsAllReplicas(context, state)) continue;
      states ??= [];
      states.push(state);
    }
    if (states === undefined) {
      this.#commit(executed, failed);
      return;
    }
    let left = states.length;
    let isFound = false;
    for (const state of states) {
      new AllReplicasRead(context, state, this.#path.deadline, (row, silent) => {
        if (state.applyReplicaRead(row, silent)) isFound = true;
        if (--left > 0) return;
        if (context.inFlight.closed) {
          const error = deadlineError(context, 'update', 'fail');
          for (const transaction of this.#transactions) this.#answerOne(transaction, error, null);
          this.#end([]);
          return;
        }
        // A transaction that timed out meanwhile was answered "nothing was written", so rerun without it.
        const isStale =
          this.#expired !== undefined || context.replica.flushes.isAbove(this.#slot, this.#flushes);
        if (isFound || isStale) this.#advance();
        else this.#commit(executed, failed);
      }).start();
    }
  }

  /** Commits the batch's writes, or validates its reads if there are none, and replies. */
  #commit(executed: readonly Executed[], failed: readonly Failed[]): void {
    const written: KeyState[] = [];
    for (const state of this.#states.values()) {
      if (needsTombstone(this.#context, state)) state.writeTombstone();
      if (state.written !== undefined) written.push(state);
    }
    // A receipt may be in a record that was never committed, so its reply waits for this batch's record.
    if (written.length === 0 && executed.every(({ view }) => view !== undefined)) {
      const forceRecord = this.#transactions.some(({ keys }) => keys.length === 0);
      this.#path.validateReads(forceRecord, (failure) => {
        if (failure === 'retry') this.#restart();
        else if (failure === undefined) this.#reply(executed, failed);
        else
          this.#reply(
            [],
            [...failed, ...executed.map(({ transaction }) => ({ transaction, error: failure }))],
          );
      });
      return;
    }
    this.#isWriting = true;
    this.#path.commit(written, executed, (again) => {
      if (again !== undefined) this.#restart();
      else this.#reply(executed, failed);
    });
  }

  #reply(executed: readonly Executed[], failed: readonly Failed[]): void {
    for (const { transaction, error } of failed) this.#answerOne(transaction, error, null);
    for (const { transaction, reply, view } of executed) {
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

/** Estimates the size of a reply, which a receipt adds to the record. */
function bytesOfReply(reply: UpdateReply): number {
  if (typeof reply === 'string' || reply instanceof Uint8Array) return reply.length;
  return Array.isArray(reply) ? reply.reduce((bytes: number, item) => bytes + bytesOfReply(item), 0) : 0;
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
