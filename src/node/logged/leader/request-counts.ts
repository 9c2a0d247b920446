/**
 * Counts the recent requests for each partition that a leader serves. When the group lends a partition, the wide leader weighs
 * this count against the requests that need the loan, and so decides how long to keep it.
 */

import type { LoanKey } from '../loan-key.ts';

/** The limit on a partition's count, and on its balance at the wide leader. It lets a change of the workload show quickly. */
export const BALANCE_MAX = 16;

export class RequestCounts {
  /** The counts, indexed by loan key. */
  readonly #counts: Uint8Array;

  constructor(partitionCount: number) {
    this.#counts = new Uint8Array(2 * partitionCount);
  }

  add(loanKey: LoanKey): void {
    if (this.#counts[loanKey]! < BALANCE_MAX) this.#counts[loanKey]!++;
  }

  of(loanKey: LoanKey): number {
    return this.#counts[loanKey]!;
  }

  /** Call it once the count has been reported to the wide leader. */
  reset(loanKey: LoanKey): void {
    this.#counts[loanKey] = 0;
  }
}
