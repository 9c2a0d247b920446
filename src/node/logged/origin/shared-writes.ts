/**
 * Sends the small SETs of one event-loop iteration to their leader as one `SharedRequest`, with one deadline, job and receipt.
 * If that request has certainly had no effect, each write becomes a request of its own, which waits, follows a loan, falls back
 * or fails. See "A write" in docs/internals/consensus.md.
 *
 * No write is shared in a cluster with sites, with W above a majority, or if its caller has chosen a timeout or a policy.
 */

import { assert } from '../../../base/assert.ts';
import type { CodedError } from '../../../base/errors.ts';
import { slotOf } from '../../../ring/slots.ts';
import { KIND_STRING } from '../../../rows/row.ts';
import { REQUEST_DEFAULTS, type UpdateDone, type WriteProgress } from '../../api/api.ts';
import type { ConnectionOrder } from '../../api/connection-order.ts';
import { LARGE_BYTES, type ReadOptions } from '../../api/large-values.ts';
import type { Operation, WriteOperation } from '../../execution/operation.ts';
import { bytesOfWrite, writeManyOperation } from '../../execution/transactions/write-many.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Environment, Scheduled } from '../environment.ts';
import type { Group } from '../layout.ts';
import { loanKeyOf } from '../loan-key.ts';
import { type ClientOrigin, ClientRequest } from './client-request.ts';
import type { Requests } from './request.ts';
import { isPrompt, SharedRequest } from './shared-requests.ts';

/** The largest write that is shared. The shared request copies each value, which for a larger one costs more than sharing saves. */
const writeBytesMax = 2048;
/** How long a connection shares no writes after it has sent another request behind a shared one; see `#placeWritesOf`. */
const aloneMs = 1000;

interface SharedWrite {
  readonly lane: LoggedLane;
  readonly operation: WriteOperation;
  readonly options: ReadOptions;
  readonly order: ConnectionOrder;
  readonly done: UpdateDone;
  /** The write's own request, once it needs one to run alone or to hold its place. That request then counts in place of the write. */
  request: ClientRequest | undefined;
}

/** The writes of this iteration for one group. They all have the same policy, because an operation has only one. */
interface OpenWrites {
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
  /** The writes that `run` will send, at most one set for each group. They are few, so a linear search is faster than a map. */
  #open: OpenWrites[] = [];
  /** The writes of each shared request that is unanswered. */
  readonly #sent: (readonly SharedWrite[])[] = [];
  /** Counts the calls of `run`. See `ConnectionOrder.sharedRound`. */
  #round = 1;

  constructor(origin: ClientOrigin) {
    this.#environment = origin.table.environment;
    this.#table = origin.table;
    this.#origin = origin;
  }

  /** Shares a write if possible. Otherwise returns false, and the caller makes a request, which follows any shared writes. */
  add(lane: LoggedLane, operation: Operation, options: ReadOptions, done: UpdateDone): boolean {
    const { order } = options;
    if (order === undefined) return false;
    const write = operation as WriteOperation;
    const open =
      isPlainWrite(operation, options) && this.#mayJoin(order) ? this.#openWritesFor(lane, write) : undefined;
    if (open === undefined) {
      if (order.sharedWrites > 0) this.#placeWritesOf(order);
      return false;
    }
    open.writes.push({ lane, operation: write, options, order, done, request: undefined });
    open.bytes += bytesOfWrite(write);
    order.epoch = lane.topology.epoch;
    order.sharedRound = this.#round;
    this.#count(order, 1);
    return true;
  }

  /**
   * A shared request cannot name a predecessor, so its writes could overtake earlier requests of their connections. A write is
   * therefore shared only if its connection has nothing in flight but shared writes of this iteration. Those of its own group
   * come before it in the same request, and requests for different groups are not ordered.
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

  #openWritesFor(lane: LoggedLane, write: WriteOperation): OpenWrites | undefined {
    const { layout, context } = this.#environment;
    const slot = slotOf(write.key);
    const group = context.topology.hasSites ? undefined : layout.ownerOf(lane.plans.of(slot));
    if (group === undefined) return undefined;
    if (layout.groups.size > 1 && this.#table.streamOf(group).lent.has(loanKeyOf(lane, slot)))
      return undefined;
    for (const open of this.#open) {
      if (open.group !== group) continue;
      return open.policy === write.policy && open.bytes + writeBytesMax < LARGE_BYTES ? open : undefined;
    }
    // With W above a majority, the reply comes later than the commit, and the connections' next requests would wait for it.
    if (write.policy.w > group.quorum) return undefined;
    if (!isPrompt(this.#table, group)) return undefined;
    const open: OpenWrites = { group, writes: [], policy: write.policy, bytes: 0 };
    this.#open.push(open);
    this.#environment.schedule(this);
    return open;
  }

  #count(order: ConnectionOrder, change: 1 | -1): void {
    order.requests += change;
    order.writes += change;
    order.sharedWrites += change;
    this.#environment.context.inFlight.sharedCount += change;
  }

  /**
   * Gives the shared writes of a connection their places in its order, because another request follows and must not overtake
   * them. Unsent writes become ordinary requests. Writes that were sent cannot, so a later request for their group waits at the
   * origin for their answer. A client that multiplexes its connection would often lose that round trip, so the connection stops
   * sharing for `aloneMs`.
   */
  #placeWritesOf(order: ConnectionOrder): void {
    order.aloneUntil = this.#environment.context.now() + aloneMs;
    const isOwn = (write: SharedWrite): boolean => write.order === order && write.request === undefined;
    if (order.sharedRound === this.#round) {
      for (const open of this.#open) {
        const own = open.writes.filter(isOwn);
        if (own.length > 0) open.writes = open.writes.filter((write) => !isOwn(write));
        this.#separate(own);
      }
    } else {
      for (const writes of this.#sent)
        for (const write of writes) if (isOwn(write)) this.#requestOf(write).moveTo('shared');
    }
    assert(order.sharedWrites === 0, 'every shared write is open or sent');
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
   * Makes each write a request of its own, which is dispatched at the end of the iteration. If one were dispatched and failed
   * here, its callback could submit a new request, which would overtake the others.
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
    const all = this.#open;
    this.#open = [];
    this.#round++;
    for (const { group, writes } of all) {
      if (writes.length > 1) this.#send(group, writes);
      else this.#separate(writes);
    }
  }

  #send(group: Group, writes: readonly SharedWrite[]): void {
    const operation = writeManyOperation(writes);
    // A committed request has a progress, and one that may have committed has an unknown outcome. Any other has had no effect.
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
    // The counters have recorded one failure for the shared request, but each of its writes has failed.
    const { counters } = this.#environment.context;
    if (error?.code === 'deadline-exceeded') counters.failuresDeadline += writes.length - 1;
    else if (error?.code === 'quorum-unreachable') counters.failuresQuorum += writes.length - 1;
    // All writes leave their connections before the first callback runs. A callback may submit its connection's next write,
    // which can be shared only if the connection has no earlier one in flight.
    for (const { order, request } of writes) if (request === undefined) this.#count(order, -1);
    for (const { request, done } of writes) {
      if (request === undefined) done(error, null, progress);
      else request.finish(error, null, progress);
    }
  }
}

function isPlainWrite(operation: Operation, { timeoutMs, policy, epoch }: ReadOptions): boolean {
  const isSmallString =
    operation.body?.kind === KIND_STRING && bytesOfWrite(operation as WriteOperation) <= writeBytesMax;
  return isSmallString && (timeoutMs ?? policy ?? epoch) === undefined;
}
