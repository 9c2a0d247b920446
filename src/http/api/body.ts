/**
 * Request parsing for the routes under `/v1/nodes` and `/v1/topology`: the member id in the path, and the
 * JSON body.
 */

import type { FastifyRequest } from 'fastify';
import { z } from 'zod';
import { BYTES_EMPTY } from '../../base/bytes.ts';
import { decodeJsonBody, isJson, parseJsonBody } from './media.ts';
import { notDone } from './problem.ts';
import { validate } from './schemas.ts';
import { MEMBER_ID } from './topology-schemas.ts';

/** Returns the member id in the path. @throws Problem `invalid` */
export function memberIdOf({ params }: FastifyRequest): string {
  return validate(z.object({ id: MEMBER_ID }), params, 'address').id;
}

/** Parses and validates the JSON body. An empty body is treated as `{}`. @throws Problem */
export function parseBody<T>(schema: z.ZodType<T>, { headers, body }: FastifyRequest): T {
  const bytes = (body as Uint8Array | undefined) ?? BYTES_EMPTY;
  if (bytes.length === 0) return validate(schema, {}, 'body');
  if (!isJson(headers['content-type'])) {
    throw notDone('unsupported-media-type', 'send application/json');
  }
  return validate(schema, parseJsonBody(decodeJsonBody(bytes)), 'body');
}
