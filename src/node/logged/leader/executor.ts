/** Queues a leader's jobs, and gives each to the fastest kind of batch that can run it. */

import { CodedError } from '../../../base/errors.ts';
import { scopeOf } from '../../cluster/sites/lane.ts';
import { BATCH_BYTES_MAX } from '../../execution/batches/limits.ts';
import { returnedFor } from '../../execution/remote/returned-request.ts';
import type { BatchOwner } from './batch.ts';
import { Batch } from './batch.ts';
import { Borrower } from './borrower.ts';
import type { Draft } from './draft.ts';
import type { BatchMode, Condition, Job } from './job.ts';

/** An iteration executes jobs for so many milliseconds at most. */
const runMsMax = 20;
/** Nothing is executed while the entries that a majority has not applied exceed so many bytes. */
const unstableBytesMaxDefault = 32 * 1024 * 1024;

export interface ExecutorListener {
  wake(): void;
  /** The job has its result. */
  executed(job: Job): void;
  /** @param error undefined if the origin should just send it again */
  refuse(job: Job, error: CodedError | undefined): void;
}

export class Executor implements BatchOwner {
  readonly draft: Draft;
  readonly loans: Borrower;
  readonly running: Set<Batch> = new Set();
  /** The pending jobs that are in no batch. */
  queue: Job[] = [];
  readonly #listener: ExecutorListener;
  #continuations: { readonly batch: Batch; readonly proceed: () => void; readonly isDue: Condition }[] = [];
  #cutoffAt = 0;
  #isEnded = false;

  constructor(draft: Draft, listener: ExecutorListener) {
    this.draft = draft;
    this.loans = new Borrower(draft);
    this.#listener = listener;
  }

  get pending(): readonly Job[] {
    return [...[...this.running].flatMap(({ jobs }) => jobs), ...this.queue].filter(
      ({ phase }) => phase === 'pending',
    );
  }

  get hasLongWork(): boolean {
    return [...this.running].some(({ mode }) => mode === 'alone');
  }

  get mayExecute(): boolean {
    return this.draft.state.isCurrentAt(this.draft.environment.context);
  }

  get hasRoom(): boolean {
    return this.draft.bytes <= BATCH_BYTES_MAX && this.draft.environment.context.now() < this.#cutoffAt;
  }

  /** True if `run` would execute a job. */
  get hasWork(): boolean {
    if (this.#continuations.some(({ isDue }) => isDue())) return true;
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

  run(): void {
    if (this.queue.length + this.#continuations.length === 0) return;
    this.#cutoffAt = this.draft.environment.context.now() + runMsMax;
    for (const each of this.#continuations.splice(0)) {
      if (each.isDue()) each.proceed();
      else this.#continuations.push(each);
    }
    if (this.#isOpen) {
      this.#runBatches('immediate');
      if (this.queue.length > 0) this.#runBatches('fetching');
      if (this.queue.length > 0) this.#runBatches('alone');
    }
    this.loans.request(this.#listener.wake);
  }

  #runBatches(mode: BatchMode): void {
    const jobs = this.#take(mode);
    let at = 0;
    while (at < jobs.length && (at === 0 || this.hasRoom)) {
      const batch = new Batch(this, this.draft.environment.lane(jobs[at]!.transaction!.lane.scope), mode);
      at = mode === 'alone' ? at + batch.run([jobs[at]!]) : batch.run(jobs, at);
    }
    if (at < jobs.length) this.queue = this.queue.concat(jobs.slice(at));
  }

  /** Removes the jobs for a kind of batch from the queue. A job may follow its predecessor into a fetching batch. */
  #take(mode: BatchMode): readonly Job[] {
    const { queue } = this;
    const taken: Job[] = [];
    this.queue = [];
    for (const job of queue) {
      const { previous } = job;
      if (job.phase !== 'pending') continue;
      if (previous?.phase === 'answered' && previous.status === 'refused')
        this.#listener.refuse(job, undefined);
      else {
        const follows = mode === 'fetching' && job.mode === 'immediate' && previous?.phase === 'pending';
        if ((job.mode !== mode && !follows) || !isReady(job)) this.queue.push(job);
        else if (this.#prepare(job)) taken.push(job);
      }
    }
    return taken;
  }

  /** Returns false if the job has failed. */
  #prepare(job: Job): boolean {
    const { environment } = this.draft;
    const { operation } = job;
    const lane = environment.lane(scopeOf(environment.context, operation.policy));
    job.waitsFor = job.blockedBy = undefined;
    try {
      if (job.transaction?.lane !== lane) job.transaction = lane.transactions.prepare(operation, 'log');
      return true;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      // Its successors must not run before its predecessor.
      if (job.previous?.phase === 'pending') this.queue.push(job);
      else {
        job.fail(job.previous?.status === 'returned' ? returnedFor('out-of-order') : error);
        this.finish(job);
      }
      return false;
    }
  }

  handBack(job: Job): void {
    job.batch = undefined;
    this.queue.push(job);
  }

  finish(job: Job): void {
    this.#listener.executed(job);
  }

  later(batch: Batch, proceed: () => void, isDue: Condition = () => true): void {
    if (this.#isEnded) batch.end();
    else this.#continuations.push({ batch, proceed, isDue });
    this.#listener.wake();
  }

  /** Makes the running batches start again. */
  invalidate(): void {
    for (const batch of this.running) batch.isStale = true;
  }

  end(): void {
    this.#isEnded = true;
    this.invalidate();
    for (const { batch } of this.#continuations) batch.end();
  }
}

function isReady({ waitsFor }: Job): boolean {
  return waitsFor === undefined || waitsFor();
}
