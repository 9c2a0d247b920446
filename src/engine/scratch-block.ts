/**
 * A reusable one-block buffer for reads that bypass the block cache, such as point reads in a large store.
 * Caching blocks that are used once would evict useful ones and burden the
 * garbage collector.
 */

import type { Cache } from './cache.ts';

/** A larger block gets a temporary buffer. */
export const SCRATCH_BYTES_MAX: number = 64 * 1024;

export class ScratchBlock {
  /** The cache key of the current block, or -1. */
  cacheKey = -1;
  block: Uint8Array = new Uint8Array(0);
  #buffer = new Uint8Array(0);
  readonly #cache: Cache<number, Uint8Array> | undefined;

  /** @param cache receives blocks that are requested repeatedly */
  constructor(cache?: Cache<number, Uint8Array>) {
    this.#cache = cache;
  }

  /** Returns true if the block should be read into this buffer instead of the cache. */
  bypassesCache(cacheKey: number): boolean {
    // The filter takes hash 0 for seen, which without the increment is that of every 64th file's first block.
    return this.#cache?.admission.isRepeat(Math.imul(cacheKey + 1, 0x9e3779b1)) !== true;
  }

  /** Returns the buffer for the next block, invalidating the current one. */
  allocate(bytes: number): Uint8Array {
    this.cacheKey = -1;
    if (bytes > SCRATCH_BYTES_MAX) return new Uint8Array(bytes);
    if (this.#buffer.length < bytes) this.#buffer = new Uint8Array(Math.min(SCRATCH_BYTES_MAX, 2 * bytes));
    return this.#buffer.subarray(0, bytes);
  }

  hold(cacheKey: number, block: Uint8Array): void {
    this.cacheKey = cacheKey;
    this.block = block;
  }
}
