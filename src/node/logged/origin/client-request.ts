/**
 * A client's command, transaction or script. Unlike the other roles in `request.ts`, it has a place in its connection's order, counts
 * itself towards `limits.requestsMax`, and may block. Besides the phases of a `KeyedRequest`, it has these:
 *
 * - `parked`: a blocking command has found nothing, and its leader keeps it until a key is written (`parked-requests.ts`).
 * - `shared`: a `SharedRequest` carries the write, and this request only holds its place in the connection's order.
 * - `returned`: the request must be routed again, and waits in its stream for its successors (`rerouteInOrder`).
 * - `collecting`: parts read the keys of this request from several groups (`part-request.ts`).
 */

import { CodedError } from '../../../base/errors.ts';
import { isLinearizablePolicy, isLoggedPolicy } from '../../../policy/policy.ts';
import type { UpdateDone, UpdateReply, WriteProgress } from '../../api/api.ts';
import { LARGE_BYTES, type ReadOptions } from '../../api/large-values.ts';
import { ERROR_LARGE_ROW } from '../../execution/admission/large-requests.ts';
import type { Operation } from '../../execution/operation.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import type { ReturnReason } from '../../execution/remote/returned-request.ts';
import type { Transaction } from '../../execution/transactions/transaction.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Group } from '../layout.ts';
import type { Result } from '../messages.ts';
import type { QueuedRequest } from './connection-queue.ts';
import { joinConnection, leaveConnection, recallSuccessors, rerouteInOrder } from './connection-queue.ts';
import { admitLarge, largeBytesOf, passTurn, takeTurns, waitsForTurn } from './flow-control.ts';
import { type Exit, KeyedRequest } from './keyed-request.ts';
import { readLocally } from './local-reads.ts';
import type { LogProgress } from './log-progress.ts';
import type { Origin } from './origin.ts';
import { collectParts } from './part-request.ts';
import type { SharedReads } from './shared-reads.ts';
import type { AttemptDraft, Phase, RequestMode } from './stream-request.ts';
import { awaitWriteQuorum } from './write-quorum.ts';

export interface ClientOrigin extends Origin {
  readonly sharedReads: SharedReads;
  /** The unanswered requests of blocking commands, in any phase. */
  readonly waits: Set<ClientRequest>;
}

export class ClientRequest extends KeyedRequest implements QueuedRequest {
  // See `QueuedRequest`. These are not an object of their own, which would cost each request an allocation.
  previous: QueuedRequest | undefined = undefined;
  next: QueuedRequest | undefined = undefined;
  sequence = -1;
  isOvertaken = false;
  releaseBudget: (() => void) | undefined = undefined;

  transaction: Transaction | undefined = undefined;
  readonly #origin: ClientOrigin;
  /** True while the request counts towards `limits.requestsMax`. */
  #isCounted = false;
  /** The predecessor whose reply this read awaits, because its own came first. */
  #overtaken: QueuedRequest | undefined = undefined;
  /** When the latest attempt of a blocking command was sent. */
  #waitSentAt = 0;
  /** True once a leader has found that the request's script accesses a slot that it did not declare. */
  #hasFoundOtherSlot = false;

  /** @param deadline set if the timeout has already begun */
  constructor(
    origin: ClientOrigin,
    lane: LoggedLane,
    operation: Operation,
    options: ReadOptions,
    done: UpdateDone,
    deadline?: number,
  ) {
    super(origin.table, lane, operation, options, done, deadline);
    this.#origin = origin;
    this.#setCounted(true);
    if (options.wait !== undefined) origin.waits.add(this);
  }

  protected override mayMoveTo(to: Phase): boolean {
    const from = this.phase;
    switch (to) {
      case 'sent':
        return from === 'unsent' || from === 'parked';
      case 'parked':
        return from === 'sent';
      case 'returned':
        return from === 'unsent' || from === 'sent' || from === 'returned';
      case 'shared':
      case 'collecting':
        return from === 'waiting';
      default:
        return super.mayMoveTo(to);
    }
  }

