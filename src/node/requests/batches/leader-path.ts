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
import type { Fate, RedoRecord } from '../../../replica/redo-records.ts';
import type { RowKey } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import {
  BODY_TOMBSTONE,
  compareRowStamp,
  encodeRow,
  type Row,
  rowStamp,
  STAMP_NONE,
} from '../../../rows/row.ts';
import { isSiblingsRow } from '../../../rows/siblings.ts';
import type { WriteProgress } from '../../api/api.ts';
import { type Held, isSame, type Lead, type LeadDone, mayVote } from '../../consensus/leadership.ts';
import { GUARDS_MAX, type Guard, mayGuard, NO_GUARDS } from '../../consensus/preconditions.ts';
import type { StrictSlots } from '../../consensus/slot-consensus.ts';
import type { Pending } from '../../shared/collections.ts';
import type { NodeContext } from '../../shared/context.ts';
import { isTooFarAhead, observeStamp, quorumError } from '../../shared/context.ts';
import { leadingActorOf } from '../../shared/identity.ts';
import { ReadFlight } from '../quorum/quorum-read.ts';
import { nextStamp, WriteFlight } from '../quorum/quorum-write.ts';
import { vectorPruner } from '../quorum/vector-pruning.ts';
import { endAll, outcomeOfAll, type RoundPath, type WrittenDone } from './commit-path.ts';
import type { KeyState, Outcome } from './transaction-view.ts';

const noRows: ReadonlyMap<RowKey, Row> = new Map();

type ProposeDone = (error: CodedError | 'again' | undefined, progress?: WriteProgress) => void;

/**
 * A separate function, so that a cached collection that retains the closure does not retain the whole batch.
 */
function pendingOf(lead: Lead): Pending {
  return () => lead.pending;
}

export class LedPath implements RoundPath {
  readonly #context: NodeContext;
  readonly #strict: StrictSlots;
  readonly #slot: number;
  readonly #deadline: number;
  /** The greatest R and W among the keys. They enlarge the quorums if they exceed a majority. */
  #r = 0;
  #w = 0;
  #lead: Lead | undefined = undefined;
  /** Keys that were read only locally and may be stale. They are validated after execution (step 4). */
  #unchecked: KeyState[] = [];
  /** All keys that the batch has read. */
  #shown: KeyState[] = [];
  #asksFirst = false;

  constructor(context: NodeContext, strict: StrictSlots, slot: number, deadline: number) {
    this.#context = context;
    this.#strict = strict;
    this.#slot = slot;
    this.#deadline = deadline;
  }

  get deadline(): number {
    return this.#deadline;
  }

  begin(done: (error: CodedError | undefined) => void): void {
    this.#unchecked = [];
    this.#shown = [];
    this.#strict.lead(this.#slot, this.#deadline, (error, lead) => {
      this.#lead = lead;
      lead?.goBy(this.#context.replica.flushes.ofSlot(this.#slot));
      done(error ?? this.#clockError(lead!));
    });
  }

