/**
 * CORS (Fetch standard) for the origins in `http.origins`: lets their pages read responses and Dure's
 * response headers.
 *
 * A browser sends a preflight (`OPTIONS` with `Access-Control-Request-Method`) before any request that a form
 * could not send. A preflight has no credentials, so it is answered before authentication.
 * `Access-Control-Allow-Credentials` is never sent: Dure uses no cookies, and a page sets `Authorization`
 * itself.
 */

import type { FastifyReply, FastifyRequest } from 'fastify';

/** Response headers that scripts may read, in addition to the CORS-safelisted ones. */
const exposedHeaders = [
  'ETag',
  'Dure-Context',
  'Dure-Siblings',
  'Dure-Type',
  'Dure-Written-At',
  'Dure-Expires-At',
  'Dure-Outcome',
  'Retry-After',
  'Allow',
  'Accept-Patch',
].join(', ');

const methods = 'GET, HEAD, PUT, PATCH, POST, DELETE';
/** How long a browser may cache a preflight response, in seconds. */
const preflightSeconds = 600;

/** Appends a request header's name to `Vary`. */
export function addVary(reply: FastifyReply, name: string): void {
  const before = reply.getHeader('vary');
  reply.header('vary', before === undefined ? name : `${before}, ${name}`);
}

/** Sets the headers that let a page from an allowed origin read the response. */
export function addCorsHeaders(request: FastifyRequest, reply: FastifyReply): void {
  reply
    .header('access-control-allow-origin', request.headers.origin)
    .header('access-control-expose-headers', exposedHeaders);
}

export function isPreflight({ method, headers }: FastifyRequest): boolean {
  return method === 'OPTIONS' && headers['access-control-request-method'] !== undefined;
}

/** Responds to a preflight from an allowed origin. */
export function sendPreflightResponse({ headers }: FastifyRequest, reply: FastifyReply): FastifyReply {
  const requested = headers['access-control-request-headers'];
  reply
    .removeHeader('access-control-expose-headers')
    .header('access-control-allow-methods', methods)
    .header('access-control-max-age', String(preflightSeconds));
  if (requested !== undefined) reply.header('access-control-allow-headers', requested);
  // Private Network Access: a public site is requesting a node in a private network.
  if (headers['access-control-request-private-network'] === 'true') {
    reply.header('access-control-allow-private-network', 'true');
  }
  return reply.code(204).send();
}
