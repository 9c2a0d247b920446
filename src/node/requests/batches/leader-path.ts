/**
 * The commit path with consensus (`commit-path.ts`). It runs on the slot's leader, and drives steps 2 to 6 of
 * the write path in docs/internals/consensus.md:
 *
 * - Step 2, prepare (Paxos phase 1): `begin` acquires leadership of the slot.
 * - Step 3, execute: `read` serves the batch from the local rows, overlaid with the pending rows.
 * - Step 4, validate the read set: `#validateReadSet` reads from a quorum, unless `commit` can attach
 *   preconditions to the record.
 * - Steps 5 and 6, accept (Paxos phase 2) and commit: `#propose` sends the batch's rows as one record.
 *
 * A read-only batch ends in `validateReads` instead. If a leader change interrupts a record, its requests go
 * back to their origins, and the next leader finds their receipts or executes them.
 *
 * A batch of `WIDE_SLOT` may also access other slots (docs/internals/cross-slot.md). It borrows them before step 4,
 * and delivers their rows after step 6.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import { appended } from '../../../base/short-list.ts';
import { STEP_ITEMS, type Steps } from '../../../base/steps.ts';
import { reachableNodes } from '../../../coordinator/plan.ts';
import { isLinearizablePolicy, type Policy } from '../../../coordinator/policy.ts';
import { type ConsensusRecord, isLent, type RecordId } from '../../../replica/consensus-record.ts';
import { type FlushMark, NO_FLUSHES } from '../../../replica/flush-marks.ts';
import { NO_ROWS, needsPieces, overlaid, type RecordRow, rowIn } from '../../../replica/record-rows.ts';
import { WIDE_SLOT } from '../../../ring/slots.ts';
import type { Collection } from '../../../rows/collection.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import type { RowBody } from '../../../rows/row.ts';
import {
  BODY_TOMBSTONE,
  compareRowTimestamp,
  compareTimestamps,
  encodeRow,
  type Row,
  rowTimestamp,
  TIMESTAMP_NONE,
  type Timestamp,
  type TimestampParts,
} from '../../../rows/row.ts';
import { isSiblingsRow } from '../../../rows/siblings.ts';
import type { Attempt } from '../../../wire/request-messages.ts';
import type { WriteProgress } from '../../api/api.ts';
import type { AcceptOutcome } from '../../consensus/accept-phase.ts';
import {
  isSameVersion,
  type Leadership,
  mayVote,
  type ProposeDone,
  type RecordContent,
  type StoredVersion,
} from '../../consensus/leadership.ts';
import { type SentPieces, sendPieces } from '../../consensus/piece-transfer.ts';
import {
  mayUsePreconditions,
  NO_PRECONDITIONS,
  PRECONDITIONS_MAX,
  type Precondition,
} from '../../consensus/preconditions.ts';
import { findOutcome } from '../../consensus/protocol-6.ts';
import {
  type LowestUnanswered,
  RECEIPT_REPLY_BYTES_MAX,
  ReceiptIndex,
  ReceiptWriter,
  withoutAnswered,
} from '../../consensus/receipts.ts';
import type { SlotConsensus } from '../../consensus/slot-consensus.ts';
import type { NodeContext } from '../../shared/context.ts';
import {
  deadlineError,
  isRowTooFarAhead,
  observeTimestamp,
  quorumError,
  quorumMessage,
  timestampNow,
} from '../../shared/context.ts';
import { leaderActorOf } from '../../shared/identity.ts';
import { ReturnedRequest, returnedFor } from '../../shared/returned-request.ts';
import { reaffirmingIn } from '../../shared/sibling-composer.ts';
import { sharesWideReplicas } from '../../shared/wide.ts';
import { bytesOfReply, writeAttemptReply } from '../forward-codec.ts';
import { QuorumRead } from '../quorum/quorum-read.ts';
import { nextTimestamp } from '../quorum/quorum-write.ts';
import { vectorPruner } from '../quorum/vector-pruning.ts';
import { isLeaderQuorumLive, leaderQuorumOf } from '../routing.ts';
import { BorrowedKeys } from '../wide/borrowed-keys.ts';
import type { Loans } from '../wide/loans.ts';
import { deliveryOf, type RowDelivery } from '../wide/row-delivery.ts';
import type { CommitPath, Executed, PathListener } from './commit-path.ts';
import { checkRewrittenBytes } from './rewrite-limit.ts';
import { isWorthStaging, stageParts } from './staged-parts.ts';
import { counterChangeOf } from './string-counter.ts';
import type { KeyState, KeyWriteResult } from './transaction-view.ts';

/** The most keys that a batch reads from a quorum at once. */
const parallelReadsMax = 256;

const receiptWriter = new ReceiptWriter();

function writeNothing(): void {}

/** A key that the batch read locally. */
type Read = Precondition & StoredVersion;

type VersionDone = (error: CodedError | undefined, version: StoredVersion) => void;

export interface LeaderOwner {
  readonly context: NodeContext;
  readonly consensus: SlotConsensus;
  /** Returns the loans of a leadership of `WIDE_SLOT`. */
  loansOf(leadership: Leadership): Loans;
}

