/**
 * The keys that a connection read last. When it is told to drop everything, these are named first: clients exist, node-redis
 * among them, that forget by that word which reads are on their way, and then keep for good what these bring.
 */

import type { ByteString } from '../../base/bytes.ts';

/** So long a reply may lie unread at the client, milliseconds. */
const spanMs = 1000;
/** And so many of them: what a socket hands over at a time. */
const keysMax = 4096;

export class RecentReads {
  /** Two spans: the one that fills, and the one before. */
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

  /** Gives them, and forgets them. */
  take(now: number): readonly ByteString[] {
    this.#turn(now);
    const keys = [...new Set([...this.#before, ...this.#keys])];
    this.#before = new Set();
    this.#keys = new Set();
    return keys;
  }
}
