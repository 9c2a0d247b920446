/**
 * Fills in the key prefixes that `/status` hides without a login.
 *
 * Nodes are first asked without credentials, and again with them only if something was hidden. So a password is rarely sent, and
 * a login that fails, or cannot be sent safely, never makes a node look unreachable.
 */

import { hasHiddenKeyNames } from '../key-names.ts';
import type { StatusResponse } from '../status.ts';
import type { ClusterReport, NodeReport } from './status-fetch.ts';

/** @param fetchWithLogin resolves to undefined if the node does not respond */
export async function withKeyNames(
  cluster: ClusterReport,
  fetchWithLogin: (node: NodeReport) => Promise<StatusResponse | undefined>,
): Promise<ClusterReport> {
  const nodes = cluster.nodes.map(async (node) => {
    if (node.answer === undefined || !hasHiddenKeyNames(node.answer)) return node;
    const answer = await fetchWithLogin(node);
    return answer?.node === node.id ? { ...node, answer } : node;
  });
  return { ...cluster, nodes: await Promise.all(nodes) };
}
