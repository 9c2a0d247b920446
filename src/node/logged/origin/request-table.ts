/**
 * Holds an origin's unanswered requests, and moves them between the phases of `request.ts`: those that wait, and those in
 * the stream of a group. A request that moves takes the later ones of its connection with it, so that they stay in order.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { UpdateDone, UpdateReply, WriteProgress } from '../../api/api.ts';
import type { ConnectionOrder } from '../../api/connection-order.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import { MajorityDownError } from '../../api/majority-down.ts';
import type { Operation } from '../../execution/operation.ts';
import { withOutcome } from '../../runtime/request-errors.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Environment, Scheduled } from '../environment.ts';
import type { Group } from '../layout.ts';
import { leaveConnection, takeLater } from './connection-queue.ts';
import type { Phase, RequestRole } from './request.ts';
import { LogRequest } from './request.ts';
import type { StreamListener } from './stream.ts';
import { Stream } from './stream.ts';

/** A request that is held back is dispatched again after so many milliseconds. */
const holdBackMs = 10;

export interface Dispatcher extends StreamListener {
  /** Gives a request its place among those of its connection. */
  place(request: LogRequest): void;
  /** Adds a waiting request to its stream, unless it must go on waiting. */
  dispatch(request: LogRequest): void;
}

export class RequestTable implements Scheduled {
  readonly streams: Map<number, Stream> = new Map();
  isScheduled = false;
  /** The number of unanswered requests, without the parked ones. */
  count = 0;
  /** The unanswered requests that have a `wait`, in any phase. */
  readonly waits: Set<LogRequest> = new Set();
  readonly #environment: Environment;
  readonly #dispatcher: Dispatcher;
  /** The waiting requests that are dispatched at the end of the iteration. */
  #ready: LogRequest[] = [];
  /** The waiting requests that have a deadline or a time to resume. */
  readonly #timed: Set<LogRequest> = new Set();

  constructor(environment: Environment, dispatcher: Dispatcher) {
    this.#environment = environment;
    this.#dispatcher = dispatcher;
  }

