/**
 * Bounds the heap bytes of the collection indexes that eviction cannot free: those that are loading, or that a running
 * batch uses. A load that would exceed the bound is abandoned, so the process does not run out of heap.
 */

import { CodedError } from '../../../base/errors.ts';
import { indexTooLargeError, MORE_MEMORY } from '../../../rows/parts.ts';
import type { CachedCollection } from './collection-cache.ts';

interface Holding {
  holders: number;
  bytes: number;
}

export class IndexBudget {
  readonly #bytesMax: number;
  readonly #held: Map<CachedCollection, Holding> = new Map();
  #bytes = 0;

  constructor(bytesMax: number = Number.POSITIVE_INFINITY) {
    this.#bytesMax = bytesMax;
  }

  /** Counts an index until `release` has been called as often. */
  hold(cached: CachedCollection): void {
    const holding = this.#held.getOrInsert(cached, { holders: 0, bytes: 0 });
    holding.holders++;
    cached.isHeld = true;
    this.#recount(cached, holding);
  }

  release(cached: CachedCollection): void {
    const holding = this.#held.get(cached)!;
    if (--holding.holders > 0) return;
    this.#bytes -= holding.bytes;
    this.#held.delete(cached);
    cached.isHeld = false;
  }

  /** Recounts a held index that is loading. Returns an error if the load must be abandoned. */
  grew(cached: CachedCollection): CodedError | undefined {
    const holding = this.#held.get(cached)!;
    this.#recount(cached, holding);
    if (holding.bytes > this.#bytesMax) return indexTooLargeError(this.#bytesMax);
    if (this.#bytes <= this.#bytesMax) return undefined;
    // No request waits for a copy. Its load yields instead, and is abandoned at its next step.
    if (!cached.isStandby && this.#bytes - this.#bytesOfCopies() <= this.#bytesMax) return undefined;
    const message = `the large collections in use need more than ${this.#bytesMax} bytes of memory on this node; nothing was written; try again, use fewer at a time, or ${MORE_MEMORY}`;
    return new CodedError('overloaded', 'fail', message);
  }

  #bytesOfCopies(): number {
    return this.#held.entries().reduce((sum, [{ isStandby }, { bytes }]) => sum + (isStandby ? bytes : 0), 0);
  }

  #recount({ heapBytes }: CachedCollection, holding: Holding): void {
    this.#bytes += heapBytes - holding.bytes;
    holding.bytes = heapBytes;
  }
}
