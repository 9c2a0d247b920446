/**
 * Decides whether a leader may access a key, and borrows partitions if it is the wide leader (docs/internals/wide-requests.md).
 * Only the owner logs a loan. A new leader or epoch borrows again, which the owner grants at once.
 */

import { CodedError } from '../../../../base/errors.ts';
import { isLoggedPolicy } from '../../../../policy/policy.ts';
import type { NodeId } from '../../../../ports/transport.ts';
import { slotOf, WIDE_SLOT } from '../../../../ring/slots.ts';
import type { RowKey } from '../../../../rows/key.ts';
import { rowKeySlot } from '../../../../rows/key.ts';
import { INTER_SITE_TRIPS } from '../../../execution/admission/admission.ts';
import type { Condition } from '../../../execution/batches/job.ts';
import type { ExecutionLane } from '../../../execution/dependencies.ts';
import { returnedFor } from '../../../execution/remote/returned-request.ts';
import type { KeyState } from '../../../execution/transactions/transaction-view.ts';
import type { LoggedLane } from '../../dependencies.ts';
import type { LoanReport, ReturnedLoan } from '../../environment.ts';
import { liveCountOf, roundTripMsOf } from '../../environment.ts';
import type { Group } from '../../layout.ts';
import { slotsOfDatabases } from '../../layout.ts';
import { type LoanKey, loanKeyOf } from '../../loan-key.ts';
import { bytesOfRows } from '../../replica/entry.ts';
import type { Draft } from '../draft.ts';
import type { Job, LeaderBatch } from '../job.ts';
import type { CacheBudget } from './borrowed-rows.ts';
import { BorrowedRows } from './borrowed-rows.ts';
import type { GrantedLoans } from './lend-request.ts';
import { requestLoans } from './lend-request.ts';
import { BALANCE_MAX, Lender } from './lender.ts';
import type { Grant } from './owner-rows.ts';
import { OwnerRows } from './owner-rows.ts';

/** A loan that no request across groups has used for so many milliseconds is given up when its owner asks. */
const idleMsByMode = { atomic: 10_000, split: 1000 };
/** The limit on undelivered rows. Writes for a group that exceeds its share are refused. */
const backlogBytesMax = 64 * 1024 * 1024;
/** What a delivery counts besides its rows. */
const deliveryBytes = 2048;
/** All caches are dropped once so many bytes have been added to them. */
const cacheBytesMax = 8 * 1024 * 1024;

/** The answers to a recall, indexed by their number on the wire. A `busy` loan can soon be recalled again. */
export const RECALLED = ['returned', 'kept', 'busy'] as const;
type Recalled = (typeof RECALLED)[number];

interface Loan extends Grant {
  index: number;
  phase: 'wanted' | 'requested' | 'held' | 'refused';
  /** See `GrantedLoans`. */
  id: number | undefined;
  /**
   * A job has used a leaderless key, possibly by a guess before the grant. A coordinator resumes its updates as soon as it learns
   * that the loan has ended, and its quorum read must then find the borrower's rows. A delivery would end the loan before a
   * majority has applied them. It is also set once a job has locked the partition's database, which `used` does not count.
   */
  needsRecall: boolean;
  usedAt: number;
  /** The entry of the last job that has used it; 0 before the first. */
  usedIndex: number;
  /** The keys whose rows are to come with it. */
  readonly rowKeys: Set<RowKey>;
  /** The jobs that have waited for it. It stays until they have run, or two loans could take turns for ever. */
  jobs: Job[];
  cache: BorrowedRows | undefined;
  /** That of the owner's last `LoanReport`. */
  unloggedChange: number;
}

export class Borrower {
  readonly lender: Lender;
  readonly ownerRows: OwnerRows;
  readonly #draft: Draft;
  /** By partition. */
  readonly #loans: Map<LoanKey, Loan> = new Map();
  /** By partition: its recent requests that spanned groups, less the others. */
  readonly #balances: Map<LoanKey, number> = new Map();
  #wanted: LoanKey[] = [];
  /** The partitions whose balance was not positive after their last use, so that their next delivery may return them. */
  readonly #dispensable: Set<LoanKey> = new Set();
  /** The partitions whose loans have been refused. They may be requested again after the next full tick. */
  readonly #refused: Set<LoanKey> = new Set();
  /** The groups that take their rows too slowly. */
  #congested: readonly number[] = [];
  #now: number;
  #cacheBudget: CacheBudget = { bytes: cacheBytesMax };

