/** The distribution of YCSB's keys. */

const exponent = 0.99;

/** Draws ranks from 0 to `count` - 1, each with a probability proportional to 1 / (rank + 1)^0.99. */
export class Zipf {
  readonly #cumulative: Float64Array;

  constructor(count: number) {
    let sum = 0;
    this.#cumulative = Float64Array.from({ length: count }, (_, rank) => {
      sum += (rank + 1) ** -exponent;
      return sum;
    });
  }

  /** @param unit uniform in [0, 1) */
  rankOf(unit: number): number {
    const cumulative = this.#cumulative;
    const drawn = unit * cumulative.at(-1)!;
    let [low, high] = [0, cumulative.length - 1];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (cumulative[middle]! <= drawn) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
