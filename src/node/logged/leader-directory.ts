/**
 * Collects what all nodes report about their groups: which they lead, and what impairs their replicas. Each node sends its report to
 * all others when it changes, and again when a peer may have missed it, so idle groups send nothing.
 *
 * The reported leaders may be outdated, and are only a hint, as for the slot map: requests find theirs through
 * `origin/leader-search.ts`. The reported conditions do affect requests, because an unable replica can make them fall back or fail
 * (`origin/evidence.ts`).
 */

import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { isLost } from '../../log/lost-disks.ts';
import { type Ballot, ownerOf } from '../../log/messages.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Table } from '../../ring/table.ts';
import type { LaneScope } from '../../wire/messages.ts';
import type { Routes } from '../api/api.ts';
import { type LeaderChange, numberOfReason, reasonOfNumber } from '../api/leader-changes.ts';
import type { LostDisk } from '../api/lost-majority.ts';
import type { Link } from '../cluster/peers/link.ts';
import type { Environment, Inability } from './environment.ts';
import type { Group } from './layout.ts';
import type { Members } from './members.ts';
import { ROLES, sendMessage } from './messages.ts';

/** By group id, the ballot in which a node leads, or `incomplete` if its replica lacks rows. A complete follower has no entry. */
type Roles = ReadonlyMap<number, Ballot>;
const incomplete = 0;

/** By group id, what impairs a node's replica, as a set of the bits below. A healthy replica has no entry. */
type Conditions = ReadonlyMap<number, number>;
const catchingUp = 1;
const lostData = 2;
const storageFull = 4;
/** See `DiskState` and `ReplicatedLog.awaitsAcceptance`. */
const lostDisk = 8;
const awaitsAcceptance = 16;

/** By group id: the last election that a node has won, even if it no longer leads. */
type Wins = ReadonlyMap<number, LeaderChange>;

export class LeaderDirectory {
  /** Called when the last result of `routesOf` may have become outdated, and at most once for each result. */
  onChanged: () => void = () => {};
  /** The number of groups that this node has last reported to lead. */
  leaderships = 0;
  readonly #environment: Environment;
  readonly #members: Members;
  readonly #roles: Map<NodeId, Roles> = new Map();
  #own: Roles = new Map();
  readonly #conditions: Map<NodeId, Conditions> = new Map();
  #ownConditions: Conditions = new Map();
  readonly #wins: Map<NodeId, Wins> = new Map();
  /** The `PartitionReadiness.lossId` of each node that has reported one. */
  readonly #lossIds: Map<NodeId, number | undefined> = new Map();
  #cached: { readonly table: Table; readonly routes: Routes } | undefined = undefined;

  constructor(environment: Environment, members: Members) {
    this.#environment = environment;
    this.#members = members;
  }

