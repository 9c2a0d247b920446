/**
 * Serializes a collection's visible contents for another node: its kind, its expiry, and each entry's name,
 * expiry and value.
 */

import { ByteReader, ByteWriter } from '../base/bytes.ts';
import { forEachInSteps, STEP_ITEMS, type Steps } from '../base/steps.ts';
import type { Collection } from './collection.ts';

const valuesBytesMax = 96 * 1024 * 1024;

export function* serializeCollection(collection: Collection): Steps<Uint8Array> {
  const names = yield* collection.namesInSteps();
  const valueAt = yield* collection.valuesOf(names, valuesBytesMax);
  const writer = new ByteWriter(collection.bytes + 64);
  writer.u8(collection.kind);
  writer.u48(collection.expireAt);
  yield* forEachInSteps(names, (name, at) => {
    const { value, expireAt } = valueAt(at);
    writer.text(name);
    writer.u48(expireAt);
    writer.blob(value);
  });
  return writer.take();
}

/** Deserializes into an empty collection. @throws CodedError as `Collection.set` */
export function* deserializeInto(collection: Collection, bytes: Uint8Array): Steps<void> {
  const reader = new ByteReader(bytes);
  collection.kindNew = reader.u8();
  const expireAt = reader.u48();
  for (let count = 1; reader.remaining > 0; count++) {
    const name = reader.text();
    const until = reader.u48();
    collection.set(name, reader.blob(), until);
    if (count % STEP_ITEMS === 0) yield;
  }
  if (expireAt > 0) collection.expireAt = expireAt;
}
