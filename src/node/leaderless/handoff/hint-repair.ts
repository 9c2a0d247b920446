/**
 * Resolves hinted rows that fail their checksum.
 *
 * A damaged hint may be the last copy of an acknowledged write, so it is neither delivered nor simply
 * deleted. Its timestamp is read despite the damage. The node then reads the key from all N replicas as a
 * linearizable read, which completes only when each holds the newest row. If that row is at least as new as
 * the hint, or was written after the damage was found, the hint is deleted.
 *
 * If the row is older or a replica is unavailable, the hint stays, holds back the watermark
 * (`hint-watermark.ts`), is reported as unreadable, and is checked again later, since another node may still
 * deliver a hint for the same row. If the damage lowered the timestamp, the hint is deleted too early; the
 * alarm and the count of damaged hints remain.
 */

import type { Policy } from '../../../policy/policy.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { compareTimestamps, type Row, type Timestamp, timestampTime } from '../../../rows/row.ts';
import { isTooFarAhead, timestampNow } from '../../cluster/identity/timestamps.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import { QuorumRead } from '../quorum/quorum-read.ts';
import type { HandoffContext } from './dependencies.ts';
import type { HintRegistry } from './hint-registry.ts';
import type { HintTarget, UnreadableHint } from './hint-target.ts';

/** Maximum concurrent checks. */
const checksMax = 8;
const tickMs = 100;
/** Delay before an unresolved hint is checked again, in milliseconds. */
const retryMs = 5000;
const checkTimeoutMs = 1000;

export class HintRepairer {
  readonly #context: HandoffContext;
  readonly #registry: HintRegistry;
  #checksInFlight = 0;
  #tickAt = 0;

  constructor(context: HandoffContext, registry: HintRegistry) {
    this.#context = context;
    this.#registry = registry;
  }

  tick(now: number): void {
    if (now < this.#tickAt) return;
    this.#tickAt = now + tickMs;
    const concurrency = backgroundConcurrency(checksMax, this.#context.limits.requestsMax);
    for (const target of this.#registry.targets()) {
      for (const [rowKey, hint] of target.unreadable) {
        if (this.#checksInFlight >= concurrency) return;
        if (!hint.isChecking && now >= hint.checkAt) this.#check(target, rowKey, hint, now);
      }
    }
  }

  #check(target: HintTarget, rowKey: RowKey, hint: UnreadableHint, now: number): void {
    const context = this.#context;
    hint.checkAt = now + retryMs;
    if (hint.since === 0) hint.since = timestampNow(context);
    if (this.#apparentTimestamp(target, rowKey) === undefined) return;
    const plan = context.plans.of(rowKeySlot(rowKey));
    if (plan.remotesLive.length + (plan.selfIsReplica ? 1 : 0) < plan.replicas.length) return;
    if (context.inFlight.closed || context.inFlight.isFull(context.limits.requestsMax)) return;
    this.#checksInFlight++;
    hint.isChecking = true;
    const onRead = (error: unknown, _row: Row | undefined, timestamp: Timestamp): void => {
      this.#checksInFlight--;
      hint.isChecking = false;
      if (error === undefined) this.#resolve(target, rowKey, hint, timestamp);
    };
    const policy: Policy = { r: plan.replicas.length, w: plan.replicas.length, strict: true };
    new QuorumRead(
      context.clusterLane,
      { rowKey, plan, policy, deadline: now + checkTimeoutMs },
      onRead,
    ).start();
  }

  /**
   * Returns the hint's apparent timestamp, or undefined if it is no longer damaged or the storage read fails.
   */
  #apparentTimestamp(target: HintTarget, rowKey: RowKey): Timestamp | undefined {
    try {
      return this.#registry.unreadableTimestamp(target.id, rowKey);
    } catch {
      return undefined;
    }
  }

  /** Deletes the hint if it is superseded, given that all replicas hold a row with this timestamp. */
  #resolve(target: HintTarget, rowKey: RowKey, hint: UnreadableHint, timestamp: Timestamp): void {
    const context = this.#context;
    const apparent = this.#apparentTimestamp(target, rowKey);
    if (apparent === undefined || isTooFarAhead(context, timestamp)) return;
    if (compareTimestamps(timestamp, apparent) < 0 && timestampTime(timestamp) <= hint.since) return;
    if (!this.#registry.delete(target.id, rowKey)) return;
    context.log.write('info', 'hint-superseded', { target: target.id });
  }
}
