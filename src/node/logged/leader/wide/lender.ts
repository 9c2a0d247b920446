/**
 * The owner's side of loans (docs/internals/wide-requests.md). The loans themselves are in the group state. This leader's
 * memory adds which of them a delivery may end, which are expected to end soon, and which are being recalled.
 */

import type { Condition } from '../../../execution/batches/job.ts';
import { returnedFor } from '../../../execution/remote/returned-request.ts';
import type { LoanReport, ReturnedLoan } from '../../environment.ts';
import { type LoanKey, partitionOf } from '../../loan-key.ts';
import type { Draft } from '../draft.ts';
import type { Job } from '../job.ts';
import type { RequestCounts } from '../request-counts.ts';

/** A loan that a delivery may end: this leader granted it while the partition was not lent, and nobody has asked for it since. */
interface ReturnableLoan {
  readonly id: number;
  /** Until this monotonic time, the loan is *brief*: it is expected to end with its first delivery, so requests wait for that. */
  briefUntil: number;
}

export class Lender {
  /** The partitions whose recall is in flight. A new grant removes its partition, so that the old reply cannot end the new loan. */
  readonly recalled: Set<LoanKey> = new Set();
  readonly #draft: Draft;
  readonly #requests: RequestCounts;
  /** The returnable loans. A record outlasts its loan, and is replaced or removed when the partition is lent again. */
  readonly #returnable: Map<LoanKey, ReturnableLoan> = new Map();
  /** The brief loans for whose end a job waits. */
  readonly #awaited: Set<LoanKey> = new Set();

  constructor(draft: Draft, requests: RequestCounts) {
    this.#draft = draft;
    this.#requests = requests;
  }

  /**
   * Call it just before a loan is logged. Returns the number of the partition's requests since its last report.
   *
   * A delivery returns a loan without any confirmation of the sender's ballot. So it may do that only if nobody has asked for
   * the partition since the grant. A deposed wide leader could otherwise return a loan that its successor is using, and the
   * owner and the successor would both write the partition.
   */
  grant(loanKey: LoanKey, id: number | undefined): number {
    const { state, replica, environment } = this.#draft;
    const requests = this.#requests.of(loanKey);
    this.recalled.delete(loanKey);
    if (id !== undefined) this.#requests.reset(loanKey);
    if (id !== undefined && !state.loans.has(loanKey)) {
      // The wide leader subtracts the owner's requests from the partition's balance. If there were any, one wide request is unlikely
      // to make the loan worth keeping, so its first delivery will probably return it.
      const isBrief = requests > 0 && !environment.context.topology.hasSites;
      this.#returnable.set(loanKey, {
        id,
        briefUntil: isBrief ? environment.context.now() + replica.retryMs : 0,
      });
    } else if (this.#returnable.get(loanKey)?.id !== id) this.#returnable.delete(loanKey);
    return requests;
  }

  /** Returns true if the request with this id has taken a partition from this leader, and nobody has asked for it since. */
  isLentBy(loanKey: LoanKey, id: number | undefined): boolean {
    return id !== undefined && this.#returnable.get(loanKey)?.id === id;
  }

  /** Returns the partitions whose loans a delivery may end, of those that it offers. The other loans end by a recall. */
  loanKeysReturnedBy(returned: readonly ReturnedLoan[]): LoanKey[] {
    const { loans } = this.#draft.state;
    return returned
      .filter(([loanKey, id]) => loans.has(loanKey) && this.isLentBy(loanKey, id))
      .map(([loanKey]) => loanKey);
  }

  /**
   * Returns the condition that a brief loan has ended, for which a job then waits, or undefined if the loan is not brief.
   * Waiting is cheaper than returning the job, which costs an entry now, and another when the wide leader later returns a
   * request in turn.
   * @throws ReturnedRequest if the job has waited too long. The loans of its partitions may overlap for ever, so it must run
   *   at the wide leader.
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

  /**
   * True if a job waits for a brief loan. The owner then recalls sooner, because a loan without writes has no delivery to end it.
   */
  get hasAwaitedLoans(): boolean {
    for (const loanKey of this.#awaited) if (!this.#isBrief(loanKey)) this.#awaited.delete(loanKey);
    return this.#awaited.size > 0;
  }

  /** Call it when a loan will outlast its first delivery, as when the wide leader has answered a recall by keeping it. Requests then stop waiting for its end. */
  kept(loanKey: LoanKey): void {
    const loan = this.#returnable.get(loanKey);
    if (loan !== undefined) loan.briefUntil = 0;
  }

  /** Begins the recall of a loan, and returns the report by which the wide leader decides whether to keep it. */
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
