/**
 * The Merkle trees of this node's rows: one per partition, all over a single array of leaves (Merkle, 1987).
 * Hashes are combined by addition, as in the incremental hash of Bellare and Micciancio (1997).
 *
 * Each of the 16,384 slots has 16 buckets. A leaf is the sum of the row hashes in its bucket, and an inner
 * node is the sum of a range of leaves, computed on demand. Partitions, slots and buckets are thus levels of
 * one tree for any partition count.
 *
 * A write does not update its leaf, since subtracting the old hash would require reading the old row. It only
 * marks the slot as stale. Anti-entropy rehashes a stale slot from storage, where it is one contiguous range.
 * Nothing is persisted, so every slot is stale after a start. See `docs/internals/anti-entropy.md`.
 *
 * To rehash a slot: `unmark` it, `begin`, `add` each row, and `end`. A concurrent write marks the slot again.
 */

import { assert } from '../base/assert.ts';

export const SLOT_BITS = 14;
export const BUCKET_BITS = 4;
export const BUCKETS_PER_SLOT = 16;
const slotCount = 1 << SLOT_BITS;
const leafCount = slotCount * BUCKETS_PER_SLOT;

/** The slots in [`first`, `end`). */
export interface SlotRange {
  readonly first: number;
  readonly end: number;
}

/** How recent a slot's hash must be. Times are those passed to `begin`. */
export interface Freshness {
  /** A slot qualifies if it was hashed after this time, or at this time and not marked since. */
  readonly since: number;
  /** It also qualifies if it was hashed after this earlier time and not marked since. */
  readonly unmarkedSince: number;
  /** Require that the rows were read in full and verified. */
  readonly requireVerified: boolean;
}

/** The hash of a tree node: two 32-bit sums. */
export interface NodeHash {
  readonly a: number;
  readonly b: number;
}

export class MerkleForest {
  /** The sums `a` and `b` of each leaf, interleaved. */
  readonly #sums: Uint32Array = new Uint32Array(leafCount * 2);
  /** The same per slot, to speed up inner nodes. */
  readonly #slotSums: Uint32Array = new Uint32Array(slotCount * 2);
  readonly #stale: Uint8Array = new Uint8Array(slotCount).fill(1);
  /** When each slot was last hashed, as passed to `begin`. */
  readonly #hashedAt: Float64Array = new Float64Array(slotCount).fill(Number.NEGATIVE_INFINITY);
  /** Slots whose leaves may be nonzero; the others need no clearing. */
  readonly #filled: Uint8Array = new Uint8Array(slotCount);
  /** Slots whose rows were read in full and verified when last hashed. */
  readonly #verified: Uint8Array = new Uint8Array(slotCount);
  /** The leaves of the slot being hashed. */
  readonly #slotLeaves: Uint32Array = new Uint32Array(BUCKETS_PER_SLOT * 2);
  #slot = -1;
  #beganAt = 0;
  #isVerified = true;

  /** Marks a slot as stale. The only call on the write path. */
  mark(slot: number): void {
    this.#stale[slot] = 1;
  }

  /** Marks the slots in [`first`, `end`) as stale. */
  markRange(first: number, end: number): void {
    this.#stale.fill(1, first, end);
  }

  /** Clears the stale marks before the slots are read. `begin` may follow much later. */
  unmark({ first, end }: SlotRange): void {
    this.#stale.fill(0, first, end);
  }

  isMarked(slot: number): boolean {
    return this.#stale[slot] === 1;
  }

