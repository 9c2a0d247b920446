/** How a round reads and writes keys that are not linearizable: each by a quorum of its own (`commit-path.ts`). */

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

/** The row that a round made of a key. */
interface Made {
  readonly row: Row;
  /** Of a collection: see `WriteRequest.over`. */
  readonly over: Stamp | undefined;
}

/**
 * Where a read asks two replicas, the round runs on the own copy, and what it made goes to another replica on the condition that
 * this knows nothing newer (`conditional-write.ts`): one round trip. Else, and where that one says no, a quorum is asked first.
 */
export class QuorumPath implements RoundPath {
  readonly #context: NodeContext;
  readonly #slot: number;
  readonly #deadline: number;
  /** Keys of which only the own copy was looked at. */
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

  /** Fills in what this node holds of a key. False where that is not durable yet, or damaged. */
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

  /** Whether the own copy will do, or the word of one other replica beside it. */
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
      // Nobody said that the own copies are the newest: who only looked at one fails too.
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
   * Whether another replica may have the rows first. Siblings are durable here before anybody else hears of them; a large collection
   * is kept in mind, and could not be put back after a no; where too few can be reached nobody is to take anything; and where a copy
   * counts once a disk has it, two disks one after the other would take longer than another message.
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
    // It may have been a large one.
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

  /** @param made what is to be held of the keys, if anything */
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

  /** Each key on its own, and yet in one frame. @param by who holds what was made already */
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

  /** Brings to this node and the rest a row that one replica has taken. */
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

  /** Each row on its own, and here first. */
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
