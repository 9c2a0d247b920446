/**
 * Decodes DUMP payloads: an RDB type byte, the value, and a footer (`rdb.ts`).
 *
 * Redis has several RDB types per data type, one for each in-memory encoding. The reader accepts all that
 * Redis 5 to 8.8 and Valkey write, except for data types that Dure lacks.
 */

import { byteString } from '../../base/bytes.ts';
import { parseDouble, parseInteger64 } from '../../resp/number.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_HASH, KIND_LIST, KIND_SET, KIND_SORTED_SET, KIND_STREAM } from '../../rows/names.ts';
import { EXPIRE_AT_MAX } from '../core/arguments.ts';
import { push } from '../lists/commands.ts';
import { setScore } from '../sorted-sets/score-order.ts';
import { intsetValues, listpackValues, ziplistValues } from './listpack.ts';
import { RdbError, type RdbReader, VERSION_VALKEY } from './rdb.ts';
import { readStream } from './streams.ts';

/** The RDB types that `value-writer.ts` also writes. */
const [typeString, typeList, typeSet, typeHash, typeSortedSet, typeStream, typeExpiringHash] = [
  ...[0, 1, 2, 4, 5],
  ...[19, 24],
] as [number, number, number, number, number, number, number];
/** A hash with field expiry in Valkey 9. Redis uses the same number for another type. */
const typeExpiringHashOfValkey = 22;

const noBytes = new Uint8Array(0);

/** Yields a count-prefixed sequence of strings. */
function* countedStrings(reader: RdbReader, perValue = 1): Generator<Uint8Array> {
  for (let left = reader.count() * perValue; left > 0; left--) yield reader.string();
}

/**
 * Yields the values of a quicklist.
 * @param isVersion2 each node is a listpack or a single plain value, instead of a ziplist
 */
function* quicklistValues(reader: RdbReader, isVersion2: boolean): Generator<Uint8Array> {
  for (let left = reader.count(); left > 0; left--) {
    const isOneValue = isVersion2 && reader.u64() === 1n;
    const node = reader.string();
    if (isOneValue) yield node;
    else yield* isVersion2 ? listpackValues(node) : ziplistValues(node);
  }
}

function next(values: Iterator<Uint8Array>): Uint8Array {
  const { value, done } = values.next();
  if (done === true) throw new RdbError('truncated');
  return value;
}

function time(value: bigint): number {
  return Number(value < BigInt(EXPIRE_AT_MAX) ? value : EXPIRE_AT_MAX);
}

function add(collection: Collection, name: Uint8Array, value: Uint8Array, expireAt = 0): void {
  const text = byteString(name);
  if (collection.get(text) !== undefined) throw new RdbError('duplicate element');
  collection.set(text, value, expireAt);
}

/** Adds alternating members and scores, with the scores as text. */
function addScored(collection: Collection, values: Iterable<Uint8Array>): void {
  const iterator = values[Symbol.iterator]();
  for (let member = iterator.next(); member.done !== true; member = iterator.next()) {
    const score = parseDouble(byteString(next(iterator)));
    addScore(collection, member.value, score ?? Number.NaN);
  }
}

function addScore(collection: Collection, member: Uint8Array, score: number): void {
  const name = byteString(member);
  if (Number.isNaN(score) || collection.get(name) !== undefined)
    throw new RdbError('invalid sorted set member');
  setScore(collection, name, score);
}

function addFields(collection: Collection, values: Iterable<Uint8Array>): void {
  const iterator = values[Symbol.iterator]();
  for (let field = iterator.next(); field.done !== true; field = iterator.next())
    add(collection, field.value, next(iterator));
}

/** Reads a score stored as length-prefixed text. Lengths 253 to 255 stand for NaN, +inf and -inf. */
function textScore(reader: RdbReader): number {
  const length = reader.u8();
  if (length < 253) return parseDouble(byteString(reader.raw(length))) ?? Number.NaN;
  return length === 253 ? Number.NaN : length === 254 ? Infinity : -Infinity;
}

/**
 * Adds hash fields with expiry. @param first the earliest expiry; each field's is stored relative to it, plus
 * 1
 */
function addExpiring(hash: Collection, reader: RdbReader, first: bigint): void {
  for (let left = reader.count(); left > 0; left--) {
    const after = reader.u64();
    const expireAt = after === 0n ? 0 : time(after + first - 1n);
    add(hash, reader.string(), reader.string(), expireAt);
  }
}

/** Adds a listpack of (field, value, expiry time) triples. */
function addExpiringListpack(hash: Collection, reader: RdbReader): void {
  const values = listpackValues(reader.string());
  for (let field = values.next(); field.done !== true; field = values.next()) {
    const value = next(values);
    const expireAt = parseInteger64(next(values));
    if (expireAt === undefined) throw new RdbError('invalid expiry time');
    add(hash, field.value, value, time(expireAt));
  }
}

