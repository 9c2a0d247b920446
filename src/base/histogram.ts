/**
 * A log-linear latency histogram with the bucket scheme of HdrHistogram (Gil Tene). Recording takes a few
 * instructions and never allocates. Each power of two from one microsecond to about an hour has eight buckets
 * by default, so a percentile overestimates by at most 12.5%.
 */

const valueMax = 2 ** 32 - 1;

/** Records integer microseconds from 0 to 2^32 - 1. Larger values are clamped. */
export class Histogram {
  readonly #detailBits: number;
  readonly #counts: Float64Array;
  #total = 0;
  #sum = 0;
  #max = 0;

  /** @param detailBits precision: a percentile overestimates by at most one part in 2^detailBits */
  constructor(detailBits = 3) {
    this.#detailBits = detailBits;
    this.#counts = new Float64Array((32 - detailBits + 1) << detailBits);
  }

  /** Records a value `times` times. A negative value, which no clock should produce, counts as 0. */
  record(microseconds: number, times = 1): void {
    const value = microseconds < 0 ? 0 : microseconds > valueMax ? valueMax : Math.floor(microseconds);
    this.#counts[bucketOf(value, this.#detailBits)]! += times;
    this.#total += times;
    this.#sum += value * times;
    if (value > this.#max) this.#max = value;
  }

  /** The number of recorded values. */
  get total(): number {
    return this.#total;
  }

  /** The sum of the recorded values, in microseconds. */
  get sum(): number {
    return this.#sum;
  }

  /** The exact largest recorded value, in microseconds. */
  get max(): number {
    return this.#max;
  }

  /**
   * Returns the value at `quantile` (0 to 1) in microseconds, rounded up to its bucket's upper bound but
   * capped at `max`. Returns 0 if the histogram is empty.
   */
  percentile(quantile: number): number {
    if (this.#total === 0) return 0;
    const rank = Math.max(1, Math.ceil(quantile * this.#total));
    let seen = 0;
    for (let i = 0; i < this.#counts.length; i++) {
      seen += this.#counts[i]!;
      if (seen >= rank) return Math.min(bucketEnd(i, this.#detailBits), this.#max);
    }
    return this.#max;
  }

  /**
   * Returns the number of values in buckets entirely at or below `microseconds`, for cumulative Prometheus
   * buckets.
   */
  countUpTo(microseconds: number): number {
    let seen = 0;
    for (let i = 0; i < this.#counts.length; i++) {
      if (bucketEnd(i, this.#detailBits) > microseconds) break;
      seen += this.#counts[i]!;
    }
    return seen;
  }

  reset(): void {
    this.#counts.fill(0);
    this.#total = 0;
    this.#sum = 0;
    this.#max = 0;
  }
}

function bucketOf(value: number, detailBits: number): number {
  const detail = 1 << detailBits;
  if (value < detail) return value;
  const shift = 31 - Math.clz32(value) - detailBits;
  return (shift + 1) * detail + ((value >>> shift) & (detail - 1));
}

/** Returns the inclusive upper bound of a bucket. */
function bucketEnd(index: number, detailBits: number): number {
  const detail = 1 << detailBits;
  if (index < detail) return index;
  const shift = Math.floor(index / detail) - 1;
  return (detail + (index % detail) + 1) * 2 ** shift - 1;
}
