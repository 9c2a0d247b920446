/**
 * A leader's next log entry, which collects the effects of one event-loop iteration. The draft also holds the group state and
 * the recent rows as they will be once that entry is committed, so that later jobs can run without waiting for the commit.
 */

import { assert } from '../../../base/assert.ts';
import { bytesOf } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { HlcReading } from '../../../causality/hlc.ts';
import type { FlushMark } from '../../../replica/flush-marks.ts';
import { isFeedRowKey } from '../../../rows/feed-rows.ts';
import { isHeadKey, rowKeySlot } from '../../../rows/key.ts';
import { compareRowTimestamps, type Row } from '../../../rows/row.ts';
import type { UpdateReply } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { clockSetBackMs } from '../../cluster/identity/timestamps.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import { returnedFor } from '../../execution/remote/returned-request.ts';
import type { Environment } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { Change, EntryContent, LoggedRow, Receipts } from '../replica/entry.ts';
import {
  bytesOfRows,
  CONTENT_NONE,
  encodeContent,
  GroupEntry,
  offsetWithin,
  timeOfMark,
  timeOfRow,
} from '../replica/entry.ts';
import type { GroupReplica } from '../replica/group-replica.ts';
import { GroupState } from '../replica/group-state.ts';
import { ArgumentBudget } from './argument-budget.ts';
import type { Job, OriginSession } from './job.ts';
import { MovingWaits } from './moving-waits.ts';
import { DERIVED_BEFORE_WAIT, Overlay } from './overlay.ts';
import { ParkedJobs } from './parked-jobs.ts';
import { ReceiptBudget } from './receipt-budget.ts';
import { receiptFragmentsOf, takeReceipts } from './receipt-codec.ts';
import { ReplyBudget } from './reply-budget.ts';

/** The largest reply that a receipt can hold. It is twice the largest value that `limits.pairBytesMax` can allow. */
export const RECEIPT_BYTES_MAX: number = 32 * 1024 * 1024;
/** Part rows and large receipts are split into entries of about this size, so that no single entry blocks a node for long. */
const fragmentBytesDefault = 512 * 1024;

/**
 * Where the rows of `Draft.write` come from.
 * - `fresh`: a batch of this leader that has not waited, so the stored rows cannot have changed since it read them.
 * - `executed`: a batch of this leader that has waited since it read.
 * - `delivered`: the wide leader, which has written them while it had borrowed their partition.
 * - `copied`: the group that serves their moving partition. These rows are not sent on, or they would circle between the groups.
 */
export type RowProvenance = 'fresh' | 'executed' | 'delivered' | 'copied';

/** The rows of one write that another group must receive. */
interface OutgoingRows {
  readonly borrowed: LoggedRow[];
  readonly copies: LoggedRow[];
}

/** Returns true for the head row of a key, and for a row of the change feed that contains the next one. */
function holdsHead({ rowKey, row }: LoggedRow, at: number, rows: readonly LoggedRow[]): boolean {
  if (!isFeedRowKey(rowKey)) return isHeadKey(rowKey);
  return at + 1 < rows.length && offsetWithin(row, rows[at + 1]!.row) >= 0;
}

export class Draft {
  readonly environment: Environment;
  /** This node's copy of the group's log. `context.replica` is the store of rows that all its groups share. */
  readonly replica: GroupReplica;
  readonly state: GroupState;
  readonly overlay: Overlay = new Overlay();
  readonly receipts: ReceiptBudget;
  readonly replies: ReplyBudget;
  readonly arguments: ArgumentBudget;
  readonly parked: ParkedJobs;
  readonly moving: MovingWaits;
  /** The bytes of the rows and results that this iteration has produced. */
  bytes = 0;
  /** The last entry whose rows this iteration's jobs have read from the overlay. Their results must wait for its commit. */
  dependsOn = 0;
  /**
   * The last entry that changed the group state, apart from its receipts. Results wait for its commit too, because a job may have
   * relied on that change, for example on the end of a loan.
   */
  changedAt = 0;
  #rows: LoggedRow[] = [];
  #changes: Change[] = [];
  /** The origins whose receipts or acknowledgements the entry holds. */
  #sessions: Set<OriginSession> = new Set();
  readonly #receiptFragments: Receipts[] = [];
  #loggedTime: HlcReading;

