/**
 * `dure policy list | set | unset`: shows and changes the policies of key prefixes in a running cluster.
 *
 * A change is sent to one node, which gets it agreed. `list` queries every node, because one that was
 * unavailable may not have it yet.
 */

import type { PoliciesResponse, PolicyChangeResponse } from '../../http/api/policies.ts';
import { callNode, callWithFailover } from '../../http/client/api-call.ts';
import { EXIT } from '../exit-codes.ts';
import { type CommonOptions, discoverNodes } from './cluster-seeds.ts';
import type { Output } from './output.ts';
import { formatPrefix, mergePolicies, type NodePolicies, namesOf, renderPolicies } from './policy-view.ts';

export interface PolicyChangeOptions extends CommonOptions {
  /** The key prefix as typed; empty for the default policy. */
  readonly prefix: string;
  readonly database: number;
  /** The policy to set, as text; undefined to unset it. */
  readonly policyText: string | undefined;
  /** See `PolicyChangeOptions` in `src/node/api/api.ts`. */
  readonly force?: boolean;
}

/** Returns the exit code: 0 if at least one node reported its policies. */
export async function runPolicyList(
  options: CommonOptions,
  out: Output = process.stdout,
  stderr: Output = process.stderr,
): Promise<number> {
  const found = await discoverNodes(options, 'policy list');
  const reports = await Promise.all(
    found.nodes.map(async (node): Promise<NodePolicies> => {
      const { id, address } = node;
      if (node.answer === undefined) return { id, address, answer: undefined, problem: node.problem };
      const reply = await callNode<PoliciesResponse>(
        node,
        { path: '/v1/policies', method: 'GET', redisCommand: 'DURE.POLICY' },
        found.login,
      );
      return 'body' in reply
        ? { id, address, answer: reply.body, problem: '' }
        : { id, address, answer: undefined, problem: reply.problem };
    }),
  );
  const view = mergePolicies(reports);
  if (options.json) {
    out.write(`${JSON.stringify(view, undefined, 2)}\n`);
  } else {
    const text = renderPolicies(view, Date.now());
    if (text !== '') out.write(text);
  }
  for (const { id, answer, problem } of reports) {
    if (answer === undefined) stderr.write(`dure: ${problem.startsWith(id) ? '' : `${id}: `}${problem}\n`);
  }
  return view.policies.length === 0 ? EXIT.failed : 0;
}

/** Sets or unsets a policy. Returns the exit code: 0 if the change is agreed. */
export async function runPolicyChange(
  options: PolicyChangeOptions,
  out: Output = process.stdout,
  stderr: Output = process.stderr,
): Promise<number> {
  const found = await discoverNodes(options, 'policy list');
  const { prefix, policyText, database } = options;
  const query = new URLSearchParams({
    ...(database === 0 ? {} : { db: String(database) }),
    ...(options.force === true ? { force: 'true' } : {}),
  });
  const path = `/v1/policies/${encodeURIComponent(prefix)}${query.size === 0 ? '' : `?${query}`}`;
  const call =
    policyText === undefined
      ? { path, method: 'DELETE' as const, redisCommand: 'DURE.POLICY' }
      : { path, method: 'PUT' as const, body: policyText, redisCommand: 'DURE.POLICY' };
  const available = found.nodes.filter(({ answer }) => answer?.fault === '');
  const result = await callWithFailover<PolicyChangeResponse>(available, call, found.login);
  if ('body' in result) {
    const { id, body } = result;
    out.write(options.json ? `${JSON.stringify({ node: id, ...body })}\n` : formatChange(body));
    return 0;
  }
  const noNodeAvailable = ['no node is accepting requests: dure status shows why'];
  for (const problem of available.length === 0 ? noNodeAvailable : result.problems)
    stderr.write(`dure: ${problem}\n`);
  return EXIT.failed;
}

function formatChange({ policy, acknowledged, missed, ...rule }: PolicyChangeResponse): string {
  const { prefix, db } = rule;
  const isDefault = prefix === '';
  const defaultScope = db === undefined ? 'keys without a rule of their own' : `keys of database ${db}`;
  const keys = isDefault ? defaultScope : `keys that begin with ${formatPrefix(rule)}`;
  const change = policy ?? 'Reset to the configured policy';
  const lines = [`${change} for ${keys}, on ${namesOf(acknowledged)}.`];
  if (missed.length > 0) {
    const later =
      missed.length === 1
        ? 'It uses the previous policy until it is reachable again, and then receives the change automatically'
        : 'They use the previous policy until they are reachable again, and then receive the change automatically';
    lines.push(`Missed: ${namesOf(missed)}. ${later}.`);
  }
  return `${lines.join('\n')}\n`;
}
