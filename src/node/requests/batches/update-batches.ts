/**
 * Batches read-modify-write operations per slot. See "Update batches" in docs/internals/requests.md.
 *
 * Transactions (an INCR, a MULTI/EXEC, a script) queue at their slot's coordinator, the first live replica in
 * ring order. A batch takes all queued transactions, runs them in order, and commits their combined writes
 * once, provided that the rows they read were current. Fifty clients that increment one key thus share one
 * round trip. A transaction's writes travel in one frame and are stored in one write batch, so each replica
 * holds all of them or none. The exceptions are the parts of a new large collection, which go ahead (`staged-parts.ts`),
 * and those of a large record, which move in pieces (`src/node/consensus/piece-transfer.ts`).
 *
 * A slot runs one batch at a time per commit path, which gives invariant 4 of docs/internals/consensus.md.
 *
 * With a leader, transactions are atomic under any fault (`leader-path.ts`). Without one they are atomic only
 * while all nodes agree on the coordinator. During a network partition or failover, two nodes may update a key
 * concurrently and the later timestamp wins, so an increment can be lost (docs/concepts/guarantees.md).
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { appended } from '../../../base/short-list.ts';
import { YOUNG_COPY_EVERY_MS, youngCopy } from '../../../base/young-map.ts';
import { type Policy, policyFor } from '../../../coordinator/policy.ts';
import { SLOT_COUNT, WIDE_SLOT } from '../../../ring/slots.ts';
import { type RowKey, rowKeyOf, rowKeySlot } from '../../../rows/key.ts';
import type { Leadership } from '../../consensus/leadership.ts';
import { BUNDLE_RECORDS_MAX } from '../../consensus/proposal-queue.ts';
import { nameOf } from '../../consensus/receipts.ts';
import type { SlotConsensus } from '../../consensus/slot-consensus.ts';
import { deadlineError, type NodeContext } from '../../shared/context.ts';
import { Loans, type SendLoanRequest } from '../wide/loans.ts';
import { DeferredDeletes } from './deferred-deletes.ts';
import { leaderRefusal } from './leader-path.ts';
import { isSubjectToLoan } from './transaction-view.ts';
import { type BatchOwner, type BatchQueue, type QueuedTransaction, UpdateBatch } from './update-batch.ts';

interface SlotQueue extends BatchQueue {
  waiting: QueuedTransaction[];
  /** True if a batch is running or scheduled. */
  isBusy: boolean;
  batch: UpdateBatch<SlotQueue> | undefined;
}

/** The most transactions that may queue for one slot. Further ones are rejected. */
const queueMax = 10_000;

export class UpdateBatches implements BatchOwner<SlotQueue> {
  readonly context: NodeContext;
  readonly consensus: SlotConsensus;
  readonly #wake: () => void;
  /** Keyed by slot, plus `SLOT_COUNT` for queues that use consensus. */
  #queues: Map<number, SlotQueue> = new Map();
  /** Queues whose next batch starts at the end of this event-loop iteration. */
  #ready: SlotQueue[] = [];
  /** False if they must start although a bundle is in flight: a tick has passed, or they fill a bundle. */
  #mayPostpone = true;
  /** No transaction has an earlier deadline. Times are monotonic milliseconds. */
  #earliestDeadline = Number.POSITIVE_INFINITY;
  #copyAt = 0;
  readonly #holds: Map<number, number> = new Map();
  /** Slots whose leader waits for updates without consensus. See `drainLeaderless`. */
  readonly #draining: Set<number> = new Set();
  /** The number of unanswered transactions, including those in running batches. */
  waiting = 0;
  readonly longBatches: Set<UpdateBatch<SlotQueue>> = new Set();
  #extendAt = 0;
  readonly deferred: DeferredDeletes;
  /** The loans of this node's latest leadership of `WIDE_SLOT`. */
  #loans: Loans | undefined = undefined;
  /** Set by `Updates`. */
  sendLoanRequest: SendLoanRequest = () => {};

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(context: NodeContext, consensus: SlotConsensus, wake: () => void) {
    this.context = context;
    this.consensus = consensus;
    this.#wake = wake;
    this.deferred = new DeferredDeletes(context);
  }

