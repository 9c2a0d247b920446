/**
 * Polls every member of a cluster over HTTP for its topology and metrics.
 *
 * The poller starts from seed addresses and then uses the addresses in the topology, so it outlives the
 * seeds. If the responses differ, the topology with the highest epoch wins.
 */

import { type Reading, readMetrics } from '../autoscale/samples.ts';
import { formatAddress } from '../base/address.ts';
import type { ProblemBody } from '../http/api/problem.ts';
import type { TopologyResponse } from '../http/api/topology-json.ts';
import { callWithFailover } from '../http/client/api-call.ts';
import {
  describeCallError,
  type HttpCall,
  hasCredentials,
  httpCall,
  type Login,
  readBodyText,
  tlsOfLogin,
} from '../http/client/http-call.ts';
import { foreignProblem, isForeign, mostCommonId } from '../http/client/same-cluster.ts';

/** The result of one poll. */
export interface ClusterSnapshot {
  /** The topology with the highest epoch; undefined if no node responded. */
  readonly topology: TopologyResponse | undefined;
  /** Each responding node's topology, by node ID. */
  readonly topologies: ReadonlyMap<string, TopologyResponse>;
  /** Each responding node's metrics, by node ID. */
  readonly readings: ReadonlyMap<string, Reading>;
  /** One error message for each address that did not respond. */
  readonly problems: readonly string[];
}

export interface MetricsPollerOptions {
  /** At least one `host:httpPort`. */
  readonly seeds: readonly string[];
  /** Timeout of each request. */
  readonly timeoutMs: number;
  readonly login: Login | undefined;
}

/** A topology change is agreed by Paxos, which may take several rounds when nodes are slow. */
const changeTimeoutMs = 30_000;
const answerLengthMax = 4 * 1024 * 1024;
/** Addresses beyond this number are not polled. */
const addressesMax = 1024;

export class MetricsPoller {
  readonly #options: MetricsPollerOptions;
  /** HTTP addresses by member ID, from the latest topology. */
  #addresses: ReadonlyMap<string, string> = new Map();

  constructor(options: MetricsPollerOptions) {
    this.#options = options;
  }

