/**
 * Redirects Redis Cluster clients away from a node that has stopped serving.
 *
 * Most of these clients surface `LOADING` as an error, but follow `MOVED` and `ASK` automatically. A node
 * that has left the ring replies `MOVED`, which also makes clients refresh their slot map. A draining node
 * replies `ASK`, which applies to one command, because the node will return. In both cases nothing was
 * executed. Any other client is never redirected: the node closes its connection instead
 * (`src/server/drain.ts`).
 */

import type { MemberView } from '../../node/api/api.ts';
import { ErrorReply } from '../../resp/value.ts';
import { slotOf } from '../../ring/slots.ts';
import { siteTableOf } from '../cluster/own-site.ts';
import type { Call } from '../table/command.ts';

/**
 * Returns a redirection to replace a `LOADING` error, or undefined if the client would not follow it,
 * there is no target, or this node will serve again shortly.
 */
export function redirectionOf(call: Call): ErrorReply | undefined {
  const { keys, node, context, session } = call;
  const [first] = keys;
  if (first === undefined || !session.followsRedirections) return undefined;
  // A member that holds no replicas, because it is joining, leaving or a witness, still serves every key.
  const isMember = node.topology.has(node.id);
  if (isMember && !context.server.isDraining) return undefined;
  const slot = slotOf(first);
  if (keys.some((key) => slotOf(key) !== slot)) return undefined;
  const other = otherReplica(call, slot);
  if (other === undefined) return undefined;
  return new ErrorReply(isMember ? 'ASK' : 'MOVED', `${slot} ${other.host}:${other.respPort}`);
}

/** Returns another replica of a slot that accepts Redis clients: the leader, or else a live one, or else any. */
function otherReplica({ node }: Call, slot: number): MemberView | undefined {
  const table = siteTableOf(node);
  const members = new Map(node.members().map((member) => [member.id, member]));
  const others = [...node.routesOf(table)[table.partitionOfSlot(slot)]!, ...table.preferenceList(slot)]
    .flatMap((id) => members.get(id) ?? [])
    .filter(({ id, respPort }) => id !== node.id && respPort > 0);
  return others.find(({ live }) => live) ?? others[0];
}
