/** Times out pending jobs, or extends their deadlines. See "Long commands" in docs/internals/requests.md. */

import type { NodeLimits } from '../../api/options.ts';
import type { BatchJob, RunningBatch } from './job.ts';

/** The owner of jobs, which talks to their origins. */
export interface DeadlineOwner<J extends BatchJob> {
  /** Answers an overdue job, and withdraws it from its batch. */
  expire(job: J): void;
  /** Returns the batch that runs the job, or that the job waits for, if that may extend its deadline. */
  awaitedBy(job: J): RunningBatch | undefined;
  /** Tells the job's origin that it has this long from now. Returns false if the origin will not wait longer. */
  extend(job: J, milliseconds: number): boolean;
}

/**
 * Call it for each pending job on a tick. A job that waits for long work gets a whole timeout again once it has used a
 * quarter, which leaves the rest for the extension to reach its origin.
 */
export function checkDeadline<J extends BatchJob>(
  owner: DeadlineOwner<J>,
  job: J,
  now: number,
  { requestTimeoutMs }: NodeLimits,
): void {
  if (now >= job.deadline) {
    owner.expire(job);
    return;
  }
  if (job.deadline - now >= 0.75 * requestTimeoutMs || owner.awaitedBy(job)?.isProgressing !== true) return;
  if (owner.extend(job, requestTimeoutMs)) job.deadline = now + requestTimeoutMs;
}
