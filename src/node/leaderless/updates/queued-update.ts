/** An update at its coordinator, from its arrival to its reply. */

import type { CodedError } from '../../../base/errors.ts';
import type { UpdateDone, UpdateReply } from '../../api/api.ts';
import type { BatchJob, BatchMode, Condition, RunningBatch } from '../../execution/batches/job.ts';
import type { BatchHandle } from '../../execution/batches/ports.ts';
import type { Transaction } from '../../execution/transactions/transaction.ts';
import type { TransactionView } from '../../execution/transactions/transaction-view.ts';
import type { LeaderlessLane } from '../dependencies.ts';
import type { Requester } from '../forwarding/forwarded-options.ts';

export type UpdateBatch = BatchHandle<QueuedUpdate, LeaderlessLane>;

/** The result of an update's latest run. */
export interface UpdateResult {
  readonly view: TransactionView;
  readonly reply: UpdateReply;
  /** Set if the transaction threw, and wrote nothing. */
  readonly error: CodedError | undefined;
}

export class QueuedUpdate implements BatchJob {
  readonly transaction: Transaction;
  /** Set if the deadline may be extended. */
  readonly requester: Requester | undefined;
  readonly done: UpdateDone;
  phase: 'pending' | 'answered' = 'pending';
  result: UpdateResult | undefined = undefined;
  /** Its partition was lent during one of its runs, so it must take the log. */
  hasOverlappedLoan = false;

  // See `BatchJob`.
  deadline: number;
  mode: BatchMode = 'fetching';
  batch: RunningBatch | undefined = undefined;
  waitsFor: Condition | undefined = undefined;
  blockedBy: RunningBatch | undefined = undefined;
  restarts = 0;

  constructor(
    transaction: Transaction,
    deadline: number,
    requester: Requester | undefined,
    done: UpdateDone,
  ) {
    this.transaction = transaction;
    this.deadline = deadline;
    this.requester = requester;
    this.done = done;
  }
}
