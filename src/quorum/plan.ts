/**
 * A plan lists the nodes that take part in a request for a partition, according to this node's current view
 * of the cluster.
 *
 * Plans are immutable and carry their topology epoch. All requests for a partition share one, until a change
 * of liveness or topology invalidates all plans.
 *
 * During rebalancing a partition has two replica sets (docs/internals/topology.md). Reads use one of them. A
 * write must reach W replicas of each, and a node in both counts for both. So a plan holds their union,
 * `targets`, and a bit mask for each set.
 */

import type { NodeId } from '../ports/transport.ts';
import type { Topology } from '../topology/topology.ts';

/** Which targets of a write belong to which replica set. */
export interface JointMasks {
  /** One bit for each target that serves reads. The first target is the lowest bit. */
  readonly readMask: number;
  /** The mask of the second replica set; 0 unless the partition is being rebalanced. */
  readonly otherMask: number;
  /** The size of the second replica set; 0 unless the partition is being rebalanced. */
  readonly otherLength: number;
}

export interface Plan extends JointMasks {
  readonly epoch: number;
  /** The replicas that serve reads, in ring order: N, or all members if there are fewer. */
  readonly replicas: readonly NodeId[];
  /** The recipients of writes: `replicas`, then the nodes that are only in the second replica set. */
  readonly targets: readonly NodeId[];
  /** True if the targets lie in several sites. See `policyIn`. */
  readonly isStretched: boolean;
  /** True if this node is in `replicas`, and so may coordinate. */
  readonly selfIsReplica: boolean;
  /** True if this node is in `targets`, and so stores the partition's rows. */
  readonly selfIsTarget: boolean;
  /**
   * The live remote replicas, by preference: slow members last, and otherwise same site and zone first, then members
   * of both replica sets, then ring order.
   */
  readonly remotesLive: readonly NodeId[];
  /** The remote replicas that are considered dead or have been removed. */
  readonly remotesDead: readonly NodeId[];
  /** Like `remotesLive`, for the nodes that are only in the second replica set. */
  readonly othersLive: readonly NodeId[];
  /** The number of live nodes in the second replica set, including this node. */
  readonly otherLiveCount: number;
  /**
   * The nodes that may substitute for dead replicas in a sloppy quorum, in clockwise ring order: live, in
   * neither replica set, and not being decommissioned. May include this node.
   */
  readonly fallbacks: readonly NodeId[];
  /** The first live replica in ring order, which serializes read-modify-write operations. */
  readonly primary: NodeId | undefined;
}

/** The liveness, speed and zone of each member. */
export interface Liveness {
  isLive(id: NodeId): boolean;
  isSlow(id: NodeId): boolean;
  zoneOf(id: NodeId): string;
}

/**
 * Returns the number of nodes that can take part now, at most N: this node, the live remote replicas and, for
 * a sloppy quorum, fallback nodes.
 * @param selfCounts true if this node is a replica that may answer
 */
export function reachableNodes(
  plan: Plan,
  sloppy: boolean,
  selfCounts: boolean = plan.selfIsReplica,
): number {
  const live = plan.remotesLive.length + (selfCounts ? 1 : 0);
  return sloppy ? Math.min(plan.replicas.length, live + plan.fallbacks.length) : live;
}

/** Like `reachableNodes`, for the second replica set. */
export function reachableOthers(plan: Plan, sloppy: boolean): number {
  const { otherLiveCount, otherLength, fallbacks } = plan;
  return sloppy ? Math.min(otherLength, otherLiveCount + fallbacks.length) : otherLiveCount;
}

/**
 * Returns the policy that applies to one of a plan's replica sets. R and W refer to a single site, so over several sites a
 * strict quorum is at least a majority.
 */
export function policyIn<Policy extends { readonly strict: boolean; readonly r: number; readonly w: number }>(
  { isStretched }: Pick<Plan, 'isStretched'>,
  policy: Policy,
  listLength: number,
): Policy {
  if (!isStretched || !policy.strict) return policy;
  const majority = (listLength >> 1) + 1;
  return { ...policy, r: Math.max(policy.r, majority), w: Math.max(policy.w, majority) };
}

/** Returns the second replica set, which is empty unless the partition is being rebalanced. */
export function secondReplicaSetOf({ targets, otherMask }: Plan): readonly NodeId[] {
  return targets.filter((_, at) => (otherMask & (1 << at)) !== 0);
}

/**
 * Returns true if two plans have the same replica sets, so that replies counted under one are valid under the
 * other.
 */
