/**
 * Admission control: whether this node accepts a request, and with which policy and deadline. Also defines
 * the dependencies that reads, writes and updates share.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Policy } from '../../../policy/policy.ts';
import { KEY_BYTES_MAX, type RequestOptions } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import type { Policies } from '../../cluster/policies/policy-table.ts';
import type { Requester } from '../../leaderless/forwarding/forwarded-options.ts';
import type { UpdateBatches } from '../../leaderless/updates/update-batches.ts';
import { clockSkewError, type NodeContext } from '../../runtime/context.ts';
import type { Path } from '../transactions/transaction.ts';
import type { LargeRequests } from './large-requests.ts';

/** The lowest rate at which a large write is expected to reach the replicas' disks: 4 MiB/s. */
const transferBytesPerMs = 4096;

/** The default timeout allows so many more round trips between sites: elections and loans take several each. */
export const INTER_SITE_TRIPS = 12;

export class Admission {
  readonly #context: NodeContext;
  readonly #policies: Policies;
  readonly #batches: Pick<UpdateBatches, 'waiting'>;
  /** True while the node can accept requests. */
  isServing = false;
  /** Why the node is not serving, if the reason is neither startup nor shutdown. */
  closedReason: string | undefined = undefined;
  /** Set by `drain`. */
  isDrained = false;

  constructor(context: NodeContext, policies: Policies, batches: Pick<UpdateBatches, 'waiting'>) {
    this.#context = context;
    this.#policies = policies;
    this.#batches = batches;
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
    return this.#context.inFlight.unanswered + this.#batches.waiting;
  }

  /** True if the node has reached its limit of concurrent requests. */
  get isFull(): boolean {
    const { inFlight, limits } = this.#context;
    return this.waiting >= limits.requestsMax || inFlight.isFull(limits.requestsMax);
  }

  /** Returns the error with which to reject a request before it starts, or undefined to admit it. */
  refusal(key: ByteString, forWrite: boolean): CodedError | undefined {
    const context = this.#context;
    const { links } = context;
    const outcome = forWrite ? 'fail' : 'none';
    if (!this.open) {
      return new CodedError('unavailable', outcome, `${this.refusalReason}; nothing was done`);
    }
    if (context.replica.failure !== undefined) {
      return new CodedError(
        'unavailable',
        outcome,
        `the storage of this node failed: ${context.replica.failure.message}`,
      );
    }
    // Check again, so that a clock that was just corrected is trusted immediately.
    if (forWrite && links.clockSkewed && links.isClockSkewed(context.now(), context.wall()))
      return clockSkewError(context, 'written');
    if (this.isFull) {
      context.counters.failuresOverload++;
      return new CodedError(
        'overloaded',
        outcome,
        `${context.limits.requestsMax} requests are in progress at this node; nothing was done`,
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
    const { limits, interSiteRoundTripMs } = this.#context;
    return (
      options.timeoutMs ??
      limits.requestTimeoutMs + transferMs + argumentsMs + INTER_SITE_TRIPS * interSiteRoundTripMs
    );
  }

  /** Returns the monotonic deadline of a request that arrives now. */
  deadline(options: RequestOptions, bytes = 0, argumentCount = 0): number {
    return this.#context.now() + this.timeoutMs(options, bytes, argumentCount);
  }
}

/**
 * Returns the error for a forwarded request that this node may not coordinate (`mayCoordinate`). The sender is
 * in another epoch, and tries the next replica.
 */
export function notAReplica(outcome: 'fail' | 'none'): CodedError {
  const message =
    'this node is not a replica of the key in its current topology; nothing was done; try again';
  return new CodedError('unavailable', outcome, message);
}

/** The dependencies shared by reads, writes and updates. */
export interface RequestDependencies {
  readonly context: NodeContext;
  readonly policies: Policies;
  readonly admission: Admission;
  readonly batches: UpdateBatches;
  readonly large: LargeRequests;
}

/** The options of a request that another node forwarded. */
export interface ForwardedOptions extends RequestOptions {
  readonly requester?: Requester | undefined;
  readonly path?: Path | undefined;
}
