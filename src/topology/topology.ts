/**
 * The topology: the members and replica sets of one epoch. An immutable value.
 *
 * The members of each epoch choose the next by Paxos (`src/paxos`), and all nodes copy it. Moving a partition
 * takes three epochs, so that nodes one epoch apart stay consistent (online schema change: Rae et al., F1,
 * VLDB 2013; joint quorums: Raft, Ongaro and Ousterhout 2014, section 6). A join starts with an extra epoch,
 * `enrol`, in which the new node is a member without replicas, so that no quorum depends on a node that may
 * not have started.
 *
 * | phase    | reads use  | a write needs W of | ends when every member knows the epoch and |
 * |----------|------------|--------------------|--------------------------------------------|
 * | `steady` | `read`     | `read`             |                                            |
 * | `enrol`  | `read`=old | `read`             | reaches the joining nodes                  |
 * | `copy`   | `read`=old | `read` and `other` | has copied the partitions it gains         |
 * | `switch` | `read`=new | `read` and `other` | has delivered its hints, if it is leaving  |
 *
 * No epoch is proposed until every member has durably stored the previous one, so at most two consecutive
 * epochs are in use. See docs/internals/topology.md for the safety argument.
 */

import type { NodeAddress } from '../base/address.ts';
import { assert } from '../base/assert.ts';
import { onePerMachine } from '../ring/machines.ts';
import type { Site } from '../ring/sites.ts';
import type { RingMember, Table } from '../ring/table.ts';

/** A member of the cluster. `host` is what clients and peers dial. */
export interface TopologyMember extends RingMember, NodeAddress {
  /** It leads to this member alone, also on a machine with several processes. */
  readonly respPort: number;
}

export type TopologyPhase = 'steady' | 'enrol' | 'copy' | 'switch';

export type ChangeKind = 'join' | 'leave' | 'remove' | 'replace' | 'weight' | 'site' | 'rebalance';

/** A change of members or weights: the one in progress, or the one that led to this epoch. */
export interface TopologyChange {
  readonly kind: ChangeKind;
  /** 48 random bits, by which the requester recognizes its own change. */
  readonly id: number;
  /** The members that join, leave or change weight. For `replace`, the new one. For `site`, its members, unless it is the first. */
  readonly nodes: readonly string[];
  /** Members that are permanently lost and no longer contacted (`remove`, `replace`). */
  readonly gone: readonly string[];
  /** The first epoch of the change. */
  readonly epoch: number;
  /** The requester's wall-clock time in milliseconds. */
  readonly beganAt: number;
  /** True in a `steady` epoch if the change was rolled back. */
  readonly isCancelled?: boolean;
}

/** A machine that the cluster has removed by itself (`replacements.ts`). It may have joined again since. */
export interface Replacement {
  readonly machine: string;
  readonly site: string | undefined;
  /** Where the members go on dialling it, so that it does not found a cluster of its own if it returns with an empty disk. */
  readonly host: string;
  readonly peerPort: number;
  /** The weight with which it joins again. */
  readonly weight: number;
  /** When it was last removed, in Unix milliseconds. */
  readonly at: number;
  /** How often it has been removed lately. */
  readonly count: number;
  /** True until a machine has joined in its place, which may be itself. */
  readonly isVacant: boolean;
}

/** The highest epoch; frames carry it in 32 bits. */
export const EPOCH_MAX = 0xffff_ffff;

export interface TopologyContent {
  readonly epoch: number;
  readonly phase: TopologyPhase;
  /** All participants: the nodes in `read` and `other` and the joining nodes, without those that are gone. */
  readonly members: readonly TopologyMember[];
  readonly read: Table;
  readonly other: Table | undefined;
  readonly change: TopologyChange | undefined;
  /** See `Topology.lost`. Defaults to empty. */
  readonly lost?: readonly TopologyMember[];
  /** See `Topology.revision`. Defaults to 0. */
  readonly revision?: number;
  /** See `Topology.replacements`. Defaults to empty. */
  readonly replacements?: readonly Replacement[];
}

/** Returns true if the phase has both an old and a new table. */
export function hasTwoTables(phase: TopologyPhase): boolean {
  return phase === 'copy' || phase === 'switch';
}

export class Topology {
  readonly epoch: number;
  readonly phase: TopologyPhase;
  /** Sorted by id. */
  readonly members: readonly TopologyMember[];
  /** The table that reads use and that clients see. */
  readonly read: Table;
  /** The table that writes must also reach; undefined in `steady` and `enrol`. */
  readonly other: Table | undefined;
  /** The change in progress. In `steady`, the one that led here; undefined in the bootstrap epoch. */
  readonly change: TopologyChange | undefined;
  /** In `enrol` and `copy`, the members that the change declares gone. A cancel reinstates them. */
  readonly lost: readonly TopologyMember[];
  /** The revision of the cluster state at which this epoch was chosen. It orders the epoch among the changes of that state. */
  readonly revision: number;
  /** The oldest first. */
  readonly replacements: readonly Replacement[];
  readonly #byId: ReadonlyMap<string, TopologyMember>;
  #servingSites: readonly string[] | undefined = undefined;

