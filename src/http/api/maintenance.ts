/** `PUT /v1/maintenance`: opens or closes the window in which no member is replaced automatically. */

import type { FastifyInstance } from 'fastify';
import { z } from 'zod';
import { MAINTENANCE_MS_MAX } from '../../node/api/maintenance.ts';
import type { Authenticator } from './authentication.ts';
import { parseBody } from './body.ts';
import { CHANGE_PROBLEMS, jsonRequest, jsonResponse } from './openapi-parts.ts';
import { MEMBERSHIP } from './route-access.ts';
import { validate } from './schemas.ts';

export interface MaintenanceWindow {
  readonly durationMs: number;
}

export const MAINTENANCE_WINDOW: z.ZodType<MaintenanceWindow> = z.strictObject({
  durationMs: z
    .int()
    .min(0)
    .max(MAINTENANCE_MS_MAX)
    .meta({ description: 'The length of the window, from now. 0 closes it.' }),
});

export function addMaintenanceRoute(app: FastifyInstance, authenticator: Authenticator): void {
  app.put('/maintenance', MEMBERSHIP, async (request): Promise<MaintenanceWindow> => {
    validate(z.strictObject({}), request.query, 'query');
    const window = parseBody(MAINTENANCE_WINDOW, request);
    request.isIdempotent = true;
    await authenticator.nodeFor(request).setMaintenance(window.durationMs);
    return window;
  });
}

/** Returns the OpenAPI path item. */
export function maintenancePath(): object {
  return {
    put: {
      operationId: 'setMaintenance',
      summary: 'Open or close a maintenance window',
      description:
        'While the window is open, no member that is down is replaced automatically. It takes the place of any other window.',
      requestBody: jsonRequest('MaintenanceWindow'),
      responses: {
        200: jsonResponse('The cluster has agreed on the window.', 'MaintenanceWindow'),
        ...CHANGE_PROBLEMS,
      },
    },
  };
}
