/**
 * The INFO sections on cluster health: replication, groups, membership, hints, repair, horizon and siblings.
 * All are views of the node status (`src/node/api/status.ts`) in a script-friendly format. Field names are stable.
 */

import type { MemberView } from '../../node/api/api.ts';
import type { GroupStatus, MemberStatus, NodeStatus } from '../../node/api/status.ts';
import { replicaFields } from '../replication/replicas.ts';
import type { Session } from '../session/session.ts';
import type { CommandContext } from '../table/command.ts';

export type Field = readonly [name: string, value: string | number];

/** The role is that of the ROLE command. Other members are listed with their known replication lag. */
export function replicationFields(
  context: CommandContext,
  status: NodeStatus,
  session: Session,
): readonly Field[] {
  const { node, masters } = context;
  const others = status.members.filter(({ id }) => id !== node.id);
  return [
    ...roleFields(masters.masterOfReplica(session)),
    ...replicaFields(context),
    ['dure_replicas', node.replicas],
    ['dure_verdict', status.verdict],
    ['dure_settled', status.settled ? 1 : 0],
    ['dure_partitions', status.partitions.count],
    ['dure_partitions_without_quorum', status.partitions.withoutQuorum],
    ['dure_partitions_on_stand_ins', status.partitions.onStandIns],
    ['dure_partitions_strays', status.partitions.strays],
    ...leaderFields(status),
    ...withoutMajorityFields(status),
    ...changeFields(status),
    ...unsafeFields(status),
    ['dure_lag_ms_max', Math.round(Math.max(0, ...others.map(({ lagMs }) => lagMs)))],
    ...others.map(
      ({ id, status: state, reachable, lagMs }, index): Field => [
        `dure_lag${index}`,
        `id=${id},state=${state},reachable=${reachable ? 1 : 0},lag_ms=${Math.round(lagMs)}`,
      ],
    ),
    ...rebuildFields(status),
  ];
}

function roleFields(master: MemberView | undefined): readonly Field[] {
  if (master === undefined) return [['role', 'master']];
  return [
    ['role', 'slave'],
    ['master_host', master.host],
    ['master_port', master.respPort],
    ['master_link_status', 'up'],
  ];
}

/** Summarizes the groups, because connecting clients ask for this section. `INFO groups` lists them. */
function leaderFields({ node, groups, leaderChanges }: NodeStatus): readonly Field[] {
  if (groups === undefined || leaderChanges === undefined) return [];
  const [latest] = groups.flatMap(({ lastChange }) => lastChange ?? []).sort((a, b) => b.at - a.at);
  const fields: Field[] = [
    ['dure_groups', groups.length],
    ['dure_groups_led', groups.filter(({ leader }) => leader === node).length],
    ['dure_groups_without_leader', groups.filter(({ leader }) => leader === '').length],
    ['dure_elections_won', Object.values(leaderChanges).reduce((a, b) => a + b, 0)],
  ];
  if (latest !== undefined)
    fields.push(['dure_last_leader_change', [`leader=${latest.leader}`, ...changeParts(latest)].join(',')]);
  return fields;
}

function changeParts({ ageMs, previous, reason }: NonNullable<GroupStatus['lastChange']>): readonly string[] {
  return [`changed_ms_ago=${Math.round(ageMs)}`, `previous=${previous}`, `reason=${reason}`];
}

function withoutMajorityFields({ withoutMajority }: NodeStatus): readonly Field[] {
  if (withoutMajority === undefined) return [];
  const { updates, firstAt, lastAt } = withoutMajority;
  return [['dure_without_majority', `updates=${updates},first_at_ms=${firstAt},last_at_ms=${lastAt}`]];
}

/** One line for each group of this node, and one for each follower of those that it leads. */
export function groupsFields({ groups = [] }: NodeStatus): readonly Field[] {
  return groups.flatMap(
    ({ members, partitions, leader, ballot, lastChange, followers = [] }, index): Field[] => [
      [
        `group${index}`,
        [
          `members=${members.join(' ')}`,
          `partitions=${partitions}`,
          `leader=${leader}`,
          `ballot=${ballot}`,
          ...(lastChange === undefined ? [] : changeParts(lastChange)),
        ].join(','),
      ],
      ...followers.map(
        ({ id, lagMs, lagEntries }, at): Field => [
          `group${index}_follower${at}`,
          `id=${id},lag_ms=${lagMs},lag_entries=${lagEntries ?? ''}`,
        ],
      ),
    ],
  );
}

/** These fields are present only during a membership change. */
function changeFields({ change }: NodeStatus): readonly Field[] {
  if (change === undefined) return [];
  return [
    ['dure_change', change.kind],
    ['dure_change_phase', change.phase],
    ['dure_change_nodes', [...change.nodes, ...change.gone].join(' ')],
    ['dure_change_waits_for', change.waitsFor.join(' ')],
    ['dure_change_partitions', change.partitions],
    ['dure_change_partitions_done', change.partitionsDone],
  ];
}

