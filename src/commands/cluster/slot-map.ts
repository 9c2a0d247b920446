/**
 * The slot map that CLUSTER SLOTS, SHARDS and NODES report. The master of a slot is the leader of its group, and its replicas
 * are the live, complete followers, so a node is the master of some slots and a replica of others. The map is only a routing
 * hint: any node serves any key, and only a draining or decommissioned node redirects (`src/commands/session/redirect.ts`).
 */

import type { MemberView, NodeApi, Routes } from '../../node/api/api.ts';
import { isLoggedPolicy } from '../../policy/policy.ts';
import type { NodeId } from '../../ports/transport.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import type { Table } from '../../ring/table.ts';
import type { CommandContext } from '../table/command.ts';
import { siteMembersOf, siteTableOf } from './own-site.ts';
import { untilLeftOutMs, withoutSlow } from './slow-nodes.ts';

/** Slots `from` to `to` inclusive, and the nodes that serve them, the master first. */
export interface SlotRange {
  readonly from: number;
  readonly to: number;
  readonly nodes: readonly MemberView[];
}

export interface SlotMap {
  readonly ranges: readonly SlotRange[];
  /** The same without `withEveryMaster`, so that only leaders are masters. */
  readonly leaderRanges: readonly SlotRange[];
  /** A master that does not depend on leaders, so that it is the same in an outdated map. */
  readonly stableMaster: NodeId;
  /** The share of the slots whose master is this node. */
  readonly ownShare: number;
}

interface CachedMap extends SlotMap {
  readonly routes: Routes;
  readonly inputs: string;
  /** When the next slow member must be left out, in monotonic milliseconds. */
  readonly expiresAt: number;
}

/** Cluster clients poll the map every few seconds, and all at once after a failure. */
const cache: WeakMap<NodeApi, CachedMap> = new WeakMap();

export function slotMapOf({ node, server }: CommandContext): SlotMap {
  const table = siteTableOf(node);
  const routes = node.routesOf(table);
  const hasLeaders = isLoggedPolicy(node.policyOf(''), node.replicas);
  const inputs = `${hasLeaders} ${server.isDraining}`;
  const last = cache.get(node);
  if (last?.routes === routes && last.inputs === inputs && node.monotonic() < last.expiresAt) return last;
  // A draining node reports itself as down, so that clients move away.
  const members = new Map(
    siteMembersOf(node).map((each) => [
      each.id,
      each.id === node.id && server.isDraining ? { ...each, live: false } : each,
    ]),
  );
  const byTable = (partition: number) => servingNodesOf(table.preferenceListOfPartition(partition), members);
  const byLeader = (partition: number) => servingNodesOf(routes[partition]!, members);
  const holders = table.members.flatMap(({ id }) => members.get(id) ?? []);
  const nodesOf = (partition: number) => withoutSlow(hasLeaders ? byLeader(partition) : byTable(partition));
  const leaderRanges = rangesOf(table, nodesOf);
  const ranges = withEveryMaster(leaderRanges, holders);
  const own = ranges.filter(({ nodes }) => nodes[0]!.id === node.id);
  const ownShare = own.reduce((sum, { from, to }) => sum + to + 1 - from, 0) / SLOT_COUNT;
  const expiresAt = node.monotonic() + untilLeftOutMs([...members.values()]);
  const map = { ranges, leaderRanges, stableMaster: byTable(0)[0]!.id, ownShare, routes, inputs, expiresAt };
  cache.set(node, map);
  return map;
}

export function masterOf({ ranges }: SlotMap, slot: number): NodeId {
  return ranges.find(({ to }) => slot <= to)!.nodes[0]!.id;
}

/** Returns the nodes to advertise for a partition: those listed that are live and have a Redis port, if there are any. */
function servingNodesOf(
  ids: readonly NodeId[],
  members: ReadonlyMap<NodeId, MemberView>,
): readonly MemberView[] {
  const listed = ids.flatMap((id) => members.get(id) ?? []);
  if (listed.some(isUsable)) return listed.filter(isUsable);
  const withPort = listed.filter(({ respPort }) => respPort > 0);
  if (withPort.length > 0) return withPort;
  // Embedded replicas without a Redis port are reached through any node that has one.
  const others = [...members.values()].filter(isUsable);
  return others.length > 0 ? others : listed;
}

function isUsable({ live, respPort }: MemberView): boolean {
  return live && respPort > 0;
}

/** Merges adjacent partitions that are served by the same nodes. */
function rangesOf(table: Table, nodesOf: (partition: number) => readonly MemberView[]): readonly SlotRange[] {
  const ranges: SlotRange[] = [];
  for (let partition = 0; partition < table.partitionCount; partition++) {
    const from = table.firstSlotOf(partition);
    const to = from + table.slotsPerPartition - 1;
    const nodes = nodesOf(partition);
    const last = ranges.at(-1);
    const isSame = last?.nodes.length === nodes.length && last.nodes.every((each, at) => each === nodes[at]);
    if (isSame) ranges[ranges.length - 1] = { ...last, to };
    else ranges.push({ from, to, nodes });
  }
  return ranges;
}

/**
 * Makes each node that leads nothing the master of one of the last slots, which it serves by forwarding.
 *
 * Three nodes have one leader. node-redis and GLIDE connect only to masters, so they would know no other node when it dies, and
 * would close connections with calls in flight whenever it changes. `redis-benchmark --cluster` refuses a single master.
 */
function withEveryMaster(ranges: readonly SlotRange[], members: readonly MemberView[]): readonly SlotRange[] {
  // A master of only the slots that may be taken needs one too.
  const masters = ranges
    .filter(({ from }) => from < SLOT_COUNT - members.length)
    .map(({ nodes }) => nodes[0]);
  const idle = members.filter((member) => isUsable(member) && !masters.includes(member));
  const end = SLOT_COUNT - idle.length;
  const taken = idle.map((member, at) => {
    const { nodes } = ranges.find(({ to }) => end + at <= to)!;
    return { from: end + at, to: end + at, nodes: [member, ...nodes.filter((each) => each !== member)] };
  });
  const kept = ranges.filter(({ from }) => from < end);
  return [...kept.map((range) => ({ ...range, to: Math.min(range.to, end - 1) })), ...taken];
}
