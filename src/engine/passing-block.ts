/**
 * A reusable one-block buffer for reads that bypass the block cache: compaction, lookups in key order, and
 * point reads in a large store. Caching blocks that are used once would evict useful ones and burden the
 * garbage collector.
 */

import type { Cache } from './cache.ts';

/** A larger block gets a temporary buffer. */
const keptMax = 64 * 1024;

export class PassingBlock {
  /** The cache key of the current block, or -1. */
  name = -1;
  block: Uint8Array = new Uint8Array(0);
  #memory = new Uint8Array(0);
  readonly #cache: Cache<number, Uint8Array> | undefined;

  /** @param cache receives blocks that are requested repeatedly */
  constructor(cache?: Cache<number, Uint8Array>) {
    this.#cache = cache;
  }

  /** Returns true if the block should be read into this buffer instead of the cache. */
  takes(name: number): boolean {
    return this.#cache?.asked.isAgain(Math.imul(name, 0x9e3779b1)) !== true;
  }

  /** Returns the buffer for the next block, invalidating the current one. */
  memory(bytes: number): Uint8Array {
    this.name = -1;
    if (bytes > keptMax) return new Uint8Array(bytes);
    if (this.#memory.length < bytes) this.#memory = new Uint8Array(Math.min(keptMax, 2 * bytes));
    return this.#memory.subarray(0, bytes);
  }

  hold(name: number, block: Uint8Array): void {
    this.name = name;
    this.block = block;
  }
}
