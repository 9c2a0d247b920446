/**
 * Pure functions from one topology epoch to the next. The phases of a change (docs/internals/topology.md):
 *
 *           start, with a join      advance        advance          advance
 *     steady ─────────────▶ enrol ────────▶ copy ─────────▶ switch ─────────▶ steady
 *     │  ▲                   │              ▲ │
 *     │  └────── cancel ─────┴──────────────┼─┘
 *     └── start, without a join ────────────┘
 *
 * Losing a member during a change (`remove`, `force`) keeps the phase and tables; the member is just no
 * longer contacted. A later change removes it from the tables (`removeDepartedReplicas`). If the loss makes the change
 * impossible, `advanceEpoch` rolls it back. `src/node/cluster/topology/topology-handler.ts` decides when these
 * functions run.
 */

import { assert } from '../base/assert.ts';
import { CodedError } from '../base/errors.ts';
import { formatDuration, plural } from '../base/format.ts';
import { machineCountOf, machineOf } from '../ring/machines.ts';
import { isCompact, isProportional, place } from '../ring/placement.ts';
import { checkSiteName, type Site } from '../ring/sites.ts';
import { checkListLength, listLengthOf, Table } from '../ring/table.ts';
import { type MemberAddress, unrecordedAmong, withAddresses } from './addresses.ts';
import { checkAddresses, checkMember, checkWeight, invalidRequest, ringMember } from './checks.ts';
import { membersNamed } from './processes.ts';
import { checkRemoval, type RemovalContext } from './removal-check.ts';
import { isReplaced } from './replacements.ts';
import type { TopologyRequest } from './request.ts';
import {
  type ChangeKind,
  EPOCH_MAX,
  Topology,
  type TopologyChange,
  type TopologyMember,
} from './topology.ts';

/** How far a forced epoch skips ahead, so that it cannot collide with one that the lost majority chose. */
export const FORCED_EPOCHS = 1000;

const secondSiteWarning =
  'Each site will write its own copy of a key that is neither linearizable nor has a HOME. Increments of such keys are ' +
  'refused, and locks and queues are not shared: set their policies first.';

export interface Transition {
  /** The next epoch, or the given one if the request is already satisfied. */
  readonly topology: Topology;
  /** Warnings for the requester, as full sentences. */
  readonly warnings: readonly string[];
}

/** The parameters of a change's first epoch. */
interface ChangeStart {
  readonly kind: ChangeKind;
  readonly nodes: readonly string[];
  readonly gone: readonly string[];
  /** All participants: current and joining members, without those that are gone. */
  readonly members: readonly TopologyMember[];
  /** The participants that hold no replicas afterwards. */
  readonly leaving: readonly string[];
  readonly sites: readonly Site[];
  readonly epoch: number;
}

/** The id of a requested change, and the time of the request. */
interface ChangeOrigin {
  readonly id: number;
  readonly wall: number;
}

/**
 * Returns the epoch that results from a request.
 *
 * @param changeId 48 random bits, chosen by the requester
 * @param wall the current wall-clock time in milliseconds
 * @throws CodedError `invalid` if the request can never succeed, `unavailable` if it cannot succeed now
 */
export function applyRequest(
  topology: Topology,
  request: TopologyRequest,
  changeId: number,
  wall: number,
  context: RemovalContext = { rebuilding: [], hasSiteQuorums: false },
): Transition {
  const origin = { id: changeId, wall: Math.floor(wall) };
  switch (request.kind) {
    case 'join':
      return startJoin(topology, withSite(topology, request.member), origin);
    case 'leave':
      return startLeave(topology, request.id, origin);
    case 'remove': {
      const removal = removeMembers(topology, request.ids, origin);
      checkRemoval(topology, removal.topology, request.ids, context);
      return removal;
    }
    case 'replace': {
      const { id, member } = request;
      const replacement = startReplace(topology, id, withSite(topology, member, id), origin);
      checkRemoval(topology, replacement.topology, [id], context);
      return replacement;
    }
    case 'forget':
      return forgetReplaced(topology, request.ids);
    case 'weight':
      return startWeightChange(topology, request.id, request.weight, origin);
    case 'address':
      return recordAddresses(topology, request.addresses, origin);
    case 'site':
      return startSiteChange(topology, { name: request.name, role: request.role }, origin);
    case 'rebalance':
      return startRebalance(topology, origin);
    case 'cancel':
      return cancelChange(topology);
    case 'force':
      return forceRemove(topology, request.gone, origin.id, origin.wall);
  }
}