  /** True if a flush arrived after the batch began, so that the batch may have read deleted rows. */
  get #isFlushed(): boolean {
    return this.#context.replica.flushes.isAbove(this.#slot, this.#lead!.flushes);
  }

  /**
   * Returns an error if a pending row's timestamp is too far ahead, since every acceptor would reject the
   * record.
   */
  #clockError({ pending }: Lead): CodedError | undefined {
    for (const row of pending.values()) {
      if (!isTooFarAhead(this.#context, rowStamp(row))) continue;
      const message = 'a pending write of this slot has a timestamp too far ahead; nothing was written';
      return new CodedError('clock-offset', 'fail', message);
    }
    return undefined;
  }

  takesBlind({ policy }: KeyState): boolean {
    this.#r = Math.max(this.#r, policy.r);
    this.#w = Math.max(this.#w, policy.w);
    return this.#lead!.won.isAbove;
  }

  read(state: KeyState, done: (error: CodedError | undefined) => void): void {
    const { policy } = state;
    this.#r = Math.max(this.#r, policy.r);
    this.#w = Math.max(this.#w, policy.w);
    state.pending = pendingOf(this.#lead!);
    this.#shown.push(state);
    const own = this.#asksFirst ? undefined : this.#own(state.rowKey);
    if (own === undefined) {
      this.ask(state, done);
      return;
    }
    this.#show(state, own);
    if (!this.#isNewest(state.rowKey, own)) this.#unchecked.push(state);
    done(undefined);
  }

  ask(state: KeyState, done: (error: CodedError | undefined) => void): void {
    const own = this.#own(state.rowKey);
    if (own !== undefined && this.#isNewest(state.rowKey, own)) {
      this.#show(state, own);
      done(undefined);
      return;
    }
    this.#askQuorum(state, (error, held) => {
      this.#show(state, held);
      done(error);
    });
  }

  #show(state: KeyState, held: Held): void {
    ({ row: state.row, stamp: state.stamp } = this.#seen(state.rowKey, held));
  }

  /** Returns the version that the batch sees: the stored version, overlaid with the key's pending row. */
  #seen(rowKey: RowKey, held: Held): Held {
    const { replica } = this.#context;
    const { row, stamp } = held;
    const pending = this.#lead!.pending.get(rowKey);
    if (pending === undefined || replica.isFlushed(rowKey, pending)) return held;
    if (row !== undefined && (isSiblingsRow(pending) || isSiblingsRow(row))) {
      // Timestamps do not order rows with siblings, so merge them.
      const merged = mergeRows(rowKey, row, pending);
      return { row: merged, stamp: rowStamp(merged) };
    }
    // The pending row is newer than the stored one, unless it has already been applied.
    return compareRowStamp(pending, stamp) > 0 ? { row: pending, stamp: rowStamp(pending) } : held;
  }

  /**
   * Reads a key from a quorum. The result stays the latest version until this leader writes the key or loses
   * its ballot.
   */
  #askQuorum({ rowKey, policy }: KeyState, done: (error: CodedError | undefined, held: Held) => void): void {
    const lead = this.#lead!;
    const plan = this.#context.plans.of(this.#slot);
    const request = { rowKey, plan, policy, deadline: this.#deadline, asLeader: true };
    new ReadFlight(this.#context, request, (error, row, stamp) => {
      const held = { row, stamp };
      if (error === undefined) lead.wasRead(rowKey, held);
      done(error, held);
    }).start();
  }

  /**
   * Returns true if the local version is known to be the latest, provided that this node still leads. The end
   * of the batch confirms that (invariant 6).
   */
  #isNewest(rowKey: RowKey, own: Held): boolean {
    const lead = this.#lead!;
    const newest = lead.newestOf(rowKey);
    if (newest === undefined || !isSame(own, newest)) return false;
    // A key that is linearizable only by a per-request override may have been written without the leader. A
    // key with a pending row is trusted anyway: no replica has applied that row yet, so a precondition on it
    // would fail.
    return lead.pending.has(rowKey) || this.#strict.isAlwaysLed(rowKey);
  }

  /** Returns the local version of a key, or undefined if this node may not vote or cannot read the row. */
  #own(rowKey: RowKey): Held | undefined {
    const { replica } = this.#context;
    if (!mayVote(this.#context, this.#slot)) return undefined;
    try {
      const row = replica.held(rowKey);
      return { row, stamp: row === undefined ? replica.flushes.of(rowKey) : rowStamp(row) };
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
  #check(done: (isNewest: boolean) => void): void {
    const unchecked = this.#unchecked;
    this.#unchecked = [];
    let left = unchecked.length;
    let isNewest = true;
    if (left === 0) done(true);
    for (const state of unchecked) {
      this.#askQuorum(state, (error, held) => {
        const { row, stamp = STAMP_NONE } = state;
        isNewest &&= error === undefined && isSame({ row, stamp }, this.#seen(state.rowKey, held));
        if (--left > 0) return;
        this.#asksFirst ||= !isNewest;
        done(isNewest);
      });
    }
  }

  confirm(finishes: boolean, done: (failure: CodedError | 'again' | undefined) => void): void {
    this.#check((isNewest) => {
      if (isNewest && !this.#isFlushed) this.#confirm(finishes, done);
      else done('again');
    });
  }

  /** Ends a read-only batch with CONFIRM, or with an empty record if one is needed (invariants 5 and 6). */
  #confirm(finishes: boolean, done: (failure: CodedError | 'again' | undefined) => void): void {
    const lead = this.#lead!;
    if (!lead.isOpen && !finishes) {
      this.#strict.confirm(lead, this.#r, this.#deadline, (isHeld) => {
        if (!isHeld) this.#strict.drop(lead);
        done(isHeld ? undefined : 'again');
      });
      return;
    }
    this.#propose(lead, noRows, NO_GUARDS, (failure) => {
      // The batch itself wrote nothing, whatever happened to the pending rows.
      if (!(failure instanceof CodedError)) done(failure);
      else done(new CodedError(failure.code, 'fail', failure.message));
    });
  }

  /** Validates the read set (step 4), and commits the batch's writes as one record (steps 5 and 6). */
  write(states: readonly KeyState[], done: WrittenDone): void {
    if (this.#mayGuard) {
      this.#write(states, done);
      return;
    }
    this.#check((isNewest) => {
      if (isNewest) this.#write(states, done);
      else done('again');
    });
  }

  /** True if the record can validate the read set through preconditions. */
  get #mayGuard(): boolean {
    const { plans, replica } = this.#context;
    const unchecked = this.#unchecked;
    if (unchecked.length > GUARDS_MAX || !mayGuard(plans.of(this.#slot), this.#r)) return false;
    return unchecked.every(({ rowKey }) => !replica.isPending(rowKey));
  }

  #write(states: readonly KeyState[], done: WrittenDone): void {
    if (this.#isFlushed) {
      done('again');
      return;
    }
    const context = this.#context;
    const rows: Map<RowKey, Row> = new Map();
    const all = (error: CodedError | undefined, progress?: WriteProgress): void => {
      if (error !== undefined) this.#failShown(error);
      endAll(states, { error, progress }, done);
    };
    try {
      for (const state of states) {
        const { rowKey, stamp, written } = state;
        observeStamp(context, stamp ?? STAMP_NONE);
        const event = nextStamp(context, 'takes no writes', 'written');
        const { body = BODY_TOMBSTONE, collection } = written!;
        if (collection === undefined) rows.set(rowKey, encodeRow(rowKey, body, event));
        else {
          const { versions } = state;
          const led = { ...event, actor: leadingActorOf(event.actor) };
          for (const [key, row] of collection.rowsOfChange(
            rowKey,
            versions,
            versions,
            led,
            vectorPruner(context),
          ))
            rows.set(key, row);
          context.collections.wrote(rowKey, collection, rows.get(rowKey)!);
        }
      }
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      for (const { rowKey } of states) context.collections.forget(rowKey);
      // When the batch restarts, a part that is unreadable locally is read from a quorum.
      if (states.some(({ written }) => written?.collection?.isLost)) done('again');
      else all(new CodedError(error.code, 'fail', error.message));
      return;
    }
    const lead = this.#lead!;
    const guards = this.#unchecked.map(({ rowKey, row, stamp = STAMP_NONE }) => ({ rowKey, row, stamp }));
    this.#propose(lead, rows, guards, (error, progress) => {
      if (error !== undefined) for (const { rowKey } of states) context.collections.forget(rowKey);
      else for (const guard of guards) if (!rows.has(guard.rowKey)) lead.wasRead(guard.rowKey, guard);
      if (error !== 'again') all(error, progress);
      else {
        this.#asksFirst ||= guards.length > 0;
        done('again');
      }
    });
  }

  /**
   * Fails every command that read a key: only a committed record proves that the reads were current
   * (invariant 6).
   */
  #failShown({ code, message }: CodedError): void {
    const outcome = { error: new CodedError(code, 'fail', message), progress: undefined };
    for (const state of this.#shown) state.outcome = outcome;
  }

  /**
   * Proposes the next record (steps 5 and 6). `again` means that `written` was not committed and never will
   * be.
   */
  #propose(lead: Lead, written: ReadonlyMap<RowKey, Row>, guards: readonly Guard[], done: ProposeDone): void {
    lead.goBy(this.#context.replica.flushes.ofSlot(this.#slot));
    const record = lead.next(written, this.#context.now());
    this.#strict.write(lead, record, guards, this.#w, this.#deadline, (outcome, code, progress) => {
      if (outcome === 'committed') {
        done(undefined, progress);
        return;
      }
      if (outcome === 'flushed' || outcome === 'unmet') {
        lead.withdraw(record);
        if (outcome === 'flushed' && written.size > 0) this.#replace(lead, record, written, done);
        else done('again');
        return;
      }
      this.#strict.drop(lead);
      if (outcome === 'unsent') done('again');
      else if (outcome === 'refused') done(this.#refused(code));
      else if (written.size === 0) done('again');
      else this.#findOut(record, written, done);
    });
  }

  /**
   * Commits an empty record in place of a withdrawn one. Until then, the next leader could recover and commit
   * the withdrawn record.
   */
  #replace(lead: Lead, record: RedoRecord, written: ReadonlyMap<RowKey, Row>, done: ProposeDone): void {
    this.#propose(lead, noRows, NO_GUARDS, (failure) => {
      if (failure === undefined) done('again');
      else if (failure !== 'again') done(this.#unknown(failure));
      else if (this.#strict.holds(lead)) this.#replace(lead, record, written, done);
      else this.#findOut(record, written, done);
    });
  }

  /** @param code why an acceptor refused the record; undefined if too few are reachable */
  #refused(code: ErrorCode | undefined): CodedError {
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

  /**
   * Determines the outcome of a record in doubt from the ancestors of the next committed record. If no other
   * leader has committed one, this node commits an empty record. See "Leader changes" in
   * docs/internals/consensus.md.
   */
  #findOut(record: RedoRecord, written: ReadonlyMap<RowKey, Row>, done: ProposeDone): void {
    const conclude = (fate: Fate | undefined): void => {
      if (fate === 'committed') this.#spread(written, done);
      // If undefined, the ancestors do not reach back far enough.
      else done(fate === 'void' ? 'again' : this.#unknown(undefined));
    };
    const led: LeadDone = (error, lead, fate) => {
      // After a flush, another leader may have listed the record as an ancestor but dropped its rows.
      const isFlushed = this.#context.replica.flushes.isAbove(this.#slot, record.flushes);
      if (fate !== undefined) conclude(fate === 'committed' && isFlushed ? undefined : fate);
      else if (lead === undefined) done(this.#unknown(error));
      else {
        this.#propose(lead, noRows, NO_GUARDS, (failure) => {
          if (failure === undefined) conclude(lead.fateOf(record));
          else if (failure === 'again') this.#findOut(record, written, done);
          else done(this.#unknown(failure));
        });
      }
    };
    this.#strict.lead(this.#slot, this.#deadline, led, record);
  }

  /** Writes committed rows to W replicas. Another leader may have committed them with a smaller quorum. */
  #spread(rows: ReadonlyMap<RowKey, Row>, done: ProposeDone): void {
    const plan = this.#context.plans.of(this.#slot);
    const policy = { r: this.#r, w: this.#w, strict: true };
    const request = { body: BODY_TOMBSTONE, plan, policy, deadline: this.#deadline, seen: undefined };
    const ended: Outcome[] = [];
    for (const [rowKey, row] of rows) {
      new WriteFlight(this.#context, { ...request, rowKey, row }, (error, progress) => {
        ended.push({ error, progress });
        if (ended.length < rows.size) return;
        const outcome = outcomeOfAll(ended);
        done(outcome.error && this.#unknown(outcome.error), outcome.progress);
      }).start(true);
    }
  }

  #unknown(error: CodedError | undefined): CodedError {
    const message = error?.message ?? 'the leader of the slot changed during the write';
    return new CodedError(error?.code ?? 'quorum-unreachable', 'unknown', message);
  }
}
