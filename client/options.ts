/**
 * The options of `connect`, with their defaults and validation. docs/coding/typescript-client.md names
 * them, and refers to these comments for their meaning.
 */

import { REPLY_LIMITS_DEFAULT } from '../src/resp/reply-parser.ts';
import { DATABASE_COUNT, databaseSlot } from '../src/ring/databases.ts';
import type { RetryBudgetOptions } from './backoff.ts';
import type { CallRouterOptions } from './call-router.ts';
import type { Codec } from './codec.ts';
import type { Argument, Handshake } from './connection.ts';
import { type Consistency, consistencyArgs } from './consistency.ts';
import { deadlineMsMax } from './deadlines.ts';
import { invalid } from './errors.ts';
import type { NearCacheOptions } from './near-cache.ts';
import { BUDGET_NAMES, CONNECT_NAMES, checkOptionNames, NEAR_CACHE_NAMES } from './option-names.ts';
import type { Resolver } from './resolver.ts';
import { type Dial, dialTcp, dialTls, type TlsOptions } from './socket.ts';
import { splitAddress } from './topology.ts';

/** Options of `connect`. */
export interface ConnectOptions<T> {
  /**
   * Seed nodes, as `host:port` of their Redis ports. The client discovers the other nodes through them. A URL
   * such as `redis://user:password@host:port/3` (`rediss://` for TLS) also sets the user, password and
   * database.
   */
  readonly nodes: readonly string[];
  /**
   * In a cluster with sites: seed nodes (`host:port`) of other sites than that of `nodes`, a list for each, in order of
   * preference. The client uses the first site in which it reaches a node.
   */
  readonly fallbackSites?: readonly (readonly string[])[] | undefined;
  /** The ACL user to authenticate as. Default `default`. */
  readonly user?: string | undefined;
  /** The user's password, if the cluster requires one. */
  readonly password?: string | undefined;
  /**
   * Enables TLS. Pass `true`, or options for `tls.connect`: `{ ca }` for a private certificate authority,
   * `{ cert, key }` if the nodes require a client certificate. Default: no TLS.
   */
  readonly tls?: boolean | TlsOptions | undefined;
  /** The database number, from 0 to 15 as in Redis. Default 0. */
  readonly database?: number | undefined;
  /** Encodes and decodes values. Default: JSON. */
  readonly codec?: Codec<T> | undefined;
  /** Merges siblings for calls made directly on the client. Spaces do not inherit it; see `SpaceOptions`. */
  readonly merge?: Resolver<T> | undefined;
  /**
   * The consistency of all operations, unless a space or a call overrides it. Default: the policy of the
   * key's prefix.
   */
  readonly consistency?: Consistency | undefined;
  /**
   * Whether an idempotent write, such as a put, may be applied twice by a retry. If not, it is retried only with a
   * request id. Default: false, except under a sloppy quorum (`PA/EC`, `PA/EL`).
   */
  readonly repeatWrites?: boolean | undefined;
  /**
   * Whether to send writes with request ids, so that they can be retried on another node and still run exactly
   * once. Default true.
   */
  readonly requestIds?: boolean | undefined;
  /** Default time limit for a call, including retries, in milliseconds. Default 5000. */
  readonly deadlineMs?: number | undefined;
  /** Limits the number of retries. */
  readonly retryBudget?: RetryBudgetOptions | undefined;
  /**
   * Enables an in-process cache for `get`. It serves only keys under a sloppy quorum (`PA/EC`, `PA/EL`), which their
   * policy or `consistency` must name, because a cached value may be stale. Default: disabled.
   */
  readonly nearCache?: NearCacheOptions | undefined;
  /**
   * `replicas` sends writes to the leader of their key, and spreads reads over its replicas. `any` picks a random
   * node, as a load balancer would. Default `replicas`.
   */
  readonly routing?: 'replicas' | 'any' | undefined;
  /** Number of shared connections to each node, from 1 to 64. Default 1. */
  readonly connectionsPerNode?: number | undefined;
  /**
   * Maximum number of calls in flight or waiting for a node. Further calls fail with `overloaded`. Default
   * 16,384.
   */
  readonly callsMax?: number | undefined;
  /**
   * Maximum number of unanswered requests per connection. When all connections are full, calls fail with
   * `overloaded`. Default 8192.
   */
  readonly inFlightMax?: number | undefined;
  /** Maximum number of bytes queued for writing per connection. Default 32 MiB. */
  readonly outboxBytesMax?: number | undefined;
  /** Time limit for connecting and completing the handshake, in milliseconds. Default 2000. */
  readonly connectTimeoutMs?: number | undefined;
  /** Idle time after which a connection is pinged, in milliseconds. Default 2000. */
  readonly pingIntervalMs?: number | undefined;
  /**
   * A connection is closed if replies are due and nothing arrives for this many milliseconds. Keep it above
   * the nodes' request timeout (`limits.requestTimeoutMs`, 3000 by default). Default 3500.
   */
  readonly silenceMsMax?: number | undefined;
  /** Interval between periodic refreshes of the slot map, in milliseconds. Default 5000. */
  readonly topologyRefreshMs?: number | undefined;
  /** The connection name shown by CLIENT LIST. Default `dure-client`. */
  readonly clientName?: string | undefined;
  /** For tests: `dial` replaces the transport, and `random` replaces `Math.random`. */
  readonly dial?: Dial | undefined;
  readonly random?: (() => number) | undefined;
}

