/**
 * Measures how long a partition has had no leader's quorum. Requests wait out a short outage, such as a restart,
 * instead of failing or giving up exactness. See "Without a majority" in docs/internals/consensus.md.
 */

import type { Plan, PlanCache } from '../../coordinator/plan.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { isLeaderQuorumLive } from './routing.ts';

export class QuorumOutages {
  readonly #plans: PlanCache;
  readonly #pauseMs: number;
  #tickedAt = Number.POSITIVE_INFINITY;
  /**
   * When this process last resumed from a pause, in monotonic milliseconds. Its view of the peers was stale then, so no
   * outage counts from an earlier time.
   */
  resumedAt: number = Number.NEGATIVE_INFINITY;
  #changes = -1;
  /** When liveness or the topology last changed, in monotonic milliseconds. */
  #changedAt = 0;
  /** For plans with enough live replicas: since when no leader has succeeded, as when replicas are not ready. */
  readonly #failingSince: Map<Plan, number> = new Map();

  /** @param pauseMs a longer interval between ticks means that the process was paused */
  constructor(plans: PlanCache, pauseMs: number) {
    this.#plans = plans;
    this.#pauseMs = pauseMs;
  }

  tick(now: number): void {
    if (now - this.#tickedAt > this.#pauseMs) this.resumedAt = now;
    this.#tickedAt = now;
    if (this.#changes === this.#plans.changes) return;
    this.#changes = this.#plans.changes;
    this.#changedAt = now;
    this.#failingSince.clear();
  }

  /** Records that no replica could lead a request. Returns when the outage began, in monotonic milliseconds. */
  failed(plan: Plan, policy: Policy, now: number): number {
    this.tick(now);
    if (!isLeaderQuorumLive(plan, policy)) return this.#changedAt;
    const since = this.#failingSince.get(plan) ?? now;
    this.#failingSince.set(plan, since);
    return since;
  }

  /** @param plans those of the site in which the request ran */
  succeeded(plans: PlanCache, slot: number): void {
    if (this.#failingSince.size > 0) this.#failingSince.delete(plans.of(slot));
  }
}
