/**
 * Flow control for requests that move large values. All other limits count requests, so a burst of large ones
 * would occupy the event loop, fill the queues to the peers and time out together.
 *
 * Large requests therefore wait in one FIFO queue while too many bytes are in flight, and at most one starts
 * per event-loop iteration. Small requests bypass the queue, unless it holds a write of their key.
 *
 * A request that holds the budget must not wait for one that needs it. See "Budgets" in docs/internals/requests.md.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { RequestOptions } from '../../api/api.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import type { Links } from '../../cluster/peers/links.ts';
import type { NodeContext } from '../../runtime/context.ts';
import { InFlightRequest, type InFlightRequests } from '../../runtime/in-flight-requests.ts';

export interface LargeRequestsContext extends NodeContext {
  readonly links: Links;
  readonly inFlight: InFlightRequests;
}

/** No large request starts while this many bytes are in flight, or are queued for one peer. */
const inFlightBytesMax = 16 * 1024 * 1024;
/** A request without a timeout of its own may wait this many times `requestTimeoutMs` before that begins. */
export const LARGE_WAIT_TIMEOUTS = 10;

export interface LargeRequest {
  readonly key: ByteString;
  readonly bytes: number;
  readonly isWrite: boolean;
  readonly options: RequestOptions;
  /**
   * Runs the request.
   * @param options the request's own, with the time spent waiting deducted from an explicit timeout
   * @param release must be called before the request is answered
   */
  start(options: ReadOptions, release: () => void): void;
  /** Answers a request that never started. */
  fail(error: CodedError): void;
}

/** A queued request. It is in the in-flight table, so that deadlines, draining and shutdown apply to it. */
class Waiter extends InFlightRequest {
  readonly request: LargeRequest;
  readonly #onExpire: (waiter: Waiter) => void;

  constructor(request: LargeRequest, deadline: number, onExpire: (waiter: Waiter) => void) {
    super(deadline);
    this.request = request;
    this.#onExpire = onExpire;
  }

  override expire(): void {
    this.#onExpire(this);
  }
}

export class LargeRequests {
  readonly #context: LargeRequestsContext;
  readonly #wake: () => void;
  readonly #waiting: Set<Waiter> = new Set();
  /** The number of waiting writes of each key. */
  readonly #waitingWrites: Map<ByteString, number> = new Map();
  #waitingBytes = 0;
  #inFlightBytes = 0;
  /** True if a large request has started in this iteration. */
  #hasStarted = false;

  /** @param wake schedules `endIteration` */
  constructor(context: LargeRequestsContext, wake: () => void) {
    this.#context = context;
    this.#wake = wake;
  }

  /** True if a large request is running or waiting. Only then is it worth looking up the size of a row before reading it. */
  get isActive(): boolean {
    return this.#hasStarted || this.#inFlightBytes > 0 || this.#waiting.size > 0;
  }

  /** Returns true if a write of the key is waiting. Later requests for the key must not overtake it. */
  holdsWriteOf(key: ByteString): boolean {
    return this.#waitingWrites.size > 0 && this.#waitingWrites.has(key);
  }

  /**
   * Records that this iteration has handled a large row, possibly outside the queue, so that no further large request starts
   * in it.
   */
  recordLargeRow(): void {
    this.#hasStarted = true;
    this.#wake();
  }

  /** Starts the request now or later, or fails it. */
  submit(request: LargeRequest): void {
    const { key, bytes, isWrite, options } = request;
    const { limits, inFlight, now } = this.#context;
    if (inFlight.closed || (this.#waiting.size === 0 && this.#hasRoom)) {
      this.#start(request, options);
      return;
    }
    // Waiting reads hold no memory.
    if (
      this.#waiting.size >= limits.requestsMax ||
      (isWrite && this.#waitingBytes > limits.waitingBytesMax)
    ) {
      this.#reject(request);
      return;
    }
    const deadline = now() + (options.timeoutMs ?? LARGE_WAIT_TIMEOUTS * limits.requestTimeoutMs);
    const waiter = new Waiter(request, deadline, (expired) => {
      if (this.#remove(expired)) this.#reject(request);
    });
    inFlight.add(waiter);
    this.#waiting.add(waiter);
    if (!isWrite) return;
    this.#waitingBytes += bytes;
    this.#waitingWrites.set(key, (this.#waitingWrites.get(key) ?? 0) + 1);
  }

  /** Starts the next waiting request if there is room. */
  endIteration(): void {
    if (!this.#hasStarted && this.#waiting.size === 0) return;
    if (this.#hasStarted) {
      this.#hasStarted = false;
      if (this.#waiting.size > 0) this.#wake();
      return;
    }
    if (!this.#hasRoom) return;
    const [waiter] = this.#waiting;
    const { request, deadline } = waiter!;
    this.#remove(waiter!);
    const { options } = request;
    const timeoutMs = Math.max(0, deadline - this.#context.now());
    this.#start(request, options.timeoutMs === undefined ? options : { ...options, timeoutMs });
  }

  /** A peer's queue drains without an event, so waiting requests poll it. */
  tick(): void {
    if (this.#waiting.size > 0) this.#wake();
  }

  get #hasRoom(): boolean {
    const { largeBytesInFlightMax = inFlightBytesMax } = this.#context.limits;
    if (this.#hasStarted || this.#inFlightBytes >= largeBytesInFlightMax) return false;
    return this.#context.links.queuedBytesMax < inFlightBytesMax;
  }

  #start(request: LargeRequest, options: RequestOptions): void {
    let heldBytes = request.bytes;
    this.#inFlightBytes += heldBytes;
    this.recordLargeRow();
    const releaseBudget = (): void => {
      this.#inFlightBytes -= heldBytes;
      heldBytes = 0;
      this.tick();
    };
    request.start({ ...options, releaseBudget }, releaseBudget);
  }

  /** Returns false if the request was no longer waiting. */
  #remove(waiter: Waiter): boolean {
    if (!this.#waiting.delete(waiter)) return false;
    this.#context.inFlight.remove(waiter);
    const { key, bytes, isWrite } = waiter.request;
    if (!isWrite) return true;
    this.#waitingBytes -= bytes;
    const left = this.#waitingWrites.get(key)! - 1;
    if (left === 0) this.#waitingWrites.delete(key);
    else this.#waitingWrites.set(key, left);
    return true;
  }

  #reject({ isWrite, fail }: LargeRequest): void {
    this.#context.counters.failuresOverload++;
    const message = 'too many requests with large values are waiting at this node; nothing was done';
    fail(new CodedError('overloaded', isWrite ? 'fail' : 'none', message));
  }
}

/** See `ReadOptions.isSmallOnly`. */
export const ERROR_LARGE_ROW: CodedError = new CodedError(
  'pair-too-large',
  'none',
  'the value is large and must be read separately',
);
