/**
 * The row hash for Merkle trees and anti-entropy, over the row key and the 20-byte timestamp. The value is
 * excluded: key and timestamp identify a version, and an expired row may already have dropped its value.
 *
 * Two 32-bit hashes are computed in one pass, using MurmurHash3 rounds (Austin Appleby, public domain) with
 * different constants. They are exchanged but never stored, so changing them needs only a new protocol
 * version.
 */

import type { ByteString } from '../base/bytes.ts';

const timestampWords = 5;

/** Holds the hashes of the last row. Reused to avoid allocation. */
export class RowHash {
  /** Hash of the row key. */
  keyA = 0;
  keyB = 0;
  /** Hash of row key and timestamp: two unsigned 32-bit integers. */
  a = 0;
  b = 0;

  /** The bucket of the row last hashed, 0 to 15. */
  get bucket(): number {
    return this.keyA >>> 28;
  }

  /** Hashes a row key. */
  key(text: ByteString): void {
    let a = 0x3c6ef372;
    let b = 0x1b873593;
    const length = text.length;
    const blocks = length & ~3;
    for (let i = 0; i < blocks; i += 4) {
      const k =
        text.charCodeAt(i) |
        (text.charCodeAt(i + 1) << 8) |
        (text.charCodeAt(i + 2) << 16) |
        (text.charCodeAt(i + 3) << 24);
      a = roundA(a, k);
      b = roundB(b, k);
    }
    let tail = 0;
    for (let i = length - 1; i >= blocks; i--) tail = (tail << 8) | text.charCodeAt(i);
    a = roundA(a, tail) ^ length;
    b = roundB(b, tail) ^ length;
    this.keyA = finish((a + b) | 0);
    this.keyB = finish((b ^ this.keyA) | 0);
  }

  /** Combines the key's hash with the timestamp at `offset` in `bytes`. */
  timestamp(bytes: Uint8Array, offset: number): void {
    let a = this.keyA;
    let b = this.keyB;
    for (let i = 0; i < timestampWords; i++) {
      const at = offset + i * 4;
      const k = (bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
      a = roundA(a, k);
      b = roundB(b, k);
    }
    this.a = finish((a + b) | 0);
    this.b = finish((b ^ this.a) | 0);
  }

  /** Sets the hash for an unreadable row. The node-specific `seed` makes it differ from every peer's. */
  damaged(seed: number): void {
    this.a = finish(this.keyA ^ seed);
    this.b = finish(this.keyB + seed);
  }

  /** Returns a salted 32-bit hash of the key. */
  shortKey(salt: number): number {
    return finish((this.keyA + Math.imul(this.keyB, salt * 2 + 1)) | 0);
  }

  /** Returns a salted 32-bit hash of key and timestamp. */
  shortVersion(salt: number): number {
    return finish((this.a + Math.imul(this.b, salt * 2 + 1)) | 0);
  }
}

/** Mixes a time into a 64-bit hash, and returns `[a, b]`. */
export function foldTime(a: number, b: number, time: number): [number, number] {
  const low = (time % 0x1_0000_0000) | 0;
  const high = Math.floor(time / 0x1_0000_0000) | 0;
  const folded = finish(roundA(roundA(a, low), high));
  return [folded, finish(roundB(roundB(b ^ folded, low), high))];
}

function roundA(h: number, block: number): number {
  let k = Math.imul(block, 0xcc9e2d51);
  k = Math.imul((k << 15) | (k >>> 17), 0x1b873593);
  const mixed = h ^ k;
  return (Math.imul((mixed << 13) | (mixed >>> 19), 5) + 0xe6546b64) | 0;
}

function roundB(h: number, block: number): number {
  let k = Math.imul(block, 0xab0e9789);
  k = Math.imul((k << 16) | (k >>> 16), 0x38b34ae5);
  const mixed = h ^ k;
  return (Math.imul((mixed << 17) | (mixed >>> 15), 5) + 0x0bcaa747) | 0;
}

function finish(hash: number): number {
  let h = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}
