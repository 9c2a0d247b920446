/**
 * Hash commands. Each field is a named value of the collection, and fields are returned in byte order.
 *
 * Checks run in the same order as in Redis: an invalid argument is reported before a wrong type.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { afterEach, countWhere, type Steps, type Stepwise } from '../../base/steps.ts';
import { LONG_REPLY_BYTES_MAX } from '../../resp/long-reply.ts';
import { fitsInteger64, parseInteger64 } from '../../resp/number.ts';
import { type ErrorReply, MapReply, OK, PackedReply, type RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { EncodedValues } from '../../rows/encoded-values.ts';
import { KIND_HASH } from '../../rows/names.ts';
import type { Values } from '../../rows/values.ts';
import { integerOf, refuse } from '../arguments.ts';
import {
  expectKind,
  expectWritable,
  reading,
  readingAny,
  readingValues,
  writing,
  writingAny,
} from '../collections/collections.ts';
import { type ListShape, listReply } from '../collections/long-commands.ts';
import { pairCountOf, pickCounted, pickOne, randomOf } from '../collections/pick-random.ts';
import { scanHandler } from '../collections/scan-collection.ts';
import {
  arityError,
  ERROR_FLOAT_OVERFLOW,
  ERROR_NOT_FLOAT,
  ERROR_OVERFLOW,
  errorReply,
} from '../error-replies.ts';
import {
  addLongDoubles,
  formatLongDouble,
  LONG_DOUBLE_ZERO,
  parseLongDouble,
} from '../strings/long-double.ts';
import type { Call, HandlerTable } from '../table/command.ts';

const errorNotInteger = errorReply('ERR hash value is not an integer');
const errorNotFloat = errorReply('ERR hash value is not a float');
const errorInfinite = errorReply('ERR value is NaN or Infinity');
/** HMGET may repeat a field, so without a limit the reply for a small hash could exhaust memory. */
export const VALUES_BYTES_MAX: number = 32 * 1024 * 1024;
export const ERROR_TOO_MANY_VALUES: ErrorReply = errorReply(
  `ERR the reply would be more than ${VALUES_BYTES_MAX} bytes; request less data at a time`,
);

/** Sets the field-value pairs that follow the key. @param reply by default, the number of new fields */
function setPairs({ args, command }: Call, hash: Collection, reply?: RespValue): Stepwise<RespValue> {
  if (args.length % 2 !== 0) refuse(arityError(command));
  expectWritable(hash, KIND_HASH);
  const before = hash.size;
  const setField = (field: Uint8Array, at: number): void => {
    if (at >= 2 && at % 2 === 0) hash.set(byteString(field), args[at + 1]!);
  };
  return afterEach(args, setField, () => reply ?? hash.size - before);
}

function hsetnx(call: Call, hash: Collection): RespValue {
  const field = call.text(2);
  if (hash.get(field) !== undefined) return 0;
  hash.set(field, call.args[3]!);
  return 1;
}

/** The field keeps its expiry time. */
function hincrby({ args }: Call, hash: Collection): RespValue {
  const by = BigInt(integerOf(args[3]!));
  expectWritable(hash, KIND_HASH);
  const field = byteString(args[2]!);
  const current = hash.get(field);
  const old = current === undefined ? 0n : parseInteger64(current.value);
  if (old === undefined) refuse(errorNotInteger);
  const value = old + by;
  if (!fitsInteger64(value)) refuse(ERROR_OVERFLOW);
  hash.setSum(field, bytesOf(value.toString()), current?.expireAt ?? 0);
  return value;
}

function hincrbyfloat({ args }: Call, hash: Collection): RespValue {
  const by = parseLongDouble(byteString(args[3]!)) ?? refuse(ERROR_NOT_FLOAT);
  if (by.infinite) refuse(errorInfinite);
  expectWritable(hash, KIND_HASH);
  const field = byteString(args[2]!);
  const current = hash.get(field);
  const old = current === undefined ? LONG_DOUBLE_ZERO : parseLongDouble(byteString(current.value));
  if (old === undefined) refuse(errorNotFloat);
  const sum = addLongDoubles(old, by) ?? refuse(ERROR_FLOAT_OVERFLOW);
  const value = bytesOf(formatLongDouble(sum));
  hash.setSum(field, value, current?.expireAt ?? 0);
  return value;
}

