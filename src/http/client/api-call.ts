/**
 * Calls the HTTP data API, and turns failures into messages for the operator.
 *
 * Any node can accept a change and propagate it, so nodes are tried in order until one accepts. If an outcome
 * is unknown, no further node is tried.
 */

import type { ProblemBody } from '../api/problem.ts';
import {
  describeCallError,
  hasCredentials,
  httpCall,
  type Login,
  readBodyText,
  wasNotSent,
} from './http-call.ts';
import type { NodeReport } from './status-fetch.ts';

const readTimeoutMs = 2000;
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
  readonly redisCommand?: string;
}

/** A node's response: the body, or an error message and whether the call may be retried on another node. */
export type Reply<T> = { readonly body: T } | { readonly problem: string; readonly mayTryAnother: boolean };

export async function callNode<T>(
  { id, address }: Pick<NodeReport, 'id' | 'address'>,
  call: NodeCall,
  login: Login | undefined,
): Promise<Reply<T>> {
  const timeoutMs = call.timeoutMs ?? (call.method === 'GET' ? readTimeoutMs : changeTimeoutMs);
  let text: string;
  let status: number;
  try {
    const answer = await httpCall(address, call.path, { ...call, login, timeoutMs });
    status = answer.status;
    text = await readBodyText(answer);
  } catch (error) {
    const isUnsent = wasNotSent(error);
    const caveat = isUnsent || call.method === 'GET' ? '' : '; the change may or may not have been accepted';
    return {
      problem: `${id} (${address}): ${describeCallError(error, timeoutMs)}${caveat}`,
      mayTryAnother: isUnsent,
    };
  }
  try {
    const body: unknown = JSON.parse(text);
    if (status === 200) return { body: body as T };
    return errorReply(
      `${id} (${address})`,
      status,
      body as Partial<ProblemBody>,
      hasCredentials(login),
      call.redisCommand,
    );
  } catch {
    return { problem: `${id} (${address}) answered HTTP ${status} without JSON`, mayTryAnother: false };
  }
}

/** The node that accepted a call and its response, or one error message for each node tried. */
export type CallResult<T> =
  { readonly id: string; readonly body: T } | { readonly problems: readonly string[] };

/** Tries the nodes in order until one accepts the call, or fails in a way that rules out a retry. */
export async function callWithFailover<T>(
  nodes: Iterable<Pick<NodeReport, 'id' | 'address'>>,
  call: NodeCall,
  login: Login | undefined,
): Promise<CallResult<T>> {
  const problems: string[] = [];
  for (const { id, address } of nodes) {
    const reply = await callNode<T>({ id, address }, call, login);
    if ('body' in reply) return { id, body: reply.body };
    problems.push(reply.problem);
    if (!reply.mayTryAnother) break;
  }
  return { problems };
}

/** Converts an error response into a message. */
function errorReply(
  nodeLabel: string,
  status: number,
  { code, detail, outcome, retryable }: Partial<ProblemBody>,
  sentCredentials: boolean,
  redisCommand: string | undefined,
): Reply<never> {
  const mayTryAnother = outcome !== 'unknown' && retryable === true;
  if (code === 'unauthorized') {
    const problem = sentCredentials
      ? 'the cluster rejected this password (DURE_PASSWORD, or the one in the configuration)'
      : 'the cluster requires a password: pass its configuration with --config, or set DURE_PASSWORD';
    return { problem, mayTryAnother: false };
  }
  // If the data API is disabled, the route itself is missing.
  if (status === 404 && (code === undefined || code === 'no-such-page')) {
    const message = 'does not serve the data API (http.api)';
    const advice = redisCommand === undefined ? '' : `; ${redisCommand} at its Redis port does the same`;
    return { problem: `${nodeLabel} ${message}${advice}`, mayTryAnother: true };
  }
  // An invalid request is not the node's fault, so do not name the node.
  if (code === 'invalid') return { problem: String(detail), mayTryAnother: false };
  return { problem: `${nodeLabel}: ${detail ?? `HTTP ${status}`}`, mayTryAnother };
}
