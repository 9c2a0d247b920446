/** A request at its origin, the node that received it from the client. */

import type { CodedError } from '../../../base/errors.ts';
import { quorumOf } from '../../../policy/policy.ts';
import type { PlanCache } from '../../../quorum/plan.ts';
import { slotOf } from '../../../ring/slots.ts';
import type { UpdateDone } from '../../api/api.ts';
import type { ConnectionOrder } from '../../api/connection-order.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import type { Operation } from '../../interfaces/groups.ts';
import type { Requests } from '../../requests/requests.ts';
import type { Transaction } from '../../requests/transaction.ts';
import { bytesOfArguments } from '../../requests/updates.ts';
import type { ResultTransfer } from '../large-results.ts';
import type { Group } from '../layout.ts';

/**
 * - `local`: a read of this node's rows, once the leader has named its commit index.
 * - `read`: a read at the leader.
 * - `logged`: it leaves a receipt. So does a read behind a write of its connection, or a retry could see later writes.
 */
export type RequestMode = 'local' | 'read' | 'logged';

export class LogRequest {
  readonly lane: Requests;
  readonly operation: Operation;
  readonly options: ReadOptions;
  readonly slot: number;
  done: UpdateDone;
  /**
   * - `waiting`: for its connection's earlier requests, or for `resumeAt`.
   * - `unsent`, `sent`: it is in a stream.
   * - `returned`: it stays in its stream until the later requests of its connection are returned too.
   * - `elsewhere`: it waits for flow control or a disk, reads several groups, or runs without a leader.
   */
  phase: 'waiting' | 'unsent' | 'sent' | 'returned' | 'elsewhere' | 'done' = 'waiting';
  mode: RequestMode = 'logged';
  /** Its group and its number in that group's stream. */
  group: Group | undefined = undefined;
  number = 0;
  /** The attempts that may have been executed. With any, a write can only succeed or have an unknown outcome. */
  attempts = 0;

  /** Its neighbors among the unanswered requests of its connection for one group, and its index in `ConnectionOrder.latest`. */
  previous: LogRequest | undefined = undefined;
  next: LogRequest | undefined = undefined;
  sequence = -1;

  /** Monotonic milliseconds. The default timeout begins when no earlier request holds it back. */
  deadline: number = Number.POSITIVE_INFINITY;
  startedAt = 0;
  enteredAt = 0;
  resumeAt = 0;
  /** `Replica.unloggedCount` when it entered its stream. */
  unloggedCount = 0;
  /** A later write of its connection may have been executed. */
  isOvertaken = false;
  /** Since when leaders have been unable to run it. */
  failingSince: number = Number.POSITIVE_INFINITY;
  refusal: CodedError | undefined = undefined;

  /** The plans of the site that runs it. */
  plans: PlanCache;
  siteChanges = 0;
  /** Set if its keys had to be known. */
  transaction: Transaction | undefined = undefined;
  /** It goes to the wide leader, which borrows what it needs. */
  mayBorrow = false;
  mayReadLocally = true;
  returns = 0;
  /** It has passed flow control, or waited for a slow disk. */
  isAdmitted = false;
  /** It counts towards `limits.requestsMax`. */
  isCounted = false;
  transfer: ResultTransfer | undefined = undefined;

  constructor(lane: Requests, operation: Operation, options: ReadOptions, done: UpdateDone) {
    this.lane = lane;
    this.operation = operation;
    this.options = options;
    this.slot = slotOf(operation.key);
    this.done = done;
    this.plans = lane.context.plans;
  }

  get isInStream(): boolean {
    return this.phase === 'unsent' || this.phase === 'sent';
  }

  get isInDoubt(): boolean {
    return this.attempts > 0 && !this.operation.isReadOnly;
  }

  /** True if only its receipt can answer it: a write would run twice, and a read would see a later write of its connection. */
  get needsReceipt(): boolean {
    return this.attempts > 0 && (!this.operation.isReadOnly || this.isOvertaken);
  }

  /** True for a read-modify-write. */
  get isUpdate(): boolean {
    return this.operation.kind === 'update' && !this.operation.isReadOnly;
  }

  get verb(): 'read' | 'write' {
    return this.operation.isReadOnly ? 'read' : 'write';
  }

  get bytes(): number {
    return this.operation.body?.value.length ?? bytesOfArguments(this.operation.args);
  }

  /** Returns how many members of a group it needs. */
  quorumIn({ quorum, members }: Group): number {
    const {
      kind,
      policy: { r, w },
      isReadOnly,
    } = this.operation;
    return Math.max(quorum, quorumOf(isReadOnly ? r : kind === 'write' ? w : Math.max(r, w), members.length));
  }

  /** Makes it the last of its connection's requests for a group. */
  link(order: ConnectionOrder, sequence: number): void {
    this.sequence = sequence;
    this.previous = order.latest[sequence] as LogRequest | undefined;
    if (this.previous !== undefined) this.previous.next = this;
    order.latest[sequence] = this;
    order.requests++;
    if (!this.operation.isReadOnly) order.writes++;
  }

  unlink(order: ConnectionOrder): void {
    const { previous, next } = this;
    if (previous !== undefined) previous.next = next;
    if (next !== undefined) next.previous = previous;
    else order.latest[this.sequence] = previous;
    this.previous = this.next = undefined;
    order.requests--;
    if (!this.operation.isReadOnly) order.writes--;
  }
}
