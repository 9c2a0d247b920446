/**
 * A leader's record of its own partitions for their loans (docs/internals/wide-requests.md). It counts their requests, by which
 * the wide leader decides whether to keep a loan, and knows which loans may end with a delivery.
 */

import type { Condition } from '../../../execution/batches/job.ts';
import { returnedFor } from '../../../execution/remote/returned-request.ts';
import type { LoanReport, ReturnedLoan } from '../../environment.ts';
import type { Draft } from '../draft.ts';
import type { Job } from '../job.ts';

/** The most that the recent requests for a partition count, in either direction. */
export const BALANCE_MAX = 16;

/** A loan that this leader has granted while the partition was its own, and that has not been asked for again. */
interface ReturnableLoan {
  readonly id: number;
  /** Until this monotonic time, it is expected to end with its first delivery. */
  briefUntil: number;
}

export class Lender {
  /** The units whose recall is in flight. Lending one again removes it, which voids the reply. */
  readonly recalled: Set<number> = new Set();
  readonly #draft: Draft;
  /** By unit: the requests since its last recall. */
  readonly #requests: Uint8Array;
  /** By unit. An entry outlasts its loan, until the unit is lent again. */
  readonly #returnable: Map<number, ReturnableLoan> = new Map();
  /** The brief loans for whose end a job waits. */
  readonly #awaited: Set<number> = new Set();

  constructor(draft: Draft) {
    this.#draft = draft;
    this.#requests = new Uint8Array(2 * draft.environment.context.topology.partitionCount);
  }

  count(unit: number): void {
    if (this.#requests[unit]! < BALANCE_MAX) this.#requests[unit]!++;
  }

  /**
   * Call it just before a loan is logged. Returns the unit's requests since its last report.
   *
   * A delivery returns a loan without a confirmation of the sender's ballot. So it may do that only if nobody has asked for the
   * unit since: a deposed wide leader could otherwise return a loan that its successor is using.
   */
  grant(unit: number, id: number | undefined): number {
    const { state, replica, environment } = this.#draft;
    const requests = this.#requests[unit]!;
    this.recalled.delete(unit);
    if (id !== undefined) this.#requests[unit] = 0;
    if (id !== undefined && !state.loans.has(unit)) {
      const isBrief = requests > 0 && !environment.context.topology.hasSites;
      this.#returnable.set(unit, {
        id,
        briefUntil: isBrief ? environment.context.now() + replica.retryMs : 0,
      });
    } else if (this.#returnable.get(unit)?.id !== id) this.#returnable.delete(unit);
    return requests;
  }

  /** Returns the units that a delivery gives back. The other loans end by a recall. */
  unitsReturnedBy(returned: readonly ReturnedLoan[]): number[] {
    const { loans } = this.#draft.state;
    return returned
      .filter(([unit, id]) => loans.has(unit) && this.#returnable.get(unit)?.id === id)
      .map(([unit]) => unit);
  }

  /**
   * Returns what a request for a lent unit waits for, if the loan is likely to end soon. Returning the request instead would cost
   * an entry, and another when its origin next sends one for that unit to the wide leader.
   * @throws ReturnedRequest if the job has waited too long. The loans of its partitions may overlap for ever, so it must run at
   *   the wide leader.
   */
  endOfBriefLoan(unit: number, job: Job): Condition | undefined {
    if (!this.#isBrief(unit)) return undefined;
    const { replica, environment } = this.#draft;
    const now = environment.context.now();
    job.awaitsLoansUntil ??= now + replica.retryMs;
    if (now >= job.awaitsLoansUntil) throw returnedFor('cross-group');
    this.#awaited.add(unit);
    return () => !this.#isBrief(unit);
  }

  #isBrief(unit: number): boolean {
    const { state, environment } = this.#draft;
    return state.loans.has(unit) && environment.context.now() < (this.#returnable.get(unit)?.briefUntil ?? 0);
  }

  /** True if a job waits for a loan. One without a delivery ends only by a recall. */
  get hasAwaitedLoans(): boolean {
    for (const unit of this.#awaited) if (!this.#isBrief(unit)) this.#awaited.delete(unit);
    return this.#awaited.size > 0;
  }

  /** The wide leader has answered a recall by keeping the loan. */
  kept(unit: number): void {
    const loan = this.#returnable.get(unit);
    if (loan !== undefined) loan.briefUntil = 0;
  }

  /** Begins the recall of a loan. */
  recall(unit: number, epoch: number): LoanReport {
    const { topology, replica } = this.#draft.environment.context;
    const first = topology.read.firstSlotOf(unit >> 1);
    const requests = this.#requests[unit]!;
    const changes = replica.unloggedChanges.subarray(first, first + topology.read.slotsPerPartition);
    this.#requests[unit] = 0;
    this.recalled.add(unit);
    return [unit, epoch, requests, changes.reduce((a, b) => Math.max(a, b))];
  }
}
