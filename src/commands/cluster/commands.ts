/** CLUSTER: presents the cluster in Redis Cluster's terms, so that cluster clients connect directly to the leader of a key. */

import { bytesOf, utf8Text } from '../../base/bytes.ts';
import { memoized } from '../../base/memoized.ts';
import type { MemberView } from '../../node/api/api.ts';
import { nodeIdHex } from '../../node/cluster/identity/id-hex.ts';
import { partitionsWithoutQuorum } from '../../node/services/status/availability.ts';
import { cacheEncoding } from '../../resp/encoder.ts';
import { MapReply, mapReply, type RespValue, VerbatimReply } from '../../resp/value.ts';
import { SLOT_COUNT, slotOf } from '../../ring/slots.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { recordClusterApplication } from './cluster-applications.ts';
import { asksAnotherForKeys, isGlide, recordSlotMap } from './glide.ts';
import {
  isIoredisRefresher,
  usesReplicasAsSeeds,
  withAllNodesFirst,
  withHostlessMasters,
} from './one-primary.ts';
import { siteMembersOf } from './own-site.ts';
import { type SlotMap, type SlotRange, slotMapOf } from './slot-map.ts';

/** A node's additional names and addresses (a map in RESP3, an array in RESP2). Always empty. */
const noMetadata = new MapReply([]);

/** The encoded replies to CLUSTER SLOTS. */
const withReplicas = memoized(({ ranges }: SlotMap) =>
  cacheEncoding(withAllNodesFirst(ranges).map(slotsReply)),
);
const withOnlyLeaders = memoized(({ leaderRanges }: SlotMap) => cacheEncoding(leaderRanges.map(slotsReply)));
const forIoredis = memoized(({ ranges }: SlotMap) =>
  cacheEncoding(withHostlessMasters(withAllNodesFirst(ranges)).map(slotsReply)),
);
const withoutReplicas = memoized(({ ranges }: SlotMap) =>
  cacheEncoding(ranges.map((range) => slotsReply({ ...range, nodes: range.nodes.slice(0, 1) }))),
);

/** Returns true if DBSIZE, KEYS and SCAN must reply as if this node had no keys (`glide.ts`). */
export function isKeylessFor(call: Call): boolean {
  const { session, context, node } = call;
  const isKeyless = isGlide(session) && asksAnotherForKeys(call, slotMapOf(context).stableMaster === node.id);
  // This node may have been the stable master before.
  if (isKeyless) session.stopCounting();
  return isKeyless;
}

function slots(call: Call): void {
  recordClusterApplication(call);
  const { session } = call;
  const map = slotMapOf(call.context);
  if (isGlide(session)) {
    recordSlotMap(session, map.stableMaster === call.node.id);
    call.reply(withoutReplicas(map));
  } else if (isIoredisRefresher(session)) call.reply(forIoredis(map));
  else call.reply(usesReplicasAsSeeds(session) ? withOnlyLeaders(map) : withReplicas(map));
}

function slotsReply({ from, to, nodes }: SlotRange): RespValue {
  const advertised = nodes.map(
    (member): RespValue => [member.host, member.respPort, nodeIdHex(member.id), noMetadata],
  );
  return [from, to, ...advertised];
}

/** CLUSTER SHARDS. Slots with the same node list form a shard, whose first node is the master. */
function shards(call: Call): void {
  recordClusterApplication(call);
  const shardsByIds = new Map<string, { readonly slots: number[]; readonly nodes: readonly MemberView[] }>();
  for (const { from, to, nodes } of slotMapOf(call.context).ranges) {
    const ids = nodes.map((member) => member.id).join(' ');
    const shard = shardsByIds.getOrInsertComputed(ids, () => ({ slots: [], nodes }));
    shard.slots.push(from, to);
  }
  call.reply(
    [...shardsByIds.values()].map((shard) =>
      mapReply({ slots: shard.slots, nodes: shard.nodes.map(shardNode) }),
    ),
  );
}

function shardNode(member: MemberView, index: number): MapReply {
  return mapReply({
    id: nodeIdHex(member.id),
    port: member.respPort,
    ip: member.host,
    endpoint: member.host,
    role: index === 0 ? 'master' : 'replica',
    'replication-offset': 0,
    health: member.live ? 'online' : 'fail',
  });
}

/**
 * CLUSTER NODES. One line per member: `id host:port@cport flags master ping-sent pong-received epoch link
 * slots…`.
 */
