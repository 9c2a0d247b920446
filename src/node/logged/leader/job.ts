/** A request at its leader, and the leader's record of the stream that it came in. */

import { assert } from '../../../base/assert.ts';
import type { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { UpdateReply } from '../../api/api.ts';
import type { Operation } from '../../execution/operation.ts';
import { RETURN_REASONS, ReturnedRequest } from '../../execution/remote/returned-request.ts';
import type { Transaction } from '../../execution/transactions/transaction.ts';
import type { Answered, Attempt, Result, ResultStatus } from '../messages.ts';
import { valueOfError } from '../messages.ts';

/** Returns true once a waiting job should be tried again. */
export type Condition = () => boolean;

export class Job implements Result {
  readonly session: OriginSession;
  readonly number: number;
  readonly attempt: Attempt;
  /** `executed`: the result is final, but may not be sent before it is committed. */
  phase: 'pending' | 'executed' | 'answered' = 'pending';
  status: ResultStatus = 'refused';
  value: UpdateReply = null;
  /** Monotonic milliseconds. */
  deadline: number;
  /** The request of its connection that runs first. */
  previous: Job | undefined = undefined;
  /** The kind of batch that can run it. */
  mode: BatchMode;
  /** The batch that has run it so far. */
  batch: RunningBatch | undefined = undefined;
  waitsFor: Condition | undefined = undefined;
  /** The batch whose end it waits for. */
  blockedBy: RunningBatch | undefined = undefined;
  transaction: Transaction | undefined = undefined;
  /** Of a control request. */
  steps: Generator<Condition, UpdateReply, void> | undefined = undefined;
  /** How often its batch was given up because its reads had become stale. */
  restarts = 0;

  constructor(session: OriginSession, attempt: Attempt, deadline: number) {
    this.session = session;
    this.number = attempt.number;
    this.attempt = attempt;
    this.deadline = deadline;
    // A script would otherwise run once only to find that it must fetch a borrowed key.
    this.mode = attempt.mayBorrow ? 'fetching' : 'immediate';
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

/**
 * - `immediate`: runs jobs that need only local rows, and ends in the same event-loop iteration.
 * - `fetching`: waits for rows from other nodes or from a slow disk.
 * - `alone`: runs one job that pauses, or loads a large collection.
 */
export type BatchMode = 'immediate' | 'fetching' | 'alone';

export interface RunningBatch {
  /** Its reads may be outdated, so it must not commit. */
  isStale: boolean;
  /** This node is working for it, so that a timeout would mean no fault. */
  readonly isProgressing: boolean;
}

export class OriginSession implements Answered {
  readonly origin: number;
  /** Undefined until the origin has sent this leader anything. */
  node: NodeId | undefined = undefined;
  floor = 0;
  open: readonly number[] = [];
  jobs: Map<number, Job> = new Map();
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
    return number < this.floor && !this.open.includes(number);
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
