/**
 * The options of `createNode`. Node settings are parsed like the configuration file of a standalone node
 * (docs/reference/settings.md), with one difference: a member has no Redis port and no HTTP port unless they
 * are given.
 */

import type { RetryBudgetOptions } from '../client/backoff.ts';
import { type Codec, jsonCodec } from '../client/codec.ts';
import type { Consistency } from '../client/consistency.ts';
import { deadlineMsMax } from '../client/deadlines.ts';
import { invalid } from '../client/errors.ts';
import type { NearCacheOptions } from '../client/near-cache.ts';
import { checkNearCache, retryBudgetOf } from '../client/options.ts';
import type { Resolver } from '../client/resolver.ts';
import type { SpaceOptions } from '../client/space.ts';
import { loadConfig, type NodeConfig } from '../src/main/config/config.ts';
import type { HttpConfig, LimitsConfig, StorageConfig } from '../src/main/config/schema.ts';
import type { PeersConfig } from '../src/main/config/tls.ts';
import { LOG_SILENT, type Log } from '../src/ports/log.ts';
import { DATABASE_COUNT } from '../src/ring/databases.ts';

/** One member of a statically configured cluster. */
export interface MemberOptions {
  readonly id: string;
  /** The host that other nodes connect to. Default 127.0.0.1. */
  readonly host?: string;
  /** The port for traffic between nodes. */
  readonly peerPort: number;
  /** The port for Redis clients. Default: none. */
  readonly respPort?: number;
  /** The port for the HTTP API. Default: none. */
  readonly httpPort?: number;
  /** The member's failure domain, such as a rack or an availability zone. Default `default`. */
  readonly zone?: string;
  /** The member's data center. All members have one, or none has. */
  readonly site?: string;
  /** The member's share of the data, relative to the other members. Default 1. */
  readonly weight?: number;
}

/** A policy as in the configuration file: a string such as `PA/EC SIBLINGS TTL=30s`, or an object. */
export type PolicyOption =
  | string
  | {
      readonly policy?: string;
      readonly r?: number;
      readonly w?: number;
      readonly quorum?: 'strict' | 'sloppy';
      readonly leaderless?: boolean;
      readonly conflicts?: 'siblings' | 'last-write-wins';
      readonly siblingsRead?: 'newest' | 'error';
      readonly ttl?: string;
      readonly evict?: boolean;
    };

export interface PolicyRuleOption {
  /** The database that the rule applies to. Default 0. */
  readonly database?: number;
  /** The key prefix that the rule applies to. The longest matching prefix wins. */
  readonly prefix: string;
  readonly policy: PolicyOption;
}

/** Makes all settings optional, and allows sizes and durations as strings such as `64MiB` and `500ms`. */
type Loose<T> = { readonly [K in keyof T]?: T[K] | (T[K] extends number ? number | string : T[K]) };

