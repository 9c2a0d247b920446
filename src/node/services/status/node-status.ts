/**
 * Assembles a node's status from its components and computes the verdict. It runs only on status requests, a
 * few times a minute.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { memberState } from '../../../topology/member-state.ts';
import type { MemberView, NodeApi } from '../../api/api.ts';
import type { FullReason } from '../../api/eviction.ts';
import { type BackupRecord, lastBackupOf, shrunkBackupOf } from '../../api/last-backup.ts';
import { maintenanceMsLeft } from '../../api/maintenance.ts';
import { NO_REBALANCING } from '../../api/rebalance-stats.ts';
import type { ReplacementStatus } from '../../api/replacement.ts';
import type {
  BackupStatus,
  ChangeStatus,
  HorizonView,
  LogsStatus,
  MemberStatus,
  NodeStatus,
  RebuildStatus,
  SiblingsStatus,
  StorageStall,
  StorageStatus,
} from '../../api/status.ts';
import { isSettled, reasonsOf, STORAGE_STALL_MS, type VerdictContext, verdictOf } from '../../api/verdict.ts';
import type { DiskLossStats } from '../../repair/recovery/disk-loss-detector.ts';
import type { HorizonStatus } from '../../repair/tombstones/horizon-handler.ts';
import type { Availability } from './availability.ts';
import { changesStatus } from './changes-status.ts';

/** These have the same form in the sources as in the status. */
type CopiedSection =
  'hints' | 'repair' | 'siblings' | 'unsafeUpdates' | 'wideShare' | 'sites' | 'policies' | 'hasWeakerPolicy';

/** The raw inputs from the node's components. */
export interface StatusSources extends VerdictContext, Pick<NodeStatus, CopiedSection> {
  readonly node: NodeApi;
  readonly uptimeMs: number;
  readonly availability: Availability;
  readonly storage: Pick<Storage, 'engine' | 'durable'>;
  /** The error that made storage unusable. */
  readonly failure: CodedError | undefined;
  readonly stall?: StorageStall | undefined;
  readonly fullReason?: FullReason | undefined;
  /** See `LogReport.isUnsettled`. */
  readonly isLogUnsettled: boolean;
  /** Returns a member's clock minus ours in milliseconds, or null if unknown. */
  readonly clockOffsetOf: (id: NodeId) => number | null;
  /** Returns the age of the oldest row that a log or anti-entropy has to bring to a member, in milliseconds. */
  readonly differenceAgeMs: (member: MemberView) => number;
  readonly diskLoss?: DiskLossStats;
  readonly horizon?: HorizonStatus;
  readonly horizonAlarmMs: number;
  readonly hotSlot?: number | undefined;
  readonly logs?: LogsStatus;
  readonly replacement?: ReplacementStatus | undefined;
}

/** Rounds to three decimal places, for display and JSON. */
function rounded(value: number): number {
  return Math.round(value * 1000) / 1000;
}

