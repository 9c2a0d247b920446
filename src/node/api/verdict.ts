/**
 * Computes the health verdict from a node's status. Each problem is reported once, with its impact and a
 * recommended action, most severe first. Brief transient conditions are not reported.
 */

import { formatBytes, formatDuration, plural } from '../../base/format.ts';
import type { NodeId } from '../../ports/transport.ts';
import { machineCountOf } from '../../ring/machines.ts';
import { VECTOR_ENTRIES_MAX } from '../../rows/causal-context.ts';
import type { ClusterView } from './cluster.ts';
import { describeLost, describeShare, type LostMajority } from './lost-majority.ts';
import type { ChangeStatus, MemberStatus, NodeStatus, ReasonCode, StatusReason, Verdict } from './status.ts';

/** A reachable member's replication lag above this is reported. Milliseconds. */
export const LAG_LIMIT_MS = 60_000;
/** The share of a member's hint quota above which writes will soon fail. */
const hintsFillingShare = 0.8;
/** The share above which they already fail, since a fallback node rejects hints that do not fit. */
const hintsFullShare = 0.99;
/** How long a write rejected for too many siblings is reported, in milliseconds. */
export const SIBLINGS_REFUSED_MS = 60_000;
/** How long a request rejected at a limit is reported, in milliseconds. */
export const REFUSED_RECENTLY_MS = 15_000;
/** A topology change that completes within this time is not reported. Milliseconds. */
export const CHANGE_QUIET_MS = 3000;
/** How long a write may wait, or an fsync be overdue, before the disk counts as stalled, in ms. */
export const STORAGE_STALL_MS = 2000;
/**
 * How long a member must be slow, or a detour last, before it is reported, in ms. Both outlast their cause by 3 s or more, so
 * a shorter time would report a stall or a late connection that is over.
 */
export const GRAY_QUIET_MS = 10_000;
/** The share of the siblings limit above which a key is reported. */
const siblingsManyShare = 0.75;

/** A status without its verdict. */
export type Findings = Omit<NodeStatus, 'verdict' | 'reasons' | 'settled'>;

export interface VerdictContext {
  /** Most peers' clocks disagree with this node's. */
  readonly clockSkewed: boolean;
  /** How far the clock is behind timestamps that the node has used. */
  readonly clockSetBackMs?: number;
  /** Requests were rejected for overload within `REFUSED_RECENTLY_MS`. */
  readonly isOverloaded?: boolean;
  /** See `NodeApi.upgradeWaitsFor`. */
  readonly upgradeWaitsFor?: readonly NodeId[] | undefined;
}

/** Returns all problems, most severe first, and otherwise in the order of the checks. */
export function reasonsOf(findings: Findings, context: VerdictContext): readonly StatusReason[] {
  const reasons: StatusReason[] = [];
  storageReasons(findings, reasons);
  stallReason(findings, reasons);
  reasons.push(...strangerReasons(findings.node, findings.clusterState));
  // The other reasons describe a node that serves.
  if (findings.clusterState?.hasState === false)
    return [missingStateReason(findings.node, findings.clusterState), ...reasons];
  if (context.upgradeWaitsFor !== undefined) return [...reasons, upgradeReason(context.upgradeWaitsFor)];
  if (context.clockSkewed) reasons.push(clockReason(findings.node));
  else if (context.clockSetBackMs) reasons.push(setBackReason(findings.node, context.clockSetBackMs));
  if (context.isOverloaded === true) reasons.push(overloadReason(findings.node));
  if (findings.lostMajority === undefined) quorumReason(findings, reasons);
  else reasons.unshift(lostMajorityReason(findings, findings.lostMajority));
  for (const member of findings.members) memberReason(findings, member, reasons);
  for (const member of findings.members) delayReasons(findings, member, reasons);
  changeReasons(findings, reasons);
  replicaCountReason(findings, reasons);
  hintReasons(findings, reasons);
  unreadableReason(findings, reasons);
  lagReasons(findings, reasons);
  localRebuildReason(findings, reasons);
  horizonReason(findings, reasons);
  siblingsReason(findings, reasons);
  backupReason(findings, reasons);
  return reasons
    .filter(({ severity }) => severity === 'critical')
    .concat(reasons.filter(({ severity }) => severity !== 'critical'));
}

