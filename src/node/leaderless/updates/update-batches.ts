/**
 * Batches the read-modify-writes without a leader, per slot. See "Update batches" in docs/internals/requests.md.
 *
 * Transactions queue at their slot's coordinator, the first live replica in ring order. A batch runs all queued ones in
 * order, and writes their keys once. A transaction's writes travel in one frame and are stored in one write batch, so each
 * replica holds all of them or none.
 *
 * They are atomic only while all nodes agree on the coordinator. During a network partition or failover, two nodes may
 * update a key concurrently and the later timestamp wins, so an increment can be lost (docs/concepts/guarantees.md).
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Policy } from '../../../policy/policy.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { deadlineError } from '../../runtime/request-errors.ts';
import type { LeaderlessLane } from '../lane.ts';
import { DeferredDeletes } from './deferred-deletes.ts';
import { type BatchOwner, type QueuedTransaction, UpdateBatch } from './update-batch.ts';

/** It exists while its batch is running or scheduled. */
interface SlotQueue {
  readonly slot: number;
  waiting: QueuedTransaction[];
  batch: UpdateBatch | undefined;
}

/** The most transactions that may queue for one slot. Further ones are rejected. */
const queueMax = 10_000;

export class UpdateBatches implements BatchOwner {
  readonly lane: LeaderlessLane;
  readonly #wake: () => void;
  readonly #queues: Map<number, SlotQueue> = new Map();
  /** Queues whose next batch starts at the end of this event-loop iteration. */
  readonly #ready: SlotQueue[] = [];
  /** The number of unanswered transactions, including those in running batches. */
  waiting = 0;
  readonly longBatches: Set<UpdateBatch> = new Set();
  /** Monotonic milliseconds. */
  #extendAt = 0;
  readonly deferred: DeferredDeletes;

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(lane: LeaderlessLane, wake: () => void) {
    this.lane = lane;
    this.#wake = wake;
    this.deferred = new DeferredDeletes(lane);
  }

  enqueue(slot: number, transaction: QueuedTransaction): void {
    const lane = this.lane;
    const isFirst = lane.plans.of(slot).primary === lane.self;
    const refusal = isFirst ? lane.collections.redirectFor(slot) : undefined;
    if (refusal !== undefined) {
      transaction.done(refusal, null, undefined);
      return;
    }
    let queue = this.#queues.get(slot);
    if (queue === undefined) {
      queue = { slot, waiting: [], batch: undefined };
      this.#queues.set(slot, queue);
      this.#schedule(queue);
    }
    if (queue.waiting.length >= queueMax) {
      this.lane.counters.failuresOverload++;
      const message = `${queueMax} updates of keys in this slot are already queued; nothing was written; try again later`;
      transaction.done(new CodedError('overloaded', 'fail', message), null, undefined);
      return;
    }
    this.waiting++;
    queue.waiting.push(transaction);
  }

  #schedule(queue: SlotQueue): void {
    this.#ready.push(queue);
    this.#wake();
  }

  /**
   * Starts the scheduled batches. Transactions that arrive later must wait for the next batch, since they may
   * have begun after a write that this batch's reads do not reflect.
   */
  endIteration(): void {
    // A batch that completes synchronously may schedule its queue again.
    for (let queue = this.#ready.pop(); queue !== undefined; queue = this.#ready.pop())
      this.#startBatch(queue);
  }

  /** Times out each transaction at its own deadline, whether it is queued or in a running batch. */
  tick(now: number): void {
    this.deferred.tick();
    if (this.longBatches.size > 0 && now >= this.#extendAt) this.#extendDeadlines(now);
    for (const queue of this.#queues.values()) {
      queue.batch?.expire(now);
      const overdue = queue.waiting.filter(({ deadline }) => deadline <= now);
      if (overdue.length > 0) queue.waiting = queue.waiting.filter(({ deadline }) => deadline > now);
      for (const transaction of overdue) this.#expire(transaction);
    }
  }

  /** Gives every request for the slot of a progressing batch most of a timeout again, and tells its origin. */
  #extendDeadlines(now: number): void {
    const timeoutMs = this.lane.limits.requestTimeoutMs;
    this.#extendAt = now + timeoutMs / 32;
    const extend = (transaction: QueuedTransaction): void => {
      const leftMs = transaction.deadline - now;
      if (leftMs <= 0 || leftMs >= 0.75 * timeoutMs || !transaction.requester?.extendDeadline(timeoutMs))
        return;
      transaction.deadline = now + timeoutMs;
    };
    for (const { slot, isProgressing } of this.longBatches) {
      if (!isProgressing) continue;
      const queue = this.#queues.get(slot);
      queue?.waiting.forEach(extend);
      queue?.batch?.extendDeadlines(extend);
    }
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    this.deferred.rowChanged(rowKey);
    if (this.longBatches.size === 0) return;
    for (const batch of this.longBatches) if (batch.slot === rowKeySlot(rowKey)) batch.rowChanged(rowKey);
  }

  #expire(transaction: QueuedTransaction): void {
    this.waiting--;
    transaction.done(deadlineError(this.lane, 'update', 'fail'), null, undefined);
  }

  #startBatch(queue: SlotQueue): void {
    const transactions = this.#dequeue(queue);
    if (transactions.length === 0) {
      this.batchEnded(queue.slot, transactions);
      return;
    }
    queue.batch = new UpdateBatch(this, queue.slot, transactions);
    queue.batch.start();
  }

  batchEnded(slot: number, unserved: readonly QueuedTransaction[]): void {
    const queue = this.#queues.get(slot)!;
    if (unserved.length > 0) queue.waiting = [...unserved, ...queue.waiting];
    queue.batch = undefined;
    if (queue.waiting.length > 0) this.#schedule(queue);
    else this.#queues.delete(slot);
  }

  /**
   * Dequeues the longest prefix that can share a batch: its transactions must agree on each key's quorums.
   */
  #dequeue(queue: SlotQueue): QueuedTransaction[] {
    const { waiting } = queue;
    const now = this.lane.now();
    const policies: Map<ByteString, Policy> = new Map();
    const dequeued: QueuedTransaction[] = [];
    const isCompatible = (transaction: QueuedTransaction): boolean =>
      transaction.keys.every((key) => {
        const policy = transaction.policyOf(key);
        const known = policies.get(key);
        if (known === undefined) policies.set(key, policy);
        return known === undefined || isSameQuorum(known, policy);
      });
    const overdue: QueuedTransaction[] = [];
    let at = 0;
    for (; at < waiting.length; at++) {
      const transaction = waiting[at]!;
      if (transaction.deadline <= now) overdue.push(transaction);
      else if (isCompatible(transaction)) dequeued.push(transaction);
      else break;
    }
    queue.waiting = waiting.slice(at);
    // Do this last, because a reply callback may enqueue another transaction.
    for (const transaction of overdue) this.#expire(transaction);
    return dequeued;
  }
}

/**
 * Returns true if one read and one write of a key satisfy both policies. Each transaction applies its own
 * visibility and expiry rules.
 */
function isSameQuorum(a: Policy, b: Policy): boolean {
  return a === b || (a.r === b.r && a.w === b.w && a.strict === b.strict && a.conflicts === b.conflicts);
}
