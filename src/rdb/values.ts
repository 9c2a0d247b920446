/**
 * Decodes an RDB type byte and its value into a string or the named values of a collection.
 *
 * Redis has several RDB types per data type, one for each in-memory encoding. The reader accepts all that
 * Redis 5 to 8.12 and Valkey write, except for data types that Dure lacks.
 */

import { type ByteString, byteString } from '../base/bytes.ts';
import { parseDouble, parseInteger64 } from '../resp/number.ts';
import type { Collection } from '../rows/collection.ts';
import { DOCUMENT_NAME } from '../rows/document.ts';
import { valueOfScore } from '../rows/entry-index.ts';
import { positionOfIndex, push } from '../rows/list-positions.ts';
import { KIND_HASH, KIND_JSON, KIND_LIST, KIND_SET, KIND_SORTED_SET, KIND_STREAM } from '../rows/names.ts';
import { EXPIRE_AT_MAX, KIND_STRING } from '../rows/row.ts';
import { OPCODE, TYPE } from './codes.ts';
import { readDocument } from './documents.ts';
import { TYPES_WITH_INLINE_NAMES, templateHashStrings } from './hash-templates.ts';
import {
  intsetValues,
  listpackValues,
  nextValue,
  quicklistValues,
  ziplistValues,
  zipmapValues,
} from './listpack.ts';
import { isValkeyVersion, RdbError, type RdbReader, TYPE_SHARED_MAX } from './rdb.ts';
import { recordsOf, StreamDecoder, type StreamItem } from './streams.ts';

/** A named value of a collection, as `Collection.set` takes it. A string is one element with the empty name. */
export interface Element {
  readonly name: ByteString;
  readonly value: Uint8Array;
  /** Unix milliseconds; 0 or omitted for never. */
  readonly expireAt?: number;
}

export interface DecodedValue {
  readonly kind: number;
  /** Decoded lazily, so iteration may throw an `RdbError`. Names are not checked for duplicates. */
  readonly elements: Iterable<Element>;
  /** The same content of a stream, before it is encoded as elements. Iterate over only one of the two. */
  readonly streamItems?: Iterable<StreamItem>;
}

const noBytes = new Uint8Array(0);

/** Yields a count-prefixed sequence of strings. */
function* countedStrings(reader: RdbReader, perValue = 1): Generator<Uint8Array> {
  for (let left = reader.count() * perValue; left > 0; left--) yield reader.string();
}

function time(value: bigint): number {
  if (value < 0n) throw new RdbError('invalid expiry time');
  return Number(value < BigInt(EXPIRE_AT_MAX) ? value : EXPIRE_AT_MAX);
}

function field(name: Uint8Array, value: Uint8Array, expireAt = 0): Element {
  return { name: byteString(name), value, expireAt };
}

/** Yields alternating members and scores, with the scores as text. */
function* textScored(values: Generator<Uint8Array>): Generator<Element> {
  for (const member of values) yield scored(member, parseDouble(byteString(nextValue(values))) ?? Number.NaN);
}

function scored(member: Uint8Array, score: number): Element {
  if (Number.isNaN(score)) throw new RdbError('invalid sorted set member');
  return field(member, valueOfScore(score).value);
}

function* fields(values: Generator<Uint8Array>): Generator<Element> {
  for (const name of values) yield field(name, nextValue(values));
}

/** Reads a score stored as length-prefixed text. Lengths 253 to 255 stand for NaN, +inf and -inf. */
function textScore(reader: RdbReader): number {
  const length = reader.u8();
  if (length < 253) return parseDouble(byteString(reader.raw(length))) ?? Number.NaN;
  return length === 253 ? Number.NaN : length === 254 ? Infinity : -Infinity;
}

/** Yields hash fields with expiry. @param first the earliest expiry; each field's is relative to it, plus 1 */
function* expiringFields(reader: RdbReader, first: bigint): Generator<Element> {
  for (let left = reader.count(); left > 0; left--) {
    const after = reader.u64();
    yield field(reader.string(), reader.string(), after === 0n ? 0 : time(after + first - 1n));
  }
}

/** Yields a listpack of (field, value, expiry time) triples. */
function* expiringListpack(reader: RdbReader): Generator<Element> {
  const values = listpackValues(reader.string());
  for (const name of values) {
    const value = nextValue(values);
    const expireAt = parseInteger64(nextValue(values));
    if (expireAt === undefined) throw new RdbError('invalid expiry time');
    yield field(name, value, time(expireAt));
  }
}

/** Yields hash fields in Valkey 9's encoding: each has an absolute expiry time, or -1. */
function* expiringFieldsOfValkey(reader: RdbReader): Generator<Element> {
  for (let left = reader.count(); left > 0; left--) {
    const name = reader.string();
    const value = reader.string();
    const expireAt = reader.integer(8);
    yield field(name, value, expireAt < 0n ? 0 : time(expireAt));
  }
}

function* positioned(values: Iterable<Uint8Array>, state: KeyState): Generator<Element> {
  for (const value of values) yield { name: positionOfIndex(state.listLength++), value };
}

function* members(values: Iterable<Uint8Array>): Generator<Element> {
  for (const member of values) yield field(member, noBytes);
}

function* countedScored(reader: RdbReader, score: () => number): Generator<Element> {
  for (let left = reader.count(); left > 0; left--) yield scored(reader.string(), score());
}

/** What a piece needs to know about the earlier pieces of its key. */
interface KeyState {
  listLength: number;
}