function nodes(call: Call): void {
  recordClusterApplication(call);
  const { node } = call;
  const slotsOf = new Map<string, string[]>();
  const map = slotMapOf(call.context);
  const hasReplicas = usesReplicasAsSeeds(call.session);
  const ranges = hasReplicas ? map.leaderRanges : map.ranges;
  for (const range of ranges) {
    const id = range.nodes[0]!.id;
    const list = slotsOf.getOrInsert(id, []);
    list.push(range.from === range.to ? String(range.from) : `${range.from}-${range.to}`);
  }
  const wall = node.wall();
  const lines = siteMembersOf(node).map((member) => {
    const isSelf = member.id === node.id;
    const portless = member.respPort === 0 ? ',noaddr' : '';
    const isReplica = hasReplicas && !slotsOf.has(member.id);
    const flags = `${isSelf ? 'myself,' : ''}${isReplica ? 'slave' : 'master'}${member.live ? '' : ',fail'}${portless}`;
    const pongReceivedAt = isSelf ? 0 : Math.max(0, Math.round(wall - member.silenceMs));
    const address = `${member.host}:${member.respPort}@${member.peerPort}`;
    const link = member.live ? 'connected' : 'disconnected';
    const slotRanges = slotsOf.get(member.id) ?? [];
    return [
      nodeIdHex(member.id),
      address,
      flags,
      isReplica ? nodeIdHex(ranges[0]!.nodes[0]!.id) : '-',
      0,
      pongReceivedAt,
      node.topology.epoch,
      link,
      ...slotRanges,
    ].join(' ');
  });
  call.reply(new VerbatimReply(bytesOf(lines.map((line) => `${line}\n`).join(''))));
}

/**
 * CLUSTER INFO. `cluster_state` is `fail` only if no slot has a quorum. Otherwise clients that wait for `ok`
 * would avoid the available slots because others are unavailable.
 */
function info(call: Call): void {
  const { node } = call;
  const members = siteMembersOf(node);
  const partitions = node.table.partitionCount;
  const served = (partitions - partitionsWithoutQuorum(node)) * (SLOT_COUNT / partitions);
  const primaries = new Set(slotMapOf(call.context).ranges.map((range) => range.nodes[0]!.id));
  const fields: readonly (readonly [string, string | number])[] = [
    ['cluster_state', served > 0 ? 'ok' : 'fail'],
    ['cluster_slots_assigned', SLOT_COUNT],
    ['cluster_slots_ok', served],
    ['cluster_slots_pfail', 0],
    ['cluster_slots_fail', SLOT_COUNT - served],
    ['cluster_known_nodes', members.length],
    ['cluster_size', primaries.size],
    ['cluster_current_epoch', node.topology.epoch],
    ['cluster_my_epoch', node.topology.epoch],
    ['cluster_stats_messages_sent', node.stats().messagesSent],
  ];
  call.reply(new VerbatimReply(fields.map(([name, value]) => `${name}:${value}\r\n`).join('')));
}

/** Returns the member whose CLUSTER NODES id is the command's argument. */
function memberNamed(call: Call): MemberView {
  const id = call.text(2);
  const found = siteMembersOf(call.node).find((member) => nodeIdHex(member.id) === id);
  return found ?? refuse(errorReply(`ERR Unknown node ${utf8Text(call.args[2]!)}`));
}

/** CLUSTER REPLICAS. Always empty, because every node is reported as a master. */
function replicas(call: Call): void {
  memberNamed(call);
  call.reply([]);
}

function links(call: Call): void {
  const reached = siteMembersOf(call.node).filter(({ id, reachable }) => reachable && id !== call.node.id);
  const linkTo = ({ id }: MemberView): MapReply => mapReply({ direction: 'to', node: nodeIdHex(id) });
  call.reply(reached.map(linkTo));
}

export const CLUSTER_HANDLERS: HandlerTable = {
  'cluster|replicas': replicas,
  'cluster|slaves': replicas,
  'cluster|count-failure-reports': (call) => call.reply(memberNamed(call).live ? 0 : 1),
  'cluster|links': links,
  'cluster|slots': slots,
  'cluster|shards': shards,
  'cluster|nodes': nodes,
  'cluster|info': info,
  'cluster|myid': (call) => call.reply(call.node.idHex),
  // Each node is its own shard: every slot has exactly one primary.
  'cluster|myshardid': (call) => call.reply(call.node.idHex),
  'cluster|keyslot': (call) => call.reply(slotOf(call.text(2))),
};
