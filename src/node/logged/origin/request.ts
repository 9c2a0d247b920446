/** A request at its origin, the node that received it from the client. */

import { assert } from '../../../base/assert.ts';
import { BYTES_EMPTY, bytesOf } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import type { Policy } from '../../../policy/policy.ts';
import { quorumOf } from '../../../policy/policy.ts';
import type { PlanCache } from '../../../quorum/plan.ts';
import { slotOf } from '../../../ring/slots.ts';
import type { UpdateDone } from '../../api/api.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import { extendedDeadline } from '../../execution/admission/admission.ts';
import type { Operation } from '../../execution/operation.ts';
import { bytesOfArguments, updateOperation } from '../../execution/operation.ts';
import type { ReturnReason } from '../../execution/remote/returned-request.ts';
import type { Transaction } from '../../execution/transactions/transaction.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Control } from '../environment.ts';
import type { ResultTransfer } from '../large-results.ts';
import type { Group } from '../layout.ts';
import type { LoanKey } from '../loan-key.ts';

/** A shared read is abandoned after this share of the request timeout. Its reads have the rest. */
export const SHARED_TIMEOUT_SHARE: number = 1 / 8;

/**
 * - `local`: a read of this node's rows, once the leader has named its commit index.
 * - `read`: a read at the leader.
 * - `logged`: it leaves a receipt. So does a read behind a write of its connection, or a retry could see later writes.
 */
export type RequestMode = 'local' | 'read' | 'logged';

/**
 * - `client`: a command, transaction or script.
 * - `part`: the read of one key, for a client's read of several groups.
 * - `control`: a `Control` request to one group.
 * - `shared`: it serves many reads, or many writes. It is abandoned as soon as anything is wrong, unless it may have written.
 *   Those then become requests of their own, which search for a leader, fall back or fail.
 */
export type RequestRole = 'client' | 'part' | 'control' | 'shared';

/**
 * - `waiting`: for its connection's earlier requests, for `resumeAt`, or for the end of the iteration.
 * - `admitting`: for the budget of large values, or for a disk.
 * - `unsent`, `sent`: it is in a stream.
 * - `parked`: its leader keeps it until one of its keys is written (`parked-requests.ts`).
 * - `shared`: its write has been sent in a shared request, and this one only holds its place in its connection.
 * - `returned`: it stays in its stream until the later requests of its connection are returned too.
 * - `collecting`: its parts read the keys of several groups.
 * - `leaderless`: it runs on plain quorums.
 */
export type Phase =
  | 'waiting'
  | 'admitting'
  | 'unsent'
  | 'sent'
  | 'parked'
  | 'shared'
  | 'returned'
  | 'collecting'
  | 'leaderless'
  | 'done';

/** Returns true if a request may go from one phase to another. Each is answered once, in any phase. */
function mayMove(from: Phase, to: Phase): boolean {
  switch (to) {
    case 'waiting':
      return from !== 'leaderless' && from !== 'done';
    case 'admitting':
      return from === 'waiting' || from === 'sent';
    case 'unsent':
      return from === 'waiting' || from === 'unsent' || from === 'sent';
    case 'sent':
      return from === 'unsent' || from === 'parked';
    case 'parked':
      return from === 'sent';
    case 'returned':
      return from === 'unsent' || from === 'sent' || from === 'returned';
    case 'shared':
    case 'collecting':
      return from === 'waiting';
    case 'leaderless':
      return from === 'waiting' || from === 'unsent';
    default:
      return from !== 'done';
  }
}

export class LogRequest {
  readonly role: RequestRole;
  readonly lane: LoggedLane;
  readonly operation: Operation;
  readonly options: ReadOptions;
  readonly slot: number;
  done: UpdateDone;
  /** Only `moveTo` changes it. */
  phase: Phase = 'waiting';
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
  /** Of a wait: when its latest attempt was sent. */
  sentAt = 0;
  resumeAt = 0;
  /** `Replica.unloggedCount` when it entered its stream. */
  unloggedCount = 0;
  /** A later write of its connection may have been executed. */
  isOvertaken = false;
  /** The error with which a leader last refused it, and the reason for which one last returned it. */
  refusal: CodedError | undefined = undefined;
  returnReason: ReturnReason | undefined = undefined;
  /** It has left the log by the rule of `decideFallback`. */
  isMajorityDown = false;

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
  /** Of a barrier: the partitions of its reads. */
  readLoanKeys: readonly LoanKey[] | undefined = undefined;
  transfer: ResultTransfer | undefined = undefined;

  constructor(
    role: RequestRole,
    lane: LoggedLane,
    operation: Operation,
    options: ReadOptions,
    done: UpdateDone,
  ) {
    this.role = role;
    this.lane = lane;
    this.operation = operation;
    this.options = options;
    this.slot = slotOf(operation.key);
    this.done = done;
    this.plans = lane.sites?.preferred(operation.key, operation.policy) ?? lane.plans;
  }

  moveTo(phase: Phase): void {
    assert(mayMove(this.phase, phase), 'a request moves between its phases in order');
    this.phase = phase;
  }

  startTimeout(now: number): void {
    const { options } = this;
    const timeoutMs = this.lane.admission.timeoutMs(options, this.bytes, this.operation.args.length);
    // Any longer wait was for earlier commands of its connection, which does not count.
    const waitedMs = Math.min(now - (options.waitingSince ?? now), SHARED_TIMEOUT_SHARE * timeoutMs);
    this.startedAt = now;
    this.deadline = now + timeoutMs - waitedMs;
  }

  /** Gives it at least so many more milliseconds. */
  extend(milliseconds: number): void {
    this.deadline = Math.max(this.deadline, extendedDeadline(this.lane.node, this.slot, milliseconds));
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

  /** True if its origin reads its keys from several groups, instead of having the wide leader borrow them. */
  get isReadAcrossGroups(): boolean {
    const { kind, isReadOnly } = this.operation;
    const isWait = this.options.wait !== undefined;
    return kind === 'update' && isReadOnly && this.mayBorrow && this.mayReadLocally && !isWait;
  }

  /** True if its policy lets one node serve it without the log. */
  get needsOneNode(): boolean {
    const { policy, isReadOnly } = this.operation;
    return (isReadOnly ? policy.r : policy.w) === 1;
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
}

const controlPolicy: Policy = { r: 1, w: 1, strict: true };

export function controlOperation(control: Control, rows: Uint8Array = BYTES_EMPTY): Operation {
  const { type } = control;
  const isReadOnly = type !== 'pause' && type !== 'resume' && type !== 'flush';
  const args = [bytesOf(JSON.stringify(control)), rows];
  return {
    ...updateOperation('', controlPolicy, type, args, { isReadOnly }),
    kind: 'control',
  };
}
