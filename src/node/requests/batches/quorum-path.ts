/**
 * The commit path without consensus (`commit-path.ts`): each key is read and written with its own quorum. It
 * serves W below a majority, siblings, a single member, and keys whose replicas have no majority. See "Update
 * batches" in docs/internals/requests.md.
 */

import { CodedError } from '../../../base/errors.ts';
import { contextOf } from '../../../causality/version-set.ts';
import type { Plan } from '../../../coordinator/plan.ts';
import { type Policy, quorumOf } from '../../../coordinator/policy.ts';
import { Collection } from '../../../rows/collection.ts';
import { BODY_TOMBSTONE, rowTimestamp } from '../../../rows/row.ts';
import type { NodeContext } from '../../shared/context.ts';
import type { ChangedRows, CollectionChange } from '../../shared/sibling-composer.ts';
import { QuorumRead } from '../quorum/quorum-read.ts';
import { nextTimestamp, QuorumWrite } from '../quorum/quorum-write.ts';
import { vectorPruner } from '../quorum/vector-pruning.ts';
import { type CommitPath, combineOutcomes, type PathListener } from './commit-path.ts';
import { LocalRead } from './local-read.ts';
import { counterChangeOf } from './string-counter.ts';
import type { KeyState, KeyWriteResult } from './transaction-view.ts';

export class QuorumPath implements CommitPath {
  readonly #context: NodeContext;
  readonly #slot: number;
  readonly #listener: PathListener;
  readonly outcome = undefined;
  isSlotLent = false;

  constructor(context: NodeContext, slot: number, listener: PathListener) {
    this.#context = context;
    this.#listener = listener;
    this.#slot = slot;
  }

  get #deadline(): number {
    return this.#listener.deadline;
  }

  get #plan(): Plan {
    return this.#context.plans.of(this.#slot);
  }

  begin(): void {
    const { records, links } = this.#context;
    this.isSlotLent = records.isSlotLent(this.#slot) && !links.hasOlderPeer;
    this.#listener.begun(undefined);
  }

  admits(): boolean {
    return true;
  }

  replyOf(): undefined {
    return undefined;
  }

  readPolicyOf(policy: Policy): Policy {
    return policy;
  }

  allowsBlindWrite(): boolean {
    return false;
  }

  tryRead(state: KeyState): boolean {
    return this.#mayReadLocally(state) && this.#tryReadLocal(state);
  }

  read(state: KeyState, done: (error: CodedError | undefined) => void): void {
    if (!this.#mayReadLocally(state)) this.readQuorum(state, done);
    else {
      new LocalRead(this.#context, this.#deadline, (error, row, timestamp) => {
        if (error !== undefined && error.code !== 'deadline-exceeded') this.readQuorum(state, done);
        else {
          state.row = row;
          state.timestamp = timestamp;
          done(error);
        }
      }).start(state.rowKey);
    }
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

  /** Returns true if the local row is a read quorum by itself. */
  #mayReadLocally({ rowKey, policy }: KeyState): boolean {
    const { readiness, records } = this.#context;
    const { replicas, selfIsReplica } = this.#plan;
    if (policy.strict || quorumOf(policy.r, replicas.length) > 1 || !selfIsReplica) return false;
    return readiness.mayServeRead(this.#slot, false) && !records.hasUnappliedWrite(rowKey);
  }

  validateReads(): void {
    this.#listener.ended(undefined);
  }

  /** Writes each key with its own quorum, in one frame per peer. */
  commit(states: readonly KeyState[]): void {
    const context = this.#context;
    let left = states.length;
    const onKeyDone: KeyDone = (state, outcome) => {
      state.outcome = outcome;
      if (--left === 0) this.#listener.ended(undefined);
    };
    // Collections, counters and siblings are sent only once they are durable here. If the other rows went ahead, a replica
    // would hold half of a transaction.
    const isLocalFirst =
      states.length > 1 && states.some((state) => isVersionedWrite(state) || state.seen !== undefined);
    for (let at = 0; at < states.length; at++) {
      const state = states[at]!;
      const { body = BODY_TOMBSTONE, collection, counter } = state.written!;
      const staysWithPrevious = at > 0;
      const change = counter === undefined ? collection : counterChangeOf(body, counter);
      if (change !== undefined) this.#writeChange(state, change, staysWithPrevious, onKeyDone);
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

  /** Writes the changed rows of a collection or counter individually, each to this node first. */
  #writeChange(
    state: KeyState,
    collection: CollectionChange['collection'],
    followsKey: boolean,
    onKeyDone: KeyDone,
  ): void {
    const context = this.#context;
    const { rowKey, policy } = state;
    let changed: ChangedRows;
    try {
      const timestamp = nextTimestamp(context, 'rejects writes', 'written');
      const change = { collection, row: state.row, seen: state.versions, prune: vectorPruner(context) };
      changed = context.siblings.composeChange(context, rowKey, change, timestamp, this.#plan.replicas);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      context.collections.evict(rowKey);
      onKeyDone(state, { error: new CodedError(error.code, 'fail', error.message), progress: undefined });
      return;
    }
    const { rows, bases } = changed;
    if (collection instanceof Collection) context.collections.wrote(rowKey, collection, rows);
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

function isVersionedWrite({ written }: KeyState): boolean {
  return written!.collection !== undefined || written!.counter !== undefined;
}