  constructor(draft: Draft) {
    this.#draft = draft;
    this.lender = new Lender(draft);
    this.ownerRows = new OwnerRows(draft);
    this.#now = draft.environment.context.now();
  }

  /** The number of partitions that other groups have lent. */
  get count(): number {
    return [...this.#loans.values()].filter(
      ({ owner, phase }) => phase === 'held' && owner.id !== this.#draft.replica.group.id,
    ).length;
  }

  /**
   * Returns where a key's row is, or what the job must wait for.
   * @throws CodedError if the job must run elsewhere, or not at all
   */
  access(lane: LoggedLane, job: Job, state: KeyState): 'own' | 'borrowed' | Condition {
    return this.#access(lane, job, rowKeySlot(state.rowKey), state);
  }

  /**
   * Returns what a job must wait for until this leader serves all partitions of its databases. The job keeps each loan that it
   * has found, or their owners would recall some while it waits for others.
   * @throws CodedError as `access`
   */
  claim(lane: LoggedLane, job: Job, databases: ReadonlySet<number>): Condition | undefined {
    const awaited: Condition[] = [];
    for (const slot of slotsOfDatabases(lane, databases)) {
      const access = this.#access(lane, job, slot, undefined);
      if (typeof access === 'function') awaited.push(access);
      const loan = this.#loans.get(loanKeyOf(lane, slot));
      if (loan === undefined) continue;
      loan.needsRecall = true;
      if (!loan.jobs.includes(job)) loan.jobs.push(job);
    }
    return awaited.length === 0 ? undefined : () => awaited.every((isOver) => isOver());
  }