  #setCounted(isCounted: boolean): void {
    this.table.environment.context.inFlight.sharedCount += Number(isCounted) - Number(this.#isCounted);
    this.#isCounted = isCounted;
  }

  // Dispatch.

  place(): void {
    const { choice } = this.#origin;
    const firstOwner = choice.firstOwnerOf(this);
    if (this.operation.kind === 'update') this.transaction = choice.inspectKeys(this, firstOwner);
    joinConnection(this, this.mayBorrow ? 0 : (firstOwner?.number ?? 0));
  }

  /** Dispatches this request, and then the later ones of its connection that were waiting for it to enter a stream. */
  dispatch(): void {
    this.dispatchAlone();
    for (let last: QueuedRequest = this; last.isInStream && last.next?.phase === 'waiting';) {
      last = last.next;
      last.dispatchAlone();
    }
  }

  dispatchAlone(): void {
    const { previous, operation, options } = this;
    const { choice, outages, sharedReads } = this.#origin;
    const now = this.table.environment.context.now();
    if (!this.isDue(now) || previous?.isInStream === false || waitsForTurn(this, now)) return;
    const group = choice.groupOf(this);
    const mode = this.#modeIn(group);
    // The origin reads the keys of a wide read-only transaction itself, which spares the wide leader the loans.
    const isRead = operation.kind === 'update' && operation.isReadOnly && options.wait === undefined;
    const isCollected = isRead && this.mayBorrow && this.mayReadLocally;
    const hasSiblings = this.returnReason === 'siblings';
    // Two requests in flight keep their order only if they are in the same stream and mode. In any other case, this request
    // waits at the origin until its predecessor is answered.
    const mayFollow =
      !isCollected && !hasSiblings && previous?.group?.id === group?.id && previous?.mode === mode;
    if (previous !== undefined && (!mayFollow || previous === this.#overtaken)) return;
    // A large request takes the budget only now, when nothing else holds it back. If it held the budget while it waited for
    // a predecessor that needs the budget too, the two would deadlock.
    const largeBytes = largeBytesOf(this);
    if (largeBytes > 0) {
      admitLarge(this, largeBytes);
      return;
    }
    if (this.deadline === Number.POSITIVE_INFINITY) this.startTimeout(now);
    this.group = group;
    this.mode = mode;
    if (hasSiblings) outages.runWithoutLeader(this, 'siblings');
    else if (isCollected) collectParts(this.#origin, this, sharedReads);
    else if (group === undefined) outages.withoutGroup(this);
    else {
      if (!operation.isReadOnly)
        for (let read = previous; read?.operation.isReadOnly; read = read.previous) read.isOvertaken = true;
      this.enterStream(group, now);
    }
  }

  #modeIn(group: Group | undefined): RequestMode {
    const { operation, previous, options } = this;
    if (!operation.isReadOnly) return 'logged';
    if (options.wait !== undefined) return 'read';
    // A read behind an unanswered write of its connection follows that write to the leader, and leaves a receipt. The
    // connection's later writes then need not wait for the read: if the read is repeated, its receipt answers it, so it
    // cannot see them.
    if (previous?.mode === 'logged' && options.order!.writes > 0) return 'logged';
    // A read behind a read at the leader goes there too. In another mode it would have to wait for its predecessor's answer.
    return previous?.mode === 'read' ? 'read' : this.readModeIn(group);
  }

  override attempt(now: number): AttemptDraft {
    const attempt = super.attempt(now);
    const { wait } = this.options;
    attempt.after = this.previous?.number ?? 0;
    attempt.mayOmitReceipt = attempt.hasReceipt && this.attempts === 1 && wait === undefined;
    attempt.mayDefer = this.mode === 'read' && !this.isAdmitted && wait === undefined;
    if (wait !== undefined) {
      const { keys, queueKey, since, hasWaited, isWithdrawn } = wait;
      // A blocking command must run at least once, however short its timeout, so that it takes an element that is already there. The
      // attempt therefore carries a withdrawal only after a leader has parked the command.
      attempt.wait = { keys, queueKey, since, hasWaited, isWithdrawn: isWithdrawn && hasWaited };
      this.#waitSentAt = now;
    }
    return attempt;
  }

  /** An overtaken read needs its receipt too. If it ran again, it would see a write that the client sent after it. */
  override get needsReceipt(): boolean {
    return this.attempts > 0 && (!this.operation.isReadOnly || this.isOvertaken);
  }

  // Results.

  /**
   * The result `unchanged` has no receipt, so it binds no other leader. It is final only if nothing can contradict it:
   *
   * - The request has not been repeated. Another leader could execute the repetition on newer rows, where it takes effect, and the
   *   client would have been told that it had none. A repetition always gets a result with a receipt, so the request waits for that.
   *   A repetition that is still unsent does not count. The stream never sends it if the request is too old, and no result would follow.
   * - The earlier requests of the connection are answered. One of them may lack a receipt too, and would then take effect after this
   *   request. So this request is repeated, which makes the leader log the receipts of both.
   */
  override onResult(result: Result, progress: LogProgress): void {
    if (result.status === 'unchanged') {
      const isRepeated = this.attempts > 1;
      if (isRepeated) return;
      if (this.previous !== undefined) {
        this.moveTo('unsent');
        return;
      }
    }
    super.onResult(result, progress);
  }

  protected override onWrote(result: Result, progress: LogProgress): void {
    const isAtOwner = !this.mayBorrow && this.#origin.choice.firstOwnerOf(this) === this.group;
    awaitWriteQuorum(this, result, progress, isAtOwner);
    this.finish(undefined, result.value, progress);
  }

  /**
   * If the previous read of the connection is still unanswered and has no receipt, it may run again, and see newer rows than
   * this read did. The client would then see time go backwards. So this reply is dropped, and this read runs again afterwards.
   */
  protected override onRead(reply: UpdateReply): void {
    if (this.mode === 'read' && this.previous !== undefined) this.#repeatLater();
    else this.finish(undefined, reply);
  }

  /** A local read does not overtake its predecessor either, for the reason given at `onRead`. */
  override onPosition(index: number): void {
    if (this.previous === undefined) readLocally(this, index);
    else this.#repeatLater();
  }

  /** Sent again at once, the read would overtake a slow predecessor again and again. One that is itself repeated is not slow. */
  #repeatLater(): void {
    if (this.previous?.phase === 'sent') this.#overtaken = this.previous;
    this.reroute();
  }

  onLargeRow(bytes: number): void {
    if (this.options.isSmallOnly === true) this.finish(ERROR_LARGE_ROW);
    else admitLarge(this, bytes);
  }

  protected onReturned(reason: ReturnReason | undefined): void {
    // A blocking command has no predecessor, so `out-of-order` means that the leader has no room for its receipt now. The
    // null reply tells the command layer that no leader keeps this wait, and the command layer then tries again itself.
    if (reason === 'out-of-order' && this.options.wait !== undefined) {
      this.finish(undefined);
      return;
    }
    if (reason === 'large-reply' && this.mode === 'logged') takeTurns(this);
    this.#origin.choice.learn(this, this.#origin.choice.firstOwnerOf(this), reason);
    if (reason === 'wide') this.#hasFoundOtherSlot ||= this.#isScriptOnLoggedKeys();
    this.countReturn(reason);
    this.reroute();
  }

  /** A leader also returns a request of one slot as `wide` if it has a leaderless key, which the wide leader must borrow. */
  #isScriptOnLoggedKeys(): boolean {
    const { lane, operation } = this;
    if (operation.kind !== 'update' || !isLoggedPolicy(operation.policy, lane.n)) return false;
    try {
      const transaction = this.transaction ?? lane.transactions.prepare(operation, 'log');
      return (
        transaction.hasScript &&
        transaction.keys.every((key) => isLoggedPolicy(transaction.policyOf(key), lane.n))
      );
    } catch (error) {
      // The next leader will meet the same error, and report it.
      if (error instanceof CodedError) return false;
      throw error;
    }
  }

