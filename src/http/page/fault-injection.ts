/**
 * Fault injection routes for the status page. `POST /app/nodes` kills, freezes, isolates, slows down, revives
 * or adds a node. `POST /app/nodes/{id}/batch` and `…/transactions` proxy a request to the same `/v1` route
 * on that node, and `GET /app/nodes/{id}/status` returns its `/status`.
 *
 * `POST /app/tour` begins a guided tour, which lasts as long as the response stays open. Its header `Dure-Tour` has an id,
 * which the tour's requests repeat. When the tour ends, the supervisor undoes those requests (`src/main/dev/tour-keeper.ts`).
 *
 * They work only under `dure dev` (`src/main/dev/fault-injection.ts`). Other nodes return 404, and the page
 * hides the controls.
 */

import type { FastifyInstance, FastifyRequest } from 'fastify';
import { z } from 'zod';
import type { MemberView, NodeApi } from '../../node/api/api.ts';
import type { Authenticator } from '../api/authentication.ts';
import { noRouteProblem } from '../api/data-api.ts';
import { Problem } from '../api/problem.ts';
import { MEMBERSHIP, PER_OPERATION, servedWhile } from '../api/route-access.ts';
import { validate } from '../api/schemas.ts';

/**
 * `revive` resumes a frozen node or restarts a killed one. `cut` isolates a node from its peers, `slow`
 * delays its peer traffic, and `mend` undoes both. `cut-site` and `mend-site` do so for the links between a node's
 * site and the others. `add` starts another node.
 */
export type FaultAction =
  'kill' | 'freeze' | 'revive' | 'cut' | 'slow' | 'mend' | 'cut-site' | 'mend-site' | 'add';

/** What the supervisor knows, and the cluster cannot observe. */
export interface DevState {
  /** By node id. `kill` stands for any exit. An `external` node was started by hand, so its links cannot be changed. */
  readonly faults: Readonly<Record<string, 'kill' | 'freeze' | 'cut' | 'slow' | 'cut-site' | 'external'>>;
  readonly tour?: 'running' | 'restoring' | undefined;
}

export interface RunningTour {
  readonly id: string;
  /** Resolves when the tour has ended, for any reason. */
  readonly ended: Promise<void>;
  end(): void;
}

export interface FaultInjector {
  readonly isAvailable: boolean;
  readonly state: DevState;
  /** Resolves to undefined if another tour has not ended yet. */
  beginTour(authorization: string | undefined): Promise<RunningTour | undefined>;
  /** Reports keys to delete when the tour ends. */
  recordKeys(tourId: string, keys: readonly string[]): void;
  /** Asks the supervisor to apply the action. @param id a member's id; empty for `add` */
  inject(id: string, action: FaultAction, tourId: string | undefined): void;
  /**
   * Sends a request directly to a node, as a client on its side of a network partition would.
   * @param path includes the query
   * @param body sent as JSON in a POST; if undefined, the request is a GET
   */
  proxy(
    member: Pick<MemberView, 'host' | 'httpPort'>,
    path: string,
    body: unknown,
    authorization: string | undefined,
  ): Promise<{ readonly status: number; readonly text: string }>;
}

/** The `/v1` routes that may be proxied. */
const proxiedRoutes: ReadonlySet<string> = new Set(['batch', 'transactions']);

const BODY: z.ZodType<{ id: string; treatment: FaultAction }> = z.discriminatedUnion('treatment', [
  z.strictObject({
    id: z.string(),
    treatment: z.enum(['kill', 'freeze', 'revive', 'cut', 'slow', 'mend', 'cut-site', 'mend-site']),
  }),
  z.strictObject({ id: z.literal('').default(''), treatment: z.literal('add') }),
]);

const OPERATIONS = z.object({ operations: z.array(z.object({ op: z.string(), key: z.string().max(256) })) });

function tourOf({ headers }: FastifyRequest): string | undefined {
  const id = headers['dure-tour'];
  return typeof id === 'string' ? id : undefined;
}

/**
 * Adds the routes. Injecting a fault requires permission to change membership, and is recorded in the audit
 * log.
 */
export function addFaultInjectionRoutes(
  app: FastifyInstance,
  node: NodeApi,
  authenticator: Authenticator,
  injector: FaultInjector,
): void {
  const injecting = servedWhile(() => injector.isAvailable, MEMBERSHIP);
  // The node that receives a proxied request authorizes it.
  const proxying = servedWhile(() => injector.isAvailable, PER_OPERATION);
  app.post('/app/nodes', injecting, async (request, reply) => {
    const { id, treatment: action } = validate(BODY, request.body, 'body');
    authenticator.nodeFor(request).audit(`node|${action}`, id);
    if (action !== 'add' && !node.members().some((member) => member.id === id)) {
      throw new Problem('invalid', `there is no node ${id}; nothing was done`, 'fail');
    }
    injector.inject(id, action, tourOf(request));
    return reply.code(204).send();
  });
  app.post('/app/tour', injecting, async (request, reply) => {
    authenticator.nodeFor(request).audit('node|tour', '');
    const tour = await injector.beginTour(request.headers.authorization);
    if (tour === undefined)
      throw new Problem('unavailable', 'another tour is running; nothing was done', 'fail');
    reply.hijack();
    const { socket } = request.raw;
    // The browser may have left while the supervisor was asked.
    if (socket.destroyed) return tour.end();
    socket.setTimeout(0);
    reply.raw.once('close', () => tour.end());
    reply.raw.writeHead(200, {
      'content-type': 'text/plain',
      'x-content-type-options': 'nosniff',
      connection: 'close',
      'dure-tour': tour.id,
    });
    reply.raw.write('\n');
    tour.ended.then(() => reply.raw.end());
  });
  // The browser lets the page call only the node that served it, but the tours need both sides of a network
  // partition.
  app.post<{ Params: { id: string; route: string } }>(
    '/app/nodes/:id/:route',
    proxying,
    async (request, reply) => {
      const { id, route } = request.params;
      const member = node.members().find((each) => each.id === id);
      if (member === undefined || !proxiedRoutes.has(route)) throw noRouteProblem(new Map(), request);
      const { search } = new URL(request.url, 'http://node');
      const { authorization } = request.headers;
      const tourId = tourOf(request);
      const operations = OPERATIONS.safeParse(request.body).data?.operations ?? [];
      const keys = operations.filter(({ op }) => op !== 'get').map(({ key }) => key);
      const recordKeys = (): void => {
        if (tourId !== undefined && keys.length > 0) injector.recordKeys(tourId, keys);
      };
      // Before the write in case this node dies, and after it in case the tour ends meanwhile.
      recordKeys();
      const { status, text } = await injector
        .proxy(member, `/v1/${route}${search}`, request.body ?? {}, authorization)
        .finally(recordKeys);
      return reply.code(status).type('application/json').send(text);
    },
  );
  // The cluster overview is cached and merged, whereas the tours follow each node's own view as it changes.
  app.get<{ Params: { id: string } }>('/app/nodes/:id/status', proxying, async (request, reply) => {
    const member = node.members().find((each) => each.id === request.params.id);
    if (member === undefined) throw noRouteProblem(new Map(), request);
    const { status, text } = await injector.proxy(member, '/status', undefined, undefined);
    return reply.code(status).header('cache-control', 'no-store').type('application/json').send(text);
  });
}
