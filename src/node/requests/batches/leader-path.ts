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
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import { reachableNodes } from '../../../coordinator/plan.ts';
import { isLinearizablePolicy, type Policy } from '../../../coordinator/policy.ts';
import { NO_BASES, NO_ROWS } from '../../../replica/consensus-record.ts';
import { type FlushMark, NO_FLUSHES } from '../../../replica/flush-marks.ts';
import type { RowKey } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import {
  BODY_TOMBSTONE,
  compareRowTimestamp,
  encodeRow,
  type Row,
  rowTimestamp,
  TIMESTAMP_NONE,
  type Timestamp,
} from '../../../rows/row.ts';
import { isSiblingsRow } from '../../../rows/siblings.ts';
import type { Attempt } from '../../../wire/request-messages.ts';
import type { WriteProgress } from '../../api/api.ts';
import type { AcceptDone } from '../../consensus/accept-phase.ts';
import {
  isSameVersion,
  type Leadership,
  mayVote,
  type ProposeDone,
  type RecordContent,
  type StoredVersion,
} from '../../consensus/leadership.ts';
import {
  mayUsePreconditions,
  NO_PRECONDITIONS,
  PRECONDITIONS_MAX,
  type Precondition,
} from '../../consensus/preconditions.ts';
import { findOutcome } from '../../consensus/protocol-6.ts';
import { ReceiptIndex, receiptOf, withoutAnswered } from '../../consensus/receipts.ts';
import type { SlotConsensus } from '../../consensus/slot-consensus.ts';
import type { PendingRows } from '../../shared/collections.ts';
import type { NodeContext } from '../../shared/context.ts';
import {
  deadlineError,
  isTooFarAhead,
  observeTimestamp,
  quorumError,
  quorumMessage,
} from '../../shared/context.ts';
import { leaderActorOf } from '../../shared/identity.ts';
import { ReturnedRequest } from '../../shared/returned-request.ts';
import { reaffirmingIn } from '../../shared/sibling-composer.ts';
import { writeAttemptReply } from '../forward-codec.ts';
import { QuorumRead } from '../quorum/quorum-read.ts';
import { nextTimestamp } from '../quorum/quorum-write.ts';
import { vectorPruner } from '../quorum/vector-pruning.ts';
import { isLeaderQuorumLive, leaderQuorumOf } from '../routing.ts';
import type { CommitDone, CommitPath, Executed } from './commit-path.ts';
import type { KeyState, KeyWriteResult } from './transaction-view.ts';

/**
 * A separate function, so that a cached collection that retains the closure does not retain the whole batch.
 */
function pendingOf(leadership: Leadership): PendingRows {
  return () => leadership.pending;
}

export class LeaderPath implements CommitPath {
  readonly #context: NodeContext;
  readonly #consensus: SlotConsensus;
  readonly #slot: number;
  readonly #deadline: number;
  /** The greatest R and W among the keys. They enlarge the quorums if they exceed a majority. */
  #r = 0;
  #w = 0;
  #leadership: Leadership | undefined = undefined;
  /** Keys that were read only locally and may be stale. They are validated after execution (step 4). */
  #unvalidated: KeyState[] = [];
  #readsQuorumFirst = false;
  #requestCount = 0;
  /** The slot's flush marks when the batch began. */
  #flushes: readonly FlushMark[] = NO_FLUSHES;
  /** The receipts when the attempts were admitted. An origin may give up later, which drops its receipt. */
  #admittedReceipts: ByteString = '';
  #receipts: ReceiptIndex | undefined = undefined;
  outcome: KeyWriteResult | undefined = undefined;

  constructor(context: NodeContext, consensus: SlotConsensus, slot: number, deadline: number) {
    this.#context = context;
    this.#consensus = consensus;
    this.#slot = slot;
    this.#deadline = deadline;
  }

  get deadline(): number {
    return this.#deadline;
  }

