/**
 * Tracks the approximate minimum of a multiset of times, which are added and removed in any order.
 *
 * Times are counted in four-second buckets, and the oldest is in the first non-empty bucket. A heap would be
 * exact, but would need an entry per time.
 */

/** Bucket width in milliseconds, which bounds the error of `oldest`. */
const bucketMs = 4096;

export class OldestTime {
  readonly #buckets: Map<number, number> = new Map();
  #oldestBucket = Number.POSITIVE_INFINITY;
  #oldestKnown = true;
  size = 0;

  add(time: number): void {
    const bucket = Math.floor(time / bucketMs);
    this.#buckets.set(bucket, (this.#buckets.get(bucket) ?? 0) + 1);
    if (bucket < this.#oldestBucket) this.#oldestBucket = bucket;
    this.size++;
  }

  clear(): void {
    this.#buckets.clear();
    this.#oldestKnown = false;
    this.size = 0;
  }

  remove(time: number): void {
    const bucket = Math.floor(time / bucketMs);
    const count = this.#buckets.get(bucket);
    if (count === undefined) return;
    this.size--;
    if (count > 1) {
      this.#buckets.set(bucket, count - 1);
      return;
    }
    this.#buckets.delete(bucket);
    // Recompute lazily, since buckets empty in any order while hints are delivered.
    if (bucket === this.#oldestBucket) this.#oldestKnown = false;
  }

  /**
   * Returns the oldest time in milliseconds, rounded down by up to four seconds, or undefined if there is
   * none.
   */
  oldest(): number | undefined {
    if (this.#buckets.size === 0) {
      this.#oldestBucket = Number.POSITIVE_INFINITY;
      this.#oldestKnown = true;
      return undefined;
    }
    if (!this.#oldestKnown) {
      let oldest = Number.POSITIVE_INFINITY;
      for (const bucket of this.#buckets.keys()) if (bucket < oldest) oldest = bucket;
      this.#oldestBucket = oldest;
      this.#oldestKnown = true;
    }
    return this.#oldestBucket * bucketMs;
  }
}
