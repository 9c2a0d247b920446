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

import { CodedError } from '../../../base/errors.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import type { LeaderlessLane } from '../dependencies.ts';
import { DeferredDeletes } from './deferred-deletes.ts';
import type { QueuedUpdate } from './queued-update.ts';
import { type QueueHost, SlotQueue } from './slot-queue.ts';

/** The most transactions that may queue for one slot. Further ones are rejected. */
const queueMax = 10_000;

export class UpdateBatches implements QueueHost {
  readonly lane: LeaderlessLane;
  readonly deferred: DeferredDeletes;
  /** The number of unanswered transactions, including those in running batches. */
  waiting = 0;
  readonly #wake: () => void;
  readonly #queues: Map<number, SlotQueue> = new Map();
  /** Starts or continues batches at the end of this event-loop iteration. */
  readonly #scheduled: (() => void)[] = [];

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(lane: LeaderlessLane, wake: () => void) {
    this.lane = lane;
    this.#wake = wake;
    this.deferred = new DeferredDeletes(lane);
  }

  enqueue(slot: number, update: QueuedUpdate): void {
    const { lane } = this;
    const isFirst = lane.plans.of(slot).primary === lane.node.self;
    const refusal = isFirst ? lane.collections.redirectFor(slot) : undefined;
    if (refusal !== undefined) {
      update.done(refusal, null, undefined);
      return;
    }
    const queue = this.#queues.getOrInsertComputed(slot, () => new SlotQueue(this, slot));
    if (queue.length >= queueMax) {
      lane.node.counters.failuresOverload++;
      const message = `${queueMax} updates of keys in this slot are already queued; nothing was written; try again later`;
      update.done(new CodedError('overloaded', 'fail', message), null, undefined);
      return;
    }
    queue.add(update);
  }

  schedule(proceed: () => void): void {
    this.#scheduled.push(proceed);
    this.#wake();
  }

  remove(slot: number): void {
    this.#queues.delete(slot);
  }

  /** Starts the queued update batches. Call it at the end of each event-loop iteration. */
  endIteration(): void {
    // A batch that completes synchronously may schedule the next one.
    for (let proceed = this.#scheduled.pop(); proceed !== undefined; proceed = this.#scheduled.pop())
      proceed();
  }

  /** Times out each transaction at its own deadline, whether it is queued or in a running batch. */
  tick(now: number): void {
    this.deferred.tick();
    for (const queue of this.#queues.values()) queue.tick(now);
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    this.deferred.rowChanged(rowKey);
    if (this.#queues.size > 0) this.#queues.get(rowKeySlot(rowKey))?.rowChanged(rowKey);
  }
}
