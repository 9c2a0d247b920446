/**
 * The HTTP server: the data API (`api/`), health checks, Prometheus metrics and the status page. It listens
 * on loopback by default.
 *
 * | Path                        | Response                                                        |
 * |-----------------------------|-----------------------------------------------------------------|
 * | `/`                         | the status page (`page/`); its files and data are under `/app/` |
 * | `/health/live`              | 200 while all processes of the machine respond, otherwise 503   |
 * | `/health/ready`             | 200 if the node can serve, otherwise 503 with the reasons       |
 * | `/metrics`                  | metrics in the Prometheus text format                           |
 * | `/members`                  | the members as seen by this node                                |
 * | `/status`                   | the node's status and health verdict, used by `dure status`     |
 * | `POST /repair`              | runs anti-entropy and streams progress, used by `dure repair`   |
 * | `/v1/topology`, `/v1/nodes` | membership and partition ownership, and changes to them         |
 * | `/v1/…`                     | the data API, unless disabled                                   |
 * | `/openapi.json`             | the OpenAPI document of the data API                            |
 *
 * Health checks and metrics are served under any host name. All other routes check Host and Origin
 * (`src/http/api/origin-check.ts`). Each route declares who may call it (`api/route-access.ts`).
 */

import type { Socket } from 'node:net';
import Fastify, { type FastifyInstance } from 'fastify';
import type { Log } from '../ports/log.ts';
import type { Storage } from '../ports/storage.ts';
import type { MemberAddress } from '../topology/addresses.ts';
import { memberState } from '../topology/member-state.ts';
import type { ActivitySources } from './api/activity.ts';
import { type AdmissionOptions, Authenticator } from './api/authentication.ts';
import { addCorsHeaders, addVary, isPreflight, sendPreflightResponse } from './api/cors.ts';
import { type AllowedMethods, addDataApi, noRouteProblem, sendProblem } from './api/data-api.ts';
import { rewriteKeyUrl, splitUrl } from './api/key.ts';
import { OriginCheck } from './api/origin-check.ts';
import { Problem } from './api/problem.ts';
import { DATA_API_LIMITS_DEFAULT, type DataApiLimits } from './api/request-budget.ts';
import { addRequestState } from './api/request-state.ts';
import { collectRoutes, PUBLIC, type Route } from './api/route-access.ts';
import { TIMEOUT_MS_MAX } from './api/schemas.ts';
import type { AccessContext } from './api/user-node.ts';
import { withCertificates } from './certificate.ts';
import { ClientErrorHandler } from './client-errors.ts';
import { withClientLimits } from './client-limits.ts';
import { Connections } from './connections.ts';
import { type Readiness, readinessOf, rebuiltReadinessOf } from './health.ts';
import { KEEP_ALIVE_MS_DEFAULT } from './limits.ts';
import { Machine, type Siblings } from './machine.ts';
import { METRICS_CONTENT_TYPE, Metrics, type MetricsSources } from './metrics.ts';
import { addFaultInjectionRoutes, type FaultInjector } from './page/fault-injection.ts';
import { addInspectionRoute } from './page/inspection.ts';
import { addPageRoutes, siteHeaders } from './page/page.ts';
import { checkPlainText } from './plain-text.ts';
import { withRefusedReplicas } from './redis-replicas.ts';
import { addRepairRoute } from './repair.ts';
import type { ReportSources } from './reports/routes.ts';
import { BOOLEAN, INTEGER, listSchema, NUMBER, objectSchema, STRING } from './schema.ts';
import { STATUS_SCHEMA } from './status.ts';

export interface HttpServerOptions extends AdmissionOptions {
  /** Defaults to 127.0.0.1. */
  readonly host?: string;
  /** 0 for any free port. */
  readonly port: number;
  /** Whether to serve the data API. Defaults to true. */
  readonly api?: boolean;
  /** See `OriginCheckOptions`. Both lists default to empty. */
  readonly hosts?: readonly string[];
  readonly origins?: readonly string[];
  /** Provides the users and their permissions. If omitted, access control is disabled. */
  readonly commands?: AccessContext | undefined;
  /** See `RespServerOptions.tls`. */
  readonly tls?: ((serve: (socket: Socket) => void) => (socket: Socket) => void) | undefined;
  /** Other machines must use TLS for data, passwords and join tokens (`plain-text.ts`). */
  readonly tlsRequired?: boolean;
  /** See `PEER_ADDRESS_HEADER`. */
  readonly peerAddress?: string | undefined;
  readonly limits?: Partial<DataApiLimits>;
  /** Time allowed for receiving a request, in milliseconds. Defaults to 10,000. */
  readonly arrivalMsMax?: number;
  /** Idle timeout of a keep-alive connection, in milliseconds. Defaults to `KEEP_ALIVE_MS_DEFAULT`. */
  readonly keepAliveMs?: number;
  /** Limit on open connections. Defaults to 1024. */
  readonly connectionsMax?: number;
}

