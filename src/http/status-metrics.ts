/**
 * Metric definitions derived from a node's status (`src/node/api/status.ts`), for dashboards and alerts.
 * `metrics.ts` registers them. A section that is absent from the status produces no samples, rather than
 * zeros.
 */

import type { FollowerStatus, GroupStatus, SiteStatus } from '../node/api/status.ts';
import { type MemberStatus, type NodeStatus, REFUSAL_CODES, type UpdateFamily } from '../node/api/status.ts';

type Labels = Readonly<Record<string, string>>;
type Sample = readonly [labels: Labels, value: number];

export interface StatusMetric {
  readonly name: string;
  readonly help: string;
  readonly kind: 'gauge' | 'counter';
  readonly labels: readonly string[];
  readonly samples: (status: NodeStatus) => readonly Sample[];
}

const none: Labels = {};
const verdicts = ['well', 'degraded', 'critical'] as const;
const statuses = ['alive', 'suspect', 'down', 'left'] as const;

/** Defines an unlabelled gauge, which has no sample if `read` returns undefined or null. */
function gauge(
  name: string,
  help: string,
  read: (status: NodeStatus) => number | undefined | null,
): StatusMetric {
  return { name, help, kind: 'gauge', labels: [], samples: (status) => single(read(status)) };
}

function counter(name: string, help: string, read: (status: NodeStatus) => number | undefined): StatusMetric {
  return { name, help, kind: 'counter', labels: [], samples: (status) => single(read(status)) };
}

function single(value: number | undefined | null): readonly Sample[] {
  return value === undefined || value === null ? [] : [[none, value]];
}

/** Defines a gauge with one sample per site. */
function siteGauge(name: string, help: string, read: (site: SiteStatus) => number | undefined): StatusMetric {
  const samples = ({ sites = [] }: NodeStatus): readonly Sample[] =>
    sites.flatMap((site) => single(read(site)).map(([, value]): Sample => [{ site: site.name }, value]));
  return { name, help, kind: 'gauge', labels: ['site'], samples };
}

/** Defines a gauge with one sample per peer. */
function peerGauge(
  name: string,
  help: string,
  read: (member: MemberStatus, status: NodeStatus) => number | undefined | null,
): StatusMetric {
  const samples = (status: NodeStatus): readonly Sample[] =>
    peersOf(status).flatMap((member): Sample[] => {
      const value = read(member, status);
      return value === undefined || value === null ? [] : [[{ peer: member.id }, value]];
    });
  return { name, help, kind: 'gauge', labels: ['peer'], samples };
}

function peersOf(status: NodeStatus): readonly MemberStatus[] {
  return status.members.filter(({ id }) => id !== status.node);
}

/**
 * Reads a statistic of the hints for a member. Returns 0 if there are none, and undefined if the status has
 * no hints section.
 */
function hintStat(
  { id }: MemberStatus,
  { hints }: NodeStatus,
  read: (target: { count: number; bytes: number; oldestAgeMs: number }) => number,
): number | undefined {
  if (hints === undefined) return undefined;
  const target = hints.targets.find((each) => each.target === id);
  return target === undefined ? 0 : read(target);
}

function flag(value: boolean | undefined): number | undefined {
  return value === undefined ? undefined : value ? 1 : 0;
}

/** Size of one version vector entry, in bytes. */
const actorBytes = 20;

/** Defines a counter of one family of updates on keys that are not linearizable. */
function unsafeCounter(name: string, what: string, family: UpdateFamily): StatusMetric {
  const help = `${what} on keys whose policy is not linearizable`;
  return counter(name, help, (s) => s.unsafeUpdates?.find((each) => each.family === family)?.count);
}

const peerStatus: StatusMetric = {
  name: 'dure_peer_status',
  help: 'Status of the member as seen by this node: 1 for its current status',
  kind: 'gauge',
  labels: ['peer', 'status'],
  samples: (status) =>
    peersOf(status).flatMap((member) =>
      statuses.map((each): Sample => [{ peer: member.id, status: each }, member.status === each ? 1 : 0]),
    ),
};

const refusing: StatusMetric = {
  name: 'dure_refusing',
  help: 'Whether the node rejects requests for this reason; GET /status says what to do',
  kind: 'gauge',
  labels: ['reason'],
  samples: ({ reasons }) =>
    REFUSAL_CODES.map((reason): Sample => [{ reason }, reasons.some(({ code }) => code === reason) ? 1 : 0]),
};

