/**
 * Decides when a healthy leader may transfer its leadership to a restarted node. A new process runs unoptimized code, catches up and
 * indexes large collections, all at once. As a follower it delays no write, because the other replicas form a majority. It may still
 * win an election, or take over from an unfit or incomplete leader.
 */

import type { GroupsContext } from './context.ts';

/** A longer interval between ticks shows that the event loop is busy, in milliseconds. */
const tickIntervalMaxMs = 100;
/** After this many times `limits.warmUpMs`, even a busy node counts as warm. */
const periodsMax = 20;

export class WarmUp {
  isOver: boolean;
  readonly #context: GroupsContext;
  readonly #startedAt: number;
  #tickedAt: number;
  #promptSince: number;

  constructor(context: GroupsContext) {
    this.#context = context;
    this.isOver = context.limits.warmUpMs === undefined;
    this.#startedAt = this.#tickedAt = this.#promptSince = context.now();
  }

  tick(now: number): void {
    if (this.isOver) return;
    const {
      limits: { warmUpMs = 0 },
      collections,
      links,
    } = this.#context;
    if (now - this.#tickedAt > tickIntervalMaxMs || !links.hasLivePeer) this.#promptSince = now;
    this.#tickedAt = now;
    this.isOver =
      now - this.#startedAt >= periodsMax * warmUpMs ||
      (now - this.#promptSince >= warmUpMs && !collections.isCatchingUp());
  }
}
