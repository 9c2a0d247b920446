/**
 * The commit path for keys that are not linearizable (`commit-path.ts`): each key is read and written with
 * its own quorum. See "Update batches" in docs/internals/requests.md.
 */

import { CodedError } from '../../../base/errors.ts';
import { contextOf } from '../../../causality/version-set.ts';
import { type Plan, reachableNodes, reachableOthers } from '../../../coordinator/plan.ts';
import { type Policy, quorumOf } from '../../../coordinator/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Collection } from '../../../rows/collection.ts';
import {
  BODY_TOMBSTONE,
  encodeRow,
  type Row,
  rowTimestamp,
  TIMESTAMP_NONE,
  type Timestamp,
} from '../../../rows/row.ts';
import type { NodeContext } from '../../shared/context.ts';
import type { ChangedRows } from '../../shared/sibling-composer.ts';
import { QuorumRead } from '../quorum/quorum-read.ts';
import { nextTimestamp, QuorumWrite } from '../quorum/quorum-write.ts';
import { vectorPruner } from '../quorum/vector-pruning.ts';
import { type CommitDone, type CommitPath, combineOutcomes, finishAll } from './commit-path.ts';
import { ConditionalWrite, type ConditionalWriteDone } from './conditional-write.ts';
import { LocalRead } from './local-read.ts';
import type { KeyState, KeyWriteResult } from './transaction-view.ts';

/** A new row that the batch computed for a key. */
interface NewRow {
  readonly row: Row;
  /** Set for a collection. See `WriteRequest.over`. */
  readonly over: Timestamp | undefined;
}

/**
 * With R=2, the batch runs on the local rows, and a conditional write validates and replicates the result in
 * one round trip (`conditional-write.ts`). With a larger or strict quorum, or after a conflict, the batch
 * starts with a quorum read.
 */
export class QuorumPath implements CommitPath {
  readonly #context: NodeContext;
  readonly #slot: number;
  readonly #deadline: number;
  /** Keys that were read only locally and may be stale. */
  #unvalidated: KeyState[] = [];
  #readsQuorumFirst = false;

  constructor(context: NodeContext, slot: number, deadline: number) {
    this.#context = context;
    this.#slot = slot;
    this.#deadline = deadline;
  }

  get deadline(): number {
    return this.#deadline;
  }

