/**
 * Dure's two representations of bytes, and helpers for them.
 *
 * - `ByteString`: a JavaScript string with one byte (0 to 255) per character. Keys are byte strings, because
 *   strings are natively hashed, compared in byte order and usable as `Map` keys.
 * - `Uint8Array`: values and frames. The core never names Node.js's `Buffer`, so that it runs anywhere, but
 *   it accepts one as a `Uint8Array`.
 *
 * `ByteWriter` and `ByteReader` are cursors over bytes. Integers are big-endian, so their byte order equals
 * their numeric order.
 */

import { assert } from './assert.ts';
import { CodedError } from './errors.ts';
import { copyBytes, Slab } from './slab.ts';

/** A string with one byte per character. */
export type ByteString = string;

export const BYTES_EMPTY: Uint8Array = new Uint8Array(0);

/** Strings up to this length are built in one chunk, and longer ones by concatenating such chunks. */
const chunkLength = 64;
const chunks: number[][] = Array.from({ length: chunkLength + 1 }, (_, length) => new Array(length).fill(0));

/**
 * Returns a reused scratch array of `length` (0 to 64) character codes, to fill and pass to `textOfCodes`.
 * That yields a flat string, whereas one built with `+` must be flattened on its first lookup.
 */
export function codesOf(length: number): number[] {
  return chunks[length]!;
}

/** Returns the string with the given character codes. */
export function textOfCodes(codes: number[]): ByteString {
  return String.fromCharCode.apply(null, codes);
}

const utf8Encoder = new TextEncoder();
const utf8Decoder = new TextDecoder();

/** From this length on, the platform's UTF-8 codec converts ASCII faster than a loop. */
const codecBytesMin = 256;
/** A sample of this length nearly always contains a byte above 127 if the data is binary. */
const sampledBytes = 16;

/** Converts byte strings of more than 64 bytes. The arguments are those of `byteString` and `writeText`. */
export interface Latin1Codec {
  decode(bytes: Uint8Array, start: number, end: number): ByteString;
  encode(bytes: Uint8Array, at: number, text: ByteString): void;
}

let latin1: Latin1Codec = { decode: decodeLong, encode: encodeLong };

/** Installs the platform's codec. The web's `TextDecoder` has none: its "latin1" is Windows-1252. */
export function accelerateLatin1(platform: Latin1Codec): void {
  latin1 = platform;
}

/** Returns `bytes[start..end)` as a byte string. */
export function byteString(bytes: Uint8Array, start = 0, end: number = bytes.length): ByteString {
  if (end - start > chunkLength) return latin1.decode(bytes, start, end);
  return start < end ? chunkOf(bytes, start, end) : '';
}

function decodeLong(bytes: Uint8Array, start: number, end: number): ByteString {
  const ascii = end - start < codecBytesMin ? undefined : asciiOf(bytes, start, end);
  if (ascii !== undefined) return ascii;
  const texts: ByteString[] = [];
  for (let from = start; from < end; from += chunkLength)
    texts.push(chunkOf(bytes, from, Math.min(end, from + chunkLength)));
  return texts.join('');
}

/** Returns undefined unless all bytes are ASCII. */
function asciiOf(bytes: Uint8Array, start: number, end: number): ByteString | undefined {
  for (let at = start; at < start + sampledBytes; at++) if (bytes[at]! > 0x7f) return undefined;
  const text = utf8Decoder.decode(bytes.subarray(start, end));
  // A valid multi-byte sequence shortens the text, and an invalid byte becomes U+FFFD.
  return text.length === end - start && !text.includes('\ufffd') ? text : undefined;
}

/** Copies a byte string into `bytes`, which must have room for it at offset `at`. */
export function writeText(bytes: Uint8Array, at: number, text: ByteString): void {
  const { length } = text;
  if (length > chunkLength) latin1.encode(bytes, at, text);
  else for (let i = 0; i < length; i++) bytes[at + i] = text.charCodeAt(i);
}

function encodeLong(bytes: Uint8Array, at: number, text: ByteString): void {
  const { length } = text;
  if (length >= codecBytesMin && tryWriteAscii(bytes, at, text)) return;
  for (let i = 0; i < length; i++) bytes[at + i] = text.charCodeAt(i);
}

function tryWriteAscii(bytes: Uint8Array, at: number, text: ByteString): boolean {
  for (let i = 0; i < sampledBytes; i++) if (text.charCodeAt(i) > 0x7f) return false;
  // Any other character takes two bytes, so the text would not fit.
  return utf8Encoder.encodeInto(text, bytes.subarray(at, at + text.length)).read === text.length;
}

