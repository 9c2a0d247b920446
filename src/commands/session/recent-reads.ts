/**
 * Protects clients that mishandle a full invalidation. node-redis forgets its reads in flight when it receives
 * one. It still caches their replies, but only after it has parsed the rest of the same socket read, so it
 * ignores an invalidation that closely follows such a reply and keeps the stale value forever.
 *
 * - Reads that the node received before the full invalidation are invalidated by name ahead of it.
 * - Reads that crossed it on the network are among the first ones after it. The next invalidation of each of
 *   their keys is repeated once the client has had time to cache the reply.
 */

import type { ByteString } from '../../base/bytes.ts';

/** The number of keys that a client is assumed to have in flight at most. */
const keysMax = 4096;

export class RecentReads {
  /** The keys read last, in two generations of up to `keysMax`. */
  #keys: Set<ByteString> = new Set();
  #previous: ReadonlySet<ByteString> = new Set();
  /** The keys whose reads may have crossed the last full invalidation, and how many more may have. */
  readonly #crossed: Set<ByteString> = new Set();
  #crossedRoom = 0;
  /** Invalidations to repeat at the second sweep from now, and at the next one. */
  #repeatLater: ByteString[] = [];
  #repeatNext: ByteString[] = [];

  record(key: ByteString): void {
    if (this.#keys.size >= keysMax) {
      this.#previous = this.#keys;
      this.#keys = new Set();
    }
    this.#keys.add(key);
    if (this.#crossedRoom > 0 && !this.#crossed.has(key)) {
      this.#crossed.add(key);
      this.#crossedRoom--;
    }
  }

  /** Called when the invalidation of one key is sent. */
  invalidated(key: ByteString): void {
    if (this.#crossed.delete(key)) this.#repeatLater.push(key);
  }

  /** Called before a full invalidation is sent. Returns the keys to invalidate by name ahead of it. */
  beforeFullInvalidation(): readonly ByteString[] {
    for (const key of this.#crossed) this.invalidated(key);
    this.#crossedRoom = keysMax;
    const keys = [...new Set([...this.#previous, ...this.#keys])];
    this.#previous = new Set();
    this.#keys = new Set();
    return keys;
  }

  /** Returns the keys to invalidate again. Each has waited for at least one whole interval between sweeps. */
  sweep(): readonly ByteString[] {
    const due = this.#repeatNext;
    this.#repeatNext = this.#repeatLater;
    this.#repeatLater = [];
    return due;
  }
}
