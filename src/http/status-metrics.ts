/** The metrics that are read from a node's status (`src/node/api/status.ts`), for dashboards and alerts. */

import {
  BOTTLENECK_CODES,
  type FollowerStatus,
  type GroupStatus,
  type MemberStatus,
  type NodeStatus,
  REFUSAL_CODES,
  type ReasonCode,
  type SiteStatus,
  type UpdateFamily,
} from '../node/api/status.ts';
import { labelled, type Metric, type Sample, seconds } from './metric.ts';

type Samples = (status: NodeStatus) => Sample[];

const verdicts = ['well', 'degraded', 'critical'] as const;
const statuses = ['alive', 'suspect', 'down', 'left'] as const;
const comparisons = ['equal', 'differing', 'unknown'] as const;
/** Size of one version vector entry, in bytes. */
const actorBytes = 20;
/** A node usually leads one or two groups, but on a ring that is not compact yet it may lead hundreds. */
const groupSeriesMax = 16;

function peersOf(status: NodeStatus): readonly MemberStatus[] {
  return status.members.filter(({ id }) => id !== status.node);
}

function groupsLed({ groups, node }: NodeStatus): readonly GroupStatus[] | undefined {
  return groups?.filter(({ leader }) => leader === node);
}

function perSite(read: (site: SiteStatus) => number | boolean | undefined): Samples {
  return ({ sites = [] }) =>
    labelled(
      'site',
      sites.map((site) => [site.name, read(site)]),
    );
}

function perPeer(read: (member: MemberStatus, status: NodeStatus) => number | undefined): Samples {
  return (status) =>
    labelled(
      'peer',
      peersOf(status).map((member) => [member.id, read(member, status)]),
    );
}

/** A peer without hints has the value 0. */
function perHintTarget(
  read: (target: { count: number; bytes: number; oldestAgeMs: number }) => number,
): Samples {
  return perPeer(({ id }, { hints }) => {
    const target = hints?.targets.find((each) => each.target === id);
    return hints && (target === undefined ? 0 : read(target));
  });
}

/** Each follower has its highest value in the groups that this node leads. */
function perFollower(read: (follower: FollowerStatus) => number | null): Samples {
  return ({ groups = [] }) => {
    const highest = new Map<string, number>();
    for (const follower of groups.flatMap(({ followers = [] }) => followers)) {
      const value = read(follower);
      if (value !== null) highest.set(follower.id, Math.max(value, highest.get(follower.id) ?? 0));
    }
    return labelled('peer', highest);
  };
}

/** Defines a counter of one family of updates on keys that are not linearizable. */
function unsafeCounter(name: string, what: string, family: UpdateFamily): Metric<NodeStatus> {
  const help = `${what} on keys whose policy is not linearizable`;
  return [name, help, (s) => s.unsafeUpdates?.find((each) => each.family === family)?.count];
}

function reasonSamples({ reasons }: NodeStatus, codes: readonly ReasonCode[]): Sample[] {
  return labelled(
    'reason',
    codes.map((reason) => [reason, reasons.some(({ code }) => code === reason)]),
  );
}

