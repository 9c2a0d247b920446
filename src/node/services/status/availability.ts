/**
 * Partition availability as this node sees it: how many partitions have enough live replicas for a read and a
 * write. The health check, the metrics and CLUSTER INFO all report this result.
 */

import {
  hasStrictQuorumOverlap,
  isLinearizablePolicy,
  type Policy,
  quorumOf,
} from '../../../policy/policy.ts';
import { policyIn } from '../../../quorum/plan.ts';
import { machineOf } from '../../../ring/machines.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { NodeApi } from '../../api/api.ts';

/**
 * Counts of partitions that fall short of the default policy's R or W, whichever is greater. Each partition
 * counts in at most one field.
 *
 * A replica that lost its disk accepts writes but serves no reads of partitions that it has not rebuilt. A
 * node knows which those are for itself; of its peers it knows only whether they are rebuilding.
 */
export interface Availability {
  /** Requests fail: too few nodes are reachable, even with the fallback nodes that the policy allows. */
  readonly withoutQuorum: number;
  /** Requests reach a quorum only with fallback nodes. */
  readonly onFallbacks: number;
  /** Reads succeed only if a rebuilding member has already recovered the partition. */
  readonly onRebuilding: number;
}

export function availabilityOf(node: NodeApi): Availability {
  const [checker, ...others] = topologiesOf(node).map((topology) => new AvailabilityChecker(node, topology));
  let withoutQuorum = 0;
  let onFallbacks = 0;
  let onRebuilding = 0;
  for (let partition = 0; partition < node.table.partitionCount; partition++) {
    const own = checker!.classify(partition);
    const state =
      own === 'lost' && others.some((other) => other.classify(partition) !== 'lost') ? 'fallbacks' : own;
    if (state === 'lost') withoutQuorum++;
    else if (state === 'rebuilding') onRebuilding++;
    else if (state === 'fallbacks') onFallbacks++;
  }
  return { withoutQuorum, onFallbacks, onRebuilding };
}

/** Returns the parts of the cluster that may run a request under the default policy, the usual one first. */
function topologiesOf(node: NodeApi): readonly Topology[] {
  const { topology, id } = node;
  const policy = node.policyOf('');
  if (!topology.hasSites || isLinearizablePolicy(policy, topology.read.siteListLength)) return [topology];
  const { servingSites } = topology;
  const first = policy.home ?? topology.siteOf(id);
  const isPinned = policy.strict && policy.home !== undefined && servingSites.includes(policy.home);
  const names = isPinned
    ? [first!]
    : servingSites.toSorted((a, b) => Number(b === first) - Number(a === first));
  return names.length === 0 ? [topology] : names.map((name) => topology.ofSite(name)!);
}

/** Classifies partitions by the live members and the default policy. */
class AvailabilityChecker {
  readonly #node: NodeApi;
  readonly #topology: Topology;
  readonly #policy: Policy;
  readonly #hasStrictOverlap: boolean;
  readonly #live: Set<string> = new Set();
  readonly #rebuilding: Set<string> = new Set();
  /** The machines of the candidate fallback nodes: the live members that hold replicas and are not leaving. */
  readonly #fallbacks: readonly string[];

  constructor(node: NodeApi, topology: Topology) {
    this.#topology = topology;
    this.#node = node;
    this.#policy = policyIn(topology.read, node.policyOf(''), topology.read.listLength);
    this.#hasStrictOverlap = hasStrictQuorumOverlap(this.#policy, node.table.siteListLength);
    for (const { id, live, rebuildingSince } of node.members()) {
      if (!live) continue;
      this.#live.add(id);
      if (rebuildingSince > 0 && id !== node.id) this.#rebuilding.add(id);
    }
    const owners = topology.read.members.map(({ id }) => id);
    this.#fallbacks = [
      ...new Set(owners.filter((id) => this.#live.has(id) && topology.next.has(id)).map(machineOf)),
    ];
  }

  /** Returns a partition's availability. */
  classify(partition: number): 'well' | 'fallbacks' | 'rebuilding' | 'lost' {
    const topology = this.#topology;
    const list = topology.read.preferenceListOfPartition(partition);
    const second = topology.isMoving(partition)
      ? topology.other!.preferenceListOfPartition(partition)
      : undefined;
    const r = quorumOf(this.#policy.r, list.length);
    const quorum = Math.max(r, quorumOf(this.#policy.w, list.length));
    const { reachable, answering, rebuilding } = this.#count(partition, list);
    // During rebalancing, a write also needs W replicas of the second set.
    const needed = second === undefined ? 0 : quorumOf(this.#policy.w, second.length);
    const reached = second?.filter((id) => this.#live.has(id)).length ?? 0;
    if (reachable >= quorum && answering - rebuilding >= r && reached >= needed) return 'well';
    const fallbacks = this.#policy.strict ? 0 : this.#fallbacksOf(list, second);
    if (reachable + fallbacks < quorum || answering + fallbacks < r || reached + fallbacks < needed)
      return 'lost';
    return answering - rebuilding + fallbacks < r ? 'rebuilding' : 'fallbacks';
  }

  #count(
    partition: number,
    list: readonly string[],
  ): { reachable: number; answering: number; rebuilding: number } {
    const node = this.#node;
    let reachable = 0;
    let answering = 0;
    let rebuilding = 0;
    for (const id of list) {
      if (!this.#live.has(id)) continue;
      reachable++;
      if (id !== node.id || node.isReadyFor(partition, this.#hasStrictOverlap)) answering++;
      if (this.#rebuilding.has(id)) rebuilding++;
    }
    return { reachable, answering, rebuilding };
  }

  #fallbacksOf(list: readonly string[], second: readonly string[] | undefined): number {
    const taken = new Set([...list, ...(second ?? [])].map(machineOf));
    return this.#fallbacks.filter((machine) => !taken.has(machine)).length;
  }
}

/** See `Availability.withoutQuorum`. */
export function partitionsWithoutQuorum(node: NodeApi): number {
  return availabilityOf(node).withoutQuorum;
}
