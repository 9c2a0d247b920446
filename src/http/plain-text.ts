/**
 * Enforces `tls.required` on the HTTP port: no data, password or join token may cross the network in plain
 * text.
 *
 * By the time a request is rejected, its password has already been exposed. So a caller first sends `HEAD` to
 * `TLS_PROBE_PATH` without credentials, and learns from the response how to protect them
 * (`src/http/client/call-tls.ts`).
 */

import type { TLSSocket } from 'node:tls';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { isLoopback } from '../base/loopback.ts';
import { Problem } from './api/problem.ts';
// It declares `FastifyRequest.route`.
import type {} from './api/request-state.ts';

/** Every response on this path has the two headers below, also a refusal. */
export const TLS_PROBE_PATH = '/v1/activity';
/** `required` if `tls.required` is set. */
export const TLS_HEADER = 'dure-tls';
/** `host:port` of the peer port, if it serves HTTP to nodes that present a certificate of the cluster. */
export const PEER_ADDRESS_HEADER = 'dure-peer-address';

export interface PlainTextRules {
  readonly tlsRequired: boolean;
  readonly peerAddress: string | undefined;
  /** Whether the default user needs a password. */
  readonly needsLogin: () => boolean;
}

/** Routes for members and policies. They hold no client data. */
const adminRoutes = ['/v1/topology', '/v1/nodes', '/v1/policies', '/repair'];

/**
 * Applies the rules to a request before it is authenticated.
 * @returns true if the request was answered
 * @throws Problem `tls-required`
 */
export function checkPlainText(request: FastifyRequest, reply: FastifyReply, rules: PlainTextRules): boolean {
  const { method, headers, raw } = request;
  const { url = '' } = request.route;
  if (request.url === TLS_PROBE_PATH) {
    if (rules.tlsRequired) reply.header(TLS_HEADER, 'required');
    if (rules.peerAddress !== undefined) reply.header(PEER_ADDRESS_HEADER, rules.peerAddress);
  }
  if (!rules.tlsRequired) return false;
  if ((raw.socket as Partial<TLSSocket>).encrypted === true || isLoopback(raw.socket.remoteAddress))
    return false;
  if (url === '/' && rules.needsLogin()) {
    // The page has a login form.
    reply.redirect(`https://${headers.host}/`, 307);
    return true;
  }
  const isRead = method === 'GET' || method === 'HEAD';
  if (isRead && (url === '/v1/topology' || !url.startsWith('/v1/'))) {
    // These need no login. A password that crossed the network in plain text must grant nothing, so it is ignored.
    delete headers.authorization;
    return false;
  }
  if (url === '/v1/nodes/token') throw tlsRequiredProblem('issues join tokens to');
  if (headers.authorization !== undefined || rules.needsLogin())
    throw tlsRequiredProblem('accepts passwords from');
  if (url.startsWith('/v1/') && !adminRoutes.some((route) => url.startsWith(route)))
    throw tlsRequiredProblem('accepts data requests from');
  return false;
}

function tlsRequiredProblem(verb: string): Problem {
  return new Problem('tls-required', `this node ${verb} other machines over https:// only; nothing was done`);
}