  protected override onRefused(error: CodedError | undefined): void {
    const { wait } = this.options;
    // A withdrawn wait ends with a null reply once a leader has refused it, unless another attempt may have been served.
    if (wait?.hasWaited === true && wait.isWithdrawn && !this.isInDoubt) this.finish(undefined);
    // A leader refuses a request whose predecessor it does not know. If the predecessor has left the stream, it will never
    // arrive under the number that this request names, and the leader would refuse every repetition.
    else if (error === undefined && this.previous?.isInStream === false && !this.isInDoubt) this.reroute();
    // An earlier leader may have served this wait, so an error would reach the client with an unknown outcome. The stream
    // repeats the request until its deadline instead.
    else if (error !== undefined && wait !== undefined && this.isInDoubt) this.refusal = error;
    else super.onRefused(error);
  }

  override reroute(): void {
    rerouteInOrder(this);
  }

  override finish(error: CodedError | undefined, reply?: UpdateReply, progress?: WriteProgress): void {
    if (bytesOfReply(reply ?? null) > LARGE_BYTES) {
      takeTurns(this);
      // A leader returns the successors that would get a receipt. Any others are reads, and may simply run again.
      if (this.mode !== 'logged') recallSuccessors(this);
    }
    if (error === undefined) passTurn(this);
    if (this.isInStream && this.#origin.choice.isWithWideLeader(this))
      this.table.environment.context.counters.wideUpdates += this.options.commandCount ?? 1;
    super.finish(error, reply, progress);
  }

  protected override release(): void {
    this.#setCounted(false);
    if (this.options.wait !== undefined) this.#origin.waits.delete(this);
    leaveConnection(this);
  }

  // Blocking commands.

  /**
   * A parked request causes no load, so it stops counting towards `limits.requestsMax`. A node that drains keeps counting it,
   * because such a node stops as soon as it counts no request in flight.
   */
  override onParked(isParked: boolean): void {
    if (isParked) this.enteredAt = this.#waitSentAt;
    this.table.count += isParked ? -1 : 1;
    if (!this.lane.admission.isDrained) this.#setCounted(false);
    this.returns = 0;
    this.returnReason = undefined;
  }

  /**
   * Withdraws the wait because the node drains. The leader may already have popped an element for this client, so the request
   * counts as in flight again, which keeps the node running until the result has arrived.
   */
  drain(): void {
    if (this.phase !== 'leaderless') this.#setCounted(true);
    this.options.wait?.withdraw();
  }

  // Outages and the deadline.

  get exit(): Exit {
    const { lane, operation, options } = this;
    const { policy, isReadOnly } = operation;
    if (isLinearizablePolicy(policy, lane.n)) return 'none';
    if (options.spansSlots === true) return 'split';
    // A strict write must stay in the log only if its policy is logged. The strict update of a leaderless key has come to the
    // log only because its partition is lent, so it may go back to its quorums.
    const isStrictWrite = !isReadOnly && policy.strict && isLoggedPolicy(policy, lane.n);
    if (isStrictWrite || options.needsMajority === true) return 'none';
    // A script that has reached another slot is treated like one that declared it. On quorums it would fail at that slot again,
    // or, if the data has changed, stay within its own slot and write around a log that may have all its members.
    return this.#hasFoundOtherSlot ? 'split' : 'quorums';
  }

  /** Only the first request of a connection's list for this group may leave the log or fail. A later one would overtake it. */
  checkOutage(now: number): void {
    if (this.previous === undefined) this.#origin.outages.check(this, now);
  }

  /** The later requests of the connection wait for this one, so their deadlines move too. */
  override prolong(deadline: number): void {
    for (let each: QueuedRequest | undefined = this; each !== undefined; each = each.next)
      if (each.options.timeoutMs === undefined) each.deadline = Math.max(each.deadline, deadline);
  }

  override recall(phase: Phase): void {
    this.take(phase);
    recallSuccessors(this);
    // The leaderless path counts the request among those in flight, so it must not count here as well.
    if (phase === 'leaderless') this.#setCounted(false);
  }

  expire(now: number): void {
    this.#origin.outages.expire(this, now);
  }
}
