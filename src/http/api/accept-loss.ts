/** `POST /v1/accept-loss`: lets the groups whose majority have lost their disks serve what remains. */

import type { FastifyInstance } from 'fastify';
import { z } from 'zod';
import type { LostDisk } from '../../node/api/lost-majority.ts';
import type { Authenticator } from './authentication.ts';
import { parseBody } from './body.ts';
import { CHANGE_PROBLEMS, jsonRequest, jsonResponse } from './openapi-parts.ts';
import { MEMBERSHIP } from './route-access.ts';
import { validate } from './schemas.ts';

export interface AcceptedLoss {
  readonly disks: readonly LostDisk[];
}

export const ACCEPTED_LOSS: z.ZodType<AcceptedLoss> = z.strictObject({
  disks: z
    .array(z.strictObject({ node: z.string(), id: z.int().min(0) }))
    .min(1)
    .meta({ description: 'The list `lostMajority.disks` of `GET /status`.' }),
});

export function addAcceptLossRoute(app: FastifyInstance, authenticator: Authenticator): void {
  app.post('/accept-loss', MEMBERSHIP, async (request): Promise<AcceptedLoss> => {
    validate(z.strictObject({}), request.query, 'query');
    const loss = parseBody(ACCEPTED_LOSS, request);
    request.isIdempotent = true;
    await authenticator.nodeFor(request).acceptLoss(loss.disks);
    return loss;
  });
}

/** Returns the OpenAPI path item. */
export function acceptLossPath(): object {
  return {
    post: {
      operationId: 'acceptLoss',
      summary: 'Accept the loss of most replicas of some keys',
      description:
        'The keys are served again from the remaining replicas, without the writes that only the lost disks held. The change feed ' +
        'begins a new generation. Repeating the request changes nothing.',
      requestBody: jsonRequest('AcceptedLoss'),
      responses: {
        200: jsonResponse('The cluster has agreed.', 'AcceptedLoss'),
        ...CHANGE_PROBLEMS,
      },
    },
  };
}
