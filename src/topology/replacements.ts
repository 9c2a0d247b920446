/**
 * The topology's record of the machines that the cluster has replaced by itself, and the rules that follow from it. See
 * "Automatic replacement" in docs/internals/topology.md.
 *
 * The record is part of the epoch that removes a machine, so a machine that finds itself removed also learns whether it may return.
 */

import type { PeerAddress } from '../ports/transport.ts';
import { machineOf } from '../ring/machines.ts';
import type { TopologyRequest } from './request.ts';
import type { Replacement, Topology } from './topology.ts';

/** A machine that drops out of the record can return only as a new node. */
export const REPLACEMENTS_MAX = 256;
/** Earlier replacements of a machine stop counting after this many milliseconds without another. */
const rememberedMs = 30 * 24 * 3_600_000;

export function replacementOf({ replacements }: Topology, id: string): Replacement | undefined {
  return replacements.find(({ machine }) => machine === machineOf(id));
}

/** Returns true for a former member that may join again by itself. */
export function isReplaced(topology: Topology, id: string): boolean {
  return !topology.has(id) && replacementOf(topology, id) !== undefined;
}

/**
 * Returns true once a replaced member may delete its data and join. Until then, its partitions lack a replica. If another of their
 * replicas failed, the operator would need that data.
 */
export function mayRejoin(topology: Topology, id: string): boolean {
  return isReplaced(topology, id) && !topology.departedReplicas.includes(id);
}

/** Returns the addresses of the replaced machines that have not returned, unless a member has taken them over. */
export function absentPeersOf(topology: Topology): PeerAddress[] {
  return topology.replacements
    .filter(({ machine }) => !topology.has(machine))
    .map(({ machine, host, peerPort }) => ({ id: machine, host, peerPort }))
    .filter(
      ({ host, peerPort }) => !topology.members.some((it) => it.host === host && it.peerPort === peerPort),
    );
}

function recentCountOf(topology: Topology, id: string, wall: number): number {
  const replacement = replacementOf(topology, id);
  return replacement !== undefined && wall - replacement.at < rememberedMs ? replacement.count : 0;
}

/**
 * Returns for how many milliseconds a member must be down to be replaced. Each recent replacement doubles that time, so it soon exceeds the
 * outages of a machine that keeps coming and going.
 */
export function replacementDelayOf(
  topology: Topology,
  id: string,
  firstDelayMs: number,
  wall: number,
): number {
  return firstDelayMs * 2 ** recentCountOf(topology, id, wall);
}

/** Returns the members that a request other than `force` takes out of the cluster, as it names them. */
export function departuresOf(request: TopologyRequest): readonly string[] {
  switch (request.kind) {
    case 'remove':
    case 'forget':
      return request.ids;
    case 'replace':
    case 'leave':
      return [request.id];
    default:
      return [];
  }
}

export function isAutomatic(request: TopologyRequest): boolean {
  return 'isAutomatic' in request;
}

/**
 * Returns the record for the epoch `next`.
 *
 * @param request undefined for an epoch that only advances a change
 * @param wall the time of the request, in Unix milliseconds
 */
export function replacementsAfter(
  before: Topology,
  next: Topology,
  request: TopologyRequest | undefined,
  wall: number,
): readonly Replacement[] {
  if (request === undefined) return withVacancyFilled(before, next);
  // After the loss of a majority, the disk of a replaced machine may be the last copy of some keys, so none may delete its own.
  if (request.kind === 'force') return [];
  const isJoinCancelled = request.kind === 'cancel' && before.change?.kind === 'join';
  const machines = new Set((isJoinCancelled ? before.change!.nodes : departuresOf(request)).map(machineOf));
  const others = before.replacements.filter(({ machine }) => !machines.has(machine));
  // An operator who takes a machine out does not want it back. That also holds for one that dies while it is being decommissioned.
  if (!isAutomatic(request)) return others;
  const replaced = before.owners
    .filter(({ id }) => machines.has(id))
    .map(({ id, site, host, peerPort, weight }) => ({
      machine: id,
      site,
      host,
      peerPort,
      weight,
      at: Math.floor(wall),
      count: Math.min(recentCountOf(before, id, wall) + 1, 255),
      isVacant: before.read.has(id) || replacementOf(before, id)?.isVacant === true,
    }));
  return [...others, ...replaced].slice(-REPLACEMENTS_MAX);
}

/** A machine that completes its join fills its own vacancy, or else the oldest one of its site. */
function withVacancyFilled({ replacements, phase, old }: Topology, next: Topology): readonly Replacement[] {
  if (phase !== 'switch' || next.phase !== 'steady') return replacements;
  const joined = next.members.find(({ id }) => id === machineOf(id) && !old!.has(id));
  if (joined === undefined) return replacements;
  const vacant = replacements.filter(({ isVacant, site = joined.site }) => isVacant && site === joined.site);
  const filled = vacant.find(({ machine }) => machine === joined.id) ?? vacant[0];
  return replacements.map((each) => (each === filled ? { ...each, isVacant: false } : each));
}