export function nodeStatus(sources: StatusSources): NodeStatus {
  const { node, hints, repair, policies, unsafeUpdates = [], wideShare = 0, hotSlot, sites = [] } = sources;
  const { withoutQuorum, onFallbacks, onRebuilding } = sources.availability;
  const { groupsCatchingUp, migrationNote } = node;
  const { id, version, revision, hasState, waitsFor, strangers, differingSettings } = node.cluster;
  const findings = {
    node: node.id,
    cluster: node.clusterName,
    clusterState: { id, version, revision, hasState, waitsFor, strangers, differingSettings },
    epoch: node.topology.epoch,
    replicas: node.replicas,
    uptimeMs: rounded(sources.uptimeMs),
    members: node.members().map((member) => memberStatus(sources, member)),
    partitions: {
      count: node.table.partitionCount,
      withoutQuorum,
      onStandIns: onFallbacks,
      onRebuilding,
      strays: node.rebalanceStats().strays,
    },
    storage: storageStatus(sources),
    ...changeStatus(node),
    ...(hints === undefined ? {} : { hints }),
    ...(repair === undefined ? {} : { repair }),
    ...horizonView(sources),
    ...rebuildStatus(sources),
    ...siblingsStatus(sources),
    ...(policies === undefined ? {} : { policies }),
    ...(sources.hasWeakerPolicy ? { hasWeakerPolicy: true } : {}),
    ...(sites.length === 0 ? {} : { sites }),
    ...backupStatus(node),
    ...changesStatus(node),
    ...replacementStatus(sources),
    ...(unsafeUpdates.length === 0 ? {} : { unsafeUpdates }),
    ...(wideShare === 0 ? {} : { wideShare }),
    ...(hotSlot === undefined ? {} : { hotSlot }),
    ...(groupsCatchingUp === 0 ? {} : { groupsCatchingUp }),
    ...(migrationNote === undefined ? {} : { migration: migrationNote }),
    ...sources.logs,
  };
  const reasons = reasonsOf(findings, sources);
  // A table that still names a departed member needs another topology change, which the nodes start by
  // themselves.
  const hasNoDepartedReplicas = sources.node.topology.departedReplicas.length === 0;
  const settled = hasState && isSettled(findings) && hasNoDepartedReplicas && !sources.isLogUnsettled;
  return { ...findings, verdict: verdictOf(reasons), reasons, settled };
}

function changeStatus(node: NodeApi): { change?: ChangeStatus } {
  const { epoch, phase, change } = node.topology;
  if (phase === 'steady' || change === undefined) return {};
  const { kind, nodes, gone, isCancelled, beganAt } = change;
  const busy = node.members().filter(({ settledEpoch }) => settledEpoch < epoch);
  const moves = node.rebalanceStats();
  // The rebalancing statistics may still describe the previous epoch.
  const { partitions, partitionsDone, bytes, bytesLeft, bytesPerSecond } =
    moves.epoch === epoch ? moves : NO_REBALANCING;
  return {
    change: {
      kind,
      nodes,
      gone,
      cancelled: isCancelled === true,
      phase,
      sinceMs: Math.max(0, node.wall() - beganAt),
      busy: busy.map(({ id }) => id),
      waitsFor: busy
        .filter(({ live, storageDelayMs }) => !live || storageDelayMs >= STORAGE_STALL_MS)
        .map(({ id }) => id),
      partitions,
      partitionsDone,
      bytes,
      bytesLeft: rounded(bytesLeft),
      bytesPerSecond: rounded(bytesPerSecond),
    },
  };
}

function backupStatus(node: NodeApi): { backup?: BackupStatus; shrunkBackup?: BackupStatus } {
  const statusOf = ({ id, time }: BackupRecord): BackupStatus => ({
    id,
    time,
    ageMs: rounded(Math.max(0, node.wall() - time)),
  });
  const [good, shrunk] = [lastBackupOf(node), shrunkBackupOf(node)];
  return { ...(good && { backup: statusOf(good) }), ...(shrunk && { shrunkBackup: statusOf(shrunk) }) };
}

function replacementStatus({
  node,
  replacement,
}: StatusSources): Pick<NodeStatus, 'replacement' | 'replaced' | 'maintenanceMs'> {
  const { topology } = node;
  const replaced = topology.replacements
    .filter(({ machine }) => !topology.has(machine))
    .map(({ machine, at }) => ({ id: machine, ageMs: rounded(Math.max(0, node.wall() - at)) }));
  const maintenanceMs = Math.round(maintenanceMsLeft(node.metadata, node.wall()));
  return {
    ...(replacement === undefined ? {} : { replacement }),
    ...(replaced.length === 0 ? {} : { replaced }),
    ...(maintenanceMs === 0 ? {} : { maintenanceMs }),
  };
}