  constructor(environment: Environment, replica: GroupReplica) {
    const { entries, commit } = replica.log;
    assert(commit === entries.last.index, 'a leader begins with a committed log');
    this.environment = environment;
    this.replica = replica;
    this.receipts = new ReceiptBudget(environment.context.limits.groupReceiptBytesMax);
    this.replies = new ReplyBudget(environment.context.limits.largeBytesInFlightMax);
    this.arguments = new ArgumentBudget(environment.context.limits.requestBytesMax);
    this.parked = new ParkedJobs(environment.context);
    this.moving = new MovingWaits(environment.context);
    this.state = new GroupState({ ...replica.state.checkpoint(), receipts: [] });
    this.#loggedTime = this.state.time;
    environment.context.identity.hlc.observe(this.state.time.time, this.state.time.logical);
    // A majority may not have stored the rows of the entries in memory, and the owners may lack the undelivered borrowed rows. Both
    // must be in the overlay, or the new leader could read an outdated version (invariant 6).
    for (const { content } of entries.inMemory) for (const row of content.rows) this.overlay.add(row, commit);
    for (const { isCopy, rows } of this.state.undelivered)
      if (!isCopy) for (const row of rows) this.overlay.add(row, commit);
  }

  get isEmpty(): boolean {
    return (
      this.#rows.length + this.#changes.length + this.#sessions.size === 0 &&
      this.state.time === this.#loggedTime
    );
  }

  /** The index that the draft will get, or that of the last entry if the draft is empty. */
  get index(): number {
    return this.replica.log.entries.last.index + (this.isEmpty ? 0 : 1);
  }

  /** Logs a change of the group state. If it may move partitions or flush keys, the affected blocked clients run again. */
  change(change: Change): void {
    this.state.change(change);
    this.#changes.push(change);
    if (change.type === 'epoch') this.overlay.clearDerivations();
    if (change.type === 'epoch' || change.type === 'flush') this.parked.wakePartitions();
    else if (change.type === 'lend') this.parked.wakePartitions(change.units);
  }

  /**
   * Logs a flush mark. If this node does not have the mark yet, it gets it when the entry commits. The leader executes nothing until
   * then (`GroupState.isCurrentAt`), because its jobs would still see the flushed keys.
   */
  flush(flush: FlushMark): void {
    this.state.advanceTo(timeOfMark(bytesOf(flush.mark)));
    this.change(flush);
  }

  /** Queues a delivery without rows, which carries the flush marks to an owner. The owner's loans end only after it. */
  sendFlushes({ id }: Group): void {
    const index = this.replica.log.entries.last.index + 1;
    this.change({ type: 'send', to: id, index, epoch: this.state.epoch, isCopy: false, rows: [] });
  }

  /**
   * Raises the log's time to this node's clock, which is above all its rows, including those that did not come through the log. Call
   * it before another node takes over the writing of some keys. That node adopts the log's time, and its rows could otherwise lose to
   * older ones with later timestamps. It does nothing if this node's timestamps are more than `limits.clockOffsetMaxMs` ahead of its
   * wall clock, because its peers would reject that time.
   */
  coverLocalRows(): void {
    const { context } = this.environment;
    const { time, logical } = context.identity.hlc;
    if (clockSetBackMs(context) === 0) this.state.advanceTo({ time, logical });
  }

  /**
   * Checks that the leader can keep a job's reply. Call it while the job can still be rolled back.
   *
   * A write whose reply fits no receipt fails, because a retry could not be answered. A read has a receipt only because an
   * earlier write of its connection is unanswered, so it is returned, and runs again without one. A job that may have waited
   * is also returned if its origin has meanwhile used up its share of `ReceiptBudget`.
   * @throws CodedError in these cases, or if `ReplyBudget` returns the job
   */
  checkReply(job: Job, reply: UpdateReply): void {
    const { attempt, operation, mode } = job;
    if (!attempt.hasReceipt && job.wait === undefined) this.replies.add(job, reply);
    const { receiptBytesMax = RECEIPT_BYTES_MAX } = this.environment.context.limits;
    const bytes = attempt.hasReceipt ? bytesOfReply(reply) : 0;
    if (mode !== 'immediate' && !this.receipts.hasRoomFor(job, bytes)) throw returnedFor('out-of-order');
    // Every replica would store this receipt. The read needs none once the earlier writes of its connection are answered.
    if (operation.isReadOnly && bytes > LARGE_BYTES && !attempt.isSmallOnly) throw returnedFor('large-reply');
    if (bytes <= receiptBytesMax) return;
    if (operation.isReadOnly) throw returnedFor('out-of-order');
    const message = `the reply would be ${bytes} bytes, and the limit for a command that may write is ${receiptBytesMax}; nothing was written; request less data at a time`;
    throw new CodedError('invalid', 'fail', message);
  }

