/** `dure site add`: finds the default policy in force, whose cost and path depend on whether the cluster has sites. */

import type { PoliciesResponse } from '../../http/api/policies.ts';
import { callNode } from '../../http/client/api-call.ts';
import type { Login } from '../../http/client/http-call.ts';
import { isLinearizablePolicy } from '../../policy/policy.ts';
import { policyFromText } from '../../policy/policy-text.ts';
import { costWithSites } from '../config/site-policy.ts';
import { namesOf } from './policy-view.ts';

export interface SiteDefault {
  /** Why no site may be added. */
  readonly problem?: string;
  /** What the policy costs. Empty if no node has reported it. */
  readonly lines: readonly string[];
}

/** @param n the configured replication factor */
export async function defaultPolicyForSites(
  nodes: readonly { readonly id: string; readonly address: string }[],
  login: Login | undefined,
  n: number,
): Promise<SiteDefault> {
  const call = { path: '/v1/policies', method: 'GET' } as const;
  const replies = await Promise.all(nodes.map((node) => callNode<PoliciesResponse>(node, call, login)));
  const answers = replies.flatMap((reply) => ('body' in reply ? [reply.body] : []));
  const byText = Map.groupBy(answers, ({ policies }) => policies[0]!.policy);
  const defaults = [...byText.keys()].map((text) => policyFromText(text, n));
  if (new Set(defaults.map((policy) => isLinearizablePolicy(policy, n))).size <= 1)
    return { lines: defaults[0] === undefined ? [] : costWithSites(defaults[0], n) };
  const variants = [...byText].map(([text, each]) => `${text} on ${namesOf(each.map(({ node }) => node))}`);
  return {
    problem:
      `the default policy is ${variants.join(', but ')}. With sites, these would order a key's writes in different logs ` +
      'and lose updates; nothing was changed. Finish the upgrade if one is in progress, or choose one with: dure policy set "" POLICY',
    lines: [],
  };
}
