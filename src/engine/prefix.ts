/** Sets and counts of two-byte key prefixes. In a node's row keys, the prefix is the hash slot. */

import type { ByteString } from '../base/bytes.ts';

/** Returns the first two bytes of a key as a number. */
export function prefixOf(key: ByteString): number {
  return ((key.charCodeAt(0) || 0) << 8) | (key.charCodeAt(1) || 0);
}

const wordCount = 0x1_0000 / 32;

/** A bitset of prefixes. */
export class PrefixSet {
  readonly bits: Uint32Array;

  /** @param before a set to copy */
  constructor(before?: Pick<PrefixSet, 'bits'>) {
    this.bits = before === undefined ? new Uint32Array(wordCount) : before.bits.slice();
  }

  add(prefix: number): void {
    this.bits[prefix >>> 5]! |= 1 << (prefix & 31);
  }

  /** Returns the first prefix at or above `prefix`, or -1. */
  next(prefix: number): number {
    let mask = -1 << (prefix & 31);
    for (let word = prefix >>> 5; word < wordCount; word++) {
      const found = this.bits[word]! & mask;
      mask = -1;
      if (found !== 0) return word * 32 + 31 - Math.clz32(found & -found);
    }
    return -1;
  }
}

/** `PrefixCounts` as it arrives in a message between threads. */
export interface PlainCounts {
  readonly numbers: Int32Array;
  readonly used: Pick<PrefixSet, 'bits'>;
}

/**
 * Row counts by prefix. Every task copies them, and copying an array is 40 times faster than a Map of all
 * slots.
 */
export class PrefixCounts {
  readonly numbers: Int32Array;
  /** The prefixes whose count may be nonzero. Most stores have few, and every flush writes them all. */
  readonly used: PrefixSet;

  constructor(before?: PlainCounts) {
    this.numbers = before === undefined ? new Int32Array(0x1_0000) : before.numbers.slice();
    this.used = new PrefixSet(before?.used);
  }

  add(prefix: number, count: number): void {
    this.numbers[prefix]! += count;
    this.used.add(prefix);
  }

  /** Returns the first prefix at or above `prefix` that has rows, or -1. */
  next(prefix: number): number {
    let next = this.used.next(prefix);
    while (next >= 0 && this.numbers[next] === 0) next = this.used.next(next + 1);
    return next;
  }
}