  /**
   * Logs a job's result as a receipt, in the same entry as its rows. A large result goes ahead in fragments.
   *
   * If the job has changed nothing, its receipt is deferred where possible, and its status becomes `unchanged`. That result still
   * waits for the entries so far, as it would behind an entry of its own, so it does not overtake those of its connection.
   */
  addResult(job: Job): void {
    assert(job.phase === 'executed' && job.attempt.hasReceipt, 'only a final result gets a receipt');
    const { session } = job;
    const bytes = bytesOfReply(job.value);
    const { receiptFragmentBytes = fragmentBytesDefault } = this.environment.context.limits;
    this.receipts.add(session, job.number, bytes);
    if (this.#mayDeferReceipt(job) && session.deferred.add(job.number, job.value, bytes)) {
      job.status = 'unchanged';
      this.dependsOn = this.index;
      return;
    }
    if (job.attempt.after !== 0) this.addDeferredReceipts(session);
    if (session.unlogged.length === 0) this.#sessions.add(session);
    if (bytes <= 2 * receiptFragmentBytes || this.replica.isSole) {
      session.unlogged.push(job);
      return;
    }
    this.#receiptFragments.push(...receiptFragmentsOf(session.origin, job, receiptFragmentBytes));
    // This draft may hold a `forget` for the origin, which was silent until now. The fragments go ahead in continued entries,
    // so the replicas would apply that change after them, and drop the receipt. A retry would then run the write again.
    this.#changes = this.#changes.filter((each) => each.type !== 'forget' || each.origin !== session.origin);
  }

