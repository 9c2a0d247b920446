/**
 * Runs jobs at a leader, in order and on shared key states, so that a key which many of them change is encoded once.
 *
 * A batch that outlasts its event-loop iteration locks its keys. A job that meets a lock, or needs a slower kind of batch,
 * is rolled back and handed back to the executor. So no job waits for a lock while it holds one.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Steps, Wait } from '../../../base/steps.ts';
import { isSteps } from '../../../base/steps.ts';
import type { Policy } from '../../../policy/policy.ts';
import type { RowKey } from '../../../rows/key.ts';
import { isHeadKey, rowKeyOf, rowKeySlot } from '../../../rows/key.ts';
import { rowTime } from '../../../rows/row.ts';
import type { ListingRequests, UpdateReply } from '../../api/api.ts';
import { KeyNotLoaded, WouldBlock } from '../../api/api.ts';
import { timestampNow } from '../../cluster/identity/timestamps.ts';
import { BATCH_BYTES_MAX } from '../../execution/batches/limits.ts';
import { internalErrorOf } from '../../execution/command-failure.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import { ReturnedRequest, returnedFor } from '../../execution/remote/returned-request.ts';
import type { Transaction } from '../../execution/transactions/transaction.ts';
import type { BatchKeys } from '../../execution/transactions/transaction-view.ts';
import { KeyState, TransactionView } from '../../execution/transactions/transaction-view.ts';
import type { LoggedLane } from '../lane.ts';
import type { LoggedRow } from '../replica/entry.ts';
import type { Borrower } from './borrower.ts';
import type { Draft } from './draft.ts';
import type { BatchMode, Condition, Job, RunningBatch } from './job.ts';
import { errorOfFetch, fetchRows, loadCollection, readAtOnce } from './latest-rows.ts';
import { rowsOfWrites } from './written-rows.ts';

/** The executor, as its batches see it. */
export interface BatchOwner {
  readonly draft: Draft;
  readonly loans: Borrower;
  readonly running: Set<Batch>;
  /** False if the batch should take no more jobs. */
  readonly hasRoom: boolean;
  readonly mayExecute: boolean;
  handBack(job: Job): void;
  finish(job: Job): void;
  /** Runs the continuation of a batch at the end of an iteration, unless the leader has been deposed. */
  later(batch: Batch, proceed: () => void, isDue?: Condition): void;
}

/** The deadline of a job that has had to start again more often is not extended. */
const restartsMax = 2;

export class Batch implements BatchKeys, RunningBatch {
  readonly mode: BatchMode;
  readonly lane: LoggedLane;
  wall = 0;
  isStale = false;
  /** The jobs that have run. Their results become final when the batch commits. */
  jobs: Job[] = [];
  readonly #owner: BatchOwner;
  readonly #states: Map<ByteString, KeyState> = new Map();
  /** The keys that are assumed absent until they have been fetched, so that one run finds many of them. */
  readonly #guesses: Map<ByteString, KeyState> = new Map();
  /** Those of them whose partitions have been requested, each with the condition that its owner has answered. */
  readonly #unborrowed: Map<RowKey, Condition> = new Map();
  /** The job that is running, and why it cannot finish in this run. */
  #job: Job | undefined = undefined;
  #obstacle: 'none' | 'wait' | 'next-batch' = 'none';
  /** The large collections that must be loaded. */
  #unopened: KeyState[] = [];
  #bytes = 0;
  /** A job has stopped at a key that it could not guess. */
  #isUnfinished = false;
  #hasUnloggedRows = false;
  #isComputing = false;
  #waitingSince = 0;

  constructor(owner: BatchOwner, lane: LoggedLane, mode: BatchMode) {
    this.#owner = owner;
    this.lane = lane;
    this.mode = mode;
  }

