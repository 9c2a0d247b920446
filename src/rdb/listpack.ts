/**
 * Redis's compact encodings of many short values in one string: listpacks, ziplists (their predecessor before
 * Redis 7), zipmaps (hashes before Redis 2.6) and intsets. The decoders are generators, so a caller can stop early.
 *
 * A listpack entry is an encoding byte, the data, and a back-length that Redis uses to traverse backwards.
 * Integers are little-endian.
 */

import { ByteWriter, bytesOf } from '../base/bytes.ts';
import { parseInteger64 } from '../resp/number.ts';
import { RdbError, RdbReader } from './rdb.ts';
import type { DumpTarget } from './target.ts';

const end = 0xff;
/** Total size and entry count. */
const listpackHeaderBytes = 6;
/** Total size, offset of the last entry, and entry count. */
const ziplistHeaderBytes = 10;

function readerOf(bytes: Uint8Array, headerBytes: number): RdbReader {
  const reader = new RdbReader(bytes, 0);
  const total = reader.integer(4);
  reader.raw(headerBytes - 4);
  if (BigInt.asUintN(32, total) !== BigInt(bytes.length)) throw new RdbError('length mismatch');
  return reader;
}

function integer24(reader: RdbReader): bigint {
  const low = BigInt.asUintN(16, reader.integer(2));
  return reader.integer(1) * 0x1_0000n + low;
}

/** Returns the size of the shortest back-length for an entry of `length` bytes. */
function backBytesOf(length: number): number {
  if (length < 0x80) return 1;
  if (length < 0x4000) return 2;
  if (length < 0x20_0000) return 3;
  return length < 0x1000_0000 ? 4 : 5;
}

/**
 * Entry lengths whose back-length has two forms. Servers before Redis 8.8 and Valkey 9.1 put a zero byte in front of the shortest form,
 * and every server can walk only over the form that it writes.
 */
const boundaryLengths: readonly number[] = [2 ** 14 - 1, 2 ** 21 - 1, 2 ** 28 - 1];
/** The encoding byte and the 32-bit length of a string of 4096 bytes or more. */
const longTextHeaderBytes = 5;

/** Returns true if servers disagree on how this string is stored in a listpack. */
export function hasTwoBackLengths(text: Uint8Array): boolean {
  return boundaryLengths.includes(longTextHeaderBytes + text.length);
}

/** Yields the values of a listpack, with integers as decimal text. */
export function* listpackValues(bytes: Uint8Array): Generator<Uint8Array> {
  const reader = readerOf(bytes, listpackHeaderBytes);
  for (let kind = reader.u8(); kind !== end; kind = reader.u8()) {
    let entryHeaderBytes = 1;
    let value: Uint8Array | bigint;
    if (kind < 0x80) value = BigInt(kind);
    else if (kind < 0xc0) value = reader.raw(kind & 0x3f);
    else if (kind < 0xe0) value = BigInt.asIntN(13, BigInt((kind & 0x1f) * 256 + reader.u8()));
    else if (kind < 0xf0) {
      entryHeaderBytes = 2;
      value = reader.raw((kind & 0x0f) * 256 + reader.u8());
    } else if (kind === 0xf0) {
      entryHeaderBytes = longTextHeaderBytes;
      value = reader.raw(Number(BigInt.asUintN(32, reader.integer(4))));
    } else if (kind === 0xf2) value = integer24(reader);
    else if (kind <= 0xf4) value = reader.integer(kind === 0xf1 ? 2 : kind === 0xf3 ? 4 : 8);
    else throw new RdbError('invalid listpack entry');
    const isText = value instanceof Uint8Array;
    const length = isText ? entryHeaderBytes + (value as Uint8Array).length : integerBytesOf(kind);
    const [firstBackByte] = reader.raw(backBytesOf(length));
    if (firstBackByte === 0 && boundaryLengths.includes(length)) reader.u8();
    yield isText ? (value as Uint8Array) : bytesOf(value.toString());
  }
  if (!reader.isAtEnd) throw new RdbError('trailing data');
}

function integerBytesOf(kind: number): number {
  if (kind < 0x80) return 1;
  if (kind < 0xe0) return 2;
  return kind === 0xf4 ? 9 : kind - 0xf1 + 3;
}

/** Yields the values of a ziplist, with integers as decimal text. */
export function* ziplistValues(bytes: Uint8Array): Generator<Uint8Array> {
  const reader = readerOf(bytes, ziplistHeaderBytes);
  for (let before = reader.u8(); before !== end; before = reader.u8()) {
    // Skip the length of the previous entry.
    if (before === 0xfe) reader.raw(4);
    const kind = reader.u8();
    if (kind < 0x40) yield reader.raw(kind);
    else if (kind < 0x80) yield reader.raw((kind & 0x3f) * 256 + reader.u8());
    else if (kind === 0x80) yield reader.raw(reader.raw(4).reduce((sum, byte) => sum * 256 + byte, 0));
    else yield bytesOf(ziplistInteger(reader, kind).toString());
  }
  if (!reader.isAtEnd) throw new RdbError('trailing data');
}

