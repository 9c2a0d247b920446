/**
 * Hedged requests: ask one more replica when the first is slower than usual ("The Tail at Scale", Dean and
 * Barroso 2013). A budget keeps hedging from overloading a cluster that is already slow.
 */

/**
 * A running estimate of the p95 latency in constant space: frugal streaming (Ma, Muthukrishnan and Sandler
 * 2013), with a step proportional to the estimate.
 */
export class ReplyTime {
  /** Milliseconds; 0 before the first sample. */
  p95Ms = 0;

  sample(elapsedMs: number): void {
    if (this.p95Ms === 0) {
      this.p95Ms = elapsedMs;
      return;
    }
    const step = Math.max(0.02, this.p95Ms * 0.05);
    if (elapsedMs > this.p95Ms) this.p95Ms += step * 0.95;
    else this.p95Ms = Math.max(0.02, this.p95Ms - step * 0.05);
  }
}

const balanceMax = 100;
const delayMinMs = 2;
const overdueFactor = 4;

/** A token bucket for hedges: each read earns a fraction of a token, and each hedge spends one. */
export class HedgeBudget {
  readonly #share: number;
  #balance = 1;

  /** @param share the allowed ratio of hedges to reads, from 0 (disabled) to 1 */
  constructor(share: number) {
    this.#share = share;
  }

  earn(): void {
    if (this.#balance < balanceMax) this.#balance += this.#share;
  }

  spend(): boolean {
    if (this.#share === 0 || this.#balance < 1) return false;
    this.#balance--;
    return true;
  }
}

/** Returns how long to wait for a peer before hedging, in milliseconds. */
export function hedgeDelayMs(p95Ms: number): number {
  return Math.max(delayMinMs, p95Ms);
}

/**
 * Returns after how many milliseconds an urgent read hedges regardless of the budget.
 * @param floorMs a delay that is never slow
 * @param spareP95Ms the reply time of the replica that the hedge would ask
 */
export function overdueDelayMs(floorMs: number, spareP95Ms: number): number {
  return floorMs + overdueFactor * spareP95Ms;
}
