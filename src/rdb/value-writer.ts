/**
 * Encodes values in RDB format, for DUMP and for files (`file-writer.ts`). Uses the simplest RDB type of each data
 * type, which Redis 5 can read. Streams and hashes with field expiry need later versions, and documents a JSON module.
 */

import type { ByteString } from '../base/bytes.ts';
import { runToEnd, type Steps } from '../base/steps.ts';
import type { Collection, NamedValue } from '../rows/collection.ts';
import { documentOf } from '../rows/document.ts';
import { scoreOfValue } from '../rows/entry-index.ts';
import { KIND_JSON, KIND_LIST, KIND_SET, KIND_SORTED_SET, KIND_STREAM } from '../rows/names.ts';
import { TYPE } from './codes.ts';
import { writeDocument } from './documents.ts';
import { RdbWriter, VERSION_VALKEY } from './rdb.ts';
import { writeStream } from './stream-writer.ts';
import { STEP_BYTES, STEP_ELEMENTS, type WriteOptions, type WriteSteps } from './target.ts';

/** The RDB versions written: those of Redis 5 to 6.2, and of Redis 7.4. */
const versionPlain = 9;
const versionFieldExpiry = 12;

export function dumpOfString(value: Uint8Array): Uint8Array {
  return runToEnd(dumpOfStringInSteps(value));
}

/** @param text JSON, which is not validated */
export function dumpOfDocument(text: Uint8Array): Uint8Array {
  const writer = new RdbWriter(text.length + 20);
  writer.u8(TYPE.module);
  writeDocument(writer, text);
  return writer.finish(versionPlain);
}

export function* dumpOfStringInSteps(value: Uint8Array): Steps<Uint8Array> {
  const writer = new RdbWriter(value.length + 10);
  writer.u8(TYPE.string);
  writer.length(value.length);
  for (let at = 0; at < value.length; at += STEP_BYTES) {
    if (at > 0) yield;
    writer.raw(value.subarray(at, at + STEP_BYTES));
    writer.updateChecksum();
  }
  return writer.finish(versionPlain);
}

/** Writes a collection, which must exist and must not change between the steps. */
export function* writeCollection(
  writer: RdbWriter,
  collection: Collection,
  options: WriteOptions,
): WriteSteps {
  switch (collection.kind) {
    case KIND_LIST:
      options.begin(TYPE.list);
      yield* writeElements(writer, collection, (_, { value }) => writer.string(value));
      return versionPlain;
    case KIND_SET:
      options.begin(TYPE.set);
      yield* writeElements(writer, collection, (member) => writer.text(member));
      return versionPlain;
    case KIND_SORTED_SET:
      options.begin(TYPE.sortedSet);
      yield* writeElements(writer, collection, (member, value) => {
        writer.text(member);
        writer.f64(scoreOfValue(value));
      });
      return versionPlain;
    case KIND_JSON:
      options.begin(TYPE.module);
      writeDocument(writer, documentOf(collection)!);
      return versionPlain;
    case KIND_STREAM:
      return yield* writeStream(writer, collection, options);
    default:
      return yield* writeHash(writer, collection, options);
  }
}

type Visit = (name: ByteString, value: NamedValue) => void;

/** Visits the elements by rank, in steps. */
function* walk(
  writer: RdbWriter,
  collection: Collection,
  visit: Visit,
  valueAt?: WriteOptions['valueAt'],
): Generator<void> {
  for (let from = 0; from < collection.size; from += STEP_ELEMENTS) {
    if (from > 0) yield;
    let sizeBefore = writer.size;
    for (let rank = from; rank < Math.min(from + STEP_ELEMENTS, collection.size); rank++) {
      if (writer.size - sizeBefore >= STEP_BYTES) {
        yield;
        sizeBefore = writer.size;
      }
      const name = collection.nameAt(rank)!;
      visit(name, valueAt?.(rank) ?? collection.get(name)!);
    }
  }
}

function writeElements(
  writer: RdbWriter,
  collection: Collection,
  write: Visit,
  valueAt?: WriteOptions['valueAt'],
): Generator<void> {
  writer.length(collection.size);
  return walk(writer, collection, write, valueAt);
}

function* writeHash(writer: RdbWriter, hash: Collection, options: WriteOptions): WriteSteps {
  // The RDB type depends on whether any field expires, so the fields may have to be read twice.
  let first = Infinity;
  if (hash.mayHaveExpiringValues) {
    yield* walk(
      writer,
      hash,
      (_, { expireAt }) => {
        if (expireAt !== 0 && expireAt < first) first = expireAt;
      },
      options.valueAt,
    );
  }
  const { fieldExpiry } = options.target;
  if (first !== Infinity && fieldExpiry === undefined) options.onMismatch('field-expiry');
  const expiry = first === Infinity ? 'none' : (fieldExpiry ?? 'none');
  options.begin({ none: TYPE.hash, redis: TYPE.expiringHash, valkey: TYPE.expiringHashOfValkey }[expiry]);
  if (expiry === 'redis') writer.time(first);
  yield* writeElements(
    writer,
    hash,
    (field, { value, expireAt }) => {
      // Relative to the earliest expiry, plus 1. Zero means no expiry.
      if (expiry === 'redis') writer.length(expireAt === 0 ? 0 : expireAt - first + 1);
      writer.text(field);
      writer.string(value);
      if (expiry === 'valkey') writer.time(expireAt === 0 ? -1 : expireAt);
    },
    options.valueAt,
  );
  return { none: versionPlain, redis: versionFieldExpiry, valkey: VERSION_VALKEY }[expiry];
}