export const STATUS_METRICS: readonly Metric<NodeStatus>[] = [
  [
    'dure_verdict',
    'Health as seen by this node: 0 well, 1 degraded, 2 critical',
    (s) => verdicts.indexOf(s.verdict),
  ],
  [
    'dure_refusing',
    'Whether the node rejects requests for this reason; GET /status says what to do',
    (s) => reasonSamples(s, REFUSAL_CODES),
  ],
  [
    'dure_bottleneck',
    'Whether the node is saturated for this reason, against which more nodes do not help',
    (s) => reasonSamples(s, BOTTLENECK_CODES),
  ],
  [
    'dure_cluster_info',
    'Always 1; the label is the id of the cluster. Absent while the node knows none',
    (s) => (s.clusterState?.id === undefined ? [] : [[{ cluster_id: s.clusterState.id }, 1]]),
  ],
  [
    'dure_cluster_revision',
    'Agreed changes of the cluster state that this node knows; lower while it is behind',
    (s) => s.clusterState?.revision,
  ],
  [
    'dure_cluster_foreign_peers',
    'Peers that this node refuses because their data belongs to another cluster',
    (s) => s.clusterState?.strangers.length,
  ],
  [
    'dure_cluster_differing_settings',
    "Settings of this node's configuration that the agreed cluster state overrides",
    (s) => s.clusterState?.differingSettings.length,
  ],
  ['dure_groups', 'Groups (replica sets) that this node is a member of', (s) => s.groups?.length],
  ['dure_groups_led', 'Groups that this node leads', (s) => groupsLed(s)?.length],
  [
    'dure_groups_without_leader',
    'Groups of this node that have no leader, which is normal while they are idle',
    (s) => s.groups?.filter(({ leader }) => leader === '').length,
  ],
  [
    'dure_group_leader',
    `1 for each group that this node leads, up to ${groupSeriesMax}; the label lists its members`,
    (s) =>
      groupsLed(s)
        ?.slice(0, groupSeriesMax)
        .map(({ members }) => [{ group: members.join() }, 1]),
  ],
  [
    'dure_leader_changes_total',
    'Elections that this node has won, by the reason why the previous leader no longer led',
    (s) => labelled('reason', Object.entries(s.leaderChanges ?? {})),
  ],
  [
    'dure_leader_change_timestamp_seconds',
    'Time of the latest change of leader in the groups of this node; 0 if none is known',
    (s) => s.groups && Math.max(0, ...s.groups.map(({ lastChange }) => lastChange?.at ?? 0)) / 1000,
  ],
  [
    'dure_follower_lag_seconds',
    'Age of the oldest log entry that the member lacks, in the groups that this node leads',
    perFollower(({ lagMs }) => lagMs / 1000),
  ],
  [
    'dure_follower_lag_entries',
    'Most committed entries that the member lacks in one of the groups that this node leads',
    perFollower(({ lagEntries }) => lagEntries),
  ],
  [
    'dure_without_majority_updates',
    'Updates run without a majority; kept across restarts, until there has been none for 24 hours',
    (s) => s.withoutMajority?.updates ?? 0,
  ],
  [
    'dure_without_majority_timestamp_seconds',
    'Time of the last update run without a majority; 0 if there was none for 24 hours',
    (s) => (s.withoutMajority?.lastAt ?? 0) / 1000,
  ],
  [
    'dure_partitions_majority_lost',
    'Partitions that refuse requests until an operator accepts that most of their replicas have lost their disks',
    (s) => s.lostMajority?.partitions ?? 0,
  ],
  [
    'dure_partitions_on_stand_ins',
    'Partitions that reach a quorum only with fallback nodes',
    (s) => s.partitions.onStandIns,
  ],
  [
    'dure_partitions_on_rebuilding',
    'Partitions whose reads fail until a member has rebuilt them',
    (s) => s.partitions.onRebuilding,
  ],
  [
    'dure_partitions_strays',
    'Partitions that moved to other members and still have orphaned rows on this node',
    (s) => s.partitions.strays,
  ],
  [
    'dure_change_seconds',
    'Duration of the membership change in progress; 0 if there is none',
    (s) => (s.change?.sinceMs ?? 0) / 1000,
  ],
  [
    'dure_change_waits_for',
    'Unreachable members that block the membership change',
    (s) => s.change?.waitsFor.length ?? 0,
  ],
  [
    'dure_change_partitions',
    'Partitions that this node must fetch for the membership change in progress',
    (s) => s.change?.partitions ?? 0,
  ],
  [
    'dure_change_partitions_done',
    'Partitions that this node has fetched for the membership change in progress',
    (s) => s.change?.partitionsDone ?? 0,
  ],
  [
    'dure_settled',
    'Whether this node has no outstanding work: no hints, repair, rebuild, rebalancing or unreachable member',
    (s) => s.settled,
  ],
  [
    'dure_replication_lag_seconds',
    'Replication lag: age of the oldest write that the member is known to be missing',
    perPeer((m) => m.lagMs / 1000),
  ],
  [
    'dure_peer_rebuilding_seconds',
    'How long the member has been rebuilding after data loss; 0 if it is not rebuilding',
    perPeer((m) => m.rebuildingMs / 1000),
  ],
  ['dure_peer_phi', 'Suspicion level of the member (phi accrual failure detector)', perPeer((m) => m.phi)],
  [
    'dure_peer_status',
    'Status of the member as seen by this node: 1 for its current status',
    (s) =>
      peersOf(s).flatMap((member) =>
        statuses.map((status): Sample => [{ peer: member.id, status }, Number(member.status === status)]),
      ),
  ],
  unsafeCounter('dure_unsafe_locks_total', 'SET NX', 'lock'),
  unsafeCounter('dure_unsafe_counters_total', 'INCR and similar updates', 'counter'),
  unsafeCounter('dure_unsafe_watches_total', 'Transactions after WATCH', 'watch'),
  [
    'dure_peer_clock_offset_seconds',
    "Clock offset: the member's clock minus this node's",
    perPeer((m) => seconds(m.clockOffsetMs)),
  ],
  ['dure_hints', 'Hints stored on this node for the member', perHintTarget(({ count }) => count)],
  [
    'dure_hints_bytes',
    'Size of the hints stored on this node for the member',
    perHintTarget(({ bytes }) => bytes),
  ],
  [
    'dure_hints_oldest_seconds',
    'Age of the oldest hint stored on this node for the member',
    perHintTarget(({ oldestAgeMs }) => oldestAgeMs / 1000),
  ],
  ['dure_hints_unreadable', 'Hints stored on this node that fail their checksum', (s) => s.hints?.unreadable],
  ['dure_hints_bytes_max', 'Limit on the size of the hints stored for one member', (s) => s.hints?.bytesMax],
  ['dure_hints_delivered_total', 'Hints delivered by hinted handoff', (s) => s.hints?.delivered],
  [
    'dure_repair_replicas',
    'Partition replicas, by the result of their last anti-entropy comparison',
    (s) =>
      labelled(
        'state',
        comparisons.map((state) => [state, s.repair?.[state]]),
      ),
  ],
  [
    'dure_repair_round_age_seconds',
    'Time since anti-entropy last compared all partitions',
    (s) => seconds(s.repair?.roundAgeMs),
  ],
  ['dure_repair_time_share', 'Recent fraction of time spent on anti-entropy', (s) => s.repair?.timeShare],
  ['dure_repair_rows_sent_total', 'Rows sent by anti-entropy', (s) => s.repair?.rowsSent],
  ['dure_repair_rows_taken_total', 'Rows received by anti-entropy', (s) => s.repair?.rowsTaken],
  [
    'dure_horizon_age_seconds',
    'Age of the oldest tombstone horizon that this node is responsible for advancing',
    (s) => seconds(s.horizon?.ageMs),
  ],
  [
    'dure_horizon_partitions_held',
    'Partitions whose tombstone garbage collection is stalled',
    (s) => s.horizon?.held,
  ],
  ['dure_siblings_reads_total', 'Reads and updates that found a key with siblings', (s) => s.siblings?.reads],
  ['dure_siblings_writes_total', 'Writes under a SIBLINGS policy', (s) => s.siblings?.writes],
  [
    'dure_siblings_refused_total',
    'Writes rejected because their key has too many siblings',
    (s) => s.siblings?.refused,
  ],
  [
    'dure_siblings_values_most',
    'Largest number of siblings of a key seen in the last few minutes',
    (s) => s.siblings?.valuesMost,
  ],
  [
    'dure_siblings_values_max',
    'Limit on the siblings of a key (limits.siblingsMax)',
    (s) => s.siblings?.valuesMax,
  ],
  [
    'dure_siblings_vector_bytes_most',
    'Bytes of the longest version vector written in the last minutes',
    (s) => s.siblings && s.siblings.actorsMost * actorBytes,
  ],
  [
    'dure_siblings_row_bytes_most',
    'Bytes of the largest row of siblings written in the last minutes',
    (s) => s.siblings?.rowBytesMost,
  ],
  [
    'dure_policy_rules',
    'Prefix policies set at run time, as known to this node',
    (s) => s.policies?.atRunTime,
  ],
  [
    'dure_policy_changed_timestamp_seconds',
    'Time of the newest policy change known to this node; 0 for none. Differs between nodes while one is behind',
    (s) => seconds(s.policies?.changedAt),
  ],
  [
    'dure_policy_fingerprint',
    'Fingerprint of the policies in effect; equal on nodes that use the same policies',
    (s) => s.policies && Number.parseInt(s.policies.inForce.slice(0, 8), 16),
  ],
  [
    'dure_site_lag_seconds',
    'Age of the oldest row that this node knows another site to lack',
    perSite((site) => (site.isOwn ? undefined : site.lagMs / 1000)),
  ],
  [
    'dure_site_members_reachable',
    'Members of a site that this node can reach',
    perSite((site) => site.reachable),
  ],
  [
    'dure_site_round_trip_seconds',
    'Round trip to the nearest reachable member of a site',
    perSite((site) => seconds(site.roundTripMs)),
  ],
  [
    'dure_site_loss_survived',
    'Whether linearizable keys would stay available without a site',
    perSite((site) => site.isLossSurvived),
  ],
  [
    'dure_backup_timestamp_seconds',
    'Time of the snapshot of the last good backup; 0 if none is recorded',
    (s) => (s.backup?.time ?? 0) / 1000,
  ],
  [
    'dure_backup_age_seconds',
    'Age of the last good backup; absent if none is recorded',
    (s) => seconds(s.backup?.ageMs),
  ],
  [
    'dure_backup_shrunk',
    'Whether a backup has shrunk sharply, and no good one has followed it',
    (s) => s.shrunkBackup !== undefined,
  ],
  [
    'dure_changes_bytes',
    'Size of the change feed on this node; absent while it is off',
    (s) => s.changes?.bytes,
  ],
  ['dure_changes_bytes_max', 'Limit on the size of the change feed on a node', (s) => s.changes?.bytesMax],
  [
    'dure_changes_retention_seconds',
    'Configured retention of the change feed',
    (s) => seconds(s.changes?.retentionMs),
  ],
  [
    'dure_changes_span_seconds',
    'How far back the change feed has every write, up to its retention',
    (s) => seconds(s.changes?.spanMs),
  ],
  [
    'dure_changes_cut_short',
    'Whether the size limit drops records of the change feed before their retention ends',
    (s) => s.changes?.isCutShort,
  ],
  [
    'dure_changes_archive_age_seconds',
    "Time since the end of the change feed's archive; absent if no backup has archived it",
    (s) => seconds(s.changes?.archiveAgeMs),
  ],
  [
    'dure_changes_archive_late',
    "Whether the archive's age exceeds three quarters of the time for which the change feed keeps records",
    (s) => s.changes?.isArchiveLate,
  ],
  [
    'dure_replacement_seconds',
    'Time until a node that is down is due for automatic replacement',
    ({ replacement }) =>
      labelled('peer', replacement?.nodes.map((id) => [id, replacement.inMs / 1000]) ?? []),
  ],
  [
    'dure_replacement_blocked',
    'Present while the nodes that are down could not be replaced automatically',
    ({ replacement }) => labelled('obstacle', replacement?.obstacle ? [[replacement.obstacle.code, 1]] : []),
  ],
  [
    'dure_replaced_age_seconds',
    'Time since a node was replaced automatically, until it returns or is removed for good',
    ({ replaced = [] }) =>
      labelled(
        'peer',
        replaced.map(({ id, ageMs }) => [id, ageMs / 1000]),
      ),
  ],
  [
    'dure_maintenance_seconds',
    'Time until the maintenance window ends; 0 if none is open',
    (s) => (s.maintenanceMs ?? 0) / 1000,
  ],
  [
    'dure_whole',
    'Whether the node is authoritative for all its partitions; 0 while it checks its disk or rebuilds',
    (s) => s.past?.whole,
  ],
  ['dure_partitions_held', 'Partitions the node holds a replica of', (s) => s.past?.partitions],
  [
    'dure_partitions_vouched',
    'Partitions for which the node is authoritative (rebuilt, or never lost)',
    (s) => s.past?.vouched,
  ],
  ['dure_disk_generation', 'Number of times the node lost its disk', (s) => s.past?.generation],
  [
    'dure_storage_full',
    'Whether storage rejects writes because it is full',
    (s) => s.storage.state === 'full',
  ],
  [
    'dure_storage_stalled',
    'Whether the disk does not complete its writes in time',
    (s) => s.storage.stall !== undefined,
  ],
  [
    'dure_storage_delay_seconds',
    'Time that a write to the disk takes now, or by which an fsync is overdue',
    (s) => (s.members.find(({ id }) => id === s.node)?.storageDelayMs ?? 0) / 1000,
  ],
  ['dure_storage_failed', 'Whether storage failed', (s) => s.storage.state === 'failed'],
];