  /** Polls all members. Never rejects: unresponsive members are absent from the result. */
  async poll(): Promise<ClusterSnapshot> {
    const polled = new Set(this.#addresses.values());
    let results = await this.#pollAll([...polled]);
    // Use the seeds only if no known member responds, since they may have left long ago.
    if (results.every(({ topology }) => topology === undefined)) {
      const seeds = this.#options.seeds.filter((seed) => !polled.has(seed));
      for (const seed of seeds) polled.add(seed);
      results = [...results, ...(await this.#pollAll(seeds))];
    }
    const clusterId = mostCommonId(results.map(({ topology }) => topology?.clusterId));
    results = withoutForeign(results, clusterId);
    const newest = newestOf(results);
    if (newest === undefined) return snapshotOf(undefined, results);
    this.#addresses = addressesOf(newest);
    const others = [...this.#addresses.values()].filter((address) => !polled.has(address));
    if (others.length > 0) results = [...results, ...withoutForeign(await this.#pollAll(others), clusterId)];
    return snapshotOf(newestOf(results), results);
  }

  /** See `requestLeave`. */
  leave(id: string): Promise<void> {
    const members = [...this.#addresses].map(([member, address]) => ({ id: member, address }));
    return requestLeave(id, members, this.#options.login);
  }

  #pollAll(addresses: readonly string[]): Promise<PollResult[]> {
    return Promise.all(addresses.slice(0, addressesMax).map((address) => pollOne(address, this.#options)));
  }
}

/**
 * Asks another member to decommission `id`. Resolves when the first epoch of the change has been agreed.
 *
 * @throws Error with a message for the operator.
 */
export async function requestLeave(
  id: string,
  members: readonly { readonly id: string; readonly address: string }[],
  login: Login | undefined,
): Promise<void> {
  const others = members.filter((member) => member.id !== id);
  if (others.length === 0) throw new Error('no other member is known');
  const path = `/v1/nodes/${encodeURIComponent(id)}/leave`;
  const result = await callWithFailover(others, { path, method: 'POST', timeoutMs: changeTimeoutMs }, login);
  // If the request was accepted despite the error, the next poll shows it.
  if ('problems' in result) throw new Error(result.problems.at(-1));
}

/** The response from one address. */
interface PollResult {
  readonly topology: TopologyResponse | undefined;
  readonly reading: Reading | undefined;
  readonly problem: string;
}

function withoutForeign(results: readonly PollResult[], clusterId: string | undefined): PollResult[] {
  return results.map((result) => {
    const id = result.topology?.clusterId;
    if (!isForeign(id, clusterId)) return result;
    return {
      topology: undefined,
      reading: undefined,
      problem: `${result.topology!.node}: ${foreignProblem(id)}`,
    };
  });
}

async function pollOne(address: string, { timeoutMs, login }: MetricsPollerOptions): Promise<PollResult> {
  const tls = tlsOfLogin(login);
  try {
    const [topology, metrics] = await Promise.all([
      // The topology lists the addresses that the password is sent to, so it needs the same protection.
      fetchText(address, '/v1/topology', { timeoutMs, login: { tls }, isSecret: hasCredentials(login) }),
      fetchText(address, '/metrics', { timeoutMs, login: { tls } }),
    ]);
    const answer = JSON.parse(topology) as Partial<TopologyResponse>;
    const { epoch, node, members, moves } = answer;
    if (typeof epoch !== 'number' || typeof node !== 'string' || !Array.isArray(members) || !moves) {
      throw new Error('it is not a Dure node, or runs an incompatible version');
    }
    return { topology: answer as TopologyResponse, reading: readMetrics(metrics), problem: '' };
  } catch (error) {
    const message =
      error instanceof SyntaxError ? 'its answer is not JSON' : describeCallError(error, timeoutMs);
    return { topology: undefined, reading: undefined, problem: `${address}: ${message}` };
  }
}

/** Returns the body of a GET response. @throws Error unless the status is 200. */
async function fetchText(address: string, path: string, call: HttpCall): Promise<string> {
  const response = await httpCall(address, path, call);
  const body = await readBodyText(response, answerLengthMax);
  if (response.status !== 200) throw new Error(`${path}: ${describeHttpError(response.status, body)}`);
  return body;
}

function describeHttpError(status: number, body: string): string {
  try {
    const { detail } = JSON.parse(body) as Partial<ProblemBody>;
    if (typeof detail === 'string') return `${detail} (HTTP ${status})`;
  } catch {
    // Not a Dure problem document: report only the status.
  }
  return `it answered HTTP ${status}`;
}

function newestOf(results: readonly PollResult[]): TopologyResponse | undefined {
  let newest: TopologyResponse | undefined;
  for (const { topology } of results) {
    if (topology !== undefined && (newest === undefined || topology.epoch > newest.epoch)) newest = topology;
  }
  return newest;
}

function addressesOf({ members }: TopologyResponse): ReadonlyMap<string, string> {
  const addresses = new Map<string, string>();
  for (const { id, host, httpPort } of members) {
    if (host !== undefined && httpPort !== undefined && httpPort > 0) {
      addresses.set(id, formatAddress(host, httpPort));
    }
  }
  return addresses;
}

function snapshotOf(topology: TopologyResponse | undefined, results: readonly PollResult[]): ClusterSnapshot {
  const topologies = new Map<string, TopologyResponse>();
  const readings = new Map<string, Reading>();
  for (const { topology: one, reading } of results) {
    if (one === undefined) continue;
    topologies.set(one.node, one);
    if (reading !== undefined) readings.set(one.node, reading);
  }
  const problems = results.map(({ problem }) => problem).filter((problem) => problem !== '');
  return { topology, topologies, readings, problems };
}
