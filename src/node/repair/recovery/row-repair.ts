/**
 * Repairs rows that fail their checksum, by reading them from the other replicas.
 *
 * A read, a scan or the background sweep that finds a damaged row queues its key here, and a few rows at a
 * time are fetched and rewritten. A damaged row is never served meanwhile (`replica.ts`). The queue is
 * bounded; keys that do not fit are found again by the next sweep.
 *
 * The repair is a linearizable read of all other replicas, which together hold every write that was
 * acknowledged by more than this node. A row stays queued until all of them are reachable.
 *
 * Several replicas may hold the same row damaged, and waiting for each other would deadlock. So damaged
 * copies are ignored while they number fewer than the policy's W, including this one: every acknowledged
 * write is then on a readable copy. With W or more, the remaining copies may be older than an acknowledged
 * write, so the row stays damaged until the key is rewritten.
 *
 * A damaged row with a recent timestamp may belong to a write in flight that counts this node's
 * acknowledgement. Its coordinator is a replica and put the row into its own write batch before sending it,
 * so it returns the row unless its disk rejected it. To cover that case, the repair reads again after a
 * request timeout and accepts that result.
 */

import type { Policy } from '../../../policy/policy.ts';
import { type RowKey, rowKeySlot, rowKeyUserKey } from '../../../rows/key.ts';
import type { Row, Timestamp } from '../../../rows/row.ts';
import { isTooFarAhead, observeTimestamp, timestampNow } from '../../cluster/identity/timestamps.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import { QuorumRead } from '../../leaderless/quorum/quorum-read.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import type { RecoveryContext } from './dependencies.ts';

/** Maximum queued keys. */
const keysMax = 10_000;
/** Maximum concurrent repairs. */
const repairsMax = 32;
const tickMs = 100;
/** Delay before a failed repair is retried, in milliseconds. */
const retryMs = 1000;
const repairTimeoutMs = 1000;

/** A queued damaged row. */
interface DamagedRow {
  readonly noticedAt: number;
  /** Monotonic time of the next attempt. */
  retryAt: number;
}

export class RowRepairer {
  readonly #context: RecoveryContext;
  readonly #policies: Policies;
  readonly #damaged: Map<RowKey, DamagedRow> = new Map();
  readonly #inProgress: Set<RowKey> = new Set();
  #tickAt = 0;

  /** @param policies give each key's W */
  constructor(context: RecoveryContext, policies: Policies) {
    this.#context = context;
    this.#policies = policies;
  }

  /** Queues a row that failed its checksum. @returns false if it is already queued. */
  damaged(rowKey: RowKey): boolean {
    if (this.#damaged.has(rowKey)) return false;
    if (this.#context.n > 1 && this.#damaged.size < keysMax) {
      this.#damaged.set(rowKey, { noticedAt: this.#context.now(), retryAt: 0 });
    }
    return true;
  }

  /** Starts repairs of queued rows. */
  tick(now: number): void {
    if (this.#damaged.size === 0 || now < this.#tickAt) return;
    this.#tickAt = now + tickMs;
    const concurrency = backgroundConcurrency(repairsMax, this.#context.limits.requestsMax);
    for (const [rowKey, damaged] of this.#damaged) {
      if (this.#inProgress.size >= concurrency) return;
      if (now >= damaged.retryAt && !this.#inProgress.has(rowKey)) this.#repair(rowKey, damaged, now);
    }
  }

  #repair(rowKey: RowKey, damaged: DamagedRow, now: number): void {
    const context = this.#context;
    const plan = context.plans.of(rowKeySlot(rowKey));
    if (!plan.selfIsTarget || !context.replica.isDamaged(rowKey)) {
      this.#damaged.delete(rowKey);
      return;
    }
    damaged.retryAt = now + retryMs;
    // All other replicas of the read set. This node may be only in the other set of a topology change.
    const others = plan.replicas.length - (plan.selfIsReplica ? 1 : 0);
    if (plan.remotesLive.length < others) return;
    this.#inProgress.add(rowKey);
    // Move the row to the end of the queue, so that a repair that keeps failing does not starve the others.
    this.#damaged.delete(rowKey);
    this.#damaged.set(rowKey, damaged);
    const onRead = (error: unknown, row: Row | undefined, timestamp: Timestamp): void => {
      this.#inProgress.delete(rowKey);
      if (error === undefined) this.#replace(rowKey, now - damaged.noticedAt, row, timestamp);
    };
    const deadline = now + repairTimeoutMs;
    const policy: Policy = { r: Math.max(1, others), w: Math.min(2, context.n), strict: true };
    const tolerated = this.#damagedCopiesTolerated(rowKey);
    const request = { rowKey, plan, policy, deadline, isRepair: true, corruptTolerated: tolerated };
    new QuorumRead(context.clusterLane, request, onRead).start();
  }

  /** Returns how many other replicas may also hold the row damaged. */
  #damagedCopiesTolerated(rowKey: RowKey): number {
    const w = this.#policies.leastW(rowKeyUserKey(rowKey));
    return Math.max(0, Math.min(w, this.#context.n) - 2);
  }

  /** @param afterMs milliseconds between the detection of the damage and the start of the read */
  #replace(rowKey: RowKey, afterMs: number, row: Row | undefined, timestamp: Timestamp): void {
    const context = this.#context;
    if (isTooFarAhead(context, timestamp)) return;
    observeTimestamp(context, timestamp);
    const hasTimeoutPassed = afterMs > context.limits.requestTimeoutMs;
    const now = hasTimeoutPassed ? Number.POSITIVE_INFINITY : timestampNow(context);
    if (!context.replica.merger.replaceDamaged(rowKey, row, now)) return;
    this.#damaged.delete(rowKey);
  }
}