  /** @param policy the quorums that the transaction's first key needs */
  enqueue(slot: number, usesConsensus: boolean, policy: Policy, transaction: QueuedTransaction): void {
    const context = this.context;
    const isFirst = context.plans.of(slot).primary === context.self;
    const refusal =
      (isFirst ? context.collections.redirectFor(slot) : undefined) ??
      (usesConsensus ? leaderRefusal(context, slot, policy) : undefined);
    if (refusal !== undefined) {
      transaction.done(refusal, null, undefined);
      return;
    }
    const queueKey = usesConsensus ? slot + SLOT_COUNT : slot;
    let queue = this.#queues.get(queueKey);
    if (queue === undefined) {
      queue = { slot, usesConsensus, hasLed: false, waiting: [], isBusy: false, batch: undefined };
      this.#queues.set(queueKey, queue);
    }
    if (queue.waiting.length >= queueMax) {
      this.context.counters.failuresOverload++;
      const message = `${queueMax} updates of keys in this slot are already queued; nothing was written; try again later`;
      transaction.done(new CodedError('overloaded', 'fail', message), null, undefined);
      return;
    }
    this.waiting++;
    // Only the first transaction of a batch may run for long, so a long one keeps its place.
    if (transaction.goesFirst && queue.waiting[0]?.isLong !== true) queue.waiting.unshift(transaction);
    else queue.waiting = appended(queue.waiting, transaction);
    this.#earliestDeadline = Math.min(this.#earliestDeadline, transaction.deadline);
    this.#scheduleIfFree(queue);
  }

  /** Returns true if updates of the slot are queued or running. */
  isBusy(slot: number): boolean {
    return this.#queues.has(slot) || this.#queues.has(slot + SLOT_COUNT);
  }

  /** Returns true if a batch without a leader is changing keys that a loan of the slot would cover. */
  runsWithoutLeader(slot: number): boolean {
    const transactions = this.#queues.get(slot)?.batch?.transactions ?? [];
    return transactions.some((transaction) => isSubjectToLoan(transaction, transaction.keys[0]));
  }

