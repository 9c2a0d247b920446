/**
 * Counts the requests that an owner has served for each partition since it last reported that count to the wide leader, with a loan or
 * a recall. The wide leader weighs the count against the requests that need the loan, and so decides how long to keep it.
 */

import type { LoanKey } from '../loan-key.ts';

/**
 * The limit on a partition's count, and on the magnitude of its balance at the wide leader. Without it, a long history of one kind of
 * request would outweigh the other kind long after the workload has changed.
 */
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