function horizonView({ horizon, horizonAlarmMs }: StatusSources): { horizon?: HorizonView } {
  if (horizon === undefined) return {};
  const view = { ...horizon, ageMs: rounded(horizon.ageMs), alarmMs: horizonAlarmMs };
  // Report the cause only for stalled horizons, since most failed attempts are transient.
  return { horizon: view.held === 0 ? { ...view, heldBy: '', reason: '' } : view };
}

function siblingsStatus({ siblings }: StatusSources): { siblings?: SiblingsStatus } {
  if (siblings === undefined) return {};
  const { writes, refused, readsByValues } = siblings;
  const wasUsed = writes + refused > 0 || readsByValues.some((count) => count > 0);
  return wasUsed ? { siblings } : {};
}

function rebuildStatus({ node, diskLoss }: StatusSources): { past?: RebuildStatus } {
  if (diskLoss === undefined) return {};
  const {
    state,
    generation,
    unansweredCount,
    partitionsNone,
    partitionsLoose,
    partitionsFull,
    rows,
    sinceWall,
    reason,
  } = diskLoss;
  const partitions = partitionsNone + partitionsLoose + partitionsFull;
  const whole = state === 'sure';
  return {
    past: {
      whole,
      state,
      generation,
      unheard: unansweredCount,
      partitions,
      vouched: partitionsFull,
      vouchedLoosely: partitionsLoose,
      progress: whole || partitions === 0 ? 1 : partitionsFull / partitions,
      rowsTaken: rows,
      sinceMs: whole || sinceWall === 0 ? 0 : Math.max(0, node.wall() - sinceWall),
      reason: whole ? '' : reason,
    },
  };
}

function memberStatus(sources: StatusSources, member: MemberView): MemberStatus {
  const { id, host, respPort, httpPort, zone, site } = member;
  const clockOffsetMs = sources.clockOffsetOf(id);
  const hinted = sources.hints?.targets.find(({ target }) => target === id);
  const { rebuildingSince } = member;
  const rebuildingMs = rebuildingSince === 0 ? 0 : Math.max(1, sources.node.wall() - rebuildingSince);
  return {
    id,
    host,
    respPort,
    httpPort,
    zone,
    ...(site === undefined ? {} : { site }),
    state: memberState(sources.node.topology, id),
    status: member.status,
    reachable: member.live,
    phi: rounded(member.phi),
    incarnation: member.incarnation,
    silenceMs: rounded(member.silenceMs),
    clockOffsetMs: clockOffsetMs === null ? null : rounded(clockOffsetMs),
    replyP95Ms: rounded(member.replyP95Ms),
    seenThrough: member.seenThrough ?? '',
    lagMs: rounded(Math.max(hinted?.oldestAgeMs ?? 0, sources.differenceAgeMs(member), rebuildingMs)),
    rebuildingMs: rounded(rebuildingMs),
    ...(member.slowMs === 0 ? {} : { slowMs: rounded(member.slowMs), delayMs: rounded(member.delayMs) }),
    ...(member.detourMs === 0 ? {} : { detourMs: rounded(member.detourMs) }),
    ...(member.storageDelayMs < 1 ? {} : { storageDelayMs: Math.round(member.storageDelayMs) }),
  };
}

function storageStatus({ node, storage, failure, stall, fullReason: full }: StatusSources): StorageStatus {
  const stats = node.stats();
  const { files } = stats.storage;
  const limit = { ...node.sizeLimit, bytes: stats.dataBytes, ...(full === undefined ? {} : { full }) };
  return {
    engine: storage.engine,
    durable: storage.durable,
    state:
      failure !== undefined ? 'failed' : stats.storage.full === true || full !== undefined ? 'full' : 'ok',
    failure: failure?.message ?? '',
    bytesMemory: stats.storage.bytesMemory,
    bytesDisk: stats.storage.bytesDisk,
    rowsDamaged: stats.rowsDamaged,
    ...(stall === undefined ? {} : { stall }),
    ...(limit.bytesMax === 0 ? {} : { limit }),
    ...(files === undefined ? {} : { files }),
  };
}
