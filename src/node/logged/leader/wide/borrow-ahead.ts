/**
 * Detects a workload whose scripts keep finding keys in partitions that are not lent, such as a job queue without hash tags.
 *
 * A batch keeps its keys locked while it waits for such a loan (`awaited-loans.ts`), so the queue advances by one batch for each
 * round of loans. The job keys are spread evenly, and nearly every batch would need a round until all partitions are lent. The
 * borrower therefore asks for further partitions once the rounds follow each other closely.
 */

/** The borrower asks for no further partitions once it has this many loans, because each recall reports all loans of an owner. */
export const LOANS_AHEAD_MAX = 1024;
/** The number of rounds in a row after which it borrows ahead. One script seldom needs as many, however many keys it has. */
const roundsMin = 8;
/** Two rounds are in a row if they begin within this many milliseconds. */
const gapMsMax = 250;

export class LoanRounds {
  #count = 0;
  #lastAt = Number.NEGATIVE_INFINITY;

  /** Counts a round of loans for undeclared keys, and returns true if it should borrow ahead. */
  add(now: number): boolean {
    this.#count = now - this.#lastAt <= gapMsMax ? this.#count + 1 : 1;
    this.#lastAt = now;
    return this.#count >= roundsMin;
  }
}
