/**
 * Sums two quantities by name over a random sample, in bounded memory, and merges the sums of several members into estimates with
 * margins of error.
 *
 * A sample consists of *units*: single accesses, or segments of storage. The variance of an estimate follows from the sum, and the sum
 * of squares, of what each unit has contributed.
 *
 * A full table drops its smaller half, as in lossy counting. What a name may have lost in that way is
 * added to its margin.
 */

import type { ByteString } from '../../base/bytes.ts';

/** Reads and writes, or keys and bytes. Names are ranked by the sum of both. */
export type Pair = readonly [number, number];

/** Estimates a member's total from the sum of its sampled units and the sum of their squares. */
export interface Estimator {
  /** The factor between the sum and the estimate. */
  readonly scale: number;
  varianceOf(sum: number, squares: number): number;
}

/** One member's estimate. */
export interface Share {
  readonly values: Pair;
  readonly variances: Pair;
  /** By how much the values may be too low, because the name was dropped. */
  readonly lost: Pair;
}

/** What a member reports. */
export interface Summary {
  readonly total: Share;
  readonly shares: readonly (readonly [name: ByteString, share: Share])[];
  /** The most that any name which is not listed may have. */
  readonly unlisted: Pair;
}

/** The cluster's estimate. The true values are within the margins with a confidence of about 95 %. */
export interface Estimate {
  readonly values: Pair;
  readonly margins: Pair;
}

const namesMax = 10_000;
const listedMax = 1000;
/** The 97.5th percentile of the normal distribution. */
const z95 = 1.96;
const zero: Pair = [0, 0];

function pairOf(each: (at: 0 | 1) => number): Pair {
  return [each(0), each(1)];
}

function rankOf([first, second]: Pair): number {
  return first + second;
}

class Sums {
  readonly sums: [number, number] = [0, 0];
  readonly lost: Pair;
  /** Of the units before `#unit`. */
  readonly #squares: [number, number] = [0, 0];
  readonly #inUnit: [number, number] = [0, 0];
  #unit = 0;

  constructor(lost: Pair) {
    this.lost = lost;
  }

  add(unit: number, first: number, second: number): void {
    const inUnit = this.#inUnit;
    if (unit !== this.#unit) {
      this.#squares[0] += inUnit[0] ** 2;
      this.#squares[1] += inUnit[1] ** 2;
      inUnit[0] = inUnit[1] = 0;
      this.#unit = unit;
    }
    inUnit[0] += first;
    inUnit[1] += second;
    this.sums[0] += first;
    this.sums[1] += second;
  }

  share({ scale, varianceOf }: Estimator): Share {
    return {
      values: pairOf((at) => this.sums[at] * scale),
      variances: pairOf((at) => varianceOf(this.sums[at], this.#squares[at] + this.#inUnit[at] ** 2)),
      lost: pairOf((at) => this.lost[at] * scale),
    };
  }
}

export class Tally {
  readonly #total = new Sums(zero);
  readonly #byName: Map<ByteString, Sums> = new Map();
  #unlisted: Pair = zero;

  /** @param unit identifies the unit, whose amounts must be added consecutively */
  add(unit: number, name: ByteString, first: number, second: number): void {
    let sums = this.#byName.get(name);
    if (sums === undefined) {
      if (this.#byName.size >= namesMax) this.#keepLargest(namesMax / 2);
      sums = new Sums(this.#unlisted);
      // A copy, because a substring keeps the whole key in memory.
      this.#byName.set(Buffer.from(name, 'latin1').toString('latin1'), sums);
    }
    sums.add(unit, first, second);
    this.#total.add(unit, first, second);
  }

  #keepLargest(count: number): void {
    const ranked = [...this.#byName].sort(([, a], [, b]) => rankOf(b.sums) - rankOf(a.sums));
    for (const [name, { sums, lost }] of ranked.slice(count)) {
      this.#byName.delete(name);
      this.#unlisted = pairOf((at) => Math.max(this.#unlisted[at], sums[at] + lost[at]));
    }
  }

  summary(estimator: Estimator): Summary {
    this.#keepLargest(listedMax);
    return {
      total: this.#total.share(estimator),
      shares: [...this.#byName].map(([name, sums]) => [name, sums.share(estimator)]),
      unlisted: pairOf((at) => this.#unlisted[at] * estimator.scale),
    };
  }
}

/** The members sample independently, so their variances add up. */
function estimateOf(shares: readonly Share[]): Estimate {
  const sum = (field: keyof Share, at: 0 | 1): number =>
    shares.reduce((all, share) => all + share[field][at], 0);
  return {
    values: pairOf((at) => sum('values', at)),
    margins: pairOf((at) => z95 * Math.sqrt(sum('variances', at)) + sum('lost', at)),
  };
}

export function mergedTotal(summaries: readonly Summary[]): Estimate {
  return estimateOf(summaries.map(({ total }) => total));
}

/** Returns the estimates of the `listedMax` largest names, largest first. */
export function mergedNames(summaries: readonly Summary[]): (Estimate & { readonly name: ByteString })[] {
  const ranks = new Map<ByteString, number>();
  for (const { shares } of summaries)
    for (const [name, { values }] of shares) ranks.set(name, (ranks.get(name) ?? 0) + rankOf(values));
  const members = summaries.map(({ shares, unlisted }) => ({
    byName: new Map(shares),
    absent: { values: zero, variances: zero, lost: unlisted },
  }));
  return [...ranks]
    .sort(([one, a], [other, b]) => b - a || (one < other ? -1 : 1))
    .slice(0, listedMax)
    .map(([name]) => ({
      name,
      ...estimateOf(members.map(({ byName, absent }) => byName.get(name) ?? absent)),
    }));
}