  /**
   * A large result travels in fragments, and later results overtake it (`large-results.ts`). The origin would then have to repeat each
   * later request of that connection that is answered with `unchanged`, and it cannot repeat a write that is too old.
   */
  #mayDeferReceipt({ status, mayOmitReceipt, attempt, session }: Job): boolean {
    if (status !== 'read' || !mayOmitReceipt) return false;
    return attempt.after === 0 || this.receipts.bytesOf(session) <= LARGE_BYTES;
  }

  addDeferredReceipts(session: OriginSession): void {
    if (session.deferred.isEmpty) return;
    for (const receipt of session.deferred.take()) session.unlogged.push(receipt);
    this.#sessions.add(session);
  }

  /** Logs which results an origin has received, so that the replicas can drop those receipts even if it sends no further write. */
  addAcknowledgement(session: OriginSession): void {
    this.#sessions.add(session);
  }

  /**
   * Adds the rows of whole transactions to the entry and to the overlay. Rows of borrowed partitions are logged as deliveries
   * to their owners instead of being applied here. Rows of moving partitions are also copied to the other group of the
   * handover.
   */
  write(rows: readonly LoggedRow[], source: RowProvenance): void {
    const { environment, overlay, replica } = this;
    const { layout, context } = environment;
    const isExecuted = source === 'fresh' || source === 'executed';
    let sent: Map<Group, OutgoingRows> | undefined;
    let latest: Row | undefined;
    let outer: Row | undefined;
    for (const each of rows) {
      if (offsetWithin(outer, each.row) < 0) {
        outer = each.row;
        this.bytes += outer.length;
      }
      const slot = rowKeySlot(each.rowKey);
      const plan = environment.lane(each.isSiteRow ? 'site' : 'cluster').plans.of(slot);
      const owner = layout.ownerOf(plan);
      const isBorrowed = isExecuted && owner !== replica.group;
      const other = source === 'copied' ? undefined : owner === replica.group ? layout.mirrorOf(plan) : owner;
      let derivedAt: number | undefined;
      if (source === 'fresh') derivedAt = context.replica.unloggedChanges[slot];
      else if (source === 'executed') derivedAt = DERIVED_BEFORE_WAIT;
      overlay.add(each, replica.log.entries.last.index + 1, derivedAt);
      if (latest === undefined || compareRowTimestamps(each.row, latest) > 0) latest = each.row;
      if (!isBorrowed) this.#rows.push(each);
      if (other === undefined) continue;
      sent ??= new Map();
      const outgoing = sent.getOrInsert(other, { borrowed: [], copies: [] });
      if (isBorrowed) outgoing.borrowed.push(each);
      else outgoing.copies.push({ ...each, isSiteRow: false });
    }
    if (latest !== undefined) this.state.advanceTo(timeOfRow(latest));
    for (const [{ id }, { borrowed, copies }] of sent ?? []) {
      this.#send(id, borrowed, false);
      this.#send(id, copies, true);
    }
  }

  #send(to: number, all: readonly LoggedRow[], isCopy: boolean): void {
    const index = this.replica.log.entries.last.index + 1;
    for (const rows of this.#fragmentsOf(all))
      if (rows.length > 0) this.change({ type: 'send', to, index, epoch: this.state.epoch, isCopy, rows });
  }

  /**
   * Splits rows into fragments. The head rows of keys go into the last one, because a head row makes the parts of its collection visible.
   */
  #fragmentsOf(rows: readonly LoggedRow[]): (readonly LoggedRow[])[] {
    const fragmentBytes = this.environment.context.limits.parts?.entryFragmentBytes ?? fragmentBytesDefault;
    if (this.bytes <= fragmentBytes) return [rows];
    const fragments: LoggedRow[][] = [];
    let fragment: LoggedRow[] = [];
    let bytes = 0;
    for (const part of rows.filter((row, at) => !holdsHead(row, at, rows))) {
      fragment.push(part);
      bytes += part.row.length;
      if (bytes < fragmentBytes) continue;
      fragments.push(fragment);
      fragment = [];
      bytes = 0;
    }
    fragments.push(fragment.concat(rows.filter(holdsHead)));
    return fragments;
  }

  /** Appends the draft to the log, and begins the next one. Returns false if there was nothing to append. */
  seal(): boolean {
    const { isEmpty } = this;
    this.arguments.release();
    this.replies.release();
    if (!isEmpty) this.#appendEntries();
    assert(this.isEmpty && this.#receiptFragments.length === 0, 'a sealed draft has logged everything');
    this.bytes = 0;
    return !isEmpty;
  }

  /**
   * Appends the draft to the log. Part rows, large receipts and large deliveries go ahead in continued entries. Those take effect only
   * with the last entry, so a leader that is deposed midway leaves no half write. All other rows stay in the last entry.
   */
  #appendEntries(): void {
    const { time } = this.state;
    const fragments = this.replica.isSole ? [this.#rows] : this.#fragmentsOf(this.#rows);
    const rows = fragments.pop();
    assert(rows !== undefined, 'the head rows have a fragment');
    for (const fragment of fragments) this.#append({ ...CONTENT_NONE, time, rows: fragment }, true);
    for (const each of this.#receiptFragments.splice(0))
      this.#append({ ...CONTENT_NONE, time, receipts: [each] }, true);
    let changes: Change[] = [];
    for (const change of this.#changes) {
      changes.push(change);
      if (change.type !== 'send' || this.replica.isSole || bytesOfRows(change.rows) < fragmentBytesDefault)
        continue;
      this.#append({ ...CONTENT_NONE, time, changes }, true);
      changes = [];
    }
    this.#append({ time, changes, receipts: Array.from(this.#sessions, takeReceipts), rows }, false);
    if (this.#changes.some(({ type }) => type !== 'forget'))
      this.changedAt = this.replica.log.entries.last.index;
    this.#loggedTime = time;
    this.#rows = [];
    this.#changes = [];
    this.#sessions = new Set();
  }

  #append(content: EntryContent, isContinued: boolean): void {
    const { log, isSole } = this.replica;
    const payload = encodeContent(isSole ? { ...content, rows: [] } : content);
    log.append(
      new GroupEntry(
        { index: log.entries.last.index + 1, ballot: log.promised },
        isContinued,
        payload,
        content,
      ),
    );
  }
}
