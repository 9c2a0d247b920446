/** Delays the reply to a committed write until W members have applied it, and until its rows have reached their owners. */

import { hasUnloggedQuorumReads, quorumOf, readsThroughLog } from '../../../policy/policy.ts';
import type { UpdateDone } from '../../api/api.ts';
import { deadlineError, quorumError } from '../../runtime/request-errors.ts';
import type { Environment } from '../environment.ts';
import { liveCountOf } from '../environment.ts';
import type { OwnerQuorum, Result } from '../messages.ts';
import type { LogProgress } from './log-progress.ts';
import type { LogRequest } from './request.ts';

interface Wait {
  /** So many members of the group that ran the write must have applied it. */
  readonly needed: number;
  /** The groups whose deliveries are awaited. Undefined stands for all that can commit. */
  readonly owners: readonly OwnerQuorum[] | undefined;
  /** False if the reply is sent even after a timeout of the deliveries. */
  readonly needsDelivery: boolean;
}

/**
 * Replaces `request.done` if the reply must wait. W may exceed a majority, and reads that take no log must find the rows at
 * their owners.
 * @param isAtOwner the group that ran the write owns all its keys
 */
export function awaitWriteQuorum(
  environment: Environment,
  request: LogRequest,
  result: Result,
  progress: LogProgress,
  isAtOwner: boolean,
): void {
  const wait = waitOf(environment, request, result, progress, isAtOwner);
  if (wait === undefined) return;
  const { needed, owners, needsDelivery } = wait;
  const { lane, deadline, done } = request;
  const timeoutMs = (): number => Math.max(0, deadline - lane.now());
  const finish: UpdateDone = (...outcome) => {
    lane.inFlight.sharedCount--;
    done(...outcome);
  };
  const lackQuorum = (count: number, w: number): void =>
    finish(quorumError(lane, 'write', count, w, 'unknown'), null, undefined);
  /** A delivery needs only a majority of its owner, so an owner with a larger W is then asked for that. */
  const awaitOwners = ([next, ...others]: readonly OwnerQuorum[]): void => {
    if (next === undefined) {
      finish(undefined, result.value, progress);
      return;
    }
    const [id, wanted, required] = next;
    const owner = environment.layout.groups.get(id);
    if (owner === undefined || wanted <= owner.quorum) {
      awaitOwners(others);
      return;
    }
    const settled: UpdateDone = (error, reply) => {
      const count = error === undefined ? (reply as number) : owner.quorum;
      if (count >= required || !environment.layout.groups.has(id)) awaitOwners(others);
      else lackQuorum(count, required);
    };
    environment.control(owner, { type: 'settle', count: wanted, owners: [] }, settled, {
      timeoutMs: timeoutMs(),
    });
  };
  const ids = owners?.map(([id]) => id);
  // It stays in flight, so that a node that stops or leaves waits for it.
  lane.inFlight.sharedCount++;
  request.done = () =>
    progress.waitFor(needed, ids, { timeoutMs: timeoutMs() }, (isDelivered) => {
      if (progress.acknowledgements < needed) lackQuorum(progress.acknowledgements, needed);
      else if (isDelivered || !needsDelivery) awaitOwners(owners ?? []);
      else finish(deadlineError(lane, 'write', 'unknown'), null, undefined);
    });
}

/** Returns undefined if the commit is enough. */
function waitOf(
  { layout }: Environment,
  { lane, operation: { policy }, group }: LogRequest,
  { status, conditions }: Result,
  progress: LogProgress,
  isAtOwner: boolean,
): Wait | undefined {
  const { members, quorum } = group!;
  if (status === 'wrote-with-conditions') {
    const [w, owners] = conditions!;
    return { needed: quorumOf(w, members.length), owners, needsDelivery: true };
  }
  const w =
    status === 'wrote-larger-w' ? Math.max(policy.w + 1, quorum + 1, liveCountOf(lane, group!)) : policy.w;
  const needed = quorumOf(w, members.length);
  if (hasUnloggedQuorumReads(policy, lane.n)) {
    // The leader must assume a member of 0.4.0, and has sent no conditions. Any group may own a key of a script.
    const owners = isAtOwner ? [] : Array.from(layout.groups.keys(), (id): OwnerQuorum => [id, 1, 1]);
    return { needed, owners, needsDelivery: true };
  }
  if (status === 'wrote' && (isAtOwner || readsThroughLog(policy, lane.n)))
    return needed <= progress.acknowledgements ? undefined : { needed, owners: [], needsDelivery: false };
  // With R+W≤N, a read may miss an acknowledged write anyway, so a late delivery is no error.
  return { needed, owners: undefined, needsDelivery: false };
}
