/** Admission control: whether this node accepts a request, and with which policy and deadline. */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Policy } from '../../../policy/policy.ts';
import { KEY_BYTES_MAX, type RequestOptions } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { clockSkewError, type TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import type { Lane } from '../../cluster/sites/lane.ts';
import type { NodeContext } from '../../runtime/context.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';

export interface AdmissionLane extends Lane {
  readonly node: TimestampContext & {
    readonly inFlight: InFlightRequests;
  };
}

/** The lowest rate at which a large write is expected to reach the replicas' disks: 4 MiB/s. */
const transferBytesPerMs = 4096;

/** The number of round trips between sites that are added to the default timeout: elections and loans take several each. */
export const INTER_SITE_TRIPS = 12;

/** Holds admitted requests that are not among the in-flight ones. */
interface Queue {
  readonly waiting: number;
}

export class Admission {
  readonly #lane: AdmissionLane;
  readonly #policies: Policies;
  readonly #queue: Queue;
  /** True while the node can accept requests. */
  isServing = false;
  /** Why the node is not serving, if the reason is neither startup nor shutdown. */
  closedReason: string | undefined = undefined;
  /** Set by `drain`. */
  isDrained = false;

  constructor(lane: AdmissionLane, policies: Policies, queue: Queue) {
    this.#lane = lane;
    this.#policies = policies;
    this.#queue = queue;
  }

  /** True if the node accepts new requests. */
  get open(): boolean {
    return this.isServing && !this.isDrained;
  }

  /**
   * Rejects new requests, from clients or forwarded by peers. Requests in progress and replica traffic
   * continue.
   */
  drain(): void {
    this.isDrained = true;
  }

  /** Why requests are rejected, for error messages. */
  get refusalReason(): string {
    const phase = this.isDrained ? 'this node is draining' : 'this node is starting or stopping';
    return this.closedReason ?? phase;
  }

  /** The number of unanswered requests. */
  get waiting(): number {
    return this.#lane.node.inFlight.unanswered + this.#queue.waiting;
  }

  /** True if the node has reached its limit of concurrent requests. */
  get isFull(): boolean {
    const { inFlight, limits } = this.#lane.node;
    return this.waiting >= limits.requestsMax || inFlight.isFull(limits.requestsMax);
  }

  /** Returns the error with which to reject a request before it starts, or undefined to admit it. For `isUndo`, see `RequestOptions`. */
  refusal(key: ByteString, forWrite: boolean, isUndo = false): CodedError | undefined {
    const lane = this.#lane;
    const { links } = lane.node;
    const outcome = forWrite ? 'fail' : 'none';
    if (!(isUndo ? this.isServing : this.open)) {
      return new CodedError('unavailable', outcome, `${this.refusalReason}; nothing was done`);
    }
    if (lane.node.replica.failure !== undefined) {
      return new CodedError(
        'unavailable',
        outcome,
        `the storage of this node failed: ${lane.node.replica.failure.message}`,
      );
    }
    // Check again, so that a clock that was just corrected is trusted immediately.
    if (forWrite && links.clocks.isSelfSkewed && links.isClockSkewed(lane.node.now(), lane.node.wall()))
      return clockSkewError(lane.node, 'written');
    if (this.isFull && !isUndo) {
      lane.node.counters.failuresOverload++;
      return new CodedError(
        'overloaded',
        outcome,
        `${lane.node.limits.requestsMax} requests are in progress at this node; nothing was done`,
      );
    }
    if (key.length > KEY_BYTES_MAX) {
      return new CodedError(
        'pair-too-large',
        outcome,
        `the key is ${key.length} bytes and the limit is ${KEY_BYTES_MAX}; nothing was done`,
      );
    }
    return undefined;
  }

  /**
   * Returns the policy of a request. A forwarded request keeps the sender's, since nodes disagree briefly
   * after a policy change.
   */
  policyOf(key: ByteString, { policy }: RequestOptions, forwarded: boolean): Policy {
    return forwarded && policy !== undefined ? policy : this.#policies.of(key, policy);
  }

  /**
   * Returns the timeout of a request. The default grows by the transfer time of a large write. On a busy node, a transaction
   * with thousands of keys would time out after sending its writes, so it gets a millisecond per argument beyond the first 256.
   */
  timeoutMs(options: RequestOptions, bytes = 0, argumentCount = 0): number {
    const transferMs = bytes > LARGE_BYTES ? Math.ceil(bytes / transferBytesPerMs) : 0;
    const argumentsMs = Math.max(0, Math.min(argumentCount - 256, 10_000));
    const { interSiteRoundTripMs } = this.#lane;
    const { limits } = this.#lane.node;
    return (
      options.timeoutMs ??
      limits.requestTimeoutMs + transferMs + argumentsMs + INTER_SITE_TRIPS * interSiteRoundTripMs
    );
  }

  /** Returns the monotonic deadline of a request that arrives now. */
  deadline(options: RequestOptions, bytes = 0, argumentCount = 0): number {
    return this.#lane.node.now() + this.timeoutMs(options, bytes, argumentCount);
  }
}

/**
 * Returns the origin's deadline for a request whose coordinator or leader has given it `milliseconds` more. The origin waits
 * a little longer than that node, which knows at its deadline whether anything was written. If the origin gave up first, it
 * would have to report an unknown outcome.
 */
export function extendedDeadline(
  { now, limits, log }: NodeContext,
  slot: number,
  milliseconds: number,
): number {
  log.write('debug', 'deadline-extended', { slot });
  return now() + milliseconds + limits.requestTimeoutMs / 4;
}