/** Adds hash fields in Valkey 9's encoding: each has an absolute expiry time, or -1. */
function addExpiringOfValkey(hash: Collection, reader: RdbReader): void {
  for (let left = reader.count(); left > 0; left--) {
    const [field, value, expireAt] = [reader.string(), reader.string(), reader.integer(8)];
    add(hash, field, value, expireAt < 0n ? 0 : time(expireAt));
  }
}

function pushAll(list: Collection, values: Iterable<Uint8Array>): void {
  for (const value of values) push(list, 'right', [value]);
}

function addMembers(set: Collection, values: Iterable<Uint8Array>): void {
  for (const member of values) add(set, member, noBytes);
}

function addEachScore(set: Collection, reader: RdbReader, score: () => number): void {
  for (let left = reader.count(); left > 0; left--) addScore(set, reader.string(), score());
}

/** Reads a value into an empty collection. */
type Read = (into: Collection, reader: RdbReader) => void;

interface Decoder {
  readonly kind: number;
  readonly read: Read;
}

const hashOfValkey: Decoder = { kind: KIND_HASH, read: addExpiringOfValkey };

/** The decoder for each RDB type that Redis writes. */
const decoders: ReadonlyMap<number, Decoder> = new Map(
  (
    [
      [KIND_LIST, typeList, (list, reader) => pushAll(list, countedStrings(reader))],
      [KIND_LIST, 10, (list, reader) => pushAll(list, ziplistValues(reader.string()))],
      [KIND_LIST, 14, (list, reader) => pushAll(list, quicklistValues(reader, false))],
      [KIND_LIST, 18, (list, reader) => pushAll(list, quicklistValues(reader, true))],
      [KIND_SET, typeSet, (set, reader) => addMembers(set, countedStrings(reader))],
      [KIND_SET, 11, (set, reader) => addMembers(set, intsetValues(reader.string()))],
      [KIND_SET, 20, (set, reader) => addMembers(set, listpackValues(reader.string()))],
      [KIND_SORTED_SET, 3, (set, reader) => addEachScore(set, reader, () => textScore(reader))],
      [KIND_SORTED_SET, typeSortedSet, (set, reader) => addEachScore(set, reader, () => reader.f64())],
      [KIND_SORTED_SET, 12, (set, reader) => addScored(set, ziplistValues(reader.string()))],
      [KIND_SORTED_SET, 17, (set, reader) => addScored(set, listpackValues(reader.string()))],
      [KIND_HASH, typeHash, (hash, reader) => addFields(hash, countedStrings(reader, 2))],
      [KIND_HASH, 13, (hash, reader) => addFields(hash, ziplistValues(reader.string()))],
      [KIND_HASH, 16, (hash, reader) => addFields(hash, listpackValues(reader.string()))],
      [KIND_HASH, 22, (hash, reader) => addExpiring(hash, reader, 1n)],
      [KIND_HASH, 23, (hash, reader) => addExpiringListpack(hash, reader)],
      [KIND_HASH, typeExpiringHash, (hash, reader) => addExpiring(hash, reader, reader.integer(8))],
      [
        KIND_HASH,
        25,
        (hash, reader) => {
          // Skip the earliest expiry: each field carries its own.
          reader.integer(8);
          addExpiringListpack(hash, reader);
        },
      ],
      ...[15, typeStream, 21, 26, 27].map(
        (rdbType) =>
          [
            KIND_STREAM,
            rdbType,
            (into: Collection, reader: RdbReader) => readStream(into, reader, rdbType),
          ] as const,
      ),
    ] as readonly (readonly [kind: number, form: number, read: Read])[]
  ).map(([kind, rdbType, read]) => [rdbType, { kind, read }]),
);

/**
 * Reads a type byte and its value.
 * @param version the RDB version of the dump
 * @param begin returns an empty collection of the given kind to fill
 * @returns the string value, or undefined for a collection
 * @throws RdbError
 */
export function readValue(
  version: number,
  reader: RdbReader,
  begin: (kind: number) => Collection,
): Uint8Array | undefined {
  const rdbType = reader.u8();
  if (rdbType === typeString) return reader.string();
  const decoder =
    version === VERSION_VALKEY && rdbType === typeExpiringHashOfValkey ? hashOfValkey : decoders.get(rdbType);
  if (decoder === undefined) throw new RdbError('unknown RDB type');
  const collection = begin(decoder.kind);
  decoder.read(collection, reader);
  if (collection.size === 0) throw new RdbError('empty');
  return undefined;
}
