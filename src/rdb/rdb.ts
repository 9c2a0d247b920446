/**
 * The primitives of Redis's RDB format: lengths, strings and the footer of a dump. The payloads of DUMP and
 * FUNCTION DUMP are built from them.
 *
 * ```
 * length: 00llllll · 01llllll llllllll · 0x80 u32 · 0x81 u64
 * string: length, bytes · 0xc0 i8 · 0xc1 i16 · 0xc2 i32 · 0xc3 compressed length, length, LZF data
 * footer: u16 RDB version, u64 CRC-64 of all preceding bytes
 * ```
 *
 * Lengths are big-endian, and all other integers are little-endian. The reader decompresses LZF
 * (http://oldhome.schmorp.de/marc/liblzf.html); the writer never compresses.
 */

import { type ByteString, ByteWriter, bytesOf } from '../base/bytes.ts';
import { Slab } from '../base/slab.ts';
import { Crc64 } from './crc64.ts';

const footerBytes = 10;

function crc64(bytes: Uint8Array): Uint8Array {
  const sum = new Crc64();
  sum.update(bytes);
  return sum.digest();
}

/** The newest supported RDB version, that of Redis 8.12. */
export const VERSION_MAX = 17;
/** The RDB version of Valkey 9.0, which diverged from Redis's numbering. */
export const VERSION_VALKEY = 80;
/** The newest supported RDB version of Valkey, that of 9.2. */
export const VERSION_VALKEY_MAX = 81;
/** Valkey 9 and Redis give different meanings to the types above this one. */
export const TYPE_SHARED_MAX = 21;

export interface DumpPayload {
  readonly version: number;
  readonly content: Uint8Array;
}

export function isValkeyVersion(version: number): boolean {
  return version >= VERSION_VALKEY && version <= VERSION_VALKEY_MAX;
}

export function isKnownVersion(version: number): boolean {
  return version <= VERSION_MAX || isValkeyVersion(version);
}

/** Returns the RDB version in a dump's footer, or undefined if the dump is too short to have one. */
export function dumpVersionOf(dump: Uint8Array): number | undefined {
  const end = dump.length - footerBytes;
  return end < 0 ? undefined : dump[end]! + dump[end + 1]! * 256;
}

/** Verifies the footer and returns the content, or undefined if the dump is truncated, corrupt or too new. */
export function openDump(dump: Uint8Array): DumpPayload | undefined {
  const end = dump.length - footerBytes;
  const version = dumpVersionOf(dump);
  if (version === undefined || !isKnownVersion(version)) return undefined;
  const sum = crc64(dump.subarray(0, end + 2));
  if (!sum.every((byte, at) => byte === dump[end + 2 + at])) return undefined;
  return { version, content: dump.subarray(0, end) };
}

/** RDB data is malformed. */
export class RdbError extends Error {
  override readonly name = 'RdbError';
}

/** The input is not RDB data that this release reads. Any other `RdbError` means damage. */
export class RdbFormatError extends RdbError {}

export class RdbReader {
  readonly bytes: Uint8Array;
  offset = 0;
  readonly #view: DataView;
  /** Remaining budget for decompressed strings, in bytes. */
  #decompressedBytesLeft: number;

  /** @param decompressedBytesMax limits the total decompressed size of all strings */
  constructor(bytes: Uint8Array, decompressedBytesMax: number) {
    this.bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#decompressedBytesLeft = decompressedBytesMax;
  }

  get isAtEnd(): boolean {
    return this.offset === this.bytes.length;
  }

