/** How a batch without a leader commits: it writes each key with its own quorum, in one frame per peer. */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { contextOf } from '../../../causality/version-set.ts';
import type { Plan } from '../../../quorum/plan.ts';
import { Collection } from '../../../rows/collection.ts';
import { BODY_TOMBSTONE } from '../../../rows/row.ts';
import type { WriteProgress } from '../../api/api.ts';
import { nextTimestamp } from '../../cluster/identity/timestamps.ts';
import type { Committer, Write } from '../../execution/batches/ports.ts';
import { internalErrorOf } from '../../execution/command-failure.ts';
import { counterChangeOf } from '../../execution/transactions/string-counter.ts';
import type { KeyState, KeyWriteResult } from '../../execution/transactions/transaction-view.ts';
import type { ChangedRows } from '../../execution/versions/sibling-composer.ts';
import { vectorPruner } from '../../execution/versions/vector-pruning.ts';
import type { LeaderlessLane } from '../dependencies.ts';
import { QuorumWrite } from '../quorum/quorum-write.ts';
import type { QueuedUpdate, UpdateBatch } from './queued-update.ts';

export class QuorumCommitter implements Committer<QueuedUpdate, LeaderlessLane> {
  /** The keys whose rows could not be composed since a batch last finished, each with its error if that has happened twice. */
  readonly damaged: Map<ByteString, CodedError | undefined> = new Map();
  /** The keys of the running batch whose local rows have changed since it first paused or loaded a collection. */
  readonly changed: Set<ByteString> = new Set();
  readonly #lane: LeaderlessLane;
  readonly #slot: number;

  constructor(lane: LeaderlessLane, slot: number) {
    this.#lane = lane;
    this.#slot = slot;
  }

  get #plan(): Plan {
    return this.#lane.plans.of(this.#slot);
  }

  /**
   * Only a change since the start of long work counts. The local row can also be later because it was not part of the read quorum,
   * and then the batch would find the same after every restart.
   */
  mustNotUndo(_batch: UpdateBatch, { key }: KeyState): boolean {
    return this.changed.has(key);
  }

  /**
   * Composes all changes first, because that can fail, and must not leave half of a transaction written. The batch then
   * starts again, reloads its collections and fetches their missing parts.
   *
   * If a key fails again, only the transactions that access it fail. Failing the others would send them to the next replica
   * while this node goes on coordinating their keys, so that concurrent updates could be lost.
   */
  build(batch: UpdateBatch): Write | undefined {
    const states = batch.states.filter(({ written }) => written !== undefined);
    const failures: Map<ByteString, CodedError> = new Map();
    const changes = states.map((state) => this.#tryCompose(state, failures));
    if (failures.size === 0) return (done) => this.#write(states, changes, batch.deadline, done);
    for (const [key, error] of failures) this.damaged.set(key, this.damaged.has(key) ? error : undefined);
    return undefined;
  }

  #tryCompose(state: KeyState, failures: Map<ByteString, CodedError>): ChangedRows | undefined {
    try {
      return this.#compose(state);
    } catch (thrown) {
      const { code, message } =
        thrown instanceof CodedError ? thrown : internalErrorOf(this.#lane.node, 'commit', thrown);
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
    const timestamp = nextTimestamp(lane.node);
    const change = {
      collection: changed,
      row: state.row,
      seen: state.versions,
      prune: vectorPruner(lane),
    };
    const rows = lane.node.siblings.composeChange(
      lane.node,
      state.rowKey,
      change,
      timestamp,
      this.#plan.replicas,
      lane.topology.epoch,
    );
    if (changed instanceof Collection) lane.collections.wrote(state.rowKey, changed, rows.rows);
    return rows;
  }

  /** Calls `done` once every key has its outcome. */
  #write(
    states: readonly KeyState[],
    changes: readonly (ChangedRows | undefined)[],
    deadline: number,
    done: () => void,
  ): void {
    if (states.length === 0) {
      done();
      return;
    }
    const lane = this.#lane;
    let left = states.length;
    const onKeyDone: KeyDone = (state, outcome) => {
      state.outcome = outcome;
      if (--left === 0) done();
    };
    // Collections, counters and siblings are sent only once they are durable here. If the other rows went ahead, a replica
    // would hold half of a transaction.
    const isLocalFirst =
      states.length > 1 && states.some((state) => isVersionedWrite(state) || state.seen !== undefined);
    for (let at = 0; at < states.length; at++) {
      const state = states[at]!;
      const { body = BODY_TOMBSTONE } = state.written!;
      const staysWithPrevious = at > 0;
      const change = changes[at];
      if (change !== undefined) this.#writeChange(state, change, deadline, staysWithPrevious, onKeyDone);
      else {
        const { rowKey, policy, seen } = state;
        const plan = this.#plan;
        new QuorumWrite(
          lane,
          { rowKey, content: body, plan, policy, deadline, seen, isLocalFirst, staysWithPrevious },
          (error, progress) => onKeyDone(state, { error, progress }),
        ).start(true);
      }
    }
  }

  /** Writes the changed rows of a collection or counter individually, each to this node first. */
  #writeChange(
    state: KeyState,
    { rows, bases }: ChangedRows,
    deadline: number,
    followsKey: boolean,
    onKeyDone: KeyDone,
  ): void {
    const lane = this.#lane;
    const { rowKey, policy } = state;
    const plan = this.#plan;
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
