/**
 * Fetches `/status` from a cluster: first from the seeds, to discover the members, and then from all members
 * concurrently, with a short timeout. An unresponsive node is part of the result, not an error.
 */

import type { StatusAnswer } from '../../http/status.ts';
import { addressWords, httpCall, type Login, problemWords, wholeText } from '../common/http-call.ts';

/** The result of querying one node. */
export interface NodeLook {
  readonly id: string;
  /** Host and HTTP port. */
  readonly address: string;
  /** Undefined if the query failed. */
  readonly answer: StatusAnswer | undefined;
  /** Why the query failed; empty on success. */
  readonly problem: string;
}

/** `host:port` of a node to query first. Its ID is taken from its response. */
export type Seed = string;

export interface ClusterLook {
  /** In member order. Empty if no seed responded. */
  readonly nodes: readonly NodeLook[];
  /** If no seed responded, the error for each. */
  readonly problems: readonly string[];
}

/**
 * Queries the seeds, and then all members that they list.
 *
 * @param timeoutMs per node
 * @param login must be passed if it will later be sent to the discovered addresses, so that those addresses
 *   are learned over an equally secure connection
 */
export async function lookAtCluster(
  seeds: readonly Seed[],
  timeoutMs: number,
  login?: Login,
): Promise<ClusterLook> {
  const first = await Promise.all(seeds.map((seed) => ask(seed, timeoutMs, login)));
  const known = new Map<string, NodeLook>();
  for (const look of first) if (look.answer !== undefined) known.set(look.answer.node, look);
  if (known.size === 0) return { nodes: [], problems: first.map(problemOf) };
  const addresses = addressesOf([...known.values()]);
  const nodes = await Promise.all(
    [...addresses].map(async ([id, address]): Promise<NodeLook> => {
      const look = known.get(id) ?? first.find((each) => each.address === address);
      const { answer, problem } = look ?? (await ask(address, timeoutMs, login));
      if (answer === undefined || answer.node === id) {
        return { id, address: look?.address ?? address, answer, problem };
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

function problemOf({ address, problem }: NodeLook): string {
  return `${address}: ${problem}`;
}

/** Returns the HTTP address of every member listed in any response. */
function addressesOf(looks: readonly NodeLook[]): Map<string, string> {
  const addresses = new Map<string, string>();
  for (const { answer } of looks) {
    for (const { id, host, httpPort } of answer!.members) {
      // A member without an HTTP port is visible only through its peers.
      if (httpPort > 0 && !addresses.has(id)) addresses.set(id, addressWords(host, httpPort));
    }
  }
  return addresses;
}

async function ask(address: string, timeoutMs: number, login: Login | undefined): Promise<NodeLook> {
  try {
    const response = await httpCall(address, '/status', { timeoutMs, login });
    const body = await wholeText(response);
    if (response.status !== 200) return failed(address, `answered HTTP ${response.status}`);
    const answer = JSON.parse(body) as Partial<StatusAnswer>;
    if (typeof answer.node !== 'string' || !Array.isArray(answer.members)) {
      return failed(address, 'it is not a Dure node, or runs an incompatible version');
    }
    return { id: answer.node, address, answer: answer as StatusAnswer, problem: '' };
  } catch (error) {
    const isNonsense = error instanceof SyntaxError;
    const problem = isNonsense
      ? 'it is not a Dure node: the response is not JSON'
      : problemWords(error, timeoutMs);
    return failed(address, problem);
  }
}

function failed(address: string, problem: string): NodeLook {
  return { id: '', address, answer: undefined, problem };
}
