/**
 * The slot map as each client library must see it, to send DBSIZE, KEYS and SCAN to one node.
 *
 * Cluster clients send these commands to every primary and combine the replies, but each node answers for the whole cluster. A
 * node cannot answer with a share of the keys instead, because the connections of a library's cluster client look like those
 * of its plain client. Only the request for the map shows a cluster client, so the map names one primary wherever the library
 * still routes each key to its leader. `glide.ts` has an exception, and `counting-node.ts` refuses the
 * commands to a client that sees several.
 *
 * | Library | Takes for a primary | Sees one primary |
 * |---|---|---|
 * | redis-py | a node that is the master of the first range that names it | always |
 * | ioredis | a node that is the first entry of any range | always |
 * | go-redis, Jedis, Lettuce | the master of any range | while there is one leader |
 * | node-redis | the same | never, because it connects only to primaries; see `withEveryMaster` in `slot-map.ts` |
 */

import type { MemberView } from '../../node/api/api.ts';
import type { Session } from '../session/session.ts';
import type { SlotRange } from './slot-map.ts';

/** Returns true for the libraries that find a new leader through the replicas in the map, and so need no further masters. */
export function usesReplicasAsSeeds({ libraryName }: Session): boolean {
  return /^(go-redis|jedis|lettuce)/i.test(libraryName);
}

/** Returns true for the connection over which ioredis fetches the map. Releases that send no library name get the usual map. */
export function isIoredisRefresher({ libraryName, name }: Session): boolean {
  return libraryName.startsWith('ioredis') && name.startsWith('ioredis-cluster(refresher)');
}

/**
 * Lists every node for slot 0.
 *
 * In Redis a node is either a primary or a replica, so redis-py takes its role from the first range that names it, although it
 * routes each key by its own range. It sends SCAN, FUNCTION LOAD and subscriptions to keyspace notifications to every node in
 * the role of a primary, and each node answers for the whole cluster. With this map it sees exactly one such node. The
 * additional replicas serve the slot as any node does, by forwarding.
 */
export function withAllNodesFirst(ranges: readonly SlotRange[]): readonly SlotRange[] {
  const first = ranges[0]!;
  const nodes = [...new Set(ranges.flatMap((range) => range.nodes))];
  if (nodes.length === first.nodes.length) return ranges;
  const rest = first.to === 0 ? [] : [{ ...first, from: 1 }];
  return [{ from: 0, to: 0, nodes }, ...rest, ...ranges.slice(1)];
}

/**
 * Puts an entry without a host before every master but that of slot 0.
 *
 * ioredis skips such an entry, and sends the range's keys to the next one, which it counts among the replicas. Its
 * `nodes('master')` then has one node.
 */
export function withHostlessMasters(ranges: readonly SlotRange[]): readonly SlotRange[] {
  const primary = ranges[0]!.nodes[0]!;
  return ranges.map((range) => {
    const master = range.nodes[0]!;
    const hostless: MemberView = { ...master, host: '' };
    return master.id === primary.id ? range : { ...range, nodes: [hostless, ...range.nodes] };
  });
}
