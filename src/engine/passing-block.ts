/**
 * The block at which somebody stands who passes through many: merging, looking up key after key in order, or asking for single rows
 * of a large store. All of them are read to the same memory, for blocks that are used once would drive others out of the cache, and
 * make work for the garbage collector.
 */

import type { Cache } from './cache.ts';

/** A longer one gets memory of its own, which is not kept. */
const keptMax = 64 * 1024;

export class PassingBlock {
  /** Its name in the cache, if it were there. */
  name = -1;
  block: Uint8Array = new Uint8Array(0);
  #memory = new Uint8Array(0);
  readonly #cache: Cache<number, Uint8Array> | undefined;

  /** @param cache where blocks go that are asked for again */
  constructor(cache?: Cache<number, Uint8Array>) {
    this.#cache = cache;
  }

  /** Whether a block goes here, and not to the cache. */
  takes(name: number): boolean {
    return this.#cache?.asked.isAgain(Math.imul(name, 0x9e3779b1)) !== true;
  }

  /** Memory for the next block; the one before is gone. */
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
