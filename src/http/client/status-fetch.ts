/**
 * Fetches `/status` from a cluster: first from the seeds, to discover the members, and then from all members
 * concurrently, with a short timeout. An unresponsive node is part of the result, not an error.
 */

import { formatAddress } from '../../base/address.ts';
import type { StatusResponse } from '../status.ts';
import { describeCallError, httpCall, type Login, readBodyText } from './http-call.ts';
import { foreignProblem, isForeign, mostCommonId } from './same-cluster.ts';

/** The result of querying one node. */
export interface NodeReport {
  readonly id: string;
  /** Host and HTTP port. */
  readonly address: string;
  /** Undefined if the query failed. */
  readonly answer: StatusResponse | undefined;
  /** Why the query failed; empty on success. */
  readonly problem: string;
  /** Set if a node of another cluster has answered, which counts as a failure. */
  readonly foreignId?: string | undefined;
}

export interface ClusterReport {
  /** In member order. Empty if no seed responded. */
  readonly nodes: readonly NodeReport[];
  /** If no seed responded, the error for each. */
  readonly problems: readonly string[];
}

/**
 * Queries the seeds, and then all members that they list.
 *
 * @param seeds HTTP addresses, as `host:port`
 * @param timeoutMs per node
 * @param login must be passed if it will later be sent to the discovered addresses, so that those addresses
 *   are learned over an equally secure connection
 */
export async function fetchClusterStatus(
  seeds: readonly string[],
  timeoutMs: number,
  login?: Login,
): Promise<ClusterReport> {
  const ofSeeds = await Promise.all(seeds.map((seed) => fetchStatus(seed, timeoutMs, login)));
  const clusterId = mostCommonId(ofSeeds.map(({ answer }) => answer?.clusterState?.id));
  const first = ofSeeds.map((report) => withoutForeign(report, clusterId));
  const known = new Map<string, NodeReport>();
  for (const report of first) if (report.answer !== undefined) known.set(report.answer.node, report);
  if (known.size === 0) return { nodes: [], problems: first.map(problemOf) };
  const addresses = addressesOf([...known.values()]);
  const nodes = await Promise.all(
    [...addresses].map(async ([id, address]): Promise<NodeReport> => {
      const report = known.get(id) ?? first.find((each) => each.address === address);
      const { answer, problem, foreignId } =
        report ?? withoutForeign(await fetchStatus(address, timeoutMs, login), clusterId);
      if (answer === undefined || answer.node === id) {
        return { id, address: report?.address ?? address, answer, problem, ...(foreignId && { foreignId }) };
      }
      return {
        id,
        address,
        answer: undefined,
        problem: `a different node answers at this address: ${answer.node}`,
      };
    }),
  );
  return { nodes, problems: [] };
}

function withoutForeign(report: NodeReport, clusterId: string | undefined): NodeReport {
  const id = report.answer?.clusterState?.id;
  return isForeign(id, clusterId) ? { ...failed(report.address, foreignProblem(id)), foreignId: id } : report;
}

function problemOf({ address, problem }: NodeReport): string {
  return `${address}: ${problem}`;
}

/** Returns the HTTP address of every member listed in any response. */
function addressesOf(reports: readonly NodeReport[]): Map<string, string> {
  const addresses = new Map<string, string>();
  for (const { answer } of reports) {
    for (const { id, host, httpPort } of answer!.members) {
      // A member without an HTTP port is visible only through its peers.
      if (httpPort > 0 && !addresses.has(id)) addresses.set(id, formatAddress(host, httpPort));
    }
  }
  return addresses;
}

async function fetchStatus(
  address: string,
  timeoutMs: number,
  login: Login | undefined,
): Promise<NodeReport> {
  try {
    const response = await httpCall(address, '/status', { timeoutMs, login });
    const body = await readBodyText(response);
    if (response.status !== 200) return failed(address, `answered HTTP ${response.status}`);
    const answer = JSON.parse(body) as Partial<StatusResponse>;
    if (typeof answer.node !== 'string' || !Array.isArray(answer.members)) {
      return failed(address, 'it is not a Dure node, or runs an incompatible version');
    }
    return { id: answer.node, address, answer: answer as StatusResponse, problem: '' };
  } catch (error) {
    const isNotJson = error instanceof SyntaxError;
    const problem = isNotJson
      ? 'it is not a Dure node: the response is not JSON'
      : describeCallError(error, timeoutMs);
    return failed(address, problem);
  }
}

function failed(address: string, problem: string): NodeReport {
  return { id: '', address, answer: undefined, problem };
}
