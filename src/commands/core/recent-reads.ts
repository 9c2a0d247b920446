/**
 * The keys that a connection read most recently. They are invalidated by name before a full invalidation,
 * because some clients, including node-redis, forget their in-flight reads on a full invalidation and then
 * cache the stale replies forever.
 */

import type { ByteString } from '../../base/bytes.ts';

/** How long a reply may stay unprocessed at the client, in milliseconds. */
const spanMs = 1000;
/** The most keys in one window: about as many replies as one socket read delivers. */
const keysMax = 4096;

export class RecentReads {
  /** The current window and the previous one. */
  #keys: Set<ByteString> = new Set();
  #before: ReadonlySet<ByteString> = new Set();
  #beganAt = 0;

  /** @param now monotonic, milliseconds */
  note(key: ByteString, now: number): void {
    this.#turn(now);
    this.#keys.add(key);
  }

  #turn(now: number): void {
    const age = now - this.#beganAt;
    if (age < spanMs && this.#keys.size < keysMax) return;
    this.#before = age < 2 * spanMs ? this.#keys : new Set();
    this.#keys = new Set();
    this.#beganAt = now;
  }

  /** Returns the keys of both windows, and clears them. */
  take(now: number): readonly ByteString[] {
    this.#turn(now);
    const keys = [...new Set([...this.#before, ...this.#keys])];
    this.#before = new Set();
    this.#keys = new Set();
    return keys;
  }
}
