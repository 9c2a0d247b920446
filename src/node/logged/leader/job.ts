/** A request at its leader, and the leader's record of the stream that it came in. */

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

export type LeaderBatch = BatchHandle<Job, LoggedLane>;

/** The state of a job that may wait. */
export class JobWait {
  readonly keys: readonly ByteString[];
  readonly queueKey: string;
  since: number;
  hasWaited: boolean;
  isWithdrawn: boolean;
  isQueued = false;
  /** The leader has arranged to tell the origin that the job is parked. */
  isAnnounced = false;
  /** A write of the job's batch has taken it out of the phase `parked`. */
  isPulled = false;
  /** Its keys may have changed since its latest run, so it runs again before it is parked. */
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
  status: ResultStatus = 'refused';
  value: UpdateReply = null;
  conditions: ReplyConditions | undefined = undefined;
  /** The flushes of its latest run. */
  flush: Flush | undefined = undefined;
  /** The request of its connection that runs first. */
  previous: Job | undefined = undefined;
  /** After this monotonic time, it begins no further wait for the end of a loan. Parking resets it. */
  awaitsLoansUntil: number | undefined = undefined;
  /** Of a control request. */
  steps: Generator<Condition, UpdateReply, void> | undefined = undefined;

  // See `BatchJob`.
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
  /** Undefined until the origin has sent this leader anything. */
  node: NodeId | undefined = undefined;
  floor = 0;
  open: readonly number[] = [];
  jobs: Map<number, Job> = new Map();
  /** The jobs with a `wait`. They are not among `jobs`, and stay until the origin closes them, whatever its `floor`. */
  readonly waits: Map<number, Job> = new Map();
  /** The numbers of those that have a receipt. The log lists them as open, so that the replicas keep that. */
  readonly served: Set<number> = new Set();
  /** The results that earlier leaders have logged. */
  readonly inherited: Map<number, Result> = new Map();
  /** The results for the next entry, and for the next ANSWER. */
  unlogged: Result[] = [];
  unsent: Result[] = [];
  silentMs = 0;

  constructor(origin: number) {
    this.origin = origin;
  }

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
    if (this.inherited.size === 0) return;
    for (const number of this.inherited.keys()) if (this.isAnswered(number)) this.inherited.delete(number);
  }
}
