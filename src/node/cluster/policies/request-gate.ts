/**
 * Holds the requests of this node's clients for keys that change their path, and knows when the writes that began earlier
 * are answered. `policy-handler.ts` closes and opens it.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import { MovingKeys } from '../../../policy/moving-keys.ts';
import { readsThroughLog } from '../../../policy/policy.ts';
import type { RequestOptions } from '../../api/api.ts';
import type { ConnectionOrder } from '../../api/connection-order.ts';
import type { KeyWait } from '../../api/key-wait.ts';
import type { PoliciesContext } from './dependencies.ts';
import type { Policies } from './policies.ts';

type GateContext = Pick<PoliciesContext, 'now' | 'limits' | 'inFlight' | 'n' | 'topology'>;

/** The callback of any request. */
type Done<Result extends unknown[]> = (error: CodedError | undefined, ...result: Result) => void;

/** How long a request without a timeout of its own is held, in default timeouts. The failure detector needs more than one. */
const timeoutsMax = 3;

type Reason = readonly [code: ErrorCode, text: string];

/** Why a held request fails. */
const reasons = {
  timeout: [
    'deadline-exceeded',
    'a change of policy holds the key, and waits for members that are slow or unreachable',
  ],
  tooMany: ['overloaded', 'too many requests wait for a change of policy'],
  changeFailed: ['deadline-exceeded', 'the change of policy for which the request waited has failed'],
  stopping: ['unavailable', 'this node is stopping'],
} as const satisfies Record<string, Reason>;

interface HeldRequest {
  readonly key: ByteString;
  readonly options: RequestOptions;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  /** Its connection has relied on a log to order it. */
  readonly wasOrdered: boolean;
  readonly start: () => void;
  readonly fail: (reason: Reason) => void;
}

export class RequestGate {
  readonly #context: GateContext;
  readonly #policies: Policies;
  /** In the order of arrival. */
  #held: HeldRequest[] = [];
  /** The connections with a held request. Their later requests are held too, so that none overtakes it. */
  readonly #connections: Set<ConnectionOrder> = new Set();
  /** The numbers of unanswered writes: of those that began since the last `close`, and of those before. */
  #writes = { count: 0 };
  /** The waits among the former. */
  readonly #waits: Set<KeyWait> = new Set();
  #earlierWrites: readonly { readonly count: number }[] = [];

  constructor(context: GateContext, policies: Policies) {
    this.#context = context;
    this.#policies = policies;
  }

  get isOpen(): boolean {
    return this.#policies.moving === MovingKeys.NONE;
  }

  /** True if all writes that began before the last `close` are answered. */
  get isDrained(): boolean {
    return this.#earlierWrites.every(({ count }) => count === 0);
  }

  close(moving: MovingKeys): void {
    this.#policies.moving = moving;
    this.#earlierWrites = [...this.#earlierWrites.filter(({ count }) => count > 0), this.#writes];
    this.#writes = { count: 0 };
    // A parked request might never be answered. Its command sends it again, and it keeps its place in the queue.
    for (const wait of this.#waits) wait.withdraw();
    this.#waits.clear();
  }

  /** Returns the callback with which to start a write that is not held. */
  counted<Result extends unknown[]>(done: Done<Result>, wait?: KeyWait): Done<Result> {
    const writes = this.#writes;
    writes.count++;
    if (wait !== undefined) this.#waits.add(wait);
    return (...result) => {
      writes.count--;
      if (wait !== undefined) this.#waits.delete(wait);
      done(...result);
    };
  }

  /** Returns true if a request must go to `hold`. */
  holds(key: ByteString, { order }: RequestOptions): boolean {
    return (
      !this.isOpen &&
      (this.#policies.moving.has(key) || (order !== undefined && this.#connections.has(order)))
    );
  }

  holdsAny(keys: readonly ByteString[], options: RequestOptions): boolean {
    return keys.some((key) => this.holds(key, options));
  }

  /**
   * @param run makes the request again, once the gate is open
   * @param none the result that goes with an error
   */
  hold<Result extends unknown[]>(
    verb: 'read' | 'write',
    key: ByteString,
    options: RequestOptions,
    done: Done<Result>,
    run: (options: RequestOptions, done: Done<Result>) => void,
    ...none: NoInfer<Result>
  ): void {
    const { now, limits, inFlight } = this.#context;
    const { order, timeoutMs } = options;
    const { epoch } = this.#context.topology;
    const deadline = now() + (timeoutMs ?? timeoutsMax * limits.requestTimeoutMs);
    const request: HeldRequest = {
      key,
      options,
      deadline,
      wasOrdered: this.#isOrdered(key, options),
      start: () => {
        const own = this.#context.topology.epoch === epoch ? options : { epoch, ...options };
        run(timeoutMs === undefined ? own : { ...own, timeoutMs: Math.max(0, deadline - now()) }, done);
      },
      fail: ([code, text]) =>
        done(new CodedError(code, verb === 'read' ? 'none' : 'fail', `${text}; nothing was done`), ...none),
    };
    // The other half of the limit stays free for the keys that do not move.
    if (2 * this.#held.length >= limits.requestsMax) {
      request.fail(reasons.tooMany);
      return;
    }
    inFlight.sharedCount++;
    this.#held.push(request);
    if (order !== undefined) this.#connections.add(order);
  }

  #isOrdered(key: ByteString, { policy }: RequestOptions): boolean {
    return readsThroughLog(this.#policies.expectedOf(key, policy), this.#context.n);
  }

  /**
   * Starts the held requests in order.
   *
   * A connection pipelines the requests for logged keys, and relies on the log to order them. A key that was to enter
   * the log stays leaderless if its change fails. That request could now run out of order with the others of its
   * connection, so it fails instead, unless it is the connection's only one.
   */
  open(): void {
    const held = this.#takeAll();
    const byConnection = Map.groupBy(held, ({ options }) => options.order);
    for (const { key, options, wasOrdered, start, fail } of held) {
      const isPipelined = options.order !== undefined && byConnection.get(options.order)?.length !== 1;
      if (isPipelined && wasOrdered && !this.#isOrdered(key, options)) fail(reasons.changeFailed);
      else start();
    }
  }

  /** Fails the held requests, because the node stops. */
  stop(): void {
    for (const { fail } of this.#takeAll()) fail(reasons.stopping);
  }

  #takeAll(): readonly HeldRequest[] {
    this.#policies.moving = MovingKeys.NONE;
    this.#connections.clear();
    this.#context.inFlight.sharedCount -= this.#held.length;
    return this.#held.splice(0);
  }

  tick(now: number): void {
    if (this.#held.length === 0) return;
    const expired = this.#held.filter(({ deadline }) => now >= deadline);
    this.#held = this.#held.filter(({ deadline }) => now < deadline);
    this.#context.inFlight.sharedCount -= expired.length;
    this.#connections.clear();
    for (const { options } of this.#held)
      if (options.order !== undefined) this.#connections.add(options.order);
    for (const { fail } of expired) fail(reasons.timeout);
  }
}
