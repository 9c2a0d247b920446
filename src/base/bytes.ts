/**
 * Bytes: the two shapes they take in Dure.
 *
 * - `ByteString`: a JavaScript string in which every char is one byte (0 to 255). Keys are byte
 *   strings, because a string hashes, compares (in byte order) and sits in a `Map` for free.
 * - `Uint8Array`: values and frames. Never a Node.js `Buffer` by name, so that the core runs anywhere;
 *   a `Buffer` handed in is fine, since it is a `Uint8Array`.
 *
 * `ByteWriter` and `ByteReader` are a cursor over bytes: big-endian integers, so that encoded numbers
 * sort as bytes in numeric order.
 */

import { assert } from './assert.ts';
import { CodedError } from './errors.ts';
import { Slab } from './slab.ts';

/** A string of which each char is one byte. */
export type ByteString = string;

export const BYTES_EMPTY: Uint8Array = new Uint8Array(0);

/** Strings up to this length are made in one piece; longer ones are put together from such pieces. */
const pieceLength = 64;
const pieces: number[][] = Array.from({ length: pieceLength + 1 }, (_, length) => new Array(length).fill(0));

/**
 * An array of `length` (1 to 64) chars codes to be filled and handed to `textOfCodes`; the same one each
 * time. A string made of it is flat: one put together with `+` is flattened when it is first looked up.
 */
export function codesOf(length: number): number[] {
  return pieces[length]!;
}

/** The string of the char codes. */
export function textOfCodes(codes: number[]): ByteString {
  return String.fromCharCode.apply(null, codes);
}

/** The byte string of `bytes[start..end)`. */
export function byteString(bytes: Uint8Array, start = 0, end: number = bytes.length): ByteString {
  let text = '';
  for (let from = start; from < end; from += pieceLength) {
    const length = Math.min(pieceLength, end - from);
    const codes = codesOf(length);
    for (let i = 0; i < length; i++) codes[i] = bytes[from + i]!;
    const piece = textOfCodes(codes);
    if (length === end - start) return piece;
    text += piece;
  }
  return text;
}

/** The bytes of a byte string. */
export function bytesOf(text: ByteString): Uint8Array {
  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i);
  return bytes;
}

/** Whether the chars of a byte string stand in `bytes` from `at` on. */
export function isTextAt(bytes: Uint8Array, at: number, text: ByteString): boolean {
  for (let i = 0; i < text.length; i++) if (bytes[at + i] !== text.charCodeAt(i)) return false;
  return true;
}

const utf8Encoder = new TextEncoder();
const utf8Decoder = new TextDecoder();

/** UTF-8 bytes of any string. */
export function utf8Bytes(text: string): Uint8Array {
  return utf8Encoder.encode(text);
}

/** The string a client wrote as UTF-8; malformed bytes become U+FFFD. */
export function utf8Text(bytes: Uint8Array): string {
  return utf8Decoder.decode(bytes);
}

/** Byte order: negative, zero or positive as `a` is less than, equal to or greater than `b`. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    const difference = a[i]! - b[i]!;
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

/** Whether two byte arrays hold the same bytes. */
export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && compareBytes(a, b) === 0;
}

const u16 = 0x1_0000;
const u32 = 0x1_0000_0000;

/** The unsigned 48-bit integer at `offset`. */
export function readU48(bytes: Uint8Array, offset: number): number {
  return (
    ((bytes[offset]! << 8) | bytes[offset + 1]!) * u32 +
    (((bytes[offset + 2]! << 24) |
      (bytes[offset + 3]! << 16) |
      (bytes[offset + 4]! << 8) |
      bytes[offset + 5]!) >>>
      0)
  );
}

/** Writes an unsigned 48-bit integer at `offset`. */
export function writeU48(bytes: Uint8Array, offset: number, value: number): void {
  const high = Math.floor(value / u32);
  const low = value | 0;
  bytes[offset] = high >>> 8;
  bytes[offset + 1] = high;
  bytes[offset + 2] = low >>> 24;
  bytes[offset + 3] = low >>> 16;
  bytes[offset + 4] = low >>> 8;
  bytes[offset + 5] = low;
}

/** The unsigned 32-bit integer at `offset`. */
export function readU32(bytes: Uint8Array, offset: number): number {
  return (
    ((bytes[offset]! << 24) | (bytes[offset + 1]! << 16) | (bytes[offset + 2]! << 8) | bytes[offset + 3]!) >>>
    0
  );
}

/** Writes an unsigned 32-bit integer at `offset`. */
export function writeU32(bytes: Uint8Array, offset: number, value: number): void {
  bytes[offset] = value >>> 24;
  bytes[offset + 1] = value >>> 16;
  bytes[offset + 2] = value >>> 8;
  bytes[offset + 3] = value;
}

/** Doubles go through here: a `DataView` of a small array would move that out of the heap. */
const double = new DataView(new ArrayBuffer(8));

/** The IEEE 754 double at `offset`. */
export function readF64(bytes: Uint8Array, offset: number): number {
  double.setUint32(0, readU32(bytes, offset));
  double.setUint32(4, readU32(bytes, offset + 4));
  return double.getFloat64(0);
}

export function writeF64(bytes: Uint8Array, offset: number, value: number): void {
  double.setFloat64(0, value);
  writeU32(bytes, offset, double.getUint32(0));
  writeU32(bytes, offset + 4, double.getUint32(4));
}

/**
 * A growing byte buffer. `take` hands out what was written and starts over in a new buffer, so what
 * was handed out is never written again.
 */
export class ByteWriter {
  bytes: Uint8Array;
  length = 0;
  /** Its memory does not grow for more than this: what is written then throws `WriterFull`. */
  bytesMax: number = Number.POSITIVE_INFINITY;