  #advance(count: number): number {
    const at = this.offset;
    if (at + count > this.bytes.length) throw new RdbError('truncated');
    this.offset = at + count;
    return at;
  }

  u8(): number {
    return this.bytes[this.#advance(1)]!;
  }

  /** Reads a signed little-endian integer of 1, 2, 4 or 8 bytes. */
  integer(byteCount: number): bigint {
    const at = this.#advance(byteCount);
    if (byteCount === 8) return this.#view.getBigInt64(at, true);
    if (byteCount === 4) return BigInt(this.#view.getInt32(at, true));
    return BigInt(byteCount === 2 ? this.#view.getInt16(at, true) : this.#view.getInt8(at));
  }

  f64(): number {
    return this.#view.getFloat64(this.#advance(8), true);
  }

  /** Reads `count` bytes without copying them. */
  raw(count: number): Uint8Array {
    const at = this.#advance(count);
    return this.bytes.subarray(at, at + count);
  }

  /** Reads all remaining bytes without copying them. */
  rest(): Uint8Array {
    return this.raw(this.bytes.length - this.offset);
  }

  /** Reads a length-encoded integer. Redis also uses this encoding for stream ids and counters. */
  u64(): bigint {
    const first = this.u8();
    if (first < 0x40) return BigInt(first);
    if (first < 0x80) return BigInt((first & 0x3f) * 256 + this.u8());
    if (first === 0x80) return BigInt(this.#view.getUint32(this.#advance(4)));
    if (first === 0x81) return this.#view.getBigUint64(this.#advance(8));
    throw new RdbError('invalid length');
  }

  /** Reads an element count. Each element takes at least one byte, which bounds the count. */
  count(): number {
    const count = Number(this.u64());
    if (count > this.bytes.length - this.offset) throw new RdbError('truncated');
    return count;
  }

  string(): Uint8Array {
    const first = this.bytes[this.offset];
    if (first === undefined || first < 0xc0) return this.raw(this.count());
    this.offset++;
    if (first < 0xc3) return bytesOf(this.integer(2 ** (first - 0xc0)).toString());
    if (first > 0xc3) throw new RdbError('invalid string');
    const compressedLength = this.count();
    const length = Number(this.u64());
    this.#decompressedBytesLeft -= length;
    if (this.#decompressedBytesLeft < 0) throw new RdbError('too large');
    return decompressLzf(this.raw(compressedLength), length);
  }
}

/** The longest back-reference takes three bytes and stands for 264. */
const lzfRunBytesMax = 264;
const slab = new Slab();

/**
 * Decompresses LZF, a sequence of literal runs and back-references.
 * @param part `prefix` returns only the first `length` bytes, and ignores the rest of the input
 */
export function decompressLzf(
  compressed: Uint8Array,
  length: number,
  part: 'whole' | 'prefix' = 'whole',
): Uint8Array {
  if (length > (compressed.length * lzfRunBytesMax) / 3) throw new RdbError('invalid LZF data');
  const isWhole = part === 'whole';
  const plain = slab.take(length);
  let at = 0;
  let to = 0;
  while (at < compressed.length && (isWhole || to < length)) {
    const control = compressed[at++]!;
    if (control < 32) {
      let count = isWhole ? control + 1 : Math.min(control + 1, length - to);
      if (at + count > compressed.length || to + count > length) throw new RdbError('invalid LZF data');
      for (; count > 0; count--) plain[to++] = compressed[at++]!;
      continue;
    }
    let count = (control >> 5) + 2;
    if (count === 9) count += compressed[at++] ?? 0;
    if (!isWhole) count = Math.min(count, length - to);
    let from = to - ((control & 31) << 8) - 1 - (compressed[at++] ?? length);
    if (from < 0 || to + count > length) throw new RdbError('invalid LZF data');
    // Copy byte by byte, because the source may overlap the bytes being written.
    for (; count > 0; count--) plain[to++] = plain[from++]!;
  }
  if (to !== length) throw new RdbError('invalid LZF data');
  return plain;
}

/** Shared, because a buffer for each number would cost more than the rest of its element. */
const scratch = new Uint8Array(8);
const scratchView = new DataView(scratch.buffer);

export class RdbWriter {
  readonly #writer: ByteWriter;
  /** The checksum of the first `#summedBytes` bytes, for `finish`. */
  #sum: Crc64 | undefined = undefined;
  #summedBytes = 0;

  constructor(capacity: number) {
    this.#writer = new ByteWriter(capacity + footerBytes);
  }

  u8(value: number): void {
    this.#writer.u8(value);
  }

  raw(bytes: Uint8Array): void {
    this.#writer.raw(bytes);
  }

  rawText(text: ByteString): void {
    this.#writer.rawText(text);
  }

  length(value: number | bigint): void {
    if (value < 0x40) this.#writer.u8(Number(value));
    else if (value < 0x4000) this.#writer.u16(0x4000 + Number(value));
    else if (value < 2 ** 32) {
      this.#writer.u8(0x80);
      this.#writer.u32(Number(value));
    } else {
      this.#writer.u8(0x81);
      this.#writer.u32(Number(BigInt(value) >> 32n));
      this.#writer.u32(Number(BigInt(value) & 0xffff_ffffn));
    }
  }

  string(bytes: Uint8Array): void {
    this.length(bytes.length);
    this.#writer.raw(bytes);
  }

  text(text: ByteString): void {
    this.length(text.length);
    this.#writer.rawText(text);
  }

  f64(value: number): void {
    scratchView.setFloat64(0, value, true);
    this.#writer.raw(scratch);
  }

  /** Writes a Unix time in milliseconds, little-endian. */
  time(value: number): void {
    scratchView.setBigInt64(0, BigInt(value), true);
    this.#writer.raw(scratch);
  }

  /** The number of bytes written since the last `take`. */
  get size(): number {
    return this.#writer.length;
  }

  /** Returns the bytes written so far, without a footer, and empties the writer. */
  take(): Uint8Array {
    return this.#writer.take();
  }

  /** Does the work of `finish` for the bytes so far. Not to be combined with `take`. */
  updateChecksum(): void {
    this.#sum ??= new Crc64();
    this.#sum.update(this.#writer.bytes.subarray(this.#summedBytes, this.size));
    this.#summedBytes = this.size;
  }

  /** Appends the footer and returns the payload. */
  finish(version: number): Uint8Array {
    this.#writer.u8(version);
    this.#writer.u8(version >> 8);
    this.updateChecksum();
    this.#writer.raw(this.#sum!.digest());
    return this.#writer.take();
  }
}
