/**
 * INFO: this node's state in the format that Redis tools read, `name:value` lines in sections.
 *
 * Every value is measured or counted, and fields that do not apply to Dure are omitted. Redis fields keep
 * their Redis meaning. Dure's own fields in Redis sections are prefixed with `dure_`.
 */

import { byteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { NodeStats } from '../../node/api/api.ts';
import { lastBackupOf } from '../../node/api/last-backup.ts';
import type { NodeStatus } from '../../node/api/status.ts';
import { VerbatimReply } from '../../resp/value.ts';
import { ALL_DATA_NEEDS } from '../../users/needs.ts';
import { withoutKeyNames } from '../acl/hidden-prefixes.ts';
import { recordInfoCall } from '../cluster/glide.ts';
import type { Session } from '../session/session.ts';
import type { Call, CommandContext, HandlerTable } from '../table/command.ts';
import { type Keyspace, keyspaceFields } from './info-keyspace.ts';
import {
  type Field,
  groupsFields,
  hintsFields,
  horizonFields,
  membershipFields,
  repairFields,
  replicationFields,
  siblingsFields,
} from './info-status.ts';
import { type KeyStats, statisticsOptions } from './key-sample.ts';
import type { ServerStats } from './server-context.ts';
import { JSON_MODULE, REDIS_VERSION } from './versions.ts';

/**
 * Statistics shared by several sections, computed lazily and once per call, because reconnecting clients all
 * send INFO.
 */
class InfoSnapshot {
  readonly session: Session;
  readonly #context: CommandContext;
  #server: ServerStats | undefined = undefined;
  #node: NodeStats | undefined = undefined;
  #status: NodeStatus | undefined = undefined;

  constructor({ context, session }: Call) {
    this.#context = context;
    this.session = session;
  }

  get server(): ServerStats {
    this.#server ??= this.#context.server.stats();
    return this.#server;
  }

  get node(): NodeStats {
    this.#node ??= this.#context.node.stats();
    return this.#node;
  }

  get status(): NodeStatus {
    if (this.#status === undefined) {
      const status = this.#context.node.status();
      this.#status = this.session.account.meets(ALL_DATA_NEEDS) ? status : withoutKeyNames(status);
    }
    return this.#status;
  }
}

type SectionBuilder = (context: CommandContext, values: InfoSnapshot) => readonly Field[];

function server(
  { node, server: serverContext }: CommandContext,
  { server: values }: InfoSnapshot,
): readonly Field[] {
  const uptime = Math.max(0, Math.floor((node.wall() - values.startedAt) / 1000));
  return [
    ['redis_version', REDIS_VERSION],
    ['redis_mode', 'cluster'],
    ['dure_version', serverContext.version],
    ['dure_runtime', values.runtime],
    ['os', values.platform],
    ['arch_bits', 64],
    ['process_id', values.processId],
    ['run_id', serverContext.runId],
    ['tcp_port', values.tcpPort],
    ['server_time_usec', `${node.wall()}000`],
    ['uptime_in_seconds', uptime],
    ['uptime_in_days', Math.floor(uptime / 86_400)],
    ['executable', values.executable],
    ['config_file', values.configFile],
  ];
}

function clients({ node, server }: CommandContext, { server: values }: InfoSnapshot): readonly Field[] {
  let connected = 0;
  let blocked = 0;
  let inputMax = 0;
  let outputMax = 0;
  for (const session of server.sessions()) {
    connected++;
    if (session.blocked) blocked++;
    inputMax = Math.max(inputMax, session.link.inputBytesQueued);
    outputMax = Math.max(outputMax, session.link.outputBytesQueued);
  }
  return [
    ['connected_clients', connected],
    ['maxclients', values.clientsMax],
    ['blocked_clients', blocked],
    ['tracking_clients', node.tracking.stats.clients],
    ['client_recent_max_input_buffer', inputMax],
    ['client_recent_max_output_buffer', outputMax],
  ];
}

function memory(
  { node }: CommandContext,
  { server: values, node: nodeStats }: InfoSnapshot,
): readonly Field[] {
  const { bytesMax, policy } = node.sizeLimit;
  // Dashboards divide `used_memory` by `maxmemory`, so it must be the quantity that the limit applies to.
  const used = bytesMax === 0 ? values.memoryHeapUsedBytes : nodeStats.dataBytes;
  return [
    ['used_memory', used],
    ['used_memory_human', formatBytes(used)],
    ['used_memory_rss', values.memoryResidentBytes],
    ['used_memory_rss_human', formatBytes(values.memoryResidentBytes)],
    ['used_memory_dataset', bytesMax === 0 ? nodeStats.storage.bytesMemory : nodeStats.dataBytes],
    ['total_system_memory', values.memorySystemBytes],
    ['total_system_memory_human', formatBytes(values.memorySystemBytes)],
    ['maxmemory', bytesMax],
    ['maxmemory_human', formatBytes(bytesMax)],
    ['maxmemory_policy', policy],
    ['mem_not_counted_for_evict', nodeStats.tombstoneBytes],
    ['dure_memory_heap_used', values.memoryHeapUsedBytes],
    ['dure_memory_heap_total', values.memoryHeapTotalBytes],
    ['dure_memory_rss_peak', values.memoryResidentPeakBytes],
  ];
}

function persistence(
  { node, server: { isLoading } }: CommandContext,
  { server: values, node: { storage } }: InfoSnapshot,
): readonly Field[] {
  const backup = lastBackupOf(node);
  return [
    ['loading', isLoading ? 1 : 0],
    ['async_loading', 0],
    ...(backup === undefined ? [] : [['rdb_last_save_time', Math.floor(backup.time / 1000)] as const]),
    ['aof_enabled', values.storageDurable ? 1 : 0],
    ['dure_storage_engine', values.storageEngine],
    ['dure_storage_durability', values.storageDurability],
    ['dure_storage_disk_bytes', storage.bytesDisk],
    ['dure_storage_commits', storage.commits],
    ['dure_storage_syncs', storage.syncs],
  ];
}

function stats({ node, statistics, scripts }: CommandContext, own: InfoSnapshot): readonly Field[] {
  const { counts: denied } = scripts.denials;
  const values = own.server;
  const tracking = node.tracking.stats;
  return [
    ['total_connections_received', values.connectionsReceived],
    ['total_commands_processed', statistics.commandsProcessed],
    ['instantaneous_ops_per_sec', statistics.operationsPerSecond],
    ['instantaneous_input_kbps', (statistics.inputPerSecond / 1024).toFixed(2)],
    ['instantaneous_output_kbps', (statistics.outputPerSecond / 1024).toFixed(2)],
    ['total_net_input_bytes', values.inputBytes],
    ['total_net_output_bytes', values.outputBytes],
    ['rejected_connections', values.connectionsRejected],
    ['sync_full', statistics.syncs.full],
    ['sync_partial_ok', statistics.syncs.partial],
    ['sync_partial_err', statistics.syncs.partialRefused],
    ['expired_keys', own.node.expiredKeys],
    ['evicted_keys', own.node.evictedKeys],
    ['keyspace_hits', statistics.keyspaceHits],
    ['keyspace_misses', statistics.keyspaceMisses],
    ['acl_access_denied_auth', denied.auth],
    ['acl_access_denied_cmd', denied.command],
    ['acl_access_denied_key', denied.key],
    ['acl_access_denied_channel', denied.channel],
    ['pubsub_channels', node.pubsub.stats.channels],
    ['pubsub_patterns', node.pubsub.stats.patterns],
    ['pubsubshard_channels', node.pubsub.stats.shardChannels],
    ['tracking_total_keys', tracking.keys],
    ['tracking_total_items', tracking.items],
    ['tracking_total_prefixes', tracking.prefixes],
    ['total_error_replies', statistics.errorReplies],
  ];
}

function cpu(_: CommandContext, { server: values }: InfoSnapshot): readonly Field[] {
  return [
    ['used_cpu_sys', values.cpuSystemSeconds.toFixed(6)],
    ['used_cpu_user', values.cpuUserSeconds.toFixed(6)],
  ];
}

function cluster(): readonly Field[] {
  return [['cluster_enabled', 1]];
}

function dure({ node }: CommandContext, { node: values }: InfoSnapshot): readonly Field[] {
  const members = node.members();
  const counters = Object.entries(values).filter(
    (entry): entry is [string, number] => typeof entry[1] === 'number',
  );
  return [
    ['dure_node', node.id],
    ['dure_cluster', node.clusterName],
    ['dure_cluster_id', node.cluster.id ?? ''],
    ['dure_topology_epoch', node.topology.epoch],
    ['dure_members', members.length],
    ['dure_members_live', members.filter((member) => member.live).length],
    ['dure_pair_bytes_max', node.pairBytesMax],
    ...counters.map(([name, value]): Field => [fieldNameOf(name), value]),
  ];
}

function dureMembers({ node }: CommandContext): readonly Field[] {
  return node
    .members()
    .map((member, index) => [
      `dure_member${index}`,
      [
        `id=${member.id}`,
        `host=${member.host}`,
        `resp_port=${member.respPort}`,
        `zone=${member.zone}`,
        `weight=${member.weight}`,
        `live=${member.live ? 1 : 0}`,
        `silence_ms=${Math.round(member.silenceMs)}`,
        `reply_p95_ms=${member.replyP95Ms.toFixed(3)}`,
      ].join(','),
    ]);
}

function commandstats({ table, statistics }: CommandContext): readonly Field[] {
  const fields: Field[] = [];
  for (const { fullName, index } of table.all) {
    const calls = statistics.calls[index]!;
    const rejected = statistics.rejected[index]!;
    if (calls === 0 && rejected === 0) continue;
    const mean = statistics.meanMilliseconds(index) * 1000;
    const microseconds = Math.round(mean * calls);
    const each = mean.toFixed(2);
    const failed = statistics.failed[index]!;
    fields.push([
      `cmdstat_${fullName}`,
      `calls=${calls},usec=${microseconds},usec_per_call=${each},rejected_calls=${rejected},failed_calls=${failed}`,
    ]);
  }
  return fields;
}

function latencystats({ table, statistics }: CommandContext): readonly Field[] {
  return table.all.flatMap(({ fullName, index }): readonly Field[] => {
    const latencies = statistics.latenciesOf(index);
    if (latencies === undefined) return [];
    const percentiles = [50, 99, 99.9].map(
      (each) => `p${each}=${latencies.percentile(each / 100).toFixed(3)}`,
    );
    return [[`latency_percentiles_usec_${fullName}`, percentiles.join(',')]];
  });
}

function errorstats({ statistics }: CommandContext): readonly Field[] {
  return [...statistics.errorsByCode].map(([code, count]) => [`errorstat_${code}`, `count=${count}`]);
}

function modules(): readonly Field[] {
  const { name, ver } = JSON_MODULE;
  return [['module', `name=${name},ver=${ver},api=1,filters=0,usedby=[],using=[],options=[]`]];
}

interface Section {
  readonly title: string;
  readonly make: SectionBuilder;
  /** Included when INFO has no arguments. */
  readonly isDefault: boolean;
}

const sections: ReadonlyMap<string, Section> = new Map<string, Section>([
  ['server', { title: 'Server', make: server, isDefault: true }],
  ['clients', { title: 'Clients', make: clients, isDefault: true }],
  ['memory', { title: 'Memory', make: memory, isDefault: true }],
  ['persistence', { title: 'Persistence', make: persistence, isDefault: true }],
  ['stats', { title: 'Stats', make: stats, isDefault: true }],
  [
    'replication',
    {
      title: 'Replication',
      make: (context, { status, session }) => replicationFields(context, status, session),
      isDefault: true,
    },
  ],
  ['cpu', { title: 'CPU', make: cpu, isDefault: true }],
  ['modules', { title: 'Modules', make: modules, isDefault: true }],
  ['commandstats', { title: 'Commandstats', make: commandstats, isDefault: false }],
  ['latencystats', { title: 'Latencystats', make: latencystats, isDefault: false }],
  ['errorstats', { title: 'Errorstats', make: errorstats, isDefault: true }],
  ['cluster', { title: 'Cluster', make: cluster, isDefault: true }],
  ['groups', { title: 'Groups', make: (_, { status }) => groupsFields(status), isDefault: false }],
  ['membership', { title: 'Membership', make: (_, { status }) => membershipFields(status), isDefault: true }],
  ['hints', { title: 'Hints', make: (_, { status }) => hintsFields(status), isDefault: true }],
  ['repair', { title: 'Repair', make: (_, { status }) => repairFields(status), isDefault: true }],
  ['horizon', { title: 'Horizon', make: (_, { status }) => horizonFields(status), isDefault: true }],
  ['siblings', { title: 'Siblings', make: (_, { status }) => siblingsFields(status), isDefault: true }],
  ['dure', { title: 'Dure', make: dure, isDefault: true }],
  ['dure_members', { title: 'Dure members', make: dureMembers, isDefault: true }],
]);

function info(call: Call): void {
  recordInfoCall(call);
  const requested = new Set(call.args.slice(1).map((arg) => byteString(arg).toLowerCase()));
  const wantsDefault = requested.size === 0 || requested.has('default');
  const isAll = requested.has('all') || requested.has('everything');
  const parts: string[] = [];
  const values = new InfoSnapshot(call);
  for (const [name, { title, make, isDefault }] of sections) {
    if (isAll || (isDefault && wantsDefault) || requested.has(name))
      parts.push(sectionText(title, make(call.context, values)));
  }
  const reply = (keyspace?: Keyspace): void => {
    if (keyspace !== undefined) parts.push(sectionText('Keyspace', keyspaceFields(keyspace)));
    call.reply(new VerbatimReply(parts.join('\r\n')));
  };
  // Counting keys takes a round trip, for which a script cannot wait.
  if (call.context.outbox !== undefined) reply();
  else if (requested.has('keyspace') || isAll || wantsDefault)
    findKeyspace(call, requested.has('keyspace'), reply);
  else reply();
}

/**
 * Computes the keyspace section. A request that names the section waits for a count. A general INFO, as sent
 * by monitors and connecting clients, may get an estimate so that it does not delay other requests.
 */
function findKeyspace(call: Call, isNamed: boolean, reply: (keyspace?: Keyspace) => void): void {
  const { context } = call;
  const { keyCount, otherDatabases, keyspaceCache } = context.statistics;
  // Applications that use database 0 may rely on an exact count when there are few keys.
  const cached = isNamed || call.session.database === 0 ? undefined : keyspaceCache.cached;
  if (cached !== undefined) {
    reply(cached);
    if (!keyspaceCache.isDue(context.node.monotonic())) return;
  }
  const countEnded = keyspaceCache.begin(context);
  const end = (keyspace?: Keyspace): void => {
    countEnded(keyspace);
    if (cached === undefined) reply(keyspace);
  };
  let first: KeyStats | undefined;
  let others: Keyspace | undefined;
  const endIfComplete = (): void => {
    if (first !== undefined && others !== undefined) end(new Map([[0, first], ...others]));
  };
  const counted = (keys: KeyStats | CodedError | undefined): void => {
    if (keys instanceof CodedError) {
      countEnded();
      call.fail(keys);
    } else if (keys === undefined) end();
    else {
      first = keys;
      endIfComplete();
    }
  };
  if (isNamed) keyCount.stats(context, statisticsOptions(context.node), counted);
  else keyCount.estimate(context, counted);
  // These counts start last, so that they cannot use up the node's limit of requests and fail the count of database 0.
  otherDatabases.count(context, (found) => {
    others = found;
    endIfComplete();
  });
}

function sectionText(title: string, fields: readonly Field[]): string {
  return `# ${title}\r\n${fields.map(([name, value]) => `${name}:${value}\r\n`).join('')}`;
}

function fieldNameOf(counter: string): string {
  // The released name.
  if (counter === 'fallbackWrites') return 'dure_stand_ins';
  return `dure_${counter.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)}`;
}

const units = ['B', 'K', 'M', 'G', 'T', 'P'];

/** Formats a size as Redis does: `1.50M`. */
function formatBytes(bytes: number): string {
  if (bytes < 1024) return `${bytes}B`;
  let size = bytes;
  let unit = 0;
  while (size >= 1024 && unit < units.length - 1) {
    size /= 1024;
    unit++;
  }
  return `${size.toFixed(2)}${units[unit]}`;
}

export const INFO_HANDLERS: HandlerTable = { info };
