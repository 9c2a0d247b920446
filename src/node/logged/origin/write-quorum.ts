/**
 * Delays the reply to a committed write if its W exceeds a majority, or if reads of its keys bypass the log. The reply then waits
 * until W members have applied the write, and its rows have reached their owners. If that is not confirmed, the client gets an error
 * with an unknown outcome, although the write stays committed. Under the default policy, the commit is enough.
 */

import type { CodedError } from '../../../base/errors.ts';
import { quorumOf } from '../../../policy/policy.ts';
import type { UpdateDone } from '../../api/api.ts';
import { deadlineError, quorumError } from '../../runtime/request-errors.ts';
import { type ControlOptions, roundTripMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { OwnerQuorum, Result } from '../messages.ts';
import type { LogProgress } from './log-progress.ts';
import type { LogRequest } from './request.ts';

interface Wait {
  /** How many members of the group that logged the write must have applied it. */
  readonly needed: number;
  /** The owners that must have received their borrowed rows. If it is set, a majority must also have applied the entry. */
  readonly owners: readonly OwnerQuorum[] | undefined;
  /** True if the reply also waits briefly for the deliveries to all groups that can commit, but succeeds without them. */
  readonly awaitsAllOwners: boolean;
}

/** A question to a leader. Its callback gets an error if the write must not be acknowledged. */
type Check = (done: (error: CodedError | undefined) => void) => void;

/** A check takes one round trip from the origin to the leader, and one from the leader to a follower. */
const roundTripsOfCheck = 2;

/**
 * Replaces `request.done` if the reply must wait. A commit proves only that a majority has stored the entry. That is too little
 * if W is larger, or if the key's reads bypass the log: they go to the owner's replicas, and must find the rows applied there.
 * @param isAtOwner the group that ran the write owns all its keys
 */
export function awaitWriteQuorum(
  request: LogRequest,
  result: Result,
  progress: LogProgress,
  isAtOwner: boolean,
): void {
  const { environment } = request.table;
  const wait = waitOf(request, result, progress, isAtOwner);
  if (wait === undefined) return;
  const { needed, owners, awaitsAllOwners } = wait;
  const { context } = environment;
  const { lane, deadline, done } = request;
  const group = request.group!;
  const required = (): ControlOptions => ({ timeoutMs: Math.max(0, deadline - lane.node.now()) });
  /** An optional check gets a short timeout, so that one stalled member does not hold the reply until the deadline. */
  const optional = (asked: Group): ControlOptions => {
    const limitMs = context.limits.silenceMaxMs + roundTripsOfCheck * roundTripMsOf(context, asked);
    return { timeoutMs: Math.max(0, Math.min(limitMs, deadline - lane.node.now())) };
  };
  const lackOf = (count: number, w: number): CodedError | undefined =>
    count < w ? quorumError(lane, 'write', count, w, 'unknown') : undefined;
  /** A delivery is confirmed once a majority of the owner has it. If a key's W is larger, the origin then asks the owner's leader. */
  const ownerChecks = ([id, wanted, least]: OwnerQuorum): Check[] => {
    const owner = environment.layout.groups.get(id);
    if (owner === undefined) return [];
    return [...new Set([least, wanted])]
      .filter((count) => count > owner.quorum)
      .map((count) => (next) => {
        const isRequired = count === least;
        const onReply: UpdateDone = (error, reply) => {
          const holders = error === undefined ? (reply as number) : owner.quorum;
          next(isRequired && environment.layout.groups.has(id) ? lackOf(holders, count) : undefined);
        };
        const options = isRequired ? required() : optional(owner);
        environment.control(owner, { type: 'settle', count, owners: [] }, onReply, options);
      });
  };
  const checks: Check[] = [];
  if (needed > progress.acknowledgements)
    checks.push((next) =>
      progress.waitFor(needed, [], required(), () => next(lackOf(progress.acknowledgements, needed))),
    );
  // A leader answers a `settle` only once a majority has applied the entry. So without owners, any one check is enough.
  if (owners !== undefined && (owners.length > 0 || checks.length === 0))
    checks.push((next) => {
      const ids = owners.map(([id]) => id);
      progress.waitFor(1, ids, required(), (isDelivered) => {
        if (isDelivered) checkAll(owners.flatMap(ownerChecks), next);
        else next(deadlineError(lane.node, 'write', 'unknown'));
      });
    });
  if (awaitsAllOwners)
    checks.push((next) => progress.waitFor(1, undefined, optional(group), () => next(undefined)));
  // The write still counts as in flight during the checks, so that a node that stops or leaves waits for its reply.
  lane.node.inFlight.sharedCount++;
  request.done = () =>
    checkAll(checks, (error) => {
      lane.node.inFlight.sharedCount--;
      if (error === undefined) done(undefined, result.value, progress);
      else done(error, null, undefined);
    });
}

/** Runs checks concurrently, so that a slow one takes no time from the others. Reports the first error. */
function checkAll(checks: readonly Check[], done: (error: CodedError | undefined) => void): void {
  let pending = checks.length;
  if (pending === 0) done(undefined);
  for (const check of checks)
    check((error) => {
      if (pending === 0) return;
      pending = error === undefined ? pending - 1 : 0;
      if (pending === 0) done(error);
    });
}

/** Returns undefined if the commit is enough. */
function waitOf(
  { lane, operation: { policy }, group }: LogRequest,
  { status, conditions }: Result,
  progress: LogProgress,
  isAtOwner: boolean,
): Wait | undefined {
  const { members } = group!;
  // With R+W≤N, reads use the owners' rows without asking a leader, so a write at the wide leader waits briefly for its deliveries.
  // Such a read may miss an acknowledged write anyway, so a late delivery is no error.
  const awaitsAllOwners = !isAtOwner && policy.r + policy.w <= lane.n;
  if (status === 'wrote-with-conditions') {
    const [w, owners] = conditions!;
    return { needed: quorumOf(w, members.length), owners, awaitsAllOwners };
  }
  const needed = quorumOf(policy.w, members.length);
  if (needed <= progress.acknowledgements && !awaitsAllOwners) return undefined;
  return { needed, owners: undefined, awaitsAllOwners };
}