export function hasSameReplicaSets(a: Plan, b: Plan): boolean {
  if (a === b) return true;
  if (a.readMask !== b.readMask || a.otherMask !== b.otherMask) return false;
  return a.targets.length === b.targets.length && a.targets.every((id, at) => b.targets[at] === id);
}

const noNodes: readonly NodeId[] = [];

export class PlanCache {
  readonly #self: NodeId;
  readonly #liveness: Liveness;
  #topology: Topology;
  /** By partition. Filled, because V8 would make a sparse array a hash table. */
  readonly #plans: (Plan | undefined)[];
  /** Interns equal plans, so that the few plans of a small cluster stay in the CPU cache. */
  readonly #distinct: Map<string, Plan> = new Map();
  /** The number of invalidations so far. */
  changes = 0;

  constructor(self: NodeId, topology: Topology, liveness: Liveness) {
    this.#self = self;
    this.#topology = topology;
    this.#liveness = liveness;
    this.#plans = new Array(topology.partitionCount).fill(undefined);
  }

  /** Returns the plan of the slot's partition. */
  of(slot: number): Plan {
    const partition = this.#topology.read.partitionOfSlot(slot);
    return this.#plans[partition] ?? this.#add(partition, slot);
  }

  #add(partition: number, slot: number): Plan {
    const built = this.#build(partition, slot);
    const content = JSON.stringify(built);
    const plan = this.#distinct.getOrInsert(content, built);
    this.#plans[partition] = plan;
    return plan;
  }

  /** Discards all plans. Call this when a member's liveness or speed changes. */
  invalidate(): void {
    this.#plans.fill(undefined);
    this.#distinct.clear();
    this.changes++;
  }

  /** Switches to a new epoch. */
  setTopology(topology: Topology): void {
    this.#topology = topology;
    this.invalidate();
  }

  #build(partition: number, slot: number): Plan {
    const topology = this.#topology;
    const { phase, read, other } = topology;
    // Copied because the table's array is frozen, and V8 is slow with frozen arrays.
    const replicas = [...read.preferenceListOfPartition(partition)];
    const isMoving = other !== undefined && topology.isMoving(partition);
    const second = isMoving ? other!.preferenceListOfPartition(partition) : noNodes;
    const others = isMoving ? second.filter((id) => !replicas.includes(id)) : noNodes;
    const targets = isMoving ? [...replicas, ...others] : replicas;
    const maskOf = (list: readonly NodeId[]): number =>
      targets.reduce((mask, id, at) => (list.includes(id) ? mask | (1 << at) : mask), 0);
    const remotes = replicas.filter((id) => id !== this.#self);
    // A node that is being decommissioned is no fallback node: its hints would have to move again.
    const { change } = topology;
    const leaving = phase !== 'steady' && change?.kind === 'leave' ? change.nodes : noNodes;
    const maySubstitute = (id: NodeId): boolean =>
      this.#isLive(id) && !others.includes(id) && !leaving.includes(id);
    const isStretched = read.isStretched || other?.isStretched === true;
    return {
      epoch: topology.epoch,
      replicas,
      targets,
      isStretched,
      readMask: maskOf(replicas),
      otherMask: maskOf(second),
      otherLength: second.length,
      selfIsReplica: replicas.includes(this.#self),
      selfIsTarget: targets.includes(this.#self),
      remotesLive: this.#nearestFirst(remotes, second),
      remotesDead: remotes.filter((id) => !this.#isLive(id)),
      othersLive: this.#nearestFirst(others, second),
      otherLiveCount: second.filter((id) => this.#isLive(id)).length,
      fallbacks: isStretched ? noNodes : read.fallbacks(slot).filter(maySubstitute),
      primary: replicas.find((id) => this.#isLive(id)),
    };
  }

  /** Returns false for a removed node, even if a replica set still lists it. */
  #isLive(id: NodeId): boolean {
    return this.#topology.has(id) && (id === this.#self || this.#liveness.isLive(id));
  }

  /**
   * Returns the live remote nodes: slow members last, same site and zone first and, within a zone, members of the
   * second replica set first.
   */
  #nearestFirst(ids: readonly NodeId[], second: readonly NodeId[]): NodeId[] {
    const zone = this.#liveness.zoneOf(this.#self);
    const site = this.#topology.siteOf(this.#self);
    const rank = (id: NodeId): number =>
      (this.#liveness.isSlow(id) ? 8 : 0) +
      (this.#topology.siteOf(id) !== site ? 4 : this.#liveness.zoneOf(id) === zone ? 0 : 2) +
      (second.includes(id) ? 0 : 1);
    return ids.filter((id) => id !== this.#self && this.#isLive(id)).sort((a, b) => rank(a) - rank(b));
  }
}
