/**
 * An incremental merge sort, which lets a large sort yield to other work. Added items are sorted in runs of a
 * few hundred, and `step` merges pairs of runs until one is left.
 */

export const RUN_ITEMS = 512;

export class MergeSort<T> {
  readonly #compare: (one: T, other: T) => number;
  #unsorted: T[] = [];
  /** Sorted runs, shortest first. */
  #runs: T[][] = [];
  /** The two runs being merged, the position in each, and the output. */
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
    if (this.#unsorted.length >= RUN_ITEMS) this.#finishRun();
  }

  #finishRun(): void {
    if (this.#unsorted.length > 0) this.#runs.push(this.#unsorted.sort(this.#compare));
    this.#unsorted = [];
  }

  /** Merges up to `items` more items. Returns all items in order once the sort is complete. */
  step(items: number): T[] | undefined {
    this.#finishRun();
    for (let left = items; left > 0; left -= this.#merge(left)) {
      if (this.#merged.length > 0) continue;
      if (this.#runs.length < 2) return this.#runs[0] ?? [];
      [this.#left, this.#right] = this.#runs.splice(0, 2) as [T[], T[]];
      this.#merged = new Array(this.#left.length + this.#right.length);
    }
    return undefined;
  }

  #merge(items: number): number {
    const left = this.#left;
    const right = this.#right;
    const merged = this.#merged;
    const compare = this.#compare;
    let leftAt = this.#leftAt;
    let rightAt = this.#rightAt;
    const first = leftAt + rightAt;
    const end = Math.min(first + items, merged.length);
    for (let at = first; at < end; at++) {
      const isLeft =
        rightAt === right.length || (leftAt < left.length && compare(left[leftAt]!, right[rightAt]!) <= 0);
      merged[at] = isLeft ? left[leftAt++]! : right[rightAt++]!;
    }
    if (end === merged.length) {
      this.#runs.push(merged);
      this.#merged = [];
      this.#left = [];
      this.#right = [];
      leftAt = 0;
      rightAt = 0;
    }
    this.#leftAt = leftAt;
    this.#rightAt = rightAt;
    return end - first;
  }
}
