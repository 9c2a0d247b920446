/**
 * The wide leader's side of loans: it borrows partitions, and decides when to give them up (docs/internals/wide-requests.md).
 *
 * Only the owner logs a loan. The borrower's records are in memory, so after a change of leader or epoch it asks again, and
 * the owner grants a partition that is already lent to the same group at once.
 */

import { isLoggedPolicy } from '../../../../policy/policy.ts';
import type { NodeId } from '../../../../ports/transport.ts';
import { slotOf } from '../../../../ring/slots.ts';
import { type RowKey, rowKeySlot } from '../../../../rows/key.ts';
import { INTER_SITE_TRIPS } from '../../../execution/admission/admission.ts';
import type { Condition } from '../../../execution/batches/job.ts';
import type { ExecutionLane } from '../../../execution/dependencies.ts';
import { returnedFor } from '../../../execution/remote/returned-request.ts';
import type { KeyState } from '../../../execution/transactions/transaction-view.ts';
import type { LoggedLane } from '../../dependencies.ts';
import {
  DECLINED,
  type LoanReport,
  liveCountOf,
  type ReturnedLoan,
  roundTripMsOf,
} from '../../environment.ts';
import type { Group } from '../../layout.ts';
import { type LoanKey, loanKeyOf } from '../../loan-key.ts';
import type { Draft } from '../draft.ts';
import type { Job, LeaderBatch } from '../job.ts';
import { BALANCE_MAX, type RequestCounts } from '../request-counts.ts';
import { LOANS_AHEAD_MAX, LoanRounds } from './borrow-ahead.ts';
import { BorrowedRows, type CacheBudget } from './borrowed-rows.ts';
import { type GrantedLoans, requestLoans } from './lend-request.ts';
import { type Grant, OwnerRows } from './owner-rows.ts';

/**
 * If no wide request has used a loan for this many milliseconds, the borrower gives it up at the next recall, unless a blocked client
 * needs it. The keys are the modes of the setting `crossSlot`.
 */
const idleMsByMode = { atomic: 10_000, split: 1000 };
/** All caches are dropped once they hold this many bytes together. */
const cacheBytesMax = 8 * 1024 * 1024;

/**
 * The answers to a recall, indexed by their number on the wire. `busy` means that the loan is unwanted, but a job still uses it.
 */
export const RECALLED = ['returned', 'kept', 'busy'] as const;
type Recalled = (typeof RECALLED)[number];

interface Loan extends Grant {
  index: number;
  phase: 'wanted' | 'requested' | 'held' | 'refused';
  /** The id by which a delivery can return the loan; see `GrantedLoans.id`. */
  id: number | undefined;
  /**
   * True if only a recall may end the loan, and not a delivery.
   *
   * That is so once a job has used a leaderless key, even by a guess before the grant. A coordinator resumes its updates as
   * soon as it learns that the loan has ended, and its quorum read must then find the borrower's rows. A delivery would end
   * the loan before a majority has applied them. It is also so once a job has locked the partition's database, which `used`
   * does not count.
   */
  needsRecall: boolean;
  /** The time of the grant, or of the last wide request that has used the loan. */
  usedAt: number;
  /** The index of the entry of the last job that has used the loan, or 0 if none has. */
  usedIndex: number;
  /** The keys whose rows the owner is asked to send with the grant. */
  readonly rowKeys: Set<RowKey>;
  /**
   * The jobs that have waited for the loan. It is kept until they have run, or a job with two loans might never have both at
   * once.
   */
  jobs: Job[];
  cache: BorrowedRows | undefined;
  /** The number in the owner's last `LoanReport` that changes with each write around the log. */
  unloggedChange: number;
}

export class Borrower {
  readonly ownerRows: OwnerRows;
  readonly #draft: Draft;
  readonly #requests: RequestCounts;
  /** The loans that this leader wants, has requested or holds, and those that have just been refused. */
  readonly #loans: Map<LoanKey, Loan> = new Map();
  /** For each partition, its recent wide requests minus its other requests. A loan is worth keeping while that is positive. */
  readonly #balances: Map<LoanKey, number> = new Map();
  #wanted: LoanKey[] = [];
  /** The owners of the wanted partitions for which a batch keeps its keys locked, each with the batch's lane. */
  readonly #lockingOwners: Map<Group, LoggedLane> = new Map();
  readonly #rounds = new LoanRounds();
  /** The partitions whose balance was not positive after their last use. The next delivery to the owner may return them. */
  readonly #dispensable: Set<LoanKey> = new Set();
  /** The partitions whose loans were refused. Their jobs are returned, and a new request is allowed after the next full tick. */
  readonly #refused: Set<LoanKey> = new Set();
  #now: number;
  #cacheBudget: CacheBudget = { bytes: cacheBytesMax };