function hmget({ args }: Call, hash: Values): RespValue {
  let bytes = 0;
  const values: (Uint8Array | null)[] = [];
  for (let at = 2; at < args.length; at++) {
    const value = hash.get(byteString(args[at]!))?.value ?? null;
    bytes += value?.length ?? 0;
    if (bytes > VALUES_BYTES_MAX) return ERROR_TOO_MANY_VALUES;
    values.push(value);
  }
  return values;
}

function* pairsReply(hash: Collection, fields: readonly ByteString[], shape: ListShape): Steps<RespValue> {
  const valueAt = yield* hash.valuesOf(fields, LONG_REPLY_BYTES_MAX);
  return yield* listReply(fields, (field, at) => [bytesOf(field), valueAt(at).value], shape);
}

function* hgetall(_: Call, hash: Collection): Steps<RespValue> {
  const entries = yield* hash.entriesInSteps();
  const valueAt = yield* hash.valuesOfEntries(entries, LONG_REPLY_BYTES_MAX);
  return yield* listReply(entries, (entry, at) => [bytesOf(hash.nameOf(entry)), valueAt(at).value], 'map');
}

function* hkeys(hash: Collection): Steps<RespValue> {
  return yield* listReply(yield* hash.namesInSteps(), bytesOf);
}

function* hvals(_: Call, hash: Collection): Steps<RespValue> {
  const entries = yield* hash.entriesInSteps();
  const valueAt = yield* hash.valuesOfEntries(entries, LONG_REPLY_BYTES_MAX);
  return yield* listReply(entries, (_, at) => valueAt(at).value);
}

/** A negative count allows duplicates. With WITHVALUES, RESP2 flattens the pairs. */
function* hrandfield(call: Call, hash: Collection): Steps<RespValue> {
  const { args, session } = call;
  const count = pairCountOf(args, 'WITHVALUES');
  expectKind(hash, KIND_HASH);
  if (count === undefined) {
    const field = pickOne(randomOf(call), hash);
    return field === undefined ? null : bytesOf(field);
  }
  const picked = yield* pickCounted(randomOf(call), hash, count, args.length === 4);
  if (args.length === 3) return yield* listReply(picked, bytesOf);
  return yield* pairsReply(hash, picked, session.protocol === 3 ? 'array' : 'flat');
}

export const HASHES_HANDLERS: HandlerTable = {
  hset: writingAny((call, hash) => setPairs(call, hash)),
  hmset: writingAny((call, hash) => setPairs(call, hash, OK)),
  hsetnx: writing(KIND_HASH, hsetnx),
  hdel: writing(KIND_HASH, ({ args }, hash) =>
    countWhere(args.slice(2), (field) => hash.delete(byteString(field))),
  ),
  hincrby: writingAny(hincrby),
  hincrbyfloat: writingAny(hincrbyfloat),
  hget: readingValues(KIND_HASH, (call, hash) => hash.get(call.text(2))?.value ?? null),
  hmget: readingValues(KIND_HASH, hmget),
  hgetall: readingValues(
    KIND_HASH,
    (_, hash) =>
      hash instanceof EncodedValues ? new PackedReply('map', [hash.spans]) : new MapReply(hash.pairs()),
    hgetall,
  ),
  hkeys: reading(KIND_HASH, (_, hash) => hkeys(hash)),
  hvals: readingValues(KIND_HASH, (_, hash) => hash.pairs().map(([, value]) => value), hvals),
  hlen: readingValues(KIND_HASH, (_, hash) => hash.size),
  hexists: readingValues(KIND_HASH, (call, hash) => (hash.get(call.text(2)) === undefined ? 0 : 1)),
  hstrlen: readingValues(KIND_HASH, (call, hash) => hash.get(call.text(2))?.value.length ?? 0),
  hrandfield: readingAny(hrandfield),
  hscan: scanHandler(KIND_HASH, ({ value }) => value, 'NOVALUES'),
};
