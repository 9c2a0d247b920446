/**
 * A request at its origin, from its creation to its answer. Each role is a subclass, which says where the request goes, and
 * what it does when a leader returns it, when its group lacks a majority, and at its deadline:
 *
 *   LogRequest
 *   ├─ KeyedRequest       goes to the group that serves its key
 *   │  ├─ ClientRequest   a client's command, transaction or script
 *   │  └─ PartRequest     the read of one key, for a client's read of several groups
 *   ├─ ControlRequest     this node's own request to one group
 *   └─ SharedRequest      one request on behalf of many reads, or of many writes
 */

import { assert } from '../../../base/assert.ts';
import { CodedError } from '../../../base/errors.ts';
import { quorumOf } from '../../../policy/policy.ts';
import { slotOf } from '../../../ring/slots.ts';
import type { UpdateDone, UpdateReply, WriteProgress } from '../../api/api.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import { extendedDeadline } from '../../execution/admission/admission.ts';
import type { Operation } from '../../execution/operation.ts';
import { RETURN_REASONS, type ReturnReason } from '../../execution/remote/returned-request.ts';
import { withOutcome } from '../../runtime/request-errors.ts';
import type { LoggedLane } from '../dependencies.ts';
import { liveCountOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import { errorOfValue, isWriteStatus, type Result } from '../messages.ts';
import type { LogProgress } from './log-progress.ts';
import type { RequestTable } from './request-table.ts';
import { type Phase, StreamRequest } from './stream-request.ts';

export type Requests = RequestTable<LogRequest>;

/** How long a request that leaders keep returning waits before its next attempt, so that a loan or an epoch can arrive. */
const returnPauseMs = 10;
/** The pause is longer if a key was unavailable, because each of those returns may cost the leader a log entry. */
const unavailablePauseMs = 50;

export abstract class LogRequest extends StreamRequest {
  readonly table: Requests;
  readonly slot: number;
  done: UpdateDone;
  /** The request is not dispatched before this monotonic time. */
  resumeAt = 0;
  /** The error with which a leader last refused the request. */
  refusal: CodedError | undefined = undefined;
  /** How often leaders have returned the request, and the last reason. `out-of-order` counts for neither. */
  returns = 0;
  returnReason: ReturnReason | undefined = undefined;

  /** @param deadline set if the timeout has already begun */
  constructor(
    table: Requests,
    lane: LoggedLane,
    operation: Operation,
    options: ReadOptions,
    done: UpdateDone,
    deadline?: number,
  ) {
    super(lane, operation, options);
    this.table = table;
    this.slot = slotOf(operation.key);
    this.done = done;
    table.count++;
    if ((deadline ?? options.timeoutMs) !== undefined) this.startTimeout(table.environment.context.now());
    this.deadline = deadline ?? this.deadline;
  }

  /** Sends a waiting request on its way, unless it must go on waiting. */
  abstract dispatch(): void;

  /** Decides whether an unsent request goes on waiting for its group, which may lack a leader or a majority. */
  abstract checkOutage(now: number): void;

  /** Handles the deadline, or the stop of the node. */
  abstract expire(now: number): void;

  /** Handles a request that the leader has returned to the origin without executing it. */
  protected abstract onReturned(reason: ReturnReason | undefined): void;

  /** Returns true if a waiting request may be dispatched now. Expires the request if it is too late. */
  protected isDue(now: number): boolean {
    assert(this.phase === 'waiting', 'only a waiting request is dispatched');
    if (!this.lane.node.inFlight.closed && now < this.deadline) return now >= this.resumeAt;
    this.expire(now);
    return false;
  }

  /**
   * Adds the request to a group's stream. If the group may be unable to run it, this calls `checkOutage` at once, because a write can
   * no longer fall back after the stream has sent it at the end of the iteration.
   */
  protected enterStream(group: Group, now: number): void {
    const stream = this.table.streamOf(group);
    stream.add(this, now);
    if (stream.search.leader === undefined || this.returnReason === 'unavailable' || !this.hasLiveQuorum)
      this.checkOutage(now);
  }

  /**
   * Takes the request out of its stream, if it is in one. The stream's next message reports it as answered, so the leader may drop its
   * receipt. A write that a leader may have executed must therefore not be dispatched again afterwards (`needsReceipt`).
   */
  take(phase: Phase): void {
    if (this.isInStream || this.phase === 'returned') this.table.streams.get(this.group!.id)?.remove(this);
    this.moveTo(phase);
  }

  /** Like `take`, for a request that will run later or elsewhere. A `ClientRequest` also takes its successors out of the stream. */
  recall(phase: Phase): void {
    this.take(phase);
  }

  /** Dispatches a request again that is in a stream. It gets a new number, so no receipt of an earlier attempt answers it. */
  reroute(): void {
    this.take('waiting');
    this.table.watch(this);
    this.table.retry(this);
  }

  onResult(result: Result, progress: LogProgress): void {
    assert(this.isInStream, 'a result belongs to a request in its stream');
    const { status, value } = result;
    if (status === 'extended') this.extend(value as number);
    else if (status === 'refused' || status === 'script-unknown')
      this.onRefused(value === null ? undefined : errorOfValue(value));
    else if (status === 'unkept' && this.needsReceipt) this.finish(errorUnkept);
    else {
      // This result settles all attempts so far, because they had one number, and a leader executes a write once per number.
      this.attempts = 0;
      if (isWriteStatus(status)) this.onWrote(result, progress);
      else if (status === 'returned') this.onReturned(RETURN_REASONS[value as number]);
      else if (status === 'failed') this.finish(errorOfValue(value));
      else if (status === 'unkept') this.reroute();
      else this.onRead(value);
    }
  }

  protected onWrote({ value }: Result, progress: LogProgress): void {
    this.finish(undefined, value, progress);
  }

  protected onRead(reply: UpdateReply): void {
    this.finish(undefined, reply);
  }

  /** Handles an attempt that the leader will never execute. Unless the request ends here, the stream sends it again. */
  protected onRefused(error: CodedError | undefined): void {
    if (error === undefined) return;
    this.refusal = error;
    if (error.code === 'deadline-exceeded') this.expire(this.table.environment.context.now());
    // A leader that doubts its own clock is about to transfer its leadership, so `clock-offset` is not final. The caller gets
    // that error only if no leader has executed the request by its deadline.
    else if (error.code !== 'clock-offset') this.finish(error);
  }

  /** Records a return. Returns true if the request has been returned more than twice, and therefore pauses. */
  protected countReturn(reason: ReturnReason | undefined): boolean {
    if (reason === 'out-of-order') return false;
    this.returnReason = reason;
    if (++this.returns <= 2) return false;
    const pauseMs = reason === 'unavailable' ? unavailablePauseMs : returnPauseMs;
    this.resumeAt = this.table.environment.context.now() + pauseMs;
    return true;
  }

  /** Answers the request. The error of a write that is in doubt gets an unknown outcome, whatever its last attempt reported. */
  finish(error: CodedError | undefined, reply: UpdateReply = null, progress?: WriteProgress): void {
    this.take('done');
    this.table.count--;
    this.release();
    this.done(error && withOutcome(error, this.operation.isReadOnly, this.isInDoubt), reply, progress);
  }

  /** Does the role's bookkeeping for an answered request, before the caller gets the answer. */
  protected release(): void {}

  /** Moves the deadline to at least `milliseconds` from now. */
  extend(milliseconds: number): void {
    this.deadline = Math.max(this.deadline, extendedDeadline(this.lane.node, this.slot, milliseconds));
  }

  get verb(): 'read' | 'write' {
    return this.operation.isReadOnly ? 'read' : 'write';
  }

  /** The request's group as of the current topology. Undefined if the group no longer exists, or has no stream yet. */
  get currentGroup(): Group | undefined {
    return this.table.streams.get(this.group?.id ?? 0)?.search.group;
  }

  get hasLiveQuorum(): boolean {
    const group = this.currentGroup;
    return group !== undefined && liveCountOf(this.table.environment.context, group) >= this.quorumIn(group);
  }

  /** Returns how many members of a group the request needs: a majority, or its R or W if that is larger. */
  quorumIn({ quorum, members }: Group): number {
    const { kind, policy, isReadOnly } = this.operation;
    const { r, w } = policy;
    return Math.max(quorum, quorumOf(isReadOnly ? r : kind === 'write' ? w : Math.max(r, w), members.length));
  }
}

/** The leader has a receipt that proves the execution, but the stored reply is lost (`replica/stored-receipts.ts`). */
const errorUnkept = new CodedError(
  'deadline-exceeded',
  'unknown',
  'the leader changed during the write, and its reply was not kept; read the key to check',
);
