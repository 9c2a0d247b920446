/**
 * Queues a leader's jobs, and gives each to the fastest kind of batch that can run it (`execution/batches/batch.ts`). The
 * jobs of one connection run in order, but a job that waits does not hold up those of other connections.
 */

import { CodedError } from '../../../base/errors.ts';
import type { UpdateReply } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { scopeOf } from '../../cluster/sites/lane.ts';
import { Batch } from '../../execution/batches/batch.ts';
import type { BatchMode, Condition } from '../../execution/batches/job.ts';
import { RunLimit } from '../../execution/batches/limits.ts';
import type { BatchOwner } from '../../execution/batches/ports.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import { returnedFor } from '../../execution/remote/returned-request.ts';
import type { TransactionView } from '../../execution/transactions/transaction-view.ts';
import { sharedWriteCountOf } from '../../execution/transactions/write-many.ts';
import type { LoggedLane } from '../dependencies.ts';
import { slotsOfDatabases } from '../layout.ts';
import { type LoanKey, loanKeyOf } from '../loan-key.ts';
import type { Draft } from './draft.ts';
import type { Job, LeaderBatch } from './job.ts';
import { LeaderSource } from './leader-source.ts';
import { LogCommitter } from './log-committer.ts';
import { Ownership } from './ownership.ts';
import { hasFoundNothing } from './parked-jobs.ts';
import { setStatus } from './reply-conditions.ts';
import { KeyWakeups } from './wakeups.ts';
import { AwaitedLoans } from './wide/awaited-loans.ts';

/**
 * No job starts while the group's entries in memory exceed this size. An entry leaves memory once this replica and a majority have
 * stored its rows, so slow disks delay new jobs instead of filling the leader's memory.
 */
const unstableBytesMaxDefault = 32 * 1024 * 1024;

export interface ExecutorListener {
  wake(): void;
  /** Called when a job has its final result. */
  executed(job: Job): void;
  /** Called when the job of a blocked client has found nothing, and must wait for a write. */
  park(job: Job): void;
  /** Called when a job has not run and will not. @param error undefined if the origin should just send the request again */
  refuse(job: Job, error: CodedError | undefined): void;
}

/** The next step of a waiting batch. It runs at the end of the first iteration in which `isDue` holds. */
interface Continuation {
  readonly batch: LeaderBatch;
  readonly proceed: () => void;
  readonly isDue: Condition;
}

export class Executor implements BatchOwner<Job, LoggedLane> {
  readonly draft: Draft;
  readonly ownership: Ownership;
  readonly awaitedLoans: AwaitedLoans;
  readonly source: LeaderSource;
  readonly committer: LogCommitter;
  readonly running: Set<LeaderBatch> = new Set();
  readonly keepsOrder = false;
  /** The pending jobs that are in no batch. */
  queue: Job[] = [];
  readonly #listener: ExecutorListener;
  /** The limit on the work of one iteration. It applies to all its batches together, since they share an entry. */
  readonly #limit: RunLimit;
  readonly #continuations: Continuation[] = [];
  #isEnded = false;

  constructor(draft: Draft, listener: ExecutorListener) {
    this.draft = draft;
    this.ownership = new Ownership(draft);
    this.awaitedLoans = new AwaitedLoans(this.ownership, (batch, proceed, isDue) =>
      this.later(batch, proceed, isDue),
    );
    this.source = new LeaderSource(draft, this.ownership, this.awaitedLoans);
    this.committer = new LogCommitter(draft, this.ownership);
    this.#listener = listener;
    this.#limit = new RunLimit(draft.environment.context);
  }

  get pending(): readonly Job[] {
    const { woken } = this.draft.parked;
    return [...[...this.running].flatMap(({ jobs }) => jobs), ...woken, ...this.queue].filter(
      ({ phase }) => phase === 'pending',
    );
  }

  get hasLongWork(): boolean {
    return [...this.running].some(({ mode }) => mode === 'long');
  }

  /** False while the group is paused for a flush, or the node's epoch or flush marks differ from those of the draft. */
  get mayExecute(): boolean {
    return this.draft.state.isCurrentAt(this.draft.environment.context);
  }

  /** True if `run` would execute a job. */
  get hasWork(): boolean {
    if (this.#continuations.some(({ isDue }) => isDue())) return true;
    if (this.draft.parked.woken.length > 0) return true;
    return (
      this.queue.length > 0 &&
      this.#isOpen &&
      this.queue.some((job) => isReady(job) && job.previous?.phase !== 'pending')
    );
  }

  get #isOpen(): boolean {
    const { unstableBytesMax = unstableBytesMaxDefault } = this.draft.environment.context.limits;
    return this.mayExecute && this.draft.replica.log.entries.bytes < unstableBytesMax;
  }