  /** Returns true if any of the slots has been hashed and not written since. */
  hasUnmarked({ first, end }: SlotRange): boolean {
    for (let slot = first; slot < end; slot++) {
      if (this.#stale[slot] === 0 && this.#hashedAt[slot]! >= 0) return true;
    }
    return false;
  }

  /** Returns the first slot that is not fresh enough, or `end`. Called on thousands of slots at a time. */
  nextStale(range: SlotRange, freshness: Freshness): number {
    return this.#next(range, freshness, false);
  }

  /** Returns the first slot that is fresh enough, or `end`. */
  nextFresh(range: SlotRange, freshness: Freshness): number {
    return this.#next(range, freshness, true);
  }

  #next(
    { first, end }: SlotRange,
    { since, unmarkedSince, requireVerified }: Freshness,
    wanted: boolean,
  ): number {
    const stale = this.#stale;
    const hashedAt = this.#hashedAt;
    const verified = this.#verified;
    for (let slot = first; slot < end; slot++) {
      const at = hashedAt[slot]!;
      // Within one millisecond, only the stale mark shows which came first.
      const isRecent = at > since || ((at === since || at > unmarkedSince) && stale[slot] === 0);
      if ((isRecent && (!requireVerified || verified[slot] === 1)) === wanted) return slot;
    }
    return end;
  }

  /**
   * Starts hashing a slot that was unmarked at `now`, before its rows were read.
   * @param isVerified the rows are read in full and their checksums verified
   */
  begin(slot: number, now: number, isVerified = true): void {
    this.#slot = slot;
    this.#beganAt = now;
    this.#isVerified = isVerified;
    this.#slotLeaves.fill(0);
  }

  /** Adds a row's hash to the slot being hashed. */
  add(bucket: number, a: number, b: number): void {
    this.#slotLeaves[bucket * 2] = this.#slotLeaves[bucket * 2]! + a;
    this.#slotLeaves[bucket * 2 + 1] = this.#slotLeaves[bucket * 2 + 1]! + b;
  }

  /** Finishes the slot and publishes its hashes. */
  end(): void {
    assert(this.#slot >= 0, 'a slot is being hashed');
    this.#sums.set(this.#slotLeaves, this.#slot * BUCKETS_PER_SLOT * 2);
    this.#filled[this.#slot] = 1;
    let a = 0;
    let b = 0;
    for (let at = 0; at < this.#slotLeaves.length; at += 2) {
      a = (a + this.#slotLeaves[at]!) | 0;
      b = (b + this.#slotLeaves[at + 1]!) | 0;
    }
    this.#slotSums[this.#slot * 2] = a;
    this.#slotSums[this.#slot * 2 + 1] = b;
    this.#hashedAt[this.#slot] = this.#beganAt;
    this.#verified[this.#slot] = this.#isVerified ? 1 : 0;
    this.#slot = -1;
  }

  /** Records a whole range of slots as hashed and empty. Most slots of a small data set are. */
  empty({ first, end }: SlotRange, now: number, isVerified: boolean): void {
    if (first >= end) return;
    for (let slot = first; slot < end; slot++) {
      if (this.#filled[slot] === 0) continue;
      this.#filled[slot] = 0;
      this.#sums.fill(0, slot * BUCKETS_PER_SLOT * 2, (slot + 1) * BUCKETS_PER_SLOT * 2);
    }
    this.#slotSums.fill(0, first * 2, end * 2);
    this.#hashedAt.fill(now, first, end);
    this.#verified.fill(isVerified ? 1 : 0, first, end);
  }

  /** Abandons the slot being hashed. */
  abandon(): void {
    this.#slot = -1;
  }

  /** Returns the hash of `count` leaves, starting at `first`. */
  sum(first: number, count: number): NodeHash {
    let a = 0;
    let b = 0;
    const isSlots = ((first | count) & (BUCKETS_PER_SLOT - 1)) === 0;
    const sums = isSlots ? this.#slotSums : this.#sums;
    const shift = isSlots ? BUCKET_BITS : 0;
    const end = ((first + count) >>> shift) * 2;
    for (let at = (first >>> shift) * 2; at < end; at += 2) {
      a = (a + sums[at]!) | 0;
      b = (b + sums[at + 1]!) | 0;
    }
    return { a: a >>> 0, b: b >>> 0 };
  }
}