export function verdictOf(reasons: readonly StatusReason[]): Verdict {
  return reasons[0]?.severity ?? 'well';
}

/** See `NodeStatus.settled`. A missing section counts as not settled. */
export function isSettled({ members, hints, repair, past, change, partitions }: Findings): boolean {
  if (hints === undefined || repair === undefined || past === undefined) return false;
  return (
    change === undefined &&
    partitions.strays === 0 &&
    hints.count === 0 &&
    !hints.loading &&
    repair.differing === 0 &&
    repair.unknown === 0 &&
    past.whole &&
    past.unheard === 0 &&
    members.every(({ reachable }) => reachable)
  );
}

function reason(
  severity: 'degraded' | 'critical',
  code: ReasonCode,
  subject: NodeId,
  description: readonly [what: string, meaning: string, action: string],
): StatusReason {
  const [what, meaning, action] = description;
  return { code, severity, subject, what, meaning, action };
}

function storageReasons({ node, storage }: Findings, reasons: StatusReason[]): void {
  if (storage.state === 'failed') {
    reasons.push(
      reason('critical', 'storage-failed', node, [
        `the storage of ${node} failed: ${storage.failure}`,
        'the node has stopped serving; the other replicas hold its data and continue without it',
        "check this node's disk and log, replace the disk if necessary, and restart the node",
      ]),
    );
  } else if (storage.limit?.full !== undefined) {
    const isData = storage.limit.full === 'data';
    reasons.push(
      reason('critical', 'storage-full', node, [
        isData ? `the data of ${node} has reached maxmemory` : `tombstones have filled the memory of ${node}`,
        'writes that add data to its keys are refused; reads and deletes continue',
        isData
          ? 'delete keys, add a node, raise maxmemory, or let more keys be evicted'
          : 'restart or remove any member that is down: tombstones are collected only while all are up',
      ]),
    );
  } else if (storage.state === 'full') {
    reasons.push(
      reason('critical', 'storage-full', node, [
        `the storage of ${node} is full`,
        'the node rejects writes and still serves reads; writes that need this replica fail',
        'free some disk space: writes resume automatically',
      ]),
    );
  }
}

function stallReason({ node, storage }: Findings, reasons: StatusReason[]): void {
  if (storage.stall === undefined || storage.state === 'failed') return;
  const risk = 'a power loss would take its recent writes, and a membership change may wait for it';
  const texts: [string, string, string] =
    storage.stall === 'alone'
      ? [
          `the disk of ${node} has stalled: it does not complete its writes`,
          `the node is not ready, and any other replicas serve its keys with reduced redundancy; ${risk}`,
          stallAction(node),
        ]
      : [
          `the disk of ${node} has stalled, and those of most nodes are slow`,
          `the node stays ready, because no other would do better, but writes may be slow or fail; ${risk}`,
          'check the storage that the nodes share, and its limits; reduce the load or add nodes',
        ];
  reasons.push(reason('critical', 'storage-stalled', node, texts));
}

function stallAction(id: NodeId): string {
  return `check the disk of ${id}: the node resumes when the disk does; otherwise stop the node, and replace its disk or remove it`;
}

/** Reports a live member that delays requests. */
function delayReasons({ node, storage }: Findings, member: MemberStatus, reasons: StatusReason[]): void {
  const { id, slowMs = 0, delayMs = 0, detourMs = 0, storageDelayMs = 0, seenThrough } = member;
  if (id === node && storage.stall !== undefined) return;
  if (id !== node && storageDelayMs >= STORAGE_STALL_MS) {
    reasons.push(
      reason('degraded', 'storage-stalled', id, [
        `the disk of ${id} has stalled: a write has waited for ${formatDuration(storageDelayMs)}`,
        'its keys are served by their other replicas, with reduced redundancy',
        stallAction(id),
      ]),
    );
  } else if (slowMs >= GRAY_QUIET_MS) {
    const isDisk = 2 * storageDelayMs > delayMs;
    reasons.push(
      reason('degraded', 'member-slow', id, [
        `${id} is much slower than the other members: it adds ${formatDuration(delayMs)} or more to a request`,
        'it still gets all its data, but the others lead and do not wait for it; its own clients may be slow',
        isDisk ? `check the disk of ${id}` : `check the CPU load of the machine of ${id}, and its network`,
      ]),
    );
  }
  if (detourMs < GRAY_QUIET_MS) return;
  reasons.push(
    reason('degraded', 'member-unreachable', id, [
      `${node} cannot reach ${id} directly, and takes a detour through ${seenThrough}`,
      'the link between the two is cut or slow; all requests are served, with one more hop',
      `check the network between ${node} and ${id}`,
    ]),
  );
}