  /** Continues the batches whose waits have ended, starts batches for the queued jobs, and asks for the loans that they need. */
  run(): void {
    const { woken } = this.draft.parked;
    if (woken.length > 0) this.queue = woken.splice(0).concat(this.queue);
    if (this.queue.length + this.#continuations.length === 0) return;
    this.#limit.begin();
    for (const each of this.#continuations.splice(0)) {
      if (each.isDue()) each.proceed();
      else this.#continuations.push(each);
    }
    if (this.#isOpen) {
      this.#runBatches('immediate');
      // Both kinds of batch lock keys. If fetching batches always went first, they could keep a busy key locked for ever.
      const isLongFirst = this.queue.some(
        (job) => job.mode === 'long' && job.blockedBy?.mode === 'fetching' && isReady(job),
      );
      if (this.queue.length > 0) this.#runBatches(isLongFirst ? 'long' : 'fetching');
      if (this.queue.length > 0) this.#runBatches(isLongFirst ? 'fetching' : 'long');
    }
    this.ownership.borrower?.request(this.#listener.wake);
  }

  #runBatches(mode: BatchMode): void {
    const jobs = this.#take(mode);
    let at = 0;
    // If a batch logs a flush, `mayExecute` turns false until that is committed, and the remaining jobs go back to the queue. They
    // would otherwise still see the flushed keys.
    while (at < jobs.length && (at === 0 || this.hasRoom(0)) && this.mayExecute) {
      const batch = new Batch<Job, LoggedLane>(
        this,
        this.draft.environment.lane(jobs[at]!.transaction!.lane.scope),
        mode,
      );
      // A long batch gets a single job, because the keys of any other job would stay locked for as long as it runs.
      at = mode === 'long' ? at + batch.run([jobs[at]!]) : batch.run(jobs, at);
    }
    if (at < jobs.length) this.queue = this.queue.concat(jobs.slice(at));
  }

  /**
   * Removes the jobs that a kind of batch can run now from the queue, and returns them. A fetching batch also takes an
   * immediate job whose predecessor is pending, so that a pipeline does not need one batch for each of its commands.
   */
  #take(mode: BatchMode): readonly Job[] {
    const { queue } = this;
    const taken: Job[] = [];
    this.queue = [];
    for (const job of queue) {
      const { previous } = job;
      if (job.phase !== 'pending') continue;
      if (previous?.phase === 'answered' && previous.status === 'refused')
        this.#listener.refuse(job, undefined);
      else if (!isReady(job) && sharedWriteCountOf(job.operation) > 0) {
        // This job holds the SETs of many clients, which must not all wait because one key is locked or lent. The leader
        // returns it, and the origin sends each SET as a request of its own.
        job.fail(returnedFor('out-of-order'));
        this.#listener.executed(job);
      } else {
        const follows = mode === 'fetching' && job.mode === 'immediate' && previous?.phase === 'pending';
        if ((job.mode !== mode && !follows) || !isReady(job) || !this.draft.arguments.admit(job))
          this.queue.push(job);
        else if (this.#prepare(job)) {
          // A wide script starts in a fetching batch. In an immediate one, it would run once only to find that it must fetch
          // a borrowed key. A job that declares all its keys finds that out before it runs, so it stays immediate: in a
          // fetching batch it would run twice whenever another job lacks a key.
          const mayFindKeys = job.attempt.mayBorrow && !job.transaction!.declaresAllKeys;
          if (mayFindKeys && job.mode === 'immediate') job.mode = 'fetching';
          if (job.mode === mode || follows) taken.push(job);
          else this.queue.push(job);
        }
      }
    }
    return taken;
  }

