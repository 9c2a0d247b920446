/**
 * The groups of one epoch. A *group* is a set of nodes that replicates some partitions, and has one log for all of them. The sets come
 * from the epoch's placement (`ring/table.ts`), from the second one during a membership change, and from each site's share of those.
 */

import { assert } from '../../base/assert.ts';
import { murmur3 } from '../../base/murmur3.ts';
import type { NodeId } from '../../ports/transport.ts';
import { type Plan, secondReplicaSetOf } from '../../quorum/plan.ts';
import { databaseSlot } from '../../ring/databases.ts';
import type { Table } from '../../ring/table.ts';
import type { Topology } from '../../topology/topology.ts';
import type { Lane } from '../cluster/sites/lane.ts';

export class Group {
  /** A hash of the members, and therefore the same in every epoch. */
  readonly id: number;
  /** Its position in `GroupLayout.groups`, from 1. Unlike `id`, it may differ in the next epoch. */
  readonly number: number;
  /** The members, sorted. The group's log names a member by its index in this list. */
  readonly members: readonly NodeId[];
  /** The members that still belong to the cluster, the preferred leader first. */
  candidates: readonly NodeId[];
  readonly quorum: number;
  /** True if the members are in several sites. */
  readonly isStretched: boolean;
  /** The partitions that the group stores, in either table of a membership change and in either lane. */
  readonly partitions: Set<number> = new Set();
  /** During a membership change, the groups to which this group sends copies of its writes to the moving partitions. */
  readonly mirrors: Set<Group> = new Set();
  /** The members that are first in the preference list of one of the group's partitions. A compact table usually has one. */
  readonly primaries: Set<NodeId> = new Set();
  /** True if the group executes the requests of some partition. */
  isOwner = false;
  /** True if the group receives copies of the writes to some moving partition. */
  isMirror = false;
  /** False if the group is a replica set only within one site, and so has no linearizable keys. */
  isInClusterLane = false;

  constructor(list: readonly NodeId[], number: number, topology: Topology) {
    this.members = list.toSorted();
    const name = JSON.stringify(this.members);
    this.id = (murmur3(name, 1) & 0xffff) * 2 ** 32 + murmur3(name, 2);
    this.number = number;
    this.candidates = list.filter((id) => topology.has(id));
    // If the operator has removed a majority, the survivors decide together. Writes that only the others held are lost.
    this.quorum = Math.max(1, Math.min((list.length >> 1) + 1, this.candidates.length));
    this.isStretched = list.some((id) => topology.siteOf(id) !== topology.siteOf(list[0]!));
  }

  /** True if the group gains or loses partitions in the current membership change. */
  get isChanging(): boolean {
    return this.isMirror || this.mirrors.size > 0;
  }
}

export class GroupLayout {
  readonly topology: Topology;
  readonly groups: Map<number, Group> = new Map();
  /** The number of groups that prefer each node as their leader. */
  readonly shares: Map<NodeId, number> = new Map();
  readonly #byName: Map<string, Group> = new Map();
  readonly #owners: WeakMap<Plan, Group> = new WeakMap();

  constructor(topology: Topology) {
    this.topology = topology;
    const sites = new Set([...topology.read.sites, ...(topology.other?.sites ?? [])].map(({ name }) => name));
    for (const each of [topology, ...[...sites].flatMap((name) => topology.ofSite(name) ?? [])]) {
      for (let partition = 0; partition < topology.partitionCount; partition++) {
        const owner = this.#add(each.read, partition);
        const mirror = each.other === undefined ? owner : this.#add(each.other, partition);
        owner.isOwner = true;
        if (each === topology) owner.isInClusterLane = mirror.isInClusterLane = true;
        if (mirror === owner) continue;
        owner.mirrors.add(mirror);
        mirror.isMirror = true;
      }
    }
    this.#spreadLeaders();
  }

  #add(table: Table, partition: number): Group {
    const list = table.preferenceListOfPartition(partition);
    const name = nameOf(list);
    const group = this.#byName.get(name) ?? new Group(list, this.groups.size + 1, this.topology);
    assert((this.groups.get(group.id) ?? group) === group, 'the ids of groups differ');
    this.#byName.set(name, group);
    this.groups.set(group.id, group);
    group.partitions.add(partition);
    group.primaries.add(list[0]!);
    return group;
  }

  /** Chooses each group's preferred leader: the primary that leads the fewest partitions for its weight. Groups with the fewest primaries choose first. */
  #spreadLeaders(): void {
    const { topology, shares } = this;
    const led = new Map<NodeId, number>();
    for (const group of [...this.groups.values()].sort((a, b) => a.primaries.size - b.primaries.size)) {
      const ledWith = (id: NodeId): number => (led.get(id) ?? 0) + group.partitions.size;
      const loadOf = (id: NodeId): number => ledWith(id) / topology.member(id)!.weight;
      const primaries = group.candidates.filter((id) => group.primaries.has(id));
      const [leader = group.candidates[0]] = primaries.sort((a, b) => loadOf(a) - loadOf(b));
      if (leader === undefined) continue;
      led.set(leader, ledWith(leader));
      shares.set(leader, (shares.get(leader) ?? 0) + 1);
      group.candidates = [leader, ...group.candidates.filter((id) => id !== leader)];
    }
  }

  groupOf(replicas: readonly NodeId[]): Group | undefined {
    return this.#byName.get(nameOf(replicas));
  }

  /** Returns the group that executes a plan's requests; undefined for a site that has been removed. */
  ownerOf(plan: Plan): Group | undefined {
    let group = this.#owners.get(plan);
    if (group === undefined) {
      group = this.#byName.get(nameOf(plan.replicas));
      if (group !== undefined) this.#owners.set(plan, group);
    }
    return group;
  }

  /** Returns the group that receives copies of the rows of a moving partition. */
  mirrorOf(plan: Plan): Group | undefined {
    return plan.otherMask === 0 ? undefined : this.#byName.get(nameOf(secondReplicaSetOf(plan)));
  }
}

function nameOf(list: readonly NodeId[]): string {
  return list.toSorted().join('\0');
}

/** Returns a slot of each partition that can hold keys of these databases. Database 0 spans all, and any other has one slot. */
export function slotsOfDatabases({ topology: { read } }: Lane, databases: ReadonlySet<number>): number[] {
  if (!databases.has(0)) return [...databases].map(databaseSlot);
  return Array.from({ length: read.partitionCount }, (_, partition) => read.firstSlotOf(partition));
}
