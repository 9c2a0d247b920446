/**
 * The commit path for linearizable keys (`commit-path.ts`). It runs on the slot's leader, and drives steps 2
 * to 6 of the write path in docs/internals/consensus.md:
 *
 * - Step 2, prepare (Paxos phase 1): `begin` acquires leadership of the slot.
 * - Step 3, execute: `read` serves the batch from the local rows, overlaid with the pending rows.
 * - Step 4, validate the read set: `#validateReadSet` reads from a quorum, unless `commit` can attach
 *   preconditions to the record.
 * - Steps 5 and 6, accept (Paxos phase 2) and commit: `#propose` sends the batch's rows as one record.
 *
 * A read-only batch ends in `validateReads` instead. `#resolveInDoubt` handles a record that was interrupted
 * by a leader change.
 */

import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import { reachableNodes } from '../../../coordinator/plan.ts';
import type { ConsensusRecord } from '../../../replica/consensus-record.ts';
import type { RowKey } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import {
  BODY_TOMBSTONE,
  compareRowTimestamp,
  encodeRow,
  type Row,
  rowTimestamp,
  TIMESTAMP_NONE,
} from '../../../rows/row.ts';
import { isSiblingsRow } from '../../../rows/siblings.ts';
import type { WriteProgress } from '../../api/api.ts';
import { isSameVersion, type Leadership, mayVote, type StoredVersion } from '../../consensus/leadership.ts';
import {
  mayUsePreconditions,
  NO_PRECONDITIONS,
  PRECONDITIONS_MAX,
  type Precondition,
} from '../../consensus/preconditions.ts';
import type { SlotConsensus } from '../../consensus/slot-consensus.ts';
import type { PendingRows } from '../../shared/collections.ts';
import type { NodeContext } from '../../shared/context.ts';
import { isTooFarAhead, observeTimestamp, quorumError } from '../../shared/context.ts';
import { leaderActorOf } from '../../shared/identity.ts';
import { QuorumRead } from '../quorum/quorum-read.ts';
import { nextTimestamp } from '../quorum/quorum-write.ts';
import { vectorPruner } from '../quorum/vector-pruning.ts';
import { type CommitDone, type CommitPath, finishAll } from './commit-path.ts';
import type { KeyState } from './transaction-view.ts';

const noRows: ReadonlyMap<RowKey, Row> = new Map();

