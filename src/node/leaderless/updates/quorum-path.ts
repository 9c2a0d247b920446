/**
 * Reads and writes each key of an update batch with its own quorum. See "Update batches" in docs/internals/requests.md.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { contextOf } from '../../../causality/version-set.ts';
import { quorumOf } from '../../../policy/policy.ts';
import type { Plan } from '../../../quorum/plan.ts';
import { Collection } from '../../../rows/collection.ts';
import { BODY_TOMBSTONE, rowTimestamp } from '../../../rows/row.ts';
import type { WriteProgress } from '../../api/api.ts';
import { nextTimestamp } from '../../cluster/identity/timestamps.ts';
import type { PartReader } from '../../execution/collections/collections.ts';
import { internalErrorOf } from '../../execution/command-failure.ts';
import { isAuthoritative } from '../../execution/transactions/no-replica.ts';
import { counterChangeOf } from '../../execution/transactions/string-counter.ts';
import { KeyState, type KeyWriteResult } from '../../execution/transactions/transaction-view.ts';
import type { ChangedRows } from '../../execution/versions/sibling-composer.ts';
import { vectorPruner } from '../../execution/versions/vector-pruning.ts';
import type { LeaderlessLane } from '../lane.ts';
import { QuorumRead } from '../quorum/quorum-read.ts';
import { QuorumWrite } from '../quorum/quorum-write.ts';
import { LocalRead } from './local-read.ts';

/** The batch that a path works for. */
export interface PathListener {
  /** Monotonic milliseconds. It moves while the batch makes progress with long work. */
  readonly deadline: number;
  /** Every written key has its outcome. */
  ended(): void;
  /** Nothing was written, because the rows of these keys could not be composed. */
  composeFailed(failures: ReadonlyMap<ByteString, CodedError>): void;
}

export class QuorumPath {
  readonly #lane: LeaderlessLane;
  readonly #slot: number;
  readonly #listener: PathListener;

  constructor(lane: LeaderlessLane, slot: number, listener: PathListener) {
    this.#lane = lane;
    this.#listener = listener;
    this.#slot = slot;
  }

