/**
 * A key packed into 32-bit words, with its hash.
 *
 * Keys arrive as strings, often freshly concatenated, and reading their characters dominates the cost of a
 * lookup. So they are read once, and hashing, comparing and storing work on the words.
 *
 * The hash is HalfSipHash-1-3 (the 32-bit form of Aumasson and Bernstein, "SipHash: a fast short-input PRF",
 * 2012) with a secret seed. This prevents hash flooding: clients choose the keys, and with a simple mixing
 * hash it is easy to find keys that collide under every seed.
 */

import type { ByteString } from './bytes.ts';

export class PackedKey {
  /** The key's bytes in little-endian order. The last word is padded with zeros. */
  words: Int32Array = new Int32Array(64);
  /** The number of words in use. */
  count = 0;
  /** The key's length in bytes. */
  length = 0;
  /** A signed 32-bit integer. */
  hash = 0;
  #key: ByteString | undefined = undefined;
  readonly #seed0: number;
  readonly #seed1: number;

  /** Takes the hash seed as two 32-bit integers. */
  constructor(seed0: number, seed1: number) {
    this.#seed0 = seed0 | 0;
    this.#seed1 = seed1 | 0;
  }

  /** Returns the hash of a key. Consecutive calls with the same key read it only once. */
  hashOf(key: ByteString): number {
    if (key !== this.#key) this.read(key);
    return this.hash;
  }

  /** Packs and hashes a key, replacing the previous one. */
  read(key: ByteString): void {
    this.#key = key;
    const length = key.length;
    const full = length >>> 2;
    const count = (length + 3) >>> 2;
    if (count > this.words.length) this.words = new Int32Array(count * 2);
    const words = this.words;
    let i = 0;
    for (let at = 0; at < full; at++, i += 4) {
      words[at] =
        key.charCodeAt(i) |
        (key.charCodeAt(i + 1) << 8) |
        (key.charCodeAt(i + 2) << 16) |
        (key.charCodeAt(i + 3) << 24);
    }
    let tail = 0;
    for (let shift = 0; i < length; i++, shift += 8) tail |= key.charCodeAt(i) << shift;
    if (count > full) words[full] = tail;
    this.length = length;
    this.count = count;
    this.hash = this.#halfSipHash(words, full, tail | (length << 24));
  }

  /** Runs one compression round per word, including `last`, and three finalization rounds. */
  #halfSipHash(words: Int32Array, full: number, last: number): number {
    let v0 = this.#seed0;
    let v1 = this.#seed1;
    let v2 = 0x6c796765 ^ v0;
    let v3 = 0x74656462 ^ v1;
    for (let at = 0; at <= full + 3; at++) {
      const word = at < full ? words[at]! : at === full ? last : 0;
      if (at === full + 1) v2 ^= 0xff;
      v3 ^= word;
      v0 = (v0 + v1) | 0;
      v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0;
      v0 = (v0 << 16) | (v0 >>> 16);
      v2 = (v2 + v3) | 0;
      v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2;
      v0 = (v0 + v3) | 0;
      v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0;
      v2 = (v2 + v1) | 0;
      v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2;
      v2 = (v2 << 16) | (v2 >>> 16);
      v0 ^= word;
    }
    return v1 ^ v3;
  }
}
