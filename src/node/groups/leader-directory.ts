/**
 * Knows the leaders of all groups, and the replicas that are incomplete or catching up. Each node sends its roles to all
 * others when they change, and again when a peer may have missed them, so idle groups send nothing. The result is only a hint
 * for the slot map and the drain: requests find their leader through `origin/leader-search.ts`.
 */

import type { ByteReader } from '../../base/bytes.ts';
import type { Ballot } from '../../log/messages.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Table } from '../../ring/table.ts';
import type { Routes } from '../api/api.ts';
import type { Link } from '../peers/link.ts';
import type { Environment } from './environment.ts';
import type { GroupMember } from './group-member.ts';
import type { Group } from './layout.ts';
import { ROLES, sendMessage } from './messages.ts';

/** By group id: the ballot that a node leads, or `incomplete`. A complete follower has no entry. */
type Roles = ReadonlyMap<number, Ballot>;
const incomplete = 0;

export class LeaderDirectory {
  /** Called once after each result of `routesOf`, when that may have become outdated. */
  onChanged: () => void = () => {};
  /** The number of groups that this node has last reported to lead. */
  leaderships = 0;
  readonly #environment: Environment;
  readonly #roles: Map<NodeId, Roles> = new Map();
  #own: Roles = new Map();
  /** By node: the ids of the groups in which it is catching up. */
  readonly #catchingUp: Map<NodeId, ReadonlySet<number>> = new Map();
  #ownCatchingUp: ReadonlySet<number> = new Set();
  #cached: { readonly table: Table; readonly routes: Routes } | undefined = undefined;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** Reports this node's roles if they have changed. */
  update(members: Iterable<GroupMember>): void {
    const { context, leaderships } = this.#environment;
    const own = new Map<number, Ballot>();
    const catchingUp = new Set<number>();
    for (const { leader, replica } of members) {
      if (replica.isCatchingUp) catchingUp.add(replica.group.id);
      if (leader !== undefined) own.set(replica.group.id, replica.log.promised);
      else if (!replica.isComplete) own.set(replica.group.id, incomplete);
    }
    this.leaderships = leaderships;
    const hasSameRoles =
      own.size === this.#own.size && [...own].every(([id, role]) => this.#own.get(id) === role);
    const hasSameLag =
      catchingUp.size === this.#ownCatchingUp.size &&
      [...catchingUp].every((id) => this.#ownCatchingUp.has(id));
    if (hasSameRoles && hasSameLag) return;
    this.#own = own;
    this.#ownCatchingUp = catchingUp;
    this.#roles.set(context.self, own);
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
      writer.u32(this.#ownCatchingUp.size);
      for (const id of this.#ownCatchingUp) writer.u48(id);
    });
  }

  receive(from: NodeId, reader: ByteReader): void {
    const roles = new Map<number, Ballot>();
    for (let left = reader.u32(); left > 0; left--) roles.set(reader.u48(), reader.f64());
    const catchingUp = new Set<number>();
    // Release 0.4.0 ends the message before this list.
    for (let left = reader.remaining > 0 ? reader.u32() : 0; left > 0; left--) catchingUp.add(reader.u48());
    this.#roles.set(from, roles);
    this.#catchingUp.set(from, catchingUp);
    this.invalidate();
  }

  /** Returns true if a peer has reported that it is catching up in a group. */
  isCatchingUp(peer: NodeId, { id }: Group): boolean {
    return this.#catchingUp.get(peer)?.has(id) === true;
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

  /** A deposed leader may not know it yet, so the highest ballot wins. Members of equal rank stay in order of preference. */
  #routeOf({ id, candidates }: Group): readonly NodeId[] {
    const { links } = this.#environment.context;
    const roleOf = (node: NodeId): Ballot | undefined => this.#roles.get(node)?.get(id);
    const complete = candidates.filter((node) => links.isLive(node) && roleOf(node) !== incomplete);
    return complete.length === 0 ? candidates : complete.sort((a, b) => (roleOf(b) ?? 0) - (roleOf(a) ?? 0));
  }
}