  get #deadline(): number {
    return this.#listener.deadline;
  }

  get #plan(): Plan {
    return this.#lane.plans.of(this.#slot);
  }

  tryRead(state: KeyState): boolean {
    return this.#mayReadLocally(state) && this.#tryReadLocal(state);
  }

  read(state: KeyState, done: (error: CodedError | undefined) => void): void {
    if (!this.#mayReadLocally(state)) this.readQuorum(state, done);
    else {
      new LocalRead(this.#lane, this.#deadline, (error, row, timestamp) => {
        if (error !== undefined && error.code !== 'deadline-exceeded') this.readQuorum(state, done);
        else {
          state.row = row;
          state.timestamp = timestamp;
          state.lacksReplica = !isAuthoritative(this.#lane, this.#slot);
          done(error);
        }
      }).start(state.rowKey);
    }
  }

  readQuorum(state: KeyState, done: (error: CodedError | undefined) => void): void {
    const { rowKey, policy } = state;
    const plan = this.#plan;
    const request = { rowKey, plan, policy, deadline: this.#deadline };
    // The disk check or a rebuild may end between the local read and the last reply.
    const wasAuthoritative = isAuthoritative(this.#lane, this.#slot);
    const read: QuorumRead = new QuorumRead(this.#lane, request, (error, row, timestamp) => {
      state.row = row;
      state.timestamp = timestamp;
      state.lacksReplica = !wasAuthoritative || !read.includesLocalReplica;
      done(error);
    });
    read.start();
  }

  /** Loads the local row into `state`. Returns false if the row is corrupt or not durable yet. */
  #tryReadLocal(state: KeyState): boolean {
    const { replica } = this.#lane;
    const { rowKey } = state;
    if (replica.hasUnpersistedChange(rowKey)) return false;
    try {
      const row = replica.peek(rowKey);
      state.row = row;
      state.timestamp = row === undefined ? replica.flushes.of(rowKey) : rowTimestamp(row);
      state.lacksReplica = !isAuthoritative(this.#lane, this.#slot);
      return true;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return false;
    }
  }

  /** Returns true if the local row is a read quorum by itself. */
  #mayReadLocally({ policy }: KeyState): boolean {
    const { readiness } = this.#lane;
    const { replicas, selfIsReplica } = this.#plan;
    if (policy.strict || quorumOf(policy.r, replicas.length) > 1 || !selfIsReplica) return false;
    return readiness.mayServeRead(this.#slot, false);
  }

  /** Loads all parts of a large collection, so that transactions can run on it. */
  openParts(state: KeyState, done: (error: CodedError | undefined) => void): void {
    const { key, policy } = state;
    const read: PartReader['read'] = (rowKey, replicasMin, onRead) => {
      const part = new KeyState(key, rowKey, replicasMin > policy.r ? { ...policy, r: replicasMin } : policy);
      this.readQuorum(part, (error) => onRead(error, part.row));
    };
    this.#lane.collections.open(state, undefined, { policy, deadline: () => this.#deadline, read }, done);
  }

  /** Writes each key with its own quorum, in one frame per peer. */
  commit(states: readonly KeyState[]): void {
    const lane = this.#lane;
    let left = states.length;
    const onKeyDone: KeyDone = (state, outcome) => {
      state.outcome = outcome;
      if (--left === 0) this.#listener.ended();
    };
    // All changes are composed first, because that can fail, and must not leave half of a transaction written.
    const failures: Map<ByteString, CodedError> = new Map();
    const changes = states.map((state) => this.#tryCompose(state, failures));
    if (failures.size > 0) {
      for (const state of states) if (isVersionedWrite(state)) lane.collections.evict(state.rowKey);
      this.#listener.composeFailed(failures);
      return;
    }
    // Collections, counters and siblings are sent only once they are durable here. If the other rows went ahead, a replica
    // would hold half of a transaction.
    const isLocalFirst =
      states.length > 1 && states.some((state) => isVersionedWrite(state) || state.seen !== undefined);
    for (let at = 0; at < states.length; at++) {
      const state = states[at]!;
      const { body = BODY_TOMBSTONE } = state.written!;
      const staysWithPrevious = at > 0;
      const change = changes[at];
      if (change !== undefined) this.#writeChange(state, change, staysWithPrevious, onKeyDone);
      else {
        const { rowKey, policy, seen } = state;
        const plan = this.#plan;
        const deadline = this.#deadline;
        new QuorumWrite(
          lane,
          { rowKey, content: body, plan, policy, deadline, seen, isLocalFirst, staysWithPrevious },
          (error, progress) => onKeyDone(state, { error, progress }),
        ).start(true);
      }
    }
  }

  #tryCompose(state: KeyState, failures: Map<ByteString, CodedError>): ChangedRows | undefined {
    try {
      return this.#compose(state);
    } catch (thrown) {
      const { code, message } =
        thrown instanceof CodedError ? thrown : internalErrorOf(this.#lane, 'commit', thrown);
      failures.set(state.key, new CodedError(code, 'fail', message));
      return undefined;
    }
  }

  /** Returns the changed rows of a collection or counter. @throws CodedError if a stored row is damaged or missing */
  #compose(state: KeyState): ChangedRows | undefined {
    const lane = this.#lane;
    const { body = BODY_TOMBSTONE, collection, counter } = state.written!;
    const changed = counter === undefined ? collection : counterChangeOf(body, counter);
    if (changed === undefined) return undefined;
    const timestamp = nextTimestamp(lane);
    const change = {
      collection: changed,
      row: state.row,
      seen: state.versions,
      prune: vectorPruner(lane),
    };
    const rows = lane.siblings.composeChange(lane, state.rowKey, change, timestamp, this.#plan.replicas);
    if (changed instanceof Collection) lane.collections.wrote(state.rowKey, changed, rows.rows);
    return rows;
  }

  /** Writes the changed rows of a collection or counter individually, each to this node first. */
  #writeChange(state: KeyState, { rows, bases }: ChangedRows, followsKey: boolean, onKeyDone: KeyDone): void {
    const lane = this.#lane;
    const { rowKey, policy } = state;
    const plan = this.#plan;
    const deadline = this.#deadline;
    const seen = contextOf(state.versions);
    const outcomes: KeyWriteResult[] = [];
    let staysWithPrevious = followsKey;
    for (const [changedKey, row] of rows) {
      const over = bases.get(changedKey);
      new QuorumWrite(
        lane,
        { rowKey: changedKey, content: row, plan, policy, deadline, seen, over, staysWithPrevious },
        (error, progress) => {
          if (error !== undefined) lane.collections.evict(rowKey);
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

/**
 * Combines the outcomes of several rows. Progress is that of the slowest row, and a partial failure is an
 * unknown outcome.
 * @param hasWritten false if the caller only read the rows, which other transactions wrote
 */
export function combineOutcomes(outcomes: readonly KeyWriteResult[], hasWritten = true): KeyWriteResult {
  if (outcomes.length === 1) return outcomes[0]!;
  const failures = outcomes.flatMap(({ error }) => error ?? []);
  const error = failures.find(({ outcome }) => outcome === 'unknown') ?? failures[0];
  const isPartial = hasWritten && error !== undefined && failures.length < outcomes.length;
  if (isPartial) return { error: new CodedError(error.code, 'unknown', error.message), progress: undefined };
  const all = outcomes.flatMap(({ progress }) => progress ?? []);
  if (error !== undefined || all.length < 2) return { error, progress: all[0] };
  const progress: WriteProgress = {
    get acknowledgements() {
      return all.reduce((least, { acknowledgements }) => Math.min(least, acknowledgements), Infinity);
    },
    get settled() {
      return all.every(({ settled }) => settled);
    },
  };
  return { error, progress };
}
