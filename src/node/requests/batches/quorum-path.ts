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
import { BODY_TOMBSTONE, encodeRow, type Row, rowStamp, STAMP_NONE, type Stamp } from '../../../rows/row.ts';
import type { NodeContext } from '../../shared/context.ts';
import type { ChangedRows } from '../../shared/sibling-composer.ts';
import { ReadFlight } from '../quorum/quorum-read.ts';
import { nextStamp, WriteFlight } from '../quorum/quorum-write.ts';
import { vectorPruner } from '../quorum/vector-pruning.ts';
import { endAll, outcomeOfAll, type RoundPath, type WrittenDone } from './commit-path.ts';
import { type GuardedDone, GuardedFlight } from './conditional-write.ts';
import { OwnRead } from './local-read.ts';
import type { KeyState, Outcome } from './transaction-view.ts';

/** A new row that the batch computed for a key. */
interface Made {
  readonly row: Row;
  /** Set for a collection. See `WriteRequest.over`. */
  readonly over: Stamp | undefined;
}

/**
 * With R=2, the batch runs on the local rows, and a conditional write validates and replicates the result in
 * one round trip (`conditional-write.ts`). With a larger or strict quorum, or after a conflict, the batch
 * starts with a quorum read.
 */
export class QuorumPath implements RoundPath {
  readonly #context: NodeContext;
  readonly #slot: number;
  readonly #deadline: number;
  /** Keys that were read only locally and may be stale. */
  #unchecked: KeyState[] = [];
  #asksFirst = false;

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
    this.#unchecked = [];
    done(undefined);
  }

  takesBlind(): boolean {
    return false;
  }

  read(state: KeyState, done: (error: CodedError | undefined) => void): void {
    const context = this.#context;
    const { rowKey, policy } = state;
    const plan = this.#plan;
    const mayLookHere = this.#mayLookHere(policy, plan);
    if (mayLookHere && this.#lookNow(state)) {
      if (quorumOf(policy.r, plan.replicas.length) > 1) this.#unchecked.push(state);
      done(undefined);
      return;
    }
    if (!mayLookHere) {
      this.ask(state, done);
      return;
    }
    new OwnRead(context, this.#deadline, (error, row, stamp) => {
      if (error !== undefined && error.code !== 'deadline-exceeded') this.ask(state, done);
      else {
        if (quorumOf(policy.r, plan.replicas.length) > 1) this.#unchecked.push(state);
        state.row = row;
        state.stamp = stamp;
        done(error);
      }
    }).start(rowKey);
  }

  ask(state: KeyState, done: (error: CodedError | undefined) => void): void {
    const { rowKey, policy } = state;
    const plan = this.#plan;
    const request = { rowKey, plan, policy, deadline: this.#deadline };
    new ReadFlight(this.#context, request, (error, row, stamp) => {
      state.row = row;
      state.stamp = stamp;
      done(error);
    }).start();
  }

  /** Loads the local row into `state`. Returns false if the row is corrupt or not durable yet. */
  #lookNow(state: KeyState): boolean {
    const { replica } = this.#context;
    const { rowKey } = state;
    if (replica.isPending(rowKey)) return false;
    try {
      const row = replica.peek(rowKey);
      state.row = row;
      state.stamp = row === undefined ? replica.flushes.of(rowKey) : rowStamp(row);
      return true;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return false;
    }
  }

  /** Returns true if the local row is a read quorum by itself, or together with one other replica. */
  #mayLookHere({ r, strict }: Policy, plan: Plan): boolean {
    const context = this.#context;
    const needed = quorumOf(r, plan.replicas.length);
    if (strict || needed > 2 || !plan.selfIsReplica) return false;
    if (!context.readiness.isWhole && !context.readiness.mayAnswer(this.#slot, false)) return false;
    return needed === 1 || (!this.#asksFirst && plan.remotesLive.length > 0);
  }

  confirm(_finishes: boolean, done: (failure: CodedError | 'again' | undefined) => void): void {
    if (this.#unchecked.length === 0) done(undefined);
    else {
      this.#guard(this.#unchecked, undefined, (outcome) => {
        if (outcome instanceof CodedError || outcome === 'again') done(outcome);
        else done(undefined);
      });
    }
  }

  write(states: readonly KeyState[], done: WrittenDone): void {
    if (this.#unchecked.length === 0) {
      this.#write(states, undefined, undefined, done);
      return;
    }
    const failed = (error: CodedError): void => {
      // Validation failed, so commands that only read these keys fail too (invariant 4).
      const unsure = { error: new CodedError(error.code, 'fail', error.message), progress: undefined };
      for (const state of this.#unchecked) state.outcome = unsure;
      endAll(states, { error, progress: undefined }, done);
    };
    let made: readonly Made[] | undefined;
    try {
      if (this.#mayGoFirst(states)) made = states.map((state) => this.#make(state));
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      failed(new CodedError(error.code, 'fail', error.message));
      return;
    }
    this.#guard(states, made, (outcome) => {
      if (outcome === 'again') done('again');
      else if (outcome instanceof CodedError) {
        if (made !== undefined && states.some(isOfCollection)) this.#context.siblings.guardedMissed();
        failed(outcome);
      } else this.#write(states, made, outcome.by, done);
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
  #mayGoFirst(states: readonly KeyState[]): boolean {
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
        context.siblings.mayGuard(context, versions.vector)
      );
    });
  }

  /** @throws CodedError */
  #make(state: KeyState): Made {
    const { rowKey } = state;
    const { body, collection } = state.written!;
    if (collection === undefined) {
      const stamp = nextStamp(this.#context, 'takes no writes', 'written');
      return { row: encodeRow(rowKey, body!, stamp), over: undefined };
    }
    // It may have been a large collection before this change.
    this.#context.collections.forget(rowKey);
    const { rows, bases } = this.#rowsOfChange(state, collection, true);
    return { row: rows.get(rowKey)!, over: bases.get(rowKey) };
  }

  /** @throws CodedError */
  #rowsOfChange(
    { rowKey, row, versions }: KeyState,
    collection: Collection,
    isGuarded: boolean,
  ): ChangedRows {
    const context = this.#context;
    const stamp = nextStamp(context, 'takes no writes', 'written');
    const change = { collection, row, seen: versions, prune: vectorPruner(context), isGuarded };
    return context.siblings.composeChange(context, rowKey, change, stamp, this.#plan.replicas);
  }

  /**
   * Sends the conditional write, with a precondition for every key that is written or unvalidated.
   * @param newRows the rows to store, if they are sent along
   */
  #guard(states: readonly KeyState[], made: readonly Made[] | undefined, done: GuardedDone): void {
    const keys = states.map(({ rowKey, stamp = STAMP_NONE }, at) => ({
      rowKey,
      base: stamp,
      row: made?.[at]?.row,
    }));
    const named = states.length > 1 ? new Set(states) : undefined;
    for (const state of this.#unchecked) {
      if (named?.has(state) ?? state === states[0]) continue;
      keys.push({ rowKey: state.rowKey, base: state.stamp ?? STAMP_NONE, row: undefined });
    }
    const plan = this.#plan;
    new GuardedFlight(this.#context, plan, keys, this.#deadline, (outcome) => {
      this.#asksFirst ||= outcome === 'again';
      done(outcome);
    }).start();
  }

  /**
   * Writes each key with its own quorum, in one frame per peer.
   * @param by the replica that has already stored `newRows`
   */
  #write(
    states: readonly KeyState[],
    made: readonly Made[] | undefined,
    by: NodeId | undefined,
    done: WrittenDone,
  ): void {
    const context = this.#context;
    let left = states.length;
    const heard: Heard = (state, outcome) => {
      state.outcome = outcome;
      if (--left === 0) done();
    };
    context.links.together(() => {
      for (let at = 0; at < states.length; at++) {
        const state = states[at]!;
        const { body = BODY_TOMBSTONE, collection } = state.written!;
        if (made !== undefined) this.#writeTaken(state, made[at]!, by!, heard);
        else if (collection !== undefined) this.#writeCollection(state, collection, heard);
        else {
          const { rowKey, policy, seen } = state;
          const request = { rowKey, body, plan: this.#plan, policy, deadline: this.#deadline, seen };
          new WriteFlight(context, request, (error, progress) => heard(state, { error, progress })).start(
            true,
          );
        }
      }
    });
  }

  /** Writes a row that one replica has accepted to this node and the remaining replicas. */
  #writeTaken(state: KeyState, { row, over }: Made, by: NodeId, heard: Heard): void {
    const context = this.#context;
    const { rowKey, policy } = state;
    const missed = isOfCollection(state) ? (): void => context.siblings.guardedMissed() : undefined;
    const taken = { row, by, missed };
    const [body, plan, deadline] = [BODY_TOMBSTONE, this.#plan, this.#deadline];
    new WriteFlight(
      context,
      { rowKey, body, plan, policy, deadline, seen: undefined, over, taken },
      (error, progress) => {
        if (error !== undefined) missed?.();
        heard(state, { error, progress });
      },
    ).start(true);
  }

  /** Writes the changed rows of a collection individually, each to this node first. */
  #writeCollection(state: KeyState, collection: Collection, heard: Heard): void {
    const context = this.#context;
    const { rowKey, policy } = state;
    let changed: ChangedRows;
    try {
      changed = this.#rowsOfChange(state, collection, false);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      context.collections.forget(rowKey);
      heard(state, { error: new CodedError(error.code, 'fail', error.message), progress: undefined });
      return;
    }
    const { rows, bases } = changed;
    context.collections.wrote(rowKey, collection, rows.get(rowKey)!);
    const [body, plan, deadline] = [BODY_TOMBSTONE, this.#plan, this.#deadline];
    const seen = contextOf(state.versions);
    const ended: Outcome[] = [];
    for (const [own, row] of rows) {
      new WriteFlight(
        context,
        { rowKey: own, body, plan, policy, deadline, seen, row, over: bases.get(own) },
        (error, progress) => {
          if (error !== undefined) context.collections.forget(rowKey);
          ended.push({ error, progress });
          if (ended.length === rows.size) heard(state, outcomeOfAll(ended));
        },
      ).start(true);
    }
  }
}

type Heard = (state: KeyState, outcome: Outcome) => void;

function isOfCollection({ written }: KeyState): boolean {
  return written!.collection !== undefined;
}
