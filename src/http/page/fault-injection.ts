/**
 * `POST /app/nodes`: kills, freezes, cuts off, slows down or brings back a node of `dure dev`, or starts one more, from the page.
 * `POST /app/nodes/{id}/batch` and `…/transactions` ask one of them what `/v1` there would. Only `dure dev` can do that
 * (`src/main/dev/fault-injection.ts`); at other nodes there are no such routes to be seen, and no button.
 */

import type { FastifyInstance } from 'fastify';
import { z } from 'zod';
import type { MemberView, NodeApi } from '../../node/api/api.ts';
import type { Reception } from '../api/authentication.ts';
import { notThere } from '../api/data-api.ts';
import { Problem } from '../api/problem.ts';
import { checked } from '../api/schemas.ts';

/**
 * `revive`: goes on after `freeze`, or is started again after `kill`. `cut`: no other node is reached; `slow`:
 * all between it and others takes longer; `mend`: neither. `add`: one more node joins.
 */
export type TreatmentWord = 'kill' | 'freeze' | 'revive' | 'cut' | 'slow' | 'mend' | 'add';

export interface Treat {
  readonly isPossible: boolean;
  /** @param id of a member; empty for `add` */
  hand(id: string, treatment: TreatmentWord): void;
  /**
   * Sends a request to a node, as a client would that stands beside it.
   * @param path with its query @param body to be sent as JSON
   */
  ask(
    member: Pick<MemberView, 'host' | 'httpPort'>,
    path: string,
    body: unknown,
    authorization: string | undefined,
  ): Promise<{ readonly status: number; readonly text: string }>;
}

/** What another node may be asked from the page: routes of `/v1`. */
const askable: ReadonlySet<string> = new Set(['batch', 'transactions']);

const BODY: z.ZodType<{ id: string; treatment: TreatmentWord }> = z.discriminatedUnion('treatment', [
  z.strictObject({ id: z.string(), treatment: z.enum(['kill', 'freeze', 'revive', 'cut', 'slow', 'mend']) }),
  z.strictObject({ id: z.literal('').default(''), treatment: z.literal('add') }),
]);

/** Adds the route. It is for those who may change the members, and the audit log has who used it. */
export function addTreatment(app: FastifyInstance, node: NodeApi, reception: Reception, treat: Treat): void {
  app.post('/app/nodes', async (request, reply) => {
    if (!treat.isPossible) throw notThere(new Map(), request);
    const user = await reception.admit(request);
    const { id, treatment } = checked(BODY, request.body, 'body');
    user.askToTreat(treatment, id);
    if (treatment !== 'add' && !node.members().some((member) => member.id === id)) {
      throw new Problem('invalid', `there is no node ${id}; nothing was done`, 'fail');
    }
    treat.hand(id, treatment);
    return reply.code(204).send();
  });
  // A browser lets the page ask the node that it came from and no other, but a cut network has two sides.
  app.post<{ Params: { id: string; route: string } }>('/app/nodes/:id/:route', async (request, reply) => {
    const { id, route } = request.params;
    const member = node.members().find((each) => each.id === id);
    if (!treat.isPossible || member === undefined || !askable.has(route)) throw notThere(new Map(), request);
    await reception.admit(request);
    const { search } = new URL(request.url, 'http://node');
    const { authorization } = request.headers;
    const { status, text } = await treat.ask(member, `/v1/${route}${search}`, request.body, authorization);
    return reply.code(status).type('application/json').send(text);
  });
}