/**
 * Returns the next epoch of the change in progress: `enrol` to `copy`, `copy` to `switch`, `switch` to
 * `steady`. A change that cannot finish is rolled back instead: `switch` to `copy`, and `copy` or `enrol` to
 * the former `steady`.
 */
export function advanceEpoch(topology: Topology): Topology {
  const { phase, members, read, other, change } = topology;
  assert(phase !== 'steady' && change !== undefined, 'a change is in progress');
  const epoch = epochAfter(topology);
  const isRollback = mustRollBack(topology);
  if (isRollback && phase !== 'switch')
    return rollBack(topology, change.isCancelled ? [] : change.gone, epoch);
  if (other === undefined) return finishEnrol(topology, change, epoch);
  if (isRollback || phase === 'copy') {
    return new Topology({
      epoch,
      phase: phase === 'copy' ? 'switch' : 'copy',
      members,
      read: other,
      other: read,
      change,
    });
  }
  const staying = members.filter(({ id }) => read.has(id));
  return new Topology({ epoch, phase: 'steady', members: staying, read, other: undefined, change });
}

/**
 * Returns true if the change in progress cannot finish: it is cancelled, the joining node is lost, or all new
 * replicas of a partition are lost while an old one still holds it. Nothing needs copying then.
 */
export function mustRollBack(topology: Topology): boolean {
  const { phase, read, old, next, change } = topology;
  if (phase === 'copy' && change?.isCancelled && topology.members.some(({ id }) => read.has(id))) return true;
  if (phase === 'steady' || change === undefined || change.gone.length === 0) return false;
  const isLost = (id: string): boolean => !topology.has(id);
  if (phase !== 'switch' && change.nodes.some((id) => isLost(id) && !read.has(id))) return true;
  // In `enrol`, placement is still to be computed, for the surviving members.
  if (old === undefined) return false;
  if (topology.members.every(({ id }) => !next.has(id))) return true;
  for (let partition = 0; partition < next.partitionCount; partition++) {
    if (!next.preferenceListOfPartition(partition).every(isLost)) continue;
    if (!old.preferenceListOfPartition(partition).every(isLost)) return true;
  }
  return false;
}

/**
 * Returns true if a member that has not seen this epoch may be in `switch`. That is also possible in a `copy`
 * that was rolled back to (`mustRollBack`), or forced while others had advanced. Such a member reads from the
 * new replicas, so it must learn this epoch before the change returns to the old ones alone. The first two
 * epochs of a change cannot follow a `switch`.
 */
export function mayFollowSwitch({ phase, epoch, change }: Topology): boolean {
  return phase === 'switch' || (phase === 'copy' && change !== undefined && epoch > change.epoch + 1);
}

/** Returns true if the old groups may be taking their partitions back. The epoch must then settle before it ends. */
export function isReturningFromSwitch(topology: Topology): boolean {
  return topology.phase === 'copy' && mayFollowSwitch(topology) && mustRollBack(topology);
}

/**
 * Returns the next epoch, with the table and members from before the change. If the new groups may have served, they must
 * first deliver their rows back. The next epoch then only marks the change as cancelled.
 *
 * @throws CodedError `invalid` if there is nothing to cancel, `unavailable` if it is too late
 */