  /** Runs jobs from `first` on. Returns the position of the first that is left for another batch. */
  run(jobs: readonly Job[], first = 0): number {
    this.wall = this.lane.wall();
    this.jobs = [];
    this.#bytes = 0;
    this.#isUnfinished = false;
    let at = first;
    for (; at < jobs.length; at++) {
      if (at > first && (this.#bytes > BATCH_BYTES_MAX || !this.#owner.hasRoom)) break;
      const outcome = this.#execute(jobs[at]!);
      if (outcome === 'paused') return at + 1;
      if (outcome === 'next-batch') break;
    }
    this.#afterRun();
    return at;
  }

  #execute(job: Job): 'ended' | 'paused' | 'next-batch' {
    const { previous, transaction } = job;
    assert(transaction !== undefined, 'a job is prepared before it runs');
    if (job.phase !== 'pending') return 'ended';
    if (transaction.lane !== this.lane) return 'next-batch';
    const isBlocked = previous?.phase === 'pending' && previous.batch !== this;
    if (isBlocked || previous?.status === 'refused') {
      this.#owner.handBack(job);
      return 'ended';
    }
    this.#job = job;
    this.#obstacle = 'none';
    const view = new TransactionView(this.lane, this, transaction);
    let reply: UpdateReply;
    try {
      if (previous?.status === 'returned') throw returnedFor('out-of-order');
      this.#declare(job, transaction);
      const work = transaction.run(view);
      if (isSteps(work)) {
        const step = this.lane.steps.advance(work);
        if (step.done !== true) return this.#pauseJob(job, view, work, step.value);
        reply = step.value;
      } else reply = work;
    } catch (thrown) {
      return this.#endJob(job, view, thrown, null);
    }
    return this.#endJob(job, view, undefined, reply);
  }

  /** @throws KeyNotLoaded if the job cannot run yet */
  #declare(job: Job, transaction: Transaction): void {
    for (const key of transaction.keys) {
      const policy = transaction.policyOf(key);
      const known = this.#states.get(key);
      // A read needs the row, which is built when the batch ends. A larger R needs more replicas.
      if (
        known !== undefined &&
        ((job.operation.kind === 'read' && known.written !== undefined) || policy.r > known.policy.r)
      )
        this.#obstacle = this.jobs.length > 0 ? 'next-batch' : this.#obstacle;
      else if (known === undefined) this.#load(key, policy, transaction.isBlind, true);
    }
    if (
      this.#obstacle !== 'none' ||
      (this.#guesses.size > 0 && transaction.keys.some((key) => this.#guesses.has(key)))
    )
      throw new KeyNotLoaded();
  }

  #pauseJob(
    job: Job,
    view: TransactionView,
    steps: Steps<UpdateReply>,
    wait: Wait | undefined,
  ): 'ended' | 'paused' | 'next-batch' {
    if (this.mode !== 'alone') {
      steps.return(null);
      this.#require('alone');
      return this.#endJob(job, view, new KeyNotLoaded(), null);
    }
    job.batch = this;
    this.jobs = [job];
    this.#compute(steps, wait, (thrown, reply) => {
      this.jobs = [];
      this.#endJob(job, view, thrown, reply ?? null);
      this.#afterRun();
    });
    return 'paused';
  }

  #endJob(job: Job, view: TransactionView, thrown: unknown, reply: UpdateReply): 'ended' | 'next-batch' {
    let error = thrown;
    if (error instanceof WouldBlock) {
      job.transaction!.isLong = true;
      this.#require('alone');
    }
    if (error instanceof ReturnedRequest) this.#obstacle = 'none';
    // A script has loaded a listing, and runs again.
    if (
      error instanceof KeyNotLoaded &&
      this.#obstacle === 'none' &&
      this.#guesses.size + this.#unopened.length === 0
    )
      this.#require('alone');
    const isKept = this.#obstacle === 'none' && job.phase === 'pending';
    try {
      if (error === undefined && isKept) {
        this.#owner.draft.checkReply(job, reply);
        view.commit();
      }
    } catch (failure) {
      error = failure;
    }
    if (error !== undefined || !isKept) view.rollBack();
    const isExpected =
      error instanceof CodedError || error instanceof KeyNotLoaded || error instanceof WouldBlock;
    if (error !== undefined && !isExpected) throw error;
    if (this.#obstacle === 'next-batch') return 'next-batch';
    if (!isKept) {
      this.#owner.handBack(job);
      return 'ended';
    }
    this.#isUnfinished ||= error !== undefined && !(error instanceof CodedError);
    job.batch = this;
    job.status = view.hasWritten ? 'wrote' : 'read';
    if (view.largestW > Math.max(job.operation.policy.w, (this.lane.n >> 1) + 1))
      job.status = 'wrote-larger-w';
    job.value = reply;
    if (error instanceof CodedError) job.fail(error);
    this.jobs.push(job);
    this.#bytes += view.bytesWritten + bytesOfReply(reply);
    this.#owner.loans.used(this.lane, job, view.touched);
    return 'ended';
  }

  /** Hands the running job back, for another kind of batch. */
  #require(mode: BatchMode): undefined {
    if (this.#job!.mode !== 'alone') this.#job!.mode = mode;
    this.#obstacle = 'wait';
  }

  /** Hands the running job back until a condition holds. */
  #await(condition: Condition): undefined {
    this.#job!.waitsFor = condition;
    this.#obstacle = 'wait';
  }

  #awaitEndOf(batch: Batch): undefined {
    this.#job!.blockedBy = batch;
    this.#await(() => !this.#owner.running.has(batch));
  }

  // The keys.

  get states(): readonly KeyState[] {
    return [...this.#states.values(), ...this.#guesses.values()];
  }

  get listings(): ListingRequests {
    return listingsAfter(this.lane, (proceed) =>
      this.#owner.draft.environment.control(
        this.#owner.draft.replica.group,
        { type: 'settle', count: 1 },
        proceed,
      ),
    );
  }

  find(key: ByteString): KeyState | undefined {
    const state = this.#states.get(key) ?? this.#guesses.get(key);
    return state?.isBlind && !this.#job!.transaction!.isBlind ? undefined : state;
  }

  read(key: ByteString, policy: Policy): KeyState | undefined {
    if (this.#states.get(key)?.written === undefined) return this.#load(key, policy, false, false);
    // The key was written blindly, and a collection that replaces it must know its row.
    this.#obstacle = 'next-batch';
    return undefined;
  }

  /** The slot of each key that the batch has accessed. A loan that it still awaits may depend on the recall of an earlier one. */
  get slots(): readonly number[] {
    return this.states.flatMap(({ rowKey }) => (this.#unborrowed.has(rowKey) ? [] : rowKeySlot(rowKey)));
  }

  /** @throws CodedError if the key is not for this leader */
  #load(key: ByteString, policy: Policy, isBlind: boolean, isDeclared: boolean): KeyState | undefined {
    const { draft, loans, running } = this.#owner;
    if (running.size > 0)
      for (const other of running)
        if (other !== this && (other.#states.has(key) || other.#guesses.has(key)))
          return this.#awaitEndOf(other);
    const guess = this.#guesses.size > 0 ? this.#guesses.get(key) : undefined;
    if (guess !== undefined) return guess;
    const state = this.#newState(key, policy);
    const access = loans.access(this.lane, this.#job!, state);
    if (typeof access === 'function') {
      if (isDeclared || this.mode === 'immediate' || !loans.isExpected(this.lane, state.rowKey))
        this.#await(access);
      else {
        this.#guesses.set(key, state);
        this.#unborrowed.set(state.rowKey, access);
      }
      return isDeclared ? undefined : state;
    }
    state.isBlind = isBlind;
    const cache = access === 'own' ? undefined : loans.cacheOf(this.lane, state.rowKey);
    if (isBlind || readAtOnce(draft, this.lane, state, access === 'own', isDeclared, cache))
      this.#states.set(key, state);
    else if (this.mode === 'immediate') return this.#require('fetching');
    else {
      this.#states.delete(key);
      this.#guesses.set(key, state);
    }
    return state;
  }

  #newState(key: ByteString, policy: Policy): KeyState {
    const state = new KeyState(key, rowKeyOf(key), policy);
    state.batch = this;
    state.pending = this.#owner.draft.overlay;
    return state;
  }

  open(state: KeyState): void {
    const slot = rowKeySlot(state.rowKey);
    const user = [...this.#owner.running].find(
      (other) => other !== this && this.lane.collections.isUsedBy(slot, other),
    );
    if (user !== undefined) this.#awaitEndOf(user);
    else {
      this.#owner.loans.beforeLoading(this.lane, this.#job!, state.rowKey);
      if (this.mode !== 'alone') this.#require('alone');
      else if (!this.#unopened.includes(state)) this.#unopened.push(state);
    }
  }

  // Waiting.

  get deadline(): number {
    return this.jobs.reduce((latest, { deadline }) => Math.max(latest, deadline), 0);
  }

  get isProgressing(): boolean {
    const { collections, limits, now } = this.lane;
    // Tombstone collection assumes that no request is older than the margin.
    if (
      now() - this.#waitingSince > limits.horizonMarginMs / 2 ||
      (this.jobs[0]?.restarts ?? 0) > restartsMax
    )
      return false;
    return this.#isComputing || this.#unopened.some(({ rowKey }) => collections.isLoading(rowKey));
  }

  #lock(): void {
    if (!this.#owner.running.has(this)) this.#waitingSince = this.lane.now();
    this.#owner.running.add(this);
  }

  #compute<T>(
    steps: Steps<T>,
    wait: Wait | undefined,
    done: (thrown: unknown, result: T | undefined) => void,
  ): void {
    this.#lock();
    this.#isComputing = true;
    this.lane.steps.finish(this.#whileCurrent(steps), wait, (thrown, result) =>
      this.#owner.later(this, () => {
        this.#isComputing = false;
        if (this.isStale) this.#restart();
        else done(thrown, result);
      }),
    );
  }

  /** Abandons the steps once their result could not be used. */
  *#whileCurrent<T>(steps: Steps<T>): Steps<T | undefined> {
    try {
      while (!this.isStale) {
        const step = steps.next();
        if (step.done === true) return step.value;
        yield step.value;
      }
      return undefined;
    } finally {
      steps.return(undefined as T);
    }
  }

  #afterRun(): void {
    if (this.jobs.length === 0) this.end();
    else if (this.#guesses.size > 0) {
      this.#isUnfinished ||= this.#unopened.length > 0;
      this.#lock();
      this.#unopened = [];
      if (this.#unborrowed.size > 0) this.#awaitLoans();
      else this.#fetchGuesses();
    } else if (this.#unopened.length > 0) {
      const [state] = this.#unopened as [KeyState];
      this.#lock();
      for (const each of this.#states.values()) each.reset();
      loadCollection(
        this.#owner.draft,
        this.lane,
        state,
        () => this.deadline,
        () => this.#resume([]),
      );
    } else this.#commit();
  }

  /**
   * Keeps the keys locked meanwhile. Otherwise the scripts of a queue would all find the same next job, and all but one would
   * then need the loan for the job after it.
   */
  #awaitLoans(): void {
    const awaited = [...this.#unborrowed];
    const proceed = (): void => {
      this.#unborrowed.clear();
      if (this.isStale || !awaited.every(([rowKey]) => this.#owner.loans.isHeld(this.lane, rowKey)))
        this.#restart();
      else this.#fetchGuesses();
    };
    this.#owner.later(this, proceed, () => this.isStale || awaited.every(([, isAnswered]) => isAnswered()));
  }

  #fetchGuesses(): void {
    const states = [...this.#guesses.values()].map(({ key, policy }) => this.#newState(key, policy));
    fetchRows(
      this.#owner,
      this.lane,
      states,
      () => this.deadline,
      () => this.#resume(states),
    );
  }

  /** The results stand if every guess was right, as for the keys of a new job in a queue. Otherwise the jobs run again. */
  #resume(fetched: readonly KeyState[]): void {
    const isAbsent = ({ rowKey, row, error }: KeyState): boolean =>
      error === undefined && (row === undefined || this.lane.replica.isFlushed(rowKey, row));
    this.#owner.later(this, () => {
      if (this.isStale || !this.#owner.mayExecute) this.#restart();
      else if (this.#isUnfinished || fetched.length === 0 || !fetched.every(isAbsent))
        this.#runAgain(fetched);
      else {
        for (const { key, timestamp } of fetched) {
          const guess = this.#guesses.get(key)!;
          guess.timestamp = timestamp;
          this.#states.set(key, guess);
        }
        this.#guesses.clear();
        this.#commit();
      }
    });
  }

  #runAgain(fetched: readonly KeyState[]): void {
    const { jobs } = this;
    this.#guesses.clear();
    this.#unopened = [];
    for (const state of this.#states.values()) state.reset();
    for (const state of fetched) this.#states.set(state.key, state);
    for (const job of jobs) job.batch = undefined;
    for (const job of jobs.slice(this.run(jobs))) this.#owner.handBack(job);
  }

  // The end.

  #commit(): void {
    const steps = rowsOfWrites(this.lane, this.states, () => this.deadline);
    let step: IteratorResult<Wait | undefined, readonly LoggedRow[]>;
    this.#hasUnloggedRows = true;
    try {
      step = this.lane.steps.advance(steps);
    } catch (thrown) {
      this.#log(thrown, undefined);
      return;
    }
    if (step.done === true) this.#log(undefined, step.value);
    else this.#compute(steps, step.value, (thrown, rows) => this.#log(thrown, rows));
  }

  #log(thrown: unknown, rows: readonly LoggedRow[] | undefined): void {
    const owner = this.#owner;
    const hasWaited = owner.running.has(this);
    if (rows === undefined) {
      const error = thrown instanceof CodedError ? thrown : internalErrorOf(this.lane, 'commit', thrown);
      // Only the job that causes the error fails. A part that is unreadable here is fetched in the next run.
      if (this.jobs.length > 1 || this.states.some(({ written }) => written?.collection?.isLost)) {
        for (const job of this.jobs) job.mode = 'alone';
        this.#restart();
        return;
      }
      this.jobs[0]!.fail(errorOfFetch(error));
    } else if (hasWaited && (!owner.mayExecute || this.#isOvertaken(rows))) {
      this.#restart();
      return;
    } else {
      owner.draft.write(rows, hasWaited ? 'executed' : 'fresh');
      for (const { rowKey, row } of rows)
        if (isHeadKey(rowKey)) owner.loans.cacheOf(this.lane, rowKey)?.set(rowKey, row);
      this.#hasUnloggedRows = false;
      for (const state of this.#states.values()) if (state.isDeletedUnseen) this.#deferDelete(state);
    }
    owner.draft.bytes = Math.max(owner.draft.bytes, this.#bytes);
    if (hasWaited) owner.draft.dependsOn = owner.draft.index;
    for (const job of this.jobs) owner.finish(job);
    this.end();
  }

  /**
   * Returns true if the rows must not be logged after a wait: they would undo a write that came around the log, or a
   * tombstone horizon may pass them before their replicas hold it back.
   */
  #isOvertaken([first]: readonly LoggedRow[]): boolean {
    const { lane } = this;
    if (first === undefined) return false;
    if (timestampNow(lane) - rowTime(first.row) > 0.75 * lane.limits.horizonMarginMs) return true;
    if (this.jobs[0]!.restarts >= restartsMax) return false;
    return this.states.some(
      (state) => state.written?.body !== undefined && state.isOlderThanLocal(lane.replica),
    );
  }

  /** Fallback nodes may hold a key that its replicas lack; see `deferred-deletes.ts`. */
  #deferDelete({ rowKey, policy, written }: KeyState): void {
    const { lane } = this;
    if (
      written === undefined &&
      !policy.strict &&
      lane.topology.members.length > lane.n &&
      lane.unseenWrites.mayExist
    )
      lane.quorums.deferDelete(rowKey);
  }

  #restart(): void {
    for (const job of this.jobs) {
      job.restarts++;
      this.#owner.handBack(job);
    }
    this.end();
  }

  /** Releases the keys. */
  end(): void {
    const { collections } = this.lane;
    this.#owner.running.delete(this);
    for (const { rowKey, written } of this.#states.values()) {
      // Building its rows has changed the cached index.
      if (this.#hasUnloggedRows && written?.collection !== undefined) collections.evict(rowKey);
      collections.release(rowKeySlot(rowKey), this);
    }
  }
}

/** A script's listing must include the earlier writes of its connection, which may not be committed yet. */
function listingsAfter({ listings }: LoggedLane, settle: (proceed: () => void) => void): ListingRequests {
  return {
    monotonic: () => listings.monotonic(),
    scan: (...args) => settle(() => listings.scan(...args)),
    countDatabase: (...args) => settle(() => listings.countDatabase(...args)),
  };
}
