/** Rows are counted by the first two bytes of their keys: for a node, its slots. */

import type { ByteString } from '../base/bytes.ts';

/** The first two bytes of a key. */
export function prefixOf(key: ByteString): number {
  return ((key.charCodeAt(0) || 0) << 8) | (key.charCodeAt(1) || 0);
}

const words = 0x1_0000 / 32;

/** Which first two bytes there are. */
export class PrefixSet {
  readonly bits: Uint32Array;

  /** @param before what is there to begin with */
  constructor(before?: Pick<PrefixSet, 'bits'>) {
    this.bits = before === undefined ? new Uint32Array(words) : before.bits.slice();
  }

  add(prefix: number): void {
    this.bits[prefix >>> 5]! |= 1 << (prefix & 31);
  }

  /** The first that is there from `prefix` on, or with a step of -1 the last one up to it; -1 if there is none. */
  next(prefix: number, step: 1 | -1): number {
    if (prefix < 0 || prefix > 0xffff) return -1;
    const bit = prefix & 31;
    let mask = step > 0 ? -1 << bit : -1 >>> (31 - bit);
    for (let word = prefix >>> 5; word >= 0 && word < words; word += step) {
      const found = this.bits[word]! & mask;
      mask = -1;
      if (found !== 0) return word * 32 + 31 - Math.clz32(step > 0 ? found & -found : found);
    }
    return -1;
  }
}

/** What is left of `PrefixCounts` in a message between threads. */
export interface PlainCounts {
  readonly numbers: Int32Array;
  readonly used: Pick<PrefixSet, 'bits'>;
}

/** How many rows there are for each first two bytes. An array, for it is copied by each job: a Map of all slots takes 40 times as long. */
export class PrefixCounts {
  readonly numbers: Int32Array;
  /** Those that may not be 0: most stores have few of them, and each flush writes them all. */
  readonly used: PrefixSet;

  constructor(before?: PlainCounts) {
    this.numbers = before === undefined ? new Int32Array(0x1_0000) : before.numbers.slice();
    this.used = new PrefixSet(before?.used);
  }

  add(prefix: number, count: number): void {
    this.numbers[prefix]! += count;
    this.used.add(prefix);
  }

  /** The first from `prefix` on of which there are rows; -1 if there is none. */
  next(prefix: number): number {
    let next = this.used.next(prefix, 1);
    while (next >= 0 && this.numbers[next] === 0) next = this.used.next(next + 1, 1);
    return next;
  }
}
