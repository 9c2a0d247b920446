/**
 * What a client's request and a part of a read have in common. Both go to the group that serves their key, follow its loans,
 * may read the origin's own rows, and may leave their log in an outage. They have two more phases than other requests:
 *
 * - `admitting`: the request waits for the budget for large values, or for a slow disk (`flow-control.ts`).
 * - `leaderless`: the request runs on leaderless quorums, in an outage or because it accesses a key with siblings (`outages.ts`).
 */

import type { PlanCache } from '../../../quorum/plan.ts';
import type { ReturnReason } from '../../execution/remote/returned-request.ts';
import type { Transaction } from '../../execution/transactions/transaction.ts';
import { roundTripMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import { comparesReplicas } from '../leader/latest-rows.ts';
import { type LoanKey, loanKeyOf } from '../loan-key.ts';
import { LogRequest } from './request.ts';
import type { AttemptDraft, Phase, RequestMode } from './stream-request.ts';

/**
 * How a request may leave its log if its group has no majority and no other site can run it.
 *
 * - `quorums`: the request runs on leaderless quorums, with fallback nodes if its quorum is sloppy.
 * - `split`: a request of several slots that is not linearizable fails with `MajorityDownError`. That allows the command layer to run
 *   the command slot by slot, and so not atomically.
 * - `none`: the request waits or fails. That applies to all linearizable requests, and so under the default policy.
 */
export type Exit = 'quorums' | 'split' | 'none';

/** A request that still finds its partition lent after this number of returns goes to the wide leader, and may borrow. */
const returnsMax = 6;

export abstract class KeyedRequest extends LogRequest {
  /** The replica placement of the site that runs the request, and how often the request has changed its site. */
  plans: PlanCache =
    this.lane.sites?.plans.preferred(this.operation.key, this.operation.policy) ?? this.lane.plans;
  siteChanges = 0;
  /** True if the request goes to the wide leader, and allows it to borrow the partitions of the keys. */
  mayBorrow = false;
  /** True from the owner's report that the partition is lent until the request waits for the wide group, or is sent there. */
  isLoanConfirmed = false;
  /** False if only a leader can execute this read, for example because the origin has already tried it. */
  mayReadLocally = true;
  /** `Replica.unloggedCount` when the request entered its stream; see `mayBeAheadOfLog`. */
  unloggedCount = 0;
  /** True once the request has entered the phase `admitting`, which it does at most once. */
  isAdmitted = false;
  /** The prepared transaction of an update whose keys the origin must know; see `GroupChoice.inspectKeys`. */
  abstract readonly transaction: Transaction | undefined;
  abstract readonly exit: Exit;

  /** Handles a local read that has found a row above `LARGE_BYTES`, while other large values are in flight. */
  abstract onLargeRow(bytes: number): void;

  protected override mayMoveTo(to: Phase): boolean {
    const from = this.phase;
    if (to === 'admitting') return from === 'waiting' || from === 'sent';
    if (to === 'leaderless') return from === 'waiting' || from === 'unsent';
    return super.mayMoveTo(to);
  }

  /** Returns `local` if the origin's replica of the group can serve this read, and otherwise `read`. */
  protected readModeIn(group: Group | undefined): RequestMode {
    if (group === undefined || !this.mayReadLocally || comparesReplicas(this.operation.policy, this.lane))
      return 'read';
    return this.table.replicaOf(group)?.serves(this.lane, this.slot) ? 'local' : 'read';
  }

  protected override enterStream(group: Group, now: number): void {
    this.unloggedCount = this.table.environment.context.replica.unloggedCount;
    super.enterStream(group, now);
  }

  override attempt(now: number): AttemptDraft {
    const attempt = super.attempt(now);
    attempt.mayBorrow = this.mayBorrow;
    // Each repetition may fetch some rows before it fails again. If that counted as progress, the request would never time out.
    attempt.isExtensible &&= this.returnReason !== 'unavailable';
    this.isLoanConfirmed = false;
    return attempt;
  }

  override addReadLoanKeys(loanKeys: LoanKey[]): void {
    if (this.table.environment.layout.groups.size > 1) loanKeys.push(loanKeyOf(this.lane, this.slot));
  }

  /**
   * A partition that is lent and given back again and again could send a request back and forth between its owner and the wide leader
   * until the deadline. After `returnsMax` returns, the request therefore stays with the wide leader, and allows it to borrow. If the
   * group has members in another site, where each return costs a long round trip, it does so from the third return on.
   */
  protected override countReturn(reason: ReturnReason | undefined): boolean {
    const isRepeated = super.countReturn(reason);
    this.isLoanConfirmed = reason === 'lent';
    if (reason === 'wide') this.mayBorrow = true;
    else if (reason === 'lent' && isRepeated)
      this.mayBorrow ||=
        this.returns > returnsMax || roundTripMsOf(this.table.environment.context, this.group!) > 0;
    return isRepeated;
  }

  /** Moves the deadline to at least `deadline`, unless the caller has chosen the timeout. */
  prolong(deadline: number): void {
    if (this.options.timeoutMs === undefined) this.deadline = Math.max(this.deadline, deadline);
  }
}
