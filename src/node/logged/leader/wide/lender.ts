/**
 * A leader's record of its own partitions for their loans (docs/internals/wide-requests.md). It counts their requests, by which
 * the wide leader decides whether to keep a loan, and knows which loans may end with a delivery.
 */

import type { Condition } from '../../../execution/batches/job.ts';
import { returnedFor } from '../../../execution/remote/returned-request.ts';
import type { LoanReport, ReturnedLoan } from '../../environment.ts';
import { type LoanKey, partitionOf } from '../../loan-key.ts';
import type { Draft } from '../draft.ts';
import type { Job } from '../job.ts';
import type { RequestCounts } from '../request-counts.ts';

/** A loan that this leader has granted while the partition was its own, and that has not been asked for again. */
interface ReturnableLoan {
  readonly id: number;
  /** Until this monotonic time, it is expected to end with its first delivery. */
  briefUntil: number;
}

export class Lender {
  /** The partitions whose recall is in flight. Lending one again removes it, which voids the reply. */
  readonly recalled: Set<LoanKey> = new Set();
  readonly #draft: Draft;
  readonly #requests: RequestCounts;
  /** By partition. An entry outlasts its loan, until the partition is lent again. */
  readonly #returnable: Map<LoanKey, ReturnableLoan> = new Map();
  /** The brief loans for whose end a job waits. */
  readonly #awaited: Set<LoanKey> = new Set();

  constructor(draft: Draft, requests: RequestCounts) {
    this.#draft = draft;
    this.#requests = requests;
  }

  /**
   * Call it just before a loan is logged. Returns the partition's requests since its last report.
   *
   * A delivery returns a loan without a confirmation of the sender's ballot. So it may do that only if nobody has asked for the
   * partition since: a deposed wide leader could otherwise return a loan that its successor is using.
   */
  grant(loanKey: LoanKey, id: number | undefined): number {
    const { state, replica, environment } = this.#draft;
    const requests = this.#requests.of(loanKey);
    this.recalled.delete(loanKey);
    if (id !== undefined) this.#requests.reset(loanKey);
    if (id !== undefined && !state.loans.has(loanKey)) {
      const isBrief = requests > 0 && !environment.context.topology.hasSites;
      this.#returnable.set(loanKey, {
        id,
        briefUntil: isBrief ? environment.context.now() + replica.retryMs : 0,
      });
    } else if (this.#returnable.get(loanKey)?.id !== id) this.#returnable.delete(loanKey);
    return requests;
  }

  /** Returns the partitions that a delivery gives back. The other loans end by a recall. */
  loanKeysReturnedBy(returned: readonly ReturnedLoan[]): LoanKey[] {
    const { loans } = this.#draft.state;
    return returned
      .filter(([loanKey, id]) => loans.has(loanKey) && this.#returnable.get(loanKey)?.id === id)
      .map(([loanKey]) => loanKey);
  }

  /**
   * Returns what a request for a lent partition waits for, if the loan is likely to end soon. Returning the request instead would cost
   * an entry, and another when its origin next sends one for that partition to the wide leader.
   * @throws ReturnedRequest if the job has waited too long. The loans of its partitions may overlap for ever, so it must run at
   *   the wide leader.
   */
  endOfBriefLoan(loanKey: LoanKey, job: Job): Condition | undefined {
    if (!this.#isBrief(loanKey)) return undefined;
    const { replica, environment } = this.#draft;
    const now = environment.context.now();
    job.awaitsLoansUntil ??= now + replica.retryMs;
    if (now >= job.awaitsLoansUntil) throw returnedFor('wide');
    this.#awaited.add(loanKey);
    return () => !this.#isBrief(loanKey);
  }

  #isBrief(loanKey: LoanKey): boolean {
    const { state, environment } = this.#draft;
    return (
      state.loans.has(loanKey) && environment.context.now() < (this.#returnable.get(loanKey)?.briefUntil ?? 0)
    );
  }

  /** True if a job waits for a loan. One without a delivery ends only by a recall. */
  get hasAwaitedLoans(): boolean {
    for (const loanKey of this.#awaited) if (!this.#isBrief(loanKey)) this.#awaited.delete(loanKey);
    return this.#awaited.size > 0;
  }

  /** The wide leader has answered a recall by keeping the loan. */
  kept(loanKey: LoanKey): void {
    const loan = this.#returnable.get(loanKey);
    if (loan !== undefined) loan.briefUntil = 0;
  }

  /** Begins the recall of a loan. */
  recall(loanKey: LoanKey, epoch: number): LoanReport {
    const { topology, replica } = this.#draft.environment.context;
    const first = topology.read.firstSlotOf(partitionOf(loanKey));
    const requests = this.#requests.of(loanKey);
    const changes = replica.unloggedChanges.subarray(first, first + topology.read.slotsPerPartition);
    this.#requests.reset(loanKey);
    this.recalled.add(loanKey);
    return [loanKey, epoch, requests, changes.reduce((a, b) => Math.max(a, b))];
  }
}
