/**
 * Encodes values in RDB format. Uses the simplest RDB type of each data type, which Redis 5 can read. Streams
 * and hashes with field expiry need later versions.
 */

import type { Collection } from '../../rows/collection.ts';
import { KIND_LIST, KIND_SET, KIND_SORTED_SET, KIND_STREAM } from '../../rows/names.ts';
import { refuse } from '../core/arguments.ts';
import { errorReply } from '../core/error-replies.ts';
import { scoreOf } from '../sorted-sets/score-order.ts';
import { RdbWriter, VERSION_VALKEY } from './rdb.ts';
import { writeStream } from './stream-writer.ts';
import type { DumpTarget } from './target.ts';

/** The RDB versions written: those of Redis 5 to 6.2, and of Redis 7.4. */
const [versionPlain, versionFieldExpiry] = [9, 12];
/** The RDB types written. */
const [typeString, typeList, typeSet, typeHash, typeSortedSet, typeExpiringHash] = [
  ...[0, 1, 2, 4, 5],
  ...[24],
] as [number, number, number, number, number, number];
/** A hash with field expiry in Valkey 9. Redis uses the same number for another type. */
const typeExpiringHashOfValkey = 22;

const errorNoFieldExpiry = errorReply(
  'ERR the hash has fields that expire, which needs Redis 7.4 or Valkey 9.0; remove their expiry with HPERSIST first',
);

export function dumpOfString(value: Uint8Array): Uint8Array {
  const writer = new RdbWriter(value.length + 10);
  writer.u8(typeString);
  writer.string(value);
  return writer.finish(versionPlain);
}

/** Serializes a collection, which must exist. */
export function dumpOfCollection(collection: Collection, target: DumpTarget): Uint8Array {
  const writer = new RdbWriter(collection.bytes);
  switch (collection.kind) {
    case KIND_LIST:
      writer.u8(typeList);
      writer.length(collection.size);
      for (const name of collection.names()) writer.string(collection.get(name)!.value);
      break;
    case KIND_SET:
      writer.u8(typeSet);
      writer.length(collection.size);
      for (const member of collection.names()) writer.text(member);
      break;
    case KIND_SORTED_SET:
      writer.u8(typeSortedSet);
      writer.length(collection.size);
      for (const member of collection.names()) {
        writer.text(member);
        writer.f64(scoreOf(collection, member)!);
      }
      break;
    case KIND_STREAM:
      return writer.finish(writeStream(writer, collection, target));
    default:
      return dumpOfHash(writer, collection, target);
  }
  return writer.finish(versionPlain);
}

function dumpOfHash(writer: RdbWriter, hash: Collection, { fieldExpiry }: DumpTarget): Uint8Array {
  const fields = hash.names().map((field) => ({ field, ...hash.get(field)! }));
  const first = fields.reduce((least, { expireAt }) => Math.min(least, expireAt || Infinity), Infinity);
  const expiry = first === Infinity ? 'none' : (fieldExpiry ?? refuse(errorNoFieldExpiry));
  writer.u8({ none: typeHash, redis: typeExpiringHash, valkey: typeExpiringHashOfValkey }[expiry]);
  if (expiry === 'redis') writer.time(first);
  writer.length(fields.length);
  for (const { field, value, expireAt } of fields) {
    // Relative to the earliest expiry, plus 1. Zero means no expiry.
    if (expiry === 'redis') writer.length(expireAt === 0 ? 0 : expireAt - first + 1);
    writer.text(field);
    writer.string(value);
    if (expiry === 'valkey') writer.time(expireAt === 0 ? -1 : expireAt);
  }
  return writer.finish({ none: versionPlain, redis: versionFieldExpiry, valkey: VERSION_VALKEY }[expiry]);
}
