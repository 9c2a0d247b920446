/** Delays the reply to a committed write until W members have applied it, and until its rows have reached their owners. */

import { quorumOf, readsThroughLog } from '../../../policy/policy.ts';
import type { UpdateReply } from '../../api/api.ts';
import { deadlineError, quorumError } from '../../runtime/request-errors.ts';
import { liveCountOf } from '../environment.ts';
import type { ResultStatus } from '../messages.ts';
import type { LogProgress } from './log-progress.ts';
import type { LogRequest } from './request.ts';

export interface CommittedWrite {
  readonly reply: UpdateReply;
  readonly progress: LogProgress;
  readonly status: Extract<ResultStatus, `wrote${string}`>;
  /** The group that ran it owns all its keys. */
  readonly isAtOwner: boolean;
}

/**
 * Replaces `request.done` if the reply must wait. W may exceed a majority, and reads that take no log must find the rows at
 * their owners.
 */
export function awaitWriteQuorum(
  request: LogRequest,
  { reply, progress, status, isAtOwner }: CommittedWrite,
): void {
  const { lane, operation, deadline, done } = request;
  const { policy } = operation;
  const group = request.group!;
  const w =
    status === 'wrote-larger-w'
      ? Math.max(policy.w + 1, group.quorum + 1, liveCountOf(lane, group))
      : policy.w;
  const needed = quorumOf(w, group.members.length);
  const isReadable = status === 'wrote' && (isAtOwner || readsThroughLog(policy, lane.n));
  if (needed <= progress.acknowledgements && isReadable) return;
  // With R+W≤N, a read may miss an acknowledged write anyway.
  const needsDelivery = !isReadable && policy.r + policy.w > lane.n;
  // It stays in flight, so that a node that stops or leaves waits for it.
  lane.inFlight.sharedCount++;
  request.done = () =>
    progress.waitFor(needed, { timeoutMs: Math.max(0, deadline - lane.now()) }, (isSettled) => {
      lane.inFlight.sharedCount--;
      if (progress.acknowledgements < needed)
        done(quorumError(lane, 'write', progress.acknowledgements, needed, 'unknown'), null, undefined);
      else if (isSettled || !needsDelivery) done(undefined, reply, progress);
      else done(deadlineError(lane, 'write', 'unknown'), null, undefined);
    });
}
