/**
 * `POST /v1/nodes/token`: issues a join token, which a joining node exchanges for a certificate.
 *
 * This file also rejects a join if the node's peer TLS mode is incompatible with the cluster's, because an
 * unreachable member would block every later membership change.
 */

import type { FastifyInstance, FastifyRequest } from 'fastify';
import { z } from 'zod';
import type { Authenticator } from './authentication.ts';
import { parseBody } from './body.ts';
import { jsonRequest, jsonResponse, problems } from './openapi-parts.ts';
import { notDone, Problem } from './problem.ts';
import { MEMBERSHIP } from './route-access.ts';
import { validate } from './schemas.ts';
import { JOIN, MEMBER_ID } from './topology-schemas.ts';

/** This node's peer TLS configuration. */
export interface PeerTlsView {
  /** True if peers must use TLS. */
  readonly isRequired: boolean;
  /** @throws CodedError `unavailable` if this node cannot sign certificates */
  makeToken(nodeId?: string): TokenResponse;
}

/** The header in which a joining node states its peer TLS mode: `tls` (TLS only) or `both`. */
export const PEERS_HEADER = 'dure-peers';

export interface TokenResponse {
  readonly token: string;
  readonly expiresAt: string;
}

export const TOKEN_REQUEST: z.ZodType<{ readonly id?: string | undefined }> = z.strictObject({
  id: MEMBER_ID.optional().meta({
    description:
      'Restricts the token to one member that lost its certificate. If omitted, any joining node can use it.',
  }),
});

export const TOKEN_RESPONSE: z.ZodType<TokenResponse> = z.object({
  token: z.string().meta({ description: 'A single-use token for the `join` setting.' }),
  expiresAt: z.string().meta({ format: 'date-time', example: '2026-11-21T12:00:00.000Z' }),
});

/** @param peers undefined if peer connections do not use TLS */
export function addJoinTokenRoute(
  app: FastifyInstance,
  authenticator: Authenticator,
  peers: PeerTlsView | undefined,
): void {
  app.post('/nodes/token', MEMBERSHIP, (request): TokenResponse => {
    authenticator.nodeFor(request).audit('token', '');
    validate(z.strictObject({}), request.query, 'query');
    const { id } = parseBody(TOKEN_REQUEST, request);
    if (peers !== undefined) return peers.makeToken(id);
    throw notDone('invalid', 'the nodes of this cluster need no token: they do not use TLS');
  });
  app.addHook('preHandler', (request, _reply, done) => {
    if (request.method === 'POST' && request.route.url === '/v1/nodes') checkJoiningMode(request, peers);
    done();
  });
}

/** @throws Problem `invalid` if a joining node and the cluster disagree on TLS */
function checkJoiningMode(request: FastifyRequest, peers: PeerTlsView | undefined): void {
  const joiningMode = request.headers[PEERS_HEADER];
  // Only the joining node itself sends `cluster`. Skip the check when an operator registers a node in
  // advance.
  if (parseBody(JOIN, request).cluster === undefined) return;
  if (peers?.isRequired === true && joiningMode === undefined)
    throw new Problem('invalid', tokenRequiredMessage, 'fail');
  if (peers === undefined && joiningMode === 'tls') throw new Problem('invalid', plainTextMessage, 'fail');
}

const tokenRequiredMessage =
  'the nodes of this cluster connect by TLS only: start the new one with --join and a token from "dure node token", ' +
  'run on the machine of a member; nothing was done';
const plainTextMessage =
  'the nodes of this cluster use plain text, but the new node requires TLS: set "insecure: true" on it; nothing was done';

/** Returns the OpenAPI path item. */
export function tokenPath(): object {
  return {
    post: {
      operationId: 'makeJoinToken',
      summary: 'Create a join token, which one new node exchanges for a certificate',
      description: 'Only a member that holds the CA key can create or verify a token.',
      requestBody: jsonRequest('TokenWish', false),
      responses: {
        200: jsonResponse('The token, for the `join` setting of the new node.', 'Token'),
        ...problems('body-too-large', 'unsupported-media-type'),
      },
    },
  };
}