export interface HttpSources extends MetricsSources {
  /** The Dure version. */
  readonly version: string;
  /** See `NodeProcess.drain`. */
  drain(graceMs: number): Promise<number>;
  /**
   * Returns the status page's data (`src/http/page/cluster-overview.ts`). If omitted, the page is not
   * served.
   */
  readonly overview?: (authorization: string | undefined) => Promise<object>;
  /** See `TopologyResponse.presentAddresses`. */
  readonly presentAddresses?: () => readonly MemberAddress[];
  /** Injects faults into nodes. If omitted, the fault injection routes are not served. */
  readonly faultInjector?: FaultInjector | undefined;
  /** For the guided tours. It is accessed only while fault injection is available. */
  readonly storage?: Storage;
  /** Omitted if the machine has one process. */
  readonly siblings?: Siblings | undefined;
  /** Source of Redis client activity. */
  readonly activity?: ActivitySources;
  readonly reports?: ReportSources;
}

const bodyBytesMax = 16 * 1024;
/** Large enough for a key in the URL and a causal context in a header. */
const headerBytesMax = 32 * 1024;
const arrivalMsMaxDefault = 10_000;
/** How long `close` waits for in-flight requests, in milliseconds. */
const closeWaitMs = 1000;
const closePollMs = 20;
/**
 * Socket inactivity timeout. It exceeds the longest request timeout, so it never interrupts a pending
 * request.
 */
const inactivityMsMax = TIMEOUT_MS_MAX + 5_000;
/**
 * Further connections are closed immediately. The limit is above that on in-flight requests, so that an
 * overloaded node still responds with 503 and serves health checks.
 */
const connectionsMaxDefault = 1024;

/** Routes that skip the Host and Origin checks. */
const anyHostRoutes: ReadonlySet<string> = new Set(['/health/live', '/health/ready', '/metrics']);

const liveFields = { live: BOOLEAN, node: STRING, version: STRING };
const liveSchema = objectSchema(liveFields);
const notLiveSchema = objectSchema({ ...liveFields, problems: listSchema(STRING) });

const readinessSchema = objectSchema({
  ready: BOOLEAN,
  problems: listSchema(STRING),
  membersLive: INTEGER,
  members: INTEGER,
  partitions: INTEGER,
  partitionsWithoutQuorum: INTEGER,
});

const membersSchema = objectSchema({
  node: STRING,
  cluster: STRING,
  epoch: INTEGER,
  replicas: INTEGER,
  members: listSchema(
    objectSchema({
      id: STRING,
      host: STRING,
      respPort: INTEGER,
      peerPort: INTEGER,
      httpPort: INTEGER,
      zone: STRING,
      weight: NUMBER,
      state: STRING,
      live: BOOLEAN,
      silenceMs: NUMBER,
      replyP95Ms: NUMBER,
    }),
  ),
});

export class HttpServer {
  /** Complete once the server is ready. */
  readonly routes: readonly Route[];
  readonly #options: HttpServerOptions;
  readonly #sources: HttpSources;
  readonly #log: Log;
  readonly #metrics: Metrics;
  readonly #machine: Machine;
  readonly #app: FastifyInstance;
  readonly #clientErrors: ClientErrorHandler;
  readonly #authenticator: Authenticator;