export interface LeaderQueue {
  readonly slot: number;
  /** True once one of its batches has run under a ballot. The queue exists only while it has requests. */
  hasLed: boolean;
}

export class LeaderPath implements CommitPath {
  readonly #owner: LeaderOwner;
  readonly #context: NodeContext;
  readonly #consensus: SlotConsensus;
  readonly #queue: LeaderQueue;
  readonly #slot: number;
  readonly #listener: PathListener;
  /** The greatest R and W among the keys. They enlarge the quorums if they exceed a majority. */
  #r = 0;
  #w = 0;
  #leadership: Leadership | undefined = undefined;
  /** Keys that were read only locally and may be stale. They are validated after execution (step 4). */
  #unvalidated: KeyState[] = [];
  #readsQuorumFirst = false;
  #requestCount = 0;
  #firstOrigin: number | undefined = undefined;
  /** The slot's flush marks when the batch began. */
  #flushes: readonly FlushMark[] = NO_FLUSHES;
  /** The receipts when the attempts were admitted. An origin may give up later, which drops its receipt. */
  #admittedReceipts: ByteString = '';
  #receipts: ReceiptIndex | undefined = undefined;
  /** The loan number for the batch's record. */
  #loan = 0;
  /** The time in the first timestamp that this run has assigned. */
  #firstTime: number | undefined = undefined;
  /** Set for the wide leader. */
  #borrowed: BorrowedKeys | undefined = undefined;
  /** The reads of declared keys in other slots that this run has started. */
  #borrowedReads = 0;
  /** True if a reply comes from a receipt, so that it is not known which rows the request wrote. */
  #hasReceiptReply = false;
  isSlotLent = false;
  outcome: KeyWriteResult | undefined = undefined;

  constructor(owner: LeaderOwner, queue: LeaderQueue, listener: PathListener) {
    this.#owner = owner;
    this.#context = owner.context;
    this.#listener = listener;
    this.#consensus = owner.consensus;
    this.#queue = queue;
    this.#slot = queue.slot;
  }

  get loans(): Loans | undefined {
    return this.#borrowed?.loans;
  }

  changeLoan(change: (loan: number) => number): number {
    this.#loan = change(this.#loan);
    return this.#loan;
  }

