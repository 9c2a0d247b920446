/**
 * An incremental merge sort, which lets a large sort yield to other work. Added items are sorted in runs of a
 * few thousand, and `step` merges pairs of runs until one is left.
 */

const runItems = 4096;

export class MergeSort<T> {
  readonly #compare: (one: T, other: T) => number;
  #unsorted: T[] = [];
  /** Sorted runs, shortest first. */
  #runs: T[][] = [];
  /** The two runs being merged, the position in each, and the output so far. */
  #left: T[] = [];
  #right: T[] = [];
  #leftAt = 0;
  #rightAt = 0;
  #merged: T[] = [];

  /** @param compare called at least once for every pair of items that end up adjacent */
  constructor(compare: (one: T, other: T) => number) {
    this.#compare = compare;
  }

  add(items: readonly T[]): void {
    for (const item of items) this.#unsorted.push(item);
    if (this.#unsorted.length >= runItems) this.#finishRun();
  }

  #finishRun(): void {
    if (this.#unsorted.length > 0) this.#runs.push(this.#unsorted.sort(this.#compare));
    this.#unsorted = [];
  }

  /** Merges about `items` more items. Returns all items in order once the sort is complete. */
  step(items: number): T[] | undefined {
    this.#finishRun();
    for (let left = items; left > 0; left -= this.#merge(left)) {
      if (this.#merged.length > 0) continue;
      if (this.#runs.length < 2) return this.#runs[0] ?? [];
      [this.#left, this.#right] = this.#runs.splice(0, 2) as [T[], T[]];
    }
    return undefined;
  }

  #merge(items: number): number {
    const [left, right, merged, compare] = [this.#left, this.#right, this.#merged, this.#compare];
    const before = merged.length;
    let [leftAt, rightAt] = [this.#leftAt, this.#rightAt];
    for (const end = before + items; merged.length < end; ) {
      if (leftAt === left.length || rightAt === right.length) break;
      merged.push(compare(left[leftAt]!, right[rightAt]!) <= 0 ? left[leftAt++]! : right[rightAt++]!);
    }
    if (leftAt === left.length || rightAt === right.length) {
      while (leftAt < left.length) merged.push(left[leftAt++]!);
      while (rightAt < right.length) merged.push(right[rightAt++]!);
      this.#runs.push(merged);
      this.#merged = [];
      this.#left = [];
      this.#right = [];
      [leftAt, rightAt] = [0, 0];
    }
    this.#leftAt = leftAt;
    this.#rightAt = rightAt;
    return merged.length - before;
  }
}
