/** Inspects the replicated logs of a pumped cluster, and places their leaders. */

import assert from 'node:assert/strict';
import type { GroupReplica } from '../../src/node/logged/replica/group-replica.ts';
import { LOG_PREFIX } from '../../src/node/logged/replica/log-store.ts';
import type { NodeId } from '../../src/ports/transport.ts';
import { slotOf } from '../../src/ring/slots.ts';
import type { PumpedCluster } from './pumped-cluster.ts';
import { advanceUntil } from './pumped-faults.ts';

function memberOf(cluster: PumpedCluster, id: NodeId, key: string, isSiteLane = false) {
  const { groups } = cluster.node(id);
  return groups.members.get(
    groups.layout.ownerOf(groups.environment.lane(isSiteLane ? 'site' : 'cluster').plans.of(slotOf(key)))!.id,
  );
}

/** Returns a node's replica of a key's log. With sites, that is the log of linearizable keys. */
export function replicaOf(cluster: PumpedCluster, id: NodeId, key: string): GroupReplica {
  const member = memberOf(cluster, id, key);
  assert.ok(member !== undefined, `${id} is a replica of ${key}`);
  return member.replica;
}

/** Returns true for the key of a record with receipts, which outlasts its entry until their origin acknowledges them. */
export function isReceiptRecord(key: string): boolean {
  return key.startsWith(LOG_PREFIX) && key[LOG_PREFIX.length + 6] === 'r';
}

/** Returns the running node that leads a key's group, if any. */
export function leaderOf(cluster: PumpedCluster, key: string): NodeId | undefined {
  return cluster.ids.find(
    (id) => cluster.machine(id).running && memberOf(cluster, id, key)?.leader !== undefined,
  );
}

/** Returns the leader of an available key among the nodes of one site. */
export function siteLeaderOf(cluster: PumpedCluster, site: readonly NodeId[], key: string): NodeId {
  const leader = site.find((id) => memberOf(cluster, id, key, true)?.leader !== undefined);
  assert.ok(leader !== undefined, `${key} has a leader`);
  return leader;
}

/** Makes a node the leader of a key's group. If it then leads more than its share, it hands back after two seconds. */
export function elect(cluster: PumpedCluster, id: NodeId, key: string): void {
  const leader = leaderOf(cluster, key);
  if (leader === id) return;
  if (leader === undefined)
    memberOf(cluster, id, key)!.findLeader(id, replicaOf(cluster, id, key).log.promised);
  else {
    cluster.pump();
    const { log, group } = replicaOf(cluster, leader, key);
    log.transferTo(group.members.indexOf(id));
  }
  advanceUntil(cluster, () => leaderOf(cluster, key) === id);
}

/** Returns a key whose preference list begins with these nodes, and makes the first of them its leader. */
export function electedKey(cluster: PumpedCluster, leader: NodeId, ...followers: readonly NodeId[]): string {
  const key = cluster.keyOf(leader, ...followers);
  elect(cluster, leader, key);
  return key;
}
