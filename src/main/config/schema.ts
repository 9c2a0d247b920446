/**
 * The schema of a node's settings: path, type, default and description. The YAML keys, flags, environment
 * variables, `--help` and validation messages are all derived from it.
 */

import { domainToASCII } from 'node:url';
import { z } from 'zod';
import { CodedError } from '../../base/errors.ts';
import { SPACE_POLICY_DEFAULT } from '../../engine/compaction-policy.ts';
import { KEEP_ALIVE_MS_DEFAULT } from '../../http/limits.ts';
import { eventClassesOf } from '../../node/api/events.ts';
import { EVICTION_POLICIES, type EvictionPolicy } from '../../node/api/eviction.ts';
import { NODE_LIMITS_DEFAULT } from '../../node/api/options.ts';
import { POLICY_PRESETS } from '../../policy/policy.ts';
import { POLICY_FIELDS, type PolicySpec, policySpecFromValue } from '../../policy/policy-text.ts';
import { SCRIPT_LIMITS_DEFAULT } from '../../ports/scripts.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { SERVER_LIMITS_DEFAULT } from '../../server/limits.ts';
import { PROCESSES_MAX } from '../../topology/processes.ts';
import type { TopologyMember } from '../../topology/topology.ts';
import { leadingName, mayHoldSecret } from './secrets.ts';
import { PEERS_SECTION, type PeersConfig, TLS_SECTION, type TlsConfig } from './tls.ts';
import {
  ADDRESSES,
  bytes,
  choice,
  describe,
  duration,
  FLAG,
  fieldsOf,
  HOST,
  integer,
  metadataOf,
  NAME,
  number,
  optional,
  PORT,
  PORT_OR_NONE,
  required,
  SECRET,
  type SettingMetadata,
  SITE_NAME,
  setting,
  show,
  stringList,
  TEXT,
  type ValueSchema,
} from './values.ts';

const KiB = 1024;
const MiB = 1024 * KiB;

/** A parsed value, or an error message. */
type ParseResult<T> = { readonly value: T } | { readonly problem: string };

/** Parses a policy with the same grammar as `dure policy`, HTTP and Redis commands (`policy-text.ts`). */
function readPolicy(value: unknown): ParseResult<PolicySpec> {
  try {
    // For an unknown single word, list the forms allowed in a file, not those of the command line.
    const isWord = typeof value === 'string' && !/[=\s]/.test(value);
    if (isWord && !Object.keys(POLICY_PRESETS).includes(value.toUpperCase())) {
      return { problem: `expected ${POLICY_FIELDS}; found ${show(value)}` };
    }
    return { value: policySpecFromValue(value) };
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    const isSafe = !mayHoldSecret(JSON.stringify(value) ?? '');
    return { problem: isSafe ? error.message : `expected ${POLICY_FIELDS}; found ${show(value)}` };
  }
}

export interface PolicyRuleConfig {
  /** Default: 0. */
  readonly database: number;
  readonly prefix: string;
  readonly policy: PolicySpec;
}

function readRule(value: unknown): ParseResult<PolicyRuleConfig> {
  const { prefix, database = 0, ...policy } = fieldsOf(value) ?? {};
  if (typeof prefix !== 'string') {
    return {
      problem: `expected {prefix: "carts:", policy: PC/EC}, or r, w and quorum in place of policy; found ${show(value)}`,
    };
  }
  if (!Number.isInteger(database) || Number(database) < 0 || Number(database) >= DATABASE_COUNT) {
    return {
      problem: `database: expected a whole number from 0 to ${DATABASE_COUNT - 1}, found ${show(database)}`,
    };
  }
  // Parse a lone `policy` field directly, so that its own error message is used.
  const isAlone = policy.policy !== undefined && Object.keys(policy).length === 1;
  const reading = readPolicy(isAlone ? policy.policy : policy);
  return 'problem' in reading
    ? reading
    : { value: { database: Number(database), prefix, policy: reading.value } };
}

function reader<T>(read: (value: unknown) => ParseResult<T>): z.ZodType<T> {
  return z
    .unknown()
    .optional()
    .transform((value, context): T => {
      const reading = read(value);
      if ('value' in reading) return reading.value;
      context.issues.push({ code: 'custom', message: reading.problem, input: value });
      return z.NEVER;
    });
}