  /** Reports this node's roles if they have changed. */
  update(): void {
    const { context, leaderships } = this.#environment;
    const own = new Map<number, Ballot>();
    const conditions = new Map<number, number>();
    for (const { leader, replica } of this.#members.values()) {
      const condition =
        (replica.isCatchingUp ? catchingUp : 0) |
        (replica.log.isRecovering || !replica.log.isVoter ? lostData : 0) |
        (replica.canStore ? 0 : storageFull) |
        (isLost(replica.diskState) ? lostDisk : 0) |
        (replica.log.awaitsAcceptance ? awaitsAcceptance : 0);
      if (condition !== 0) conditions.set(replica.group.id, condition);
      if (leader !== undefined) own.set(replica.group.id, replica.log.promised);
      else if (!replica.isComplete) own.set(replica.group.id, incomplete);
    }
    this.leaderships = leaderships;
    const { lossId } = context.readiness;
    const isSameLoss = lossId === this.#lossIds.get(context.self);
    if (areEqual(own, this.#own) && areEqual(conditions, this.#ownConditions) && isSameLoss) return;
    this.#lossIds.set(context.self, lossId);
    this.#own = own;
    this.#ownConditions = conditions;
    this.#conditions.set(context.self, conditions);
    this.#roles.set(context.self, own);
    const wins = new Map<number, LeaderChange>();
    for (const { replica, lastWon } of this.#members.values())
      if (lastWon !== undefined) wins.set(replica.group.id, lastWon);
    this.#wins.set(context.self, wins);
    for (const link of context.links.all()) this.sendTo(link);
    this.invalidate();
  }

  sendTo(link: Link): void {
    sendMessage(this.#environment.context.links.oneWayWriter(link), ROLES, 0, (writer) => {
      writer.u32(this.#own.size);
      for (const [id, role] of this.#own) {
        writer.u48(id);
        writer.f64(role);
      }
      writer.u32(this.#ownConditions.size);
      for (const [id, condition] of this.#ownConditions) {
        writer.u48(id);
        writer.u8(condition);
      }
      const { self } = this.#environment.context;
      writeWins(writer, this.#wins.get(self) ?? new Map());
      const lossId = this.#lossIds.get(self);
      if (lossId !== undefined) writer.u48(lossId);
    });
  }

  receive(from: NodeId, reader: ByteReader): void {
    const roles = new Map<number, Ballot>();
    for (let left = reader.u32(); left > 0; left--) roles.set(reader.u48(), reader.f64());
    const conditions = new Map<number, number>();
    for (let left = reader.u32(); left > 0; left--) conditions.set(reader.u48(), reader.u8());
    this.#roles.set(from, roles);
    this.#conditions.set(from, conditions);
    this.#wins.set(from, readWins(reader, from));
    this.#lossIds.set(from, reader.remaining > 0 ? reader.u48() : undefined);
    this.invalidate();
  }

  /** Returns true if a peer has reported that it is catching up in a group. */
  isCatchingUp(peer: NodeId, { id }: Group): boolean {
    return ((this.#conditions.get(peer)?.get(id) ?? 0) & catchingUp) !== 0;
  }

  /** Returns true if a member has reported any reason why its rows of a group may be behind. */
  mayBeBehind(node: NodeId, { id }: Group): boolean {
    return this.#conditions.get(node)?.has(id) === true || this.#roles.get(node)?.get(id) === incomplete;
  }

  /** See `Environment.inabilityOf`. */
  inabilityOf(node: NodeId, { id }: Group): Inability | undefined {
    const condition = this.#conditions.get(node)?.get(id) ?? 0;
    if ((condition & storageFull) !== 0) return 'storage-full';
    return (condition & lostData) === 0 ? undefined : 'lost-data';
  }

  /** Returns the loss from which a member's replica has not recovered, if it has reported one. */
  lostDiskOf(node: NodeId, group: Group): LostDisk | undefined {
    const id = this.#lossIds.get(node);
    const isReported = ((this.#conditions.get(node)?.get(group.id) ?? 0) & lostDisk) !== 0;
    return isReported && id !== undefined ? { node, id } : undefined;
  }

  /** Returns true if a live member has reported that the group waits for an operator to accept the loss of its majority. */
  isRefusing({ id, candidates }: Group): boolean {
    const { links } = this.#environment.context;
    return candidates.some(
      (node) => ((this.#conditions.get(node)?.get(id) ?? 0) & awaitsAcceptance) !== 0 && links.isLive(node),
    );
  }

  /** True if a member has reported a lost disk. Otherwise no group refuses. */
  get isAnyDiskLost(): boolean {
    return this.#lossIds.values().some((id) => id !== undefined);
  }

  /** Returns true if a member has reported that one of its replicas cannot store. */
  hasFullDisk(member: NodeId): boolean {
    return [...this.#environment.layout.groups.values()].some(
      (group) => this.inabilityOf(member, group) === 'storage-full',
    );
  }

  /** Call it when liveness or the topology changes. */
  invalidate(): void {
    if (this.#cached === undefined) return;
    this.#cached = undefined;
    this.onChanged();
  }

  /** See `NodeApi.routesOf`. */
  routesOf(table: Table): Routes {
    if (this.#cached?.table === table) return this.#cached.routes;
    const groups = [...this.#environment.layout.groups.values()];
    const byMembers = new Map(groups.map((group) => [group.members.join(), this.#routeOf(group)]));
    const routes = Array.from({ length: table.partitionCount }, (_, partition) => {
      const list = table.preferenceListOfPartition(partition);
      return byMembers.get(list.toSorted().join()) ?? list;
    });
    this.#cached = { table, routes };
    return routes;
  }

  /**
   * Returns the live replicas that lead a slot's group or would do so next, in that order, as this node's own replica knows them.
   * The list is empty if this node is not a member of the group.
   */
  leadersOf(scope: LaneScope, slot: number): readonly NodeId[] {
    const { lane, context } = this.#environment;
    const replica = this.#members.replicaOfSlot(lane(scope), slot);
    if (replica === undefined) return [];
    const { members, candidates } = replica.group;
    return [...new Set([members[ownerOf(replica.log.promised)]!, ...candidates])].filter((id) =>
      context.links.isLive(id),
    );
  }

  /** Returns the live member that has reported to lead the group of a replica set, if any. */
  reportedLeaderOf(replicas: readonly NodeId[]): NodeId | undefined {
    const group = this.#environment.layout.groupOf(replicas);
    return group && this.leaderOf(group);
  }

  leaderOf(group: Group): NodeId | undefined {
    const [first] = this.#routeOf(group);
    if (first === undefined || !this.#environment.context.links.isLive(first)) return undefined;
    return (this.#roles.get(first)?.get(group.id) ?? incomplete) === incomplete ? undefined : first;
  }

  /** Returns the ballot that a node has reported to lead. */
  ballotOf(leader: NodeId, { id }: Group): Ballot {
    return this.#roles.get(leader)?.get(id) ?? 0;
  }

  /** Returns the election of the current leader or, if there is none, the latest that a member has reported. */
  lastChangeOf(group: Group): LeaderChange | undefined {
    const leader = this.leaderOf(group);
    return (leader === undefined ? group.members : [leader])
      .flatMap((node) => this.#wins.get(node)?.get(group.id) ?? [])
      .sort((a, b) => b.at - a.at)[0];
  }

  /**
   * Returns a group's live members without the incomplete followers, the leader first and the others in order of preference. If none
   * is left, it returns all. A deposed leader may still report that it leads, so the member with the highest ballot counts as the
   * leader.
   */
  #routeOf({ id, candidates }: Group): readonly NodeId[] {
    const { links } = this.#environment.context;
    const roleOf = (node: NodeId): Ballot | undefined => this.#roles.get(node)?.get(id);
    const complete = candidates.filter((node) => links.isLive(node) && roleOf(node) !== incomplete);
    return complete.length === 0 ? candidates : complete.sort((a, b) => (roleOf(b) ?? 0) - (roleOf(a) ?? 0));
  }
}

function writeWins(writer: ByteWriter, wins: Wins): void {
  writer.u32(wins.size);
  for (const [id, { at, previous, reason }] of wins) {
    writer.u48(id);
    writer.f64(at);
    writer.text(previous);
    writer.u8(numberOfReason(reason));
  }
}

function readWins(reader: ByteReader, leader: NodeId): Wins {
  const wins = new Map<number, LeaderChange>();
  for (let left = reader.u32(); left > 0; left--) {
    const id = reader.u48();
    wins.set(id, { at: reader.f64(), leader, previous: reader.text(), reason: reasonOfNumber(reader.u8()) });
  }
  return wins;
}

function areEqual(a: ReadonlyMap<number, number>, b: ReadonlyMap<number, number>): boolean {
  return a.size === b.size && [...a].every(([id, value]) => b.get(id) === value);
}
