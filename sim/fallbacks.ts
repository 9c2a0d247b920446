/**
 * Records when nodes ran requests for available keys without the log, or split a transaction by slot, for lack of a majority.
 * Only such a request may conflict with another, and no reply reveals it, so the simulation polls the nodes' counters.
 */

import type { Cluster, Machine } from './cluster.ts';
import type { Micros, Schedule } from './schedule.ts';

/** A node ran a request without a majority at some time between `after` and `until`. */
export interface Fallback {
  readonly node: string;
  readonly after: Micros;
  readonly until: Micros;
}

const pollIntervalUs = 100_000;

export class FallbackMonitor {
  /** Those of updates and transactions, in order of time. */
  readonly fallbacks: Fallback[] = [];
  /** The first of all, including those of reads and SETs. */
  first: Fallback | undefined = undefined;
  readonly #schedule: Schedule;
  readonly #cluster: Cluster;
  /** The last count of each process. */
  readonly #counts: WeakMap<object, number> = new WeakMap();
  #polledAt: Micros = 0;

  constructor(schedule: Schedule, cluster: Cluster) {
    this.#schedule = schedule;
    this.#cluster = cluster;
    cluster.beforeEnd = (machine) => this.#read(machine);
  }

  /** Polls every node, now and until the run ends. */
  poll(): void {
    for (const machine of this.#cluster.machines) this.#read(machine);
    this.#polledAt = this.#schedule.now;
    this.#schedule.after(pollIntervalUs, () => this.poll());
  }

  #read({ id, node }: Machine): void {
    if (node === undefined) return;
    const { updatesWithoutMajority, crossSlotWithoutMajority, requestsWithoutMajority } = node.stats();
    const count = updatesWithoutMajority + crossSlotWithoutMajority;
    const fallback = { node: id, after: this.#polledAt, until: this.#schedule.now };
    if (count + requestsWithoutMajority > 0) this.first ??= fallback;
    if (count > (this.#counts.get(node) ?? 0)) {
      this.#counts.set(node, count);
      this.fallbacks.push(fallback);
    }
  }
}
