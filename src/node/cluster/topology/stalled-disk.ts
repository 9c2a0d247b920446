/**
 * Decides whether a change may go on without a member whose disk has stalled. See "A stalled disk" in
 * docs/internals/topology.md.
 */

import { hasStrictQuorumOverlap, isLoggedPolicy, type Policy } from '../../../policy/policy.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { TopologyContext } from './dependencies.ts';
import { hasStalledDisk } from './known-epoch.ts';

/**
 * Returns true if no policy depends on a single replica, so that a change may pass one. With W=1, the stalled member
 * may hold the only copy of an acknowledged write. With a strict leaderless R=1, it could restart with an earlier epoch
 * and answer a read alone, from outdated rows.
 */
export function isNoReplicaEssential(
  { n, topology }: Pick<TopologyContext, 'n' | 'topology'>,
  policies: readonly Policy[],
): boolean {
  const readsAlone = (policy: Policy): boolean =>
    policy.r === 1 && hasStrictQuorumOverlap(policy, n) && !isLoggedPolicy(policy, n);
  // A site may have fewer replicas than N.
  return n >= 3 && !topology.hasSites && policies.every((policy) => policy.w >= 2 && !readsAlone(policy));
}

/** Returns true if this node may install and settle an epoch of a change without waiting for its own disk. */
export function mayPassOwnDisk(context: TopologyContext, topology: Topology): boolean {
  const { self, readiness } = context;
  const { change, read, next } = topology;
  if (!hasStalledDisk(context, self) || change === undefined) return false;
  // A member that is declared gone may come back with an earlier epoch, and so may this node. Together they could be
  // the majority of a former replica set. A node that joins must store its rows, and one that leaves must deliver its
  // hints.
  if (change.gone.length > 0 || !read.has(self) || !next.has(self)) return false;
  // At most one member may pass its disk, which the proposer checks with `doAllUseEpoch`.
  return readiness.reason !== 'new';
}
