/**
 * Refuses DBSIZE and KEYS to a cluster client that would add up the replies of several primaries.
 *
 * Each node answers for the whole cluster, and some libraries must be shown several primaries (`one-primary.ts`). A node cannot
 * tell their cluster client from their plain client on the same host. But a cluster client asks several nodes, and a plain
 * client asks one. So an application that has a cluster client may count at only one node at a time.
 *
 * A connection advertises that it counts here, until it closes or is refused. Its command runs once the advertisement is
 * confirmed, unless another node has one too. Of two nodes at least one sees the other's, and the library passes that error on.
 *
 * SCAN is not refused, because its callers must expect a key to be repeated.
 */

import { errorReply } from '../error-replies.ts';
import type { Call } from '../table/command.ts';
import { Advertisement } from './advertisement.ts';
import { applicationTopic, isClusterApplication } from './cluster-applications.ts';
import { mayBeGlideCluster } from './glide.ts';
import { usesReplicasAsSeeds } from './one-primary.ts';
import { slotMapOf } from './slot-map.ts';

type Counting = 'DBSIZE' | 'KEYS';

/** Returns true if the cluster client of the caller's library sees several primaries, and combines their replies wrongly. */
function wouldRepeatKeys({ session, context }: Call, command: Counting): boolean {
  // node-redis removes the duplicates from a listing.
  const isNodeRedis = command === 'DBSIZE' && session.libraryName.startsWith('node-redis');
  const seesEveryNode = isNodeRedis || mayBeGlideCluster(session);
  if (!seesEveryNode && !usesReplicasAsSeeds(session)) return false;
  const map = slotMapOf(context);
  const ranges = seesEveryNode ? map.ranges : map.leaderRanges;
  return ranges.some(({ nodes }) => nodes[0] !== ranges[0]!.nodes[0]);
}

/** Calls `run`, or replies with an error. */
export function countAtOneNode(call: Call, command: Counting, run: () => void): void {
  // A command may begin after its connection has closed, and nothing would then withdraw the advertisement.
  if (call.session.closed || !wouldRepeatKeys(call, command)) {
    run();
    return;
  }
  const { node, session } = call;
  const topic = applicationTopic('counting', session);
  session.counting ??= new Advertisement(node, topic);
  const decide = (): void => {
    const [other] = node.pubsub.subscribedNodes(topic);
    if (other === undefined || !isClusterApplication(call)) {
      run();
      return;
    }
    session.stopCounting();
    call.reply(
      errorReply(
        `ERR ${command} was refused, because this application also counts or lists keys at node "${other}". Each node answers for the whole cluster, so a cluster client would repeat every key. Use a plain client, connected to one node`,
      ),
    );
  };
  session.counting.whenConfirmed(call.guarded(decide));
}
