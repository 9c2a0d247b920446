/**
 * Sends the small blind writes of one iteration to their leader as one request, with one deadline, job and receipt. If that
 * request certainly has had no effect, each write becomes a request of its own, which waits, follows a loan, falls back or
 * fails. See "A write" in docs/internals/consensus.md.
 */

import { assert } from '../../../base/assert.ts';
import type { CodedError } from '../../../base/errors.ts';
import { slotOf } from '../../../ring/slots.ts';
import { KIND_STRING } from '../../../rows/row.ts';
import type { UpdateDone, WriteProgress } from '../../api/api.ts';
import type { ConnectionOrder } from '../../api/connection-order.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import type { Operation, WriteOperation } from '../../execution/operation.ts';
import {
  bytesOfWrite,
  WRITE_MANY_VERSION,
  writeManyOperation,
} from '../../execution/transactions/write-many.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Environment, Scheduled } from '../environment.ts';
import type { Group } from '../layout.ts';
import { unitOf } from '../layout.ts';
import type { RequestTable } from './request-table.ts';

/** Copying a larger write once more would cost what sharing saves. */
const writeBytesMax = 2048;
/** A connection that has sent another request behind a shared write shares none for so many milliseconds. */
const aloneMs = 1000;

export interface SharedWrite {
  readonly lane: LoggedLane;
  readonly operation: WriteOperation;
  readonly options: ReadOptions;
  readonly order: ConnectionOrder;
  readonly done: UpdateDone;
}

/** The requests that this file needs. */
export interface WriteSender {
  /** Returns true if a group has a known leader nearby. */
  isPrompt(group: Group): boolean;
  /** `done` gets neither an error nor a progress if the request is abandoned. Returns its deadline. */
  sendWrites(group: Group, operation: Operation, done: UpdateDone): number;
}

/** The writes of this iteration for one group. They have one policy. */
interface OpenBatch {
  readonly group: Group;
  writes: SharedWrite[];
  readonly policy: Operation['policy'];
  bytes: number;
}

export class SharedWrites implements Scheduled {
  isScheduled = false;
  readonly #environment: Environment;
  readonly #table: RequestTable;
  readonly #sender: WriteSender;
  /** At most one for each group. They are few, so a search is faster than a map. */
  #open: OpenBatch[] = [];
  /** Counts the calls of `run`. See `ConnectionOrder.sharedRound`. */
  #round = 1;

  constructor(environment: Environment, table: RequestTable, sender: WriteSender) {
    this.#environment = environment;
    this.#table = table;
    this.#sender = sender;
  }

  /** Returns false if the operation needs a request of its own. The connection's unsent writes then get theirs first. */
  add(lane: LoggedLane, operation: Operation, options: ReadOptions, done: UpdateDone): boolean {
    const { order } = options;
    if (order === undefined) return false;
    const write = operation as WriteOperation;
    const batch =
      isPlainWrite(operation, options) && this.#mayJoin(order) ? this.#batchFor(lane, write) : undefined;
    if (batch === undefined) {
      if (order.sharedWrites > 0) this.#withdraw(order);
      return false;
    }
    batch.writes.push({ lane, operation: write, options, order, done });
    batch.bytes += bytesOfWrite(write);
    order.epoch = lane.topology.epoch;
    order.sharedRound = this.#round;
    this.#count(order, 1);
    return true;
  }

  /**
   * A shared request has no predecessor at its leader. So a write joins one only if its connection has nothing else in flight,
   * apart from writes in the open batches: those of its own group run before it, and other groups keep no order with it.
   */
  #mayJoin(order: ConnectionOrder): boolean {
    const { topology, now } = this.#environment.context;
    if (order.requests > 0) {
      const areOpen = order.requests === order.sharedWrites && order.sharedRound === this.#round;
      return areOpen && order.epoch === topology.epoch;
    }
    if (order.aloneUntil > 0 && now() >= order.aloneUntil) order.aloneUntil = 0;
    return order.aloneUntil === 0;
  }

  #batchFor(lane: LoggedLane, write: WriteOperation): OpenBatch | undefined {
    const { layout, context } = this.#environment;
    const slot = slotOf(write.key);
    const group = context.topology.hasSites ? undefined : layout.ownerOf(lane.plans.of(slot));
    if (group === undefined) return undefined;
    if (layout.groups.size > 1 && this.#table.streamOf(group).lent.has(unitOf(lane, slot))) return undefined;
    for (const batch of this.#open) {
      if (batch.group !== group) continue;
      return batch.policy === write.policy && batch.bytes + writeBytesMax < LARGE_BYTES ? batch : undefined;
    }
    if (context.links.lowestVersion < WRITE_MANY_VERSION || !this.#sender.isPrompt(group)) return undefined;
    const batch: OpenBatch = { group, writes: [], policy: write.policy, bytes: 0 };
    this.#open.push(batch);
    this.#environment.schedule(this);
    return batch;
  }

  #count(order: ConnectionOrder, change: 1 | -1): void {
    order.requests += change;
    order.writes += change;
    order.sharedWrites += change;
    this.#environment.context.inFlight.sharedCount += change;
  }

  /**
   * Prepares for a request behind the shared writes of a connection. If those have been sent, the request waits for their answer
   * (`connection-queue.ts`). A client that multiplexes its connection would often lose a round trip, so it stops sharing.
   */
  #withdraw(order: ConnectionOrder): void {
    order.aloneUntil = this.#environment.context.now() + aloneMs;
    if (order.sharedRound !== this.#round) return;
    for (const batch of this.#open) {
      this.#separate(batch.writes.filter((write) => write.order === order));
      batch.writes = batch.writes.filter((write) => write.order !== order);
    }
    assert(order.sharedWrites === 0, 'the shared writes of a connection are of one iteration');
  }

  /** Gives each write a request of its own, ahead of those that wait for it. */
  #separate(writes: readonly SharedWrite[], deadline?: number): void {
    for (const { lane, operation, options, order, done } of writes) {
      this.#count(order, -1);
      this.#table.resubmit(lane, operation, options, done, deadline);
    }
  }

  run(): void {
    const batches = this.#open;
    this.#open = [];
    this.#round++;
    for (const { group, writes } of batches) {
      if (writes.length > 1) this.#send(group, writes);
      else this.#separate(writes);
    }
  }

  #send(group: Group, writes: readonly SharedWrite[]): void {
    let deadline: number | undefined;
    deadline = this.#sender.sendWrites(group, writeManyOperation(writes), (error, _, progress) => {
      if (progress !== undefined || error?.outcome === 'unknown') this.#answer(writes, error, progress);
      else this.#separate(writes, deadline);
    });
  }

  #answer(
    writes: readonly SharedWrite[],
    error: CodedError | undefined,
    progress: WriteProgress | undefined,
  ): void {
    // The failure has been counted once.
    const { counters } = this.#environment.context;
    if (error?.code === 'deadline-exceeded') counters.failuresDeadline += writes.length - 1;
    else if (error?.code === 'quorum-unreachable') counters.failuresQuorum += writes.length - 1;
    // A callback may submit the next write of its connection, which can share again only if all earlier ones are gone.
    for (const { order } of writes) {
      this.#count(order, -1);
      this.#table.resumeLater(order);
    }
    for (const { done } of writes) done(error, null, progress);
  }
}

function isPlainWrite(operation: Operation, { timeoutMs, policy }: ReadOptions): boolean {
  const isSmallString =
    operation.body?.kind === KIND_STRING && bytesOfWrite(operation as WriteOperation) <= writeBytesMax;
  return isSmallString && timeoutMs === undefined && policy === undefined;
}
