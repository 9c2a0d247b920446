/**
 * The HTTP data API: registers the routes under `/v1`, their shared hooks, and `/openapi.json`.
 *
 * ```
 * request ─► Host and Origin checks (origin-check.ts) ─► access (route-access.ts) ─► concurrency limit (503)
 *         ─► body, within the route's size limit ─► handler ─► response or problem (problem.ts)
 * ```
 *
 * Fastify passes bodies through as bytes, and each route parses its own. `request-budget.ts` has the limits on
 * all requests together. If the data API is disabled, the topology routes remain, because nodes join through them.
 */

import type { FastifyError, FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { NodeApi } from '../../node/api/api.ts';
import type { Log } from '../../ports/log.ts';
import type { MemberAddress } from '../../topology/addresses.ts';
import { addReportRoutes, REPORT_METHODS, type ReportSources } from '../reports/routes.ts';
import { addAcceptLossRoute } from './accept-loss.ts';
import { type ActivitySources, addActivityRoute } from './activity.ts';
import type { Authenticator } from './authentication.ts';
import { addBatchRoute } from './batch.ts';
import { addChangesRoutes, CHANGES_ROUTE, FEED_ROUTE } from './changes.ts';
import { addDrainRoute } from './drain.ts';
import { addJoinTokenRoute, type PeerTlsView } from './join-tokens.ts';
import { KEY_ROUTE, POLICY_ROUTE } from './key.ts';
import { addListRoute } from './list.ts';
import { addMaintenanceRoute } from './maintenance.ts';
import { addMessageRoutes, MESSAGES_ROUTE } from './messages.ts';
import { openApiDocument } from './openapi.ts';
import { addPolicyRoutes } from './policies.ts';
import {
  notDone,
  PROBLEM_KINDS,
  PROBLEM_TYPE,
  Problem,
  problemBody,
  problemHeaders,
  problemOf,
  withRequestOutcome,
} from './problem.ts';
import { type DataApiLimits, RequestBudget } from './request-budget.ts';
import { PUBLIC } from './route-access.ts';
import { addKeyRoutes } from './single-key.ts';
import { addTopologyRoutes, TOPOLOGY_METHODS, topologyRoute } from './topology.ts';
import { addTransactionRoute, TRANSACTIONS_ROUTE } from './transactions.ts';

export interface DataApiDependencies {
  readonly node: NodeApi;
  readonly authenticator: Authenticator;
  readonly log: Log;
  /** The Dure version. */
  readonly version: string;
  readonly limits: DataApiLimits;
  /** If false, only the routes for cluster management and activity are served. */
  readonly data: boolean;
  /** Drains this node; see `NodeProcess.drain`. */
  readonly drain: (graceMs: number) => Promise<number>;
  /** Undefined if peer connections do not use TLS. */
  readonly peers?: PeerTlsView | undefined;
  /** See `TopologyResponse.presentAddresses`. */
  readonly presentAddresses?: (() => readonly MemberAddress[]) | undefined;
  /** Source of Redis client activity. If omitted, `/v1/activity` is not served. */
  readonly activity?: ActivitySources | undefined;
  /** If omitted, `/v1/top` and `/v1/usage` are not served. */
  readonly reports?: ReportSources | undefined;
}

export function addDataApi(app: FastifyInstance, deps: DataApiDependencies): void {
  if (deps.data) {
    app.get('/openapi.json', PUBLIC, (_request, reply) => {
      const secured = deps.authenticator.requiresPassword;
      return reply.type('application/json').send(JSON.stringify(openApiDocument({ ...deps, secured })));
    });
  }
  app.register(
    async (scope) => {
      const budget = new RequestBudget(deps.limits);
      addHooks(scope, deps, budget);
      addTopologyRoutes(scope, deps.authenticator, deps.node, deps.presentAddresses);
      addDrainRoute(scope, deps.authenticator, deps.drain);
      addMaintenanceRoute(scope, deps.authenticator);
      addAcceptLossRoute(scope, deps.authenticator);
      addJoinTokenRoute(scope, deps.authenticator, deps.peers);
      if (deps.activity !== undefined) addActivityRoute(scope, deps.node, deps.authenticator, deps.activity);
      if (deps.reports !== undefined)
        addReportRoutes(scope, deps.node, deps.authenticator, deps.reports, deps.data);
      if (!deps.data) return;
      addKeyRoutes(scope, deps.authenticator);
      addListRoute(scope, deps.authenticator);
      addBatchRoute(scope, deps.authenticator, deps.log, budget);
      addTransactionRoute(scope, deps.authenticator);
      addPolicyRoutes(scope, deps.authenticator);
      addMessageRoutes(scope, deps.authenticator);
      addChangesRoutes(scope, deps.authenticator);
    },
    { prefix: '/v1' },
  );
}

/** Streams of events are long-lived, and have limits of their own. */
const streamRoutes: ReadonlySet<string | undefined> = new Set([
  `/v1${MESSAGES_ROUTE}`,
  `/v1${CHANGES_ROUTE}`,
]);

function addHooks(scope: FastifyInstance, { log }: DataApiDependencies, budget: RequestBudget): void {
  // The server's hooks have run, so requests that wait for the login throttle do not count against the limit.
  scope.addHook('onRequest', (request, reply, done) => {
    const isBatch = countsAsBatch(request);
    budget.check(request, isBatch);
    if (request.method !== 'GET' || !streamRoutes.has(request.route.url)) budget.add(request, reply, isBatch);
    checkQuery(request.originalUrl);
    done();
  });
  scope.addHook('preParsing', (request, _reply, body, done) => done(null, budget.countedBody(request, body)));
  scope.addHook('onSend', (request, _reply, payload, done) =>
    done(null, budget.heldResponse(request, payload)),
  );
  scope.removeAllContentTypeParsers();
  scope.addContentTypeParser('*', { parseAs: 'buffer' }, (_request, body, done) => done(null, body));
  scope.setErrorHandler((error: FastifyError, request, reply) => sendProblem(error, request, reply, log));
  scope.setNotFoundHandler((request, reply) =>
    sendProblem(noRouteProblem(methods, request), request, reply, log),
  );
}

/** A transaction with a body up to this size counts as an ordinary request, not as a batch. */
const smallBodyBytes = 64 * 1024;

function countsAsBatch({ route, headers }: FastifyRequest): boolean {
  if (route.url === '/v1/batch') return true;
  // A body without `Content-Length` counts as large.
  const isSmall = Number(headers['content-length']) <= smallBodyBytes;
  return route.url === `/v1${TRANSACTIONS_ROUTE}` && !isSmall;
}

/**
 * Rejects invalid percent-encoding, because the query parser would treat `%FF` as three literal characters.
 * @throws Problem `invalid`
 */
function checkQuery(url: string): void {
  const at = url.indexOf('?');
  if (at < 0) return;
  try {
    decodeURIComponent(url.slice(at + 1));
  } catch {
    throw notDone('invalid', 'the query is not UTF-8 with percent-encoding');
  }
}

/** Maps each path to its `Allow` header. */
export type AllowedMethods = ReadonlyMap<string, string>;

const methods: AllowedMethods = new Map([
  ['/v1/keys', 'GET, HEAD'],
  [`/v1${KEY_ROUTE}`, 'GET, HEAD, PUT, PATCH, DELETE'],
  ['/v1/batch', 'POST'],
  [`/v1${TRANSACTIONS_ROUTE}`, 'POST'],
  [`/v1${MESSAGES_ROUTE}`, 'GET, POST'],
  ['/v1/policies', 'GET, HEAD'],
  [`/v1${POLICY_ROUTE}`, 'PUT, DELETE'],
  [`/v1${CHANGES_ROUTE}`, 'GET'],
  [`/v1${FEED_ROUTE}`, 'GET, HEAD, PUT, DELETE'],
  ...TOPOLOGY_METHODS,
  ['/v1/nodes/:id/drain', 'POST'],
  ['/v1/maintenance', 'PUT'],
  ['/v1/accept-loss', 'POST'],
  ['/v1/nodes/token', 'POST'],
  ['/v1/activity', 'GET, HEAD'],
  ...REPORT_METHODS,
]);

/** Returns the problem for a request that matches no route: `no-such-page` or `method-not-allowed`. */
export function noRouteProblem(known: AllowedMethods, { method, url }: FastifyRequest): Problem {
  const allow = known.get(topologyRoute(url.split('?', 1)[0]!));
  if (allow === undefined || allow.split(', ').includes(method)) {
    return notDone('no-such-page', 'there is no such page; see /openapi.json');
  }
  const detail = `${method} is not allowed here, only ${allow}; nothing was done`;
  return new Problem('method-not-allowed', detail, 'none', { allow });
}

/**
 * Sends an error response. An unrecognized error is a bug: it is logged, and the client receives no details.
 */
export function sendProblem(
  error: unknown,
  request: FastifyRequest,
  reply: FastifyReply,
  log: Log,
): FastifyReply {
  let problem = problemOf(error);
  const isRead = request.method === 'GET' || request.method === 'HEAD';
  if (problem === undefined) {
    const detail = error instanceof Error ? (error.stack ?? error.message) : String(error);
    log.write('error', 'http-request-failed', { url: request.url, error: detail });
    problem = new Problem(
      'internal',
      'internal server error; see the log of the node',
      isRead ? 'none' : 'unknown',
    );
  }
  problem = withRequestOutcome(problem, isRead);
  for (const name of ['etag', 'dure-siblings', 'cache-control']) reply.removeHeader(name);
  // After a body error Fastify sets `Connection: close`. Closing while the body is still arriving resets the
  // connection, and the client would lose this response. Instead, the rest of the body is discarded until the
  // request timeout.
  if (reply.hasHeader('connection')) reply.removeHeader('connection');
  return (
    reply
      .code(PROBLEM_KINDS[problem.code].status)
      .headers(problemHeaders(problem))
      .header('cache-control', 'no-store')
      .type(PROBLEM_TYPE)
      // Send bytes, or Fastify would add a charset parameter, which `application/problem+json` does not
      // define.
      .send(Buffer.from(JSON.stringify(problemBody(problem, isRead || request.isIdempotent === true))))
  );
}