  loansOf(leadership: Leadership): Loans {
    if (this.#loans?.leadership !== leadership && this.#loans?.continueUnder(leadership) !== true)
      this.#loans = new Loans(this.context, this.consensus, leadership, this.sendLoanRequest);
    return this.#loans!;
  }

  /** The number of slots that this node has borrowed. */
  get borrowedCount(): number {
    return this.#loans !== undefined && this.consensus.isLeader(this.#loans.leadership)
      ? this.#loans.count
      : 0;
  }

  /** Delays the slot's batches until `release` has been called as often. */
  hold(slot: number): void {
    this.#holds.set(slot, (this.#holds.get(slot) ?? 0) + 1);
  }

  release(slot: number): void {
    const count = this.#holds.get(slot)! - 1;
    if (count > 0) {
      this.#holds.set(slot, count);
      return;
    }
    this.#holds.delete(slot);
    for (const queue of [this.#queues.get(slot), this.#queues.get(slot + SLOT_COUNT)])
      this.#scheduleIfFree(queue);
  }

  /**
   * Makes each slot's leader wait for the updates that are now queued or running without consensus. Call it when a sole member
   * gets a peer: later updates of the same keys go through the leader, and must not run concurrently with those.
   */
  drainLeaderless(): void {
    const { n, now, limits } = this.context;
    for (const { slot, usesConsensus, waiting, batch } of this.#queues.values()) {
      if (usesConsensus) continue;
      this.#draining.add(slot);
      this.waiting++;
      const lastDeadline = Math.max(batch?.deadline ?? now(), ...waiting.map(({ deadline }) => deadline));
      const deadline = lastDeadline + limits.requestTimeoutMs;
      this.#earliestDeadline = Math.min(this.#earliestDeadline, deadline);
      waiting.push({
        keys: [],
        policyOf: () => policyFor('PA/EC', n),
        run: () => null,
        deadline,
        attempt: undefined,
        done: () => {
          this.#draining.delete(slot);
          this.#scheduleIfFree(this.#queues.get(slot + SLOT_COUNT));
        },
      });
    }
  }

  #scheduleIfFree(queue: SlotQueue | undefined): void {
    if (queue === undefined || queue.isBusy || (this.#holds.size > 0 && this.#holds.has(queue.slot))) return;
    if (!queue.usesConsensus || this.#draining.size === 0 || !this.#draining.has(queue.slot))
      this.#schedule(queue);
  }

  #schedule(queue: SlotQueue): void {
    queue.isBusy = true;
    this.#ready.push(queue);
    if (this.#ready.length >= BUNDLE_RECORDS_MAX) this.#mayPostpone = false;
    if (!this.#mayPostpone || !this.#awaitsBundle(queue)) this.#wake();
  }

  /**
   * Returns true if the queue's next record would wait for a bundle in flight, whose commit ends an iteration. Batches
   * that start together then take less CPU time, and include the updates that arrive meanwhile.
   */
  #awaitsBundle({ slot, waiting }: SlotQueue): boolean {
    return (waiting[0]?.attempt?.number ?? 0) !== 0 && this.consensus.hasBundleInFlight(slot);
  }

  get #doAllAwaitBundles(): boolean {
    for (const queue of this.#ready) if (!this.#awaitsBundle(queue)) return false;
    return true;
  }

  /**
   * Starts the scheduled batches. Transactions that arrive later must wait for the next batch, since they may
   * have begun after a write that this batch's reads do not reflect.
   */
  endIteration(): void {
    if (this.#mayPostpone && this.#doAllAwaitBundles) return;
    this.#mayPostpone = true;
    this.context.replica.preload(this.#ready, firstRowKeyOf);
    // A batch that completes synchronously may schedule its queue again.
    for (let queue = this.#ready.pop(); queue !== undefined; queue = this.#ready.pop())
      this.#startBatch(queue);
  }

  /** Times out each transaction at its own deadline, whether it is queued or in a running batch. */
  tick(now: number): void {
    this.deferred.tick();
    this.#loans?.tick(now);
    if (this.#ready.length > 0) {
      this.#mayPostpone = false;
      this.#wake();
    }
    if (now >= this.#copyAt) {
      this.#copyAt = now + YOUNG_COPY_EVERY_MS;
      this.#queues = youngCopy(this.#queues);
    }
    if (this.longBatches.size > 0 && now >= this.#extendAt) this.#extendDeadlines(now);
    if (now >= this.#earliestDeadline) this.#expireOverdue(now);
  }

  /** Gives every request for the slot of a progressing batch most of a timeout again, and tells its origin. */
  #extendDeadlines(now: number): void {
    const timeoutMs = this.context.limits.requestTimeoutMs;
    this.#extendAt = now + timeoutMs / 32;
    const extend = (transaction: QueuedTransaction): void => {
      const leftMs = transaction.deadline - now;
      if (leftMs <= 0 || leftMs >= 0.75 * timeoutMs || !transaction.requester?.extendDeadline(timeoutMs))
        return;
      transaction.deadline = now + timeoutMs;
    };
    for (const { slot, isProgressing } of this.longBatches) {
      if (!isProgressing) continue;
      for (const queue of [this.#queues.get(slot), this.#queues.get(slot + SLOT_COUNT)]) {
        queue?.waiting.forEach(extend);
        queue?.batch?.extendDeadlines(extend);
      }
    }
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    this.deferred.rowChanged(rowKey);
    if (this.longBatches.size === 0) return;
    for (const batch of this.longBatches)
      if (batch.slot === rowKeySlot(rowKey) || batch.slot === WIDE_SLOT) batch.rowChanged(rowKey);
  }

  #expireOverdue(now: number): void {
    this.#earliestDeadline = Number.POSITIVE_INFINITY;
    for (const queue of this.#queues.values()) {
      queue.batch?.expire(now);
      const overdue = queue.waiting.filter(({ deadline }) => deadline <= now);
      if (overdue.length > 0) queue.waiting = queue.waiting.filter(({ deadline }) => deadline > now);
      for (const transaction of overdue) this.#expire(transaction);
    }
    for (const { waiting, batch } of this.#queues.values()) {
      for (const { deadline } of [...waiting, ...(batch?.transactions ?? [])])
        if (deadline > now) this.#earliestDeadline = Math.min(this.#earliestDeadline, deadline);
    }
  }

  #expire(transaction: QueuedTransaction): void {
    this.waiting--;
    transaction.done(deadlineError(this.context, 'update', 'fail'), null, undefined);
  }

  #startBatch(queue: SlotQueue): void {
    const transactions = this.#dequeue(queue);
    if (transactions.length === 0) {
      this.batchEnded(queue, transactions);
      return;
    }
    queue.batch = new UpdateBatch(this, queue, transactions);
    queue.batch.start();
  }

  batchEnded(queue: SlotQueue, unserved: readonly QueuedTransaction[]): void {
    if (unserved.length > 0) queue.waiting = [...unserved, ...queue.waiting];
    queue.isBusy = false;
    queue.batch = undefined;
    if (queue.waiting.length > 0) this.#schedule(queue);
    else this.#queues.delete(queue.usesConsensus ? queue.slot + SLOT_COUNT : queue.slot);
  }

  /**
   * Dequeues the longest prefix that can share a batch: its transactions must agree on each key's quorums,
   * and a retry must find the receipt of its earlier attempt.
   */
  #dequeue(queue: SlotQueue): QueuedTransaction[] {
    const { waiting } = queue;
    const now = this.context.now();
    if (isUniform(waiting, now)) {
      queue.waiting = [];
      return waiting;
    }
    return this.#dequeueSeveral(queue, now);
  }

  #dequeueSeveral(queue: SlotQueue, now: number): QueuedTransaction[] {
    const { waiting } = queue;
    const policies: Map<ByteString, Policy> = new Map();
    const dequeued: QueuedTransaction[] = [];
    const isCompatible = (transaction: QueuedTransaction): boolean =>
      transaction.keys.every((key) => {
        const policy = transaction.policyOf(key);
        const known = policies.get(key);
        if (known === undefined) policies.set(key, policy);
        return known === undefined || isSameQuorum(known, policy);
      });
    const requests = waiting.some(({ attempt }) => attempt?.isInDoubt) ? new Set<string>() : undefined;
    const isRepeated = ({ attempt }: QueuedTransaction): boolean => {
      if (requests === undefined || attempt === undefined || attempt.number === 0) return false;
      return requests.size === requests.add(nameOf(attempt)).size;
    };
    const overdue: QueuedTransaction[] = [];
    let at = 0;
    for (; at < waiting.length; at++) {
      const transaction = waiting[at]!;
      if (transaction.deadline <= now) overdue.push(transaction);
      else if (isCompatible(transaction) && !isRepeated(transaction)) dequeued.push(transaction);
      else break;
    }
    queue.waiting = at === waiting.length ? [] : waiting.slice(at);
    // Do this last, because a reply callback may enqueue another transaction.
    for (const transaction of overdue) this.#expire(transaction);
    return dequeued;
  }
}

/** Returns true for the usual queues, which form one batch: a single transaction, or first attempts for one key. */
function isUniform(waiting: readonly QueuedTransaction[], now: number): boolean {
  if (waiting.length === 1) return waiting[0]!.deadline > now;
  const key = waiting[0]?.keys[0];
  if (key === undefined) return false;
  const policy = waiting[0]!.policyOf(key);
  for (const transaction of waiting) {
    const { keys, deadline, attempt } = transaction;
    if (keys.length !== 1 || keys[0] !== key || deadline <= now || attempt?.isInDoubt) return false;
    if (!isSameQuorum(transaction.policyOf(key), policy)) return false;
  }
  return true;
}

function firstRowKeyOf({ waiting }: SlotQueue): RowKey | undefined {
  const key = waiting[0]?.keys[0];
  return key === undefined ? undefined : rowKeyOf(key);
}

/**
 * Returns true if one read and one write of a key satisfy both policies. Each transaction applies its own
 * visibility and expiry rules.
 */
function isSameQuorum(a: Policy, b: Policy): boolean {
  return a === b || (a.r === b.r && a.w === b.w && a.strict === b.strict && a.conflicts === b.conflicts);
}