const policy = reader<PolicySpec>((value) => readPolicy(value ?? 'PC/EC'));
const rule = reader(readRule);

const memberFields = z.strictObject({
  id: required(NAME, 'node ID; must never change'),
  host: setting(HOST, '127.0.0.1', 'address that clients and peers connect to'),
  respPort: required(PORT_OR_NONE, 'Redis port; 0: none'),
  peerPort: required(PORT, 'peer port'),
  httpPort: required(PORT_OR_NONE, 'HTTP port; 0: none'),
  zone: setting(NAME, 'default', 'failure domain: a host, a rack, an availability zone'),
  site: optional(SITE_NAME, 'none', 'data center; all members have one, or none has'),
  weight: setting(number(0.001, 1_000_000, false), 1, 'its share of the data, relative to the others'),
});

function withoutAbsentSite({ site, ...member }: z.output<typeof memberFields>): MemberConfig {
  return site === undefined ? member : { ...member, site };
}

const member = memberFields.transform(withoutAbsentSite);

function list<T extends z.ZodType>(item: T, metadata: Omit<SettingMetadata, 'text' | 'defaultText'>) {
  return describe(
    z
      .array(item)
      .nullish()
      .transform((value) => value ?? []),
    {
      ...metadata,
      text: false,
      defaultText: '[]',
    },
  );
}

const ports = z.strictObject({
  resp: optional(PORT_OR_NONE, "the member's respPort, else 6371", 'Redis port; 0: none'),
  peer: optional(
    PORT_OR_NONE,
    "the member's peerPort, else ports.resp + 1000",
    'peer port; 0: none, for a single node',
  ),
  http: optional(PORT_OR_NONE, "the member's httpPort, else ports.resp + 2000", 'HTTP port; 0: none'),
});

const storage = z.strictObject({
  engine: setting(
    choice(['disk', 'memory']),
    'disk',
    'storage engine: disk (an LSM tree) or memory (not persistent)',
  ),
  durability: setting(
    choice(['always', 'interval']),
    'always',
    'disk engine: always fsyncs a write before it is acknowledged; interval within storage.syncIntervalMs, which is faster, but a power loss can lose acknowledged writes',
  ),
  syncIntervalMs: setting(duration(10, 60_000), 1000, 'with interval durability, the time between fsyncs'),
  cacheBytes: setting(bytes(MiB), 64 * MiB, 'disk engine: size of the block cache'),
  writeBufferBytes: setting(
    bytes(MiB, 1024 * MiB),
    32 * MiB,
    'disk engine: size of a write-ahead log file and its memtable; up to five are in memory under heavy writes',
  ),
  hotBytesMax: setting(bytes(0), 64 * MiB, 'disk engine: size of the row cache; 0 disables it'),
  spaceAmplification: setting(
    number(1.25, 5, false),
    SPACE_POLICY_DEFAULT.amplification,
    'disk engine: most disk use for each byte of live data; more saves CPU time when large values are overwritten',
  ),
  memoryBytesMax: setting(
    bytes(0),
    0,
    "limit on each node's data, in memory or on disk (maxmemory); 0 for no limit",
  ),
  evictionPolicy: setting(
    choice(EVICTION_POLICIES),
    'noeviction',
    'what happens at that limit (maxmemory-policy)',
  ),
});

const nodeDefaults = NODE_LIMITS_DEFAULT;
const serverDefaults = SERVER_LIMITS_DEFAULT;