  constructor(draft: Draft, requests: RequestCounts, tickedAt: number) {
    this.#draft = draft;
    this.#requests = requests;
    this.ownerRows = new OwnerRows(draft);
    this.#now = tickedAt;
  }

  get hasLoans(): boolean {
    return this.#loans.size > 0;
  }

  /** The number of partitions that this leader holds on loan from other groups. */
  get count(): number {
    return [...this.#loans.values()].filter(
      ({ owner, phase }) => phase === 'held' && owner.id !== this.#draft.replica.group.id,
    ).length;
  }

  /**
   * Returns `held` if a job may use a partition, a condition if it must wait for the owner's answer, and undefined if this leader
   * has not asked for the partition.
   * @throws ReturnedRequest if the request for the loan has just failed
   */
  access(
    lane: LoggedLane,
    job: Job,
    loanKey: LoanKey,
    rowKey: RowKey | undefined,
  ): 'held' | Condition | undefined {
    const loan = this.#loans.get(loanKey);
    if (loan?.phase === 'refused') throw returnedFor('unavailable');
    if (loan === undefined) return undefined;
    return loan.phase === 'held' ? 'held' : awaitLoan(lane, loan, job, rowKey);
  }

  /**
   * Keeps a loan until a job that needs whole databases has run. The owners would otherwise recall some of the job's partitions
   * while it waits for the others, and it might never have all of them at once.
   */
  keepFor(job: Job, loanKey: LoanKey): void {
    const loan = this.#loans.get(loanKey);
    if (loan === undefined) return;
    loan.needsRecall = true;
    if (!loan.jobs.includes(job)) loan.jobs.push(job);
  }

