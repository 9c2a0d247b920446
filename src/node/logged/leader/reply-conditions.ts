/**
 * Tells an origin which replicas must have applied a transaction before the client gets its reply (`origin/write-quorum.ts`).
 * The commit is not enough if a key's W exceeds a majority, or if its reads bypass the log. Only the leader knows which keys
 * a transaction has written, and under which policies.
 */

import { hasUnloggedQuorumReads, quorumOf } from '../../../policy/policy.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import type { KeyState, TransactionView } from '../../execution/transactions/transaction-view.ts';
import type { OwnerQuorum, ReplyConditions } from '../messages.ts';
import type { Draft } from './draft.ts';
import type { Job } from './job.ts';

/** Sets the status and the conditions of a job that has run on `view`. */
export function setStatus(draft: Draft, job: Job, view: TransactionView): void {
  job.status = view.hasWritten ? 'wrote' : 'read';
  if (job.operation.isReadOnly) return;
  const transaction = job.transaction!;
  const { n } = transaction.lane;
  const { policy } = job.operation;
  const wMax = Math.max(policy.w, (n >> 1) + 1);
  let hasConditions = view.hasWritten && hasUnloggedQuorumReads(policy, n);
  // The transaction is asked for each key's policy, because the one in the key's state may be that of an earlier job of the
  // batch.
  for (const { key } of view.changed) hasConditions ||= transaction.usedPolicyOf(key).w > wMax;
  for (const state of view.touched)
    hasConditions ||=
      hasUnloggedQuorumReads(transaction.usedPolicyOf(state.key), n) && isPending(draft, view, state);
  if (!hasConditions) return;
  job.status = 'wrote-with-conditions';
  job.conditions = conditionsOf(draft, job, view);
}

/**
 * Returns true if some replicas of a key may lack a row on which the job's reply depends. A DEL that finds nothing counts
 * too. An earlier tombstone leaves the overlay once a majority has it, so fewer than W replicas may have it yet.
 */
function isPending({ overlay }: Draft, { deletedUnseen }: TransactionView, state: KeyState): boolean {
  return (
    state.written !== undefined ||
    overlay.get(state.rowKey) !== undefined ||
    deletedUnseen?.has(state) === true
  );
}

/**
 * Returns what the origin must wait for. A key that the job has not changed counts too, if its row is pending. For example, a
 * DEL may have found the key absent only because of a tombstone that is not yet delivered, and a quorum read after the reply
 * would still find the key. The origin waits only briefly for the W of such a key, because the job may just have read it.
 */
function conditionsOf(draft: Draft, job: Job, view: TransactionView): ReplyConditions {
  const { environment, replica } = draft;
  const transaction = job.transaction!;
  const { lane } = transaction;
  const changed = new Set(view.changed);
  const owners: Map<number, OwnerQuorum> = new Map();
  let ownW = 1;
  for (const state of view.touched) {
    if (!isPending(draft, view, state)) continue;
    const policy = transaction.usedPolicyOf(state.key);
    const owner = environment.layout.ownerOf(lane.plans.of(rowKeySlot(state.rowKey))) ?? replica.group;
    const w = quorumOf(policy.w, owner.members.length);
    const isChanged = changed.has(state);
    const isUnlogged = hasUnloggedQuorumReads(policy, lane.n);
    if (isChanged && (owner === replica.group || !isUnlogged)) ownW = Math.max(ownW, w);
    else if (isUnlogged) {
      const [, wanted = 1, required = 1] = owners.get(owner.id) ?? [];
      const least = isChanged && policy.strict ? w : 1;
      owners.set(owner.id, [owner.id, Math.max(wanted, w), Math.max(required, least)]);
    }
  }
  return [ownW, [...owners.values()]];
}