  get #deadline(): number {
    return this.#listener.deadline;
  }

  begin(): void {
    const leadership = this.#consensus.leadershipOf(this.#slot);
    if (leadership?.awaitingApply !== undefined) this.#beginAfterApply(leadership.awaitingApply);
    else if (leadership !== undefined) this.#lead(leadership);
    else if (this.#isDeposed) this.#listener.begun(returnedFor('leader-changed'));
    else this.#prepare();
  }

  /** Waits as long work does, so that the slot's deadlines are extended meanwhile. */
  #beginAfterApply(waiting: (() => void)[]): void {
    this.#listener.runSteps(waitIn(waiting), () => this.begin());
  }

  /**
   * True if the requests were sent here while this node led, and their origins may now choose another. A new ballot
   * would only outbid that node.
   */
  get #isDeposed(): boolean {
    return this.#queue.hasLed && this.#context.plans.of(this.#slot).primary !== this.#context.self;
  }

  #prepare(): void {
    this.#consensus.acquireLeadership(this.#slot, this.#deadline, (error, leadership) => {
      if (leadership !== undefined) this.#lead(leadership);
      else this.#listener.begun(error);
    });
  }

  #lead(leadership: Leadership): void {
    if (this.#unvalidated.length > 0) this.#unvalidated = [];
    this.#receipts = this.#firstTime = undefined;
    this.#leadership = leadership;
    this.#queue.hasLed = true;
    leadership.adoptFlushes(this.#context.replica.flushes.ofSlot(this.#slot));
    if (this.#slot === WIDE_SLOT) this.#leadWide(leadership);
    this.#flushes = leadership.flushes;
    this.#admittedReceipts = leadership.receipts;
    this.#loan = leadership.loan;
    this.isSlotLent = isLent(leadership.loan) && !this.#context.links.hasOlderPeer;
    this.#listener.begun(this.#clockError(leadership));
  }

  #leadWide(leadership: Leadership): void {
    this.#borrowedReads = 0;
    if (this.#borrowed?.loans.leadership === leadership && leadership.flushes === this.#flushes)
      this.#borrowed.restart();
    else this.#borrowed = new BorrowedKeys(this.#owner.loansOf(leadership));
  }

  /** Returns `#borrowed` if the key is in another slot. */
  #borrowedOf(rowKey: RowKey): BorrowedKeys | undefined {
    return this.#borrowed !== undefined && rowKeySlot(rowKey) !== WIDE_SLOT ? this.#borrowed : undefined;
  }

  /** True if a flush arrived after the batch began, so that the batch may have read deleted rows. */
  get #isFlushed(): boolean {
    return this.#context.replica.flushes.isAbove(this.#slot, this.#leadership!.flushes);
  }

  /**
   * True if a tombstone horizon may pass this run's rows before they are in a record, which would hold it back. Their
   * replicas would then reject them after the commit, or delete staged parts. A quarter of the margin is left for the proposal.
   */
  get #isTooOld(): boolean {
    const context = this.#context;
    return timestampNow(context) - (this.#firstTime ?? Infinity) > 0.75 * context.limits.horizonMarginMs;
  }

  /**
   * Returns an error if a pending row's timestamp is too far ahead, since every acceptor would reject the
   * record.
   */
  #clockError({ pending }: Leadership): CodedError | undefined {
    for (const { row } of pending) {
      if (!isRowTooFarAhead(this.#context, row)) continue;
      const message = 'a pending write of this slot has a timestamp too far ahead; nothing was written';
      return new CodedError('clock-offset', 'fail', message);
    }
    return undefined;
  }

  admits(attempt: Attempt): boolean {
    // A failed precondition may have left the earlier attempt in doubt, and would do so again.
    this.#readsQuorumFirst ||= attempt.isInDoubt;
    return this.#consensus.admits(this.#leadership!, attempt);
  }

  replyOf(attempt: Attempt): Uint8Array | undefined {
    this.#receipts ??= new ReceiptIndex(this.#admittedReceipts);
    return this.#receipts.replyOf(attempt);
  }

  #isLinearizable(policy: Policy): boolean {
    return isLinearizablePolicy(policy, this.#context.n);
  }

  /** The leader reads every key from a majority of the replicas, whatever its policy, and never from fallback nodes. */
  readPolicyOf(policy: Policy): Policy {
    if (this.#isLinearizable(policy)) return policy;
    const majority = Math.floor(this.#context.n / 2) + 1;
    return { r: Math.max(policy.r, majority), w: majority, strict: true };
  }

  #includeQuorums(policy: Policy): void {
    const isLinearizable = this.#isLinearizable(policy);
    this.#r = Math.max(this.#r, policy.r, isLinearizable ? 0 : Math.floor(this.#context.n / 2) + 1);
    this.#w = Math.max(this.#w, policy.w);
    this.#leadership!.cachesVersions ||= isLinearizable;
  }

  /**
   * A key of another slot is always read, and so borrowed. Otherwise its own leader could meanwhile run an update on the
   * old value, whose later timestamp would undo this key's part of the transaction.
   */
  allowsBlindWrite({ policy, rowKey }: KeyState): boolean {
    this.#includeQuorums(policy);
    return this.#borrowedOf(rowKey) === undefined && this.#leadership!.allowsBlindWrites;
  }

  tryRead(state: KeyState, isDeclared: boolean): boolean {
    this.#includeQuorums(state.policy);
    state.pending = this.#leadership;
    const borrowed = this.#borrowedOf(state.rowKey);
    if (borrowed !== undefined) return this.#tryReadBorrowed(borrowed, state, isDeclared);
    // The followers' disks are likely to be as slow. They prefetch for a READ, but not for a precondition.
    const isQuorumFirst = this.#readsQuorumFirst || state.wasPrefetched;
    const local = isQuorumFirst ? undefined : this.#readLocal(state.rowKey);
    if (local === undefined) return false;
    this.#load(state, local);
    if (!this.#isKnownLatest(state, local)) this.#unvalidated = appended(this.#unvalidated, state);
    return true;
  }

  #tryReadBorrowed(borrowed: BorrowedKeys, state: KeyState, isDeclared: boolean): boolean {
    const { rowKey } = state;
    state.error = borrowed.add(rowKeySlot(rowKey));
    if (state.error !== undefined) return true;
    const local = this.#readLocal(rowKey);
    const read = borrowed.versionOf(rowKey);
    if (
      read !== undefined &&
      (local === undefined || compareTimestamps(local.timestamp, read.timestamp) <= 0)
    ) {
      this.#load(state, read);
      return true;
    }
    if (local === undefined && isDeclared && this.#borrowedReads++ < parallelReadsMax) return false;
    borrowed.isSpeculative ||= local === undefined;
    this.#load(state, local ?? { row: undefined, timestamp: this.#context.replica.flushes.of(rowKey) });
    if (local === undefined || !this.#isKnownLatest(state, local))
      this.#unvalidated = appended(this.#unvalidated, state);
    return true;
  }

  read(state: KeyState, done: (error: CodedError | undefined) => void): void {
    this.readQuorum(state, done);
  }

  readQuorum(state: KeyState, done: (error: CodedError | undefined) => void): void {
    const local = this.#readLocal(state.rowKey);
    if (local !== undefined && this.#isKnownLatest(state, local)) {
      this.#load(state, local);
      done(undefined);
      return;
    }
    this.#quorumRead(state, (error, version) => {
      this.#load(state, version);
      done(error);
    });
  }

  #load(state: KeyState, version: StoredVersion): void {
    ({ row: state.row, timestamp: state.timestamp } = this.#withPending(state.rowKey, version));
  }

  /** Returns the version that the batch sees: the stored version, overlaid with the key's pending row. */
  #withPending(rowKey: RowKey, version: StoredVersion): StoredVersion {
    const { replica } = this.#context;
    const { row, timestamp } = version;
    const pending = this.#leadership!.pendingRow(rowKey);
    if (pending === undefined || replica.isFlushed(rowKey, pending)) return version;
    if (row !== undefined && (isSiblingsRow(pending) || isSiblingsRow(row))) {
      // Timestamps do not order rows with siblings, so merge them.
      const merged = mergeRows(rowKey, row, pending);
      return { row: merged, timestamp: rowTimestamp(merged) };
    }
    // The pending row is newer than the stored one, unless it has already been applied.
    return compareRowTimestamp(pending, timestamp) > 0
      ? { row: pending, timestamp: rowTimestamp(pending) }
      : version;
  }

  /**
   * Reads a key from a quorum. The result stays the latest version until this leader writes the key or loses
   * its ballot.
   */
  #quorumRead(state: KeyState, done: VersionDone): void {
    const borrowed = this.#borrowedOf(state.rowKey);
    if (borrowed === undefined) this.#startQuorumRead(state, done);
    else this.#borrowAndRead(borrowed, state, done);
  }

  #borrowAndRead(borrowed: BorrowedKeys, state: KeyState, done: VersionDone): void {
    const { rowKey } = state;
    const slot = rowKeySlot(rowKey);
    const onRead: VersionDone = (error, version) => {
      if (error === undefined) borrowed.onQuorumRead(rowKey, version);
      done(error && borrowed.exclude(slot, error), version);
    };
    borrowed.borrow(slot, (error) => {
      if (error === undefined) this.#startQuorumRead(state, onRead);
      else done(error, { row: undefined, timestamp: TIMESTAMP_NONE });
    });
  }

  #startQuorumRead({ rowKey, policy }: KeyState, done: VersionDone): void {
    const leadership = this.#leadership!;
    const plan = this.#context.plans.of(rowKeySlot(rowKey));
    const request = {
      rowKey,
      plan,
      policy: this.readPolicyOf(policy),
      deadline: this.#deadline,
      asLeader: true,
    };
    new QuorumRead(this.#context, request, (error, row, timestamp) => {
      const version = { row, timestamp };
      if (error === undefined) leadership.onQuorumRead(rowKey, version);
      done(error, version);
    }).start();
  }

  /**
   * Returns true if the local version is known to be the latest, provided that this node still leads. The end
   * of the batch confirms that (invariant 6).
   */
  #isKnownLatest({ rowKey, policy }: KeyState, local: StoredVersion): boolean {
    // Blind writes of other keys bypass the leader.
    if (!this.#isLinearizable(policy)) return false;
    const leadership = this.#leadership!;
    const latest = leadership.latestVersionOf(rowKey);
    if (latest === undefined || !isSameVersion(local, latest)) return false;
    // A key that is linearizable only by a per-request override may have been written without the leader. A
    // key with a pending row is trusted anyway: the followers may not have applied that row, so a
    // precondition on it could fail spuriously.
    return leadership.pendingRow(rowKey) !== undefined || this.#consensus.alwaysUsesConsensus(rowKey);
  }

  /** Returns the local version of a key, or undefined if this node may not vote or cannot read the row. */
  #readLocal(rowKey: RowKey): StoredVersion | undefined {
    const { replica } = this.#context;
    if (!mayVote(this.#context, rowKeySlot(rowKey))) return undefined;
    try {
      const row = replica.currentForUpdate(rowKey);
      return { row, timestamp: row === undefined ? replica.flushes.of(rowKey) : rowTimestamp(row) };
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
  }

  /**
   * Validates the read set (step 4) by reading all unvalidated keys from a quorum in parallel, so a
   * transaction with dependent reads does not wait for each. If `isLatest` is false, the batch must run
   * again.
   */
  #validateReadSet(done: (isLatest: boolean) => void): void {
    const unvalidated = this.#unvalidated;
    this.#unvalidated = [];
    if (unvalidated.length <= parallelReadsMax) this.#validate(unvalidated, done);
    else {
      this.#listener.runSteps(this.#validateInSteps(unvalidated), (thrown, isLatest, isStale) => {
        if (thrown !== undefined) throw thrown;
        done(isLatest! && !isStale);
      });
    }
  }

  /** A script may have read more keys than a node may have requests in flight. */
  *#validateInSteps(states: readonly KeyState[]): Steps<boolean> {
    let isLatest = true;
    // The wide leader's next run uses all results.
    for (
      let at = 0;
      at < states.length && (isLatest || this.#borrowed !== undefined);
      at += parallelReadsMax
    ) {
      yield (resume) =>
        this.#validate(states.slice(at, at + parallelReadsMax), (areLatest) => {
          isLatest &&= areLatest;
          resume();
        });
    }
    return isLatest;
  }

  #validate(unvalidated: readonly KeyState[], done: (isLatest: boolean) => void): void {
    let left = unvalidated.length;
    let isLatest = true;
    if (left === 0) done(true);
    for (const state of unvalidated) {
      this.#quorumRead(state, (error, version) => {
        const { row, timestamp = TIMESTAMP_NONE } = state;
        isLatest &&=
          error === undefined && isSameVersion({ row, timestamp }, this.#withPending(state.rowKey, version));
        if (--left > 0) return;
        this.#readsQuorumFirst ||= !isLatest;
        if (!isLatest && this.#borrowed !== undefined) this.#borrowed.isSearching = true;
        done(isLatest);
      });
    }
  }

  /** Ends a read-only batch with CONFIRM, or a record without new writes if needed (invariants 5 and 6). */
  validateReads(forceRecord: boolean): void {
    if (this.#borrowed?.areAllHeld === false) this.#afterLoans(() => this.#validateReads(forceRecord));
    else this.#validateReads(forceRecord);
  }

  #afterLoans(then: () => void): void {
    this.#borrowed!.borrowAll((areHeld) => (areHeld ? then() : this.#listener.ended('retry')));
  }

  #validateReads(forceRecord: boolean): void {
    const leadership = this.#leadership!;
    const listener = this.#listener;
    const needsRecord = leadership.needsRecord || forceRecord;
    const validated = (isLatest: boolean): void => {
      if (!isLatest || this.#isFlushed) listener.ended('retry');
      else if (!needsRecord) this.#confirm(leadership);
      else {
        const content = { rows: NO_ROWS, receipts: leadership.receipts, loan: this.#loan };
        this.#propose(leadership, content, NO_PRECONDITIONS, (failure) => {
          // The batch itself wrote nothing, whatever happened to the pending rows.
          if (!(failure instanceof CodedError)) listener.ended(failure);
          else listener.ended(new CodedError(failure.code, 'fail', failure.message));
        });
      }
    };
    if (!needsRecord && !this.#context.links.hasOlderPeer && this.#mayUsePreconditions) validated(true);
    else this.#validateReadSet(validated);
  }

  #confirm(leadership: Leadership): void {
    const preconditions = this.#preconditions();
    this.#consensus.confirm(leadership, preconditions, this.#r, this.#deadline, (outcome) => {
      if (outcome === 'confirmed') for (const read of preconditions) this.#onValidated(read);
      else if (outcome === 'outbid') this.#consensus.stepDown(leadership);
      else this.#readsQuorumFirst = true;
      this.#listener.ended(outcome === 'confirmed' ? undefined : 'retry');
    });
  }

  /** Validates the read set (step 4), and commits the batch's writes as one record (steps 5 and 6). */
  commit(states: readonly KeyState[], executed: readonly Executed[]): void {
    if (this.#borrowed?.areAllHeld === false) this.#afterLoans(() => this.commit(states, executed));
    else if (this.#mayUsePreconditions) this.#commitRows(states, executed);
    else this.#commitValidated(states, executed);
  }

  #commitValidated(states: readonly KeyState[], executed: readonly Executed[]): void {
    this.#validateReadSet((isLatest) => {
      if (isLatest) this.#commitRows(states, executed);
      else this.#listener.ended('retry');
    });
  }

  /** True if the record can validate the read set through preconditions. */
  get #mayUsePreconditions(): boolean {
    const { plans, replica } = this.#context;
    const unvalidated = this.#unvalidated;
    if (unvalidated.length > PRECONDITIONS_MAX || !mayUsePreconditions(plans.of(this.#slot), this.#r))
      return false;
    // A row that is not durable may yet fail with "nothing was written". A pending row is committed or will be.
    for (const { rowKey, policy } of unvalidated) {
      if (!replica.hasUnpersistedChange(rowKey)) continue;
      if (this.#isLinearizable(policy) || this.#leadership!.pendingRow(rowKey) === undefined) return false;
    }
    return this.#borrowed === undefined || this.#mayFollowersValidate(this.#borrowed);
  }

  /** Returns true if the followers replicate all unvalidated keys, and this node's rows of them count as read under a loan. */
  #mayFollowersValidate({ isSpeculative }: BorrowedKeys): boolean {
    return this.#unvalidated.every(({ rowKey, row, timestamp = TIMESTAMP_NONE }) => {
      const slot = rowKeySlot(rowKey);
      if (slot === WIDE_SLOT) return true;
      if (this.#readsQuorumFirst || !sharesWideReplicas(this.#context, slot)) return false;
      if (!isSpeculative) return true;
      const local = this.#readLocal(rowKey);
      return local !== undefined && isSameVersion({ row, timestamp }, this.#withPending(rowKey, local));
    });
  }

  #preconditions(): readonly Read[] {
    let reads: Read[] = [];
    for (const { rowKey, row, timestamp = TIMESTAMP_NONE, policy } of this.#unvalidated)
      reads = appended(reads, { rowKey, row, timestamp, isExact: this.#isLinearizable(policy) });
    return reads;
  }

  #onValidated(read: Read): void {
    if (read.isExact) this.#leadership!.onQuorumRead(read.rowKey, read);
  }

  #commitRows(states: readonly KeyState[], executed: readonly Executed[]): void {
    if (this.#isFlushed) {
      this.#listener.ended('retry');
      return;
    }
    // Whether preconditions suffice depends on the epoch.
    const { epoch } = this.#leadership!;
    this.#listener.runSteps(this.#rowsOf(states), (thrown, rows, isStale) => {
      if (rows !== undefined && !isStale && !this.#isTooOld && epoch === this.#leadership!.epoch)
        this.#proposeRows(states, executed, rows);
      else if (thrown !== undefined && !(thrown instanceof CodedError)) throw thrown;
      else {
        this.#evict(states);
        // When the batch restarts, a part that is unreadable locally is read from a quorum.
        if (thrown === undefined || states.some(({ written }) => written?.collection?.isLost))
          this.#listener.ended('retry');
        else this.#endCommit(new CodedError(thrown.code, 'fail', thrown.message));
      }
    });
  }

  #proposeRows(states: readonly KeyState[], executed: readonly Executed[], rows: readonly RecordRow[]): void {
    const content = { rows, receipts: this.#receiptsAfter(executed), loan: this.#loan };
    this.#hasReceiptReply = this.#borrowed !== undefined && executed.some(({ view }) => view === undefined);
    this.#requestCount = executed.length;
    this.#firstOrigin = executed[0]?.attempt?.origin;
    const reads = this.#preconditions();
    this.#propose(this.#leadership!, content, reads, (error, progress) => {
      if (error !== undefined) this.#commitFailed(states, rows, error);
      else {
        for (const read of reads)
          if (read.isExact && rowIn(rows, read.rowKey) === undefined) this.#onValidated(read);
        this.#endCommit(undefined, progress);
      }
    });
  }

  #commitFailed(states: readonly KeyState[], rows: readonly RecordRow[], error: CodedError | 'retry'): void {
    this.#evict(states);
    const isInDoubt = error instanceof ReturnedRequest && error.outcome === 'unknown';
    if (isInDoubt && this.#context.links.mayHaveOlderPeer && !this.#hasOtherSlots(rows))
      this.#findOutcome(states[0]!, rowIn(rows, states[0]!.rowKey)!, (...end) => this.#endCommit(...end));
    else this.#endCommit(error);
  }

  #hasOtherSlots(rows: readonly RecordRow[]): boolean {
    return this.#hasReceiptReply || rows.some(({ rowKey }) => this.#borrowedOf(rowKey) !== undefined);
  }

  #evict(states: readonly KeyState[]): void {
    for (const { rowKey } of states) this.#context.collections.evict(rowKey);
  }

  #endCommit(error: CodedError | 'retry' | undefined, progress?: WriteProgress): void {
    if (error === 'retry') this.#readsQuorumFirst ||= this.#unvalidated.length > 0;
    else this.outcome = { error, progress };
    this.#listener.ended(error === 'retry' ? error : undefined);
  }

  /** See `findOutcome`. */
  #findOutcome(state: KeyState, written: Row, done: ProposeDone): void {
    findOutcome(this.#context, this.#consensus, {
      slot: this.#slot,
      deadline: this.#deadline,
      flushes: this.#flushes,
      read: state.timestamp,
      written,
      proposeEmpty: (leadership, proposed) => {
        this.#leadership = leadership;
        this.#proposeEmpty(leadership, proposed);
      },
      readLatest: (onRead) =>
        this.#quorumRead(state, (error, stored) => onRead(error, this.#withPending(state.rowKey, stored))),
      giveUp: () => done(this.#inDoubtError()),
      done,
    });
  }

  /** @throws CodedError */
  *#rowsOf(states: readonly KeyState[]): Steps<readonly RecordRow[]> {
    const context = this.#context;
    let rows: RecordRow[] = [];
    let bytes = 0;
    for (let at = 0; at < states.length; at++) {
      const state = states[at]!;
      const { rowKey, timestamp = TIMESTAMP_NONE, written } = state;
      observeTimestamp(context, timestamp);
      const event = nextTimestamp(context, 'rejects writes', 'written');
      this.#firstTime ??= event.time;
      const { body = BODY_TOMBSTONE, collection, counter } = written!;
      if (counter !== undefined) rows = appended(rows, this.#rowOfCounter(state, body, counter, event));
      else if (collection === undefined)
        rows = appended(rows, { rowKey, row: encodeRow(rowKey, body, event), base: undefined });
      else {
        const isNew = !collection.hasParts;
        let changed = yield* this.#rowsOfCollection(state, collection, event);
        if (isNew && isWorthStaging(context, changed.length - 1)) {
          context.collections.evict(rowKey);
          yield* stageParts(context, changed.slice(0, -1), this.#w, () => this.#deadline);
          changed = changed.slice(-1);
        }
        for (const each of changed) {
          rows = appended(rows, each);
          bytes += each.row.length;
        }
      }
      if (bytes > 0) checkRewrittenBytes(context, bytes);
      if (at % STEP_ITEMS === STEP_ITEMS - 1) yield;
    }
    return rows;
  }

  #rowOfCounter(state: KeyState, body: RowBody, counter: Uint8Array, event: TimestampParts): RecordRow {
    const { rowKey, row: stored, timestamp, versions } = state;
    const writer = { ...event, actor: leaderActorOf(event.actor) };
    const change = counterChangeOf(body, counter);
    const row = change
      .rowsOfChange(rowKey, versions, versions, writer, vectorPruner(this.#context))
      .get(rowKey)!;
    return { rowKey, row, base: stored && timestamp };
  }

  /** @throws CodedError */
  *#rowsOfCollection(
    state: KeyState,
    collection: Collection,
    event: TimestampParts,
  ): Steps<readonly RecordRow[]> {
    const context = this.#context;
    const { rowKey, row: stored, timestamp = TIMESTAMP_NONE, versions } = state;
    const leader = { ...event, actor: leaderActorOf(event.actor) };
    const writer = collection.differsSince(0) ? leader : (reaffirmingIn(versions.vector, leader) ?? leader);
    const bases: Map<RowKey, Timestamp> = new Map();
    const prune = vectorPruner(context);
    const offsetMs = context.identity.offset.ms;
    const changed = yield* collection.rowsInSteps(rowKey, versions, versions, writer, prune, bases, offsetMs);
    if (stored !== undefined) bases.set(rowKey, timestamp);
    context.collections.wrote(rowKey, collection, changed);
    let rows: RecordRow[] = [];
    for (const [key, row] of changed) rows = appended(rows, { rowKey: key, row, base: bases.get(key) });
    return rows;
  }

  /** Returns the receipts that may still be needed, and those of the batch's requests that wrote. */
  #receiptsAfter(executed: readonly Executed[]): ByteString {
    let { receipts } = this.#leadership!;
    const { lowestOf } = this.#consensus.origins;
    if (receipts !== '') receipts = withoutAnswered(receipts, lowestInSlotOf(executed, lowestOf));
    for (const { attempt, reply, view } of executed) {
      if (attempt === undefined || !view?.hasWritten) continue;
      const isKept = bytesOfReply(reply) <= RECEIPT_REPLY_BYTES_MAX;
      receiptWriter.add(attempt, reply, isKept ? writeAttemptReply : writeNothing);
    }
    return receipts + receiptWriter.take();
  }

  /** Proposes the next record (steps 5 and 6). */
  #propose(
    leadership: Leadership,
    content: RecordContent,
    preconditions: readonly Precondition[],
    done: ProposeDone,
  ): void {
    const { pieceBytes } = this.#context.records;
    if (needsPieces(content.rows, pieceBytes) || needsPieces(leadership.pending, pieceBytes)) {
      this.#proposeInPieces(leadership, content, preconditions, done);
      return;
    }
    const changesLoan = content.loan !== leadership.loan;
    const record = leadership.nextRecord(content);
    this.#sendRecord(leadership, record, content.rows, preconditions, changesLoan, done);
  }

  /** Like `#propose`, for a large record. Its rows are sent ahead, the pending ones included. */
  #proposeInPieces(
    leadership: Leadership,
    content: RecordContent,
    preconditions: readonly Precondition[],
    done: ProposeDone,
  ): void {
    const { epoch } = leadership;
    const rows = overlaid(leadership.pending, content.rows);
    const steps = sendPieces(this.#context, leadership, rows, () => this.#deadline);
    this.#listener.runSteps(steps, (thrown, pieces, isStale) => {
      if (thrown !== undefined) throw thrown;
      if (((isStale || this.#isTooOld) && content.rows.length > 0) || epoch !== leadership.epoch)
        done('retry');
      else {
        const changesLoan = content.loan !== leadership.loan;
        const record = leadership.nextRecord({ ...content, rows });
        this.#sendRecord(leadership, record, content.rows, preconditions, changesLoan, done, false, pieces);
      }
    });
  }

  /** @param written the rows of the record that the batch wrote */
  #sendRecord(
    leadership: Leadership,
    record: ConsensusRecord,
    written: readonly RecordRow[],
    preconditions: readonly Precondition[],
    changesLoan: boolean,
    done: ProposeDone,
    isRepeated = false,
    pieces?: SentPieces,
  ): void {
    const delivery = this.#borrowed && deliveryOf(this.#context, leadership, record.rows, this.#w);
    this.#consensus.propose({
      slot: this.#slot,
      leadership,
      epoch: leadership.epoch,
      record,
      lastCommitted: leadership.lastCommitted,
      preconditions,
      w: this.#w,
      requestCount: this.#requestCount,
      origin: this.#firstOrigin,
      deadline: this.#deadline,
      changesLoan,
      isRepeated,
      delivery,
      pieces,
      ended: (outcome, code, progress) => {
        this.#consensus.proposalEnded(this.#slot, outcome);
        if (outcome === 'committed' && this.loans?.leadership === leadership) this.loans.onCommitted(record);
        if (outcome === 'interrupted')
          this.#sendRecord(leadership, record, written, NO_PRECONDITIONS, changesLoan, done, true);
        else if (outcome !== 'committed')
          this.#onRejected(leadership, record, written.length > 0, { outcome, code }, done);
        else if (delivery === undefined) done(undefined, progress);
        else this.#deliver(delivery, written, (error) => done(error, progress));
      },
    });
  }

  /**
   * A request is answered only once its rows can be read from their own replicas. Otherwise it is retried, finds its
   * receipt, and waits for the next delivery.
   */
  #deliver(
    delivery: RowDelivery,
    written: readonly RecordRow[],
    done: (error: CodedError | undefined) => void,
  ): void {
    delivery.start((failedSlots) => {
      const isNeeded =
        this.#hasReceiptReply || written.some(({ rowKey }) => failedSlots.has(rowKeySlot(rowKey)));
      done(failedSlots.size > 0 && isNeeded ? this.#inDoubtError() : undefined);
    });
  }

  /** Proposes a record without new writes. */
  #proposeEmpty(leadership: Leadership, done: ProposeDone): void {
    const { receipts, loan } = leadership;
    this.#propose(leadership, { rows: NO_ROWS, receipts, loan }, NO_PRECONDITIONS, done);
  }

  #onRejected(
    leadership: Leadership,
    record: RecordId,
    hasWrites: boolean,
    { outcome, code }: { readonly outcome: AcceptOutcome; readonly code: ErrorCode | undefined },
    done: ProposeDone,
  ): void {
    if (outcome === 'flushed' || outcome === 'precondition-failed' || outcome === 'unsent') {
      leadership.withdraw(record);
      if (outcome === 'flushed' && hasWrites) this.#supersede(leadership, done);
      else done('retry');
      return;
    }
    this.#consensus.stepDown(leadership);
    if (outcome === 'refused') done(this.#refusalError(code));
    else done(hasWrites ? this.#inDoubtError() : 'retry');
  }

  /**
   * Supersedes a withdrawn record by one without new writes. Until then, the next leader could recover and commit
   * the withdrawn record.
   */
  #supersede(leadership: Leadership, done: ProposeDone): void {
    leadership.adoptFlushes(this.#context.replica.flushes.ofSlot(this.#slot));
    this.#proposeEmpty(leadership, (failure) => {
      if (failure === undefined) done('retry');
      else if (failure === 'retry' && this.#consensus.isLeader(leadership)) this.#supersede(leadership, done);
      else done(this.#inDoubtError());
    });
  }

  #inDoubtError(): CodedError {
    const context = this.#context;
    const isOver = context.inFlight.closed || context.now() >= this.#deadline;
    return isOver ? deadlineError(context, 'update', 'unknown') : new ReturnedRequest('unknown');
  }

  /** @param code why an acceptor refused the record; undefined if too few are reachable */
  #refusalError(code: ErrorCode | undefined): CodedError {
    if (code !== undefined) {
      return new CodedError(
        code,
        'fail',
        `too few replicas of this key accepted the write (${code}); nothing was written`,
      );
    }
    const plan = this.#context.plans.of(this.#slot);
    const majority = Math.floor(plan.replicas.length / 2) + 1;
    return quorumError(
      this.#context,
      'write',
      reachableNodes(plan, false),
      Math.max(this.#w, majority),
      'fail',
    );
  }
}