function strangerReasons(node: NodeId, cluster: ClusterView | undefined): StatusReason[] {
  return (cluster?.strangers ?? []).map(({ node: stranger, clusterId }) =>
    reason('degraded', 'wrong-cluster', stranger, [
      `${node} belongs to cluster ${cluster?.id}, and ${stranger} to ${clusterId === undefined ? 'one of an earlier release' : `cluster ${clusterId}`}`,
      'the two refuse each other, and have exchanged no data',
      'stop the node that has the wrong data directory or release, and start it with the right one, or with an empty directory',
    ]),
  );
}

function missingStateReason(node: NodeId, { waitsFor }: ClusterView): StatusReason {
  return reason('critical', 'state-missing', node, [
    `${node} has yet to get the cluster's users and policies${waitsFor.length === 0 ? '' : `, and waits for ${waitsFor.join(', ')}`}`,
    'it serves nobody until a member with data answers, or all members answer that they are empty too; no data is lost',
    'start the other members; a new cluster needs all of them once',
  ]);
}

export function upgradeReason(waitsFor: readonly NodeId[]): StatusReason {
  const isWaiting = waitsFor.length > 0;
  return reason('critical', 'upgrade-pending', '', [
    isWaiting ? `the upgrade waits for ${waitsFor.join(', ')}` : 'the upgrade is converting the data',
    'upgraded nodes serve no requests until all members have converted their data; no data is lost',
    isWaiting
      ? 'stop all nodes of the old release, then start each with this release; use "dure node remove" for one that is permanently lost'
      : 'nothing; if this lasts, search the logs of all nodes for upgrade-stalled',
  ]);
}

function clockReason(node: NodeId): StatusReason {
  return reason('critical', 'clock-doubted', node, [
    `the clock of ${node} is skewed against those of most other nodes`,
    'the node rejects writes until the clocks agree, so that no write is ordered incorrectly',
    'fix time synchronization (NTP) on this machine',
  ]);
}

function setBackReason(node: NodeId, byMs: number): StatusReason {
  return reason('critical', 'clock-set-back', node, [
    `the clock of ${node} was set back: it is ${formatDuration(byMs)} behind timestamps that are in use`,
    'the node rejects writes, which would be superseded by older ones; no data is lost',
    'nothing: the cluster adjusts its timestamps within seconds, and writes resume',
  ]);
}

function overloadReason(node: NodeId): StatusReason {
  return reason('critical', 'overloaded', node, [
    `${node} is rejecting requests: it has reached limits.requestsMax, or its storage cannot keep up`,
    'rejected requests change nothing and may be retried',
    'reduce the load or add nodes; check disk latency',
  ]);
}

function lostMajorityReason(
  { partitions: { count } }: Findings,
  { groups, partitions }: LostMajority,
): StatusReason {
  return reason('critical', 'majority-lost', '', [
    `${describeLost(groups)}: most replicas of ${describeShare(partitions, count)}`,
    'acknowledged writes may be missing, so requests for those keys are refused, and so are listings, backups and the change feed',
    'keep the data directories of the other nodes; start the nodes on their old disks if those still exist, or else run "dure node accept-loss" to continue with the remaining data',
  ]);
}

/** Returns true if a member's rebuild cannot finish until an operator has accepted the loss, which has a reason of its own. */
function awaitsAcceptance({ lostMajority }: Findings, id: NodeId): boolean {
  return lostMajority?.groups.some(({ lost }) => lost.includes(id)) === true;
}

