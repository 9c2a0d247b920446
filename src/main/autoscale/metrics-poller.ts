/**
 * Polls every member of a cluster over HTTP for its topology and metrics.
 *
 * The poller starts from seed addresses and then uses the addresses in the topology, so it outlives the
 * seeds. If the responses differ, the topology with the highest epoch wins.
 */

import { type Reading, readMetrics } from '../../autoscale/samples.ts';
import type { ProblemBody } from '../../http/api/problem.ts';
import type { TopologyAnswer } from '../../http/api/topology-json.ts';
import { askInTurn } from '../cli/cluster-call.ts';
import {
  addressWords,
  type HttpCall,
  hasCredentials,
  httpCall,
  type Login,
  problemWords,
  wholeText,
} from '../common/http-call.ts';

/** The result of one poll. */
export interface Sight {
  /** The topology with the highest epoch; undefined if no node responded. */
  readonly topology: TopologyAnswer | undefined;
  /** Each responding node's topology, by node ID. */
  readonly topologies: ReadonlyMap<string, TopologyAnswer>;
  /** Each responding node's metrics, by node ID. */
  readonly readings: ReadonlyMap<string, Reading>;
  /** One error message for each address that did not respond. */
  readonly problems: readonly string[];
}

export interface LookoutOptions {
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

export class Lookout {
  readonly #options: LookoutOptions;
  /** HTTP addresses by member ID, from the latest topology. */
  #addresses: ReadonlyMap<string, string> = new Map();

  constructor(options: LookoutOptions) {
    this.#options = options;
  }

  /** Polls all members. Never rejects: unresponsive members are absent from the result. */
  async look(): Promise<Sight> {
    const asked = new Set(this.#addresses.values());
    let told = await this.#askAll([...asked]);
    // Use the seeds only if no known member responds, since they may have left long ago.
    if (told.every(({ topology }) => topology === undefined)) {
      const seeds = this.#options.seeds.filter((seed) => !asked.has(seed));
      for (const seed of seeds) asked.add(seed);
      told = [...told, ...(await this.#askAll(seeds))];
    }
    const newest = newestOf(told);
    if (newest === undefined) return sightOf(undefined, told);
    this.#addresses = addressesOf(newest);
    const others = [...this.#addresses.values()].filter((address) => !asked.has(address));
    if (others.length > 0) told = [...told, ...(await this.#askAll(others))];
    return sightOf(newestOf(told), told);
  }

  /**
   * Asks another member to decommission `id`. Resolves when the first epoch of the change has been agreed.
   *
   * @throws Error with a message for the operator.
   */
  async leave(id: string): Promise<void> {
    const others = [...this.#addresses].filter(([member]) => member !== id);
    if (others.length === 0) throw new Error('no other member is known');
    const path = `/v1/nodes/${encodeURIComponent(id)}/leave`;
    const call = { path, method: 'POST', timeoutMs: changeTimeoutMs } as const;
    const nodes = others.map(([member, address]) => ({ id: member, address }));
    const taken = await askInTurn(nodes, call, this.#options.login);
    // If the request was accepted despite the error, the next poll shows it.
    if ('problems' in taken) throw new Error(taken.problems.at(-1));
  }

  #askAll(addresses: readonly string[]): Promise<Told[]> {
    return Promise.all(addresses.slice(0, addressesMax).map((address) => askOne(address, this.#options)));
  }
}

/** The response from one address. */
interface Told {
  readonly topology: TopologyAnswer | undefined;
  readonly reading: Reading | undefined;
  readonly problem: string;
}

async function askOne(address: string, { timeoutMs, login }: LookoutOptions): Promise<Told> {
  const tls = typeof login === 'object' ? login.tls : undefined;
  try {
    const [topology, metrics] = await Promise.all([
      // The topology lists the addresses that the password is sent to, so it needs the same protection.
      text(address, '/v1/topology', { timeoutMs, login: { tls }, isSecret: hasCredentials(login) }),
      text(address, '/metrics', { timeoutMs, login: { tls } }),
    ]);
    const answer = JSON.parse(topology) as Partial<TopologyAnswer>;
    const { epoch, node, members, moves } = answer;
    if (typeof epoch !== 'number' || typeof node !== 'string' || !Array.isArray(members) || !moves) {
      throw new Error('it is not a Dure node, or runs an incompatible version');
    }
    return { topology: answer as TopologyAnswer, reading: readMetrics(metrics), problem: '' };
  } catch (error) {
    const words = error instanceof SyntaxError ? 'its answer is not JSON' : problemWords(error, timeoutMs);
    return { topology: undefined, reading: undefined, problem: `${address}: ${words}` };
  }
}

/** Returns the body of a GET response. @throws Error unless the status is 200. */
async function text(address: string, path: string, call: HttpCall): Promise<string> {
  const response = await httpCall(address, path, call);
  const body = await wholeText(response, answerLengthMax);
  if (response.status !== 200) throw new Error(`${path}: ${refusalWords(response.status, body)}`);
  return body;
}

function refusalWords(status: number, body: string): string {
  try {
    const { detail } = JSON.parse(body) as Partial<ProblemBody>;
    if (typeof detail === 'string') return `${detail} (HTTP ${status})`;
  } catch {
    // Not a Dure problem document: report only the status.
  }
  return `it answered HTTP ${status}`;
}

function newestOf(told: readonly Told[]): TopologyAnswer | undefined {
  let newest: TopologyAnswer | undefined;
  for (const { topology } of told) {
    if (topology !== undefined && (newest === undefined || topology.epoch > newest.epoch)) newest = topology;
  }
  return newest;
}

function addressesOf({ members }: TopologyAnswer): ReadonlyMap<string, string> {
  const addresses = new Map<string, string>();
  for (const { id, host, httpPort } of members) {
    if (host !== undefined && httpPort !== undefined && httpPort > 0) {
      addresses.set(id, addressWords(host, httpPort));
    }
  }
  return addresses;
}

function sightOf(topology: TopologyAnswer | undefined, told: readonly Told[]): Sight {
  const topologies = new Map<string, TopologyAnswer>();
  const readings = new Map<string, Reading>();
  for (const { topology: one, reading } of told) {
    if (one === undefined) continue;
    topologies.set(one.node, one);
    if (reading !== undefined) readings.set(one.node, reading);
  }
  const problems = told.map(({ problem }) => problem).filter((problem) => problem !== '');
  return { topology, topologies, readings, problems };
}
