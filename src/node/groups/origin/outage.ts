/** The rules for a request whose group cannot run it. See "Without a majority" in docs/internals/consensus.md. */

import { CodedError } from '../../../base/errors.ts';
import { isLinearizablePolicy, isLoggedPolicy } from '../../../policy/policy.ts';
import { quorumError } from '../../context/context.ts';
import { INTER_SITE_TRIPS } from '../../requests/admission.ts';
import { liveCountOf } from '../environment.ts';
import type { LogRequest } from './request.ts';

/**
 * Returns how old an outage must be before a request gives up on the log: older than a restart or an election. A GET or
 * SET that may fall back does not wait for members that are down.
 * @param isLive enough members are live
 */
export function graceMsOf(request: LogRequest, roundTripMs: number, isLive: boolean): number {
  const { lane, operation, options, isUpdate } = request;
  const { silenceMaxMs } = lane.context.limits;
  const needsLog = operation.policy.strict || options.needsMajority === true || options.spansSlots === true;
  if (!isLive && !needsLog && !isUpdate) return 0;
  // A live replica that has just restarted votes only after waiting a second for the members that are down.
  const waitMsMax = isLive ? 2 * silenceMaxMs + INTER_SITE_TRIPS * roundTripMs : silenceMaxMs;
  // A linearizable request needs no time to fall back, and only enough to report the cause.
  const share = isLive && isLinearizablePolicy(operation.policy, lane.context.n) ? 0.9 : 0.5;
  return Math.min(waitMsMax, share * (request.deadline - request.startedAt));
}

/** Returns true if the request may continue on plain quorums. */
export function mayFallBack({ lane, operation, options, refusal, isUpdate }: LogRequest): boolean {
  const { policy, kind, isReadOnly } = operation;
  const { n } = lane.context;
  // An update of a leaderless key came here only because its partition is lent.
  const needsLog = isReadOnly ? isLinearizablePolicy(policy, n) : policy.strict && isLoggedPolicy(policy, n);
  if (needsLog || kind === 'control' || options.needsMajority === true || options.spansSlots === true)
    return false;
  // W is above 1, so a node without peers could store nothing.
  return refusal?.code !== 'clock-offset' && (!isUpdate || lane.context.links.hasLivePeer);
}

export function outageError(request: LogRequest, isLive: boolean): CodedError {
  const { group, verb, refusal } = request;
  const { context } = request.lane;
  if (group !== undefined && !isLive)
    return quorumError(context, verb, liveCountOf(context, group), request.quorumIn(group), 'fail');
  context.counters.failuresQuorum++;
  const message =
    'the replicas of this key have no leader: too few are ready, because they are starting or have lost data; nothing was written';
  return refusal ?? new CodedError('quorum-unreachable', 'fail', message);
}
