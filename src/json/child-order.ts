/**
 * The order of the children of a draft. Each has an *ordinal*: its original position, or a later number if it was added. Consecutive
 * ordinals form a *run*, so the cost of a change depends on the earlier changes, and not on the number of children.
 */

import type { WorkBudget } from './budget.ts';

/** The ordinals from `from` up to `to`. */
type Run = readonly [from: number, to: number];

export class ChildOrder {
  length: number;
  readonly #runs: Run[];
  #nextOrdinal: number;

  constructor(count: number) {
    this.length = this.#nextOrdinal = count;
    this.#runs = [[0, count]];
  }

  /** Returns the run of the child at an index, and its ordinal. At the end, that is the ordinal after the last run. */
  #locate(index: number, budget: WorkBudget): readonly [at: number, ordinal: number] {
    const runs = this.#runs;
    if (index === this.length) return [runs.length - 1, runs.at(-1)![1]];
    budget.spend(runs.length);
    let [at, left] = [0, index];
    for (; left >= runs[at]![1] - runs[at]![0]; at++) left -= runs[at]![1] - runs[at]![0];
    return [at, runs[at]![0] + left];
  }

  /** Returns -1 beyond the end. */
  ordinalAt(index: number, budget: WorkBudget): number {
    return index < this.length ? this.#locate(index, budget)[1] : -1;
  }

  /** Returns the ordinal of the new child. */
  insert(index: number, budget: WorkBudget): number {
    const [at, next] = this.#locate(index, budget);
    const [from, to] = this.#runs[at]!;
    const ordinal = this.#nextOrdinal++;
    if (next === ordinal) this.#runs[at] = [from, to + 1];
    else this.#runs.splice(at, 1, [from, next], [ordinal, ordinal + 1], [next, to]);
    this.length++;
    return ordinal;
  }

  remove(ordinal: number, budget: WorkBudget): void {
    budget.spend(this.#runs.length);
    const at = this.#runs.findIndex(([from, to]) => from <= ordinal && ordinal < to);
    const [from, to] = this.#runs[at]!;
    this.#runs.splice(at, 1, [from, ordinal], [ordinal + 1, to]);
    this.length--;
  }

  /** Visits the children in order. Each of the `separate` ordinals is a run of its own, and no run is empty. */
  forEachRun(separate: Iterable<number>, visit: (from: number, to: number) => void): void {
    const sorted = [...separate].sort((a, b) => a - b);
    for (let [from, to] of this.#runs) {
      for (let at = countBelow(sorted, from); from < to;) {
        const end = sorted[at] === from ? sorted[at++]! + 1 : Math.min(to, sorted[at] ?? to);
        visit(from, end);
        from = end;
      }
    }
  }
}

function countBelow(sorted: readonly number[], value: number): number {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (sorted[middle]! < value) low = middle + 1;
    else high = middle;
  }
  return low;
}
