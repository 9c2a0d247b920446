/** `dure site add`: finds the default policy in force, whose cost and path depend on whether the cluster has sites. */

import type { PoliciesResponse } from '../../http/api/policies.ts';
import { callNode } from '../../http/client/api-call.ts';
import type { Login } from '../../http/client/http-call.ts';
import { policyFromText } from '../../policy/policy-text.ts';
import { costWithSites } from '../config/site-policy.ts';

/**
 * Returns the lines that say what the policy costs with sites; none if no node answers.
 * @param n the configured replication factor
 */
export async function defaultPolicyCost(
  nodes: readonly { readonly id: string; readonly address: string }[],
  login: Login | undefined,
  n: number,
): Promise<readonly string[]> {
  const call = { path: '/v1/policies', method: 'GET' } as const;
  const replies = await Promise.all(nodes.map((node) => callNode<PoliciesResponse>(node, call, login)));
  const [text] = replies.flatMap((reply) => ('body' in reply ? reply.body.policies[0]!.policy : []));
  return text === undefined ? [] : costWithSites(policyFromText(text, n), n);
}
