/**
 * The tracking table: which local clients may have cached which keys. The handler bounds its memory by
 * evicting the oldest keys.
 */

import type { ByteString } from '../../../base/bytes.ts';
import type { CachingClient } from '../../api/tracking.ts';

/** A client in the table. Clearing `client` removes it; its keys stay until they change or are evicted. */
export interface Holder {
  client: CachingClient | undefined;
}

interface TrackedKey {
  holders: Holder | Set<Holder>;
  /** The time bucket in which its value expires; 0 for never. */
  bucket: number;
}

/** Estimated memory per key and per additional holder, excluding the name. */
const keyBytes = 160;
const holderBytes = 40;

/** Width of an expiry bucket. */
const bucketMs = 100;

export class TrackedKeys {
  readonly #keys: Map<ByteString, TrackedKey> = new Map();
  /** A persistent iterator, oldest key first. A new one would have to skip all deleted entries. */
  #oldest: IterableIterator<ByteString> = this.#keys.keys();
  /** Keys with an expiry, by bucket. */
  readonly #expiring: Map<number, Set<ByteString>> = new Map();
  /** All buckets before this one have been processed. */
  #bucket = 0;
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
      this.#keys.set(key, { holders: holder, bucket: 0 });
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
    const { holders, bucket } = known;
    this.#keys.delete(key);
    this.#clearExpiry(key, bucket);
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

  /** Returns true if the key is tracked, and has no expiry so far. */
  lacksExpiry(key: ByteString): boolean {
    return this.#keys.get(key)?.bucket === 0;
  }

  /** Records that the value read for a key expires at `at`, in wall-clock milliseconds. */
  expires(key: ByteString, at: number): void {
    const known = this.#keys.get(key);
    const bucket = Math.max(Math.floor(at / bucketMs), this.#bucket);
    if (known === undefined || (known.bucket !== 0 && known.bucket <= bucket)) return;
    this.#clearExpiry(key, known.bucket);
    known.bucket = bucket;
    this.#expiring.getOrInsertComputed(bucket, () => new Set()).add(key);
  }

  #clearExpiry(key: ByteString, bucket: number): void {
    const keys = bucket === 0 ? undefined : this.#expiring.get(bucket);
    if (keys?.delete(key) === true && keys.size === 0) this.#expiring.delete(bucket);
  }

  /** Returns the keys that have expired by `wall`, which the caller must remove. */
  expired(wall: number): readonly ByteString[] {
    const end = Math.floor(wall / bucketMs);
    const begin = this.#bucket;
    this.#bucket = end;
    if (end <= begin || this.#expiring.size === 0) return [];
    const keys: ByteString[] = [];
    if (end - begin <= this.#expiring.size) {
      for (let bucket = begin; bucket < end; bucket++)
        for (const key of this.#expiring.get(bucket) ?? []) keys.push(key);
    } else {
      for (const [bucket, expiring] of this.#expiring)
        if (bucket < end) for (const key of expiring) keys.push(key);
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
