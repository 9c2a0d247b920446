/**
 * Decides whether a change may go on without a member whose disk has stalled. See "A stalled disk" in
 * docs/internals/topology.md.
 */

import { hasStrictQuorumOverlap, isLoggedPolicy, type Policy } from '../../../policy/policy.ts';
import type { Topology } from '../../../topology/topology.ts';
import { DELAYS_VERSION } from '../../../wire/gossip-messages.ts';
import type { TopologyContext } from './context.ts';
import { hasStalledDisk } from './known-epoch.ts';

/** Returns true if no policy trusts a single replica, with a write or with a strict read. */
export function isNoReplicaEssential({ n, topology }: TopologyContext, policies: readonly Policy[]): boolean {
  const readsAlone = (policy: Policy): boolean =>
    policy.r === 1 && hasStrictQuorumOverlap(policy, n) && !isLoggedPolicy(policy, n);
  // A site may have fewer replicas than N.
  return n >= 3 && !topology.hasSites && policies.every((policy) => policy.w >= 2 && !readsAlone(policy));
}

/** Returns true if this node may install and settle an epoch of a change without waiting for its own disk. */
export function mayPassOwnDisk(context: TopologyContext, topology: Topology): boolean {
  const { self, links, readiness } = context;
  const { change, read, next } = topology;
  if (!hasStalledDisk(context, self) || change === undefined) return false;
  // A member that is gone may come back with an earlier epoch too.
  if (change.gone.length > 0 || !read.has(self) || !next.has(self)) return false;
  // An earlier release would not notice a second such member.
  return (
    readiness.reason !== 'new' &&
    [...links.all()].every(({ version }) => version === 0 || version >= DELAYS_VERSION)
  );
}