/** Options of `createNode`. */
export interface NodeOptions<T> {
  /** The node's ID, unique in the cluster. It must never change. */
  readonly nodeId: string;
  /** Connections from nodes with another cluster name are rejected. Default `dure`. */
  readonly clusterName?: string;
  /**
   * All members of the cluster, including this node. Every node must have the same list. Default: a
   * single-node cluster.
   */
  readonly members?: readonly MemberOptions[];
  /**
   * HTTP addresses of members of an existing cluster, such as `http://10.0.0.1:8371`. A node that is not yet
   * in a cluster joins through them and receives the cluster's configuration. It advertises `host` and
   * `ports.peer`, or its entry in `members`.
   */
  readonly join?: readonly string[];
  /**
   * For a node without `join` and other `members`. If true, it creates its cluster by itself, and no node can join it unless it has
   * `memory`. If false, nodes can join it, and it creates a cluster only with `newCluster`. Default true.
   */
  readonly standalone?: boolean;
  /** Creates a cluster although the node has `join` or is not standalone. Pass it only for the cluster's first start. Default false. */
  readonly newCluster?: boolean;
  /** The host that other nodes connect to, for a single or joining node. Default 127.0.0.1. */
  readonly host?: string;
  /** The failure domain of a single or joining node. Default `default`. */
  readonly zone?: string;
  /** The data center of a single or joining node. Default: none. */
  readonly site?: string;
  /** The share of the data of a single or joining node, relative to the other members. Default 1. */
  readonly weight?: number;
  /** The ports of a single or joining node. Otherwise they come from `members`. Default: none. */
  readonly ports?: { readonly resp?: number; readonly http?: number; readonly peer?: number };
  /** The address to listen on. Default: the member's host. */
  readonly bind?: string;
  /** The data directory, which no other node may use. Give either this or `memory`. */
  readonly dataDir?: string;
  /** Keeps data in memory only. Give either this or `dataDir`. */
  readonly memory?: true;
  /** The `storage` settings; see docs/reference/settings.md. */
  readonly storage?: Loose<Omit<StorageConfig, 'engine'>>;
  /** The replication factor N. Default 3, or the number of members if that is smaller. */
  readonly replicas?: number;
  /** The number of ring partitions: a power of two, fixed when the cluster is created. Default 1024. */
  readonly partitions?: number;
  /** The policy of keys that match no rule in `policies`. Default `PC/EC`. */
  readonly policy?: PolicyOption;
  /** Policies for key prefixes. */
  readonly policies?: readonly PolicyRuleOption[];
  /** Whether commands are atomic across slots; see docs/reference/settings.md. */
  readonly crossSlot?: 'atomic' | 'split';
  /** The `limits` settings; see docs/reference/settings.md. */
  readonly limits?: Loose<LimitsConfig>;
  /** The `http` settings; see docs/reference/settings.md. */
  readonly http?: Partial<HttpConfig>;
  /**
   * The certificate files with which nodes authenticate each other. See `peers` in
   * docs/reference/settings.md.
   */
  readonly peers?: Partial<PeersConfig>;
  /** Also accepts peer connections without TLS. Default: only on loopback, and if no certificate is configured. */
  readonly insecure?: boolean;
  /** The password required of Redis and HTTP clients. Default: none. */
  readonly password?: string;
  /** Without a password, serves Redis and HTTP clients on loopback only. Default true. */
  readonly protectedMode?: boolean;
  /** Receives the node's log entries. Default: no logging. */
  readonly log?: Log;
  /** Starts even if the storage has lost acknowledged writes that no other replica holds. Default false. */
  readonly acceptStorageLoss?: boolean;

  /** The database for this application's calls, from 0 to 15 as in Redis. Default 0. */
  readonly database?: number;
  /** Encodes and decodes values. Default: JSON. */
  readonly codec?: Codec<T>;
  /** Merges siblings for calls made directly on the node. Spaces do not inherit it. */
  readonly merge?: Resolver<T>;
  /** The consistency of all operations, unless a space or a call overrides it. Default: the key's policy. */
  readonly consistency?: Consistency;
  /**
   * Time to live in milliseconds of values written directly on the node, unless a call overrides it. Default:
   * the TTL of the key's policy.
   */
  readonly ttlMs?: number;
  /**
   * Whether to retry a put or delete whose outcome is unknown. Default: true, except under a strict quorum.
   */
  readonly repeatWrites?: boolean;
  /** Default time limit for a call, including retries, in milliseconds. Default 5000. */
  readonly deadlineMs?: number;
  /** Limits the number of retries. */
  readonly retryBudget?: RetryBudgetOptions;
  /**
   * Enables an in-process cache for keys that have no replica on this node. Keys with a strict quorum, as under the default
   * policy, bypass it. Default: disabled.
   */
  readonly nearCache?: NearCacheOptions;
  /** Maximum number of calls in flight or waiting for their turn. Further calls fail with `overloaded`. Default 16,384. */
  readonly callsMax?: number;
}