function quorumReason({ partitions, past }: Findings, reasons: StatusReason[]): void {
  const { count, withoutQuorum, onStandIns: onFallbacks } = partitions;
  const notReady = past !== undefined && !past.whole ? ' and up to date' : '';
  const short = withoutQuorum > 0 ? withoutQuorum : onFallbacks;
  if (short === 0) return;
  const affected = describeShare(short, count);
  const action = 'start the nodes that are down, or fix the network between the nodes';
  reasons.push(
    withoutQuorum > 0
      ? reason('critical', 'quorum-lost', '', [
          `too few nodes are reachable${notReady} for ${affected}`,
          'requests on those keys that need a quorum fail; no data is lost',
          action,
        ])
      : reason('degraded', 'quorum-on-stand-ins', '', [
          `too few replicas are reachable${notReady} for ${affected}, so fallback nodes are in use`,
          'those keys are served, but reads may miss writes that only the unavailable replicas hold; requests with a strict quorum fail',
          action,
        ]),
  );
}

/**
 * Reports a cluster of fewer than N nodes, which has less redundancy than configured even if all are healthy.
 */
function replicaCountReason({ members, replicas }: Findings, reasons: StatusReason[]): void {
  const owners = machineCountOf(members.filter(({ state }) => state === 'owning' || state === 'leaving'));
  // Joining nodes are counted here, since the change in progress reports on them.
  const missing = replicas - machineCountOf(members);
  if (owners === 0 || missing <= 0) return;
  reasons.push(
    reason('degraded', 'copies-few', '', [
      owners === 1
        ? `the data has only one replica, on the only node; ${replicas} are configured`
        : `the data has only ${owners} replicas because there are too few nodes; ${replicas} are configured`,
      owners === 1
        ? 'if that node goes down nothing is served, and if its disk fails the data is lost'
        : 'availability and durability survive fewer node failures than configured',
      `add ${plural(missing, 'more node', 'more nodes')} (dure start --join); a cluster meant to stay at this size should be created with replicas: ${owners}`,
    ]),
  );
}

function memberReason(findings: Findings, member: MemberStatus, reasons: StatusReason[]): void {
  const { id, status, reachable, seenThrough, silenceMs } = member;
  if (id === findings.node) return;
  if (member.rebuildingMs > 0 && status !== 'down' && status !== 'left' && !awaitsAcceptance(findings, id)) {
    reasons.push(rebuildingReason(findings, member));
  }
  if (status === 'down' || status === 'left') {
    // A joining node serves nothing yet, and `change-waits` already reports it.
    if (member.state === 'joining') return;
    reasons.push(
      reason('degraded', 'member-down', id, [
        status === 'left' ? `${id} was stopped` : `${id} is down, silent for ${formatDuration(silenceMs)}`,
        findings.partitions.withoutQuorum > 0
          ? 'its keys have one reachable replica fewer'
          : 'its keys are served by their other replicas, with reduced redundancy',
        `start ${id} again; it catches up automatically`,
      ]),
    );
  } else if (status === 'suspect') {
    reasons.push(
      reason('degraded', 'member-suspect', id, [
        `${id} is suspected to be down, silent for ${formatDuration(silenceMs)}`,
        'requests are routed around it until it responds again',
        'nothing yet: within a few seconds it either responds or is marked down',
      ]),
    );
  } else if (!reachable) {
    const through = seenThrough === '' ? '' : `, although ${seenThrough} can`;
    reasons.push(
      reason('degraded', 'member-unreachable', id, [
        `${findings.node} cannot reach ${id}${through}`,
        'the network between the two is partitioned or slow; each continues with the nodes it can reach',
        `check the network between ${findings.node} and ${id}`,
      ]),
    );
  }
}

