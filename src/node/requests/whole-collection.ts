/**
 * Fetches an entire large collection from its coordinator in one reply, for a command that cannot run there.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { emptySet } from '../../causality/version-set.ts';
import { Collection } from '../../rows/collection.ts';
import { bytesOfCollection, fillFrom } from '../../rows/collection-bytes.ts';
import { STAMP_NONE } from '../../rows/row.ts';
import type { Program } from '../api/api.ts';

/** Reserved: it must not collide with the update names of embedding applications. */
export const WHOLE_NAME = '@whole';

/** The reply must fit in one frame. */
const bytesMax = 32 * 1024 * 1024;

/** The transaction that encodes the collection. Its only argument is the key. */
export const WHOLE: Program = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key]) {
    const collection = view.collection(byteString(key!));
    if (collection.bytes > bytesMax) {
      const message = `the collection is ${collection.bytes} bytes and can be read in one reply up to ${bytesMax}: read it in pages, or in ranges`;
      throw new CodedError('invalid', 'none', message);
    }
    return bytesOfCollection(collection);
  },
};

export function argumentsOfWhole(key: ByteString): Uint8Array[] {
  return [bytesOf(key)];
}

/** Decodes the reply of `FETCH_COLLECTION`. */
export function wholeOf(reply: Uint8Array): Collection {
  const collection = new Collection(emptySet(), 0, STAMP_NONE);
  collection.mayPart = true;
  fillFrom(collection, reply);
  return collection;
}