const nodesMax = 1024;

function checkInteger(name: string, value: number, min: number, max: number): number {
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  throw invalid(`${name} must be an integer from ${min} to ${max}`);
}

function checkMilliseconds(name: string, value: number): number {
  if (value > 0 && value <= deadlineMsMax) return value;
  throw invalid(`${name} must be milliseconds above 0, and at most ${deadlineMsMax}`);
}

function handshakeOf<T>(options: ConnectOptions<T>): Handshake {
  const { user = 'default', password, clientName = 'dure-client', consistency, database = 0 } = options;
  const hello: Argument[] = ['HELLO', '3'];
  if (password !== undefined || user !== 'default') hello.push('AUTH', user, password ?? '');
  hello.push('SETNAME', clientName);
  const handshake: (readonly Argument[])[] = [hello];
  if (database !== 0) handshake.push(['SELECT', String(database)]);
  if (consistency !== undefined) handshake.push(['DURE.CONSISTENCY', ...consistencyArgs(consistency)]);
  return handshake;
}

/**
 * Validates the retry budget and applies defaults.
 * @throws DureError `invalid`
 */
export function retryBudgetOf(budget: RetryBudgetOptions = {}): RetryBudgetOptions {
  checkOptionNames(budget, BUDGET_NAMES);
  const { share = 0.1, reserve = 1000, attemptsMax = 8 } = budget;
  if (!(share >= 0 && share <= 1)) throw invalid('retryBudget.share must be from 0 to 1');
  return {
    share,
    reserve: checkInteger('retryBudget.reserve', reserve, 0, 1_000_000),
    attemptsMax: checkInteger('retryBudget.attemptsMax', attemptsMax, 1, 1000),
  };
}

/**
 * Validates the near cache options.
 * @throws DureError `invalid`
 */
export function checkNearCache(options: NearCacheOptions): NearCacheOptions {
  checkOptionNames(options, NEAR_CACHE_NAMES);
  checkInteger('nearCache.entriesMax', options.entriesMax, 1, 2 ** 24);
  checkInteger('nearCache.bytesMax', options.bytesMax, 1, 2 ** 40);
  if (options.ttlMs !== undefined) checkMilliseconds('nearCache.ttlMs', options.ttlMs);
  return options;
}

function dialOf(tls: boolean | TlsOptions | undefined): Dial {
  return tls === undefined || tls === false ? dialTcp : dialTls(tls === true ? {} : tls);
}

function checkSeeds(name: string, nodes: readonly string[]): string[] {
  if (!Array.isArray(nodes) || nodes.length === 0 || nodes.length > nodesMax) {
    throw invalid(`${name} must be a list of 1 to ${nodesMax} addresses`);
  }
  for (const node of nodes) {
    if (splitAddress(node) === undefined) throw invalid(`\`${node}\` is not an address: write host:port`);
  }
  return [...new Set(nodes)];
}

export function routerOptionsOf<T>(options: ConnectOptions<T>): CallRouterOptions {
  if (options === undefined) throw invalid('connect takes an object with options, `nodes` at least');
  checkOptionNames(options, CONNECT_NAMES);
  const { nodes, fallbackSites = [], random = Math.random, routing = 'replicas' } = options;
  if (!Array.isArray(fallbackSites)) throw invalid('fallbackSites must be a list of lists of addresses');
  const seeds = [
    checkSeeds('nodes', nodes),
    ...fallbackSites.map((site) => checkSeeds('a fallback site', site)),
  ];
  if (routing !== 'replicas' && routing !== 'any') throw invalid('routing must be `replicas` or `any`');
  const database = checkInteger('database', options.database ?? 0, 0, DATABASE_COUNT - 1);
  return {
    slot: database === 0 ? undefined : databaseSlot(database),
    deadlineMs: checkMilliseconds('deadlineMs', options.deadlineMs ?? 5000),
    callsMax: checkInteger('callsMax', options.callsMax ?? 16_384, 1, 2 ** 20),
    retryBudget: retryBudgetOf(options.retryBudget),
    consistency: options.consistency === undefined ? [] : consistencyArgs(options.consistency),
    requestIds: options.requestIds !== false,
    routing,
    random,
    directory: {
      seeds,
      topologyRefreshMs: checkMilliseconds('topologyRefreshMs', options.topologyRefreshMs ?? 5000),
      random,
      link: {
        dial: options.dial ?? dialOf(options.tls),
        handshake: handshakeOf(options),
        isTracking: options.nearCache !== undefined && options.nearCache.tracking !== false,
        connections: checkInteger('connectionsPerNode', options.connectionsPerNode ?? 1, 1, 64),
        random,
        limits: {
          inFlightMax: checkInteger('inFlightMax', options.inFlightMax ?? 8192, 1, 2 ** 20),
          outboxBytesMax: checkInteger(
            'outboxBytesMax',
            options.outboxBytesMax ?? 32 * 1024 * 1024,
            1,
            2 ** 40,
          ),
          connectTimeoutMs: checkMilliseconds('connectTimeoutMs', options.connectTimeoutMs ?? 2000),
          pingIntervalMs: checkMilliseconds('pingIntervalMs', options.pingIntervalMs ?? 2000),
          silenceMsMax: checkMilliseconds('silenceMsMax', options.silenceMsMax ?? 3500),
          reply: REPLY_LIMITS_DEFAULT,
        },
      },
    },
  };
}