/** Reports each member that blocks the change in progress or has not settled its epoch. */
function changeReasons(findings: Findings, reasons: StatusReason[]): void {
  const { change, members } = findings;
  if (change === undefined) return;
  const description = describeChange(change);
  for (const id of change.waitsFor) {
    const { status, storageDelayMs = 0 } = members.find((member) => member.id === id) ?? {};
    if (storageDelayMs >= STORAGE_STALL_MS) {
      reasons.push(
        reason('degraded', 'change-waits', id, [
          `${description} waits for ${id}, whose disk has stalled`,
          'all keys are served as before; the change cannot advance until every member has stored its step',
          `fix the disk of ${id}, or remove ${id} (dure node remove): the change then continues without it`,
        ]),
      );
      continue;
    }
    const is = status === 'down' ? 'is down' : status === 'left' ? 'was stopped' : 'is unreachable';
    const texts: [string, string, string] = isJoiningNode(change, id)
      ? [
          `${description} waits for ${id} to start`,
          'all keys are served as before; rebalancing starts when the other nodes can reach it',
          `start ${id}; if it is not going to start, cancel the change`,
        ]
      : [
          `${description} waits for ${id}, which ${is}`,
          'all keys are served as before; the change cannot advance until every member has completed its step',
          change.phase !== 'switch' && !change.cancelled
            ? `start ${id} again; if it will not come back, remove it, or cancel the change`
            : `start ${id} again; if it will not come back, remove it`,
        ];
    reasons.push(reason('degraded', 'change-waits', id, texts));
  }
  if (change.sinceMs < CHANGE_QUIET_MS) return;
  // No other member can settle until the joining node has started.
  const waitsForJoiningNode = change.waitsFor.some((id) => isJoiningNode(change, id));
  for (const id of change.busy) {
    if (change.waitsFor.includes(id) || waitsForJoiningNode) continue;
    reasons.push(
      reason('degraded', 'change-under-way', id, [
        `${description}: ${describeRemainingWork(findings, change, id)}`,
        'all keys are served as before; rebalancing uses some CPU, disk and network until it completes',
        'nothing: the change continues automatically, even if the command that started it has exited',
      ]),
    );
  }
}

/** Returns true if the member is a joining node that has no replicas yet. */
function isJoiningNode({ phase, nodes }: ChangeStatus, id: NodeId): boolean {
  return phase === 'enrol' && nodes.includes(id);
}

/** Describes a change, such as `the join of n4`. */
function describeChange({ kind, nodes, gone, cancelled }: ChangeStatus): string {
  const named = {
    join: 'join',
    leave: 'decommissioning',
    remove: 'removal',
    weight: 'weight change',
    replace: 'replacement',
    site: 'site change',
    rebalance: 'automatic rebalance',
  };
  const subjects = kind === 'remove' || kind === 'replace' ? gone : nodes;
  const by = kind === 'replace' ? ` by ${nodes.join(', ')}` : '';
  return `the ${named[kind]} of ${subjects.join(', ') || 'all members'}${by}${cancelled ? ', which was cancelled,' : ''}`;
}

/** Describes a member's remaining work for the change. */
function describeRemainingWork({ node }: Findings, change: ChangeStatus, id: NodeId): string {
  if (change.phase === 'enrol')
    return isJoiningNode(change, id) ? `${id} starts` : `${id} cannot reach ${change.nodes.join(', ')} yet`;
  if (change.phase === 'switch') return `${id} is switching to the new replica sets and delivering its hints`;
  if (id !== node || change.partitions === 0) return `${id} is fetching or verifying its new partitions`;
  const { partitions, partitionsDone, bytesLeft, bytesPerSecond } = change;
  const left =
    bytesLeft > 0 && bytesPerSecond > 0
      ? `, about ${formatDuration((bytesLeft / bytesPerSecond) * 1000)} remaining`
      : '';
  return `${id} has fetched ${partitionsDone} of ${partitions} partitions${left}`;
}

/** Reports the impact of another member's rebuild. That member reports its own progress. */
function rebuildingReason(findings: Findings, { id, rebuildingMs }: MemberStatus): StatusReason {
  const { count, onRebuilding } = findings.partitions;
  const share = Math.max(1, Math.round((onRebuilding / count) * 100));
  return reason(onRebuilding > 0 ? 'critical' : 'degraded', 'rebuilding', id, [
    `${id} lost data and has been rebuilding for ${formatDuration(rebuildingMs)}`,
    onRebuilding > 0
      ? `too few other replicas are reachable for ${onRebuilding} of ${count} partitions (${share} % of the keys): reads of them fail until ${id} has rebuilt them`
      : 'partitions not yet rebuilt are read from the other replicas; redundancy is reduced until the rebuild completes',
    rebuildAction(findings, id),
  ]);
}