const limits = z.strictObject({
  memoryBudgetBytes: optional(
    bytes(384 * MiB),
    "the control group's limit, else the machine's memory",
    'memory of the node, which its processes divide; bounds the indexes of large collections, and below 1792 MiB scales down the default caches and buffers',
  ),
  pairBytesMax: setting(
    bytes(64, 16 * MiB),
    nodeDefaults.pairBytesMax,
    'maximum size of a key and its value together',
  ),
  siblingsMax: setting(
    integer(1),
    nodeDefaults.siblingsMax,
    'maximum siblings per key under a SIBLINGS policy; writes that would add more are rejected',
  ),
  requestsMax: setting(
    integer(1),
    nodeDefaults.requestsMax,
    'maximum in-flight requests on this node; more are rejected',
  ),
  requestTimeoutMs: setting(duration(1), nodeDefaults.requestTimeoutMs, 'request timeout'),
  clockOffsetMaxMs: setting(
    duration(1),
    nodeDefaults.clockOffsetMaxMs,
    'maximum clock skew: rows with timestamps further in the future are rejected',
  ),
  heartbeatIntervalMs: setting(
    duration(10),
    nodeDefaults.heartbeatIntervalMs,
    'interval between heartbeats to a peer',
  ),
  silenceMaxMs: setting(
    duration(50),
    nodeDefaults.silenceMaxMs,
    'a peer that is silent for longer is considered unreachable',
  ),
  hedgeShareMax: setting(
    number(0, 1, false),
    nodeDefaults.hedgeShareMax,
    'maximum extra reads caused by hedging, as a fraction of all reads',
  ),
  hintBytesMax: setting(
    bytes(64 * KiB),
    nodeDefaults.hintBytesMax,
    'maximum size of the hints this node stores for one unavailable member',
  ),
  handoffBytesPerSecond: setting(
    bytes(64 * KiB),
    nodeDefaults.handoffBytesPerSecond,
    'rate limit of hinted handoff, per second',
  ),
  moveBytesPerSecond: setting(
    bytes(64 * KiB),
    nodeDefaults.moveBytesPerSecond,
    'rate limit of the data this node fetches during rebalancing, per second',
  ),
  repairIntervalMs: setting(
    duration(100, 30 * 24 * 3_600_000),
    nodeDefaults.repairIntervalMs,
    'interval at which anti-entropy compares every partition with its replicas',
  ),
  repairShareMax: setting(
    number(0.001, 1, false),
    nodeDefaults.repairShareMax,
    'fraction of a core that anti-entropy may use',
  ),
  horizonIntervalMs: setting(
    duration(100, 30 * 24 * 3_600_000),
    nodeDefaults.horizonIntervalMs,
    'interval between attempts to advance a tombstone horizon',
  ),
  horizonMarginMs: setting(
    duration(1000),
    nodeDefaults.horizonMarginMs,
    'minimum age before a tombstone is collected; a row that arrives later than this is rejected',
  ),
  horizonAlarmMs: setting(
    duration(1000, 30 * 24 * 3_600_000),
    nodeDefaults.horizonAlarmMs,
    'raise an alarm when a tombstone horizon has been blocked for this long',
  ),
  replaceAfterMs: setting(
    duration(0, 30 * 24 * 3_600_000),
    nodeDefaults.replaceAfterMs,
    'the other nodes take over the replicas of a member that has been down for this long; 0: never',
  ),
  drainGraceMs: setting(
    duration(0, 600_000),
    0,
    'after a stop request, keep serving for this long while the readiness check fails',
  ),
  scriptTimeMs: setting(
    duration(1, 30_000),
    SCRIPT_LIMITS_DEFAULT.timeMs,
    'a script that runs longer is aborted and writes nothing; writes to its keys wait for it',
  ),
  scriptMemoryBytes: setting(
    bytes(16 * MiB, 1024 * MiB),
    SCRIPT_LIMITS_DEFAULT.memoryBytes,
    'memory limit for scripts',
  ),
  clientsMax: setting(
    integer(1),
    serverDefaults.clientsMax,
    'maximum concurrent Redis connections of each process',
  ),
  idleTimeoutMs: setting(
    duration(0),
    serverDefaults.idleTimeoutMs,
    'close a client connection that is idle for longer; 0: never',
  ),
  pendingCommandsMax: setting(
    integer(1),
    serverDefaults.pendingCommandsMax,
    'maximum in-flight commands per client',
  ),
  outputBytesHard: setting(
    bytes(64 * KiB),
    serverDefaults.outputBytesHard,
    "hard limit on a client's output buffer",
  ),
  outputBytesSoft: setting(
    bytes(64 * KiB),
    serverDefaults.outputBytesSoft,
    "soft limit on a client's output buffer: applies when the client reads nothing for limits.outputSoftMs",
  ),
  outputSoftMs: setting(duration(0), serverDefaults.outputSoftMs, 'see limits.outputBytesSoft'),
  bufferedBytesMax: setting(
    bytes(MiB),
    serverDefaults.bufferedBytesMax,
    'limit on the query buffers, output buffers and open transactions of all clients together',
  ),
});