export function cancelChange(topology: Topology): Transition {
  const { phase, members, read, other, change, lost } = topology;
  if (phase === 'steady') {
    if (change?.isCancelled) return { topology, warnings: [] };
    throw invalidRequest('there is no change in progress to cancel');
  }
  if (phase === 'switch') {
    throw unavailable(
      'the change in progress has finished copying: it can no longer be cancelled, and completes soon',
    );
  }
  if (!members.some(({ id }) => read.has(id))) {
    throw invalidRequest('none of the members from before the change is left: it cannot be cancelled');
  }
  const epoch = epochAfter(topology);
  const next =
    mayFollowSwitch(topology) && !mustRollBack(topology)
      ? new Topology({ epoch, phase, members, read, other, change: { ...change!, isCancelled: true }, lost })
      : rollBack(topology, [], epoch);
  return { topology: next, warnings: [] };
}

/**
 * Returns the epoch that a survivor writes unilaterally after the permanent loss of most voters, or of most replicas of
 * a key; `gone` are no longer contacted. A change in progress continues without them, so that the result is compatible with either
 * epoch that other survivors may hold: the current one or the next.
 *
 * @throws CodedError `invalid`
 */
export function forceRemove(
  topology: Topology,
  gone: readonly string[],
  changeId: number,
  wall: number,
): Transition {
  const lost = lostAmong(topology, gone);
  if (lost.length === 0) return { topology, warnings: [] };
  const empty = partitionsOnlyOf(topology, lost);
  const warnings =
    empty === 0
      ? []
      : [
          `${plural(empty, 'partition')} had no other replica: data that only the removed members held is lost.`,
        ];
  const epoch = epochAfter(topology, FORCED_EPOCHS);
  const next =
    topology.phase === 'steady'
      ? startRemoval(topology, lost, { id: changeId, wall }, epoch)
      : markGone(topology, lost, epoch);
  return { topology: next, warnings: [...warnings, ...replicationWarnings(next)] };
}

/**
 * Starts the change that removes, from a steady table, the members lost during the previous change. Returns
 * undefined if there are none.
 */
export function removeDepartedReplicas(
  topology: Topology,
  changeId: number,
  wall: number,
): Topology | undefined {
  const { departedReplicas } = topology;
  if (topology.phase !== 'steady' || departedReplicas.length === 0) return undefined;
  return startRemoval(
    topology,
    departedReplicas,
    { id: changeId, wall: Math.floor(wall) },
    epochAfter(topology),
  );
}

/** Returns true if a change is in progress for which a request must wait. A rebalance is none (`mustYield`). */
export function isBusy({ phase, change }: Topology): boolean {
  return phase !== 'steady' && change?.kind !== 'rebalance';
}

/**
 * Returns true if the change in progress is a rebalance that must make way for a request. No operator asks for a rebalance, and it
 * may copy for hours, so it must not delay a join, or the repair after a removal.
 */
export function mustYield({ phase, change }: Topology, { kind }: TopologyRequest): boolean {
  const exempt: readonly TopologyRequest['kind'][] = ['rebalance', 'address', 'forget', 'cancel', 'force'];
  return phase !== 'steady' && change?.kind === 'rebalance' && !exempt.includes(kind);
}

/**
 * Returns the epoch to which a request applies. That is the given one, or else the next, which cancels a rebalance. A rebalance
 * whose new replicas may have served is not cancelled, because they would first have to deliver their rows back. In `switch` it has
 * almost ended. In a `copy` that was forced or rolled back to, the request is refused until the rebalance ends or the operator cancels it.
 */
export function baseOf(topology: Topology, request: TopologyRequest): Topology {
  return mustYield(topology, request) && !mayFollowSwitch(topology)
    ? cancelChange(topology).topology
    : topology;
}

/** Returns true if this is the first epoch, and its table, which no release may change, fails to follow unequal weights. */
export function needsFirstRebalance({ epoch, members, read }: Topology): boolean {
  return epoch === 1 && members.some(({ weight }) => weight !== members[0]!.weight) && !isProportional(read);
}

function recordAddresses(
  topology: Topology,
  addresses: readonly MemberAddress[],
  origin: ChangeOrigin,
): Transition {
  if (unrecordedAmong(topology, addresses).length === 0) return { topology, warnings: [] };
  checkSteady(topology, origin.wall);
  return { topology: withAddresses(topology, addresses, epochAfter(topology)), warnings: [] };
}

