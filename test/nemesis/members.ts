/** Fetches a node's topology, and decommissions a node. */

import assert from 'node:assert/strict';
import type { TopologyResponse } from '../../src/http/api/topology-json.ts';
import type { NemesisCluster, NemesisNode } from './cluster.ts';
import { getJson } from './http.ts';

const answerMaxMs = 2000;

/** Returns undefined if the node does not respond. @param query such as `?lists=true` */
export async function topologyOf(
  node: NemesisNode,
  query: string = '',
): Promise<TopologyResponse | undefined> {
  const answer = await getJson(node.httpPort, `/v1/topology${query}`, answerMaxMs);
  return answer?.status === 200 ? (answer.body as TopologyResponse) : undefined;
}

/** Requests the leave at the first node, and waits until the leaving node has exited cleanly. */
export async function decommission(
  cluster: NemesisCluster,
  node: NemesisNode,
  timeoutMs: number,
): Promise<void> {
  node.isLeaving = true;
  const address = `127.0.0.1:${cluster.nodes[0]!.httpPort}`;
  const response = await fetch(`http://${address}/v1/nodes/${node.name}/leave`, { method: 'POST' });
  const text = await response.text();
  assert.equal(response.status, 200, text);
  assert.equal(await cluster.left(node, timeoutMs), 0, `${node.name} exits cleanly`);
}
