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
 * To rehash a slot: `beginHashing`, add each row to a `SlotHash`, and `publish` that. The slot keeps its leaves and its
 * mark until then, and stays marked if it was written meanwhile.
 */

export const SLOT_BITS = 14;
export const BUCKET_BITS = 4;
export const BUCKETS_PER_SLOT = 16;
const slotCount = 1 << SLOT_BITS;
const leafCount = slotCount * BUCKETS_PER_SLOT;

/** A slot's mark: its leaves are current; the hash in progress will make them so; or that may have missed a write too. */
const clean = 0;
const hashing = 1;
const written = 2;

/** The slots in [`first`, `end`). */
export interface SlotRange {
  readonly first: number;
  readonly end: number;
}

/** How recent a slot's hash must be. Its time is `SlotHash.beganAt`. */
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

/** The leaves of a slot that is being hashed. */
export class SlotHash {
  readonly slot: number;
  /** The time of `beginHashing`, before any row was read. */
  readonly beganAt: number;
  /** The rows are read in full and their checksums verified. */
  readonly isVerified: boolean;
  readonly leaves: Uint32Array = new Uint32Array(BUCKETS_PER_SLOT * 2);

  constructor(slot: number, beganAt: number, isVerified: boolean) {
    this.slot = slot;
    this.beganAt = beganAt;
    this.isVerified = isVerified;
  }

  /** Adds a row's hash. */
  add(bucket: number, a: number, b: number): void {
    this.leaves[bucket * 2] = this.leaves[bucket * 2]! + a;
    this.leaves[bucket * 2 + 1] = this.leaves[bucket * 2 + 1]! + b;
  }
}

export class MerkleForest {
  /** The sums `a` and `b` of each leaf, interleaved. */
  readonly #sums: Uint32Array = new Uint32Array(leafCount * 2);
  /** The same per slot, to speed up inner nodes. */
  readonly #slotSums: Uint32Array = new Uint32Array(slotCount * 2);
  readonly #stale: Uint8Array = new Uint8Array(slotCount).fill(written);
  /** When the published hash of each slot began. */
  readonly #hashedAt: Float64Array = new Float64Array(slotCount).fill(Number.NEGATIVE_INFINITY);
  /** Slots whose leaves may be nonzero; the others need no clearing. */
  readonly #filled: Uint8Array = new Uint8Array(slotCount);
  /** Slots whose rows were read in full and verified when last hashed. */
  readonly #verified: Uint8Array = new Uint8Array(slotCount);

  /** Marks a slot as stale. The only call on the write path. */
  mark(slot: number): void {
    this.#stale[slot] = written;
  }

  /** Marks the slots in [`first`, `end`) as stale. */
  markRange(first: number, end: number): void {
    this.#stale.fill(written, first, end);
  }

  /** Call this before the slots are read. It voids any `SlotHash` of theirs that is not published yet. */
  beginHashing({ first, end }: SlotRange): void {
    for (let slot = first; slot < end; slot++) if (this.#stale[slot] === written) this.#stale[slot] = hashing;
  }

  /** Returns true if a hash in progress would not be fresh: it began too early, and its slot has been written since. */
  isOutdated({ slot, beganAt }: SlotHash, since: number): boolean {
    return beganAt <= since && this.#stale[slot] === written;
  }

  isMarked(slot: number): boolean {
    return this.#stale[slot] !== clean;
  }

  /** Returns true if any of the slots has been hashed and not written since. */
  hasUnmarked({ first, end }: SlotRange): boolean {
    for (let slot = first; slot < end; slot++) {
      if (this.#stale[slot] === clean && this.#hashedAt[slot]! >= 0) return true;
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
      const isRecent = at > since || ((at === since || at > unmarkedSince) && stale[slot] === clean);
      if ((isRecent && (!requireVerified || verified[slot] === 1)) === wanted) return slot;
    }
    return end;
  }

  /** Replaces a slot's leaves, once all its rows have been added. */
  publish({ slot, leaves, beganAt, isVerified }: SlotHash): void {
    this.#sums.set(leaves, slot * BUCKETS_PER_SLOT * 2);
    this.#filled[slot] = 1;
    let a = 0;
    let b = 0;
    for (let at = 0; at < leaves.length; at += 2) {
      a = (a + leaves[at]!) | 0;
      b = (b + leaves[at + 1]!) | 0;
    }
    this.#slotSums[slot * 2] = a;
    this.#slotSums[slot * 2 + 1] = b;
    this.#hashedAt[slot] = beganAt;
    this.#verified[slot] = isVerified ? 1 : 0;
    if (this.#stale[slot] === hashing) this.#stale[slot] = clean;
  }

  /** Records a whole range of slots as hashed and empty. Most slots of a small data set are. */
  empty({ first, end }: SlotRange, now: number, isVerified: boolean): void {
    if (first >= end) return;
    for (let slot = first; slot < end; slot++) {
      if (this.#stale[slot] === hashing) this.#stale[slot] = clean;
      if (this.#filled[slot] === 0) continue;
      this.#filled[slot] = 0;
      this.#sums.fill(0, slot * BUCKETS_PER_SLOT * 2, (slot + 1) * BUCKETS_PER_SLOT * 2);
    }
    this.#slotSums.fill(0, first * 2, end * 2);
    this.#hashedAt.fill(now, first, end);
    this.#verified.fill(isVerified ? 1 : 0, first, end);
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