/** The epoch differs only in its record of replacements, which `replacementsAfter` supplies. */
function forgetReplaced(topology: Topology, ids: readonly string[]): Transition {
  if (!ids.some((id) => isReplaced(topology, id))) return { topology, warnings: [] };
  return { topology: withAddresses(topology, [], epochAfter(topology)), warnings: [] };
}

function startJoin(topology: Topology, member: TopologyMember, origin: ChangeOrigin): Transition {
  checkMember(member);
  const known = topology.member(member.id);
  if (known !== undefined && willOwn(topology, member.id)) {
    const differs = differenceOf(known, member);
    if (differs === undefined) return { topology, warnings: [] };
    throw invalidRequest(`${member.id} is already a member, with a different ${differs}`);
  }
  checkSteady(topology, origin.wall);
  checkJoiningNode(topology, member, []);
  const members = [...topology.members, member];
  return startChange(topology, origin, { kind: 'join', nodes: [member.id], members });
}

function startLeave(topology: Topology, id: string, origin: ChangeOrigin): Transition {
  const { change, members, next } = topology;
  const isDone = change?.kind === 'leave' && change.nodes.includes(id) && !next.has(id);
  if (isDone) return { topology, warnings: [] };
  checkKnown(topology, [id]);
  checkSteady(topology, origin.wall);
  const nodes = idsNamed(topology, id);
  if (members.length === nodes.length)
    throw invalidRequest(`${id} is the last member: no other node can take over its data`);
  return startChange(topology, origin, { kind: 'leave', nodes, leaving: nodes });
}

function startWeightChange(topology: Topology, id: string, weight: number, origin: ChangeOrigin): Transition {
  checkWeight(id, weight);
  checkKnown(topology, [id]);
  if (ringMember(topology.next, id)?.weight === weight) return { topology, warnings: [] };
  checkSteady(topology, origin.wall);
  const nodes = idsNamed(topology, id);
  const members = topology.members.map((each) => (nodes.includes(each.id) ? { ...each, weight } : each));
  return startChange(topology, origin, { kind: 'weight', nodes, members });
}

function startRebalance(topology: Topology, origin: ChangeOrigin): Transition {
  if (isCompact(topology.next) && isProportional(topology.next)) return { topology, warnings: [] };
  checkSteady(topology, origin.wall);
  return startChange(topology, origin, { kind: 'rebalance', nodes: [] });
}

/**
 * Returns a new member with its site, which it may omit if that is unambiguous.
 * @param replaced the member whose place it takes
 */
function withSite(topology: Topology, member: TopologyMember, replaced?: string): TopologyMember {
  const { id, site: given } = member;
  const names = topology.read.sites.map(({ name }) => name);
  if (names.length === 0 && given !== undefined)
    throw invalidRequest(
      `${id} is in site ${given}, but the cluster has no sites: first name its present site with "dure site add"`,
    );
  const implied = topology.siteOf(replaced ?? id);
  if (replaced !== undefined && implied !== undefined && (given ?? implied) !== implied)
    throw invalidRequest(`${id} is in site ${given}, and cannot replace a member of ${implied}`);
  const site = given ?? implied ?? (names.length === 1 ? names[0] : undefined);
  if (site === undefined && names.length > 0)
    throw invalidRequest(`${id} needs the setting "site": the cluster has the sites ${names.join(', ')}`);
  return site === undefined ? member : { ...member, site };
}

function startSiteChange(topology: Topology, site: Site, origin: ChangeOrigin): Transition {
  const { name, role } = site;
  checkSiteName(name);
  const { sites } = topology.next;
  if (sites.some((each) => each.name === name && each.role === role)) return { topology, warnings: [] };
  checkSteady(topology, origin.wall);
  if (!topology.hasSites && role === 'full')
    return { topology: withFirstSite(topology, name, origin), warnings: [] };
  if (!topology.hasSites)
    throw invalidRequest('the cluster has no sites: first name its present site with "dure site add"');
  const nodes = topology.members.filter((member) => member.site === name).map(({ id }) => id);
  if (nodes.length === 0)
    throw invalidRequest(
      `no member is in site ${name}: start its nodes with the settings "site" and "join" first`,
    );
  const others = sites.filter((each) => each.name !== name);
  if (role !== 'full' && !others.some((each) => each.role === 'full'))
    throw invalidRequest(`${name} is the only full site`);
  const started = startChange(topology, origin, { kind: 'site', nodes, sites: [...others, site] });
  const isSecond = role === 'full' && others.filter((each) => each.role === 'full').length === 1;
  return isSecond ? { ...started, warnings: [...started.warnings, secondSiteWarning] } : started;
}

