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
import { REQUEST_DEFAULTS } from '../../api/api.ts';
import type { ConnectionOrder } from '../../api/connection-order.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import type { Operation, WriteOperation } from '../../execution/operation.ts';
import { bytesOfWrite, writeManyOperation } from '../../execution/transactions/write-many.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Environment, Scheduled } from '../environment.ts';
import type { Group } from '../layout.ts';
import { loanKeyOf } from '../loan-key.ts';
import { type ClientOrigin, ClientRequest } from './client-request.ts';
import type { Requests } from './request.ts';
import { isPrompt, SharedRequest } from './shared-requests.ts';

/** Copying a larger write once more would cost what sharing saves. */
const writeBytesMax = 2048;
/** A connection that has sent another request behind a shared write shares none for so many milliseconds. */
const aloneMs = 1000;

interface SharedWrite {
  readonly lane: LoggedLane;
  readonly operation: WriteOperation;
  readonly options: ReadOptions;
  readonly order: ConnectionOrder;
  readonly done: UpdateDone;
  /** Set once it needs a request of its own, or a place in the lists of its connection. It then counts as that request. */
  request: ClientRequest | undefined;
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
  readonly #table: Requests;
  readonly #origin: ClientOrigin;
  /** At most one for each group. They are few, so a search is faster than a map. */
  #open: OpenBatch[] = [];
  /** The writes of each unanswered request. */
  readonly #sent: (readonly SharedWrite[])[] = [];
  /** Counts the calls of `run`. See `ConnectionOrder.sharedRound`. */
  #round = 1;

  constructor(origin: ClientOrigin) {
    this.#environment = origin.table.environment;
    this.#table = origin.table;
    this.#origin = origin;
  }

  /** Returns false if the operation needs a request of its own. That may then join its connection's lists. */
  add(lane: LoggedLane, operation: Operation, options: ReadOptions, done: UpdateDone): boolean {
    const { order } = options;
    if (order === undefined) return false;
    const write = operation as WriteOperation;
    const batch =
      isPlainWrite(operation, options) && this.#mayJoin(order) ? this.#batchFor(lane, write) : undefined;
    if (batch === undefined) {
      if (order.sharedWrites > 0) this.#placeWritesOf(order);
      return false;
    }
    batch.writes.push({ lane, operation: write, options, order, done, request: undefined });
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
    if (layout.groups.size > 1 && this.#table.streamOf(group).lent.has(loanKeyOf(lane, slot)))
      return undefined;
    for (const batch of this.#open) {
      if (batch.group !== group) continue;
      return batch.policy === write.policy && batch.bytes + writeBytesMax < LARGE_BYTES ? batch : undefined;
    }
    // With a larger W the replies come after the commit, and later requests of these connections would wait for them.
    if (write.policy.w > group.quorum) return undefined;
    if (!isPrompt(this.#table, group)) return undefined;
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
   * Gives the shared writes of a connection their places in its lists, because another request follows them. Those that are
   * unsent leave their batch. The others cannot, so a later request for their group waits until they are answered. A client
   * that multiplexes its connection would often lose that round trip, so the connection stops sharing for a while.
   */
  #placeWritesOf(order: ConnectionOrder): void {
    order.aloneUntil = this.#environment.context.now() + aloneMs;
    const isOwn = (write: SharedWrite): boolean => write.order === order && write.request === undefined;
    if (order.sharedRound === this.#round) {
      for (const batch of this.#open) {
        const own = batch.writes.filter(isOwn);
        if (own.length > 0) batch.writes = batch.writes.filter((write) => !isOwn(write));
        this.#separate(own);
      }
    } else {
      for (const writes of this.#sent)
        for (const write of writes) if (isOwn(write)) this.#requestOf(write).moveTo('shared');
    }
    assert(order.sharedWrites === 0, 'every shared write is in a batch');
  }

  #requestOf(write: SharedWrite): ClientRequest {
    if (write.request === undefined) {
      const { lane, operation, options, order, done } = write;
      this.#count(order, -1);
      write.request = new ClientRequest(this.#origin, lane, operation, options, done);
      write.request.place();
    }
    return write.request;
  }

  /**
   * Has each write dispatched by itself, at the end of the iteration. If one failed here, its callback could submit a new
   * request that overtakes the others.
   * @param sent the shared request, whose timeout they continue
   */
  #separate(writes: readonly SharedWrite[], sent?: SharedRequest): void {
    for (const write of writes) {
      const request = this.#requestOf(write);
      this.#table.retry(request);
      if (sent === undefined) continue;
      request.startedAt = sent.startedAt;
      request.deadline = sent.deadline;
      this.#table.watch(request);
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
    const operation = writeManyOperation(writes);
    // An abandoned request has neither an error nor a progress.
    const done: UpdateDone = (error, _, progress) => {
      this.#sent.splice(this.#sent.indexOf(writes), 1);
      if (progress !== undefined || error?.outcome === 'unknown') this.#answer(writes, error, progress);
      else this.#separate(writes, request);
    };
    const request = new SharedRequest(this.#origin, writes[0]!.lane, operation, REQUEST_DEFAULTS, done);
    request.startTimeout(this.#environment.context.now());
    this.#sent.push(writes);
    request.send(group);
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
    // A callback may submit the next write of its connection, which can be shared only if all earlier ones are gone.
    for (const { order, request } of writes) if (request === undefined) this.#count(order, -1);
    for (const { request, done } of writes) {
      if (request === undefined) done(error, null, progress);
      else request.finish(error, null, progress);
    }
  }
}

function isPlainWrite(operation: Operation, { timeoutMs, policy }: ReadOptions): boolean {
  const isSmallString =
    operation.body?.kind === KIND_STRING && bytesOfWrite(operation as WriteOperation) <= writeBytesMax;
  return isSmallString && timeoutMs === undefined && policy === undefined;
}
