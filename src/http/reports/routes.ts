/**
 * `GET /v1/top` and `GET /v1/usage`: reports on the keys of the whole cluster. The node that is asked collects each member's part
 * from `GET /v1/top/member` or `GET /v1/usage/member`, which are internal.
 */

import type { TLSSocket } from 'node:tls';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { Statistics } from '../../commands/monitoring/statistics.ts';
import type { NodeApi } from '../../node/api/api.ts';
import type { Storage } from '../../ports/storage.ts';
import type { Authenticator } from '../api/authentication.ts';
import { Problem } from '../api/problem.ts';
import { LIST_POLICIES, needing } from '../api/route-access.ts';
import { validate } from '../api/schemas.ts';
import type { CallTls } from '../client/call-tls.ts';
import { REAL_ENVIRONMENT, type ReportEnvironment } from './environment.ts';
import { REPORT_DEFAULTS } from './limits.ts';
import { type AskMember, memberAsker } from './members.ts';
import { MEMBER_QUERY, type MemberQuery, REPORT_QUERY, type ReportQuery } from './schemas.ts';
import { Selection } from './selection.ts';
import { StorageSampler } from './storage-sampler.ts';
import { clusterTop, sampleAccesses } from './top.ts';
import { clusterUsage, samplePartitions } from './usage.ts';

export interface ReportSources {
  readonly statistics: Statistics;
  readonly storage: Storage;
  /** Protects the login that is forwarded to the other members. */
  readonly tls: CallTls;
  readonly environment?: ReportEnvironment;
}

export const REPORT_METHODS: readonly (readonly [path: string, methods: string])[] = [
  ['/v1/top', 'GET, HEAD'],
  ['/v1/usage', 'GET, HEAD'],
];

/** @param hasDataApi if false, the reports are only for administrators, like `/v1/activity` */
export function addReportRoutes(
  app: FastifyInstance,
  node: NodeApi,
  authenticator: Authenticator,
  { statistics, storage, tls, environment = REAL_ENVIRONMENT }: ReportSources,
  hasDataApi: boolean,
): void {
  const access = needing(['scan', '0'], ...(hasDataApi ? [] : [LIST_POLICIES]));
  const add = <Part>(
    path: string,
    sample: (selection: Selection, query: MemberQuery, signal: AbortSignal) => Promise<Part>,
    collect: (
      node: NodeApi,
      query: ReportQuery,
      selection: Selection,
      ask: AskMember<Part>,
    ) => Promise<object>,
  ): void => {
    const begin = (request: FastifyRequest, reply: FastifyReply, query: ReportQuery) => {
      const { isRestricted, covers } = authenticator.nodeFor(request).reportScope(query.db);
      reply.header('cache-control', 'private, no-store');
      const ended = new AbortController();
      reply.raw.once('close', () => ended.abort());
      return { isRestricted, selection: new Selection(query, covers), signal: ended.signal };
    };
    app.get(path, access, async (request, reply) => {
      const query = validate(REPORT_QUERY, request.query, 'query');
      const { isRestricted, selection, signal } = begin(request, reply, query);
      const { authorization } = request.headers;
      // A password that has arrived over TLS is not passed on in plain text.
      const needsTls =
        authorization !== undefined && (request.socket as Partial<TLSSocket>).encrypted === true;
      const ask = memberAsker(
        {
          self: node.id,
          answer: (own) => sample(selection, own, signal),
          path: `/v1${path}/member`,
          authorization,
          tls: needsTls ? { ...tls, requiredFor: 'secrets' } : tls,
        },
        environment,
      );
      return { isRestricted, ...(await collect(node, query, selection, ask)) };
    });
    app.get(`${path}/member`, access, async (request, reply) => {
      const query = validate(MEMBER_QUERY, request.query, 'query');
      const { selection, signal } = begin(request, reply, query);
      if (query.node !== node.id)
        throw new Problem('invalid', `a different node answers at its address: ${node.id}`);
      return sample(selection, query, signal);
    });
  };
  add(
    '/top',
    (selection, { seconds = REPORT_DEFAULTS.topSeconds }, signal) =>
      sampleAccesses(node, statistics, environment, selection, seconds, signal),
    clusterTop,
  );
  const sampler = new StorageSampler(node, storage, environment);
  add(
    '/usage',
    (selection, query, signal) => samplePartitions(node, sampler, selection, query, signal),
    clusterUsage,
  );
}
