/**
 * Serializes a collection's visible contents for another node: its kind, its expiry, and each entry's name,
 * expiry and value.
 */

import { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { Collection } from './collection.ts';

export function serializeCollection(collection: Collection): Uint8Array {
  const writer = new ByteWriter(collection.bytes + 64);
  writer.u8(collection.kind);
  writer.u48(collection.expireAt);
  for (const name of collection.names()) {
    const { value, expireAt } = collection.get(name)!;
    writer.text(name);
    writer.u48(expireAt);
    writer.blob(value);
  }
  return writer.take();
}

/** Deserializes into an empty collection. @throws CodedError as `Collection.set` */
export function deserializeInto(collection: Collection, bytes: Uint8Array): void {
  const reader = new ByteReader(bytes);
  collection.kindNew = reader.u8();
  const expireAt = reader.u48();
  while (reader.remaining > 0) {
    const name = reader.text();
    const until = reader.u48();
    collection.set(name, reader.blob(), until);
  }
  if (expireAt > 0) collection.expireAt = expireAt;
}