type Read = (reader: RdbReader, state: KeyState) => Iterable<Element>;

interface Decoder {
  readonly kind: number;
  readonly read: Read;
}

const streamTypes: readonly number[] = [
  TYPE.stream50,
  TYPE.stream70,
  TYPE.stream72,
  TYPE.stream86,
  TYPE.stream88,
];

const decodersOfValkey: ReadonlyMap<number, Decoder> = new Map([
  [TYPE.expiringHashOfValkey, { kind: KIND_HASH, read: expiringFieldsOfValkey }],
]);

/** The decoder for each RDB type that Redis writes, except for streams. */
const decoders: ReadonlyMap<number, Decoder> = new Map(
  (
    [
      [KIND_STRING, TYPE.string, (reader) => [{ name: '', value: reader.string() }]],
      [KIND_JSON, TYPE.module, (reader) => [{ name: DOCUMENT_NAME, value: readDocument(reader) }]],
      [KIND_LIST, TYPE.list, (reader, state) => positioned(countedStrings(reader), state)],
      [KIND_LIST, 10, (reader, state) => positioned(ziplistValues(reader.string()), state)],
      [KIND_LIST, 14, (reader, state) => positioned(quicklistValues(reader, false), state)],
      [KIND_LIST, 18, (reader, state) => positioned(quicklistValues(reader, true), state)],
      [KIND_SET, TYPE.set, (reader) => members(countedStrings(reader))],
      [KIND_SET, 11, (reader) => members(intsetValues(reader.string()))],
      [KIND_SET, 20, (reader) => members(listpackValues(reader.string()))],
      [KIND_SORTED_SET, 3, (reader) => countedScored(reader, () => textScore(reader))],
      [KIND_SORTED_SET, TYPE.sortedSet, (reader) => countedScored(reader, () => reader.f64())],
      [KIND_SORTED_SET, 12, (reader) => textScored(ziplistValues(reader.string()))],
      [KIND_SORTED_SET, 17, (reader) => textScored(listpackValues(reader.string()))],
      [KIND_HASH, TYPE.hash, (reader) => fields(countedStrings(reader, 2))],
      [KIND_HASH, 9, (reader) => fields(zipmapValues(reader.string()))],
      [KIND_HASH, 13, (reader) => fields(ziplistValues(reader.string()))],
      [KIND_HASH, 16, (reader) => fields(listpackValues(reader.string()))],
      [KIND_HASH, TYPE.absoluteExpiryHash, (reader) => expiringFields(reader, 1n)],
      [KIND_HASH, 23, expiringListpack],
      [KIND_HASH, TYPE.expiringHash, (reader) => expiringFields(reader, reader.integer(8))],
      [
        KIND_HASH,
        25,
        (reader) => {
          // Skip the earliest expiry: each field carries its own.
          reader.integer(8);
          return expiringListpack(reader);
        },
      ],
      ...TYPES_WITH_INLINE_NAMES.map(
        (rdbType) =>
          [KIND_HASH, rdbType, (reader: RdbReader) => fields(templateHashStrings(reader, rdbType))] as const,
      ),
    ] as readonly (readonly [kind: number, form: number, read: Read])[]
  ).map(([kind, rdbType, read]) => [rdbType, { kind, read }]),
);

/** Returns the kind of row that holds a value of an RDB type, or undefined for an unknown type. */
export function kindOfType(rdbType: number): number | undefined {
  return streamTypes.includes(rdbType) ? KIND_STREAM : decoders.get(rdbType)?.kind;
}

/** Decodes the value of one key, whole or in consecutive pieces (`KeyPiece`). */
export class ValueDecoder {
  readonly #state: KeyState = { listLength: 0 };
  #stream: StreamDecoder | undefined = undefined;

  /**
   * Reads a type byte and its value. The elements of the previous piece must have been consumed.
   * @param version the RDB version of the dump or file
   * @throws RdbError
   */
  decode(version: number, reader: RdbReader, isLast = true): DecodedValue {
    let rdbType = reader.u8();
    if (rdbType === OPCODE.noEviction) rdbType = reader.u8();
    const isOfValkey = isValkeyVersion(version) && rdbType > TYPE_SHARED_MAX;
    if (!isOfValkey && streamTypes.includes(rdbType)) {
      this.#stream ??= new StreamDecoder();
      const streamItems = this.#stream.items(reader, rdbType, isLast);
      return { kind: KIND_STREAM, elements: recordsOf(streamItems), streamItems };
    }
    const decoder = (isOfValkey ? decodersOfValkey : decoders).get(rdbType);
    if (decoder === undefined) throw new RdbError('unknown RDB type');
    return { kind: decoder.kind, elements: decoder.read(reader, this.#state) };
  }
}

/**
 * Reads a type byte and its whole value.
 * @param begin returns an empty collection of the given kind to fill
 * @returns the string value, or undefined for a collection
 * @throws RdbError
 */
export function readValue(
  version: number,
  reader: RdbReader,
  begin: (kind: number) => Collection,
): Uint8Array | undefined {
  const { kind, elements } = new ValueDecoder().decode(version, reader);
  if (kind === KIND_STRING) return [...elements][0]!.value;
  const collection = begin(kind);
  for (const { name, value, expireAt } of elements) {
    if (kind === KIND_LIST) push(collection, 'right', value);
    else if (collection.get(name) === undefined) collection.set(name, value, expireAt);
    else throw new RdbError('duplicate element');
  }
  if (collection.size === 0) throw new RdbError('empty');
  return undefined;
}
