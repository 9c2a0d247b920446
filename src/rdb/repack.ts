/**
 * Cuts up listpacks, ziplists and intsets that are too large for one piece. Redis writes them only if limits such
 * as `hash-max-listpack-entries` or `stream-node-max-entries` were raised. They cannot be cut without decoding, so
 * their elements are encoded again, in the plain RDB type of their data type.
 */

import { STREAM_FLAG, TYPE } from './codes.ts';
import type { ValuePiece } from './items.ts';
import {
  intsetValues,
  ListpackWriter,
  listpackValues,
  nextInteger,
  nextValue,
  quicklistValues,
  ziplistValues,
} from './listpack.ts';
import { RdbError, RdbReader, RdbWriter } from './rdb.ts';

export interface RepackLimits {
  /** A piece ends with the element that reaches one of these. */
  readonly bytes: number;
  readonly elements: number;
  /** The number of zero bytes that stand for a stream's metadata in all pieces but its last. */
  readonly streamZeroCount: number;
}

type Values = Iterator<Uint8Array>;

/** A plain RDB type, and how to write an element from its first value and those that follow. */
type Encoding = readonly [type: number, write: (writer: RdbWriter, first: Uint8Array, rest: Values) => void];

const list: Encoding = [TYPE.list, (writer, element) => writer.string(element)];
const set: Encoding = [TYPE.set, list[1]];
const sortedSet: Encoding = [
  3,
  (writer, member, rest) => {
    const score = nextValue(rest);
    if (score.length >= 253) throw new RdbError('invalid score');
    writer.string(member);
    writer.u8(score.length);
    writer.raw(score);
  },
];
const hash: Encoding = [
  TYPE.hash,
  (writer, field, rest) => {
    writer.string(field);
    writer.string(nextValue(rest));
  },
];
const expiringHash: Encoding = [
  TYPE.absoluteExpiryHash,
  (writer, field, rest) => {
    const value = nextValue(rest);
    const expireAt = nextInteger(rest);
    if (expireAt < 0n) throw new RdbError('invalid expiry time');
    writer.length(expireAt);
    writer.string(field);
    writer.string(value);
  },
];

/** Returns the values of a piece and their plain encoding, or undefined for a stream. */
function contentOf(type: number, reader: RdbReader): readonly [Values, Encoding] | undefined {
  if (type === 14 || type === 18) return [quicklistValues(reader, type === 18), list];
  if (type === 11) return [intsetValues(reader.string()), set];
  const inZiplist = ({ 10: list, 12: sortedSet, 13: hash } as Record<number, Encoding>)[type];
  if (inZiplist !== undefined) return [ziplistValues(reader.string()), inZiplist];
  // Skip the earliest expiry: each field carries its own.
  if (type === 25) reader.raw(8);
  const inListpack = (
    { 16: hash, 17: sortedSet, 20: set, 23: expiringHash, 25: expiringHash } as Record<number, Encoding>
  )[type];
  return inListpack === undefined ? undefined : [listpackValues(reader.string()), inListpack];
}

/** Returns a value that is a count followed by its items. */
export function payloadOf(type: number, count: number, ...parts: readonly Uint8Array[]): Uint8Array {
  const writer = new RdbWriter(parts.reduce((sum, { length }) => sum + length, 0));
  writer.u8(type);
  writer.length(count);
  for (const part of parts) writer.raw(part);
  return writer.take();
}

/**
 * Yields smaller pieces with the same elements as `piece`, whose type has containers.
 * @param piece its uncompressed size must have been limited
 * @throws RdbError
 */
export function* repack(piece: ValuePiece, limits: RepackLimits): Generator<ValuePiece> {
  const reader = new RdbReader(piece.payload, Number.POSITIVE_INFINITY);
  const content = contentOf(reader.u8(), reader);
  if (content === undefined) return yield* repackStream(piece, reader, limits);
  const [values, [type, write]] = content;
  let first = values.next();
  do {
    const writer = new RdbWriter(1024);
    let count = 0;
    for (; first.done !== true && count < limits.elements && writer.size < limits.bytes; count++) {
      write(writer, first.value, values);
      first = values.next();
    }
    yield { payload: payloadOf(type, count, writer.take()), isLast: piece.isLast && first.done === true };
  } while (first.done !== true);
}

/** Yields one piece for each new listpack. */
function* repackStream(piece: ValuePiece, reader: RdbReader, limits: RepackLimits): Generator<ValuePiece> {
  const type = piece.payload[0]!;
  const zeros = new Uint8Array(limits.streamZeroCount);
  let held: Uint8Array | undefined;
  for (let left = reader.count(); left > 0; left--) {
    const firstId = reader.string();
    for (const pack of streamListpacks(listpackValues(reader.string()), limits)) {
      if (held !== undefined) yield { payload: payloadOf(type, 1, held, zeros), isLast: false };
      const node = new RdbWriter(pack.length + 32);
      node.string(firstId);
      node.string(pack);
      held = node.take();
    }
  }
  const nodes = held === undefined ? [] : [held];
  yield { payload: payloadOf(type, nodes.length, ...nodes, reader.rest()), isLast: piece.isLast };
}

/**
 * Divides the live entries of a stream's listpack (`streams.ts`) among smaller ones. Each repeats the shared
 * fields and keeps the same first id, so the entries are copied unchanged.
 */
function* streamListpacks(values: Values, limits: RepackLimits): Generator<Uint8Array> {
  const integer = (): bigint => nextInteger(values);
  const texts = (count: bigint): Uint8Array[] => {
    const read: Uint8Array[] = [];
    for (let left = count; left > 0n; left--) read.push(nextValue(values));
    return read;
  };
  let left = integer() + integer();
  const shared = texts(integer());
  integer();
  while (left > 0n) {
    const entries: (bigint | Uint8Array)[][] = [];
    for (let bytes = 0; left > 0n && entries.length < limits.elements && bytes < limits.bytes; left--) {
      const head = [integer(), integer(), integer()];
      const flags = head[0]!;
      const isSame = (flags & STREAM_FLAG.sameFields) !== 0n;
      if (!isSame) head.push(integer());
      const content = texts(isSame ? BigInt(shared.length) : 2n * head[3]!);
      const entry = [...head, ...content, integer()];
      if ((flags & STREAM_FLAG.deleted) !== 0n) continue;
      entries.push(entry);
      for (const { length } of content) bytes += length + 2;
    }
    if (entries.length === 0) continue;
    const pack = new ListpackWriter('short');
    for (const entry of [[BigInt(entries.length), 0n, BigInt(shared.length), ...shared, 0n], ...entries]) {
      for (const value of entry) {
        if (typeof value === 'bigint') pack.integer(value);
        else pack.text(value);
      }
    }
    yield pack.take();
  }
  if (values.next().done !== true) throw new RdbError('trailing data');
}