/** Returns the epoch in which all members belong to one site. No replica moves. */
function withFirstSite(topology: Topology, name: string, origin: ChangeOrigin): Topology {
  const epoch = epochAfter(topology);
  const members = topology.members.map((member) => ({ ...member, site: name }));
  const { partitionCount, replicaCount, owners } = topology.read;
  const read = new Table({
    epoch,
    partitionCount,
    replicaCount,
    members: topology.read.members.map((member) => ({ ...member, site: name })),
    sites: [{ name, role: 'full' }],
    lists: Uint16Array.from([...owners.keys()].flatMap((at) => [...topology.read.replicaIndices(at)])),
  });
  const change = {
    kind: 'site',
    id: origin.id,
    nodes: [],
    gone: topology.departedReplicas,
    epoch,
    beganAt: origin.wall,
  } as const;
  return new Topology({ epoch, phase: 'copy', members, read, other: read, change });
}

function removeMembers(topology: Topology, ids: readonly string[], origin: ChangeOrigin): Transition {
  const lost = lostAmong(topology, ids);
  if (lost.length === 0) return { topology, warnings: [] };
  const epoch = epochAfter(topology);
  if (topology.phase === 'steady') {
    const next = startRemoval(topology, lost, origin, epoch);
    return { topology: next, warnings: replicationWarnings(next) };
  }
  const without = markGone(topology, lost, epoch);
  if (without.phase === 'switch' || !mustRollBack(without) || mayFollowSwitch(topology))
    return { topology: without, warnings: [] };
  // All members know the previous epoch, so this one can roll back immediately. A member that was being
  // replaced is reinstated, and can be replaced again.
  const { kind, gone } = topology.change!;
  const stayGone = kind === 'replace' ? lost : [...gone, ...lost];
  return { topology: rollBack(topology, stayGone, epoch), warnings: [] };
}

function startReplace(
  topology: Topology,
  id: string,
  member: TopologyMember,
  origin: ChangeOrigin,
): Transition {
  checkMember(member);
  const { change } = topology;
  const isSame = change?.kind === 'replace' && change.gone.includes(id) && willOwn(topology, member.id);
  if (isSame && differenceOf(topology.member(member.id), member) === undefined)
    return { topology, warnings: [] };
  if (id === member.id) {
    throw invalidRequest(
      `${id} cannot replace itself: to recover a member that lost its disk, just restart it`,
    );
  }
  checkKnown(topology, [id]);
  checkSteady(topology, origin.wall);
  if (topology.has(member.id)) throw invalidRequest(`${member.id} is already a member, not a new node`);
  const gone = idsNamed(topology, id);
  checkJoiningNode(topology, member, gone);
  const members = [...topology.members.filter((other) => !gone.includes(other.id)), member];
  return startChange(topology, origin, { kind: 'replace', nodes: [member.id], gone, members });
}

/** Starts the change that removes permanently lost members from a steady table. */
function startRemoval(
  topology: Topology,
  lost: readonly string[],
  origin: ChangeOrigin,
  epoch: number,
): Topology {
  const members = topology.members.filter(({ id }) => !lost.includes(id));
  return startChange(topology, origin, { kind: 'remove', nodes: lost, gone: lost, members, epoch }).topology;
}

/** Marks members as gone during a change, which continues without them. */
function markGone(topology: Topology, ids: readonly string[], epoch: number): Topology {
  const { phase, read, other, change, members } = topology;
  assert(change !== undefined, 'a change is in progress');
  const gone = [...new Set([...change.gone, ...ids])];
  return new Topology({
    epoch,
    phase,
    members: members.filter(({ id }) => !ids.includes(id)),
    read,
    other,
    change: { ...change, gone },
    lost: topology.lost,
  });
}

