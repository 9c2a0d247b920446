/**
 * Keeps a command from taking a key of a logged policy for absent, only because the nodes that answered never held it.
 * Its write would have the later timestamp, and so replace the true value. See "Updates without a replica" in
 * docs/internals/requests.md.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { isLoggedPolicy, type Policy } from '../../../policy/policy.ts';
import { reachableNodes } from '../../../quorum/plan.ts';
import { slotOf } from '../../../ring/slots.ts';
import type { RequestOptions } from '../../api/api.ts';
import type { ExecutionLane } from '../dependencies.ts';

export const ERROR_NO_REPLICA: CodedError = new CodedError(
  'quorum-unreachable',
  'fail',
  'this command depends on the value of a key whose replicas are all down or have lost their data; nothing was written',
);

/** Returns true if this node is a replica of the slot, and has lost nothing that it acknowledged there. */
export function isAuthoritative({ plans, node: { readiness } }: ExecutionLane, slot: number): boolean {
  // A replica with a new disk is fully ready only once all other replicas have confirmed it. A cluster may start without one
  // of them, and would then refuse these updates until that one arrives. So a new disk needs only the weaker readiness.
  const isStrict = readiness.reason !== 'new';
  return plans.of(slot).selfIsReplica && readiness.mayServeRead(slot, isStrict);
}

/** Returns the policy of a read without a leader. If a write will derive from the result, only replicas may answer. */
export function policyOfRead(
  { plans, n }: ExecutionLane,
  key: ByteString,
  policy: Policy,
  { needsReplica }: RequestOptions,
): Policy {
  if (needsReplica !== true || policy.strict || !isLoggedPolicy(policy, n)) return policy;
  const live = reachableNodes(plans.of(slotOf(key)), false);
  return 2 * live > n ? policy : { ...policy, r: Math.max(1, Math.min(policy.r, live)), w: 1, strict: true };
}