  /** Gives a job its transaction. Returns false if that fails, for example because its arguments are invalid. */
  #prepare(job: Job): boolean {
    const { environment } = this.draft;
    const { operation } = job;
    const lane = environment.lane(scopeOf(environment.context, operation.policy));
    job.waitsFor = job.blockedBy = undefined;
    try {
      if (job.transaction?.lane !== lane) job.transaction = lane.transactions.prepare(operation, 'log');
      job.transaction.isUntouched = operation.isReadOnly && job.attempt.isUntouched === true;
      if (job.wait?.hasWaited === true) job.transaction.hasWaited = true;
      return true;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      // The job fails only once its predecessor has run. Its successors wait only for this job, and would overtake that one.
      if (job.previous?.phase === 'pending') this.queue.push(job);
      else {
        job.fail(job.previous?.status === 'returned' ? returnedFor('out-of-order') : error);
        this.#listener.executed(job);
      }
      return false;
    }
  }

  // The members of `BatchOwner`.

  hasRoom(bytes: number): boolean {
    return this.#limit.allows(Math.max(bytes, this.draft.bytes));
  }

  /** Keeps a pipeline in order: a job runs only after its predecessor, and is refused or returned if the predecessor is. */
  admit(job: Job, batch: LeaderBatch): 'run' | 'wait' | CodedError {
    const { previous } = job;
    if (this.#yieldsToWoken(job)) return 'wait';
    if (this.draft.moving.excludes(job, batch)) return 'wait';
    if (previous === undefined) return 'run';
    if (previous.status === 'refused' || (previous.phase === 'pending' && previous.batch !== batch))
      return 'wait';
    if (previous.status === 'returned') return returnedFor('out-of-order');
    // Every replica stores a large reply as a receipt. The next may be as large, so the origin must send its requests one by one.
    return job.attempt.hasReceipt && bytesOfReply(previous.value) > LARGE_BYTES
      ? returnedFor('large-reply')
      : 'run';
  }

  /** Makes a job wait for the woken clients of its keys, and returns true if there is one. Blocked clients keep their order by their queues. */
  #yieldsToWoken(job: Job): boolean {
    const { parked } = this.draft;
    if (parked.isEmpty || job.wait !== undefined) return false;
    for (const key of job.transaction!.keys) {
      job.waitsFor = parked.has(key) ? parked.turnAfterWoken(key) : undefined;
      if (job.waitsFor !== undefined) return true;
    }
    return false;
  }

  checkReply(job: Job, reply: UpdateReply): void {
    this.draft.checkReply(job, reply);
  }

  record(job: Job, view: TransactionView, reply: UpdateReply, error: CodedError | undefined): void {
    const { lane } = job.transaction!;
    setStatus(this.draft, job, view);
    job.value = reply;
    job.flush = view.flushed;
    if (view.effects?.records !== undefined) (job.batch as LeaderBatch).records.push(view.effects.records);
    if (error !== undefined) job.fail(error);
    this.ownership.used(lane, job, view.touched);
    if (hasFoundNothing(job)) this.draft.parked.add(job);
    // A flush wakes the blocked clients only in a later batch, because in this one they would still see the flushed keys.
    else if (!this.draft.parked.isEmpty && job.flush === undefined) this.#noteWakeups(job, view);
  }

  /**
   * Has the batch run the blocked clients of the keys that a job has written. If the job is itself a blocked client that was
   * served, its keys count too. It may have written nothing, as with XREAD, and the clients behind it must run all the same.
   */
  #noteWakeups({ batch, wait }: Job, { hasWritten, touched }: TransactionView): void {
    const { parked } = this.draft;
    const own = batch as LeaderBatch;
    const written = hasWritten ? touched.filter((state) => state.written !== undefined) : [];
    for (const key of [...written.map((state) => state.key), ...(wait?.isQueued === true ? wait.keys : [])]) {
      if (!parked.has(key)) continue;
      own.wakeups ??= new KeyWakeups(parked, own);
      own.wakeups.add(key);
    }
  }

  handBack(job: Job): void {
    if (job.wait !== undefined) job.wait.isPulled = false;
    this.queue.push(job);
  }

  parkAgain(job: Job): boolean {
    if (job.wait?.isPulled !== true || job.phase !== 'pending') return false;
    this.#listener.park(job);
    return true;
  }

  later(batch: LeaderBatch, proceed: () => void, isDue: Condition = () => true): void {
    if (this.#isEnded) batch.end();
    else this.#continuations.push({ batch, proceed, isDue });
    this.#listener.wake();
  }

  isCurrent(): boolean {
    return this.mayExecute;
  }

  finish(batch: LeaderBatch, error: CodedError | undefined): void {
    const { draft } = this;
    draft.bytes = Math.max(draft.bytes, batch.bytes);
    // The batch may have read uncommitted rows in an earlier iteration, and `dependsOn` has been reset since. Its results
    // therefore wait for all entries so far.
    if (batch.hasWaited) {
      draft.dependsOn = draft.index;
      this.ownership.borrower?.finished(batch);
    }
    for (const job of batch.jobs) {
      if (error !== undefined) job.fail(error);
      else if (job.flush !== undefined) this.invalidate();
      if (hasFoundNothing(job)) this.#listener.park(job);
      else this.#listener.executed(job);
    }
  }

  /**
   * Returns the partitions that running batches use, and whose loans must therefore not end now. A stale batch commits
   * nothing, so it does not count. If it did, there could be a deadlock: its script may be listing keys, the listing may be
   * waiting for a handover, and the handover waits for the loan to end.
   */
  lockedLoanKeys(): ReadonlySet<LoanKey> {
    return this.loanKeysUsedBy([...this.running].filter(({ isStale }) => !isStale));
  }

  loanKeysUsedBy(batches: readonly LeaderBatch[]): ReadonlySet<LoanKey> {
    return new Set(
      batches.flatMap((batch) =>
        [
          ...this.awaitedLoans.slotsUsedBy(batch),
          ...(batch.lock === undefined ? [] : slotsOfDatabases(batch.lane, batch.lock.databases)),
        ].map((slot) => loanKeyOf(batch.lane, slot)),
      ),
    );
  }

  /** Marks the running batches as stale, so that they commit nothing and their jobs start again. */
  invalidate(): void {
    for (const batch of this.running) batch.invalidate();
  }

  end(): void {
    this.#isEnded = true;
    this.invalidate();
    for (const { batch } of this.#continuations.splice(0)) batch.end();
  }
}

function isReady({ waitsFor }: Job): boolean {
  return waitsFor === undefined || waitsFor();
}
