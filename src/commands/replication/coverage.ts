/** The keys that a replica gets: those that the change feed covers. Any other key would become stale on it. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { quotedKey } from '../../base/quoted-key.ts';
import type { NodeApi } from '../../node/api/api.ts';
import type { FeedStatus } from '../../node/api/changes.ts';
import { isCovered } from '../../node/cluster/policies/feed-setting.ts';
import { isLinearizablePolicy } from '../../policy/policy.ts';
import { databaseOf, databasePrefix, keyInDatabase } from '../../ring/databases.ts';
import type { SnapshotKey } from '../../rows/snapshot-key.ts';
import type { ServerContext } from '../server/server-context.ts';

/** Returns a text that changes whenever the covered keys do. Within a generation, only the policies can change them. */
export function coverageDigestOf(node: NodeApi, feed: FeedStatus, server: ServerContext): string {
  const lists = [feed.uncovered, coveredExceptionsOf(node, feed)].map((list) => list.toSorted());
  return server.sha256(bytesOf(JSON.stringify([feed.generation, lists]))).slice(0, 32);
}

/** Returns the covered prefixes within uncovered ones. Deleting the policy of one takes its keys out of the feed, and leaves `uncovered` as it is. */
function coveredExceptionsOf(node: NodeApi, { prefixes, uncovered }: FeedStatus): ByteString[] {
  if (uncovered.length === 0) return [];
  return node
    .policies()
    .filter(
      ({ prefix, policy }) =>
        (prefixes.length === 0 || prefixes.some((each) => prefix.startsWith(each))) &&
        isLinearizablePolicy(policy, node.replicas) &&
        !isLinearizablePolicy(node.policyOf(prefix.slice(0, -1)), node.replicas),
    )
    .map(({ prefix }) => prefix);
}

/** Returns the test of whether a replica gets a key. */
export function coverageOf(node: NodeApi, { prefixes }: FeedStatus): (key: SnapshotKey) => boolean {
  const policies = { policyOf: (key: ByteString) => node.policyOf(key), n: node.replicas };
  return ({ database, key }) => isCovered({ isOn: true, prefixes }, policies, databasePrefix(database) + key);
}

/** Names the keys that a replica lacks, or returns undefined if it has all. */
export function describeLeftOut({
  prefixes,
  uncovered,
}: Pick<FeedStatus, 'prefixes' | 'uncovered'>): string | undefined {
  const parts = [
    ...(prefixes.length > 0 ? [`outside the prefixes ${prefixes.map(quotedKey).join(' ')}`] : []),
    ...(uncovered.length > 0
      ? [`under the policies of the prefixes ${uncovered.map(policyPrefixText).join(' ')}`]
      : []),
  ];
  return parts.length === 0 ? undefined : `the keys ${parts.join(', and those ')}`;
}

function policyPrefixText(stored: ByteString): string {
  const database = databaseOf(stored);
  return `${quotedKey(keyInDatabase(stored))}${database === 0 ? '' : ` (database ${database})`}`;
}
