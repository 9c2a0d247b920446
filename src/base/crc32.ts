/**
 * CRC-32 (IEEE 802.3, as in zlib and Ethernet), the checksum of rows and frames.
 *
 * This table-driven version is portable. The composition root can install a much faster native one, such as
 * Node.js's `zlib.crc32`, with `accelerateCrc32`, which checks that the two agree.
 */

import { assert } from './assert.ts';
import type { ByteString } from './bytes.ts';

/** Slicing-by-8 lookup tables: the contribution of a byte that is followed by zero to seven more. */
const table = new Int32Array(8 * 256);
for (let n = 0; n < 256; n++) {
  let c = n;
  for (let k = 0; k < 8; k++) c = c & 1 ? 0xedb88320 ^ (c >>> 1) : c >>> 1;
  table[n] = c;
}
for (let n = 256; n < table.length; n++) table[n] = table[table[n - 256]! & 0xff]! ^ (table[n - 256]! >>> 8);

/**
 * A CRC-32 implementation. `seed` is the checksum so far, initially 0. Returns an unsigned 32-bit integer.
 */
export type Crc32 = (bytes: Uint8Array, seed: number) => number;

function crc32Table(bytes: Uint8Array, seed: number): number {
  return crc32Short(bytes, 0, bytes.length, seed);
}

let accelerated: Crc32 = crc32Table;

/** Up to this length, the portable version is faster than a native call. */
const portableBytesMax = 384;

/** Returns the CRC-32 of `bytes`, continuing from `seed`. */
export function crc32(bytes: Uint8Array, seed = 0): number {
  return bytes.length <= portableBytesMax ? crc32Table(bytes, seed) : accelerated(bytes, seed);
}

/** Like `crc32`, for `bytes[start..end)`. */
export function crc32Of(bytes: Uint8Array, start: number, end: number, seed = 0): number {
  if (end - start <= portableBytesMax) return crc32Short(bytes, start, end, seed);
  return accelerated(new Uint8Array(bytes.buffer, bytes.byteOffset + start, end - start), seed);
}

/**
 * Returns the CRC-32 of `bytes[start..end)`, computed in JavaScript. For short inputs this is faster than a
 * native call.
 */
export function crc32Short(bytes: Uint8Array, start: number, end: number, seed: number): number {
  let c = ~seed;
  let i = start;
  for (; i + 8 <= end; i += 8) {
    c =
      table[768 + bytes[i + 4]!]! ^
      table[512 + bytes[i + 5]!]! ^
      table[256 + bytes[i + 6]!]! ^
      table[bytes[i + 7]!]! ^
      table[1792 + ((c ^ bytes[i]!) & 0xff)]! ^
      table[1536 + (((c >>> 8) ^ bytes[i + 1]!) & 0xff)]! ^
      table[1280 + (((c >>> 16) ^ bytes[i + 2]!) & 0xff)]! ^
      table[1024 + ((c >>> 24) ^ bytes[i + 3]!)]!;
  }
  for (; i < end; i++) c = table[(c ^ bytes[i]!) & 0xff]! ^ (c >>> 8);
  return ~c >>> 0;
}

/** Returns the CRC-32 of a byte string. */
export function crc32Text(text: ByteString): number {
  let c = ~0;
  for (let i = 0; i < text.length; i++) c = table[(c ^ text.charCodeAt(i)) & 0xff]! ^ (c >>> 8);
  return ~c >>> 0;
}

/**
 * Installs the platform's CRC-32. Asserts that it agrees with the portable one on a whole array, views and
 * an empty input, with several seeds.
 */
export function accelerateCrc32(platform: Crc32): void {
  const sample = Uint8Array.from({ length: 8209 }, (_, i) => (i * 131) & 0xff);
  for (const bytes of [sample, sample.subarray(3), sample.subarray(3, 1000), sample.subarray(0, 0)]) {
    for (const seed of [0, 7, 0xffff_fffe]) {
      assert(platform(bytes, seed) === crc32Table(bytes, seed), 'the platform CRC-32 is the IEEE one');
    }
  }
  accelerated = platform;
}