function ziplistInteger(reader: RdbReader, kind: number): bigint {
  if (kind === 0xc0) return reader.integer(2);
  if (kind === 0xd0) return reader.integer(4);
  if (kind === 0xe0) return reader.integer(8);
  if (kind === 0xf0) return integer24(reader);
  if (kind === 0xfe) return reader.integer(1);
  if (kind > 0xf0 && kind < 0xfe) return BigInt(kind - 0xf1);
  throw new RdbError('invalid ziplist entry');
}

/**
 * Yields the values of a quicklist.
 * @param isVersion2 each node is a listpack or a single plain value, instead of a ziplist
 */
export function* quicklistValues(reader: RdbReader, isVersion2: boolean): Generator<Uint8Array> {
  for (let left = reader.count(); left > 0; left--) {
    const isOneValue = isVersion2 && reader.u64() === 1n;
    const node = reader.string();
    if (isOneValue) yield node;
    else yield* isVersion2 ? listpackValues(node) : ziplistValues(node);
  }
}

/** Yields the alternating fields and values of a zipmap. */
export function* zipmapValues(bytes: Uint8Array): Generator<Uint8Array> {
  const reader = new RdbReader(bytes, 0);
  const lengthOf = (first: number): number => {
    if (first === end) throw new RdbError('invalid zipmap entry');
    return first < 0xfe ? first : Number(BigInt.asUintN(32, reader.integer(4)));
  };
  // Skip the count, which saturates.
  reader.u8();
  for (let first = reader.u8(); first !== end; first = reader.u8()) {
    yield reader.raw(lengthOf(first));
    const length = lengthOf(reader.u8());
    const unusedBytes = reader.u8();
    yield reader.raw(length);
    reader.raw(unusedBytes);
  }
  if (!reader.isAtEnd) throw new RdbError('trailing data');
}

/** Yields the members of an intset as decimal text. */
export function* intsetValues(bytes: Uint8Array): Generator<Uint8Array> {
  const reader = new RdbReader(bytes, 0);
  const byteCount = Number(reader.integer(4));
  const count = Number(reader.integer(4));
  if (![2, 4, 8].includes(byteCount) || bytes.length !== 8 + count * byteCount)
    throw new RdbError('invalid intset');
  for (let i = 0; i < count; i++) yield bytesOf(reader.integer(byteCount).toString());
}

/**
 * Encoding byte and payload size of each integer encoding. Values from 0 to 127 take a single byte instead.
 */
const integerEncodings: readonly (readonly [kind: number, bytes: number])[] = [
  [0xf1, 2],
  [0xf2, 3],
  [0xf3, 4],
  [0xf4, 8],
];

export class ListpackWriter {
  readonly #writer = new ByteWriter();
  readonly #backLength: DumpTarget['backLength'];
  #count = 0;

  constructor(backLength: DumpTarget['backLength']) {
    this.#backLength = backLength;
    this.#writer.raw(new Uint8Array(listpackHeaderBytes));
  }

  #endEntry(from: number): void {
    const length = this.#writer.length - from;
    const padding = this.#backLength === 'long' && boundaryLengths.includes(length) ? 1 : 0;
    // Seven bits per byte, most significant first. Every byte except the first has its high bit set.
    for (let left = backBytesOf(length) + padding - 1, isFirst = true; left >= 0; left--, isFirst = false)
      this.#writer.u8((Math.floor(length / 2 ** (7 * left)) & 0x7f) | (isFirst ? 0 : 0x80));
    this.#count++;
  }

  /** Appends a signed 64-bit integer. */
  integer(value: bigint): void {
    const from = this.#writer.length;
    if (value >= 0n && value < 0x80n) this.#writer.u8(Number(value));
    else {
      const [kind, byteCount] = integerEncodings.find(
        ([, bytes]) => BigInt.asIntN(bytes * 8, value) === value,
      )!;
      this.#writer.u8(kind);
      for (let at = 0; at < byteCount; at++) this.#writer.u8(Number((value >> BigInt(8 * at)) & 0xffn));
    }
    this.#endEntry(from);
  }

  text(bytes: Uint8Array): void {
    const { length } = bytes;
    const from = this.#writer.length;
    if (length < 0x40) this.#writer.u8(0x80 | length);
    else if (length < 0x1000) this.#writer.u16(0xe000 | length);
    else {
      this.#writer.u8(0xf0);
      for (let at = 0; at < 4; at++) this.#writer.u8(length >>> (8 * at));
    }
    this.#writer.raw(bytes);
    this.#endEntry(from);
  }

  take(): Uint8Array {
    this.#writer.u8(end);
    const bytes = this.#writer.take();
    const view = new DataView(bytes.buffer, bytes.byteOffset);
    view.setUint32(0, bytes.length, true);
    view.setUint16(4, Math.min(this.#count, 0xffff), true);
    return bytes;
  }
}

/** @throws RdbError if there is none */
export function nextValue(values: Iterator<Uint8Array>): Uint8Array {
  const { value, done } = values.next();
  if (done === true) throw new RdbError('truncated');
  return value;
}

/** @throws RdbError unless there is a next value, and it is an integer */
export function nextInteger(values: Iterator<Uint8Array>): bigint {
  const value = parseInteger64(nextValue(values));
  if (value === undefined) throw new RdbError('invalid integer');
  return value;
}
