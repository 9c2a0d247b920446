/**
 * The transaction that writes a complete collection to a key, used by RENAME, COPY, MOVE and RESTORE.
 *
 * Its arguments are part of the peer protocol: the key, `N` to leave an existing key unchanged, and the
 * encoded collection (`src/rows/collection-bytes.ts`). RESTORE adds the number of elements (u32), because a payload may
 * name one twice.
 */

import { type ByteString, ByteWriter, byteString, bytesOf, readU32 } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { STEP_ITEMS, type Steps } from '../../base/steps.ts';
import type { TransactionFunction } from '../../node/api/api.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import type { DecodedValue } from '../../rdb/values.ts';
import type { Collection } from '../../rows/collection.ts';
import { deserializeInto, serializeCollection } from '../../rows/collection-bytes.ts';
import { BODY_TOMBSTONE } from '../../rows/row.ts';

/** The transaction's name in the peer protocol. */
export const FILL_TRANSACTION = 'fill';

/** The limit on the arguments, which travel in one frame. */
export const FILL_BYTES_MAX: number = 64 * 1024 * 1024;
/** What an element takes besides its name and value: their lengths, and its expiry. */
const elementOverheadBytes = 12;
/** Leaves room for the other arguments, of which the key is the longest. */
const contentBytesMax = FILL_BYTES_MAX - 128 * 1024;

export const ERROR_DUPLICATE_ELEMENT: CodedError = new CodedError(
  'invalid',
  'fail',
  'the collection has an element twice; nothing was written',
);

export function* fillArguments(
  key: ByteString,
  collection: Collection,
  onlyIfNone: boolean,
): Steps<Uint8Array[]> {
  return [bytesOf(key), bytesOf(onlyIfNone ? 'N' : ''), yield* serializeCollection(collection)];
}

/**
 * Like `fillArguments`, for a collection that is not stored anywhere. Without elements, the transaction only deletes the key.
 * @returns undefined if the arguments would exceed `FILL_BYTES_MAX`
 */
export function* fillArgumentsOfElements(
  key: ByteString,
  { kind, elements }: DecodedValue,
  expireAt: number,
  onlyIfNone: boolean,
): Steps<Uint8Array[] | undefined> {
  const writer = new ByteWriter();
  writer.u8(kind);
  writer.u48(expireAt);
  let count = 0;
  let stepEnd = LARGE_BYTES;
  for (const { name, value, expireAt: until = 0 } of elements) {
    if (writer.length + elementOverheadBytes + name.length + value.length > contentBytesMax) return undefined;
    writer.text(name);
    writer.u48(until);
    writer.blob(value);
    if (++count % STEP_ITEMS !== 0 && writer.length < stepEnd) continue;
    stepEnd = writer.length + LARGE_BYTES;
    yield;
  }
  const counted = new ByteWriter(4);
  counted.u32(count);
  return [bytesOf(key), bytesOf(onlyIfNone ? 'N' : ''), writer.take(), counted.take()];
}

/** Replies 1, or null if the key exists and was left unchanged. */
export const FILL: TransactionFunction = {
  argumentBytesMax: FILL_BYTES_MAX,
  keysOf: ([key]) => [byteString(key!)],
  *run(view, [key, options, content, count]) {
    const name = byteString(key!);
    const before = view.peek(name);
    if (before !== undefined && options!.length > 0) return null;
    if (before !== undefined) view.put(name, BODY_TOMBSTONE, true);
    const collection = view.collection(name);
    yield* deserializeInto(collection, content!);
    if (count !== undefined && collection.size !== readU32(count, 0)) throw ERROR_DUPLICATE_ELEMENT;
    return 1;
  },
};
