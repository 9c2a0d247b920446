/**
 * A large collection as a whole, for a node that does not coordinate it: its coordinator gives all names and values in one answer. Commands
 * are rather carried out there.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { emptySet } from '../../causality/version-set.ts';
import { Collection } from '../../rows/collection.ts';
import { bytesOfCollection, fillFrom } from '../../rows/collection-bytes.ts';
import { STAMP_NONE } from '../../rows/row.ts';
import type { Program } from '../api/api.ts';

/** Programs that embed a node name their updates as they like: none is called so. */
export const WHOLE_NAME = '@whole';

/** It travels in one frame. */
const bytesMax = 32 * 1024 * 1024;

/** Its one argument is the key. */
export const WHOLE: Program = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key]) {
    const collection = view.collection(byteString(key!));
    if (collection.bytes > bytesMax) {
      const message = `the collection is ${collection.bytes} bytes and can be read as a whole up to ${bytesMax}: read it in pages, or in ranges`;
      throw new CodedError('invalid', 'none', message);
    }
    return bytesOfCollection(collection);
  },
};

export function argumentsOfWhole(key: ByteString): Uint8Array[] {
  return [bytesOf(key)];
}

/** What `WHOLE` replied. */
export function wholeOf(reply: Uint8Array): Collection {
  const collection = new Collection(emptySet(), 0, STAMP_NONE);
  collection.mayPart = true;
  fillFrom(collection, reply);
  return collection;
}
