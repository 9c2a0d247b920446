/**
 * Tells whether the client of a connection follows redirections, and notifies `dure/client` of a new slot map.
 *
 * The protocol has no word for following redirections, and a library's cluster client and its plain client have the same name.
 * A client shows it by asking for the slot map or sending ASKING. Most cluster clients fetch the map over another connection,
 * so their keys count too: only a client that routes by the map sends this node many slots in a row of which it is the
 * master. A connection that has shown neither is treated as plain, and is closed when the node drains.
 */

import { type ByteString, ByteWriter, bytesOf } from '../../base/bytes.ts';
import { encodeReply } from '../../resp/encoder.ts';
import { PushReply } from '../../resp/value.ts';
import { slotOf } from '../../ring/slots.ts';
import { DURE_CLIENT_NAME, type Session } from '../session/session.ts';
import type { CommandContext } from '../table/command.ts';
import { isClusterApplication } from './cluster-applications.ts';
import { masterOf, slotMapOf } from './slot-map.ts';

/** The commands that only a cluster client sends. */
export const CLUSTER_CLIENT_COMMANDS: ReadonlySet<string> = new Set([
  'cluster|slots',
  'cluster|shards',
  'asking',
]);

/** At most this share of plain connections is taken for cluster clients by their keys. */
const mistakenShareMax = 1e-6;
/** Keys tell nothing at the master of a larger share of the slots, such as the leader of three nodes. */
const ownShareMax = 0.9;
/** The most commands whose keys are observed, which bounds the cost for a client with few slots. */
const commandsMax = 10_000;
/**
 * These libraries fail their calls in flight when a connection closes, so a mistaken redirection does their plain clients little
 * more harm than that. Their connections count as soon as their application has fetched the map.
 */
const failsOnClose = /^(node-redis|Glide)/;

/** Records the slot of a command's first key, while `session.routing` is `unknown`. */
export function observeSlot(context: CommandContext, session: Session, slot: number): void {
  session.routingEvidence ??= { slots: new Set(), chance: 1, commands: 0 };
  const evidence = session.routingEvidence;
  if (++evidence.commands > commandsMax) session.routing = 'plain';
  else if (evidence.slots.has(slot)) return;
  else if (failsOnClose.test(session.libraryName) && isClusterApplication({ node: context.node, session }))
    session.routing = 'cluster';
  else {
    const map = slotMapOf(context);
    evidence.slots.add(slot);
    evidence.chance *= map.ownShare;
    if (map.ownShare > ownShareMax || masterOf(map, slot) !== context.node.id) session.routing = 'plain';
    else if (evidence.chance < mistakenShareMax) session.routing = 'cluster';
  }
  if (session.routing !== 'unknown') session.routingEvidence = undefined;
}

/**
 * Returns true if a command on this key takes effect in order with its connection's commands for other groups.
 *
 * A client that routes its commands sends them over several connections, so it has no such order to lose. `dure/client` does that
 * for all keys. Any other client counts only for the keys that it has sent to their leader, because it may have been mistaken for
 * a cluster client.
 */
export function keepsOrderBetweenGroups(
  { node }: CommandContext,
  session: Session,
  key: ByteString,
): boolean {
  if (!node.mayCrossSlots || session.isDureClient) return false;
  if (session.routing !== 'cluster') return true;
  const { table } = node;
  return node.routesOf(table)[table.partitionOfSlot(slotOf(key))]?.[0] !== node.id;
}

/** Pushes `slots-changed` to the connections of `dure/client` that have fetched the map. Its earlier releases ignore that. */
export function notifySlotsChanged({ server }: CommandContext): void {
  const writer = new ByteWriter(32);
  encodeReply(writer, new PushReply([bytesOf('slots-changed')]), 3);
  const message = writer.take();
  for (const { name, protocol, routing, link } of server.sessions())
    if (name === DURE_CLIENT_NAME && protocol === 3 && routing === 'cluster') link.push(message);
}
