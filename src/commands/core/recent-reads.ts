/**
 * The keys that a connection read most recently. They are invalidated by name before a full invalidation,
 * because some clients, including node-redis, forget their in-flight reads on a full invalidation and then
 * cache the stale replies forever.
 */

import type { ByteString } from '../../base/bytes.ts';

/** How long a reply may stay unprocessed at the client, in milliseconds. */
const windowMs = 1000;
/** The most keys in one window: about as many replies as one socket read delivers. */
const keysMax = 4096;

export class RecentReads {
  /** The current window and the previous one. */
  #keys: Set<ByteString> = new Set();
  #previous: ReadonlySet<ByteString> = new Set();
  #beganAt = 0;

  /** @param now monotonic, milliseconds */
  record(key: ByteString, now: number): void {
    this.#rotate(now);
    this.#keys.add(key);
  }

  #rotate(now: number): void {
    const age = now - this.#beganAt;
    if (age < windowMs && this.#keys.size < keysMax) return;
    this.#previous = age < 2 * windowMs ? this.#keys : new Set();
    this.#keys = new Set();
    this.#beganAt = now;
  }

  /** Returns the keys of both windows, and clears them. */
  take(now: number): readonly ByteString[] {
    this.#rotate(now);
    const keys = [...new Set([...this.#previous, ...this.#keys])];
    this.#previous = new Set();
    this.#keys = new Set();
    return keys;
  }
}
