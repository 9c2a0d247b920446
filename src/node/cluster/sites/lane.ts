/**
 * A *lane* is a set of nodes among which requests run. A cluster without sites has one, of all its members. With sites, a
 * node has a second lane of the members of its own site, so that most requests never wait for another site. Code that runs
 * requests is passed its lane, and is the same for both. See "Two lanes" in docs/internals/sites.md.
 *
 * Each module of the request path extends this interface, and `node` in it, with the parts that it uses.
 */

import { isLinearizablePolicy, type Policy } from '../../../policy/policy.ts';
import type { PlanCache } from '../../../quorum/plan.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { LaneScope } from '../../../wire/messages.ts';
import type { NodeContext } from '../../runtime/context.ts';
import type { Sites } from './sites.ts';

export interface Lane {
  /** The parts of the node that its lanes share. */
  readonly node: NodeContext;
  /** `cluster` for all members; `site` for those of this node's site. */
  readonly scope: LaneScope;
  /** The lane's members as a cluster of their own, in the current epoch. It changes, so do not cache it. */
  readonly topology: Topology;
  /** N: the current length of a preference list, or of its longest part in one site. */
  readonly n: number;
  readonly plans: PlanCache;
  /** The other sites. Only a site's lane has them. */
  readonly sites: Sites | undefined;
  /** The round trip to the farthest site in milliseconds, if this lane's requests cross sites, and otherwise 0. */
  readonly interSiteRoundTripMs: number;
}

/** Returns the lane that runs requests under a policy. Only a linearizable key needs the members of all sites. */
export function scopeOf({ topology, n }: Pick<Lane, 'topology' | 'n'>, policy: Policy): LaneScope {
  return topology.hasSites && !isLinearizablePolicy(policy, n) ? 'site' : 'cluster';
}