  /** @param slab where its first memory comes from */
  constructor(capacity = 1024, slab?: Slab) {
    this.bytes = slab === undefined ? new Uint8Array(capacity) : slab.take(capacity);
  }

  /** Makes room for `count` more bytes. Doubling keeps the copying linear. */
  reserve(count: number): void {
    const needed = this.length + count;
    if (needed <= this.bytes.length) return;
    if (needed > this.bytesMax) throw new WriterFull();
    const larger = new Uint8Array(Math.max(needed, this.bytes.length * 2));
    larger.set(this.bytes.subarray(0, this.length));
    this.bytes = larger;
  }

  u8(value: number): void {
    if (this.length === this.bytes.length) this.reserve(1);
    this.bytes[this.length++] = value;
  }

  u16(value: number): void {
    this.reserve(2);
    this.bytes[this.length++] = value >>> 8;
    this.bytes[this.length++] = value;
  }

  u32(value: number): void {
    this.reserve(4);
    writeU32(this.bytes, this.length, value);
    this.length += 4;
  }

  u48(value: number): void {
    this.reserve(6);
    writeU48(this.bytes, this.length, value);
    this.length += 6;
  }

  /** An IEEE 754 double. */
  f64(value: number): void {
    this.reserve(8);
    writeF64(this.bytes, this.length, value);
    this.length += 8;
  }

  /** The bytes themselves, without a length. */
  raw(bytes: Uint8Array): void {
    this.reserve(bytes.length);
    this.bytes.set(bytes, this.length);
    this.length += bytes.length;
  }

  /** The chars of a byte string, without a length. */
  rawText(text: ByteString): void {
    this.reserve(text.length);
    for (let i = 0; i < text.length; i++) this.bytes[this.length++] = text.charCodeAt(i);
  }

  /** A u32 length, then the bytes. */
  blob(bytes: Uint8Array): void {
    this.u32(bytes.length);
    this.raw(bytes);
  }

  /** A u16 length, then the chars. At most 65,535 of them. */
  text(text: ByteString): void {
    assert(text.length < u16, 'a byte string on the wire is shorter than 64 KiB');
    this.u16(text.length);
    this.rawText(text);
  }

  /** Begins a blob whose length is not known yet; hand the result to `blobEnd`. */
  blobBegin(): number {
    const at = this.length;
    this.u32(0);
    return at;
  }

  /** Ends the blob begun at `at`: fills in its length. */
  blobEnd(at: number): void {
    writeU32(this.bytes, at, this.length - at - 4);
  }

  /** What was written so far, as a view that the next write may overwrite. */
  view(): Uint8Array {
    return this.bytes.subarray(0, this.length);
  }

  /** Starts over in the same memory: what was handed out by `view` must be of no more use. */
  clear(): void {
    this.length = 0;
  }

  /** What was written so far, owned by the caller; the writer starts over. */
  take(): Uint8Array {
    const taken = this.bytes.subarray(0, this.length);
    this.bytes = new Uint8Array(Math.max(1024, Math.min(this.length, 65536)));
    this.length = 0;
    return taken;
  }
}

/** See `ByteWriter.bytesMax`. */
export class WriterFull extends Error {}

const briefSlab = new Slab();

/** A writer of a few bytes that nobody keeps for longer than a request takes (`slab.ts`). */
export function briefWriter(capacity: number): ByteWriter {
  return new ByteWriter(capacity, briefSlab);
}

/** Reads what a `ByteWriter` wrote. Reading past the end is a `CodedError` (`protocol`), not a bug. */
export class ByteReader {
  readonly bytes: Uint8Array;
  offset: number;
  readonly end: number;
  /** Of `bytes`: to ask them is a call into V8. */
  #buffer: ArrayBufferLike | undefined = undefined;

  constructor(bytes: Uint8Array, offset = 0, end: number = bytes.length) {
    this.bytes = bytes;
    this.offset = offset;
    this.end = end;
  }

  get remaining(): number {
    return this.end - this.offset;
  }

  private need(count: number): number {
    const at = this.offset;
    if (at + count > this.end) {
      throw new CodedError(
        'protocol',
        'none',
        `message cut short: ${count} bytes wanted, ${this.end - at} left`,
      );
    }
    this.offset = at + count;
    return at;
  }

  u8(): number {
    return this.bytes[this.need(1)]!;
  }

  u16(): number {
    const at = this.need(2);
    return (this.bytes[at]! << 8) | this.bytes[at + 1]!;
  }

  u32(): number {
    return readU32(this.bytes, this.need(4));
  }

  u48(): number {
    return readU48(this.bytes, this.need(6));
  }

  f64(): number {
    return readF64(this.bytes, this.need(8));
  }

  /** A view of the next `count` bytes, not a copy. */
  raw(count: number): Uint8Array {
    const at = this.need(count);
    this.#buffer ??= this.bytes.buffer;
    return new Uint8Array(this.#buffer, this.bytes.byteOffset + at, count);
  }

  /** A view of the bytes after a u32 length. */
  blob(): Uint8Array {
    return this.raw(this.u32());
  }

  /** A reader of the blob that comes next; this reader goes on after it. */
  blobReader(): ByteReader {
    const length = this.u32();
    const at = this.need(length);
    return new ByteReader(this.bytes, at, at + length);
  }

  /** The byte string after a u16 length. */
  text(): ByteString {
    const length = this.u16();
    const at = this.need(length);
    return byteString(this.bytes, at, at + length);
  }

  /** Whether the byte string after a u16 length is this one; it is passed either way. */
  isText(text: ByteString): boolean {
    const length = this.u16();
    const at = this.need(length);
    return length === text.length && isTextAt(this.bytes, at, text);
  }

  skip(count: number): void {
    this.need(count);
  }
}
