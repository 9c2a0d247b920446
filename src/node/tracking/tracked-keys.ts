/**
 * The tracking table: which local clients may have cached which keys. The handler bounds its memory by
 * evicting the oldest keys.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CachingClient } from '../api/tracking.ts';

/** A client in the table. Clearing `client` removes it; its keys stay until they change or are evicted. */
export interface Holder {
  client: CachingClient | undefined;
}

interface TrackedKey {
  holders: Holder | Set<Holder>;
  /** The time bucket in which its value expires; 0 for never. */
  span: number;
}

/** Estimated memory per key and per additional holder, excluding the name. */
const keyBytes = 160;
const holderBytes = 40;

/** Width of an expiry bucket. */
const spanMs = 100;

export class TrackedKeys {
  readonly #keys: Map<ByteString, TrackedKey> = new Map();
  /** A persistent iterator, oldest key first. A new one would have to skip all deleted entries. */
  #oldest: IterableIterator<ByteString> = this.#keys.keys();
  /** Keys with an expiry, by bucket. */
  readonly #expiring: Map<number, Set<ByteString>> = new Map();
  /** All buckets before this one have been processed. */
  #span = 0;
  /** Total number of holders over all keys. */
  items = 0;
  /** Estimated memory use. */
  bytes = 0;

  get size(): number {
    return this.#keys.size;
  }

  add(key: ByteString, holder: Holder): void {
    const known = this.#keys.get(key);
    if (known === undefined) {
      this.#keys.set(key, { holders: holder, span: 0 });
      this.bytes += key.length + keyBytes;
    } else {
      const { holders } = known;
      if (holders === holder || (holders instanceof Set && holders.has(holder))) return;
      if (holders instanceof Set) holders.add(holder);
      else known.holders = new Set([holders, holder]);
      this.bytes += holderBytes;
    }
    this.items++;
  }

  /** Removes a key and returns its holders. */
  take(key: ByteString): Iterable<Holder> {
    const known = this.#keys.get(key);
    if (known === undefined) return [];
    const { holders, span } = known;
    this.#keys.delete(key);
    this.#lasts(key, span);
    const count = holders instanceof Set ? holders.size : 1;
    this.items -= count;
    this.bytes -= key.length + keyBytes + (count - 1) * holderBytes;
    return holders instanceof Set ? holders : [holders];
  }

  /** Returns the oldest key, which the caller must remove. */
  oldest(): ByteString | undefined {
    let next = this.#oldest.next();
    if (next.done === true) {
      this.#oldest = this.#keys.keys();
      next = this.#oldest.next();
    }
    return next.done === true ? undefined : next.value;
  }

  /** Records that the value read for a key expires at `at`, in wall-clock milliseconds. */
  expires(key: ByteString, at: number): void {
    const known = this.#keys.get(key);
    const span = Math.max(Math.floor(at / spanMs), this.#span);
    if (known === undefined || known.span === span) return;
    this.#lasts(key, known.span);
    known.span = span;
    const keys = this.#expiring.get(span);
    if (keys === undefined) this.#expiring.set(span, new Set([key]));
    else keys.add(key);
  }

  #lasts(key: ByteString, span: number): void {
    const keys = span === 0 ? undefined : this.#expiring.get(span);
    if (keys?.delete(key) === true && keys.size === 0) this.#expiring.delete(span);
  }

  /** Returns the keys that have expired by `wall`, which the caller must remove. */
  expired(wall: number): readonly ByteString[] {
    const end = Math.floor(wall / spanMs);
    const begin = this.#span;
    this.#span = end;
    if (end <= begin || this.#expiring.size === 0) return [];
    const keys: ByteString[] = [];
    if (end - begin <= this.#expiring.size) {
      for (let span = begin; span < end; span++)
        for (const key of this.#expiring.get(span) ?? []) keys.push(key);
    } else {
      for (const [span, expiring] of this.#expiring)
        if (span < end) for (const key of expiring) keys.push(key);
    }
    return keys;
  }

  clear(): void {
    this.#keys.clear();
    this.#oldest = this.#keys.keys();
    this.#expiring.clear();
    this.items = 0;
    this.bytes = 0;
  }
}
