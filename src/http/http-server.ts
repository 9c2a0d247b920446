/**
 * The HTTP server: the data API for programs (`api/`), health for supervisors, metrics for Prometheus, members for
 * people. It listens on loopback unless told otherwise.
 *
 * | Path            | Answer                                                                        |
 * |-----------------|-------------------------------------------------------------------------------|
 * | `/`             | the page for people (`page/`), with its files and figures below `/app/`       |
 * | `/health/live`  | 200 while the process answers                                                 |
 * | `/health/ready` | 200 if the node can serve, else 503, with the reasons                         |
 * | `/metrics`      | counters and gauges, Prometheus text format                                   |
 * | `/members`      | the members as this node sees them                                            |
 * | `/status`       | everything an operator asks of the node, judged; `dure status` shows it       |
 * | `POST /repair`  | compares replicas and exchanges what differs; `dure repair` shows how far     |
 * | `/v1/topology`, `/v1/nodes` | who the members are and what they own; changes of that            |
 * | `/v1/…`         | the data API, unless switched off                                             |
 * | `/openapi.json` | the data API as an OpenAPI document                                           |
 *
 * What supervisors and Prometheus ask is answered under any host name; the rest is guarded (`api/guard.ts`).
 */

import type { Socket } from 'node:net';
import Fastify, { type FastifyInstance } from 'fastify';
import type { Log } from '../ports/log.ts';
import { memberState } from '../topology/member-state.ts';
import type { ActivitySources } from './api/activity.ts';
import { Reception } from './api/authentication.ts';
import { addVary, allowReading, answerPreflight, isPreflight } from './api/cors.ts';
import {
  addDataApi,
  DATA_API_LIMITS_DEFAULT,
  type DataApiLimits,
  type Methods,
  notThere,
  sendProblem,
} from './api/data-api.ts';
import { Guard } from './api/guard.ts';
import { rewriteKeyUrl, splitUrl } from './api/key.ts';
import { Problem } from './api/problem.ts';
import { TIMEOUT_MS_MAX } from './api/schemas.ts';
import type { Commands } from './api/user-node.ts';
import { BrokenInput } from './broken-input.ts';
import { withCertificates } from './certificate.ts';
import { withClientLimits } from './client-limits.ts';
import { readinessOf } from './health.ts';
import { withoutKeyNames } from './key-names.ts';
import { KEEP_ALIVE_MS_DEFAULT } from './limits.ts';
import { Metrics, type MetricsSources } from './metrics.ts';
import { addTreatment, type Treat } from './page/fault-injection.ts';
import { addPage, siteHeaders } from './page/page.ts';
import { checkPlainText } from './plain-text.ts';
import { addRepair } from './repair.ts';
import { FLAG, listSchema, NUMBER, objectSchema, TEXT, WHOLE } from './schema.ts';
import { STATUS_SCHEMA } from './status.ts';

export interface HttpServerOptions {
  /** 127.0.0.1 if left out. */
  readonly host?: string;
  /** 0 for any free port. */
  readonly port: number;
  /** The data API is served; true if left out. */
  readonly api?: boolean;
  /** See `GuardOptions`; none if left out. */
  readonly hosts?: readonly string[];
  readonly origins?: readonly string[];
  /** By whom users are known; if left out everybody may do everything. */
  readonly commands?: Commands | undefined;
  /** See `RespServerOptions.tls`. */
  readonly tls?: ((serve: (socket: Socket) => void) => (socket: Socket) => void) | undefined;
  /** Other machines must use TLS for data, passwords and join tokens (`plain-text.ts`). */
  readonly tlsRequired?: boolean;
  /** See `PEER_ADDRESS_HEADER`. */
  readonly peerAddress?: string | undefined;
  readonly limits?: Partial<DataApiLimits>;
  /** A request must have arrived within this, milliseconds; 10,000 if left out. */
  readonly arrivalMsMax?: number;
  /** A connection without a request is kept open for so long, milliseconds; `KEEP_ALIVE_MS_DEFAULT` if left out. */
  readonly keepAliveMs?: number;
  /** Connections at a time; 1024 if left out. */
  readonly connectionsMax?: number;
}

export interface HttpSources extends MetricsSources {
  /** Dure's own version. */
  readonly version: string;
  /** See `NodeProcess.drain`. */
  drain(graceMs: number): Promise<number>;
  /** What the page shows (`src/main/process/cluster-overview.ts`); left out, there is no page. */
  readonly look?: (authorization: string | undefined) => Promise<object>;
  /** Kills and revives nodes; left out, nobody can from here. */
  readonly treat?: Treat | undefined;
  /** What Redis clients do. */
  readonly activity?: ActivitySources;
}