const repairReplicas: StatusMetric = {
  name: 'dure_repair_replicas',
  help: 'Partition replicas, by the result of their last anti-entropy comparison',
  kind: 'gauge',
  labels: ['state'],
  samples: ({ repair }) =>
    repair === undefined
      ? []
      : (['equal', 'differing', 'unknown'] as const).map((state): Sample => [{ state }, repair[state]]),
};

function groupsLed({ groups, node }: NodeStatus): readonly GroupStatus[] | undefined {
  return groups?.filter(({ leader }) => leader === node);
}

/** Defines a gauge with one sample per follower: the highest value in the groups that this node leads. */
function followerGauge(
  name: string,
  help: string,
  read: (follower: FollowerStatus) => number | null,
): StatusMetric {
  const samples = ({ groups = [] }: NodeStatus): readonly Sample[] => {
    const highest = new Map<string, number>();
    for (const follower of groups.flatMap(({ followers = [] }) => followers)) {
      const value = read(follower);
      if (value !== null) highest.set(follower.id, Math.max(value, highest.get(follower.id) ?? 0));
    }
    return [...highest].map(([peer, value]): Sample => [{ peer }, value]);
  };
  return { name, help, kind: 'gauge', labels: ['peer'], samples };
}

/** A node usually leads one or two groups, but with the partition table of an early release it may lead hundreds. */
const groupSeriesMax = 16;

const groupLeader: StatusMetric = {
  name: 'dure_group_leader',
  help: `1 for each group that this node leads, up to ${groupSeriesMax}; the label lists its members`,
  kind: 'gauge',
  labels: ['group'],
  samples: (status) =>
    (groupsLed(status) ?? [])
      .slice(0, groupSeriesMax)
      .map(({ members }): Sample => [{ group: members.join() }, 1]),
};

const leaderChanges: StatusMetric = {
  name: 'dure_leader_changes_total',
  help: 'Elections that this node has won, by the reason why the previous leader no longer led',
  kind: 'counter',
  labels: ['reason'],
  samples: ({ leaderChanges: counts }) =>
    Object.entries(counts ?? {}).map(([reason, count]): Sample => [{ reason }, count]),
};

const logMetrics: readonly StatusMetric[] = [
  gauge('dure_groups', 'Groups (replica sets) that this node is a member of', (s) => s.groups?.length),
  gauge('dure_groups_led', 'Groups that this node leads', (s) => groupsLed(s)?.length),
  gauge(
    'dure_groups_without_leader',
    'Groups of this node that have no leader, which is normal while they are idle',
    (s) => s.groups?.filter(({ leader }) => leader === '').length,
  ),
  groupLeader,
  leaderChanges,
  gauge(
    'dure_leader_change_timestamp_seconds',
    'Time of the latest change of leader in the groups of this node; 0 if none is known',
    (s) => s.groups && Math.max(0, ...s.groups.map(({ lastChange }) => lastChange?.at ?? 0)) / 1000,
  ),
  followerGauge(
    'dure_follower_lag_seconds',
    'Age of the oldest log entry that the member lacks, in the groups that this node leads',
    ({ lagMs }) => lagMs / 1000,
  ),
  followerGauge(
    'dure_follower_lag_entries',
    'Most committed entries that the member lacks in one of the groups that this node leads',
    ({ lagEntries }) => lagEntries,
  ),
  gauge(
    'dure_without_majority_updates',
    'Updates run without a majority; kept across restarts, until there has been none for 24 hours',
    (s) => s.withoutMajority?.updates ?? 0,
  ),
  gauge(
    'dure_without_majority_timestamp_seconds',
    'Time of the last update run without a majority; 0 if there was none for 24 hours',
    (s) => (s.withoutMajority?.lastAt ?? 0) / 1000,
  ),
];

const clusterInfo: StatusMetric = {
  name: 'dure_cluster_info',
  help: 'Always 1; the label is the id of the cluster. Absent while the node knows none',
  kind: 'gauge',
  labels: ['cluster_id'],
  samples: ({ clusterState }) =>
    clusterState?.id === undefined ? [] : [[{ cluster_id: clusterState.id }, 1]],
};

const clusterMetrics: readonly StatusMetric[] = [
  clusterInfo,
  gauge(
    'dure_cluster_revision',
    'Agreed changes of the cluster state that this node knows; lower while it is behind',
    (s) => s.clusterState?.revision,
  ),
  gauge(
    'dure_cluster_foreign_peers',
    'Peers that this node refuses because their data belongs to another cluster',
    (s) => s.clusterState?.strangers.length,
  ),
  gauge(
    'dure_cluster_differing_settings',
    "Settings of this node's configuration that the agreed cluster state overrides",
    (s) => s.clusterState?.differingSettings.length,
  ),
];

