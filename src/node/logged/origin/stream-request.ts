/** What a `Stream` needs of a request, whatever its role. `request.ts` lists the roles. */

import { assert } from '../../../base/assert.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import { bytesOfArguments, type Operation } from '../../execution/operation.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { ResultTransfer } from '../large-results.ts';
import type { Group } from '../layout.ts';
import type { LoanKey } from '../loan-key.ts';
import type { Attempt, Result } from '../messages.ts';
import type { LogProgress } from './log-progress.ts';

/** A shared read is abandoned after this share of the request timeout. The reads that waited for it get the rest. */
export const SHARED_TIMEOUT_SHARE: number = 1 / 8;

/**
 * - `local`: the leader only names its commit index, and the origin then reads its own rows.
 * - `read`: the leader executes the request and keeps no receipt, so a retry executes it again.
 * - `logged`: the leader logs a receipt with the result, and answers a retry from that receipt. It may omit the receipt of
 *   a first attempt that changes nothing.
 */
export type RequestMode = 'local' | 'read' | 'logged';

/**
 * A request is `waiting` until it is dispatched to a stream, `unsent` until the stream sends it, and `sent` until its result arrives.
 * A refusal or a change of the leader makes it `unsent` again. The `mayMoveTo` of each role admits only the phases of that role.
 */
export type Phase =
  | ('waiting' | 'unsent' | 'sent' | 'done') // Every role has these.
  | ('admitting' | 'leaderless') // See `KeyedRequest`.
  | ('parked' | 'shared' | 'returned' | 'collecting'); // See `ClientRequest`.

export type AttemptDraft = { -readonly [Field in keyof Attempt]: Attempt[Field] };

/** All times are monotonic milliseconds. */
export abstract class StreamRequest {
  readonly lane: LoggedLane;
  readonly operation: Operation;
  readonly options: ReadOptions;
  /** Only `moveTo` changes the phase. */
  phase: Phase = 'waiting';
  mode: RequestMode = 'logged';
  /** The group to which the request was last dispatched, and its number in that group's stream. */
  group: Group | undefined = undefined;
  number = 0;
  /** The number of attempts that a leader may have executed: those that were sent, and neither refused nor answered. */
  attempts = 0;
  /** When the timeout began, and when it ends. The default timeout begins once no earlier request holds this one back. */
  startedAt = 0;
  deadline: number = Number.POSITIVE_INFINITY;
  /** When the request entered its stream, or was last known to be parked. A receipt lasts at least `RECEIPTS_KEPT_MS` from then. */
  enteredAt = 0;
  /** The fragments of a large result that have arrived so far. */
  transfer: ResultTransfer | undefined = undefined;

  constructor(lane: LoggedLane, operation: Operation, options: ReadOptions) {
    this.lane = lane;
    this.operation = operation;
    this.options = options;
  }

  /** Handles a leader's result with any status but `position` and `parked`. */
  abstract onResult(result: Result, progress: LogProgress): void;

  /** Handles the leader's commit index. The origin may read its own rows if it has applied that entry. */
  onPosition(_index: number): void {
    assert(false, 'only a local read asks for the commit index');
  }

  /** Adds the loan keys that a local read will read; see `RequestMessage.readLoanKeys`. */
  addReadLoanKeys(_loanKeys: LoanKey[]): void {}

  /** Called when the request has entered or left the phase `parked`. */
  onParked(_isParked: boolean): void {}

  moveTo(phase: Phase): void {
    assert(this.mayMoveTo(phase), 'a request moves between its phases in order');
    this.phase = phase;
  }

  /** A request may be answered in any phase, but only once. */
  protected mayMoveTo(to: Phase): boolean {
    const from = this.phase;
    switch (to) {
      case 'waiting':
        return from !== 'leaderless' && from !== 'done';
      case 'unsent':
        return from === 'waiting' || from === 'unsent' || from === 'sent';
      case 'sent':
        return from === 'unsent';
      default:
        return to === 'done' && from !== 'done';
    }
  }

  startTimeout(now: number): void {
    const { options } = this;
    const timeoutMs = this.lane.admission.timeoutMs(options, this.bytes, this.operation.args.length);
    // The time that a read has spent behind a read barrier counts towards its timeout. A barrier lasts no longer than its
    // share, so any further wait was for earlier commands of the connection, and does not count.
    const waitedMs = Math.min(now - (options.waitingSince ?? now), SHARED_TIMEOUT_SHARE * timeoutMs);
    this.startedAt = now;
    this.deadline = now + timeoutMs - waitedMs;
  }

  /**
   * Returns the attempt that the stream sends now. The leader gets a slightly shorter timeout than the origin, so that it can
   * report that nothing was written before the origin would give up with an unknown outcome.
   */
  attempt(now: number): AttemptDraft {
    const leftMs = this.deadline - now;
    return {
      number: this.number,
      after: 0,
      timeoutMs: Math.floor(Math.min(leftMs - Math.min(leftMs / 16, 100), 2 ** 30)),
      hasReceipt: this.mode === 'logged',
      mayOmitReceipt: false,
      mayBorrow: false,
      isExtensible: this.options.timeoutMs === undefined,
      isSmallOnly: this.options.isSmallOnly === true,
      isUntouched: this.options.isUntouched === true,
      mayDefer: false,
      wait: undefined,
      operation: this.operation,
    };
  }

  get isInStream(): boolean {
    return this.phase === 'unsent' || this.phase === 'sent';
  }

  /** True for a write that a leader may have executed. An error must then report an unknown outcome. */
  get isInDoubt(): boolean {
    return this.attempts > 0 && !this.operation.isReadOnly;
  }

  /**
   * True if the request must keep its stream and number, by which a leader finds its receipt. Under another number, in another
   * group or on leaderless quorums, it would be executed a second time.
   */
  get needsReceipt(): boolean {
    return this.isInDoubt;
  }

  get bytes(): number {
    return this.operation.body?.value.length ?? bytesOfArguments(this.operation.args);
  }
}
