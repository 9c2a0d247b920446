/**
 * The transaction that writes a complete collection to a key, used by RENAME, COPY and MOVE.
 *
 * Its arguments are part of the peer protocol: the key, `N` to leave an existing key unchanged, and the
 * encoded collection.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import type { TransactionFunction } from '../../node/api/api.ts';
import type { Collection } from '../../rows/collection.ts';
import { deserializeInto, serializeCollection } from '../../rows/collection-bytes.ts';
import { BODY_TOMBSTONE } from '../../rows/row.ts';

/** The transaction's name in the peer protocol. */
export const FILL_TRANSACTION = 'fill';

export function* fillArguments(
  key: ByteString,
  collection: Collection,
  onlyIfNone: boolean,
): Steps<Uint8Array[]> {
  return [bytesOf(key), bytesOf(onlyIfNone ? 'N' : ''), yield* serializeCollection(collection)];
}

/** Replies 1, or null if the key exists and was left unchanged. */
export const FILL: TransactionFunction = {
  argumentBytesMax: 64 * 1024 * 1024,
  keysOf: ([key]) => [byteString(key!)],
  *run(view, [key, options, content]) {
    const name = byteString(key!);
    const before = view.peek(name);
    if (before !== undefined && options!.length > 0) return null;
    if (before !== undefined) view.put(name, BODY_TOMBSTONE, true);
    yield* deserializeInto(view.collection(name), content!);
    return 1;
  },
};
