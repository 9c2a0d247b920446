/**
 * The JSON representation of the topology: the members, their shares before and after the change in progress,
 * and this node's rebalancing progress. Each response describes a single epoch.
 *
 * A member is `owning` if it is in both partition tables (or there is only one), `joining` if it is only in
 * the new one, and `leaving` if it is only in the old one. It is `gone` if the change proceeds without it;
 * then only its entry in the table is known.
 */

import type { NodeApi } from '../../node/api/api.ts';
import type { RebalanceStats } from '../../node/api/rebalance-stats.ts';
import { needsNewNode } from '../../node/api/replacement.ts';
import type { Site } from '../../ring/sites.ts';
import type { Shares, Table } from '../../ring/table.ts';
import type { MemberAddress } from '../../topology/addresses.ts';
import { type MemberState, memberState } from '../../topology/member-state.ts';
import type { Topology, TopologyChange, TopologyPhase } from '../../topology/topology.ts';
import { formatTime } from './value-json.ts';

export interface TopologyMemberJson extends Shares {
  readonly id: string;
  readonly state: MemberState;
  readonly zone: string;
  readonly site?: string;
  readonly weight: number;
  /** Omitted for `gone` members, as are the ports. */
  readonly host?: string;
  readonly respPort?: number;
  readonly peerPort?: number;
  readonly httpPort?: number;
  /** Whether this node can reach the member. Omitted for `gone` members. */
  readonly live?: boolean;
  /** The shares after the change in progress, if there is one. */
  readonly next?: Shares;
}

export interface ZoneJson extends Shares {
  readonly zone: string;
  readonly members: number;
}

export interface TopologyChangeJson extends Omit<TopologyChange, 'beganAt' | 'isCancelled'> {
  readonly beganAt: string;
  /** Present only if the change was cancelled. */
  readonly cancelled?: true;
}

/** The preference lists of all partitions, as indices into `ids`. */
export interface ListsJson {
  readonly ids: readonly string[];
  readonly read: readonly (readonly number[])[];
  readonly other?: readonly (readonly number[])[];
  /** The leader of each list of `read`; -1 if it has none. */
  readonly leaders: readonly number[];
}

/** The response to `GET /v1/topology` and to every topology change. */
export interface TopologyResponse {
  /** The responding node. */
  readonly node: string;
  readonly cluster: string;
  /** See `ClusterView.id`. */
  readonly clusterId?: string;
  /** Present while the responding node has no data, and belongs to no cluster. */
  readonly isEmpty?: true;
  readonly epoch: number;
  readonly phase: TopologyPhase;
  readonly partitions: number;
  /** The configured replication factor N. With fewer than N members there are fewer replicas. */
  readonly replicas: number;
  /** The change in progress, or the one that produced this epoch. */
  readonly change?: TopologyChangeJson;
  /** Sorted by id. */
  readonly members: readonly TopologyMemberJson[];
  /** The machines that were replaced automatically, and may return. Omitted if there are none. */
  readonly replaced?: readonly string[];
  /** The lost machines whose place a new node would take. One that is still a member waits for that. Omitted if there are none. */
  readonly vacancies?: readonly { readonly id: string; readonly site?: string }[];
  readonly zones: readonly ZoneJson[];
  /** After the change in progress. Absent in a cluster without sites. */
  readonly sites?: readonly Site[];
  /** Rebalancing progress of the responding node. */
  readonly moves: RebalanceStats;
  readonly lists?: ListsJson;
  /** Warnings about a requested change, as complete sentences. Omitted if there are none. */
  readonly warnings?: readonly string[];
  /** The topology in the peer wire format, as base64. */
  readonly encoded?: string;
  /** With `encoded`: where the responding node and its connected peers listen, if they may have moved. */
  readonly presentAddresses?: readonly MemberAddress[];
}

/** The parts of a node that can be read without authentication. */
export type TopologySource = Pick<
  NodeApi,
  'id' | 'clusterName' | 'cluster' | 'topology' | 'replicas' | 'members' | 'rebalanceStats' | 'replacement'
>;