function chunkOf(bytes: Uint8Array, start: number, end: number): ByteString {
  const codes = codesOf(end - start);
  for (let i = 0; i < codes.length; i++) codes[i] = bytes[start + i]!;
  return textOfCodes(codes);
}

/**
 * Like `text.slice(start)`, for a string that is kept and compared often. From 13 characters on, V8's slice is a second
 * object that points into `text`, and comparing it takes a call into the runtime. A long slice is not worth copying.
 */
export function flatSlice(text: ByteString, start: number): ByteString {
  const length = text.length - start;
  if (length < 13 || length > chunkLength) return text.slice(start);
  const codes = codesOf(length);
  for (let i = 0; i < length; i++) codes[i] = text.charCodeAt(start + i);
  return textOfCodes(codes);
}

/** Converts a byte string to bytes. */
export function bytesOf(text: ByteString): Uint8Array {
  const bytes = new Uint8Array(text.length);
  writeText(bytes, 0, text);
  return bytes;
}

/** Returns true if `bytes` contains `text` at offset `at`. */
export function isTextAt(bytes: Uint8Array, at: number, text: ByteString): boolean {
  for (let i = 0; i < text.length; i++) if (bytes[at + i] !== text.charCodeAt(i)) return false;
  return true;
}

/** Encodes a string as UTF-8. */
export function utf8Bytes(text: string): Uint8Array {
  return utf8Encoder.encode(text);
}

/** Decodes UTF-8. Malformed bytes become U+FFFD. */
export function utf8Text(bytes: Uint8Array): string {
  return utf8Decoder.decode(bytes);
}

/** Encodes a string as a UTF-8 byte string. An ASCII string already is one. */
export function utf8ByteString(text: string): ByteString {
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) > 0x7f) return byteString(utf8Bytes(text));
  return text;
}

/** Decodes a byte string as `utf8Text` does. */
export function displayText(text: ByteString): string {
  return utf8Text(bytesOf(text));
}

/**
 * Compares lexicographically. Returns a negative number, zero or a positive number as `a` is less than, equal
 * to or greater than `b`.
 */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    const difference = a[i]! - b[i]!;
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

/** Returns true if both arrays hold the same bytes. */
export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && compareBytes(a, b) === 0;
}

const u16 = 0x1_0000;
const u32 = 0x1_0000_0000;

/** Reads the unsigned 16-bit integer at `offset`. */
export function readU16(bytes: Uint8Array, offset: number): number {
  return (bytes[offset]! << 8) | bytes[offset + 1]!;
}

/** Writes an unsigned 16-bit integer at `offset`. */
export function writeU16(bytes: Uint8Array, offset: number, value: number): void {
  bytes[offset] = value >>> 8;
  bytes[offset + 1] = value;
}

/** Reads the unsigned 48-bit integer at `offset`. */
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

/** Reads the unsigned 32-bit integer at `offset`. */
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

/**
 * Scratch space for doubles. Creating a `DataView` of a small array would make V8 move its contents off the
 * heap.
 */
const double = new DataView(new ArrayBuffer(8));

/** Reads the IEEE 754 double at `offset`. */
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
 * Returns the capacity of a buffer that must hold `needed` bytes of an announced `total`. It doubles, and jumps
 * to the total once a sixteenth has arrived, because writing to fresh memory costs several times a copy.
 */
export function gatherCapacity(needed: number, total: number): number {
  return 16 * needed >= total ? total : 2 * needed;
}

/**
 * A growable byte buffer. `take` returns the contents and switches to a new buffer, so returned bytes are
 * never overwritten.
 */
export class ByteWriter {
  bytes: Uint8Array;
  length = 0;
  /** A write that would have to grow the buffer beyond this size throws `WriterFull`. */
  bytesMax: number = Number.POSITIVE_INFINITY;
  readonly #slab: Slab | undefined;

  /** @param slab allocates the buffer, also when it grows */
  constructor(capacity = 1024, slab?: Slab) {
    this.#slab = slab;
    this.bytes = slab?.take(capacity) ?? new Uint8Array(capacity);
  }

  /** Ensures room for `count` more bytes. Doubling keeps the total copying linear. */
  reserve(count: number): void {
    if (this.length + count > this.bytes.length) this.grow(count);
  }

