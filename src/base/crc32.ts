/**
 * CRC-32 (IEEE 802.3, the one of zlib and Ethernet): the checksum of rows and of frames.
 *
 * The table version here runs anywhere. Platforms have a far faster one (Node.js: `zlib.crc32`), so
 * the composition root may hand it in once with `accelerateCrc32`; both give the same number for the
 * same bytes, which is checked when it is handed in.
 */

import { assert } from './assert.ts';
import type { ByteString } from './bytes.ts';

/** What a byte adds to a CRC-32; behind that, the same for a byte that one, two or three more follow ("slicing by 4"). */
const table = new Int32Array(4 * 256);
for (let n = 0; n < 256; n++) {
  let c = n;
  for (let k = 0; k < 8; k++) c = c & 1 ? 0xedb88320 ^ (c >>> 1) : c >>> 1;
  table[n] = c;
}
for (let n = 256; n < table.length; n++) table[n] = table[table[n - 256]! & 0xff]! ^ (table[n - 256]! >>> 8);

/** A CRC-32: `seed` is the checksum so far (0 to begin); the result is an unsigned 32-bit integer. */
export type Crc32 = (bytes: Uint8Array, seed: number) => number;

function crc32Table(bytes: Uint8Array, seed: number): number {
  return crc32Short(bytes, 0, bytes.length, seed);
}

let accelerated: Crc32 = crc32Table;

/** CRC-32 of `bytes`, continuing from `seed`. */
export function crc32(bytes: Uint8Array, seed = 0): number {
  return accelerated(bytes, seed);
}

/** CRC-32 of `bytes[start..end)` for short runs, where a call out of JavaScript costs more. */
export function crc32Short(bytes: Uint8Array, start: number, end: number, seed: number): number {
  let c = ~seed;
  let i = start;
  for (; i + 4 <= end; i += 4) {
    c =
      table[768 + ((c ^ bytes[i]!) & 0xff)]! ^
      table[512 + (((c >>> 8) ^ bytes[i + 1]!) & 0xff)]! ^
      table[256 + (((c >>> 16) ^ bytes[i + 2]!) & 0xff)]! ^
      table[(c >>> 24) ^ bytes[i + 3]!]!;
  }
  for (; i < end; i++) c = table[(c ^ bytes[i]!) & 0xff]! ^ (c >>> 8);
  return ~c >>> 0;
}

/** CRC-32 of a byte string. */
export function crc32Text(text: ByteString, seed = 0): number {
  let c = ~seed;
  for (let i = 0; i < text.length; i++) c = table[(c ^ text.charCodeAt(i)) & 0xff]! ^ (c >>> 8);
  return ~c >>> 0;
}

/**
 * Uses the platform's CRC-32 from now on. Refused if it disagrees with the table on any sample: a whole
 * array, a view into a larger one, none at all, each begun and continued.
 */
export function accelerateCrc32(platform: Crc32): void {
  const sample = Uint8Array.from({ length: 1031 }, (_, i) => (i * 131) & 0xff);
  for (const bytes of [sample, sample.subarray(3, 1000), sample.subarray(0, 0)]) {
    for (const seed of [0, 7, 0xffff_fffe]) {
      assert(platform(bytes, seed) === crc32Table(bytes, seed), 'the platform CRC-32 is the IEEE one');
    }
  }
  accelerated = platform;
}