function* waitIn(waiting: (() => void)[]): Steps<void> {
  yield (resume) => void waiting.push(resume);
}

/** Raises `lowestOf` to each origin's lowest unanswered number in the slot, as its last attempt in the batch reports it. */
function lowestInSlotOf(executed: readonly Executed[], lowestOf: LowestUnanswered): LowestUnanswered {
  // A batch has few origins, and a Map would cost more than their search.
  let latest: Attempt[] = [];
  for (let at = executed.length - 1; at >= 0; at--) {
    const { attempt } = executed[at]!;
    if (attempt !== undefined && attempt.number !== 0 && attemptOf(latest, attempt.origin) === undefined)
      latest = appended(latest, attempt);
  }
  return (origin) => Math.max(lowestOf(origin), attemptOf(latest, origin)?.lowest ?? 0);
}

function attemptOf(attempts: readonly Attempt[], origin: number): Attempt | undefined {
  for (const attempt of attempts) if (attempt.origin === origin) return attempt;
  return undefined;
}

/**
 * Returns an error if this node should not try to lead the slot, so that the origin tries the next replica. It
 * counts as a failure only if the origin gives up.
 */
export function leaderRefusal(context: NodeContext, slot: number, policy: Policy): CodedError | undefined {
  const plan = context.plans.of(slot);
  if (plan.isStretched && context.links.isClockOutvoted) {
    const message = `the clock of ${context.self} differs from those of most other nodes; nothing was written`;
    return new CodedError('unavailable', 'fail', message);
  }
  if (isLeaderQuorumLive(plan, policy) && mayVote(context, slot)) return undefined;
  const [live, needed] = [reachableNodes(plan, false), leaderQuorumOf(plan, policy)];
  if (live < needed || mayVote(context, slot)) {
    const have = live < needed ? live : plan.otherLiveCount;
    return new CodedError('quorum-unreachable', 'fail', quorumMessage(context, 'write', have, needed));
  }
  const message = `replica ${context.self} is not ready: it is starting, or rebuilding after data loss; nothing was written`;
  return new CodedError('unavailable', 'fail', message);
}