export const STATUS_METRICS: readonly StatusMetric[] = [
  gauge('dure_verdict', 'Health as seen by this node: 0 well, 1 degraded, 2 critical', (s) =>
    verdicts.indexOf(s.verdict),
  ),
  refusing,
  ...clusterMetrics,
  ...logMetrics,
  gauge(
    'dure_partitions_on_stand_ins',
    'Partitions that reach a quorum only with fallback nodes',
    (s) => s.partitions.onStandIns,
  ),
  gauge(
    'dure_partitions_on_rebuilding',
    'Partitions whose reads fail until a member has rebuilt them',
    (s) => s.partitions.onRebuilding,
  ),
  gauge(
    'dure_partitions_strays',
    'Partitions that moved to other members and still have orphaned rows on this node',
    (s) => s.partitions.strays,
  ),
  gauge('dure_change_seconds', 'Duration of the membership change in progress; 0 if there is none', (s) =>
    s.change === undefined ? 0 : s.change.sinceMs / 1000,
  ),
  gauge(
    'dure_change_waits_for',
    'Unreachable members that block the membership change',
    (s) => s.change?.waitsFor.length ?? 0,
  ),
  gauge(
    'dure_change_partitions',
    'Partitions that this node must fetch for the membership change in progress',
    (s) => (s.change === undefined ? 0 : s.change.partitions),
  ),
  gauge(
    'dure_change_partitions_done',
    'Partitions that this node has fetched for the membership change in progress',
    (s) => (s.change === undefined ? 0 : s.change.partitionsDone),
  ),
  gauge(
    'dure_settled',
    'Whether this node has no outstanding work: no hints, repair, rebuild, rebalancing or unreachable member',
    (s) => flag(s.settled),
  ),
  peerGauge(
    'dure_replication_lag_seconds',
    'Replication lag: age of the oldest write that the member is known to be missing',
    (m) => m.lagMs / 1000,
  ),
  peerGauge(
    'dure_peer_rebuilding_seconds',
    'How long the member has been rebuilding after data loss; 0 if it is not rebuilding',
    (m) => m.rebuildingMs / 1000,
  ),
  peerGauge('dure_peer_phi', 'Suspicion level of the member (phi accrual failure detector)', (m) => m.phi),
  peerStatus,
  unsafeCounter('dure_unsafe_locks_total', 'SET NX', 'lock'),
  unsafeCounter('dure_unsafe_counters_total', 'INCR and similar updates', 'counter'),
  unsafeCounter('dure_unsafe_watches_total', 'Transactions after WATCH', 'watch'),
  peerGauge('dure_peer_clock_offset_seconds', "Clock offset: the member's clock minus this node's", (m) =>
    m.clockOffsetMs === null ? null : m.clockOffsetMs / 1000,
  ),
  peerGauge('dure_hints', 'Hints stored on this node for the member', (m, s) =>
    hintStat(m, s, ({ count }) => count),
  ),
  peerGauge('dure_hints_bytes', 'Size of the hints stored on this node for the member', (m, s) =>
    hintStat(m, s, ({ bytes }) => bytes),
  ),
  peerGauge(
    'dure_hints_oldest_seconds',
    'Age of the oldest hint stored on this node for the member',
    (m, s) => hintStat(m, s, ({ oldestAgeMs }) => oldestAgeMs / 1000),
  ),
  gauge(
    'dure_hints_unreadable',
    'Hints stored on this node that fail their checksum',
    (s) => s.hints?.unreadable,
  ),
  gauge(
    'dure_hints_bytes_max',
    'Limit on the size of the hints stored for one member',
    (s) => s.hints?.bytesMax,
  ),
  counter('dure_hints_delivered_total', 'Hints delivered by hinted handoff', (s) => s.hints?.delivered),
  repairReplicas,
  gauge('dure_repair_round_age_seconds', 'Time since anti-entropy last compared all partitions', (s) =>
    s.repair?.roundAgeMs === undefined || s.repair.roundAgeMs === null ? null : s.repair.roundAgeMs / 1000,
  ),
  gauge(
    'dure_repair_time_share',
    'Recent fraction of time spent on anti-entropy',
    (s) => s.repair?.timeShare,
  ),
  counter('dure_repair_rows_sent_total', 'Rows sent by anti-entropy', (s) => s.repair?.rowsSent),
  counter('dure_repair_rows_taken_total', 'Rows received by anti-entropy', (s) => s.repair?.rowsTaken),
  gauge(
    'dure_horizon_age_seconds',
    'Age of the oldest tombstone horizon that this node is responsible for advancing',
    (s) => (s.horizon === undefined ? undefined : s.horizon.ageMs / 1000),
  ),
  gauge(
    'dure_horizon_partitions_held',
    'Partitions whose tombstone garbage collection is stalled',
    (s) => s.horizon?.held,
  ),
  counter(
    'dure_siblings_reads_total',
    'Reads and updates that found a key with siblings',
    (s) => s.siblings?.reads,
  ),
  counter('dure_siblings_writes_total', 'Writes under a SIBLINGS policy', (s) => s.siblings?.writes),
  counter(
    'dure_siblings_refused_total',
    'Writes rejected because their key has too many siblings',
    (s) => s.siblings?.refused,
  ),
  gauge(
    'dure_siblings_values_most',
    'Largest number of siblings of a key seen in the last few minutes',
    (s) => s.siblings?.valuesMost,
  ),
  gauge(
    'dure_siblings_values_max',
    'Limit on the siblings of a key (limits.siblingsMax)',
    (s) => s.siblings?.valuesMax,
  ),
  gauge(
    'dure_siblings_vector_bytes_most',
    'Bytes of the longest version vector written in the last minutes',
    (s) => (s.siblings === undefined ? undefined : s.siblings.actorsMost * actorBytes),
  ),
  gauge(
    'dure_siblings_row_bytes_most',
    'Bytes of the largest row of siblings written in the last minutes',
    (s) => s.siblings?.rowBytesMost,
  ),
  gauge(
    'dure_policy_rules',
    'Prefix policies set at run time, as known to this node',
    (s) => s.policies?.atRunTime,
  ),
  gauge(
    'dure_policy_changed_timestamp_seconds',
    'Time of the newest policy change known to this node; 0 for none. Differs between nodes while one is behind',
    (s) => (s.policies === undefined ? undefined : s.policies.changedAt / 1000),
  ),
  gauge(
    'dure_policy_fingerprint',
    'Fingerprint of the policies in effect; equal on nodes that use the same policies',
    (s) => (s.policies === undefined ? undefined : Number.parseInt(s.policies.inForce.slice(0, 8), 16)),
  ),
  siteGauge(
    'dure_site_lag_seconds',
    'Age of the oldest row that this node knows another site to lack',
    (site) => (site.isOwn ? undefined : site.lagMs / 1000),
  ),
  siteGauge(
    'dure_site_members_reachable',
    'Members of a site that this node can reach',
    (site) => site.reachable,
  ),
  siteGauge('dure_site_round_trip_seconds', 'Round trip to the nearest reachable member of a site', (site) =>
    site.roundTripMs === null ? undefined : site.roundTripMs / 1000,
  ),
  siteGauge(
    'dure_site_loss_survived',
    'Whether linearizable keys would stay available without a site',
    (site) => flag(site.isLossSurvived),
  ),
  gauge(
    'dure_backup_timestamp_seconds',
    'Time of the snapshot of the last good backup; 0 if none is recorded',
    (s) => (s.backup?.time ?? 0) / 1000,
  ),
  gauge('dure_backup_age_seconds', 'Age of the last good backup; absent if none is recorded', (s) =>
    s.backup === undefined ? undefined : s.backup.ageMs / 1000,
  ),
  gauge(
    'dure_whole',
    'Whether the node is authoritative for all its partitions; 0 while it checks its disk or rebuilds',
    (s) => flag(s.past?.whole),
  ),
  gauge('dure_partitions_held', 'Partitions the node holds a replica of', (s) => s.past?.partitions),
  gauge(
    'dure_partitions_vouched',
    'Partitions for which the node is authoritative (rebuilt, or never lost)',
    (s) => s.past?.vouched,
  ),
  gauge('dure_disk_generation', 'Number of times the node lost its disk', (s) => s.past?.generation),
  gauge('dure_storage_full', 'Whether storage rejects writes because it is full', (s) =>
    flag(s.storage.state === 'full'),
  ),
  gauge('dure_storage_stalled', 'Whether the disk does not complete its writes in time', (s) =>
    flag(s.storage.stall !== undefined),
  ),
  gauge(
    'dure_storage_delay_seconds',
    'Time that a write to the disk takes now, or by which an fsync is overdue',
    (s) => (s.members.find(({ id }) => id === s.node)?.storageDelayMs ?? 0) / 1000,
  ),
  gauge('dure_storage_failed', 'Whether storage failed', (s) => flag(s.storage.state === 'failed')),
];