  constructor(content: TopologyContent) {
    const { epoch, phase, members, read, other, change, lost, revision = 0, replacements = [] } = content;
    assert(hasTwoTables(phase) === (other !== undefined), 'copy and switch, and only these, have two tables');
    this.epoch = epoch;
    this.phase = phase;
    this.members = Object.freeze(members.toSorted((a, b) => (a.id < b.id ? -1 : 1)));
    this.read = read;
    this.other = other;
    this.change = change;
    this.lost = lost ?? [];
    this.revision = revision;
    this.replacements = replacements;
    this.#byId = new Map(this.members.map((member) => [member.id, member]));
  }

  /** Returns the bootstrap epoch for the configured members and their initial table. */
  static bootstrap(members: readonly TopologyMember[], read: Table): Topology {
    return new Topology({
      epoch: read.epoch,
      phase: 'steady',
      members,
      read,
      other: undefined,
      change: undefined,
    });
  }

  /** Completes an epoch of `changes.ts` for its proposal. */
  atRevision(revision: number, replacements: readonly Replacement[] = []): Topology {
    const { epoch, phase, members, read, other, change, lost } = this;
    return new Topology({ epoch, phase, members, read, other, change, lost, revision, replacements });
  }

  has(id: string): boolean {
    return this.#byId.has(id);
  }

  member(id: string): TopologyMember | undefined {
    return this.#byId.get(id);
  }

  /**
   * The members that choose the next epoch, and the changes of the cluster state: those that serve reads. So neither a joining node that never
   * starts nor a member that has handed over its reads can block it. All members if none serves reads (after
   * `force`). A machine has one vote, however many processes it runs. With several sites the voters are the replicas of
   * partition 0, so that a large site has no more votes than a small one.
   */
  get voters(): readonly TopologyMember[] {
    const readers = this.members.filter(({ id }) => this.read.has(id));
    const replicas = this.read.isStretched ? this.read.preferenceListOfPartition(0) : [];
    if (replicas.some((id) => this.has(id))) return readers.filter(({ id }) => replicas.includes(id));
    return onePerMachine(readers.length > 0 ? readers : this.members);
  }

  /** The joining members, which serve no reads yet; empty except in `enrol` and `copy`. */
  get joiningNodes(): readonly TopologyMember[] {
    if (this.phase !== 'enrol' && this.phase !== 'copy') return [];
    return this.members.filter(({ id }) => !this.read.has(id));
  }

  /** The members that hold the data once the change in progress has ended. */
  get owners(): readonly TopologyMember[] {
    return this.phase === 'enrol' ? this.members : this.members.filter(({ id }) => this.next.has(id));
  }

  get hasSites(): boolean {
    return this.read.sites.length > 0;
  }

  /** Returns the site of a member, or of a former member that a table still lists. */
  siteOf(id: string): string | undefined {
    return (this.member(id) ?? this.read.members[this.read.indexOf(id)])?.site;
  }

  /** The sites that run requests: those that are full in every table of the epoch, or else any with replicas. */
  get servingSites(): readonly string[] {
    this.#servingSites ??= this.#findServingSites();
    return this.#servingSites;
  }

  #findServingSites(): readonly string[] {
    const { read, other = read } = this;
    const holding = read.sites.filter(({ name }) => read.ofSite(name) && other.ofSite(name));
    const isFull = (site: Site): boolean =>
      site.role === 'full' && other.sites.some(({ name, role }) => name === site.name && role === 'full');
    return (holding.some(isFull) ? holding.filter(isFull) : holding).map(({ name }) => name);
  }

  /** Returns this epoch as if the site were a cluster of its own, or undefined if no table gives it replicas. */
  ofSite(name: string): Topology | undefined {
    const { epoch, phase, change } = this;
    const read = this.read.ofSite(name) ?? this.other?.ofSite(name);
    if (read === undefined) return undefined;
    const other = this.other && (this.other.ofSite(name) ?? read);
    const [members, lost] = [this.members, this.lost].map((all) => all.filter(({ site }) => site === name));
    return new Topology({ epoch, phase, members: members!, read, other, change, lost: lost! });
  }

  /** Returns these replica sets with no member left to contact. */
  withoutMembers(epoch: number): Topology {
    return new Topology({
      epoch,
      phase: 'steady',
      members: [],
      read: this.read,
      other: undefined,
      change: undefined,
    });
  }

  get partitionCount(): number {
    return this.read.partitionCount;
  }

  /** Ids that a table still lists although they are no longer members. They are not contacted. */
  get departedReplicas(): string[] {
    const named = this.other === undefined ? [this.read] : [this.read, this.other];
    const ids = new Set(named.flatMap(({ members }) => members.map(({ id }) => id)));
    return [...ids].filter((id) => !this.#byId.has(id)).sort();
  }

  /** Returns true if the change in progress alters the partition's replica set, ignoring order. */
  isMoving(partition: number): boolean {
    if (this.other === undefined) return false;
    const read = this.read.preferenceListOfPartition(partition);
    const other = this.other.preferenceListOfPartition(partition);
    return read.length !== other.length || read.some((id) => !other.includes(id));
  }

  /** Returns true if the node is a replica of the partition in either table. */
  isHolder(partition: number, id: string): boolean {
    if (this.read.preferenceListOfPartition(partition).includes(id)) return true;
    return this.other?.preferenceListOfPartition(partition).includes(id) ?? false;
  }

  /** The table before the change; defined in `copy` and `switch`. */
  get old(): Table | undefined {
    return this.phase === 'copy' ? this.read : this.other;
  }

  /** The table after the change in `copy` and `switch`; otherwise the current one. */
  get next(): Table {
    return this.phase === 'copy' ? this.other! : this.read;
  }
}