  begin(done: (error: CodedError | undefined) => void): void {
    this.#unvalidated = [];
    this.#receipts = undefined;
    this.#consensus.acquireLeadership(this.#slot, this.#deadline, (error, leadership) => {
      this.#leadership = leadership;
      leadership?.adoptFlushes(this.#context.replica.flushes.ofSlot(this.#slot));
      this.#flushes = leadership?.flushes ?? NO_FLUSHES;
      this.#admittedReceipts = leadership?.receipts ?? '';
      done(error ?? this.#clockError(leadership!));
    });
  }

  /** True if a flush arrived after the batch began, so that the batch may have read deleted rows. */
  get #isFlushed(): boolean {
    return this.#context.replica.flushes.isAbove(this.#slot, this.#leadership!.flushes);
  }

  /**
   * Returns an error if a pending row's timestamp is too far ahead, since every acceptor would reject the
   * record.
   */
  #clockError({ pending }: Leadership): CodedError | undefined {
    for (const row of pending.values()) {
      if (!isTooFarAhead(this.#context, rowTimestamp(row))) continue;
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

  allowsBlindWrite({ policy }: KeyState): boolean {
    this.#includeQuorums(policy);
    return this.#leadership!.prepared.allowsBlindWrites;
  }

  read(state: KeyState, done: (error: CodedError | undefined) => void): void {
    this.#includeQuorums(state.policy);
    state.pending = pendingOf(this.#leadership!);
    // The followers' disks are likely to be as slow. They prefetch for a READ, but not for a precondition.
    const isQuorumFirst = this.#readsQuorumFirst || state.wasPrefetched;
    const local = isQuorumFirst ? undefined : this.#readLocal(state.rowKey);
    if (local === undefined) {
      this.readQuorum(state, done);
      return;
    }
    this.#load(state, local);
    if (!this.#isKnownLatest(state, local)) this.#unvalidated.push(state);
    done(undefined);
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
    const pending = this.#leadership!.pending.get(rowKey);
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
  #quorumRead(
    { rowKey, policy }: KeyState,
    done: (error: CodedError | undefined, version: StoredVersion) => void,
  ): void {
    const leadership = this.#leadership!;
    const plan = this.#context.plans.of(this.#slot);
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
    return leadership.pending.has(rowKey) || this.#consensus.alwaysUsesConsensus(rowKey);
  }

  /** Returns the local version of a key, or undefined if this node may not vote or cannot read the row. */
  #readLocal(rowKey: RowKey): StoredVersion | undefined {
    const { replica } = this.#context;
    if (!mayVote(this.#context, this.#slot)) return undefined;
    try {
      const row = replica.current(rowKey);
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
        done(isLatest);
      });
    }
  }

  /** Ends a read-only batch with CONFIRM, or a record without new writes if needed (invariants 5 and 6). */
  validateReads(forceRecord: boolean, done: (failure: CodedError | 'retry' | undefined) => void): void {
    const leadership = this.#leadership!;
    const needsRecord = leadership.needsRecord || forceRecord;
    this.#validate(!needsRecord && !this.#context.links.hasOlderPeer, (isLatest) => {
      if (!isLatest || this.#isFlushed) done('retry');
      else if (!needsRecord) this.#confirm(leadership, done);
      else {
        this.#propose(leadership, this.#noWrites, NO_PRECONDITIONS, (failure) => {
          // The batch itself wrote nothing, whatever happened to the pending rows.
          if (!(failure instanceof CodedError)) done(failure);
          else done(new CodedError(failure.code, 'fail', failure.message));
        });
      }
    });
  }

  #confirm(leadership: Leadership, done: (failure: 'retry' | undefined) => void): void {
    const preconditions = this.#preconditions();
    this.#consensus.confirm(leadership, preconditions, this.#r, this.#deadline, (outcome) => {
      if (outcome === 'confirmed') for (const read of preconditions) this.#onValidated(read);
      else if (outcome === 'outbid') this.#consensus.stepDown(leadership);
      else this.#readsQuorumFirst = true;
      done(outcome === 'confirmed' ? undefined : 'retry');
    });
  }

  get #noWrites(): RecordContent {
    return { rows: NO_ROWS, bases: NO_BASES, receipts: this.#leadership!.receipts };
  }

  /** Validates the read set (step 4), and commits the batch's writes as one record (steps 5 and 6). */
  commit(states: readonly KeyState[], executed: readonly Executed[], done: CommitDone): void {
    this.#validate(true, (isLatest) => {
      if (isLatest && !this.#isFlushed) this.#commitRows(states, executed, done);
      else done('retry');
    });
  }

  /** Validates the read set, unless preconditions can. */
  #validate(allowsPreconditions: boolean, done: (isLatest: boolean) => void): void {
    if (allowsPreconditions && this.#mayUsePreconditions) done(true);
    else this.#validateReadSet(done);
  }

  /** True if the record can validate the read set through preconditions. */
  get #mayUsePreconditions(): boolean {
    const { plans, replica } = this.#context;
    const unvalidated = this.#unvalidated;
    if (unvalidated.length > PRECONDITIONS_MAX || !mayUsePreconditions(plans.of(this.#slot), this.#r))
      return false;
    // A row that is not durable may yet fail with "nothing was written". A pending row is committed or will be.
    return unvalidated.every(
      ({ rowKey, policy }) =>
        !replica.hasUnpersistedChange(rowKey) ||
        (!this.#isLinearizable(policy) && this.#leadership!.pending.has(rowKey)),
    );
  }

  #preconditions(): readonly (Precondition & StoredVersion)[] {
    return this.#unvalidated.map(({ rowKey, row, timestamp = TIMESTAMP_NONE, policy }) => ({
      rowKey,
      row,
      timestamp,
      isExact: this.#isLinearizable(policy),
    }));
  }

  #onValidated(read: Precondition & StoredVersion): void {
    if (read.isExact) this.#leadership!.onQuorumRead(read.rowKey, read);
  }

  #commitRows(states: readonly KeyState[], executed: readonly Executed[], done: CommitDone): void {
    const context = this.#context;
    const finish = (error: CodedError | undefined, progress?: WriteProgress): void => {
      this.outcome = { error, progress };
      done();
    };
    let content: RecordContent;
    try {
      content = this.#contentOf(states, executed);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      for (const { rowKey } of states) context.collections.evict(rowKey);
      // When the batch restarts, a part that is unreadable locally is read from a quorum.
      if (states.some(({ written }) => written?.collection?.isLost)) done('retry');
      else finish(new CodedError(error.code, 'fail', error.message));
      return;
    }
    this.#requestCount = executed.length;
    const preconditions = this.#preconditions();
    const ended: ProposeDone = (error, progress) => {
      if (error !== 'retry') finish(error, progress);
      else {
        this.#readsQuorumFirst ||= preconditions.length > 0;
        done('retry');
      }
    };
    this.#propose(this.#leadership!, content, preconditions, (error, progress) => {
      if (error !== undefined) for (const { rowKey } of states) context.collections.evict(rowKey);
      else for (const read of preconditions) if (!content.rows.has(read.rowKey)) this.#onValidated(read);
      if (error instanceof ReturnedRequest && error.outcome === 'unknown' && context.links.mayHaveOlderPeer)
        this.#findOutcome(states[0]!, content.rows.get(states[0]!.rowKey)!, ended);
      else ended(error, progress);
    });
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
        this.#propose(leadership, this.#noWrites, NO_PRECONDITIONS, proposed);
      },
      readLatest: (onRead) =>
        this.#quorumRead(state, (error, stored) => onRead(error, this.#withPending(state.rowKey, stored))),
      giveUp: () => done(this.#inDoubtError()),
      done,
    });
  }

  /** @throws CodedError */
  #contentOf(states: readonly KeyState[], executed: readonly Executed[]): RecordContent {
    const context = this.#context;
    const rows: Map<RowKey, Row> = new Map();
    let bases: Map<RowKey, Timestamp> | undefined;
    for (const state of states) {
      const { rowKey, row, timestamp = TIMESTAMP_NONE, written } = state;
      observeTimestamp(context, timestamp);
      const event = nextTimestamp(context, 'rejects writes', 'written');
      const { body = BODY_TOMBSTONE, collection } = written!;
      if (collection === undefined) {
        rows.set(rowKey, encodeRow(rowKey, body, event));
        continue;
      }
      const { versions } = state;
      const leader = { ...event, actor: leaderActorOf(event.actor) };
      const writer = collection.differsSince(0) ? leader : (reaffirmingIn(versions.vector, leader) ?? leader);
      bases ??= new Map();
      const prune = vectorPruner(context);
      const offsetMs = context.identity.offset.ms;
      const changed = collection.rowsOfChange(rowKey, versions, versions, writer, prune, bases, offsetMs);
      for (const [key, changedRow] of changed) rows.set(key, changedRow);
      if (row !== undefined) bases.set(rowKey, timestamp);
      context.collections.wrote(rowKey, collection, changed);
    }
    return { rows, bases: bases ?? NO_BASES, receipts: this.#receiptsAfter(executed) };
  }

  /** Returns the receipts that may still be needed, and those of the batch's requests that wrote. */
  #receiptsAfter(executed: readonly Executed[]): ByteString {
    let { receipts } = this.#leadership!;
    if (receipts !== '') {
      const { isAnswered } = this.#consensus.origins;
      const lowest: Map<number, number> = new Map();
      for (const { attempt } of executed)
        if (attempt !== undefined && attempt.number !== 0) lowest.set(attempt.origin, attempt.lowest);
      receipts = withoutAnswered(
        receipts,
        (origin, number) => number < (lowest.get(origin) ?? 0) || isAnswered(origin, number),
      );
    }
    for (const { attempt, reply, view } of executed)
      if (attempt !== undefined && view?.hasWritten) receipts += receiptOf(attempt, reply, writeAttemptReply);
    return receipts;
  }

  /** Proposes the next record (steps 5 and 6). */
  #propose(
    leadership: Leadership,
    content: RecordContent,
    preconditions: readonly Precondition[],
    done: ProposeDone,
  ): void {
    const record = leadership.nextRecord(content);
    const hasWrites = content.rows.size > 0;
    const ended: AcceptDone = (outcome, code, progress) => {
      this.#consensus.proposalEnded(this.#slot, outcome);
      if (outcome === 'committed') {
        done(undefined, progress);
        return;
      }
      if (outcome === 'flushed' || outcome === 'precondition-failed') {
        leadership.withdraw(record);
        if (outcome === 'flushed' && hasWrites) this.#supersede(leadership, done);
        else done('retry');
        return;
      }
      this.#consensus.stepDown(leadership);
      if (outcome === 'refused') done(this.#refusalError(code));
      else done(outcome === 'unsent' || !hasWrites ? 'retry' : this.#inDoubtError());
    };
    this.#consensus.propose({
      slot: this.#slot,
      leadership,
      record,
      lastCommitted: leadership.lastCommitted,
      preconditions,
      w: this.#w,
      requestCount: this.#requestCount,
      deadline: this.#deadline,
      done: ended,
    });
  }

  /**
   * Supersedes a withdrawn record by one without new writes. Until then, the next leader could recover and commit
   * the withdrawn record.
   */
  #supersede(leadership: Leadership, done: ProposeDone): void {
    leadership.adoptFlushes(this.#context.replica.flushes.ofSlot(this.#slot));
    this.#propose(leadership, this.#noWrites, NO_PRECONDITIONS, (failure) => {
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

/**
 * Returns an error if this node should not try to lead the slot, so that the origin tries the next replica. It
 * counts as a failure only if the origin gives up.
 */
export function leaderRefusal(context: NodeContext, slot: number, policy: Policy): CodedError | undefined {
  const plan = context.plans.of(slot);
  if (isLeaderQuorumLive(plan, policy) && mayVote(context, slot)) return undefined;
  const [live, needed] = [reachableNodes(plan, false), leaderQuorumOf(plan, policy)];
  if (live < needed || mayVote(context, slot)) {
    const have = live < needed ? live : plan.otherLiveCount;
    return new CodedError('quorum-unreachable', 'fail', quorumMessage(context, 'write', have, needed));
  }
  const message = `replica ${context.self} is not ready: it is starting, or rebuilding after data loss; nothing was written`;
  return new CodedError('unavailable', 'fail', message);
}