  streamOf(group: Group): Stream {
    let stream = this.streams.get(group.id);
    if (stream === undefined) {
      stream = new Stream(this.#environment, group, this.#dispatcher);
      this.streams.set(group.id, stream);
    }
    return stream;
  }

  /** Returns a new request. @param deadline set if its timeout has already begun */
  create(
    role: RequestRole,
    lane: LoggedLane,
    operation: Operation,
    options: ReadOptions,
    done: UpdateDone,
    deadline?: number,
  ): LogRequest {
    const { now } = this.#environment.context;
    const request = new LogRequest(role, lane, operation, options, done);
    this.count++;
    this.setCounted(request, role === 'client');
    if (options.wait !== undefined) this.waits.add(request);
    if ((deadline ?? options.timeoutMs) !== undefined) request.startTimeout(now());
    request.deadline = deadline ?? request.deadline;
    return request;
  }

  /** See `LogRequest.isCounted`. */
  setCounted(request: LogRequest, isCounted: boolean): void {
    this.#environment.context.inFlight.sharedCount += Number(isCounted) - Number(request.isCounted);
    request.isCounted = isCounted;
  }

  /** See `Dispatcher.place`. */
  place(request: LogRequest): void {
    this.#dispatcher.place(request);
  }

  /** Dispatches a request at the end of the iteration. */
  retry(request: LogRequest): void {
    request.moveTo('waiting');
    this.#ready.push(request);
    this.#environment.schedule(this);
  }

  get hasReady(): boolean {
    return this.#ready.length > 0;
  }

  run(): void {
    for (const first of this.#ready.splice(0)) {
      for (
        let request: LogRequest | undefined = first;
        request?.phase === 'waiting';
        request = request.next
      ) {
        this.#dispatcher.dispatch(request);
        if (!request.isInStream) break;
      }
    }
  }

  /** Has `tick` watch the times of a waiting request. */
  watch(request: LogRequest): void {
    this.#timed.add(request);
  }

  /** Resumes the waiting requests that are due, and passes those that are overdue to `expire`. */
  tick(now: number, expire: (request: LogRequest) => void): void {
    const { inFlight } = this.#environment.context;
    for (const request of this.#timed) {
      if (request.phase !== 'waiting') this.#timed.delete(request);
      else if (now >= request.deadline || inFlight.closed) expire(request);
      else if (request.resumeAt !== 0 && now >= request.resumeAt) this.#resume(request);
    }
  }

  /**
   * Takes one request out of its stream, if it is in one. A later message reports it as answered, and the leader then forgets
   * it.
   */
  take(request: LogRequest, phase: Phase): void {
    if (request.isInStream || request.phase === 'returned')
      this.streams.get(request.group!.id)?.remove(request);
    request.moveTo(phase);
  }

  /** Takes a request out of its stream, with the later ones of its connection that cannot have run. */
  recall(request: LogRequest, phase: Phase): void {
    this.take(request, phase);
    for (let { next } = request; next?.isInStream && !next.isInDoubt; { next } = next) {
      this.take(next, 'waiting');
      this.watch(next);
    }
  }

  /** Keeps an unsent request from being sent for a moment. */
  holdBack(request: LogRequest, now: number): void {
    request.resumeAt = now + holdBackMs;
    this.recall(request, 'waiting');
    this.watch(request);
  }

  /** Ends the pauses of all waiting requests. */
  resumeHeldBack(): void {
    for (const request of this.#timed)
      if (request.phase === 'waiting' && request.resumeAt !== 0) this.#resume(request);
  }

  #resume(request: LogRequest): void {
    request.resumeAt = 0;
    this.retry(request);
  }

  /**
   * Routes a request again, with a new number. It stays in its stream until the leader has returned the later requests of its
   * connection too. Otherwise the leader would take it as answered, and run those ahead of it.
   */
  reroute(request: LogRequest): void {
    request.moveTo('returned');
    if (request.next?.isInStream || request.next?.phase === 'returned') return;
    for (let each: LogRequest | undefined = request; each?.phase === 'returned'; each = each.previous) {
      this.take(each, 'waiting');
      this.watch(each);
      if (each.previous?.phase !== 'returned') this.retry(each);
    }
  }

  /** Ends a `shared` request without a result. Returns false for any other, and for writes that may have been executed. */
  abandon(request: LogRequest): boolean {
    if (request.role !== 'shared' || request.needsReceipt) return false;
    this.finish(request, undefined);
    return true;
  }

  finish(
    request: LogRequest,
    error: CodedError | undefined,
    reply: UpdateReply = null,
    progress?: WriteProgress,
  ): void {
    const { previous, next } = request;
    const { counters } = this.#environment.context;
    this.take(request, 'done');
    this.count--;
    this.setCounted(request, false);
    if (request.options.wait !== undefined) this.waits.delete(request);
    if (request.mayBorrow && request.role !== 'shared') counters.wideUpdates++;
    const order = leaveConnection(request);
    if (previous?.phase === 'returned') this.reroute(previous);
    if (next?.phase === 'waiting') this.retry(next);
    if (order !== undefined) this.#resumeLater(order);
    request.done(error && errorOf(request, error), reply, progress);
  }

  /** Dispatches the requests in `order.later`, if their connection has no others left. */
  #resumeLater(order: ConnectionOrder): void {
    if (order.requests > 0 || order.later.length === 0) return;
    // Dispatch these at the end of the iteration. If one failed here, its callback could submit a new request that
    // overtakes the others.
    for (const later of takeLater(order, this.#environment.context.topology.epoch)) {
      this.#dispatcher.place(later);
      this.retry(later);
    }
  }
}

/** Returns the error of a request for that of its last attempt. */
function errorOf({ operation, isInDoubt, isMajorityDown }: LogRequest, error: CodedError): CodedError {
  const final = withOutcome(error, operation.isReadOnly, isInDoubt);
  return isMajorityDown && final.code === 'quorum-unreachable' ? new MajorityDownError(final) : final;
}
