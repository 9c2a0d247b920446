/**
 * `POST /v1/nodes/:id/drain`: stops a node from accepting requests before it is shut down.
 *
 * Unlike the other routes under `/v1/nodes`, this one must be sent to the node itself, because it does not
 * change the topology. Any other node rejects it and names the right address.
 */

import type { FastifyInstance } from 'fastify';
import { z } from 'zod';
import { formatAddress } from '../../base/address.ts';
import type { Authenticator } from './authentication.ts';
import { memberIdOf, parseBody } from './body.ts';
import { jsonRequest, jsonResponse, problems } from './openapi-parts.ts';
import { Problem } from './problem.ts';
import { needing } from './route-access.ts';
import { validate } from './schemas.ts';
import { ID_PARAMETER } from './topology-schemas.ts';
import type { UserNode } from './user-node.ts';

/** Limit on the grace period in milliseconds, so that the drain ends within the response time limit. */
export const GRACE_MS_MAX = 45_000;

export const DRAIN_REQUEST: z.ZodType<{ readonly graceMs: number }> = z.strictObject({
  graceMs: z.int().min(0).max(GRACE_MS_MAX).default(0).meta({
    description:
      'Grace period during which the node still accepts requests but reports that it is not ready.',
  }),
});

/** The response, sent once the node is drained. */
export interface DrainResponse {
  readonly node: string;
  readonly drained: true;
  readonly unfinished: number;
}

export const DRAIN_RESPONSE: z.ZodType<DrainResponse> = z.object({
  node: z.string(),
  drained: z.literal(true),
  unfinished: z.int().min(0).meta({ description: 'Requests that did not complete within two seconds.' }),
});

/** @param drain see `NodeProcess.drain` */
export function addDrainRoute(
  app: FastifyInstance,
  authenticator: Authenticator,
  drain: (graceMs: number) => Promise<number>,
): void {
  app.post('/nodes/:id/drain', needing(['shutdown']), async (request): Promise<DrainResponse> => {
    const id = memberIdOf(request);
    const node = authenticator.nodeFor(request);
    validate(z.strictObject({}), request.query, 'query');
    const { graceMs } = parseBody(DRAIN_REQUEST, request);
    if (id !== node.info.id) throw new Problem('invalid', wrongNodeMessage(node, id), 'fail');
    node.audit('drain', id);
    return { node: id, drained: true, unfinished: await drain(graceMs) };
  });
}

function wrongNodeMessage(node: UserNode, id: string): string {
  const member = node.info.topology.members.find((each) => each.id === id);
  if (member === undefined) return `${id} is not a member; nothing was done`;
  const { host, httpPort } = member;
  const address = `http://${formatAddress(host, httpPort)}`;
  const where = httpPort === 0 ? 'it has no HTTP port: stop its process' : `ask it at ${address}`;
  return `this is ${node.info.id}, and only ${id} itself can drain; ${where}; nothing was done`;
}

/** Returns the OpenAPI path item. */
export function drainPath(): object {
  return {
    parameters: [ID_PARAMETER],
    post: {
      operationId: 'drainNode',
      summary: 'Drain a node before shutdown',
      description:
        'Must be sent to the node itself. It reports not ready, stops accepting requests, completes those in flight, ' +
        'and then responds. It remains a member, and stays drained until it is restarted.',
      requestBody: jsonRequest('NodeDrain', false),
      responses: {
        200: jsonResponse('The node is drained.', 'NodeDrained'),
        ...problems('body-too-large', 'unsupported-media-type'),
      },
    },
  };
}
