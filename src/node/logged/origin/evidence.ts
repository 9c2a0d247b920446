/** Gathers the inputs of `decideFallback`: what a request may do without its log, and what this node knows about its replicas. */

import type { NodeId } from '../../../ports/transport.ts';
import type { Environment } from '../environment.ts';
import type { Evidence, RequestClass } from '../fallback.ts';
import type { Group } from '../layout.ts';
import type { KeyedRequest } from './keyed-request.ts';
import type { LeaderSearch } from './leader-search.ts';
import type { LogRequest } from './request.ts';

/** Returns a request's class for `decideFallback`. @param hasOtherSite another site could run the request */
export function classOf(request: KeyedRequest, hasOtherSite: boolean): RequestClass {
  const { kind, isReadOnly } = request.operation;
  const { exit } = request;
  if (exit === 'none' && !hasOtherSite) return 'log-only';
  const isPlain = kind !== 'update' || (isReadOnly && request.transaction?.keys.length === 1);
  return isPlain && exit === 'quorums' ? 'plain' : 'dependent';
}

/**
 * A replica's report that it may have lost data counts only once the group has had no leader for this multiple of
 * `limits.silenceMaxMs`. A replica that has restarted with all its data waits one such period for absent members, and then votes.
 */
const noLeaderPeriods = 1.5;

export type GroupEvidence = Pick<Evidence, 'reachesEnough' | 'areTooManyDown'> & { readonly group: Group };

/**
 * Returns the evidence about one group.
 *
 * Two kinds of live replica count as down, because they have reported that they cannot serve, and waiting would not change that.
 * A replica that may have lost data votes only once it has heard from all members, so it counts as down while one is absent. A
 * replica with a full disk counts as down only for reads, which must stay available although the group can commit no entry. Either
 * counts only once the search for a leader has lasted `noLeaderPeriods`; a full disk also once a leader has returned the read as
 * `unavailable`. A replica that has lost data also counts as down, and at once, while its group waits for an operator to accept the loss.
 */
export function evidenceOf(
  environment: Environment,
  request: LogRequest,
  search: LeaderSearch,
  now: number,
): GroupEvidence {
  const { group } = search;
  const { links, limits } = environment.context;
  const needed = request.quorumIn(group);
  const hasNoLeader = search.searchedMs(now) >= noLeaderPeriods * limits.silenceMaxMs;
  const countsFull = request.operation.isReadOnly && (hasNoLeader || request.returnReason === 'unavailable');
  const isRefusing = environment.isRefusing(group);
  const areEnoughWithout = (isAbsent: (id: NodeId) => boolean): boolean => {
    const countsLost = isRefusing || (hasNoLeader && group.candidates.some(isAbsent));
    const isUnable = (id: NodeId): boolean => {
      const inability = countsLost || countsFull ? environment.inabilityOf(id, group) : undefined;
      return inability === 'lost-data' ? countsLost : inability === 'storage-full' && countsFull;
    };
    return countOf(group, (id) => !isAbsent(id) && !isUnable(id)) >= needed;
  };
  return {
    group,
    reachesEnough: areEnoughWithout((id) => !links.mayBeReachable(id)),
    areTooManyDown: !areEnoughWithout((id) => links.isDown(id)),
  };
}

/** Returns true if no leader can be elected, because too many live members have a full disk. */
export function isStorageFull(environment: Environment, group: Group): boolean {
  const { links } = environment.context;
  const isFull = (id: NodeId): boolean =>
    links.isLive(id) && environment.inabilityOf(id, group) === 'storage-full';
  return countOf(group, (id) => !isFull(id)) < group.quorum;
}

function countOf({ candidates }: Group, isCounted: (id: NodeId) => boolean): number {
  let count = 0;
  for (const id of candidates) if (isCounted(id)) count++;
  return count;
}
