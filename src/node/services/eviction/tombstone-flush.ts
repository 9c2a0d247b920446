/**
 * Flushes a memory cache before its tombstones stop all writes. See "Tombstones in memory" in docs/internals/eviction.md.
 *
 * No horizon advances while a member is down, but one flush mark replaces all tombstones. It deletes every key, so it is
 * used only if every key may be evicted.
 */

import type { Timestamp } from '../../../rows/row.ts';
import type { FlushDone } from '../../api/api.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import type { EvictionContext } from './dependencies.ts';

/** The flush begins at this share of the tombstones' limit, so that no write is refused meanwhile. */
const flushShare = 0.8;
/** The delay before a failed flush is tried again. */
const retryMs = 1000;
/** The longest wait for the sweep after a flush, in milliseconds. */
const sweepMsMax = 60_000;

export interface TombstoneFlushDependencies {
  readonly context: EvictionContext;
  readonly policies: Pick<Policies, 'hasProtectedPrefix'>;
  /** Runs FLUSHALL. */
  readonly flush: (done: FlushDone) => void;
}

export class TombstoneFlush {
  readonly #deps: TombstoneFlushDependencies;
  /** The flush mark that the last tick saw. */
  #mark: Timestamp;
  /** Monotonic milliseconds. */
  #notBefore = 0;
  #isFlushing = false;

  constructor(deps: TombstoneFlushDependencies) {
    this.#deps = deps;
    this.#mark = deps.context.replica.flushes.least;
  }

  tick(now: number): void {
    const { capacity, replica } = this.#deps.context;
    const share = replica.size.tombstoneBytes / capacity.tombstoneBytesMax;
    // After a flush by any node, the tombstones still count until the sweep has removed them.
    if (replica.flushes.least !== this.#mark) this.#notBefore = now + sweepMsMax;
    this.#mark = replica.flushes.least;
    if (share < flushShare / 2) this.#notBefore = 0;
    if (share >= flushShare && now >= this.#notBefore && !this.#isFlushing && this.#mayEvictAll)
      this.#flush(now);
  }

  /**
   * True if every key may be evicted. That needs a live majority: a node in a minority may have missed that a prefix
   * was put under NOEVICT, and its flush would delete the protected keys in the whole cluster.
   */
  get #mayEvictAll(): boolean {
    const { capacity, links, topology } = this.#deps.context;
    const live = 1 + [...links.all()].filter((link) => link.live).length;
    const evictsAnyKey = capacity.evicts && capacity.limit.policy.startsWith('allkeys');
    return evictsAnyKey && !this.#deps.policies.hasProtectedPrefix && 2 * live > topology.members.length;
  }

  #flush(now: number): void {
    const { log, replica } = this.#deps.context;
    const { tombstoneBytes } = replica.size;
    this.#isFlushing = true;
    this.#notBefore = now + retryMs;
    this.#deps.flush((error) => {
      this.#isFlushing = false;
      if (error?.outcome === 'fail') return;
      log.write('warn', 'cache-flushed', {
        tombstoneBytes,
        meaning:
          'all keys were evicted, because the tombstones of earlier evictions had filled the memory; restart or remove any member that is down, or raise limits.memoryBudgetBytes',
      });
    });
  }
}
