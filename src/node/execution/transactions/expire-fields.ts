/** The transaction that removes the expired fields of a hash. See `src/node/repair/tombstones/expiry-reaper.ts`. */

import { assert } from '../../../base/assert.ts';
import { type ByteString, byteString, bytesOf } from '../../../base/bytes.ts';
import { isLoadMark } from '../../../rows/load-mark.ts';
import { KIND_HASH } from '../../../rows/names.ts';
import { rowKind } from '../../../rows/row.ts';
import { firstFieldExpiryOf, keyExpiryOf } from '../../../rows/row-summary.ts';
import type { TransactionFunction } from '../../api/api.ts';
import { TransactionView } from './transaction-view.ts';

/** Reserved: it must not collide with the update names of embedding applications. */
export const EXPIRE_FIELDS_NAME = '@expire-fields';

/** @param elements those of the parts to rewrite. The head row is rewritten in any case */
export function expireFieldsArguments(key: ByteString, elements: readonly ByteString[]): Uint8Array[] {
  return [key, ...elements].map((text) => bytesOf(text));
}

/** Replies 1 if it has removed a field, and otherwise 0. */
export const EXPIRE_FIELDS: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [bytes, ...elements]) {
    assert(view instanceof TransactionView, 'an internal transaction runs in an update batch');
    const key = byteString(bytes!);
    const row = view.rowOf(key);
    const isPast = (time: number): boolean => time !== 0 && time <= view.wall;
    // If the whole key has expired here, a renewal may be on a replica that this transaction has not read.
    if (row === undefined || rowKind(row) !== KIND_HASH || isPast(keyExpiryOf(row))) return 0;
    const current = view.peek(key);
    // A write would make an abandoned load look active, and snapshots wait for those.
    if (current !== undefined && (current.kind !== KIND_HASH || isLoadMark(current.expireAt))) return 0;
    const parts = elements.map((element) => byteString(element));
    return Number(view.collection(key).removeExpiredFields(parts, isPast(firstFieldExpiryOf(row))));
  },
};
