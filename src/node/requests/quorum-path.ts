/** How a round reads and writes keys that are not linearizable: each by a quorum of its own (`round-path.ts`). */

import { CodedError } from '../../base/errors.ts';
import { contextOf } from '../../causality/version-set.ts';
import { type Plan, reachableNodes, reachableOthers } from '../../coordinator/plan.ts';
import { type Policy, quorumOf } from '../../coordinator/policy.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Collection } from '../../rows/collection.ts';
import type { RowKey } from '../../rows/key.ts';
import { BODY_TOMBSTONE, encodeRow, type Row, rowStamp, STAMP_NONE, type Stamp } from '../../rows/row.ts';
import type { NodeContext } from '../shared/context.ts';
import { type GuardedDone, GuardedFlight } from './guarded-flight.ts';
import { OwnRead } from './own-read.ts';
import { knowGuards } from './protocol-5.ts';
import { ReadFlight } from './read-flight.ts';
import { endAll, outcomeOfAll, type RoundPath, type WrittenDone } from './round-path.ts';
import { vectorPruner } from './vector-pruning.ts';
import type { KeyState, Outcome } from './view.ts';
import { WriteFlight, type WriteRequest } from './write-flight.ts';
import { nextStamp } from './write-parts.ts';

/**
 * Where a read asks two replicas, the round runs on the own copy, and what it made goes to another replica on the condition that
 * this knows nothing newer (`guarded-flight.ts`): one round trip. Else, and where that one says no, a quorum is asked first.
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
    const plan = context.plans.of(this.#slot);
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
    const plan = this.#context.plans.of(this.#slot);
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
    return needed === 1 || (!this.#asksFirst && plan.remotesLive.length > 0 && knowGuards(context, plan));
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
    const failed = (error: CodedError): void => endAll(states, { error, progress: undefined }, done);
    let rows: readonly Row[] | undefined;
    try {
      rows = this.#rowsOf(states);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      failed(new CodedError(error.code, 'fail', error.message));
      return;
    }
    this.#guard(states, rows, (outcome) => {
      if (outcome === 'again') done('again');
      else if (outcome instanceof CodedError) failed(outcome);
      else this.#write(states, rows, outcome.by, done);
    });
  }

  /**
   * What the round made of the keys. Undefined where another replica may not have it first: siblings are durable here before anybody
   * else hears of them; where too few can be reached nobody is to take anything; and where a copy counts once a disk has it, two
   * disks one after the other would take longer than another message.
   */
  #rowsOf(states: readonly KeyState[]): readonly Row[] | undefined {
    const context = this.#context;
    const plan = context.plans.of(this.#slot);
    const isFitting = ({ seen, written, policy: { w } }: KeyState): boolean =>
      seen === undefined &&
      written!.collection === undefined &&
      reachableNodes(plan, true) >= quorumOf(w, plan.replicas.length) &&
      reachableOthers(plan, true) >= quorumOf(w, plan.otherLength);
    if (context.replica.waitsForDisk || !states.every(isFitting)) return undefined;
    return states.map(({ rowKey, written }) => {
      return encodeRow(rowKey, written!.body!, nextStamp(context, 'takes no writes', 'written'));
    });
  }

  /** @param rows what is to be held of the keys, if anything */
  #guard(states: readonly KeyState[], rows: readonly Row[] | undefined, done: GuardedDone): void {
    const keys = states.map(({ rowKey, stamp = STAMP_NONE }, at) => ({
      rowKey,
      base: stamp,
      row: rows?.[at],
    }));
    for (const state of this.#unchecked) {
      if (states.includes(state)) continue;
      keys.push({ rowKey: state.rowKey, base: state.stamp ?? STAMP_NONE, row: undefined });
    }
    const plan = this.#context.plans.of(this.#slot);
    new GuardedFlight(this.#context, plan, keys, this.#deadline, (outcome) => {
      this.#asksFirst ||= outcome === 'again';
      done(outcome);
    }).start();
  }

  /** Each key on its own, and yet in one frame. */
  #write(
    states: readonly KeyState[],
    rows: readonly Row[] | undefined,
    by: NodeId | undefined,
    done: WrittenDone,
  ): void {
    const context = this.#context;
    const plan = context.plans.of(this.#slot);
    let left = states.length;
    const heard = (state: KeyState, outcome: Outcome): void => {
      state.outcome = outcome;
      if (--left === 0) done();
    };
    context.links.together(() => {
      for (let at = 0; at < states.length; at++) {
        const state = states[at]!;
        const { rowKey, policy } = state;
        const { body = BODY_TOMBSTONE, collection } = state.written!;
        const seen = collection === undefined ? state.seen : contextOf(state.versions);
        const taken = rows === undefined || by === undefined ? undefined : { row: rows[at]!, by };
        const request = { rowKey, body, plan, policy, deadline: this.#deadline, seen, taken };
        if (collection !== undefined) this.#writeCollection(state, collection, request, heard);
        else
          new WriteFlight(context, request, (error, progress) => heard(state, { error, progress })).start(
            true,
          );
      }
    });
  }

  /** Each row on its own. */
  #writeCollection(
    state: KeyState,
    collection: Collection,
    request: WriteRequest,
    heard: (state: KeyState, outcome: Outcome) => void,
  ): void {
    const context = this.#context;
    const { rowKey, row: before, versions } = state;
    let rows: ReadonlyMap<RowKey, Row>;
    let base: Stamp | undefined;
    try {
      const stamp = nextStamp(context, 'takes no writes', 'written');
      const change = { collection, row: before, seen: versions, prune: vectorPruner(context) };
      ({ rows, base } = context.siblings.composeChange(
        context,
        rowKey,
        change,
        stamp,
        request.plan.replicas,
      ));
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      context.collections.forget(rowKey);
      heard(state, { error: new CodedError(error.code, 'fail', error.message), progress: undefined });
      return;
    }
    context.collections.wrote(rowKey, collection, rows.get(rowKey)!);
    const { body, plan, policy, deadline, seen } = request;
    const ended: Outcome[] = [];
    for (const [own, row] of rows) {
      const over = own === rowKey ? base : undefined;
      new WriteFlight(
        context,
        { rowKey: own, body, plan, policy, deadline, seen, row, over },
        (error, progress) => {
          if (error !== undefined) context.collections.forget(rowKey);
          ended.push({ error, progress });
          if (ended.length === rows.size) heard(state, outcomeOfAll(ended));
        },
      ).start(true);
    }
  }
}
