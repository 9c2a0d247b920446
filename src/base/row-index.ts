/**
 * A hash index from key hashes to row numbers, laid out to minimize cache misses.
 *
 * Each bucket holds two integers: a key's hash and its row number. A lookup nearly always ends within the
 * first cache line that it loads. A `Map` of strings would follow a bucket, an entry and the stored string,
 * each a cache miss in a large table.
 *
 * The table uses open addressing with linear probing and backward-shift deletion, so it needs no tombstones
 * (Knuth, The Art of Computer Programming, volume 3, 6.4, algorithm R). The low bits of the hash select the
 * bucket, so doubling reads the old table sequentially and writes the new one as two sequential streams.
 *
 * The index stores no keys: the caller must compare the keys of rows with equal hashes.
 */

import { assert } from './assert.ts';

const bucketsInitial = 64;
/**
 * Maximum load factor. At this load a hit probes 1.8 buckets and a miss 2.5; longer probes would cost more
 * than the memory saved.
 */
const loadMax = 0.6;

export class RowIndex {
  /** Pairs of hash and row; row 0 marks an empty bucket. */
  #buckets = new Int32Array(bucketsInitial * 2);
  /** The last index of `#buckets`, used as a mask to wrap around. */
  #mask = bucketsInitial * 2 - 1;
  #count = 0;
  #countMax = Math.floor(bucketsInitial * loadMax);

  /** The number of indexed rows. */
  get count(): number {
    return this.#count;
  }

  /** Memory used, in bytes. */
  get bytes(): number {
    return this.#buckets.length * 4;
  }

  /**
   * Returns the first row with `hash` (a signed 32-bit integer), or 0 if there is none. Pass a previous
   * result as `after` to get the next one.
   */
  find(hash: number, after = 0): number {
    const buckets = this.#buckets;
    const mask = this.#mask;
    let isSkipping = after !== 0;
    for (let at = (hash << 1) & mask; ; at = (at + 2) & mask) {
      const row = buckets[at + 1]!;
      if (row === 0) return 0;
      if (buckets[at] !== hash) continue;
      if (!isSkipping) return row;
      if (row === after) isSkipping = false;
    }
  }

  /** Adds a row number (1 to 2^31 - 1) that is not yet in the index. */
  insert(hash: number, row: number): void {
    if (this.#count === this.#countMax) this.#grow();
    insertInto(this.#buckets, this.#mask, hash, row);
    this.#count++;
  }

  /** Removes a row, which must be in the index under `hash`. */
  remove(hash: number, row: number): void {
    const buckets = this.#buckets;
    const mask = this.#mask;
    let gap = (hash << 1) & mask;
    while (buckets[gap + 1] !== row) {
      assert(buckets[gap + 1] !== 0, 'a removed row is in the index');
      gap = (gap + 2) & mask;
    }
    for (let at = (gap + 2) & mask; buckets[at + 1] !== 0; at = (at + 2) & mask) {
      const home = (buckets[at]! << 1) & mask;
      // An entry can shift back only if its probe sequence crosses the gap, that is, if its home is not
      // between the gap and here.
      if (((at - home) & mask) < ((at - gap) & mask)) continue;
      buckets[gap] = buckets[at]!;
      buckets[gap + 1] = buckets[at + 1]!;
      gap = at;
    }
    buckets[gap + 1] = 0;
    this.#count--;
  }

  /** Removes all rows and releases their memory. */
  clear(): void {
    this.#allocate(bucketsInitial);
    this.#count = 0;
  }

  #allocate(bucketCount: number): void {
    this.#buckets = new Int32Array(bucketCount * 2);
    this.#mask = bucketCount * 2 - 1;
    this.#countMax = Math.floor(bucketCount * loadMax);
  }

  #grow(): void {
    const old = this.#buckets;
    this.#allocate(old.length);
    for (let at = 0; at < old.length; at += 2) {
      const row = old[at + 1]!;
      if (row !== 0) insertInto(this.#buckets, this.#mask, old[at]!, row);
    }
  }
}

function insertInto(buckets: Int32Array, mask: number, hash: number, row: number): void {
  let at = (hash << 1) & mask;
  while (buckets[at + 1] !== 0) at = (at + 2) & mask;
  buckets[at] = hash;
  buckets[at + 1] = row;
}