/**
 * Counts locks, counters and WATCH transactions on keys whose policy lets two clients both succeed during
 * failures.
 */
function unsafeFields({ unsafeUpdates = [] }: NodeStatus): readonly Field[] {
  return unsafeUpdates.map(({ family, count, prefix }) => [
    `dure_unsafe_${family}`,
    `count=${count},prefix=${prefix}`,
  ]);
}

function rebuildFields({ past }: NodeStatus): readonly Field[] {
  if (past === undefined) return [];
  return [
    ['dure_whole', past.whole ? 1 : 0],
    ['dure_past', past.state],
    ['dure_disk_generation', past.generation],
    ['dure_partitions_held', past.partitions],
    ['dure_partitions_vouched', past.vouched],
    ['dure_rebuild_progress', past.progress.toFixed(3)],
    ['dure_rebuild_reason', past.reason],
  ];
}

export function membershipFields({ members }: NodeStatus): readonly Field[] {
  const count = (status: MemberStatus['status']): number =>
    members.filter((member) => member.status === status).length;
  return [
    ['members', members.length],
    ['members_alive', count('alive')],
    ['members_suspect', count('suspect')],
    ['members_down', count('down')],
    ['members_reachable', members.filter(({ reachable }) => reachable).length],
    ...members.map(
      (member, index): Field => [
        `member${index}`,
        [
          `id=${member.id}`,
          `zone=${member.zone}`,
          `status=${member.status}`,
          `reachable=${member.reachable ? 1 : 0}`,
          `phi=${member.phi.toFixed(2)}`,
          `incarnation=${member.incarnation}`,
          `silence_ms=${Math.round(member.silenceMs)}`,
          `clock_offset_ms=${member.clockOffsetMs === null ? '' : Math.round(member.clockOffsetMs)}`,
          `reply_p95_ms=${member.replyP95Ms.toFixed(3)}`,
          `seen_through=${member.seenThrough}`,
          `lag_ms=${Math.round(member.lagMs)}`,
        ].join(','),
      ],
    ),
  ];
}

export function hintsFields({ hints: hintStatus }: NodeStatus): readonly Field[] {
  if (hintStatus === undefined) return [];
  return [
    ['hints', hintStatus.count],
    ['hints_bytes', hintStatus.bytes],
    ['hints_unreadable', hintStatus.unreadable],
    ['hints_bytes_max', hintStatus.bytesMax],
    ['hints_oldest_ms', Math.round(hintStatus.oldestAgeMs)],
    ['hints_delivered', hintStatus.delivered],
    ...hintStatus.targets.map(
      (target, index): Field => [
        `hints_target${index}`,
        [
          `id=${target.target}`,
          `state=${target.state}`,
          `count=${target.count}`,
          `bytes=${target.bytes}`,
          `oldest_ms=${Math.round(target.oldestAgeMs)}`,
          `delivered=${target.delivered}`,
          `rows_per_sec=${Math.round(target.rowsPerSecond)}`,
        ].join(','),
      ],
    ),
  ];
}

export function repairFields({ repair: state }: NodeStatus): readonly Field[] {
  if (state === undefined) return [];
  return [
    ['repair_running', state.running ? 1 : 0],
    ['repair_progress', state.progress.toFixed(3)],
    ['repair_comparisons', state.comparisons],
    ['repair_equal', state.equal],
    ['repair_differing', state.differing],
    ['repair_unknown', state.unknown],
    ['repair_round_age_ms', state.roundAgeMs === null ? '' : Math.round(state.roundAgeMs)],
    ['repair_rows_sent', state.rowsSent],
    ['repair_rows_taken', state.rowsTaken],
    ['repair_time_share', state.timeShare.toFixed(4)],
  ];
}

export function horizonFields({ horizon: state }: NodeStatus): readonly Field[] {
  if (state === undefined) return [];
  return [
    ['horizon_age_ms', Math.round(state.ageMs)],
    ['horizon_alarm_ms', state.alarmMs],
    ['horizon_held', state.held],
    ['horizon_held_by', state.heldBy],
    ['horizon_held_reason', state.reason],
    ['horizon_raised', state.raised],
    ['horizon_abandoned', state.abandoned],
  ];
}

export function siblingsFields({ siblings: state }: NodeStatus): readonly Field[] {
  if (state === undefined) return [];
  return [
    ['siblings_reads', state.reads],
    ['siblings_writes', state.writes],
    ['siblings_refused', state.refused],
    ['siblings_refused_ago_ms', state.refusedAgoMs ?? ''],
    ['siblings_refused_prefix', state.refusedPrefix],
    ['siblings_values_max', state.valuesMax],
    ['siblings_values_most', state.valuesMost],
    ['siblings_values_most_prefix', state.valuesMostPrefix],
    ['siblings_vector_entries_most', state.actorsMost],
    ['siblings_row_bytes_most', state.rowBytesMost],
  ];
}