  constructor(options: HttpServerOptions, sources: HttpSources, log: Log) {
    this.#options = options;
    this.#sources = sources;
    this.#log = log;
    this.#metrics = new Metrics(sources);
    const own = {
      readiness: (mustBeRebuilt: boolean) => this.#readiness(mustBeRebuilt),
      metrics: () => this.#metrics.scrape(),
      drain: (graceMs: number) => sources.drain(graceMs),
    };
    this.#machine = new Machine(sources.node, own, sources.siblings);
    this.#authenticator = new Authenticator(sources.node, options.commands, options);
    const arrivalMsMax = options.arrivalMsMax ?? arrivalMsMaxDefault;
    this.#app = Fastify({
      logger: false,
      bodyLimit: bodyBytesMax,
      connectionTimeout: inactivityMsMax,
      requestTimeout: arrivalMsMax,
      keepAliveTimeout: options.keepAliveMs ?? KEEP_ALIVE_MS_DEFAULT,
      forceCloseConnections: 'idle',
      http: {
        maxHeaderSize: headerBytesMax,
        headersTimeout: arrivalMsMax,
        // How often Node.js checks for request timeouts.
        connectionsCheckingInterval: Math.ceil(arrivalMsMax / 10),
        // `#addRequestChecks` rejects a missing `Host` with a problem response instead.
        requireHostHeader: false,
      },
      rewriteUrl: ({ url = '/' }) => rewriteKeyUrl(url),
      frameworkErrors: (_error, request, reply) => {
        sendProblem(new Problem('invalid', 'the URL is malformed'), request, reply, log);
      },
      clientErrorHandler: (error, socket) => this.#clientErrors.reject(error, socket),
    });
    const { server } = this.#app;
    const connections = new Connections(server, options.connectionsMax ?? connectionsMaxDefault);
    // Header bytes are already limited. A limit on their count would silently drop the excess, which could
    // include `If-Match`.
    server.maxHeadersCount = 0;
    this.#clientErrors = new ClientErrorHandler(server, connections, { headerBytesMax, arrivalMsMax });
    if (options.tls !== undefined) this.#enableTls(options.tls);
    this.routes = collectRoutes(this.#app);
    this.#addRequestChecks();
    this.#addRoutes();
  }

  /**
   * Wraps the `connection` listeners, so that they receive a socket only after TLS or plain text has been
   * detected.
   */
  #enableTls(tls: NonNullable<HttpServerOptions['tls']>): void {
    const { server } = this.#app;
    const listeners = server.listeners('connection');
    server.removeAllListeners('connection');
    const accept = tls((socket) => {
      for (const listener of listeners) listener.call(server, socket);
    });
    server.on('connection', accept);
  }

  /** Compiles routes and schemas ahead of `listen`, which would otherwise do so. */
  async ready(): Promise<void> {
    await this.#app.ready();
  }

  /** Starts listening and returns the port. Rejects with a system error such as EADDRINUSE. */
  async listen(): Promise<number> {
    const { host = '127.0.0.1', port } = this.#options;
    await this.#app.listen({ host, port });
    const address = this.#app.server.address();
    return typeof address === 'object' && address !== null ? address.port : port;
  }

  /**
   * Stops accepting connections, waits up to a second for in-flight requests, and closes the remaining
   * connections.
   */
  async close(): Promise<void> {
    this.#metrics.close();
    const { server } = this.#app;
    // No event signals that a connection has become idle, so poll.
    const sweep = setInterval(() => server.closeIdleConnections(), closePollMs);
    const forceClose = setTimeout(() => server.closeAllConnections(), closeWaitMs);
    await this.#app.close();
    clearInterval(sweep);
    clearTimeout(forceClose);
  }

  /** Adds the checks that run before every route, and the data API. */
  #addRequestChecks(): void {
    const { api = true, hosts = [], origins = [], limits, tlsRequired = false } = this.#options;
    const { node } = this.#sources;
    const names = [this.#options.host ?? 'localhost', ...hosts];
    // Evaluated per request, because membership changes.
    const memberHosts = (): readonly string[] => node.members().map(({ host }) => host);
    const originCheck = new OriginCheck({ hosts: names, memberHosts, origins });
    const authenticator = this.#authenticator;
    const { peerAddress } = this.#options;
    const plainText = { tlsRequired, peerAddress, needsLogin: () => authenticator.requiresPassword };
    addRequestState(this.#app);
    // A hook that answers the request does not call `done`.
    this.#app.addHook('onRequest', (request, reply, done) => {
      const { raw, originalUrl, headers } = request;
      request.route = request.routeOptions;
      if (headers.host === undefined && raw.httpVersion !== '1.0') {
        throw new Problem('invalid', 'the header Host is missing; nothing was done');
      }
      const { url = '' } = request.route;
      reply.header('x-content-type-options', 'nosniff');
      if (origins.length > 0) addVary(reply, 'Origin');
      if (!anyHostRoutes.has(url))
        originCheck.checkSite(siteHeaders(url, headers), splitUrl(originalUrl).host);
      if (checkPlainText(request, reply, plainText)) return;
      if (originCheck.isAllowedOrigin(headers.origin)) {
        addCorsHeaders(request, reply);
        if (isPreflight(request)) {
          sendPreflightResponse(request, reply);
          return;
        }
      }
      done();
    });
    this.#app.addHook('onRequest', (request, _reply, done) => authenticator.enforce(request, done));
    addDataApi(this.#app, {
      ...this.#sources,
      data: api,
      authenticator,
      log: this.#log,
      limits: { ...DATA_API_LIMITS_DEFAULT, ...limits },
      drain: (graceMs) => this.#machine.drain(graceMs),
    });
    const { faultInjector, storage } = this.#sources;
    if (faultInjector === undefined) return;
    addFaultInjectionRoutes(this.#app, node, authenticator, faultInjector);
    if (storage !== undefined) addInspectionRoute(this.#app, storage, authenticator, faultInjector);
  }

  #readiness(mustBeRebuilt: boolean): Readiness {
    const { node, respServer } = this.#sources;
    const status = withClientLimits(node.status(), respServer.statistics);
    const serving = readinessOf(node, this.#sources, status);
    return mustBeRebuilt ? rebuiltReadinessOf(serving, status) : serving;
  }

  #addRoutes(): void {
    const app = this.#app;
    const { node, version } = this.#sources;
    app.get(
      '/health/live',
      { ...PUBLIC, schema: { response: { 200: liveSchema, 503: notLiveSchema } } },
      (_request, reply) => {
        const problems = this.#machine.livenessProblems();
        const live = problems.length === 0;
        return reply.code(live ? 200 : 503).send({ live, node: node.id, version, problems });
      },
    );
    app.get(
      '/health/ready',
      { ...PUBLIC, schema: { response: { 200: readinessSchema, 503: readinessSchema } } },
      async (request, reply) => {
        const { rebuilt } = request.query as { readonly rebuilt?: unknown };
        const readiness = await this.#machine.readiness(rebuilt === 'true');
        return reply.code(readiness.ready ? 200 : 503).send(readiness);
      },
    );
    app.get('/metrics', PUBLIC, async (_request, reply) => {
      const page = await this.#machine.metrics();
      return reply.type(METRICS_CONTENT_TYPE).send(page);
    });
    app.get('/members', { ...PUBLIC, schema: { response: { 200: membersSchema } } }, () => ({
      node: node.id,
      cluster: node.clusterName,
      epoch: node.topology.epoch,
      replicas: node.replicas,
      members: node.members().map((member) => ({
        ...member,
        state: memberState(node.topology, member.id),
        silenceMs: Math.round(member.silenceMs),
        replyP95Ms: Math.round(member.replyP95Ms * 1000) / 1000,
      })),
    }));
    app.get(
      '/status',
      { ...PUBLIC, schema: { response: { 200: STATUS_SCHEMA } } },
      async (request, reply) => {
        const user = await this.#authenticator.identify(request);
        const status = withCertificates(
          withRefusedReplicas(withClientLimits(node.status(), this.#sources.respServer.statistics), node),
          this.#sources,
        );
        reply.header('cache-control', 'no-store');
        return {
          ...user.visibleStatus(status),
          version,
          fault: this.#sources.fault() ?? '',
          authorities: {
            peers: this.#sources.peers?.certificates.now.authorities,
            clients: this.#sources.certificates?.now.authorities,
          },
        };
      },
    );
    addRepairRoute(app, node, this.#authenticator);
    const { overview, faultInjector } = this.#sources;
    if (overview !== undefined) addPageRoutes(app, overview, this.#authenticator, faultInjector);
    app.setNotFoundHandler({}, (request, reply) =>
      sendProblem(noRouteProblem(methods, request), request, reply, this.#log),
    );
    app.setErrorHandler((error, request, reply) => sendProblem(error, request, reply, this.#log));
  }
}

const readMethods = 'GET, HEAD';

/** Allowed methods of the routes outside the data API. */
const methods: AllowedMethods = new Map([
  ...['/health/live', '/health/ready', '/metrics', '/members', '/status', '/openapi.json'].map(
    (path) => [path, readMethods] as const,
  ),
  ['/repair', 'POST'],
]);