type ProposeDone = (error: CodedError | 'retry' | undefined, progress?: WriteProgress) => void;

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
  /** All keys that the batch has read. */
  #readSet: KeyState[] = [];
  #readsQuorumFirst = false;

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
    this.#readSet = [];
    this.#consensus.acquireLeadership(this.#slot, this.#deadline, (error, leadership) => {
      this.#leadership = leadership;
      leadership?.adoptFlushes(this.#context.replica.flushes.ofSlot(this.#slot));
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

  allowsBlindWrite({ policy }: KeyState): boolean {
    this.#r = Math.max(this.#r, policy.r);
    this.#w = Math.max(this.#w, policy.w);
    return this.#leadership!.prepared.allowsBlindWrites;
  }

  read(state: KeyState, done: (error: CodedError | undefined) => void): void {
    const { policy } = state;
    this.#r = Math.max(this.#r, policy.r);
    this.#w = Math.max(this.#w, policy.w);
    state.pending = pendingOf(this.#leadership!);
    this.#readSet.push(state);
    const local = this.#readsQuorumFirst ? undefined : this.#readLocal(state.rowKey);
    if (local === undefined) {
      this.readQuorum(state, done);
      return;
    }
    this.#load(state, local);
    if (!this.#isKnownLatest(state.rowKey, local)) this.#unvalidated.push(state);
    done(undefined);
  }

  readQuorum(state: KeyState, done: (error: CodedError | undefined) => void): void {
    const local = this.#readLocal(state.rowKey);
    if (local !== undefined && this.#isKnownLatest(state.rowKey, local)) {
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
    const request = { rowKey, plan, policy, deadline: this.#deadline, asLeader: true };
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
  #isKnownLatest(rowKey: RowKey, local: StoredVersion): boolean {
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

  validateReads(forceRecord: boolean, done: (failure: CodedError | 'retry' | undefined) => void): void {
    this.#validateReadSet((isLatest) => {
      if (isLatest && !this.#isFlushed) this.#confirmLeadership(forceRecord, done);
      else done('retry');
    });
  }

  /** Ends a read-only batch with CONFIRM, or a record without new writes if needed (invariants 5 and 6). */
  #confirmLeadership(forceRecord: boolean, done: (failure: CodedError | 'retry' | undefined) => void): void {
    const leadership = this.#leadership!;
    if (!leadership.needsRecord && !forceRecord) {
      this.#consensus.confirm(leadership, this.#r, this.#deadline, (isLeader) => {
        if (!isLeader) this.#consensus.stepDown(leadership);
        done(isLeader ? undefined : 'retry');
      });
      return;
    }
    this.#propose(leadership, noRows, NO_PRECONDITIONS, (failure) => {
      // The batch itself wrote nothing, whatever happened to the pending rows.
      if (!(failure instanceof CodedError)) done(failure);
      else done(new CodedError(failure.code, 'fail', failure.message));
    });
  }

  /** Validates the read set (step 4), and commits the batch's writes as one record (steps 5 and 6). */
  commit(states: readonly KeyState[], done: CommitDone): void {
    if (this.#mayUsePreconditions) {
      this.#commitRows(states, done);
      return;
    }
    this.#validateReadSet((isLatest) => {
      if (isLatest) this.#commitRows(states, done);
      else done('retry');
    });
  }

  /** True if the record can validate the read set through preconditions. */
  get #mayUsePreconditions(): boolean {
    const { plans, replica } = this.#context;
    const unvalidated = this.#unvalidated;
    if (unvalidated.length > PRECONDITIONS_MAX || !mayUsePreconditions(plans.of(this.#slot), this.#r))
      return false;
    return unvalidated.every(({ rowKey }) => !replica.hasUnpersistedChange(rowKey));
  }

  #commitRows(states: readonly KeyState[], done: CommitDone): void {
    if (this.#isFlushed) {
      done('retry');
      return;
    }
    const context = this.#context;
    const rows: Map<RowKey, Row> = new Map();
    const finish = (error: CodedError | undefined, progress?: WriteProgress): void => {
      if (error !== undefined) this.#failReaders(error);
      finishAll(states, { error, progress }, done);
    };
    try {
      for (const state of states) {
        const { rowKey, timestamp, written } = state;
        observeTimestamp(context, timestamp ?? TIMESTAMP_NONE);
        const event = nextTimestamp(context, 'rejects writes', 'written');
        const { body = BODY_TOMBSTONE, collection } = written!;
        if (collection === undefined) rows.set(rowKey, encodeRow(rowKey, body, event));
        else {
          const { versions } = state;
          const leader = { ...event, actor: leaderActorOf(event.actor) };
          for (const [key, row] of collection.rowsOfChange(
            rowKey,
            versions,
            versions,
            leader,
            vectorPruner(context),
          ))
            rows.set(key, row);
          context.collections.wrote(rowKey, collection, rows.get(rowKey)!);
        }
      }
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      for (const { rowKey } of states) context.collections.evict(rowKey);
      // When the batch restarts, a part that is unreadable locally is read from a quorum.
      if (states.some(({ written }) => written?.collection?.isLost)) done('retry');
      else finish(new CodedError(error.code, 'fail', error.message));
      return;
    }
    const leadership = this.#leadership!;
    const preconditions = this.#unvalidated.map(({ rowKey, row, timestamp = TIMESTAMP_NONE }) => ({
      rowKey,
      row,
      timestamp,
    }));
    this.#propose(leadership, rows, preconditions, (error, progress) => {
      if (error !== undefined) for (const { rowKey } of states) context.collections.evict(rowKey);
      else
        for (const precondition of preconditions)
          if (!rows.has(precondition.rowKey)) leadership.onQuorumRead(precondition.rowKey, precondition);
      if (error !== 'retry') finish(error, progress);
      else {
        this.#readsQuorumFirst ||= preconditions.length > 0;
        done('retry');
      }
    });
  }

  /**
   * Fails every command that read a key: only a committed record proves that the reads were current
   * (invariant 6).
   */
  #failReaders({ code, message }: CodedError): void {
    const outcome = { error: new CodedError(code, 'fail', message), progress: undefined };
    for (const state of this.#readSet) state.outcome = outcome;
  }

  /**
   * Proposes the next record (steps 5 and 6). `retry` means that `written` was not committed and never will
   * be.
   */
  #propose(
    leadership: Leadership,
    written: ReadonlyMap<RowKey, Row>,
    preconditions: readonly Precondition[],
    done: ProposeDone,
  ): void {
    leadership.adoptFlushes(this.#context.replica.flushes.ofSlot(this.#slot));
    const record = leadership.nextRecord(written);
    this.#consensus.propose(
      leadership,
      record,
      preconditions,
      this.#w,
      this.#deadline,
      (outcome, code, progress) => {
        if (outcome === 'committed') {
          done(undefined, progress);
          return;
        }
        if (outcome === 'flushed' || outcome === 'precondition-failed') {
          leadership.withdraw(record);
          if (outcome === 'flushed' && written.size > 0) this.#supersede(leadership, record, written, done);
          else done('retry');
          return;
        }
        this.#consensus.stepDown(leadership);
        if (outcome === 'unsent') done('retry');
        else if (outcome === 'refused') done(this.#refusalError(code));
        else if (written.size === 0) done('retry');
        else done(this.#unknownOutcomeError(undefined));
      },
    );
  }

  /**
   * Supersedes a withdrawn record by one without new writes. Until then, the next leader could recover and commit
   * the withdrawn record.
   */
  #supersede(
    leadership: Leadership,
    record: ConsensusRecord,
    written: ReadonlyMap<RowKey, Row>,
    done: ProposeDone,
  ): void {
    this.#propose(leadership, noRows, NO_PRECONDITIONS, (failure) => {
      if (failure === undefined) done('retry');
      else if (failure !== 'retry') done(this.#unknownOutcomeError(failure));
      else if (this.#consensus.isLeader(leadership)) this.#supersede(leadership, record, written, done);
      else done(this.#unknownOutcomeError(undefined));
    });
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

  #unknownOutcomeError(error: CodedError | undefined): CodedError {
    const message = error?.message ?? 'the leader of the slot changed during the write';
    return new CodedError(error?.code ?? 'quorum-unreachable', 'unknown', message);
  }
}
