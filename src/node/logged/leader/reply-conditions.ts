/**
 * Tells an origin what its reply must wait for (`origin/write-quorum.ts`). Only the leader knows which keys a transaction has
 * written, and under which policies.
 */

import { hasUnloggedQuorumReads, quorumOf } from '../../../policy/policy.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import type { TransactionView } from '../../execution/transactions/transaction-view.ts';
import { liveCountOf } from '../environment.ts';
import type { OwnerQuorum, ReplyConditions } from '../messages.ts';
import { REPLY_CONDITIONS_VERSION } from '../messages.ts';
import type { Draft } from './draft.ts';
import type { Job } from './job.ts';

/** Sets the status and the conditions of a job that has run on `view`. */
export function setStatus(draft: Draft, job: Job, view: TransactionView): void {
  job.status = view.hasWritten ? 'wrote' : 'read';
  if (!view.hasWritten) return;
  const transaction = job.transaction!;
  const { n, links } = transaction.lane;
  const { policy } = job.operation;
  const hasLargerW = view.largestW > Math.max(policy.w, (n >> 1) + 1);
  let hasConditions = hasLargerW || hasUnloggedQuorumReads(policy, n);
  // The policy in a key's state may be that of an earlier job of the batch.
  for (const { key, written } of view.touched)
    hasConditions ||= written !== undefined && hasUnloggedQuorumReads(transaction.usedPolicyOf(key), n);
  if (!hasConditions) return;
  if (links.lowestVersion >= REPLY_CONDITIONS_VERSION) {
    job.status = 'wrote-with-conditions';
    job.conditions = conditionsOf(draft, job, view);
  } else if (hasLargerW) job.status = 'wrote-larger-w';
}

/** A key that an earlier job of the batch has written counts too, since this job may have read that write. */
function conditionsOf({ environment, replica }: Draft, job: Job, view: TransactionView): ReplyConditions {
  const transaction = job.transaction!;
  const { lane } = transaction;
  const quorums: Map<number, number> = new Map();
  for (const { key, rowKey, written } of view.touched) {
    const policy = transaction.usedPolicyOf(key);
    if (written === undefined || !hasUnloggedQuorumReads(policy, lane.n)) continue;
    const owner = environment.layout.ownerOf(lane.plans.of(rowKeySlot(rowKey)));
    if (owner === undefined || owner === replica.group) continue;
    // A delivery has no fallback nodes, so a sloppy quorum waits only for the live members.
    const w = quorumOf(policy.w, policy.strict ? owner.members.length : liveCountOf(lane, owner));
    quorums.set(owner.id, Math.max(w, quorums.get(owner.id) ?? 0));
  }
  const owners: readonly OwnerQuorum[] = [...quorums];
  return [Math.max(job.operation.policy.w, view.largestW), owners];
}
