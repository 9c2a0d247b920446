/** A request while its leader executes it (`Job`), and the leader's record of the origin's stream (`OriginSession`). */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Flush, UpdateReply } from '../../api/api.ts';
import type { WaitTerms } from '../../api/key-wait.ts';
import type { BatchJob, BatchMode, Condition, JobPhase, RunningBatch } from '../../execution/batches/job.ts';
import type { BatchHandle } from '../../execution/batches/ports.ts';
import type { Operation } from '../../execution/operation.ts';
import { RETURN_REASONS, ReturnedRequest } from '../../execution/remote/returned-request.ts';
import type { Transaction } from '../../execution/transactions/transaction.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Answered, Attempt, ReplyConditions, Result, ResultStatus } from '../messages.ts';
import { valueOfError } from '../messages.ts';
import { DeferredReceipts } from './deferred-receipts.ts';

export type LeaderBatch = BatchHandle<Job, LoggedLane>;

/** The state of a blocked client's job, which is parked while it finds nothing. `WaitTerms` describes the copied fields. */
export class JobWait {
  readonly keys: readonly ByteString[];
  readonly queueKey: string;
  since: number;
  hasWaited: boolean;
  isWithdrawn: boolean;
  /** True while the job is in the queues of `ParkedJobs`. */
  isQueued = false;
  /** True once the leader has arranged to tell the origin that the job is parked. */
  isAnnounced = false;
  /** True if the job was returned from its queues, so that the next leader of its keys awaits it (`moving-waits.ts`). */
  hasDeparted = false;
  /** True if a batch has unparked the job to serve it after a write. If that run is discarded, the job is parked again. */
  isPulled = false;
  /** True if the job's keys may have changed since its latest run. It must then run again instead of being parked. */
  isOutdated = false;

  constructor(terms: WaitTerms) {
    this.keys = [...new Set(terms.keys)];
    this.queueKey = terms.queueKey;
    this.since = terms.since;
    this.hasWaited = terms.hasWaited;
    this.isWithdrawn = terms.isWithdrawn;
  }
}

export class Job implements BatchJob, Result {
  readonly session: OriginSession;
  readonly number: number;
  readonly attempt: Attempt;
  readonly wait: JobWait | undefined;
  /** See `Attempt`. It is cleared if the origin repeats the request before it has run. */
  mayOmitReceipt: boolean;
  status: ResultStatus = 'refused';
  value: UpdateReply = null;
  conditions: ReplyConditions | undefined = undefined;
  /** The flush that the job's latest run has made, if any. */
  flush: Flush | undefined = undefined;
  /** The preceding job of the same connection, which must run before this one. */
  previous: Job | undefined = undefined;
  /** The monotonic time after which the job starts no further wait for a brief loan to end. Parking the job resets it. */
  awaitsLoansUntil: number | undefined = undefined;
  /** The remaining steps, if the job is a control request that has begun (`control.ts`). */
  steps: Generator<Condition, UpdateReply, void> | undefined = undefined;

  // The members of `BatchJob`.
  phase: JobPhase = 'pending';
  transaction: Transaction | undefined = undefined;
  deadline: number;
  mode: BatchMode = 'immediate';
  batch: RunningBatch | undefined = undefined;
  waitsFor: Condition | undefined = undefined;
  blockedBy: RunningBatch | undefined = undefined;
  restarts = 0;

  constructor(session: OriginSession, attempt: Attempt, deadline: number) {
    this.session = session;
    this.number = attempt.number;
    this.attempt = attempt;
    this.wait = attempt.wait && new JobWait(attempt.wait);
    this.mayOmitReceipt = attempt.mayOmitReceipt;
    this.deadline = deadline;
  }

  get operation(): Operation {
    assert(this.attempt.operation !== undefined, 'a job that runs has an operation');
    return this.attempt.operation;
  }

  fail(error: CodedError): void {
    const isReturned = error instanceof ReturnedRequest;
    this.status = isReturned ? 'returned' : 'failed';
    this.value = isReturned ? RETURN_REASONS.indexOf(error.reason) : valueOfError(error);
  }
}

export class OriginSession implements Answered {
  readonly origin: number;
  /** The origin's node. It is undefined while the leader knows the stream only from the receipts of earlier leaders. */
  node: NodeId | undefined = undefined;
  floor = 0;
  open: readonly number[] = [];
  /** The jobs by request number. An answered job stays until the origin acknowledges it, so that a retry gets the same result. */
  jobs: Map<number, Job> = new Map();
  /** The jobs of blocked clients. They are not in `jobs`, because they stay until the origin closes them, whatever its `floor`. */
  readonly waits: Map<number, Job> = new Map();
  /** The numbers of the `waits` that have a receipt. Each entry lists them as open, so that the replicas keep those receipts. */
  readonly served: Set<number> = new Set();
  /** The results that earlier leaders have logged. */
  readonly inherited: Map<number, Result> = new Map();
  readonly deferred: DeferredReceipts = new DeferredReceipts();
  /** The results that the next entry logs as receipts. `unsent` holds the results for the next ANSWER message. */
  unlogged: Result[] = [];
  unsent: Result[] = [];
  /** How long the origin has sent nothing and has had no pending job, in milliseconds. */
  silentMs = 0;

  constructor(origin: number) {
    this.origin = origin;
  }

  /**
   * Returns true if the origin has reported that it has a request's result. It will not repeat that request, so the receipt may go.
   */
  isAnswered(number: number): boolean {
    return number < this.floor && !this.open.includes(number) && !this.served.has(number);
  }

  /** Forgets the results that the origin has received. */
  advance({ floor, open }: Answered): void {
    this.floor = floor;
    this.open = open;
    this.silentMs = 0;
    for (const number of this.jobs.keys()) {
      if (number >= floor) break;
      if (this.isAnswered(number)) this.jobs.delete(number);
    }
    this.deferred.release(this);
    if (this.inherited.size === 0) return;
    for (const number of this.inherited.keys()) if (this.isAnswered(number)) this.inherited.delete(number);
  }
}
