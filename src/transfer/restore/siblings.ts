/** Finds the keys whose older siblings a restore would lose, because their policy in the cluster is last write wins. */

import { bytesOf } from '../../base/bytes.ts';
import type { KeyPiece } from '../../rdb/items.ts';
import type { Cluster } from '../cluster.ts';
import { itemsOf } from '../replies.ts';

/** Sends no request unless a piece has siblings. */
export async function keysLosingSiblings(cluster: Cluster, pieces: readonly KeyPiece[]): Promise<KeyPiece[]> {
  const now = Date.now();
  const candidates = pieces.filter(({ siblings }) =>
    siblings?.some(({ expireAt }) => expireAt === 0 || expireAt > now),
  );
  if (candidates.length === 0) return [];
  const replies = await cluster.pipeline(
    candidates.map(({ database, key }) => ['DURE.LOAD', 'SIBLINGS', database, bytesOf(key)]),
  );
  return candidates.filter((_, at) => itemsOf(replies[at], "cannot read a key's policy")[0] === 0);
}