/** Returns a steady epoch with the placement from before the change, and without the members in `gone`. */
function rollBack(topology: Topology, gone: readonly string[], epoch: number): Topology {
  const { read, members, lost, change } = topology;
  const before = [...members.filter(({ id }) => read.has(id)), ...lost]
    .filter(({ id }) => !gone.includes(id))
    .map((member) => ({ ...member, weight: ringMember(read, member.id)!.weight }));
  const departedReplicas = read.members
    .map(({ id }) => id)
    .filter((id) => !before.some((member) => member.id === id));
  return new Topology({
    epoch,
    phase: 'steady',
    members: before,
    read,
    other: undefined,
    change: { ...change!, gone: departedReplicas, isCancelled: true },
  });
}

/**
 * Returns the epoch after `enrol`, with placement computed for the surviving members. A replacement node
 * inherits the places of the member that it replaces, so nothing else moves.
 */
function finishEnrol(topology: Topology, change: TopologyChange, epoch: number): Topology {
  const { members, read, lost } = topology;
  const successors = new Map(change.kind === 'replace' ? [[lost[0]!.id, change.nodes[0]!]] : []);
  const other = place(read, members, { epoch, successors });
  return new Topology({ epoch, phase: 'copy', members, read, other, change, lost });
}

/** Returns the first epoch of a change: `enrol` if a node joins, otherwise `copy`. */
function startChange(
  topology: Topology,
  origin: ChangeOrigin,
  draft: Pick<ChangeStart, 'kind' | 'nodes'> & Partial<ChangeStart>,
): Transition {
  const { kind, nodes, gone = [], members = topology.members, leaving = [] } = draft;
  const { read } = topology;
  const { sites = read.sites } = draft;
  const epoch = draft.epoch ?? epochAfter(topology);
  const owners = members.filter(({ id }) => !leaving.includes(id));
  const holdsData = ({ site }: TopologyMember): boolean =>
    site === undefined || sites.some(({ name, role }) => name === site && role !== 'new');
  if (!owners.some(holdsData)) throw invalidRequest('at least one member must remain to hold the data');
  const isEnrolling = members.some(({ id }) => !read.has(id));
  const lost = topology.members.filter(({ id }) => gone.includes(id));
  const style = kind === 'rebalance' ? 'compact' : undefined;
  // Refuse now a join that would fail when its placement is computed.
  if (isEnrolling) checkListLength(listLengthOf({ ...read, members }));
  const next = new Topology({
    epoch,
    phase: isEnrolling ? 'enrol' : 'copy',
    members,
    read,
    other: isEnrolling ? undefined : place(read, owners, { epoch, sites, style }),
    change: {
      kind,
      id: origin.id,
      nodes,
      // Members lost in an earlier change that this table still lists are gone too.
      gone: [...new Set([...gone, ...topology.departedReplicas])],
      epoch,
      beganAt: origin.wall,
    },
    lost,
  });
  return { topology: next, warnings: replicationWarnings(next) };
}

/** Returns true if the member is in the table after the change in progress, or now if there is none. */
function willOwn(topology: Topology, id: string): boolean {
  return topology.has(id) && (topology.phase === 'enrol' || topology.next.has(id));
}

/** A request that names a machine applies to all its processes. The first process comes first. */
function idsNamed({ members }: Topology, name: string): string[] {
  return membersNamed(members, name).map(({ id }) => id);
}

/**
 * Returns those of `ids` that are still members.
 *
 * @throws CodedError `invalid`
 */
