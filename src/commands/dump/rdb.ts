/**
 * The ground forms of what Redis writes to files and gives to clients: lengths, strings and the footer of a dump. DUMP and RESTORE, and
 * those of FUNCTION, are made of them.
 *
 * ```
 * length: 00llllll · 01llllll llllllll · 0x80 u32 · 0x81 u64
 * string: length, bytes · 0xc0 i8 · 0xc1 i16 · 0xc2 i32 · 0xc3 packed length, length, packed by LZF
 * footer: u16 version of the format, u64 CRC-64 of all before it
 * ```
 *
 * Lengths have the highest byte first, all others the lowest. LZF: http://oldhome.schmorp.de/marc/liblzf.html. Nothing is packed here.
 */

import { type ByteString, ByteWriter, bytesOf } from '../../base/bytes.ts';

const footerBytes = 10;

/** CRC-64 of Jones, reflected; each entry in two halves. */
const [tableLow, tableHigh] = ((): readonly [Uint32Array, Uint32Array] => {
  const low = new Uint32Array(256);
  const high = new Uint32Array(256);
  for (let byte = 0; byte < 256; byte++) {
    let value = BigInt(byte);
    for (let bit = 0; bit < 8; bit++) value = (value >> 1n) ^ ((value & 1n) * 0x95ac_9329_ac4b_c9b5n);
    low[byte] = Number(value & 0xffff_ffffn);
    high[byte] = Number(value >> 32n);
  }
  return [low, high];
})();

/** As eight bytes, the lowest first. */
function crc64(bytes: Uint8Array): Uint8Array {
  let low = 0;
  let high = 0;
  for (const byte of bytes) {
    const at = (low ^ byte) & 0xff;
    low = ((low >>> 8) | (high << 24)) ^ tableLow[at]!;
    high = (high >>> 8) ^ tableHigh[at]!;
  }
  const sum = new Uint8Array(8);
  const view = new DataView(sum.buffer);
  view.setUint32(0, low, true);
  view.setUint32(4, high, true);
  return sum;
}

/** The latest version of the format that is known: of Redis 8.8. */
const versionMax = 14;
/** Valkey went its own way with this one, in version 9. */
export const VERSION_VALKEY = 80;

export interface Opened {
  readonly version: number;
  readonly content: Uint8Array;
}

/** What a dump holds, or undefined if it is cut off, damaged or of a later version. */
export function openDump(dump: Uint8Array): Opened | undefined {
  const end = dump.length - footerBytes;
  if (end < 0) return undefined;
  const version = dump[end]! + dump[end + 1]! * 256;
  if (version > versionMax && version !== VERSION_VALKEY) return undefined;
  const sum = crc64(dump.subarray(0, end + 2));
  if (!sum.every((byte, at) => byte === dump[end + 2 + at])) return undefined;
  return { version, content: dump.subarray(0, end) };
}

/** Something in a dump that makes no sense, though its checksum is right. */
export class RdbError extends Error {
  override readonly name = 'RdbError';
}

export class RdbReader {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  #at = 0;
  /** Bytes that may still come of packed strings. */
  #unpackedLeft: number;

  /** @param unpackedBytesMax so many bytes may come of packed strings */
  constructor(bytes: Uint8Array, unpackedBytesMax: number) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#unpackedLeft = unpackedBytesMax;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  #need(count: number): number {
    const at = this.#at;
    if (at + count > this.#bytes.length) throw new RdbError('cut off');
    this.#at = at + count;
    return at;
  }

  u8(): number {
    return this.#bytes[this.#need(1)]!;
  }

  /** An integer of 1, 2, 4 or 8 bytes, from the lowest byte on. */
  integer(byteCount: number): bigint {
    const at = this.#need(byteCount);
    if (byteCount === 8) return this.#view.getBigInt64(at, true);
    if (byteCount === 4) return BigInt(this.#view.getInt32(at, true));
    return BigInt(byteCount === 2 ? this.#view.getInt16(at, true) : this.#view.getInt8(at));
  }

  f64(): number {
    return this.#view.getFloat64(this.#need(8), true);
  }

  /** A view, no copy. */
  raw(count: number): Uint8Array {
    const at = this.#need(count);
    return this.#bytes.subarray(at, at + count);
  }

  /** A length, or what Redis writes as one: parts of an id, counters. */
  u64(): bigint {
    const first = this.u8();
    if (first < 0x40) return BigInt(first);
    if (first < 0x80) return BigInt((first & 0x3f) * 256 + this.u8());
    if (first === 0x80) return BigInt(this.#view.getUint32(this.#need(4)));
    if (first === 0x81) return this.#view.getBigUint64(this.#need(8));
    throw new RdbError('no length');
  }

  /** How many things follow. Each has a byte at least. */
  count(): number {
    const count = Number(this.u64());
    if (count > this.#bytes.length - this.#at) throw new RdbError('cut off');
    return count;
  }

  string(): Uint8Array {
    const first = this.#bytes[this.#at];
    if (first === undefined || first < 0xc0) return this.raw(this.count());
    this.#at++;
    if (first < 0xc3) return bytesOf(this.integer(2 ** (first - 0xc0)).toString());
    if (first > 0xc3) throw new RdbError('no string');
    const packedLength = this.count();
    const length = Number(this.u64());
    this.#unpackedLeft -= length;
    if (this.#unpackedLeft < 0) throw new RdbError('too large');
    return unpacked(this.raw(packedLength), length);
  }
}

/** LZF: runs of bytes as they are, and places further back to copy from. */
function unpacked(packed: Uint8Array, length: number): Uint8Array {
  const plain = new Uint8Array(length);
  let at = 0;
  let to = 0;
  while (at < packed.length) {
    const control = packed[at++]!;
    if (control < 32) {
      const run = packed.subarray(at, at + control + 1);
      if (run.length <= control || to + run.length > length) throw new RdbError('badly packed');
      plain.set(run, to);
      at += run.length;
      to += run.length;
      continue;
    }
    let count = (control >> 5) + 2;
    if (count === 9) count += packed[at++] ?? 0;
    let from = to - ((control & 31) << 8) - 1 - (packed[at++] ?? length);
    if (from < 0 || to + count > length) throw new RdbError('badly packed');
    // What is copied may reach into what was just written.
    for (; count > 0; count--) plain[to++] = plain[from++]!;
  }
  if (to !== length) throw new RdbError('badly packed');
  return plain;
}

export class RdbWriter {
  readonly #writer: ByteWriter;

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
    const bytes = new Uint8Array(8);
    new DataView(bytes.buffer).setFloat64(0, value, true);
    this.#writer.raw(bytes);
  }

  /** Milliseconds since 1970, from the lowest byte on. */
  time(value: number): void {
    const bytes = new Uint8Array(8);
    new DataView(bytes.buffer).setBigInt64(0, BigInt(value), true);
    this.#writer.raw(bytes);
  }

  /** The dump of what was written. */
  sealed(version: number): Uint8Array {
    this.#writer.u8(version);
    this.#writer.u8(version >> 8);
    this.#writer.raw(crc64(this.#writer.view()));
    return this.#writer.take();
  }
}