/** Normalizes a host name as browsers send it. It may begin with `*.`. */
function hostPatternOf(word: string): string | undefined {
  const name = domainToASCII(word);
  return /^(\*\.)?[a-z0-9._-]{1,253}$/.test(name) ? name : undefined;
}

/** Normalizes an origin as browsers send it: no trailing slash and no default port. */
function originOf(word: string): string | undefined {
  if (!/^https?:\/\/[^\s/?#@]{1,260}\/?$/i.test(word)) return undefined;
  return URL.canParse(word) ? new URL(word).origin : undefined;
}

const http = z.strictObject({
  api: setting(FLAG, true, 'serve the data API (/v1) in addition to health, metrics and status'),
  hosts: setting(
    stringList(
      'a list of host names without ports, or *.example.com for all names below one',
      '[^\\s,/:]+',
      hostPatternOf,
    ),
    [],
    "allowed Host names, in addition to localhost, IP addresses and the members' hosts",
  ),
  origins: setting(
    stringList(
      'a list of origins such as https://admin.example or https://*.example.com',
      'https?://[^\\s,/]+',
      originOf,
    ),
    [],
    'origins allowed to make cross-origin (CORS) requests',
  ),
  keepAliveMs: setting(
    duration(1000, 3_600_000),
    KEEP_ALIVE_MS_DEFAULT,
    'idle timeout of keep-alive connections; set it above that of a load balancer in front',
  ),
});

const log = z.strictObject({
  level: setting(choice(['debug', 'info', 'warn', 'error', 'silent']), 'info', 'minimum log level'),
  format: setting(choice(['auto', 'json', 'pretty']), 'auto', 'auto: pretty in a terminal, otherwise JSON'),
  audit: setting(
    choice(['off', 'changes', 'writes', 'all']),
    'changes',
    'audit log, as `audit` events at level info: changes to users, policies, members and settings; also key writes; also reads',
  ),
});

/** Returns the JSON Schema of a section or a member, with a description for each field. */
function fieldsSchema(shape: Readonly<Record<string, object>>): ValueSchema {
  const fields = Object.entries(shape).map(([name, type]) => [name, metadataOf(type)!] as const);
  const required = fields.filter(([, { isRequired }]) => isRequired).map(([name]) => name);
  return {
    type: 'object',
    properties: Object.fromEntries(fields.map(([name, metadata]) => [name, schemaOf(metadata)])),
    ...(required.length > 0 ? { required } : {}),
    additionalProperties: false,
  };
}

function schemaOf({ description, defaultText, schema }: SettingMetadata): ValueSchema {
  return { description: `${description} (default: ${defaultText})`, ...schema };
}

const replicaCount: ValueSchema = { type: 'integer', minimum: 1, maximum: 15 };
const policyText: ValueSchema = { type: 'string', pattern: '^([Pp][AaCc]/[Ee][LlCc]|[Rr]=|[Ww]=)' };
const policyFields: Readonly<Record<string, ValueSchema>> = {
  policy: policyText,
  r: replicaCount,
  w: replicaCount,
  quorum: { enum: ['strict', 'sloppy'] },
  leaderless: { type: 'boolean' },
  conflicts: { enum: ['siblings', 'last-write-wins'] },
  siblingsRead: { enum: ['newest', 'error'] },
  ttl: { anyOf: [{ type: 'string' }, { type: 'integer' }] },
  evict: { type: 'boolean' },
  home: { type: 'string' },
};
const policySchema: ValueSchema = {
  anyOf: [
    policyText,
    { type: 'object', properties: policyFields, additionalProperties: false, minProperties: 1 },
  ],
};
const ruleSchema: ValueSchema = {
  type: 'object',
  properties: {
    prefix: { type: 'string' },
    database: { type: 'integer', minimum: 0, maximum: DATABASE_COUNT - 1 },
    ...policyFields,
  },
  required: ['prefix'],
  additionalProperties: false,
};

/** The top-level settings and sections, by name. */
const tree: { readonly [K in keyof RawConfig]: z.ZodType<RawConfig[K]> } = {
  nodeId: setting(NAME, 'n1', 'ID of this node; must never change'),
  clusterName: setting(NAME, 'dure', 'cluster name; nodes of another cluster are rejected'),
  dataDir: setting(TEXT, 'dure-data', 'data directory of this node'),
  host: optional(HOST, "the member's host, else 127.0.0.1", 'address that clients and peers connect to'),
  bind: optional(HOST, 'host', 'address to listen on; 0.0.0.0 for all'),
  ports,
  zone: optional(NAME, "the member's zone, else default", 'failure domain of this node'),
  site: optional(
    SITE_NAME,
    "the member's site, else none",
    'data center of this node, in a cluster with sites',
  ),
  weight: optional(
    number(0.001, 1_000_000, false),
    "the member's weight, else 1",
    'the share of the data of each of its processes, relative to the others',
  ),
  processes: setting<number | 'auto'>(
    {
      expected: `a whole number from 1 to ${PROCESSES_MAX}, or auto`,
      schema: { anyOf: [{ type: 'integer', minimum: 1, maximum: PROCESSES_MAX }, { enum: ['auto'] }] },
      read: (value) => (value === 'auto' ? value : integer(1, PROCESSES_MAX).read(value)),
    },
    1,
    'processes of this node, each of which uses about one core; auto: one for each core and 512 MiB',
  ),
  members: list(member, {
    description: 'the initial members of the cluster, including this node; none: a single node',
    expected: 'a list of members',
    schema: { type: 'array', items: fieldsSchema(memberFields.shape) },
  }),
  join: setting(
    ADDRESSES,
    [],
    'HTTP addresses of members (https:// requires TLS), or a join token (dure node token): used to join if this node is not yet in a cluster',
  ),
  standalone: setting(
    FLAG,
    true,
    'for a node without join and other members. true: it creates its cluster by itself, and no node can join it; false: nodes can join it, and it creates a cluster only with --new-cluster',
  ),
  partitions: setting(
    {
      expected: 'a power of two from 1 to 16384',
      schema: { enum: Array.from({ length: 15 }, (_, power) => 2 ** power) },
      read: (value) =>
        [...Array(15).keys()].some((power) => 2 ** power === value) ? (value as number) : undefined,
    },
    1024,
    'number of ring partitions; fixed when the cluster is created',
  ),
  primarySite: optional(
    SITE_NAME,
    'the first by name',
    'at bootstrap, the site whose nodes lead linearizable keys',
  ),
  witnessSite: optional(
    SITE_NAME,
    'none',
    'at bootstrap, the site that holds one replica of each key instead of N',
  ),
  replicas: setting(integer(1, 15), 3, 'N, the replication factor (limited to the number of nodes)'),
  policy: describe(policy, {
    description: 'default policy: the trade-off between availability, latency and consistency',
    expected: POLICY_FIELDS,
    text: false,
    schema: policySchema,
    defaultText: 'PC/EC',
  }),
  policies: list(rule, {
    description: 'policies by key prefix; the longest matching prefix applies',
    expected: 'a list of {prefix, policy}',
    schema: { type: 'array', items: ruleSchema },
  }),
  notifyKeyspaceEvents: setting(
    {
      expected: 'letters of Ag$lshzxetdnKEm, such as AKE',
      schema: { type: 'string', pattern: '^[Ag$lshzxetdnKEm]*$' },
      text: true,
      read: (value) => (typeof value === 'string' && eventClassesOf(value) !== undefined ? value : undefined),
      write: (value) => (value === '' ? 'none' : value),
    },
    '',
    'keyspace notifications to publish, until changed by CONFIG SET; use the same value on all nodes',
  ),
  crossSlot: optional(
    choice(['atomic', 'split']),
    'atomic',
    'commands over several slots, until changed by CONFIG SET cross-slot: atomic, or split by slot',
  ),
  storage,
  limits,
  http,
  tls: TLS_SECTION as unknown as z.ZodType<TlsConfig>,
  peers: PEERS_SECTION as unknown as z.ZodType<PeersConfig>,
  insecure: optional(
    FLAG,
    'false, but true for a node without a certificate that listens on loopback',
    'also accept and open plaintext peer connections, and send passwords to members in plain text; false: TLS only, even on loopback',
  ),
  password: optional(
    SECRET,
    'none: no password',
    'password that clients must present, over Redis (AUTH) and HTTP',
  ),
  passwordFile: optional(
    TEXT,
    'none',
    'file that contains the password, as an alternative to setting it directly',
  ),
  protectedMode: setting(
    FLAG,
    true,
    'while the default user has no password, serve Redis and HTTP clients on loopback only',
  ),
  log,
};

const sections: Readonly<Record<string, z.ZodObject>> = {
  ports,
  storage,
  limits,
  http,
  tls: TLS_SECTION,
  peers: PEERS_SECTION,
  log,
};

/** The JSON Schema of the YAML file, for editors. */
export function configJsonSchema(): object {
  const properties = Object.entries(tree).map(([name, type]) => {
    const section = sections[name];
    return [name, section === undefined ? schemaOf(metadataOf(type)!) : fieldsSchema(section.shape)] as const;
  });
  return {
    $schema: 'http://json-schema.org/draft-07/schema#',
    title: 'Configuration of a Dure node',
    type: 'object',
    properties: Object.fromEntries(properties),
    additionalProperties: false,
  };
}

/** A setting's metadata, with its names in the file, on the command line and in the environment. */
export interface SettingInfo extends SettingMetadata {
  /** For example `storage.engine`. */
  readonly path: string;
  /** For example `storage-engine`, without the leading dashes. */
  readonly flag: string;
  /** For example `DURE_STORAGE_ENGINE`. */
  readonly variable: string;
}

function infoOf(path: string, metadata: SettingMetadata): SettingInfo {
  const text = path.replace(/\./g, '-').replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
  return { ...metadata, path, flag: text, variable: `DURE_${text.replace(/-/g, '_').toUpperCase()}` };
}

/** All settings, in schema order. */
export const SETTINGS: readonly SettingInfo[] = Object.entries(tree).flatMap(([name, type]) => {
  const section = sections[name];
  if (section === undefined) return infoOf(name, metadataOf(type)!);
  return Object.entries(section.shape).map(([key, leaf]) => infoOf(`${name}.${key}`, metadataOf(leaf)!));
});

export type MemberConfig = TopologyMember;

export interface StorageConfig {
  readonly engine: 'disk' | 'memory';
  readonly durability: 'always' | 'interval';
  readonly syncIntervalMs: number;
  readonly cacheBytes: number;
  readonly writeBufferBytes: number;
  readonly hotBytesMax: number;
  readonly spaceAmplification: number;
  readonly memoryBytesMax: number;
  readonly evictionPolicy: EvictionPolicy;
}

export interface LimitsConfig {
  readonly memoryBudgetBytes?: number | undefined;
  readonly pairBytesMax: number;
  readonly siblingsMax: number;
  readonly requestsMax: number;
  readonly requestTimeoutMs: number;
  readonly clockOffsetMaxMs: number;
  readonly heartbeatIntervalMs: number;
  readonly silenceMaxMs: number;
  readonly hedgeShareMax: number;
  readonly hintBytesMax: number;
  readonly handoffBytesPerSecond: number;
  readonly moveBytesPerSecond: number;
  readonly repairIntervalMs: number;
  readonly repairShareMax: number;
  readonly horizonIntervalMs: number;
  readonly horizonMarginMs: number;
  readonly horizonAlarmMs: number;
  readonly replaceAfterMs: number;
  readonly drainGraceMs: number;
  readonly scriptTimeMs: number;
  readonly scriptMemoryBytes: number;
  readonly clientsMax: number;
  readonly idleTimeoutMs: number;
  readonly pendingCommandsMax: number;
  readonly outputBytesHard: number;
  readonly outputBytesSoft: number;
  readonly outputSoftMs: number;
  readonly bufferedBytesMax: number;
}

export interface HttpConfig {
  readonly api: boolean;
  readonly hosts: readonly string[];
  readonly origins: readonly string[];
  readonly keepAliveMs: number;
}

export interface LogConfig {
  readonly level: 'debug' | 'info' | 'warn' | 'error' | 'silent';
  readonly format: 'auto' | 'json' | 'pretty';
  readonly audit: 'off' | 'changes' | 'writes' | 'all';
}

/** The individually parsed settings. `config.ts` validates their combination. */
export interface RawConfig {
  readonly nodeId: string;
  readonly clusterName: string;
  readonly dataDir: string;
  readonly host: string | undefined;
  readonly bind: string | undefined;
  readonly ports: {
    readonly resp?: number | undefined;
    readonly peer?: number | undefined;
    readonly http?: number | undefined;
  };
  readonly zone: string | undefined;
  readonly site: string | undefined;
  readonly primarySite: string | undefined;
  readonly witnessSite: string | undefined;
  readonly weight: number | undefined;
  readonly processes: number | 'auto';
  readonly members: readonly MemberConfig[];
  readonly join: readonly string[];
  readonly partitions: number;
  readonly replicas: number;
  readonly policy: PolicySpec;
  readonly policies: readonly PolicyRuleConfig[];
  readonly notifyKeyspaceEvents: string;
  readonly crossSlot: 'atomic' | 'split' | undefined;
  readonly storage: StorageConfig;
  readonly limits: LimitsConfig;
  readonly http: HttpConfig;
  readonly tls: TlsConfig;
  readonly peers: PeersConfig;
  readonly insecure: boolean | undefined;
  readonly standalone: boolean;
  readonly protectedMode: boolean;
  readonly password: string | undefined;
  readonly passwordFile: string | undefined;
  readonly log: LogConfig;
}

/** A validation error and its path. */
export interface Issue {
  readonly path: readonly (string | number)[];
  readonly message: string;
  /** Set if the error is an unknown key. */
  readonly unknownKey?: string;
}

/** Returns the valid keys at a path, for "did you mean" suggestions. */
export function keysAt(path: readonly (string | number)[]): readonly string[] {
  const [first] = path;
  if (first === undefined) return Object.keys(tree);
  if (first === 'members') return Object.keys(memberFields.shape);
  return Object.keys(sections[String(first)]?.shape ?? {});
}

/** Parses every setting. Invalid ones are omitted from `values` and reported in `issues`. */
export function readTree(input: Readonly<Record<string, unknown>>): {
  readonly values: Partial<RawConfig>;
  readonly issues: readonly Issue[];
} {
  const values: Record<string, unknown> = {};
  const issues: Issue[] = [];
  for (const key of Object.keys(input)) {
    if (!(key in tree))
      issues.push({ path: [], message: `unknown key "${leadingName(key)}"`, unknownKey: key });
  }
  for (const [key, type] of Object.entries(tree)) {
    const value = input[key] ?? (key in sections ? {} : undefined);
    const result = (type as z.ZodType).safeParse(value);
    if (result.success) values[key] = result.data;
    else for (const issue of result.error.issues) issues.push(...issuesOf(key, issue));
  }
  return { values: values as Partial<RawConfig>, issues };
}

/** Example values, for the error message when a list was expected. */
const listExamples: Readonly<Record<string, string>> = {
  members: 'a list such as [{id: n1, host: 10.0.0.1, respPort: 6371, peerPort: 7371}, …]',
  policies: 'a list such as [{prefix: "cart:", policy: PA/EC SIBLINGS}, …]',
};

function issuesOf(key: string, issue: z.core.$ZodIssue): Issue[] {
  const path = [key, ...issue.path.map((part) => (typeof part === 'symbol' ? String(part) : part))];
  if (issue.code === 'unrecognized_keys') {
    return issue.keys.map((name) => ({
      path,
      message: `unknown key "${leadingName(name)}"`,
      unknownKey: name,
    }));
  }
  if (issue.code === 'invalid_type') {
    const expected =
      path.length === 1 && key in sections ? `a section with ${keysAt([key]).join(', ')}` : undefined;
    const text = expected ?? (path.length === 2 ? 'keys and values' : (listExamples[key] ?? 'a list'));
    return [{ path, message: `expected ${text}` }];
  }
  return [{ path, message: issue.message }];
}
