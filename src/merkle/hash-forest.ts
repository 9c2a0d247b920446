/**
 * The hash forest: what this node holds, as sums of row hashes. A tree a partition, all of them in one
 * array of leaves (Merkle, 1987; as sums they are the incremental hash of Bellare and Micciancio, 1997).
 *
 * There are 16 buckets in each of 16,384 slots. A leaf is the sum of the hashes of the rows in its bucket; a node of
 * a tree is the sum of a run of leaves, added up when it is asked for. So a partition, its slots and buckets are
 * levels of one tree, whatever the number of partitions is.
 *
 * A write does not update a leaf: to take the old hash out, the old row would have to be read. It only marks its slot
 * as stale. The sums of a stale slot are computed anew from storage when a comparison needs them; a slot is one
 * contiguous range there. Nothing is kept on disk: after a start every slot is stale. See `docs/internals/anti-entropy.md`.
 *
 * To sum up a slot: `unmark` it, `begin`, read its rows and `add` them, `end`. A write that is handed to storage in
 * between marks the slot again, and it will be summed up once more.
 */

import { assert } from '../base/assert.ts';

export const SLOT_BITS = 14;
export const BUCKET_BITS = 4;
export const BUCKETS_PER_SLOT = 16;
const slotCount = 1 << SLOT_BITS;
const leafCount = slotCount * BUCKETS_PER_SLOT;

/** Slots from `first` on, up to `end` (excluded). */
export interface SlotRange {
  readonly first: number;
  readonly end: number;
}

/** How old a sum may be. Times are those told to `begin`. */
export interface Freshness {
  /** Slots summed up after this are good enough, and those summed up at this moment that were not marked since. */
  readonly since: number;
  /** So are those summed up after this earlier time that were not marked since. */
  readonly unmarkedSince: number;
  /** Rows must have been read whole. */
  readonly whole: boolean;
}

/** Two 32-bit sums: the hash of a node of a tree. */
export interface NodeHash {
  readonly a: number;
  readonly b: number;
}

export class HashForest {
  /** Sums `a` and `b` of each leaf, in turn. */
  readonly #sums: Uint32Array = new Uint32Array(leafCount * 2);
  /** The same of each slot: what a tree adds up. */
  readonly #slotSums: Uint32Array = new Uint32Array(slotCount * 2);
  readonly #stale: Uint8Array = new Uint8Array(slotCount).fill(1);
  /** When the slot was last summed up, as told to `begin`. */
  readonly #weighedAt: Float64Array = new Float64Array(slotCount).fill(Number.NEGATIVE_INFINITY);
  /** Slots whose leaves may be other than zero: of the others nothing has to be cleared. */
  readonly #filled: Uint8Array = new Uint8Array(slotCount);
  /** Slots whose rows were read whole when they were last summed up. */
  readonly #checked: Uint8Array = new Uint8Array(slotCount);
  /** The leaves of the slot that is being summed up. */
  readonly #slotLeaves: Uint32Array = new Uint32Array(BUCKETS_PER_SLOT * 2);
  #slot = -1;
  #beganAt = 0;
  #isWhole = true;

  /** A row of the slot changes. The one call on the path of a write. */
  mark(slot: number): void {
    this.#stale[slot] = 1;
  }

  /** Marks slots from `first` on, up to `end` (excluded). */
  markRange(first: number, end: number): void {
    this.#stale.fill(1, first, end);
  }

  /** The slots are about to be read; `begin` may follow much later. */
  unmark({ first, end }: SlotRange): void {
    this.#stale.fill(0, first, end);
  }

  isMarked(slot: number): boolean {
    return this.#stale[slot] === 1;
  }

  /** Whether one of the slots was summed up, and no write touched it since. */
  hasUnmarked({ first, end }: SlotRange): boolean {
    for (let slot = first; slot < end; slot++) {
      if (this.#stale[slot] === 0 && this.#weighedAt[slot]! >= 0) return true;
    }
    return false;
  }

  /** The first slot that is not as fresh as that; `end` if all are. Asked of thousands of them at a time. */
  nextStale(range: SlotRange, freshness: Freshness): number {
    return this.#next(range, freshness, false);
  }

  /** The first slot that is as fresh as that; `end` if none is. */
  nextFresh(range: SlotRange, freshness: Freshness): number {
    return this.#next(range, freshness, true);
  }

  #next({ first, end }: SlotRange, { since, unmarkedSince, whole }: Freshness, wanted: boolean): number {
    const stale = this.#stale;
    const weighedAt = this.#weighedAt;
    const checked = this.#checked;
    for (let slot = first; slot < end; slot++) {
      const at = weighedAt[slot]!;
      // Within one millisecond nobody can tell what came first but the mark.
      const isRecent = at > since || ((at === since || at > unmarkedSince) && stale[slot] === 0);
      if ((isRecent && (!whole || checked[slot] === 1)) === wanted) return slot;
    }
    return end;
  }

  /**
   * Begins to sum up a slot that was unmarked at `now`, before its rows were read.
   * @param isWhole they are read whole, and checked
   */
  begin(slot: number, now: number, isWhole = true): void {
    this.#slot = slot;
    this.#beganAt = now;
    this.#isWhole = isWhole;
    this.#slotLeaves.fill(0);
  }

  /** The slot being summed up, -1 for none. */
  get slot(): number {
    return this.#slot;
  }

  /** Adds a row of that slot. */
  add(bucket: number, a: number, b: number): void {
    this.#slotLeaves[bucket * 2] = this.#slotLeaves[bucket * 2]! + a;
    this.#slotLeaves[bucket * 2 + 1] = this.#slotLeaves[bucket * 2 + 1]! + b;
  }

  /** All rows of the slot were added. */
  end(): void {
    assert(this.#slot >= 0, 'a slot is being summed up');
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
    this.#weighedAt[this.#slot] = this.#beganAt;
    this.#checked[this.#slot] = this.#isWhole ? 1 : 0;
    this.#slot = -1;
  }

  /** The same for slots that have no rows, all at once: most slots of a small cluster are empty. */
  empty({ first, end }: SlotRange, now: number, isWhole: boolean): void {
    if (first >= end) return;
    for (let slot = first; slot < end; slot++) {
      if (this.#filled[slot] === 0) continue;
      this.#filled[slot] = 0;
      this.#sums.fill(0, slot * BUCKETS_PER_SLOT * 2, (slot + 1) * BUCKETS_PER_SLOT * 2);
    }
    this.#slotSums.fill(0, first * 2, end * 2);
    this.#weighedAt.fill(now, first, end);
    this.#checked.fill(isWhole ? 1 : 0, first, end);
  }

  /** Gives up summing. */
  abandon(): void {
    this.#slot = -1;
  }

  /** The hash over leaves from `first` on, `count` of them. */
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
