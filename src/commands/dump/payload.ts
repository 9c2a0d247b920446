/** Builds the payload of DUMP, within the limits of a reply. */

import { CodedError } from '../../base/errors.ts';
import type { Steps, Stepwise } from '../../base/steps.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import { RdbWriter } from '../../rdb/rdb.ts';
import { ANY_SERVER, type DumpTarget } from '../../rdb/target.ts';
import { dumpOfString, dumpOfStringInSteps, writeCollection } from '../../rdb/value-writer.ts';
import { LONG_REPLY_BYTES_MAX } from '../../resp/long-reply.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_HASH } from '../../rows/names.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';

const errorNoFieldExpiry = errorReply(
  'ERR the hash has fields that expire, which needs Redis 7.4 or Valkey 9.0; remove their expiry with HPERSIST first',
);

export function dumpOf(
  content: Uint8Array | Collection,
  target: DumpTarget = ANY_SERVER,
): Stepwise<Uint8Array> {
  if (!(content instanceof Uint8Array)) return dumpOfCollection(content, target);
  return content.length > LARGE_BYTES ? dumpOfStringInSteps(content) : dumpOfString(content);
}

function tooLargeError(bytes: number, bytesMax: number): CodedError {
  const message = `the collection is ${bytes} bytes and this node can serialize ${bytesMax} at once: read it in ranges, or use dure export`;
  return new CodedError('invalid', 'fail', message);
}

/** Serializes a collection, which must exist. */
export function* dumpOfCollection(collection: Collection, target: DumpTarget): Steps<Uint8Array> {
  // Rows of short elements take a few times the bytes of their payload.
  const bytesMax = Math.min(4 * LONG_REPLY_BYTES_MAX, collection.temporaryBytesMax);
  if (collection.bytes > bytesMax) throw tooLargeError(collection.bytes, bytesMax);
  const writer = new RdbWriter(collection.bytes);
  const isScattered = collection.kind === KIND_HASH && collection.hasParts;
  const valueAt = isScattered
    ? yield* collection.valuesOf(yield* collection.namesByRank(), LONG_REPLY_BYTES_MAX)
    : undefined;
  const steps = writeCollection(writer, collection, {
    target,
    valueAt,
    begin: (rdbType) => writer.u8(rdbType),
    onMismatch: (mismatch) => {
      if (mismatch === 'field-expiry') refuse(errorNoFieldExpiry);
    },
  });
  let step = steps.next();
  for (; step.done !== true; step = steps.next()) {
    writer.updateChecksum();
    yield;
  }
  return writer.finish(step.value);
}