const bodyBytesMax = 16 * 1024;
/** A key stands in the address, and a causal context in a header. */
const headerBytesMax = 32 * 1024;
const arrivalMsMaxDefault = 10_000;
/** `close` waits so long for the answers of what is under way, milliseconds. */
const closeWaitMs = 1000;
const closePollMs = 20;
/** A connection on which nothing moves is closed: not before the longest request is answered. */
const silenceMsMax = TIMEOUT_MS_MAX + 5_000;
/**
 * More are closed at once. There are more of these than requests that may be under way, so that it is a 503 which
 * tells a client that there are too many, and supervisors are still heard.
 */
const connectionsMaxDefault = 1024;
/** From this share of them on, a new one closes those that wait for a request. */
const crowdedShare = 0.75;

/** Routes for whoever can reach the port, under any host name. */
const openRoutes: ReadonlySet<string> = new Set(['/health/live', '/health/ready', '/metrics']);

const liveSchema = objectSchema({ live: FLAG, node: TEXT, version: TEXT });

const readinessSchema = objectSchema({
  ready: FLAG,
  problems: listSchema(TEXT),
  membersLive: WHOLE,
  members: WHOLE,
  partitions: WHOLE,
  partitionsWithoutQuorum: WHOLE,
});

const membersSchema = objectSchema({
  node: TEXT,
  cluster: TEXT,
  epoch: WHOLE,
  replicas: WHOLE,
  members: {
    type: 'array',
    items: objectSchema({
      id: TEXT,
      host: TEXT,
      respPort: WHOLE,
      peerPort: WHOLE,
      httpPort: WHOLE,
      zone: TEXT,
      weight: NUMBER,
      state: TEXT,
      live: FLAG,
      silenceMs: NUMBER,
      replyP95Ms: NUMBER,
    }),
  },
});

export class HttpServer {
  readonly #options: HttpServerOptions;
  readonly #sources: HttpSources;
  readonly #log: Log;
  readonly #metrics: Metrics;
  readonly #app: FastifyInstance;
  readonly #broken: BrokenInput;
  readonly #reception: Reception;

