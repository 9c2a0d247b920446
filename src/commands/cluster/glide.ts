/**
 * The slot map and the key counts for the cluster client of Valkey GLIDE.
 *
 * GLIDE assigns an address to the first shard in which it sees it. With replicas in CLUSTER SLOTS it takes three nodes for
 * one shard and sends everything to one of them, so it is shown primaries only. It then sends DBSIZE, KEYS and SCAN to every
 * primary and combines the replies. So `SlotMap.stableMaster` answers these for the whole cluster, and the others answer as
 * if they were empty. That is also right for a client that still has a map with replicas, from a node of an older release.
 *
 * GLIDE's standalone client has the same library name and must get every key from any node. The cluster client is
 * recognised by the management connection that it opens beside each data connection. In doubt a node answers for the whole
 * cluster, so that no key is missed, and `counting-node.ts` refuses what would be counted twice.
 */

import { applicationOf } from '../connection/client-application.ts';
import type { Session } from '../session/session.ts';
import type { Call } from '../table/command.ts';

const managementName = 'glide_management_connection';

/** Connections that asked for the role of the node, as the standalone client does when it first connects. */
const standalone: WeakSet<Session> = new WeakSet();
/** For each connection, whether the last slot map it received had this node as its stable master. */
const wasStableMaster: WeakMap<Session, boolean> = new WeakMap();

/** Returns true for the library names `GlideJS`, `GlidePy`, `GlideJava(tag)` and so on. */
export function isGlide({ libraryName }: Session): boolean {
  return libraryName.startsWith('Glide');
}

export function mayBeGlideCluster(session: Session): boolean {
  return isGlide(session) && !standalone.has(session);
}

export function recordInfoCall(call: Call): void {
  if (isGlide(call.session) && call.args.length === 2 && call.text(1) === 'REPLICATION')
    standalone.add(call.session);
}

export function recordSlotMap(session: Session, isStableMaster: boolean): void {
  wasStableMaster.set(session, isStableMaster);
}

/**
 * Returns true if the client gets the cluster's keys from another node, and adds this node's reply to them.
 * @param isStableMaster whether this node is currently the stable master
 */
export function asksAnotherForKeys({ session, context }: Call, isStableMaster: boolean): boolean {
  if (standalone.has(session)) return false;
  const application = applicationOf(session);
  const related = [...context.server.sessions()].filter(
    (other) => isGlide(other) && applicationOf(other) === application && !standalone.has(other),
  );
  const management = related.filter(({ name }) => name === managementName);
  // A connection without a partner may be a standalone client that has reconnected, and may be this one.
  if (related.length !== 2 * management.length) return false;
  // The client routes by the map that it fetched last, which can be a minute old.
  return !isStableMaster && !management.some((other) => wasStableMaster.get(other) === true);
}
