/**
 * Calls the HTTP data API on behalf of a CLI command, and turns failures into messages.
 *
 * Any node can accept a change and propagate it, so nodes are tried in order until one accepts. If an outcome
 * is unknown, no further node is tried.
 */

import type { ProblemBody } from '../../http/api/problem.ts';
import {
  hasCredentials,
  httpCall,
  type Login,
  problemWords,
  wasNotSent,
  wholeText,
} from '../common/http-call.ts';
import { findSeeds, loginOf, nobodyWords, type Output, type SeedOptions } from './cluster-seeds.ts';
import { lookAtCluster, type NodeLook } from './status-fetch.ts';

const lookTimeoutMs = 2000;
/** A node may wait several seconds for its peers. */
const changeTimeoutMs = 15_000;

export interface NodeCall {
  readonly path: string;
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  readonly body?: unknown;
  /** See `HttpCall`. */
  readonly isSecret?: boolean;
  /** Default: 2 s for GET, 15 s otherwise. */
  readonly timeoutMs?: number;
  /** The equivalent Redis command, suggested if the data API is unavailable. */
  readonly byHand?: string;
}

/**
 * Discovers the nodes and resolves the login. If no node responds, prints an error and returns undefined.
 *
 * @param command the subcommand to name in the error message
 */
export async function nodesOf(
  options: SeedOptions,
  command: string,
  complain: Output,
): Promise<{ nodes: readonly NodeLook[]; login: Login | undefined } | undefined> {
  const seeds = findSeeds(options, complain);
  if (seeds === undefined) return undefined;
  const login = loginOf(options);
  const look = await lookAtCluster(seeds, lookTimeoutMs, login);
  if (look.nodes.some(({ answer }) => answer !== undefined)) {
    return { nodes: look.nodes, login };
  }
  complain.write(nobodyWords(look, command));
  return undefined;
}

/** A node's response: the body, or an error message and whether the call may be retried on another node. */
export type Reply<T> = { readonly body: T } | { readonly problem: string; readonly mayAskAnother: boolean };

export async function askNode<T>(
  { id, address }: Pick<NodeLook, 'id' | 'address'>,
  call: NodeCall,
  login: Login | undefined,
): Promise<Reply<T>> {
  const timeoutMs = call.timeoutMs ?? (call.method === 'GET' ? lookTimeoutMs : changeTimeoutMs);
  let text: string;
  let status: number;
  try {
    const answer = await httpCall(address, call.path, { ...call, login, timeoutMs });
    status = answer.status;
    text = await wholeText(answer);
  } catch (error) {
    const isRefused = wasNotSent(error);
    const perhaps =
      isRefused || call.method === 'GET' ? '' : '; the change may or may not have been accepted';
    return {
      problem: `${id} (${address}): ${problemWords(error, timeoutMs)}${perhaps}`,
      mayAskAnother: isRefused,
    };
  }
  try {
    const body: unknown = JSON.parse(text);
    if (status === 200) return { body: body as T };
    return refusal(
      `${id} (${address})`,
      status,
      body as Partial<ProblemBody>,
      hasCredentials(login),
      call.byHand,
    );
  } catch {
    return { problem: `${id} (${address}) answered HTTP ${status} without JSON`, mayAskAnother: false };
  }
}

/** The node that accepted a call and its response, or one error message for each node tried. */
export type Taken<T> = { readonly id: string; readonly body: T } | { readonly problems: readonly string[] };

/** Tries the nodes in order until one accepts the call, or fails in a way that rules out a retry. */
export async function askInTurn<T>(
  nodes: Iterable<Pick<NodeLook, 'id' | 'address'>>,
  call: NodeCall,
  login: Login | undefined,
): Promise<Taken<T>> {
  const problems: string[] = [];
  for (const { id, address } of nodes) {
    const reply = await askNode<T>({ id, address }, call, login);
    if ('body' in reply) return { id, body: reply.body };
    problems.push(reply.problem);
    if (!reply.mayAskAnother) break;
  }
  return { problems };
}

/** Converts an error response into a message. */
function refusal(
  who: string,
  status: number,
  { code, detail, outcome, retryable }: Partial<ProblemBody>,
  isShown: boolean,
  byHand: string | undefined,
): Reply<never> {
  const mayAskAnother = outcome !== 'unknown' && retryable === true;
  if (code === 'unauthorized') {
    const problem = isShown
      ? 'the cluster rejected this password (DURE_PASSWORD, or the one in the configuration)'
      : 'the cluster requires a password: pass its configuration with --config, or set DURE_PASSWORD';
    return { problem, mayAskAnother: false };
  }
  // If the data API is disabled, the route itself is missing.
  if (status === 404 && (code === undefined || code === 'no-such-page')) {
    const words = 'does not serve the data API (http.api), or runs an older version';
    const advice = byHand === undefined ? '' : `; ${byHand} at its Redis port does the same`;
    return { problem: `${who} ${words}${advice}`, mayAskAnother: true };
  }
  // An invalid request is not the node's fault, so do not name the node.
  if (code === 'invalid') return { problem: String(detail), mayAskAnother: false };
  return { problem: `${who}: ${detail ?? `HTTP ${status}`}`, mayAskAnother };
}