  /** Adds a partition to those that this iteration asks for. Returns the condition that its owner has answered. */
  borrow(lane: LoggedLane, job: Job, loanKey: LoanKey, owner: Group, rowKey: RowKey | undefined): Condition {
    return awaitLoan(lane, this.#want(loanKey, owner), job, rowKey);
  }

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

  /** Call it when a batch keeps its keys locked until a row's partition is lent. */
  noteLockingWait(lane: LoggedLane, rowKey: RowKey): void {
    const loan = this.#loans.get(loanKeyOf(lane, rowKeySlot(rowKey)));
    if (loan?.phase === 'wanted') this.#lockingOwners.set(loan.owner, lane);
  }

  /**
   * Adds an owner's other partitions to this iteration's request; see `borrow-ahead.ts`. A partition that was never lent counts
   * as having had one wide request. If its owner reports any other request, the first recall therefore ends the loan, and the
   * partition is not borrowed ahead again.
   */
  #borrowAhead(lane: LoggedLane, owner: Group): void {
    const { layout } = this.#draft.environment;
    const table = lane.topology.read;
    for (let at = 0; at < table.partitionCount && this.#loans.size < LOANS_AHEAD_MAX; at++) {
      const slot = table.firstSlotOf(at);
      const loanKey = loanKeyOf(lane, slot);
      if (this.#loans.has(loanKey) || layout.ownerOf(lane.plans.of(slot)) !== owner) continue;
      if (this.#balances.getOrInsert(loanKey, 1) > 0) this.#want(loanKey, owner);
    }
  }

  /** Returns true if a row's partition has been requested from another group, and that group has a live majority to grant it. */
  isExpected(lane: LoggedLane, rowKey: RowKey): boolean {
    const owner = this.#loans.get(loanKeyOf(lane, rowKeySlot(rowKey)))?.owner;
    return (
      owner !== undefined &&
      owner.id !== this.#draft.replica.group.id &&
      liveCountOf(lane.node, owner) >= owner.quorum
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

  /** Returns the loan of a row's partition if `isHeld` is true for the row. */
  grantOf(lane: LoggedLane, rowKey: RowKey): Grant | undefined {
    return this.#heldLoanOf(lane, rowKey);
  }

  /** Returns the cache for a borrowed row. There is none if this node has a replica of the owner, which it reads instead. */
  cacheOf(lane: LoggedLane, rowKey: RowKey): BorrowedRows | undefined {
    const loan = this.#heldLoanOf(lane, rowKey);
    if (loan === undefined || loan.owner.members.includes(lane.node.self)) return undefined;
    loan.cache ??= new BorrowedRows(this.#cacheBudget);
    return loan.cache;
  }

  /**
   * Counts a job that has run: a wide job raises the balance of each borrowed partition that it used, and another job lowers it.
   */
  used(lane: ExecutionLane, { attempt, wait }: Job, keys: readonly KeyState[]): void {
    const spansGroups = attempt.mayBorrow || this.#haveSeveralOwners(lane, keys);
    // A blocked client that has been served usually waits again soon, so it gets the full weight. If the loan ended in
    // between, all other clients of its queue would move to the owner and back, and miss their turns on the way.
    const weight = !spansGroups ? -1 : wait === undefined ? 1 : BALANCE_MAX;
    for (const { rowKey, policy } of keys) {
      const loanKey = loanKeyOf(lane, rowKeySlot(rowKey));
      const loan = this.#loans.get(loanKey);
      if (loan === undefined) {
        this.#requests.add(loanKey);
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
   * Call it when a batch that has waited ends. Its rows and results are in a later entry than the one that `used` noted, and
   * a delivery must not return its loans before that entry is committed. Only dispensable loans can be returned that way, and
   * `used` notes the entry again whenever a loan becomes dispensable, so nothing needs doing while there are none.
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

  /**
   * Call it before a job loads a large collection. If the job is not wide, the owner can run it without fetching the
   * collection. The borrower then marks the loan as idle, so that the next recall ends it, and returns the job.
   * @throws ReturnedRequest in that case
   */
  beforeLoading(lane: LoggedLane, job: Job, rowKey: RowKey): void {
    const loanKey = loanKeyOf(lane, rowKeySlot(rowKey));
    const loan = this.#loans.get(loanKey);
    if (
      loan === undefined ||
      job.attempt.mayBorrow ||
      this.#isAwaited(loanKey, loan) ||
      // The origin routes by the request's own key. If that is in another partition, it would send the job here again.
      loanKey !== loanKeyOf(lane, slotOf(job.operation.key)) ||
      loan.owner.members.includes(lane.node.self) ||
      lane.collections.isCached(rowKey)
    )
      return;
    loan.usedAt = Number.NEGATIVE_INFINITY;
    throw returnedFor('moved');
  }

  /** Asks for the loans that jobs have wanted in this iteration. */
  request(wake: () => void): void {
    if (this.#wanted.length === 0) return;
    if (this.#lockingOwners.size > 0 && this.#rounds.add(this.#draft.environment.context.now()))
      for (const [owner, lane] of this.#lockingOwners) this.#borrowAhead(lane, owner);
    this.#lockingOwners.clear();
    for (const [owner, loanKeys] of Map.groupBy(this.#wanted, (loanKey) => this.#loans.get(loanKey)!.owner)) {
      const loans = loanKeys.map((loanKey) => this.#loans.get(loanKey)!);
      for (const loan of loans) loan.phase = 'requested';
      requestLoans(
        this.#draft,
        owner,
        loanKeys,
        loans.filter(({ jobs }) => jobs.length === 0).length,
        loans.flatMap(({ rowKeys }) => [...rowKeys]),
        (granted) => {
          for (const [at, loan] of loans.entries()) {
            loan.phase = granted === undefined ? 'refused' : 'held';
            loan.usedAt = this.#now;
            if (granted === undefined) this.#refused.add(loanKeys[at]!);
            else if (granted.requests[at] === DECLINED) this.#onDeclined(loanKeys[at]!, loan);
            else this.#onGranted(loanKeys[at]!, loan, granted, granted.requests[at] ?? 0);
          }
          wake();
        },
      );
    }
    this.#wanted = [];
  }

  /** A job that has come to need the partition meanwhile asks for it again, and the partition is not borrowed ahead again. */
  #onDeclined(loanKey: LoanKey, loan: Loan): void {
    loan.phase = 'refused';
    if (this.#loans.get(loanKey) === loan) this.#loans.delete(loanKey);
    this.#addToBalance(loanKey, -1);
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
   * Gives up the loans of one owner that most requests do not need, and returns them for a delivery to carry back.
   * @param upTo the last entry that is committed and covered by the delivery. A loan stays if a later entry has used it.
   * @param lockedLoanKeys see `Executor.lockedLoanKeys`
   */
  giveUpDispensable(owner: number, upTo: number, lockedLoanKeys: () => ReadonlySet<LoanKey>): ReturnedLoan[] {
    const { parked, moving } = this.#draft;
    const returned: ReturnedLoan[] = [];
    let locked: ReadonlySet<LoanKey> | undefined;
    for (const loanKey of this.#dispensable) {
      const loan = this.#loans.get(loanKey);
      // The mark is dropped if no delivery may return the loan. An unused loan means that the partition was returned and
      // borrowed again, so the mark belongs to the earlier loan.
      if (loan?.id === undefined || loan.needsRecall || loan.usedIndex === 0)
        this.#dispensable.delete(loanKey);
      // Only the reply to a recall names blocked clients to the owner.
      else if (parked.isAwaitedAt(loanKey) || moving.isAwaitedAt(loanKey)) this.#dispensable.delete(loanKey);
      else if (loan.owner.id === owner && loan.usedIndex <= upTo) {
        locked ??= lockedLoanKeys();
        if (this.#giveUp(loanKey, loan, locked.has(loanKey))) returned.push([loanKey, loan.id]);
      }
    }
    return returned;
  }

  /** Returns true if a blocked client needs the loan; see `ParkedJobs.needsLoanOf`. */
  #isAwaited(loanKey: LoanKey, { owner }: Loan): boolean {
    return owner.id !== this.#draft.replica.group.id && this.#draft.parked.needsLoanOf(loanKey);
  }

  /** Stops using a loan. Returns false if the loan is still in use, or a blocked client is on its way here. */
  #giveUp(loanKey: LoanKey, loan: Loan, isLocked: boolean): boolean {
    if (isLocked || loan.phase !== 'held' || loan.jobs.some(({ phase }) => phase === 'pending')) return false;
    if (this.#draft.moving.isAwaitedAt(loanKey)) return false;
    this.#loans.delete(loanKey);
    this.#dispensable.delete(loanKey);
    return true;
  }

  /**
   * Answers an owner's recall. The borrower keeps the loan if most recent requests for the partition are wide, or a blocked
   * client needs it.
   *
   * A loan of an earlier epoch is never kept, because this leader no longer uses it. The leader may have asked for the
   * partition again, but that must not keep the old loan: the new request can be waiting for a handover, which waits for this
   * recall.
   * @param isLocked true if a running batch uses the partition
   */
  recall([loanKey, epoch, requests, unloggedChange]: LoanReport, isLocked: boolean): Recalled {
    const { environment, replica, state } = this.#draft;
    const { context } = environment;
    const loan = this.#loans.get(loanKey);
    const balance = this.#addToBalance(loanKey, -requests);
    if (loan === undefined || epoch < state.epoch) return isLocked ? 'busy' : 'returned';
    if (loan.unloggedChange !== unloggedChange) {
      // A write around the log has reached the owner, and may never reach this node. The cached rows may be outdated.
      loan.cache = undefined;
      this.#draft.parked.wakePartitions([loanKey]);
    }
    loan.unloggedChange = unloggedChange;
    loan.jobs = loan.jobs.filter(({ phase }) => phase === 'pending');
    const idleMs =
      (context.limits.loanIdleMs ?? idleMsByMode[context.crossSlot]) +
      INTER_SITE_TRIPS * roundTripMsOf(context, loan.owner);
    // A loan from this group itself draws no requests away from another leader, so it is kept whatever its balance.
    const isWanted = balance > 0 || loan.owner.id === replica.group.id;
    if (this.#isAwaited(loanKey, loan) || (isWanted && this.#now - loan.usedAt < idleMs)) return 'kept';
    return this.#giveUp(loanKey, loan, isLocked) ? 'returned' : 'busy';
  }

  /**
   * Forgets the loans of the groups of a member that has restarted, so that they are borrowed again before their next use. If
   * all members of such a group have lost entries, it may have forgotten the loan, and be serving the partition itself.
   */
  distrust(member: NodeId): void {
    this.#draft.parked.wakePartitions(this.#loans.keys());
    for (const [loanKey, { owner, phase }] of this.#loans)
      if (phase === 'held' && owner.members.includes(member)) this.#loans.delete(loanKey);
  }

  /** Stops using all loans. Call it with each new epoch, in which their partitions may have other owners. */
  clear(): void {
    for (const loanKey of this.#wanted) this.#loans.get(loanKey)!.phase = 'refused';
    this.#loans.clear();
    this.#lockingOwners.clear();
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
    // The caches are dropped when they are full, and on every tick of an outage (`UnseenWrites`). Writes may then fall back to
    // leaderless quorums and change borrowed keys, and an owner may be unable to report that.
    if (this.#cacheBudget.bytes < 0 || this.#draft.environment.context.unseenWrites.mayExist) {
      for (const loan of this.#loans.values()) loan.cache = undefined;
      this.#cacheBudget = { bytes: cacheBytesMax };
    }
  }
}

/** Notes that a job needs a key of a loan, and returns the condition that the owner has answered. */
function awaitLoan(
  { node: { self } }: LoggedLane,
  loan: Loan,
  job: Job,
  rowKey: RowKey | undefined,
): Condition {
  const isFetched = rowKey !== undefined && !job.transaction!.isBlind && !loan.owner.members.includes(self);
  if (loan.phase === 'wanted' && isFetched) loan.rowKeys.add(rowKey);
  if (loan.jobs.at(-1) !== job) loan.jobs.push(job);
  return () => loan.phase === 'held' || loan.phase === 'refused';
}