  /** Separate, so that `reserve` is small enough to be inlined everywhere. */
  private grow(count: number): void {
    const needed = this.length + count;
    if (needed > this.bytesMax) throw new WriterFull();
    // The spare room keeps a few bytes after a large value from doubling the buffer.
    const capacity = Math.max(needed + (count >>> 10), this.bytes.length * 2);
    const larger = this.#slab?.take(capacity) ?? new Uint8Array(capacity);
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

  /** Writes an IEEE 754 double. */
  f64(value: number): void {
    this.reserve(8);
    writeF64(this.bytes, this.length, value);
    this.length += 8;
  }

  /** Writes bytes without a length prefix. */
  raw(bytes: Uint8Array): void {
    this.reserve(bytes.length);
    copyBytes(bytes, this.bytes, this.length);
    this.length += bytes.length;
  }

  /** Writes a byte string without a length prefix. */
  rawText(text: ByteString): void {
    this.reserve(text.length);
    writeText(this.bytes, this.length, text);
    this.length += text.length;
  }

  /** Writes bytes with a u32 length prefix. */
  blob(bytes: Uint8Array): void {
    this.u32(bytes.length);
    this.raw(bytes);
  }

  /** Writes a byte string of at most 65,535 bytes with a u16 length prefix. */
  text(text: ByteString): void {
    assert(text.length < u16, 'a byte string on the wire is shorter than 64 KiB');
    this.u16(text.length);
    this.rawText(text);
  }

  /** Starts a blob whose length is not known yet. Pass the result to `blobEnd`. */
  blobBegin(): number {
    const at = this.length;
    this.u32(0);
    return at;
  }

  /** Ends the blob that started at `at` by filling in its length. */
  blobEnd(at: number): void {
    writeU32(this.bytes, at, this.length - at - 4);
  }

  /** Returns the contents as a view, which a later write may overwrite. */
  view(): Uint8Array {
    return this.bytes.subarray(0, this.length);
  }

  /** Resets the writer and reuses its buffer, which invalidates earlier views. */
  clear(): void {
    this.length = 0;
  }

  /** Returns the contents, which the caller now owns, and resets the writer. */
  take(): Uint8Array {
    const taken = this.bytes.subarray(0, this.length);
    this.bytes = new Uint8Array(Math.max(1024, Math.min(this.length, 65536)));
    this.length = 0;
    return taken;
  }
}

/** See `ByteWriter.bytesMax`. */
export class WriterFull extends Error {}

const transientSlab = new Slab();

/** Returns a slab-backed writer for a few bytes that live no longer than a request (`slab.ts`). */
export function transientWriter(capacity: number): ByteWriter {
  return new ByteWriter(capacity, transientSlab);
}

/** Like `bytesOf`, for bytes that live no longer than a request. */
export function transientBytesOf(text: ByteString): Uint8Array {
  const bytes = transientSlab.take(text.length);
  writeText(bytes, 0, text);
  return bytes;
}

function truncatedError(count: number, { remaining }: ByteReader): CodedError {
  return new CodedError('protocol', 'none', `truncated message: ${count} bytes needed, ${remaining} left`);
}

/**
 * Reads what a `ByteWriter` wrote. Reading past the end throws a `CodedError` (`protocol`): it is bad input,
 * not a bug.
 */
export class ByteReader {
  readonly bytes: Uint8Array;
  offset: number;
  readonly end: number;
  /** Caches `bytes.buffer`, whose getter is a call into the V8 runtime. */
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
    if (at + count > this.end) throw truncatedError(count, this);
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

  /** Returns the next `count` bytes as a view, not a copy. */
  raw(count: number): Uint8Array {
    const at = this.need(count);
    this.#buffer ??= this.bytes.buffer;
    return new Uint8Array(this.#buffer, this.bytes.byteOffset + at, count);
  }

  /** Returns the unread bytes as a view, without consuming them. */
  rest(): Uint8Array {
    this.#buffer ??= this.bytes.buffer;
    return new Uint8Array(this.#buffer, this.bytes.byteOffset + this.offset, this.remaining);
  }

  /** Reads bytes with a u32 length prefix, as a view. */
  blob(): Uint8Array {
    return this.raw(this.u32());
  }

  /** Returns a reader for the next blob, and advances this reader past it. */
  blobReader(): ByteReader {
    const length = this.u32();
    const at = this.need(length);
    const reader = new ByteReader(this.bytes, at, at + length);
    this.#buffer ??= this.bytes.buffer;
    reader.#buffer = this.#buffer;
    return reader;
  }

  /** Reads a byte string with a u16 length prefix. */
  text(): ByteString {
    const length = this.u16();
    const at = this.need(length);
    return byteString(this.bytes, at, at + length);
  }

  /** Consumes a byte string with a u16 length prefix, and returns true if it equals `text`. */
  isText(text: ByteString): boolean {
    const length = this.u16();
    const at = this.need(length);
    return length === text.length && isTextAt(this.bytes, at, text);
  }

  skip(count: number): void {
    this.need(count);
  }
}
