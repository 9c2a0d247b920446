/**
 * MurmurHash3 x86 32-bit (Austin Appleby, public domain), for distributing keys evenly. It is not a checksum.
 *
 * It determines positions within a slot (SCAN cursors) and breaks ties in placement. It must be identical on
 * all nodes and in all releases, because changing it would move data.
 */

import type { ByteString } from './bytes.ts';

/** Returns the hash of a byte string as an unsigned 32-bit integer. */
export function murmur3(text: ByteString, seed = 0): number {
  let h = seed | 0;
  const blocks = text.length & ~3;
  for (let i = 0; i < blocks; i += 4) {
    const k =
      text.charCodeAt(i) |
      (text.charCodeAt(i + 1) << 8) |
      (text.charCodeAt(i + 2) << 16) |
      (text.charCodeAt(i + 3) << 24);
    h ^= scramble(k);
    h = (h << 13) | (h >>> 19);
    h = (Math.imul(h, 5) + 0xe6546b64) | 0;
  }
  let tail = 0;
  for (let i = text.length - 1; i >= blocks; i--) tail = (tail << 8) | text.charCodeAt(i);
  if (blocks !== text.length) h ^= scramble(tail);
  return finalize(h, text.length);
}

/** Returns the hashes of `bytes` with the seeds 1, 2 and 3, computed in one pass. */
export function murmur3Triple(bytes: Uint8Array): [number, number, number] {
  let a = 1;
  let b = 2;
  let c = 3;
  const { length } = bytes;
  const blocks = length & ~3;
  for (let i = 0; i < blocks; i += 4) {
    const k = scramble(bytes[i]! | (bytes[i + 1]! << 8) | (bytes[i + 2]! << 16) | (bytes[i + 3]! << 24));
    a ^= k;
    a = (Math.imul((a << 13) | (a >>> 19), 5) + 0xe6546b64) | 0;
    b ^= k;
    b = (Math.imul((b << 13) | (b >>> 19), 5) + 0xe6546b64) | 0;
    c ^= k;
    c = (Math.imul((c << 13) | (c >>> 19), 5) + 0xe6546b64) | 0;
  }
  let tail = 0;
  for (let i = length - 1; i >= blocks; i--) tail = (tail << 8) | bytes[i]!;
  const k = blocks === length ? 0 : scramble(tail);
  return [finalize(a ^ k, length), finalize(b ^ k, length), finalize(c ^ k, length)];
}

function finalize(hash: number, length: number): number {
  let h = hash ^ length;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}

function scramble(block: number): number {
  let k = Math.imul(block, 0xcc9e2d51);
  k = (k << 15) | (k >>> 17);
  return Math.imul(k, 0x1b873593);
}
