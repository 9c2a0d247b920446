/** Finds the keys whose older siblings a restore would lose, because their policy in the cluster is last write wins. */

import { bytesOf } from '../../base/bytes.ts';
import type { KeyPiece } from '../../rdb/items.ts';
import { ErrorReply } from '../../resp/value.ts';
import type { Cluster } from '../cluster.ts';
import { TransferError } from '../errors.ts';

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
  return candidates.filter((_, at) => {
    const reply = replies[at];
    if (Array.isArray(reply)) return reply[0] === 0;
    throw new TransferError(
      `cannot read a key's policy: ${reply instanceof ErrorReply ? reply.text : 'unexpected reply'}`,
    );
  });
}