  /** @param state undefined for all keys of the slot's partition */
  #access(
    lane: LoggedLane,
    job: Job,
    slot: number,
    state: KeyState | undefined,
  ): 'own' | 'borrowed' | Condition {
    const { layout } = this.#draft.environment;
    const { group } = this.#draft.replica;
    const plan = lane.plans.of(slot);
    const owner = layout.ownerOf(plan);
    if (this.#congested.length > 0 && !job.operation.isReadOnly)
      this.#checkBacklog(owner === group ? layout.mirrorOf(plan) : owner);
    const isRouted =
      state === undefined ? slot === slotOf(job.operation.key) : state.key === job.operation.key;
    const loanKey = loanKeyOf(lane, slot);
    if (owner === group) {
      const access = this.#draft.state.accessTo(lane, slot, group, layout);
      // Updates of a leaderless key stay away only from a lent partition, so the group borrows it from itself.
      const needsLoan = !(
        state === undefined ||
        isLoggedPolicy(state.policy, lane.n) ||
        job.operation.isReadOnly
      );
      if (access === 'lent') {
        const hasEnded = needsLoan ? undefined : this.lender.endOfBriefLoan(loanKey, job);
        if (hasEnded === undefined) throw returnedFor(isRouted ? 'lent' : 'wide');
        return hasEnded;
      }
      if (access === 'awaited') return this.#endOfHandover(lane, slot);
      if (!needsLoan) return 'own';
    }
    const loan = this.#loans.get(loanKey);
    if (loan?.phase === 'held') return owner === group ? 'own' : 'borrowed';
    if (loan?.phase === 'refused') throw returnedFor('unavailable');
    if (loan !== undefined) return awaitLoan(lane, loan, job, state?.rowKey);
    const isWide = layout.ownerOf(lane.plans.of(WIDE_SLOT)) === group;
    if (owner === undefined || !isWide || !job.attempt.mayBorrow)
      throw returnedFor(isRouted && owner !== group ? 'moved' : 'wide');
    return awaitLoan(lane, this.#want(loanKey, owner), job, state?.rowKey);
  }

  #endOfHandover(lane: LoggedLane, slot: number): Condition {
    const { state, replica, environment } = this.#draft;
    const { group } = replica;
    const { layout } = environment;
    return () => state.accessTo(lane, slot, group, layout) !== 'awaited';
  }

  /** Adds a loan to those that this iteration asks for. */
  #want(loanKey: LoanKey, owner: Group): Loan {
    const loan: Loan = {
      owner,
      index: Number.POSITIVE_INFINITY,
      phase: 'wanted',
      id: undefined,
      needsRecall: false,
      usedAt: this.#now,
      usedIndex: 0,
      rowKeys: new Set(),
      jobs: [],
      cache: undefined,
      unloggedChange: 0,
    };
    this.#loans.set(loanKey, loan);
    this.#wanted.push(loanKey);
    return loan;
  }

  /** Returns true if a row's partition has been requested from another group, and that has a live majority. */
  isExpected(lane: LoggedLane, rowKey: RowKey): boolean {
    const owner = this.#loans.get(loanKeyOf(lane, rowKeySlot(rowKey)))?.owner;
    return (
      owner !== undefined &&
      owner.id !== this.#draft.replica.group.id &&
      liveCountOf(lane, owner) >= owner.quorum
    );
  }

  /** Returns true if another group has lent a row's partition, and this leader still uses that loan. */
  isHeld(lane: LoggedLane, rowKey: RowKey): boolean {
    return this.#heldLoanOf(lane, rowKey) !== undefined;
  }

  #heldLoanOf(lane: LoggedLane, rowKey: RowKey): Loan | undefined {
    const loan = this.#loans.size === 0 ? undefined : this.#loans.get(loanKeyOf(lane, rowKeySlot(rowKey)));
    return loan?.phase === 'held' && loan.owner.id !== this.#draft.replica.group.id ? loan : undefined;
  }

  /** Returns the loan of a row's partition, if it `isHeld`. */
  grantOf(lane: LoggedLane, rowKey: RowKey): Grant | undefined {
    return this.#heldLoanOf(lane, rowKey);
  }

  /** Returns the cache for a row, if its loan `isHeld` and this node does not store it. */
  cacheOf(lane: LoggedLane, rowKey: RowKey): BorrowedRows | undefined {
    const loan = this.#heldLoanOf(lane, rowKey);
    if (loan === undefined || loan.owner.members.includes(lane.self)) return undefined;
    loan.cache ??= new BorrowedRows(this.#cacheBudget);
    return loan.cache;
  }

  #checkBacklog(recipient: Group | undefined): void {
    if (recipient === undefined || !this.#congested.includes(recipient.id)) return;
    const message = `the replicas ${recipient.members.join(', ')} are too far behind; nothing was written; try again later`;
    throw new CodedError('overloaded', 'fail', message);
  }

  /** Counts a job that has run, for the partitions of its keys. */
  used(lane: ExecutionLane, { attempt, wait }: Job, keys: readonly KeyState[]): void {
    if (this.#loans.size === 0) {
      for (const { rowKey } of keys) this.lender.count(loanKeyOf(lane, rowKeySlot(rowKey)));
      return;
    }
    const spansGroups = attempt.mayBorrow || this.#haveSeveralOwners(lane, keys);
    // A worker that has been served soon waits again. If the loan ended in between, all other clients of its queue would move
    // to the owner and back, and miss their turns on the way.
    const weight = !spansGroups ? -1 : wait === undefined ? 1 : BALANCE_MAX;
    for (const { rowKey, policy } of keys) {
      const loanKey = loanKeyOf(lane, rowKeySlot(rowKey));
      const loan = this.#loans.get(loanKey);
      if (loan === undefined) {
        this.lender.count(loanKey);
        continue;
      }
      if (!isLoggedPolicy(policy, lane.n)) loan.needsRecall = true;
      loan.usedIndex = this.#nextIndex;
      if (spansGroups) loan.usedAt = this.#now;
      if (this.#addToBalance(loanKey, weight) <= 0) this.#dispensable.add(loanKey);
      else if (this.#dispensable.size > 0) this.#dispensable.delete(loanKey);
    }
  }

  /**
   * Call it when a batch that has waited ends. Its rows and results are in a later entry than `used` has noted. That matters
   * only for a dispensable loan, and `used` notes the entry again whenever a loan becomes one.
   */
  finished(batch: LeaderBatch): void {
    if (this.#dispensable.size === 0) return;
    for (const { rowKey } of batch.states) {
      const loan = this.#heldLoanOf(batch.lane, rowKey);
      if (loan !== undefined) loan.usedIndex = this.#nextIndex;
    }
  }

  get #nextIndex(): number {
    return this.#draft.replica.log.entries.last.index + 1;
  }

  #haveSeveralOwners(lane: ExecutionLane, keys: readonly KeyState[]): boolean {
    const owners = keys.map(({ rowKey }) => this.#loans.get(loanKeyOf(lane, rowKeySlot(rowKey)))?.owner);
    return owners.some((owner) => owner !== owners[0]);
  }

  #addToBalance(loanKey: LoanKey, count: number): number {
    const balance = Math.max(-BALANCE_MAX, Math.min(BALANCE_MAX, (this.#balances.get(loanKey) ?? 0) + count));
    this.#balances.set(loanKey, balance);
    return balance;
  }

  /** @throws ReturnedRequest if the owner should rather serve a large collection, which it need not fetch */
  beforeLoading(lane: LoggedLane, job: Job, rowKey: RowKey): void {
    const loanKey = loanKeyOf(lane, rowKeySlot(rowKey));
    const loan = this.#loans.get(loanKey);
    if (
      loan === undefined ||
      job.attempt.mayBorrow ||
      this.#isAwaited(loanKey, loan) ||
      // The origin would send it here again.
      loanKey !== loanKeyOf(lane, slotOf(job.operation.key)) ||
      loan.owner.members.includes(lane.self) ||
      lane.collections.isCached(rowKey)
    )
      return;
    loan.usedAt = Number.NEGATIVE_INFINITY;
    throw returnedFor('moved');
  }

  /** Asks for the loans that jobs have wanted in this iteration. */
  request(wake: () => void): void {
    if (this.#wanted.length === 0) return;
    for (const [owner, units] of Map.groupBy(this.#wanted, (loanKey) => this.#loans.get(loanKey)!.owner)) {
      const loans = units.map((loanKey) => this.#loans.get(loanKey)!);
      for (const loan of loans) loan.phase = 'requested';
      requestLoans(
        this.#draft,
        owner,
        units,
        loans.flatMap(({ rowKeys }) => [...rowKeys]),
        (granted) => {
          for (const [at, loan] of loans.entries()) {
            loan.phase = granted === undefined ? 'refused' : 'held';
            loan.usedAt = this.#now;
            if (granted === undefined) this.#refused.add(units[at]!);
            else this.#onGranted(units[at]!, loan, granted, granted.requests[at] ?? 0);
          }
          wake();
        },
      );
    }
    this.#wanted = [];
  }

  #onGranted(loanKey: LoanKey, loan: Loan, { index, id, rows }: GrantedLoans, requests: number): void {
    loan.index = index;
    loan.id = id;
    this.#draft.environment.context.counters.loans++;
    this.#addToBalance(loanKey, -requests);
    for (const rowKey of loan.rowKeys) {
      if (!rows.has(rowKey)) continue;
      loan.cache ??= new BorrowedRows(this.#cacheBudget);
      loan.cache.set(rowKey, rows.get(rowKey));
    }
    loan.rowKeys.clear();
  }

  /**
   * Gives up those loans of an owner that most requests do not need, so that a delivery returns them.
   * @param upTo a loan stays if a later entry has used it
   * @param lockedLoanKeys see `Executor.lockedLoanKeys`
   */
  giveUpDispensable(owner: number, upTo: number, lockedLoanKeys: () => ReadonlySet<LoanKey>): ReturnedLoan[] {
    const returned: ReturnedLoan[] = [];
    let locked: ReadonlySet<LoanKey> | undefined;
    for (const loanKey of this.#dispensable) {
      const loan = this.#loans.get(loanKey);
      // A loan that has not been used yet is not the one that was dispensable.
      if (loan?.id === undefined || loan.needsRecall || loan.usedIndex === 0)
        this.#dispensable.delete(loanKey);
      else if (this.#isAwaited(loanKey, loan)) this.#dispensable.delete(loanKey);
      else if (loan.owner.id === owner && loan.usedIndex <= upTo) {
        locked ??= lockedLoanKeys();
        if (this.#giveUp(loanKey, loan, locked.has(loanKey))) returned.push([loanKey, loan.id]);
      }
    }
    return returned;
  }

  /** See `ParkedJobs.needsLoanOf`. */
  #isAwaited(loanKey: LoanKey, { owner }: Loan): boolean {
    return owner.id !== this.#draft.replica.group.id && this.#draft.parked.needsLoanOf(loanKey);
  }

  /** Returns false if the loan is still in use. */
  #giveUp(loanKey: LoanKey, loan: Loan, isLocked: boolean): boolean {
    if (isLocked || loan.phase !== 'held' || loan.jobs.some(({ phase }) => phase === 'pending')) return false;
    this.#draft.parked.wakePartitions([loanKey]);
    this.#loans.delete(loanKey);
    this.#dispensable.delete(loanKey);
    return true;
  }

  /**
   * Gives up a loan, unless most requests for its partition span groups, or a blocked client needs it. This leader uses no loan of
   * an earlier epoch. It may have asked for the partition again, but that request can be waiting for a handover, which waits for
   * this recall.
   * @param isLocked a running batch uses the partition
   */
  recall([loanKey, epoch, requests, unloggedChange]: LoanReport, isLocked: boolean): Recalled {
    const { environment, replica, state } = this.#draft;
    const { context } = environment;
    const loan = this.#loans.get(loanKey);
    const balance = this.#addToBalance(loanKey, -requests);
    if (loan === undefined || epoch < state.epoch) return isLocked ? 'busy' : 'returned';
    if (loan.unloggedChange !== unloggedChange) {
      // A write around the log has reached the owner, and may not reach this node.
      loan.cache = undefined;
      this.#draft.parked.wakePartitions([loanKey]);
    }
    loan.unloggedChange = unloggedChange;
    loan.jobs = loan.jobs.filter(({ phase }) => phase === 'pending');
    const idleMs =
      (context.limits.loanIdleMs ?? idleMsByMode[context.crossSlot]) +
      INTER_SITE_TRIPS * roundTripMsOf(context, loan.owner);
    // A loan from this group itself moves no request to another leader.
    const isWanted = balance > 0 || loan.owner.id === replica.group.id;
    if (this.#isAwaited(loanKey, loan) || (isWanted && this.#now - loan.usedAt < idleMs)) return 'kept';
    return this.#giveUp(loanKey, loan, isLocked) ? 'returned' : 'busy';
  }

  /** Borrows a member's partitions again before their next use. */
  distrust(member: NodeId): void {
    this.#draft.parked.wakePartitions(this.#loans.keys());
    for (const [loanKey, { owner, phase }] of this.#loans)
      if (phase === 'held' && owner.members.includes(member)) this.#loans.delete(loanKey);
  }

  /** Stops using all loans. */
  clear(): void {
    for (const loanKey of this.#wanted) this.#loans.get(loanKey)!.phase = 'refused';
    this.#loans.clear();
    this.#wanted = [];
  }

  tick(now: number): void {
    for (const loanKey of this.#refused) {
      const loan = this.#loans.get(loanKey);
      if (loan?.phase === 'refused' && loan.usedAt >= this.#now) continue;
      if (loan?.phase === 'refused') this.#loans.delete(loanKey);
      this.#refused.delete(loanKey);
    }
    this.#now = now;
    // In an outage, an owner may be unable to report the writes that fall back.
    if (this.#cacheBudget.bytes < 0 || this.#draft.environment.context.unseenWrites.mayExist) {
      for (const loan of this.#loans.values()) loan.cache = undefined;
      this.#cacheBudget = { bytes: cacheBytesMax };
    }
    const queues = [...this.#draft.state.deliveries].map(([to, queue]) => ({
      to,
      bytes: queue.reduce((sum, { rows }) => sum + deliveryBytes + bytesOfRows(rows), 0),
    }));
    this.#congested = queues
      .filter(({ bytes }) => bytes > backlogBytesMax / queues.length)
      .map(({ to }) => to);
  }
}

/** Notes that a job needs a key of a loan, and returns the condition that the owner has answered. */
function awaitLoan({ self }: LoggedLane, loan: Loan, job: Job, rowKey: RowKey | undefined): Condition {
  const isFetched = rowKey !== undefined && !job.transaction!.isBlind && !loan.owner.members.includes(self);
  if (loan.phase === 'wanted' && isFetched) loan.rowKeys.add(rowKey);
  if (loan.jobs.at(-1) !== job) loan.jobs.push(job);
  return () => loan.phase === 'held' || loan.phase === 'refused';
}
