/**
 * Tells an origin what its reply must wait for (`origin/write-quorum.ts`). Only the leader knows which keys a transaction has
 * written, and under which policies.
 */

import { hasUnloggedQuorumReads, quorumOf } from '../../../policy/policy.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import type { TransactionView } from '../../execution/transactions/transaction-view.ts';
import type { OwnerQuorum, ReplyConditions } from '../messages.ts';
import { REPLY_CONDITIONS_VERSION } from '../messages.ts';
import type { Draft } from './draft.ts';
import type { Job } from './job.ts';

/** Sets the status and the conditions of a job that has run on `view`. */
export function setStatus(draft: Draft, job: Job, view: TransactionView): void {
  job.status = view.hasWritten ? 'wrote' : 'read';
  if (job.operation.isReadOnly) return;
  const transaction = job.transaction!;
  const { n, links } = transaction.lane;
  const { policy } = job.operation;
  // The policy in a key's state may be that of an earlier job of the batch.
  for (const { key } of view.changed)
    if (transaction.usedPolicyOf(key).w > Math.max(policy.w, (n >> 1) + 1)) job.status = 'wrote-larger-w';
  let hasConditions = hasUnloggedQuorumReads(policy, n);
  for (const { key } of view.touched)
    hasConditions ||= hasUnloggedQuorumReads(transaction.usedPolicyOf(key), n);
  if (!hasConditions || links.lowestVersion < REPLY_CONDITIONS_VERSION) return;
  job.status = 'wrote-with-conditions';
  job.conditions = conditionsOf(draft, job, view);
}

/**
 * The owner of an unchanged key is named too, with a W of 1. A DEL may have found the key absent only because of a tombstone
 * that is not yet delivered, and a quorum read after the reply would then find the key.
 */
function conditionsOf({ environment, replica }: Draft, job: Job, view: TransactionView): ReplyConditions {
  const transaction = job.transaction!;
  const { lane } = transaction;
  const changed = new Set(view.changed);
  const owners: Map<number, OwnerQuorum> = new Map();
  let ownW = view.hasWritten ? job.operation.policy.w : 1;
  for (const state of view.touched) {
    const policy = transaction.usedPolicyOf(state.key);
    const owner = environment.layout.ownerOf(lane.plans.of(rowKeySlot(state.rowKey))) ?? replica.group;
    const w = changed.has(state) ? quorumOf(policy.w, owner.members.length) : 1;
    if (owner === replica.group || !hasUnloggedQuorumReads(policy, lane.n)) {
      ownW = Math.max(ownW, w);
      continue;
    }
    const [, wanted = 0, required = 0] = owners.get(owner.id) ?? [];
    owners.set(owner.id, [owner.id, Math.max(wanted, w), Math.max(required, policy.strict ? w : 1)]);
  }
  return [ownW, [...owners.values()]];
}