function lostAmong(topology: Topology, ids: readonly string[]): string[] {
  const distinct = [...new Set(ids)];
  if (distinct.length === 0) throw invalidRequest('specify which members are lost');
  const { gone = [], nodes = [], isCancelled } = topology.change ?? {};
  // Losing a joining node cancels its change, which leaves no other trace of it.
  const isGone = (id: string): boolean =>
    gone.includes(id) || isReplaced(topology, id) || (isCancelled === true && nodes.includes(id));
  checkKnown(
    topology,
    distinct.filter((id) => !isGone(id)),
  );
  const lost = [...new Set(distinct.flatMap((id) => idsNamed(topology, id)))];
  if (lost.length === topology.members.length) {
    throw invalidRequest('at least one member must remain, and these are all the members');
  }
  return lost;
}

/** Counts the partitions whose remaining replicas are all in `ids`. */
function partitionsOnlyOf(topology: Topology, ids: readonly string[]): number {
  // In every phase, the read set holds all acknowledged writes.
  const { read } = topology;
  let count = 0;
  for (let partition = 0; partition < read.partitionCount; partition++) {
    const holders = read.preferenceListOfPartition(partition).filter((id) => topology.has(id));
    if (holders.length > 0 && holders.every((id) => ids.includes(id))) count++;
  }
  return count;
}

function checkJoiningNode(topology: Topology, member: TopologyMember, gone: readonly string[]): void {
  if (topology.departedReplicas.includes(member.id)) {
    throw unavailable(`${member.id} is being removed: wait until that completes, or use another ID`);
  }
  const others = topology.members.filter(({ id }) => !gone.includes(id));
  const sibling = others.find(({ id }) => machineOf(id) === machineOf(member.id));
  if (sibling !== undefined && (sibling.zone !== member.zone || sibling.site !== member.site))
    throw invalidRequest(
      `${member.id} must have the zone and site of ${sibling.id}, whose machine it shares`,
    );
  checkAddresses(member, others);
}

function checkKnown(topology: Topology, ids: readonly string[]): void {
  const unknown = ids.filter((id) => !topology.has(id));
  if (unknown.length === 0) return;
  const names = topology.members.map(({ id }) => id);
  const shown = names.length > 20 ? `${names.slice(0, 20).join(', ')}, …` : names.join(', ');
  throw invalidRequest(`${unknown.join(', ')} is not a member; the members are ${shown}`);
}

/** @throws CodedError `unavailable` while a change is in progress */
function checkSteady(topology: Topology, wall: number): void {
  const { phase, change } = topology;
  if (phase === 'steady' || change === undefined) return;
  const { kind, nodes, id, beganAt } = change;
  const since = formatDuration(wall - beganAt);
  const advice = phase === 'switch' ? 'wait for it' : 'wait for it, or cancel it';
  throw unavailable(
    `another change is in progress: ${`${kind} ${nodes.join(', ')}`.trim()} (change ${id}, phase ${phase}, started ${since} ago); ${advice}`,
  );
}

/** Describes how a member differs from the requested one, or returns undefined if they match. */
function differenceOf(known: TopologyMember | undefined, requested: TopologyMember): string | undefined {
  if (known === undefined) return 'name';
  const fields = ['host', 'respPort', 'peerPort', 'httpPort', 'zone', 'site', 'weight'] as const;
  const differing = fields.filter((field) => known[field] !== requested[field]);
  if (differing.length === 0) return undefined;
  return differing.map((field) => `${field} (${known[field]}, not ${requested[field]})`).join(' and ');
}

/** Warns if the change leaves partitions with fewer replicas. */
function replicationWarnings(topology: Topology): string[] {
  const { old, next } = topology;
  if (old === undefined || next.siteListLength >= old.siteListLength) return [];
  const { siteListLength: listLength, replicaCount } = next;
  const unit = machineCountOf(next.members) < next.members.length ? 'machine' : 'member';
  return [
    `Only ${plural(listLength, unit)} will be left: keys have ${plural(listLength, 'replica')} ` +
      `instead of ${replicaCount} until others join.`,
  ];
}

function epochAfter({ epoch }: Topology, step = 1): number {
  if (epoch + step > EPOCH_MAX) throw invalidRequest('epoch numbers are exhausted');
  return epoch + step;
}

function unavailable(fault: string): CodedError {
  return new CodedError('unavailable', 'fail', `${fault}; nothing was changed`);
}
