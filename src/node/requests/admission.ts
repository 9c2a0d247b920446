/**
 * Whether this node takes a request now, until when, by which policy, and whether it may coordinate one for a key of others.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Plan } from '../../coordinator/plan.ts';
import { reachableNodes } from '../../coordinator/plan.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { quorumOf } from '../../coordinator/policy.ts';
import { KEY_BYTES_MAX, type RequestOptions } from '../api/api.ts';
import type { StrictSlots } from '../consensus/slot-consensus.ts';
import { clockDoubtedError, type NodeContext } from '../shared/context.ts';
import type { Rounds } from './batches/update-batches.ts';
import type { Policies } from './policies.ts';

export class Admission {
  readonly #context: NodeContext;
  readonly #policies: Policies;
  readonly #rounds: Pick<Rounds, 'waiting'>;
  /** Set while the node can take requests. */
  isServing = false;
  /** Why it cannot, in words, when it is not that the node starts or stops. */
  closedBecause: string | undefined = undefined;
  #isDrained = false;

  constructor(context: NodeContext, policies: Policies, rounds: Pick<Rounds, 'waiting'>) {
    this.#context = context;
    this.#policies = policies;
    this.#rounds = rounds;
  }

  /** Whether requests are taken. */
  get open(): boolean {
    return this.isServing && !this.#isDrained;
  }

  /** Takes nothing new from now on, of clients or of peers that send on what theirs asked; the rest goes on. */
  drain(): void {
    this.#isDrained = true;
  }

  /** Why requests are not taken, in words. */
  get refusalWords(): string {
    const phase = this.#isDrained ? 'this node is draining' : 'this node is starting or stopping';
    return this.closedBecause ?? phase;
  }

  /** Requests that are not answered yet. */
  get waiting(): number {
    return this.#context.flights.unanswered + this.#rounds.waiting;
  }

  /** Whether this node has taken on as much as it may. */
  get isFull(): boolean {
    const { flights, limits } = this.#context;
    return this.waiting >= limits.requestsMax || flights.isFull(limits.requestsMax);
  }

  /** The error for a request that cannot even begin, or undefined. `forWrite`: it would change data. */
  refusal(key: ByteString, forWrite: boolean): CodedError | undefined {
    const context = this.#context;
    const { links } = context;
    const outcome = forWrite ? 'fail' : 'none';
    if (!this.open) {
      return new CodedError('unavailable', outcome, `${this.refusalWords}; nothing was done`);
    }
    if (context.replica.failure !== undefined) {
      return new CodedError(
        'unavailable',
        outcome,
        `the storage of this node failed: ${context.replica.failure.message}`,
      );
    }
    // A clock that was just corrected is trusted again at once.
    if (forWrite && links.clockDoubted && links.isClockDoubted(context.now(), context.wall()))
      return clockDoubtedError(context, 'written');
    if (this.isFull) {
      context.tally.failuresOverload++;
      return new CodedError(
        'overloaded',
        outcome,
        `${context.limits.requestsMax} requests are under way at this node; nothing was done`,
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

  /** Who forwarded a request found its policy: another may apply here, for a moment after it was changed. */
  policyOf(key: ByteString, { policy }: RequestOptions, forwarded: boolean): Policy {
    return forwarded && policy !== undefined ? policy : this.#policies.of(key, policy);
  }

  /** When a request that comes now has taken too long. */
  deadline(options: RequestOptions): number {
    return this.#context.now() + (options.timeoutMs ?? this.#context.limits.requestTimeoutMs);
  }

  /** Whether this node, no replica of the key, can bring enough nodes together for it. */
  canStandIn(plan: Plan, policy: Policy, needed: number): boolean {
    if (policy.strict || !plan.standIns.includes(this.#context.self)) return false;
    return reachableNodes(plan, true) >= quorumOf(needed, plan.replicas.length);
  }

  /** The plan to coordinate by here, after a replica did nothing for want of others; undefined for no. */
  standInAfter(
    error: CodedError | undefined,
    slot: number,
    policy: Policy,
    needed: number,
  ): Plan | undefined {
    if (error === undefined || error.outcome === 'unknown') return undefined;
    if (error.code !== 'quorum-unreachable' && error.code !== 'unavailable') return undefined;
    if (!this.open) return undefined;
    const plan = this.#context.plans.of(slot);
    return this.canStandIn(plan, policy, needed) ? plan : undefined;
  }
}

/**
 * A peer that knows another epoch sent this, and this node is an owner by neither list of its own: refuse rather
 * than pass it round in circles. The peer tries the next replica.
 *
 * An owner by the second list alone coordinates what it is sent: who sent it goes by the epoch before or after
 * ours, where this node is one that reads ask. Any node may coordinate; it only counts by its own epoch who must
 * acknowledge.
 */
export function notAReplica(outcome: 'fail' | 'none'): CodedError {
  const message = 'this node is no replica of the key by the topology it knows; nothing was done; try again';
  return new CodedError('unavailable', outcome, message);
}

/** What reads, writes and updates share. */
export interface RequestParts {
  readonly context: NodeContext;
  readonly policies: Policies;
  readonly admission: Admission;
  readonly rounds: Rounds;
  readonly strict: StrictSlots;
}
