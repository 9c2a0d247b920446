/** Delays the reply to a committed write until W members have applied it, and until its rows have reached their owners. */

import { hasUnloggedQuorumReads, quorumOf, readsThroughLog } from '../../../policy/policy.ts';
import { slotOf } from '../../../ring/slots.ts';
import type { UpdateDone, UpdateReply } from '../../api/api.ts';
import { deadlineError, quorumError } from '../../runtime/request-errors.ts';
import type { Environment } from '../environment.ts';
import { liveCountOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { WriteStatus } from '../messages.ts';
import type { LogProgress } from './log-progress.ts';
import type { LogRequest } from './request.ts';

export interface CommittedWrite {
  readonly reply: UpdateReply;
  readonly progress: LogProgress;
  readonly status: WriteStatus;
  /** The group that ran it owns all its keys. */
  readonly isAtOwner: boolean;
}

/**
 * Replaces `request.done` if the reply must wait. W may exceed a majority, and reads that take no log must find the rows at
 * their owners.
 */
export function awaitWriteQuorum(
  environment: Environment,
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
  // With R+W≤N, a read may miss an acknowledged write anyway, so a late delivery is no error.
  const needsDelivery = status !== 'wrote' || (!isReadable && hasUnloggedQuorumReads(policy, lane.n));
  // Deliveries to other owners may be stuck. They are awaited only if the transaction may have keys that this node does not know.
  // A leader that has to assume a member of 0.4.0 reports `wrote` for those too.
  const areKeysKnown = status === 'wrote-unlogged' || !needsDelivery;
  const slots = areKeysKnown ? declaredSlotsOf(request) : undefined;
  const owners = isReadable || needed <= group.quorum ? [] : ownersWithLargeW(environment, request);
  const timeoutMs = (): number => Math.max(0, deadline - lane.now());
  const finish = (acknowledgements: number, isDelivered: boolean): void => {
    lane.inFlight.sharedCount--;
    if (acknowledgements < needed)
      done(quorumError(lane, 'write', acknowledgements, needed, 'unknown'), null, undefined);
    else if (isDelivered || !needsDelivery) done(undefined, reply, progress);
    else done(deadlineError(lane, 'write', 'unknown'), null, undefined);
  };
  /**
   * A delivery needs only a majority of its owner, so each owner is then asked for W. An owner with fewer live members does not
   * fail the write: the leader has refused a strict policy before the commit, and a sloppy one accepts fewer replicas.
   */
  const awaitOwners = ([owner, ...others]: readonly Group[]): void => {
    if (owner === undefined || progress.acknowledgements < needed) {
      finish(progress.acknowledgements, true);
      return;
    }
    const settled: UpdateDone = (error, reply) => {
      const count = error === undefined ? (reply as number) : owner.quorum;
      const isRemoved = !environment.layout.groups.has(owner.id);
      if (isRemoved || count >= Math.min(needed, liveCountOf(lane, owner))) awaitOwners(others);
      else finish(count, true);
    };
    environment.control(owner, { type: 'settle', count: needed, slots: [] }, settled, {
      timeoutMs: timeoutMs(),
    });
  };
  // It stays in flight, so that a node that stops or leaves waits for it.
  lane.inFlight.sharedCount++;
  request.done = () =>
    progress.waitFor(needed, slots, { timeoutMs: timeoutMs() }, (isDelivered) => {
      if (isDelivered) awaitOwners(owners);
      else finish(progress.acknowledgements, false);
    });
}

/** An origin prepares a transaction only if its keys may span slots and groups. */
function declaredSlotsOf({ transaction, slot }: LogRequest): readonly number[] {
  return transaction === undefined ? [slot] : [...new Set(transaction.keys.map((key) => slotOf(key)))];
}

/** Returns the other groups that own a declared key whose W exceeds a majority. */
function ownersWithLargeW({ layout }: Environment, request: LogRequest): readonly Group[] {
  const { transaction, operation, plans, group } = request;
  const owners: Set<Group> = new Set();
  for (const key of transaction?.keys ?? [operation.key]) {
    const owner = layout.ownerOf(plans.of(slotOf(key)));
    if (owner === undefined || owner === group) continue;
    if (transaction === undefined || transaction.usedPolicyOf(key).w > owner.quorum) owners.add(owner);
  }
  return [...owners];
}