/** Returns the recommended action for a rebuild, which needs every replica. */
function rebuildAction({ members }: Findings, id: NodeId): string {
  const absent = members.filter((member) => member.id !== id && !member.reachable).map((member) => member.id);
  return absent.length === 0
    ? 'keep the other nodes running until the rebuild completes'
    : `start ${absent.join(', ')}: the rebuild completes only after anti-entropy with every replica`;
}

/**
 * A full hint quota is critical if some partitions depend on fallback nodes. Otherwise it only delays repair.
 */
function hintReasons({ node, hints, members, partitions }: Findings, reasons: StatusReason[]): void {
  if (hints === undefined) return;
  for (const { target, bytes } of hints.targets) {
    const share = bytes / hints.bytesMax;
    if (share < hintsFillingShare) continue;
    const full = share >= hintsFullShare;
    const usage = `${formatBytes(bytes)} of ${formatBytes(hints.bytesMax)}`;
    const late = `reach ${target} through anti-entropy, which takes longer`;
    const isNeeded = partitions.onStandIns > 0 || partitions.withoutQuorum > 0;
    reasons.push(
      reason(full && isNeeded ? 'critical' : 'degraded', full ? 'hints-full' : 'hints-filling', target, [
        `${node} holds ${usage} of hints for ${target}`,
        full
          ? `no more hints are accepted for it: writes that need a fallback node use another node or fail; other writes ${late}`
          : `at the limit, writes that need a fallback node use another node or fail; other writes ${late}`,
        members.some(({ id, reachable }) => id === target && reachable)
          ? `find out why ${target} is not accepting them: check its disk and its log`
          : `start ${target} again; if that will take long, raise limits.hintBytesMax`,
      ]),
    );
  }
}

/** Reports damaged hints that `src/node/leaderless/handoff/hint-repair.ts` has not resolved. */
function unreadableReason({ node, hints }: Findings, reasons: StatusReason[]): void {
  if (hints === undefined || hints.unreadable === 0) return;
  const { unreadable } = hints;
  reasons.push(
    reason('degraded', 'hints-unreadable', node, [
      `${plural(unreadable, 'row')} that ${node} holds as hints for other nodes cannot be read: checksum mismatch`,
      'if no other node holds such a row or a newer version, an acknowledged write is lost',
      'start every node so that other copies can be found; if this persists, rewrite those keys and replace the disk',
    ]),
  );
}

function lagReasons({ node, members }: Findings, reasons: StatusReason[]): void {
  for (const { id, lagMs, status, rebuildingMs } of members) {
    // A rebuilding member has already been reported.
    if (status !== 'alive' || rebuildingMs > 0 || lagMs <= LAG_LIMIT_MS || id === node) continue;
    reasons.push(
      reason('degraded', 'lag-high', id, [
        `${id} is missing writes from up to ${formatDuration(lagMs)} ago`,
        'nothing is lost: the other replicas have them; reads with R=1 at this replica may be stale',
        'wait: it is catching up; if the lag keeps growing, check its disk and its network',
      ]),
    );
  }
}

function localRebuildReason(findings: Findings, reasons: StatusReason[]): void {
  const { node, past } = findings;
  if (past === undefined || past.whole || awaitsAcceptance(findings, node)) return;
  const { state, vouched, vouchedLoosely, partitions } = past;
  if (state === 'asking') {
    reasons.push(
      reason('degraded', 'rebuilding', node, [
        `${node} has just started and is checking with its peers whether its disk lost data`,
        'it serves no reads from its own storage until they answer; the other replicas serve them',
        'nothing: this takes a second or two; if it persists, start the members that are down',
      ]),
    );
    return;
  }
  const why = past.reason === '' ? '' : ` (${past.reason})`;
  const how = state === 'new' ? 'has a new disk' : 'lost data';
  const loosely = vouchedLoosely === 0 ? '' : `, and ${vouchedLoosely} more from the reachable replicas only`;
  reasons.push(
    reason('degraded', 'rebuilding', node, [
      `${node} ${how}${why} and is rebuilding: ${vouched} of ${partitions} partitions${loosely}`,
      'partitions not yet rebuilt are read from the other replicas; redundancy is reduced until the rebuild completes',
      rebuildAction(findings, node),
    ]),
  );
}

