/**
 * Per-node cooldowns after a rejected request.
 *
 * A node that is starting, stopping, overloaded or partitioned from its peers rejects every request, and each
 * rejection costs a retry. The client therefore avoids it briefly, unless all other nodes are cooling down
 * too. The cooldown doubles if the node rejects again soon afterwards. Cooldowns are per node, not per key,
 * so requests that it could have served take an extra hop meanwhile.
 */

const cooldownMsFirst = 100;
const cooldownMsMax = 2000;

interface Cooldown {
  readonly until: number;
  readonly ms: number;
}

export class Cooldowns {
  readonly #cooldowns: Map<string, Cooldown> = new Map();

  /** True if no node is cooling down, so callers can skip the per-node checks. */
  get isEmpty(): boolean {
    return this.#cooldowns.size === 0;
  }

  /**
   * Records that a node rejected a request.
   * @param time milliseconds on the monotonic clock, as in `isCooling`
   */
  recordRejection(node: string, time: number): void {
    const last = this.#cooldowns.get(node);
    // Already cooling down: this request was sent before the first rejection arrived.
    if (last !== undefined && time < last.until) return;
    const isRepeated = last !== undefined && !hasExpired(last, time);
    const ms = isRepeated ? Math.min(last.ms * 2, cooldownMsMax) : cooldownMsFirst;
    // Prune expired entries, including those of nodes that left the cluster.
    for (const [other, cooldown] of this.#cooldowns)
      if (hasExpired(cooldown, time)) this.#cooldowns.delete(other);
    this.#cooldowns.set(node, { until: time + ms, ms });
  }

  isCooling(node: string, time: number): boolean {
    const cooldown = this.#cooldowns.get(node);
    if (cooldown === undefined) return false;
    if (time < cooldown.until) return true;
    if (hasExpired(cooldown, time)) this.#cooldowns.delete(node);
    return false;
  }
}

/** Returns true if the cooldown ended so long ago that the next one starts from the initial duration. */
function hasExpired({ until, ms }: Cooldown, time: number): boolean {
  return time >= until + 2 * ms;
}
