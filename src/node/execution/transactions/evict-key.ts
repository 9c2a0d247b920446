/** The transaction that evicts a collection, a counter, a key with siblings or a linearizable key. */

import { assert } from '../../../base/assert.ts';
import { type ByteString, byteString } from '../../../base/bytes.ts';
import {
  BODY_DELETE_UNSEEN,
  BODY_TOMBSTONE,
  isTombstone,
  KIND_STRING,
  rowExpireAt,
} from '../../../rows/row.ts';
import type { TransactionFunction } from '../../api/api.ts';
import { TransactionView } from './transaction-view.ts';

/** Reserved: it must not collide with the update names of embedding applications. */
export const EVICT_KEY_NAME = '@evict';

/** Which keys are deleted: all, those with an expiry, only collections that have expired, or any that have. Append only. */
const conditions = ['any', 'volatile', 'expired', 'gone'] as const;
type EvictCondition = (typeof conditions)[number];

/** @param mayBeString false if the key must stay in case it has become a plain string */
export function evictKeyArguments(
  key: Uint8Array,
  condition: EvictCondition,
  mayBeString: boolean,
): Uint8Array[] {
  return [key, Uint8Array.of(conditions.indexOf(condition), mayBeString ? 1 : 0)];
}

/** Replies 1 if it has deleted the key, and otherwise 0. */
export const EVICT_KEY: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [bytes, flags]) {
    const key = byteString(bytes!);
    const condition = conditions[flags![0]!];
    const mayBeString = flags![1] === 1;
    assert(view instanceof TransactionView, 'an internal transaction runs in an update batch');
    if (condition === 'expired') return view.clearExpiredCollection(key) ? 1 : 0;
    const current = view.peek(key);
    if (condition === 'gone') return current === undefined ? deleteForFeed(view, key) : 0;
    if (current === undefined || (condition === 'volatile' && current.expireAt === 0)) return 0;
    if (current.kind === KIND_STRING && view.removeCounter(key)) return 1;
    if (current.kind === KIND_STRING && !mayBeString) return 0;
    view.put(key, BODY_TOMBSTONE, false);
    return 1;
  },
};

/**
 * Records the expiry of a key in the change feed, because a Redis replica deletes nothing by itself. The key gets a tombstone, or a
 * leader with a slower clock could find it alive after that record, and a later snapshot could hold it. The sweep's tombstone does not
 * suffice, since it is local and loses a merge with the expired row. A row that is gone is behind the horizon, so it needs only the record.
 */
function deleteForFeed(view: TransactionView, key: ByteString): number {
  const row = view.rowOf(key);
  if (row === undefined) view.effects?.put(key, undefined, BODY_TOMBSTONE);
  else if (isTombstone(row)) view.put(key, { ...BODY_TOMBSTONE, expireAt: rowExpireAt(row) }, false);
  else view.put(key, BODY_DELETE_UNSEEN, false);
  return 1;
}
