/**
 * The updates of one slot at their coordinator, and the owner of their batches. One batch runs at a time, and takes a prefix
 * of the queue. An update stays in the queue until it is answered, so one that a batch hands back keeps its place.
 */

import { assert } from '../../../base/assert.ts';
import type { CodedError } from '../../../base/errors.ts';
import { ALL_DATABASES, databaseSlot } from '../../../ring/databases.ts';
import { type RowKey, rowKeyUserKey } from '../../../rows/key.ts';
import type { UpdateReply, WriteProgress } from '../../api/api.ts';
import { Batch } from '../../execution/batches/batch.ts';
import { checkDeadline, type DeadlineOwner } from '../../execution/batches/deadlines.ts';
import { RunLimit } from '../../execution/batches/limits.ts';
import type { BatchOwner } from '../../execution/batches/ports.ts';
import { returnedFor } from '../../execution/remote/returned-request.ts';
import type { TransactionView } from '../../execution/transactions/transaction-view.ts';
import { deadlineError } from '../../runtime/request-errors.ts';
import type { LeaderlessLane } from '../dependencies.ts';
import type { DeferredDeletes } from './deferred-deletes.ts';
import type { QueuedUpdate, UpdateBatch, UpdateResult } from './queued-update.ts';
import { combineOutcomes, QuorumCommitter } from './quorum-committer.ts';
import { QuorumSource } from './quorum-source.ts';
import { needsDeferral } from './unseen-rows.ts';

/** What the queues of all slots share. */
export interface QueueHost {
  readonly lane: LeaderlessLane;
  readonly deferred: DeferredDeletes;
  /** The number of unanswered updates. */
  waiting: number;
  /** Calls `proceed` at the end of this event-loop iteration. */
  schedule(proceed: () => void): void;
  /** Forgets the queue of a slot, which is empty. */
  remove(slot: number): void;
}

/** It exists while a batch is running or scheduled. */
export class SlotQueue implements BatchOwner<QueuedUpdate, LeaderlessLane>, DeadlineOwner<QueuedUpdate> {
  readonly source: QuorumSource;
  readonly committer: QuorumCommitter;
  readonly running: Set<UpdateBatch> = new Set();
  readonly keepsOrder = true;
  readonly #host: QueueHost;
  readonly #lane: LeaderlessLane;
  readonly #slot: number;
  readonly #limit: RunLimit;
  /** In order of arrival, including those of the running batch. */
  #updates: QueuedUpdate[] = [];
  #batch: Batch<QueuedUpdate, LeaderlessLane> | undefined = undefined;
  /** Tells whether a database of the slot has been flushed since that batch began. */
  #isFlushed: () => boolean = () => false;
  /** `Loans.lastLoanEndOf` at that time. */
  #loanEnd = 0;