function horizonReason({ horizon, members }: Findings, reasons: StatusReason[]): void {
  if (horizon === undefined || horizon.held === 0) return;
  const { heldBy, reason: why, held, ageMs } = horizon;
  const isAlive = members.some(({ id, status }) => id === heldBy && status === 'alive');
  const subjects = heldBy === '' ? '' : ` by ${heldBy}${why === '' ? '' : `: ${why}`}`;
  reasons.push(
    reason('degraded', 'horizon-held', heldBy, [
      `tombstone garbage collection has been stalled in ${plural(held, 'partition')} for ${formatDuration(ageMs)}, blocked${subjects}`,
      'deletes remain correct; tombstones accumulate, which only costs disk space',
      heldBy === ''
        ? "check this node's log"
        : isAlive
          ? `check ${heldBy}: collection resumes when it finishes; if it makes no progress, restart it`
          : `start ${heldBy} again`,
    ]),
  );
}

function backupReason({ shrunkBackup }: Findings, reasons: StatusReason[]): void {
  if (shrunkBackup === undefined) return;
  const { id } = shrunkBackup;
  reasons.push(
    reason('degraded', 'backup-shrunk', '', [
      `backup ${id} has shrunk sharply: a database has lost most of its data`,
      'keys may have been deleted by mistake; that backup does not count as good, and prune keeps the earlier ones',
      `see "dure backup list LOCATION"; restore the last good backup, or, if the loss was intended, run "dure backup LOCATION --accept ${id}"`,
    ]),
  );
}

/** Reports keys that clients keep writing without passing back the causal context. */
function siblingsReason({ siblings }: Findings, reasons: StatusReason[]): void {
  if (siblings === undefined) return;
  const { refused, refusedAgoMs, refusedPrefix, refusedWhy, valuesMax, valuesMost, valuesMostPrefix } =
    siblings;
  const { actorsMost, actorsMostPrefix } = siblings;
  const action =
    'make the clients that write those keys read first and pass the context back (DURE.GET key, then DURE.SET key value CONTEXT context); the error of a rejected write explains how to repair its key';
  if (refusedAgoMs !== null && refusedAgoMs <= SIBLINGS_REFUSED_MS) {
    reasons.push(
      reason('critical', 'siblings-full', '', [
        `siblings cap reached: keys beginning with ${refusedPrefix} (${refusedWhy})`,
        `writes that would add a sibling are rejected, ${refused} since start, the last ${formatDuration(refusedAgoMs)} ago; no value is discarded, and other keys are not affected`,
        action,
      ]),
    );
  } else if (valuesMost > 1 && valuesMost >= valuesMax * siblingsManyShare) {
    reasons.push(
      reason('degraded', 'siblings-many', '', [
        `keys beginning with ${valuesMostPrefix} have up to ${valuesMost} values; the cap is ${valuesMax}`,
        'at the cap, writes that add a sibling are rejected; until then reads of those keys are only slower',
        action,
      ]),
    );
  } else if (actorsMost >= VECTOR_ENTRIES_MAX * siblingsManyShare) {
    reasons.push(
      reason('degraded', 'siblings-many', '', [
        `keys beginning with ${actorsMostPrefix} were written by up to ${actorsMost} actors (nodes, replaced disks, fallback nodes); the cap is ${VECTOR_ENTRIES_MAX}`,
        'at the cap, a write to such a key by another actor is rejected; until then there is no effect',
        'write the key once without siblings, which resets its version vector (DURE.GET key, then DURE.WITH PA/EC LWW DO SET key value), while no other client writes it',
      ]),
    );
  }
}