export function topologyResponse(node: TopologySource): TopologyResponse {
  const { topology, id, clusterName, cluster } = node;
  const { epoch, phase, read, change } = topology;
  return {
    node: id,
    cluster: clusterName,
    ...(cluster.id === undefined ? {} : { clusterId: cluster.id }),
    ...(cluster.id === undefined && !cluster.hasState ? { isEmpty: true } : {}),
    epoch,
    phase,
    partitions: topology.partitionCount,
    replicas: read.replicaCount,
    ...(change === undefined ? {} : { change: changeJson(change) }),
    members: membersJson(node),
    ...replacementsJson(node),
    zones: zonesJson(read),
    ...(topology.hasSites ? { sites: topology.next.sites } : {}),
    moves: node.rebalanceStats(),
  };
}

function replacementsJson({
  topology,
  replacement,
}: TopologySource): Pick<TopologyResponse, 'replaced' | 'vacancies'> {
  const absent = topology.replacements.filter(({ machine }) => !topology.has(machine));
  const overdue = replacement !== undefined && needsNewNode(replacement) ? replacement.nodes : [];
  const vacancies = [
    ...absent.filter(({ isVacant }) => isVacant),
    ...overdue.map((machine) => ({ machine, site: topology.siteOf(machine) })),
  ].map(({ machine, site }) => ({ id: machine, ...(site === undefined ? {} : { site }) }));
  return {
    ...(absent.length === 0 ? {} : { replaced: absent.map(({ machine }) => machine) }),
    ...(vacancies.length === 0 ? {} : { vacancies }),
  };
}

function changeJson({ isCancelled, beganAt, ...change }: TopologyChange): TopologyChangeJson {
  return { ...change, beganAt: formatTime(beganAt), ...(isCancelled ? { cancelled: true } : {}) };
}

function membersJson(node: TopologySource): TopologyMemberJson[] {
  const { topology } = node;
  const live = new Map(node.members().map((member) => [member.id, member.live]));
  const known = topology.members.map((member): TopologyMemberJson => {
    const { id, host, respPort, peerPort, httpPort, zone, site, weight } = member;
    const state = memberState(topology, id);
    const addresses = { host, respPort, peerPort, httpPort, live: live.get(id) ?? false };
    return {
      id,
      state,
      zone,
      ...(site === undefined ? {} : { site }),
      weight,
      ...addresses,
      ...sharesIn(topology, id),
    };
  });
  // A `gone` member remains in the old table for as long as that table is in use.
  const tables = topology.other === undefined ? [topology.read] : [topology.read, topology.other];
  const gone = new Map(tables.flatMap(({ members }) => members).map((member) => [member.id, member]));
  for (const { id } of known) gone.delete(id);
  const lost = [...gone.values()].map(({ id, zone, weight }): TopologyMemberJson => {
    return { id, state: 'gone', zone, weight, ...sharesIn(topology, id) };
  });
  return [...known, ...lost].sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** Returns a member's current shares and, during a change, its shares afterwards. */
function sharesIn({ read, other, next }: Topology, id: string): Shares & { readonly next?: Shares } {
  return { ...read.sharesOf(id), ...(other === undefined ? {} : { next: next.sharesOf(id) }) };
}

function zonesJson(table: Table): ZoneJson[] {
  const zones = new Map<string, ZoneJson>();
  for (const { id, zone } of table.members) {
    const own = table.sharesOf(id);
    const { members, primaries, replicas } = zones.get(zone) ?? { members: 0, primaries: 0, replicas: 0 };
    zones.set(zone, {
      zone,
      members: members + 1,
      primaries: primaries + own.primaries,
      replicas: replicas + own.replicas,
    });
  }
  return [...zones.values()].sort((a, b) => (a.zone < b.zone ? -1 : 1));
}

/** Returns the preference lists of all partitions in both tables, and their leaders. */
export function listsJson(node: Pick<NodeApi, 'topology' | 'leaderOf'>): ListsJson {
  const { read, other } = node.topology;
  const ids = [...new Set([read, ...(other === undefined ? [] : [other])].flatMap(idsOf))].sort();
  const indexOf = new Map(ids.map((id, index) => [id, index]));
  const listsOf = (table: Table): number[][] =>
    Array.from({ length: table.partitionCount }, (_, partition) =>
      table.preferenceListOfPartition(partition).map((id) => indexOf.get(id)!),
    );
  const leaders = Array.from(
    { length: read.partitionCount },
    (_, partition) => indexOf.get(node.leaderOf(read.preferenceListOfPartition(partition)) ?? '') ?? -1,
  );
  return { ids, read: listsOf(read), ...(other === undefined ? {} : { other: listsOf(other) }), leaders };
}

function idsOf(table: Table): string[] {
  return table.members.map(({ id }) => id);
}