  constructor(options: HttpServerOptions, sources: HttpSources, log: Log) {
    this.#options = options;
    this.#sources = sources;
    this.#log = log;
    this.#metrics = new Metrics(sources);
    this.#reception = new Reception(sources.node, options.commands);
    const arrivalMsMax = options.arrivalMsMax ?? arrivalMsMaxDefault;
    this.#broken = new BrokenInput({ headerBytesMax, arrivalMsMax });
    this.#app = Fastify({
      logger: false,
      bodyLimit: bodyBytesMax,
      connectionTimeout: silenceMsMax,
      requestTimeout: arrivalMsMax,
      keepAliveTimeout: options.keepAliveMs ?? KEEP_ALIVE_MS_DEFAULT,
      forceCloseConnections: 'idle',
      http: {
        maxHeaderSize: headerBytesMax,
        headersTimeout: arrivalMsMax,
        // Node.js looks for what is late so often.
        connectionsCheckingInterval: Math.ceil(arrivalMsMax / 10),
        // `#checkSite` misses it in words.
        requireHostHeader: false,
      },
      rewriteUrl: ({ url = '/' }) => rewriteKeyUrl(url),
      frameworkErrors: (_error, request, reply) => {
        sendProblem(new Problem('invalid', 'the address cannot be understood'), request, reply, log);
      },
      clientErrorHandler: (error, socket) => this.#broken.refuse(error, socket),
    });
    const { server } = this.#app;
    this.#limitConnections(options.connectionsMax ?? connectionsMaxDefault);
    // The bytes of headers are bounded; a header beyond a number would be dropped, were it If-Match.
    server.maxHeadersCount = 0;
    this.#broken.attach(server);
    if (options.tls !== undefined) this.#takeTls(options.tls);
    this.#addGuard();
    this.#routes();
  }

  /** Connections that are kept open must not keep others out. */
  #limitConnections(connectionsMax: number): void {
    const { server } = this.#app;
    server.maxConnections = connectionsMax;
    let open = 0;
    server.on('connection', (socket) => {
      open++;
      if (open > connectionsMax * crowdedShare) server.closeIdleConnections();
      socket.once('close', () => {
        open--;
      });
    });
  }

  /** Whoever waits for a connection is given it when it is known how the client speaks. */
  #takeTls(tls: NonNullable<HttpServerOptions['tls']>): void {
    const { server } = this.#app;
    const listeners = server.listeners('connection');
    server.removeAllListeners('connection');
    const accept = tls((socket) => {
      for (const listener of listeners) listener.call(server, socket);
    });
    server.on('connection', accept);
  }

  /** Compiles routes and schemas, which `listen` does otherwise. */
  async ready(): Promise<void> {
    await this.#app.ready();
  }

  /** Starts to accept; gives the port. Rejects with the error of the system, such as EADDRINUSE. */
  async listen(): Promise<number> {
    const { host = '127.0.0.1', port } = this.#options;
    await this.#app.listen({ host, port });
    const address = this.#app.server.address();
    return typeof address === 'object' && address !== null ? address.port : port;
  }

  /** Stops to accept, lets requests under way be answered for up to a second, and closes what is left. */
  async close(): Promise<void> {
    this.#metrics.close();
    const { server } = this.#app;
    // A connection is idle from the end of its answer on, and nobody is told of that.
    const sweep = setInterval(() => server.closeIdleConnections(), closePollMs);
    const cut = setTimeout(() => server.closeAllConnections(), closeWaitMs);
    await this.#app.close();
    clearInterval(sweep);
    clearTimeout(cut);
  }

  /** The checks of every route, and the data API behind them. */
  #addGuard(): void {
    const { api = true, hosts = [], origins = [], limits, tlsRequired = false } = this.#options;
    const { node, version } = this.#sources;
    const names = [this.#options.host ?? 'localhost', ...hosts];
    // Members come and go: each is called by the host that it is known by.
    const memberHosts = (): readonly string[] => node.members().map(({ host }) => host);
    const guard = new Guard({ hosts: names, memberHosts, origins });
    const reception = this.#reception;
    const { peerAddress } = this.#options;
    const plainText = { tlsRequired, peerAddress, needsLogin: () => reception.isGuarded };
    this.#app.addHook('onRequest', async (request, reply) => {
      const { raw, routeOptions, originalUrl, headers } = request;
      this.#broken.begin(raw, reply.raw);
      if (headers.host === undefined && raw.httpVersion !== '1.0') {
        throw new Problem('invalid', 'the header Host is missing; nothing was done');
      }
      const { url = '' } = routeOptions;
      if (origins.length > 0) addVary(reply, 'Origin');
      if (!openRoutes.has(url)) guard.checkSite(siteHeaders(url, headers), splitUrl(originalUrl).host);
      if (checkPlainText(request, reply, plainText)) return reply;
      if (guard.isAllowedOrigin(headers.origin)) {
        allowReading(request, reply);
        if (isPreflight(request)) return answerPreflight(request, reply);
      }
      // It costs the whole cluster work. What only shows figures asks for no password; `/v1` asks by itself.
      if (url === '/repair') (await reception.admit(request)).askToRepair();
    });
    addDataApi(this.#app, {
      node,
      data: api,
      reception,
      log: this.#log,
      version,
      limits: { ...DATA_API_LIMITS_DEFAULT, ...limits },
      drain: (graceMs) => this.#sources.drain(graceMs),
      peers: this.#sources.peers,
      activity: this.#sources.activity,
    });
    const { treat } = this.#sources;
    if (treat !== undefined) addTreatment(this.#app, node, reception, treat);
  }

  #routes(): void {
    const app = this.#app;
    const { node, version } = this.#sources;
    app.get('/health/live', { schema: { response: { 200: liveSchema } } }, () => {
      return { live: true, node: node.id, version };
    });
    app.get(
      '/health/ready',
      { schema: { response: { 200: readinessSchema, 503: readinessSchema } } },
      (_request, reply) => {
        const status = withClientLimits(node.status(), this.#sources.door.statistics);
        const readiness = readinessOf(node, this.#sources.fault(), status);
        reply.code(readiness.ready ? 200 : 503).send(readiness);
      },
    );
    app.get('/metrics', async (_request, reply) => {
      const page = await this.#metrics.page();
      return reply.type(this.#metrics.registry.contentType).send(page);
    });
    app.get('/members', { schema: { response: { 200: membersSchema } } }, () => ({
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
    app.get('/status', { schema: { response: { 200: STATUS_SCHEMA } } }, async (request, reply) => {
      const isAdministrator = await this.#reception.isAdministrator(request);
      const status = withCertificates(
        withClientLimits(node.status(), this.#sources.door.statistics),
        this.#sources,
      );
      reply.header('cache-control', 'no-store');
      return {
        ...(isAdministrator ? status : withoutKeyNames(status)),
        version,
        fault: this.#sources.fault() ?? '',
      };
    });
    addRepair(app, node);
    const { look, treat } = this.#sources;
    if (look !== undefined) addPage(app, look, this.#reception, treat);
    app.setNotFoundHandler({}, (request, reply) =>
      sendProblem(notThere(methods, request), request, reply, this.#log),
    );
    app.setErrorHandler((error, request, reply) => sendProblem(error, request, reply, this.#log));
  }
}

const readMethods = 'GET, HEAD';

/** Methods of the routes beside the data API. */
const methods: Methods = new Map([
  ...['/health/live', '/health/ready', '/metrics', '/members', '/status', '/openapi.json'].map(
    (path) => [path, readMethods] as const,
  ),
  ['/repair', 'POST'],
]);
