/**
 * Merges the policies in effect on each node into one table.
 *
 * A policy common to all nodes is listed once. If nodes differ, each variant is listed with its nodes, and
 * the likely cause is given below the table.
 */

import { formatDuration } from '../../base/format.ts';
import { readableText } from '../../base/quoted-key.ts';
import type { PoliciesResponse, PolicyJson, PrefixJson } from '../../http/api/policies.ts';
import { differencesOf } from '../../http/client/policy-differences.ts';
import { alignedLines } from './output.ts';

/** A node's policies, or the reason it did not respond. */
export interface NodePolicies {
  readonly id: string;
  readonly address: string;
  readonly answer: PoliciesResponse | undefined;
  readonly problem: string;
}

/** A policy and the nodes that use it. */
export interface SharedPolicy extends PolicyJson {
  readonly nodes: readonly string[];
}

/** The output of `dure policy list --json`. */
export interface PoliciesView {
  /** The replication factor N; 0 if no node responded. */
  readonly replicas: number;
  /** True if all responding nodes use the same policies. */
  readonly agreed: boolean;
  /** Explanations of any disagreement. */
  readonly remarks: readonly string[];
  readonly policies: readonly SharedPolicy[];
  readonly nodes: readonly {
    readonly id: string;
    readonly address: string;
    readonly problem: string;
    readonly known: PoliciesResponse['known'] | null;
  }[];
}

export function mergePolicies(reports: readonly NodePolicies[]): PoliciesView {
  const shared = new Map<string, { policy: PolicyJson; nodes: string[] }>();
  const answers = reports.flatMap(({ answer }) => (answer === undefined ? [] : [answer]));
  for (const { node, policies } of answers) {
    for (const policy of policies) {
      const key = JSON.stringify([
        policy.prefix,
        policy.prefixBase64,
        policy.db,
        policy.policy,
        policy.origin,
        policy.setAt,
      ]);
      shared.getOrInsert(key, { policy, nodes: [] }).nodes.push(node);
    }
  }
  const policies = [...shared.values()].map(({ policy, nodes }): SharedPolicy => ({ ...policy, nodes }));
  // Sort by database and prefix bytes, as the nodes do, so that the variants of a prefix are adjacent.
  const order = (policy: PrefixJson): string => String.fromCharCode(policy.db ?? 0) + bytesText(policy);
  policies.sort((a, b) => (order(a) < order(b) ? -1 : order(a) > order(b) ? 1 : 0));
  const remarks = remarksOf(reports);
  return {
    replicas: answers[0]?.replicas ?? 0,
    agreed: policies.every(({ nodes }) => nodes.length === answers.length),
    remarks,
    policies,
    nodes: reports.map(({ id, address, answer, problem }) => ({
      id,
      address,
      problem,
      known: answer?.known ?? null,
    })),
  };
}

/** Explains why the nodes' policies differ. */
function remarksOf(nodes: readonly NodePolicies[]): readonly string[] {
  const reports = nodes.flatMap(({ answer }) =>
    answer?.known === undefined ? [] : [{ node: answer.node, known: answer.known }],
  );
  return differencesOf(reports).map(({ what, action }) => `${what}: ${action}`);
}

function bytesText({ prefix, prefixBase64 }: PrefixJson): string {
  const bytes = prefixBase64 === undefined ? Buffer.from(prefix ?? '') : Buffer.from(prefixBase64, 'base64');
  return bytes.toString('latin1');
}

/** Formats a prefix for display, escaping unprintable bytes as `\xff`. */
export function formatPrefix(policy: PrefixJson): string {
  const { prefix: text, db } = policy;
  if (db !== undefined) {
    const { db: _, ...own } = policy;
    return text === '' ? `(database ${db})` : `${formatPrefix(own)} (database ${db})`;
  }
  if (text === '') return '(default)';
  const readable = readableText(bytesText(policy).replace(/["\\]/g, '\\$&'));
  return readable === text && !text.includes(' ') ? text : `"${readable}"`;
}

export function namesOf(ids: readonly string[], namesMax = 8): string {
  if (ids.length <= namesMax) return ids.join(', ');
  return `${ids.slice(0, namesMax - 1).join(', ')} and ${ids.length - namesMax + 1} more`;
}

type Column = readonly [title: string, cell: (policy: SharedPolicy) => string];

/**
 * Renders the table and any remarks, with a trailing newline. Returns '' if there are no policies.
 *
 * @param now wall-clock time in milliseconds
 */
export function renderPolicies(view: PoliciesView, now: number): string {
  if (view.policies.length === 0) return '';
  const formatOrigin = ({ origin, setAt }: SharedPolicy): string =>
    setAt === undefined ? origin : `${origin}, ${formatDuration(Math.max(0, now - Date.parse(setAt)))} ago`;
  const columns: Column[] = [
    ['PREFIX', formatPrefix],
    ['POLICY', ({ policy }) => policy],
    ['R', ({ r }) => `${r}`],
    ['W', ({ w }) => `${w}`],
    ['QUORUM', ({ quorum }) => quorum],
    ['CONFLICTS', ({ conflicts }) => conflicts],
    ['TTL', ({ ttl }) => (ttl === '0' ? '-' : ttl)],
    ['SET', formatOrigin],
  ];
  if (!view.agreed) columns.push(['NODES', ({ nodes }) => namesOf(nodes)]);
  const table = alignedLines([
    columns.map(([title]) => title),
    ...view.policies.map((policy) => columns.map(([, cell]) => cell(policy))),
  ]);
  const remarks = view.remarks.map((remark) => `! ${remark}.`);
  return `${[...table, ...remarks].join('\n')}\n`;
}
