/**
 * Fetches an entire large collection from its coordinator in one reply, for a command that cannot run there.
 */

import { type ByteString, byteString, bytesOf } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Steps } from '../../../base/steps.ts';
import { emptySet } from '../../../causality/version-set.ts';
import { Collection } from '../../../rows/collection.ts';
import { deserializeInto, serializeCollection } from '../../../rows/collection-bytes.ts';
import type { PartLimits } from '../../../rows/parts.ts';
import { ALL_VISIBLE } from '../../../rows/visibility.ts';
import type { CollectionDone, TransactionFunction } from '../../api/api.ts';

/** Reserved: it must not collide with the update names of embedding applications. */
export const FETCH_COLLECTION_NAME = '@whole';

/** The origin holds the whole collection in memory. */
const bytesMax = 64 * 1024 * 1024;

/** The transaction that encodes the collection. Its only argument is the key. */
export const FETCH_COLLECTION: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key]) {
    const collection = view.collection(byteString(key!));
    if (collection.bytes > bytesMax) {
      const message = `the collection is ${collection.bytes} bytes and the limit for one reply is ${bytesMax}: read it in pages, or in ranges`;
      throw new CodedError('invalid', 'none', message);
    }
    return serializeCollection(collection);
  },
};

export function fetchCollectionArguments(key: ByteString): Uint8Array[] {
  return [bytesOf(key)];
}

/** Decodes the reply of `FETCH_COLLECTION`. */
export function* decodeFetchedCollection(
  reply: Uint8Array,
  limits: PartLimits | undefined,
  done: CollectionDone,
): Steps<void> {
  const collection = new Collection(emptySet(), ALL_VISIBLE, limits);
  collection.maySplit = true;
  try {
    yield* deserializeInto(collection, reply);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    done(error, undefined);
    return;
  }
  done(undefined, collection);
}
