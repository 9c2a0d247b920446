/** Chooses the site that runs a request. See "Routing" in docs/internals/sites.md. */

import type { ByteString } from '../../../base/bytes.ts';
import { isLoggedPolicy, type Policy } from '../../../policy/policy.ts';
import type { PlanCache } from '../../../quorum/plan.ts';
import type { Lane } from './lane.ts';

export type RequestKind = 'read' | 'write' | 'update';

/** Returns the plans of the site that can run a request now. */
export function plansFor(
  { sites, plans, n }: Lane,
  key: ByteString,
  kind: RequestKind,
  policy: Policy,
): PlanCache {
  return (
    sites?.plans.available(
      key,
      policy,
      nodesNeeded(kind, policy),
      kind === 'update' && isLoggedPolicy(policy, n),
    ) ?? plans
  );
}

/** Returns true if requests for the key normally run in another site. */
export function isHomeElsewhere({ sites, plans }: Lane, key: ByteString, policy: Policy): boolean {
  return sites !== undefined && sites.plans.preferred(key, policy) !== plans;
}

/** Returns how many nodes must answer a request. */
export function nodesNeeded(kind: RequestKind, { r, w }: Policy): number {
  return kind === 'read' ? r : kind === 'update' ? Math.max(r, w) : w;
}