/** Validated options with defaults applied, grouped by the component that uses them. */
export interface ResolvedOptions<T> {
  readonly config: NodeConfig;
  readonly log: Log;
  readonly acceptStorageLoss: boolean;
  readonly newCluster: boolean;
  readonly space: SpaceOptions<T>;
  readonly deadlineMs: number;
  readonly callsMax: number;
  readonly database: number;
  readonly retryBudget: RetryBudgetOptions;
  readonly nearCache: NearCacheOptions | undefined;
}

/**
 * Validates the options and applies defaults.
 * @throws DureError `invalid`, listing every problem
 */
export function resolveOptions<T>(options: NodeOptions<T>): ResolvedOptions<T> {
  if (options === undefined) throw invalid('createNode takes an object with options, `nodeId` at least');
  const {
    codec,
    merge,
    consistency,
    ttlMs,
    repeatWrites,
    deadlineMs,
    retryBudget,
    nearCache,
    callsMax,
    database = 0,
    ...rest
  } = options;
  const { log, acceptStorageLoss, newCluster, memory, dataDir, storage, members, ports, ...settings } = rest;
  const errors: string[] = [];
  if ((memory === true) === (dataDir !== undefined)) {
    errors.push('expected either dataDir: a directory, or memory: true');
  }
  if (Object.hasOwn(settings, 'processes')) {
    errors.push(
      'processes: an embedded node runs in the process of its application; use "dure start" for several',
    );
  }
  const isSingleNode = members === undefined || members.length === 0;
  const { config, problems } = loadConfig({
    values: {
      ...settings,
      storage: { ...storage, engine: memory === true ? 'memory' : 'disk' },
      ...(dataDir === undefined ? {} : { dataDir }),
      ...(isSingleNode
        ? { ports: { resp: 0, http: 0, peer: 0, ...ports } }
        : { members: members.map(withDefaultPorts) }),
      ...(isSingleNode || ports === undefined ? {} : { ports }),
    },
  });
  for (const { where, message } of problems) errors.push(`${where}: ${message}`);
  if (deadlineMs !== undefined && !(deadlineMs > 0 && deadlineMs <= deadlineMsMax)) {
    errors.push(`deadlineMs: expected milliseconds above 0, and at most ${deadlineMsMax}`);
  }
  if (callsMax !== undefined && !(Number.isInteger(callsMax) && callsMax > 0)) {
    errors.push('callsMax: expected a whole number above 0');
  }
  if (!(Number.isInteger(database) && database >= 0 && database < DATABASE_COUNT)) {
    errors.push(`database: expected a whole number from 0 to ${DATABASE_COUNT - 1}`);
  }
  if (log !== undefined && typeof log.write !== 'function') {
    errors.push('log: expected an object with write(level, event, fields)');
  }
  if (config === undefined || errors.length > 0) {
    throw invalid(
      `the options of createNode cannot be used:\n${errors.map((fault) => `  ${fault}`).join('\n')}`,
    );
  }
  return {
    config,
    log: log ?? LOG_SILENT,
    acceptStorageLoss: acceptStorageLoss === true,
    newCluster: newCluster === true,
    space: { codec: codec ?? jsonCodec<T>(), merge, consistency, ttlMs, repeatWrites },
    deadlineMs: deadlineMs ?? 5000,
    callsMax: callsMax ?? 16_384,
    database,
    retryBudget: retryBudgetOf(retryBudget),
    nearCache: nearCache === undefined ? undefined : checkNearCache(nearCache),
  };
}

/**
 * Disables a member's Redis and HTTP ports unless it specifies them. A non-object is left for validation to
 * reject.
 */
function withDefaultPorts(member: unknown): unknown {
  return typeof member === 'object' && member !== null ? { respPort: 0, httpPort: 0, ...member } : member;
}
