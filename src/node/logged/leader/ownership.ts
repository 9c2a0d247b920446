/**
 * Decides whether a leader may access a key: does its group serve the key's partition now? Normally the group owns the
 * partition and has not lent it, and the answer comes from this file. The code in `wide/` is involved only if the partition is
 * lent, or must be borrowed. See docs/internals/wide-requests.md.
 */

import { isLoggedPolicy } from '../../../policy/policy.ts';
import { slotOf, WIDE_SLOT } from '../../../ring/slots.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import type { Condition } from '../../execution/batches/job.ts';
import type { ExecutionLane } from '../../execution/dependencies.ts';
import { returnedFor } from '../../execution/remote/returned-request.ts';
import type { KeyState } from '../../execution/transactions/transaction-view.ts';
import type { LoggedLane } from '../dependencies.ts';
import { feedSlotOf } from '../feed/feed-writes.ts';
import { slotsOfDatabases } from '../layout.ts';
import { loanKeyOf } from '../loan-key.ts';
import type { Draft } from './draft.ts';
import type { Job } from './job.ts';
import { RequestCounts } from './request-counts.ts';
import { backlogError, congestedGroupsOf } from './wide/backlog.ts';
import { Borrower } from './wide/borrower.ts';
import { Lender } from './wide/lender.ts';

/** Says whether a key belongs to this group or is borrowed. A condition means that the job must wait, and then ask again. */
type Access = 'own' | 'borrowed' | Condition;

export class Ownership {
  readonly requests: RequestCounts;
  readonly lender: Lender;
  /** Undefined until this leader first borrows, delivers rows or answers a recall. Most leaders never do. */
  borrower: Borrower | undefined = undefined;
  readonly #draft: Draft;
  /** The ids of the groups for which too many rows are undelivered. */
  #congested: readonly number[] = [];
  #tickedAt: number;

  constructor(draft: Draft) {
    const { context } = draft.environment;
    this.#draft = draft;
    this.requests = new RequestCounts(context.topology.partitionCount);
    this.lender = new Lender(draft, this.requests);
    this.#tickedAt = context.now();
  }

  ensureBorrower(): Borrower {
    this.borrower ??= new Borrower(this.#draft, this.requests, this.#tickedAt);
    return this.borrower;
  }

  /**
   * Checks a job's access to one key.
   * @throws CodedError if the job must run at another group, or cannot run at all
   */
  access(lane: LoggedLane, job: Job, state: KeyState): Access {
    return this.#access(lane, job, rowKeySlot(state.rowKey), state);
  }

  /**
   * Checks a job's access to all partitions of some databases. Returns the condition that the job must wait for, if any.
   * @throws CodedError as `access` does
   */
  claim(lane: LoggedLane, job: Job, databases: ReadonlySet<number>): Condition | undefined {
    const awaited: Condition[] = [];
    for (const slot of slotsOfDatabases(lane, databases)) {
      const access = this.#access(lane, job, slot, undefined);
      if (typeof access === 'function') awaited.push(access);
      this.borrower?.keepFor(job, loanKeyOf(lane, slot));
    }
    return awaited.length === 0 ? undefined : () => awaited.every((isOver) => isOver());
  }

  /** @param state undefined if the job needs all keys of the slot's partition */
  #access(lane: LoggedLane, job: Job, slot: number, state: KeyState | undefined): Access {
    const { layout } = this.#draft.environment;
    const { group } = this.#draft.replica;
    const plan = lane.plans.of(slot);
    const owner = layout.ownerOf(plan);
    if (this.#congested.length > 0 && !job.operation.isReadOnly) {
      const recipient = owner === group ? layout.mirrorOf(plan) : owner;
      if (recipient !== undefined && this.#congested.includes(recipient.id)) throw backlogError(recipient);
    }
    // The origin chose this group by one of the job's keys. If that key is served elsewhere, the origin must choose again. If
    // another key is, the request is wide.
    const isRouted =
      state === undefined ? slot === slotOf(job.operation.key) : state.key === job.operation.key;
    if (owner === group) {
      const access = this.#draft.state.accessTo(lane, slot, group, layout);
      // Coordinators update a leaderless key without the log, except while its partition is lent. To keep them from racing
      // with a job that may write such a key, the group borrows the partition from itself.
      const needsLoan = !(
        state === undefined ||
        isLoggedPolicy(state.policy, lane.n) ||
        job.operation.isReadOnly
      );
      if (access === 'lent') {
        const hasEnded = needsLoan ? undefined : this.lender.endOfBriefLoan(loanKeyOf(lane, slot), job);
        if (hasEnded === undefined) throw returnedFor(isRouted ? 'lent' : 'wide');
        return hasEnded;
      }
      if (access === 'awaited') return this.#endOfHandover(lane, slot);
      if (!needsLoan) return 'own';
    }
    const loanKey = loanKeyOf(lane, slot);
    const loan = this.borrower?.access(lane, job, loanKey, state?.rowKey);
    if (loan === 'held') return owner === group ? 'own' : (this.#awaitFeedSlot(lane) ?? 'borrowed');
    if (loan !== undefined) return loan;
    // Only the wide leader borrows, and only for a request that its origin has addressed to the wide leader. Any other request is
    // returned, so that the origin can route it again.
    const isWideGroup = layout.ownerOf(lane.plans.of(WIDE_SLOT)) === group;
    if (owner === undefined || !isWideGroup || !job.attempt.mayBorrow)
      throw returnedFor(isRouted && owner !== group ? 'moved' : 'wide');
    return this.ensureBorrower().borrow(lane, job, loanKey, owner, state?.rowKey);
  }

  /** A job with only borrowed keys needs a partition of this group too, for its record in the change feed. */
  #awaitFeedSlot({ scope }: LoggedLane): Condition | undefined {
    const draft = this.#draft;
    const { epoch } = draft.state;
    if (!draft.environment.context.policies.feed.isOn || scope === 'site' || feedSlotOf(draft) !== undefined)
      return undefined;
    return () => draft.state.epoch !== epoch || feedSlotOf(draft) !== undefined;
  }

  #endOfHandover(lane: LoggedLane, slot: number): Condition {
    const { state, replica, environment } = this.#draft;
    const { group } = replica;
    const { layout } = environment;
    return () => state.accessTo(lane, slot, group, layout) !== 'awaited';
  }

  /** Counts a job that has run as a request for the partition of each of its keys. */
  used(lane: ExecutionLane, job: Job, keys: readonly KeyState[]): void {
    if (this.borrower?.hasLoans === true) this.borrower.used(lane, job, keys);
    else for (const { rowKey } of keys) this.requests.add(loanKeyOf(lane, rowKeySlot(rowKey)));
  }

  tick(now: number): void {
    this.#tickedAt = now;
    this.borrower?.tick(now);
    this.#congested = congestedGroupsOf(this.#draft.state);
  }
}
