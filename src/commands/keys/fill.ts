/**
 * The program that writes a whole collection under a key: what RENAME, COPY and MOVE have read elsewhere. Its arguments are part of the
 * protocol between nodes: the key, `N` to leave a key that is there as it is, and the collection.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { Program } from '../../node/api/api.ts';
import type { Collection } from '../../rows/collection.ts';
import { bytesOfCollection, fillFrom } from '../../rows/collection-bytes.ts';
import { BODY_TOMBSTONE } from '../../rows/row.ts';

/** The name of the program. */
export const FILL_PROGRAM = 'fill';

export function fillArguments(key: ByteString, collection: Collection, onlyIfNone: boolean): Uint8Array[] {
  return [bytesOf(key), bytesOf(onlyIfNone ? 'N' : ''), bytesOfCollection(collection)];
}

/** Replies 1, or null if the key was there and is left. */
export const FILL: Program = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key, options, content]) {
    const name = byteString(key!);
    const before = view.get(name);
    if (before !== undefined && options!.length > 0) return null;
    if (before !== undefined) view.put(name, BODY_TOMBSTONE, true);
    fillFrom(view.collection(name), content!);
    return 1;
  },
};
