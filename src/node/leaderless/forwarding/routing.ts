/** Decides where a request without a leader runs. See "Routing" in docs/internals/requests.md. */

import { type Policy, quorumOf } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type Plan, type PlanCache, reachableNodes } from '../../../quorum/plan.ts';
import { nodesNeeded, type RequestKind } from '../../cluster/sites/site-choice.ts';
import type { ForwardingLane } from './dependencies.ts';

/**
 * What a request needs of its coordinator:
 *
 * - `read`, `write`: any replica, the nearest first.
 * - `timestamped-write`: a write that its origin timestamps, so that no node's death leaves its outcome unknown.
 *   If the origin reaches too few replicas, it is a `write`.
 * - `update`: the first replica in ring order, which serializes the slot's updates without consensus.
 */
export type Route = RequestKind | 'timestamped-write';

export function kindOf(route: Route): RequestKind {
  return route === 'timestamped-write' ? 'write' : route;
}

export const NONE_TRIED: readonly NodeId[] = [];

/**
 * Returns the node that should coordinate a request, which may be this one, or undefined if none is left.
 * Under a sloppy quorum, a fallback node comes last: it may reach nodes that the replicas cannot.
 * @param tried the nodes that have refused the request, or were lost
 * @param plans those of another site, if the request runs there
 */
export function coordinatorOf(
  lane: ForwardingLane,
  slot: number,
  route: Route,
  policy: Policy,
  tried: readonly NodeId[],
  plans: PlanCache = lane.plans,
): NodeId | undefined {
  const plan = plans.of(slot);
  const { self } = lane.node;
  const { replicas, remotesLive, selfIsReplica, primary } = plan;
  const isSerial = route === 'update';
  if (isSerial) {
    if (tried.length === 0 && primary !== undefined && !isTooSlow(lane, primary)) return primary;
    const left = replicas.filter((id) => (id === self || remotesLive.includes(id)) && !tried.includes(id));
    const next = left.find((id) => !isTooSlow(lane, id)) ?? left[0];
    if (next !== undefined) return next;
  } else {
    const mayTimestamp =
      route === 'timestamped-write' &&
      plan === lane.plans.of(slot) &&
      remotesLive.length >= quorumOf(policy.w, replicas.length);
    if ((selfIsReplica || mayTimestamp) && !tried.includes(self)) return self;
    const next = remotesLive.find((id) => !tried.includes(id));
    if (next !== undefined) return next;
  }
  if (!isFallbackNode(self, plan, route, policy)) return undefined;
  // If no replica is live, the first fallback node serializes the slot's updates.
  const first = isSerial && primary === undefined ? plan.fallbacks[0]! : self;
  return [first, self].find((id) => !tried.includes(id));
}

/**
 * Returns true if a member is so slow that the updates which it coordinates would time out.
 *
 * A smaller delay is tolerated. Nodes do not find a member slow at the same moment, and while they disagree, two of them
 * coordinate the slot and its updates are not atomic. The bound must stay below two heartbeat intervals, because the delay
 * estimate shows no more than that for a peer whose last pings are still unanswered.
 */
function isTooSlow({ node: { links, limits, now } }: ForwardingLane, id: NodeId): boolean {
  return links.isSlow(id) && links.slow.delayMsOf(id, now()) >= limits.silenceMaxMs / 3;
}

/**
 * Returns true if this node may coordinate a request that another node forwarded.
 *
 * A node that is only in the second replica set may: the sender is one epoch ahead or behind. That is safe,
 * because a coordinator counts acknowledgements by its own epoch.
 */
export function mayCoordinate(
  { node: { self } }: ForwardingLane,
  plan: Plan,
  route: Route,
  policy: Policy,
): boolean {
  if (plan.selfIsTarget) return true;
  return route === 'update' && plan.primary === undefined && isFallbackNode(self, plan, route, policy);
}

/** Returns true if the node is a fallback node for the key, and can reach a sloppy quorum. */
function isFallbackNode(self: NodeId, plan: Plan, route: Route, policy: Policy): boolean {
  if (policy.strict || !plan.fallbacks.includes(self)) return false;
  return reachableNodes(plan, true) >= quorumOf(nodesNeeded(kindOf(route), policy), plan.replicas.length);
}