  get #plan(): Plan {
    return this.#context.plans.of(this.#slot);
  }

  begin(done: (error: CodedError | undefined) => void): void {
    this.#unvalidated = [];
    done(undefined);
  }

  allowsBlindWrite(): boolean {
    return false;
  }

  read(state: KeyState, done: (error: CodedError | undefined) => void): void {
    const context = this.#context;
    const { rowKey, policy } = state;
    const plan = this.#plan;
    const mayReadLocally = this.#mayReadLocally(policy, plan);
    if (mayReadLocally && this.#tryReadLocal(state)) {
      if (quorumOf(policy.r, plan.replicas.length) > 1) this.#unvalidated.push(state);
      done(undefined);
      return;
    }
    if (!mayReadLocally) {
      this.readQuorum(state, done);
      return;
    }
    new LocalRead(context, this.#deadline, (error, row, timestamp) => {
      if (error !== undefined && error.code !== 'deadline-exceeded') this.readQuorum(state, done);
      else {
        if (quorumOf(policy.r, plan.replicas.length) > 1) this.#unvalidated.push(state);
        state.row = row;
        state.timestamp = timestamp;
        done(error);
      }
    }).start(rowKey);
  }

  readQuorum(state: KeyState, done: (error: CodedError | undefined) => void): void {
    const { rowKey, policy } = state;
    const plan = this.#plan;
    const request = { rowKey, plan, policy, deadline: this.#deadline };
    new QuorumRead(this.#context, request, (error, row, timestamp) => {
      state.row = row;
      state.timestamp = timestamp;
      done(error);
    }).start();
  }

  /** Loads the local row into `state`. Returns false if the row is corrupt or not durable yet. */
  #tryReadLocal(state: KeyState): boolean {
    const { replica } = this.#context;
    const { rowKey } = state;
    if (replica.hasUnpersistedChange(rowKey)) return false;
    try {
      const row = replica.peek(rowKey);
      state.row = row;
      state.timestamp = row === undefined ? replica.flushes.of(rowKey) : rowTimestamp(row);
      return true;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return false;
    }
  }

  /** Returns true if the local row is a read quorum by itself, or together with one other replica. */
  #mayReadLocally({ r, strict }: Policy, plan: Plan): boolean {
    const context = this.#context;
    const needed = quorumOf(r, plan.replicas.length);
    if (strict || needed > 2 || !plan.selfIsReplica) return false;
    if (!context.readiness.servesAllReads && !context.readiness.mayServeRead(this.#slot, false)) return false;
    return needed === 1 || (!this.#readsQuorumFirst && plan.remotesLive.length > 0);
  }

  validateReads(_forceRecord: boolean, done: (failure: CodedError | 'retry' | undefined) => void): void {
    if (this.#unvalidated.length === 0) done(undefined);
    else {
      this.#writeConditionally(this.#unvalidated, undefined, (outcome) => {
        if (outcome instanceof CodedError || outcome === 'retry') done(outcome);
        else done(undefined);
      });
    }
  }

  commit(states: readonly KeyState[], done: CommitDone): void {
    if (this.#unvalidated.length === 0) {
      this.#writeKeys(states, undefined, undefined, done);
      return;
    }
    const failed = (error: CodedError): void => {
      // Validation failed, so commands that only read these keys fail too (invariant 4).
      const readFailure = { error: new CodedError(error.code, 'fail', error.message), progress: undefined };
      for (const state of this.#unvalidated) state.outcome = readFailure;
      finishAll(states, { error, progress: undefined }, done);
    };
    let newRows: readonly NewRow[] | undefined;
    try {
      if (this.#maySendRows(states)) newRows = states.map((state) => this.#buildRow(state));
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      failed(new CodedError(error.code, 'fail', error.message));
      return;
    }
    this.#writeConditionally(states, newRows, (outcome) => {
      if (outcome === 'retry') done('retry');
      else if (outcome instanceof CodedError) {
        if (newRows !== undefined && states.some(isCollectionWrite))
          this.#context.siblings.retireConditionalActor();
        failed(outcome);
      } else this.#writeKeys(states, newRows, outcome.by, done);
    });
  }

  /**
   * Returns true if the conditional write may carry the rows, so that another replica stores them first. It
   * may not if:
   *
   * - the key has siblings, which must be durable at their writer first;
   * - the key is a large collection, whose cached copy could not be rolled back after a conflict;
   * - no write quorum is reachable, in which case nothing may be stored;
   * - acknowledgements wait for fsync, since two sequential fsyncs take longer than another round trip.
   */
  #maySendRows(states: readonly KeyState[]): boolean {
    const context = this.#context;
    if (context.replica.waitsForDisk) return false;
    const plan = this.#plan;
    return states.every((state) => {
      const { w } = state.policy;
      const { collection } = state.written!;
      if (reachableNodes(plan, true) < quorumOf(w, plan.replicas.length)) return false;
      if (reachableOthers(plan, true) < quorumOf(w, plan.otherLength)) return false;
      if (collection === undefined) return state.seen === undefined;
      const { versions } = state;
      return (
        plan.selfIsReplica &&
        collection.staysSmall(versions) &&
        context.siblings.mayWriteConditionally(context, versions.vector)
      );
    });
  }

  /** @throws CodedError */
  #buildRow(state: KeyState): NewRow {
    const { rowKey } = state;
    const { body, collection } = state.written!;
    if (collection === undefined) {
      const timestamp = nextTimestamp(this.#context, 'rejects writes', 'written');
      return { row: encodeRow(rowKey, body!, timestamp), over: undefined };
    }
    // It may have been a large collection before this change.
    this.#context.collections.evict(rowKey);
    const { rows, bases } = this.#rowsOfChange(state, collection, true);
    return { row: rows.get(rowKey)!, over: bases.get(rowKey) };
  }

  /** @throws CodedError */
  #rowsOfChange(
    { rowKey, row, versions }: KeyState,
    collection: Collection,
    isConditional: boolean,
  ): ChangedRows {
    const context = this.#context;
    const timestamp = nextTimestamp(context, 'rejects writes', 'written');
    const change = { collection, row, seen: versions, prune: vectorPruner(context), isConditional };
    return context.siblings.composeChange(context, rowKey, change, timestamp, this.#plan.replicas);
  }

  /**
   * Sends the conditional write, with a precondition for every key that is written or unvalidated.
   * @param newRows the rows to store, if they are sent along
   */
  #writeConditionally(
    states: readonly KeyState[],
    newRows: readonly NewRow[] | undefined,
    done: ConditionalWriteDone,
  ): void {
    const keys = states.map(({ rowKey, timestamp = TIMESTAMP_NONE }, at) => ({
      rowKey,
      base: timestamp,
      row: newRows?.[at]?.row,
    }));
    const included = states.length > 1 ? new Set(states) : undefined;
    for (const state of this.#unvalidated) {
      if (included?.has(state) ?? state === states[0]) continue;
      keys.push({ rowKey: state.rowKey, base: state.timestamp ?? TIMESTAMP_NONE, row: undefined });
    }
    const plan = this.#plan;
    new ConditionalWrite(this.#context, plan, keys, this.#deadline, (outcome) => {
      this.#readsQuorumFirst ||= outcome === 'retry';
      done(outcome);
    }).start();
  }

  /**
   * Writes each key with its own quorum, in one frame per peer.
   * @param by the replica that has already stored `newRows`
   */
  #writeKeys(
    states: readonly KeyState[],
    newRows: readonly NewRow[] | undefined,
    by: NodeId | undefined,
    done: CommitDone,
  ): void {
    const context = this.#context;
    let left = states.length;
    const onKeyDone: KeyDone = (state, outcome) => {
      state.outcome = outcome;
      if (--left === 0) done();
    };
    // Collections and siblings are sent only once they are durable here. If the other rows went ahead, a replica
    // would hold half of a transaction.
    const isLocalFirst =
      states.length > 1 && states.some((state) => isCollectionWrite(state) || state.seen !== undefined);
    for (let at = 0; at < states.length; at++) {
      const state = states[at]!;
      const { body = BODY_TOMBSTONE, collection } = state.written!;
      const staysWithPrevious = at > 0;
      if (newRows !== undefined) this.#writeAccepted(state, newRows[at]!, by!, staysWithPrevious, onKeyDone);
      else if (collection !== undefined)
        this.#writeCollection(state, collection, staysWithPrevious, onKeyDone);
      else {
        const { rowKey, policy, seen } = state;
        const [plan, deadline] = [this.#plan, this.#deadline];
        new QuorumWrite(
          context,
          { rowKey, body, plan, policy, deadline, seen, isLocalFirst, staysWithPrevious },
          (error, progress) => onKeyDone(state, { error, progress }),
        ).start(true);
      }
    }
  }

  /** Writes a row that one replica has accepted to this node and the remaining replicas. */
  #writeAccepted(
    state: KeyState,
    { row, over }: NewRow,
    by: NodeId,
    staysWithPrevious: boolean,
    onKeyDone: KeyDone,
  ): void {
    const context = this.#context;
    const { rowKey, policy } = state;
    const missed = isCollectionWrite(state)
      ? (): void => context.siblings.retireConditionalActor()
      : undefined;
    const accepted = { row, by, missed };
    const [body, plan, deadline] = [BODY_TOMBSTONE, this.#plan, this.#deadline];
    new QuorumWrite(
      context,
      { rowKey, body, plan, policy, deadline, seen: undefined, over, accepted, staysWithPrevious },
      (error, progress) => {
        if (error !== undefined) missed?.();
        onKeyDone(state, { error, progress });
      },
    ).start(true);
  }

  /** Writes the changed rows of a collection individually, each to this node first. */
  #writeCollection(state: KeyState, collection: Collection, followsKey: boolean, onKeyDone: KeyDone): void {
    const context = this.#context;
    const { rowKey, policy } = state;
    let changed: ChangedRows;
    try {
      changed = this.#rowsOfChange(state, collection, false);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      context.collections.evict(rowKey);
      onKeyDone(state, { error: new CodedError(error.code, 'fail', error.message), progress: undefined });
      return;
    }
    const { rows, bases } = changed;
    context.collections.wrote(rowKey, collection, rows.get(rowKey)!);
    const [body, plan, deadline] = [BODY_TOMBSTONE, this.#plan, this.#deadline];
    const seen = contextOf(state.versions);
    const outcomes: KeyWriteResult[] = [];
    let staysWithPrevious = followsKey;
    for (const [changedKey, row] of rows) {
      const over = bases.get(changedKey);
      new QuorumWrite(
        context,
        { rowKey: changedKey, body, plan, policy, deadline, seen, row, over, staysWithPrevious },
        (error, progress) => {
          if (error !== undefined) context.collections.evict(rowKey);
          outcomes.push({ error, progress });
          if (outcomes.length === rows.size) onKeyDone(state, combineOutcomes(outcomes));
        },
      ).start(true);
      staysWithPrevious = true;
    }
  }
}

type KeyDone = (state: KeyState, outcome: KeyWriteResult) => void;

function isCollectionWrite({ written }: KeyState): boolean {
  return written!.collection !== undefined;
}
