/**
 * What the hooks and handlers of one request share. It is stored in the request itself, because a long-lived map keyed by
 * requests would keep each of them alive beyond the young generation (`src/base/young-map.ts`).
 */

import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Charge } from './request-budget.ts';
import type { UserNode } from './user-node.ts';

declare module 'fastify' {
  interface FastifyRequest {
    /** `routeOptions`, whose getter builds a new object on each access. The first hook sets it. */
    route: FastifyRequest['routeOptions'];
    /** Set once the request is authenticated. Routes use `Authenticator.nodeFor`. */
    userNode: UserNode | undefined;
    /** Set while the request counts against the `RequestBudget`. */
    charge: Charge | undefined;
    /** True if the request is safe to retry even if its first attempt took effect. */
    isIdempotent: boolean | undefined;
  }
}

const fields = ['route', 'userNode', 'charge', 'isIdempotent'] satisfies (keyof FastifyRequest)[];

/** Declares the fields, so that all requests have the same shape. */
export function addRequestState(app: FastifyInstance): void {
  for (const field of fields) app.decorateRequest(field);
}