  constructor(host: QueueHost, slot: number) {
    this.#host = host;
    this.#lane = host.lane;
    this.#slot = slot;
    this.#limit = new RunLimit(host.lane.node);
    this.committer = new QuorumCommitter(host.lane, slot);
    this.source = new QuorumSource(host.lane, slot, this.committer.damaged);
    host.schedule(() => this.#startBatch());
  }

  /** The number of updates that wait behind the running batch. */
  get length(): number {
    return this.#updates.length - (this.#batch?.jobs.length ?? 0);
  }

  add(update: QueuedUpdate): void {
    this.#host.waiting++;
    this.#updates.push(update);
  }

  /** An update that arrives later waits for the next batch, since it may follow a write that this batch's reads have missed. */
  #startBatch(): void {
    assert(this.#batch === undefined, 'a slot has one batch at a time');
    const lane = this.#lane;
    const now = lane.node.now();
    // A reply callback may add an update, so this works on a copy.
    const queued = [...this.#updates];
    for (const update of queued) if (update.deadline <= now) this.expire(update);
    const updates = nextBatchOf(queued.filter(isPending));
    if (updates.length === 0) {
      this.#scheduleNext();
      return;
    }
    const databases = ALL_DATABASES.filter((each) => each === 0 || databaseSlot(each) === this.#slot);
    this.#isFlushed = lane.node.replica.flushes.watch(databases);
    this.#loanEnd = lane.groups.bypass.lastLoanEndOf(lane, this.#slot);
    // The whole slot waits for any batch, so a faster kind would gain nothing.
    this.#batch = new Batch<QueuedUpdate, LeaderlessLane>(this, lane, 'long');
    this.#limit.begin();
    this.#batch.run(updates);
  }

  #scheduleNext(): void {
    this.#updates = this.#updates.filter(isPending);
    if (this.#updates.length > 0) this.#host.schedule(() => this.#startBatch());
    else this.#host.remove(this.#slot);
  }

  /**
   * Called for every row of the slot that changes in storage. A change also counts while the batch fetches rows after long
   * work. Its next run may be as long, and would undo a SET that was acknowledged well before the commit.
   */
  rowChanged(rowKey: RowKey): void {
    const batch = this.#batch;
    if (batch?.hasBegunLongWork !== true) return;
    const key = rowKeyUserKey(rowKey);
    if (batch.holds(key)) this.committer.changed.add(key);
  }

  // See `BatchOwner`.

  hasRoom(bytes: number): boolean {
    return this.#limit.allows(bytes);
  }

  admit(update: QueuedUpdate): 'run' | CodedError {
    update.result = undefined;
    return this.#needsLog(update) ? returnedFor('needs-log') : 'run';
  }

  /**
   * Returns true if the partition has been lent at any time since the batch began. The wide leader may then have changed the
   * keys, and the update's writes would undo that. Reading again is no remedy, since another loan could pass during each run.
   */
  #needsLog(update: QueuedUpdate): boolean {
    const lane = this.#lane;
    const slot = this.#slot;
    const wasLent =
      lane.groups.bypass.isLent(lane, slot) || lane.groups.bypass.lastLoanEndOf(lane, slot) !== this.#loanEnd;
    if (wasLent && update.transaction.respectsLoans) update.hasOverlappedLoan = true;
    return update.hasOverlappedLoan;
  }

  record(
    update: QueuedUpdate,
    view: TransactionView,
    reply: UpdateReply,
    error: CodedError | undefined,
  ): void {
    update.result = { view, reply, error };
  }

  handBack(update: QueuedUpdate): void {
    update.result = undefined;
  }

  later(batch: UpdateBatch, proceed: () => void): void {
    const { inFlight } = this.#lane.node;
    const resume = (): void => {
      // The limit covers one run, including its pauses.
      if (this.#batch?.phase !== 'paused') this.#limit.begin();
      if (inFlight.closed) this.#abandon(batch);
      else proceed();
    };
    // A node that stops may not end another iteration.
    if (inFlight.closed) resume();
    else this.#host.schedule(resume);
  }

  /** Ends a batch that has sent no writes, because the node stops. */
  #abandon(batch: UpdateBatch): void {
    for (const update of [...this.#updates]) this.expire(update);
    batch.end();
  }

  /** After a flush, some keys were read before it and others possibly after. An update that has failed writes nothing. */
  isCurrent({ jobs }: UpdateBatch): boolean {
    const overlapping = jobs.filter((update) => update.result?.error === undefined && this.#needsLog(update));
    return overlapping.length === 0 && !this.#isFlushed();
  }

  finish({ jobs }: UpdateBatch, error: CodedError | undefined): void {
    this.committer.damaged.clear();
    for (const update of jobs) {
      const result = update.result!;
      const failure = error ?? result.error;
      if (failure !== undefined) this.#answer(update, failure, null, undefined);
      else if (isPending(update)) this.#answerCommitted(update, result);
    }
  }

  /** An update that has read an earlier write of its batch shares the outcome of that write. */
  #answerCommitted(update: QueuedUpdate, { view, reply }: UpdateResult): void {
    const outcomes = view.touched.flatMap(({ outcome }) => outcome ?? []);
    const { error, progress } = combineOutcomes(outcomes, view.hasWritten);
    if (error !== undefined) {
      this.#answer(update, error, null, undefined);
      return;
    }
    for (const state of view.deletedUnseen ?? [])
      if (needsDeferral(this.#lane, state)) this.#host.deferred.add(state.rowKey);
    this.#answer(update, undefined, reply, view.hasWritten ? progress : undefined);
  }

  #answer(
    update: QueuedUpdate,
    error: CodedError | undefined,
    reply: UpdateReply,
    progress: WriteProgress | undefined,
  ): void {
    if (!isPending(update)) return;
    update.phase = 'answered';
    this.#host.waiting--;
    update.done(error, reply, progress);
  }

  ended(batch: UpdateBatch): void {
    for (const state of batch.states) state.release();
    this.committer.changed.clear();
    this.#batch = undefined;
    this.#scheduleNext();
  }

  // Deadlines; see `DeadlineOwner`.

  tick(now: number): void {
    for (const update of [...this.#updates])
      if (isPending(update)) checkDeadline(this, update, now, this.#lane.node.limits);
    this.#updates = this.#updates.filter(isPending);
  }

  expire(update: QueuedUpdate): void {
    if (!isPending(update)) return;
    const isSent = update.batch !== undefined && this.#batch?.phase === 'writing';
    update.batch?.withdraw(update);
    this.#answer(
      update,
      deadlineError(this.#lane.node, 'update', isSent ? 'unknown' : 'fail'),
      null,
      undefined,
    );
  }

  awaitedBy(): UpdateBatch | undefined {
    return this.#batch;
  }

  extend({ requester }: QueuedUpdate, milliseconds: number): boolean {
    return requester?.extendDeadline(milliseconds) === true;
  }
}

function isPending({ phase }: QueuedUpdate): boolean {
  return phase === 'pending';
}

/** Returns the updates for one batch. One that is known to be long runs alone, or the keys of the others would be read in vain. */
function nextBatchOf(updates: readonly QueuedUpdate[]): readonly QueuedUpdate[] {
  const at = updates.findIndex(({ mode }) => mode === 'long');
  return at === -1 ? updates : updates.slice(0, Math.max(at, 1));
}
