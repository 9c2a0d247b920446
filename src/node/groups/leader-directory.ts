/**
 * Knows the leaders and the incomplete replicas of all groups, for the slot map. Each node sends its roles to all others when
 * they change, and again when a peer may have missed them, so idle groups send nothing. The result is only a hint for
 * clients: requests find their leader through `origin/leader-search.ts`.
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
  #cached: { readonly table: Table; readonly routes: Routes } | undefined = undefined;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** Reports this node's roles if they have changed. */
  update(members: Iterable<GroupMember>): void {
    const { context, leaderships } = this.#environment;
    const own = new Map<number, Ballot>();
    for (const { leader, replica } of members) {
      if (leader !== undefined) own.set(replica.group.id, replica.log.promised);
      else if (!replica.isComplete) own.set(replica.group.id, incomplete);
    }
    this.leaderships = leaderships;
    if (own.size === this.#own.size && [...own].every(([id, role]) => this.#own.get(id) === role)) return;
    this.#own = own;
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
    });
  }

  receive(from: NodeId, reader: ByteReader): void {
    const roles = new Map<number, Ballot>();
    for (let left = reader.u32(); left > 0; left--) roles.set(reader.u48(), reader.f64());
    this.#roles.set(from, roles);
    this.invalidate();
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
