/**
 * A copy-on-write snapshot of the memory engine. Before the first change to a key bucket, it retains the bucket's list
 * of keys. Before the first change to one of those keys, it copies the value (the *pre-image*).
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { countBelow } from '../../engine/ordered-keys.ts';
import type { RangeQuery, StorageEntry, StorageSnapshot } from '../../ports/storage.ts';
import { bucketOf, type OrderedRows, readRange } from './key-buckets.ts';

export class MemorySnapshot implements StorageSnapshot, OrderedRows {
  /** The memory that the pre-images use. */
  bytes = 0;
  readonly #current: OrderedRows;
  readonly #onClosed: () => void;
  readonly #keys: Map<number, readonly ByteString[]> = new Map();
  /** Undefined for a key that was listed, but had been deleted. */
  readonly #preImages: Map<ByteString, Uint8Array | undefined> = new Map();
  #failure: CodedError | undefined;

  constructor(current: OrderedRows, onClosed: () => void) {
    this.#current = current;
    this.#onClosed = onClosed;
  }

  /** Call before a key is written or deleted. Returns the pre-image if it is new. */
  preserve(key: ByteString): Uint8Array | undefined {
    const bucket = bucketOf(key);
    const keys = this.keysOf(bucket);
    this.#keys.set(bucket, keys);
    if (this.#preImages.has(key) || keys[countBelow(keys, key)] !== key) return undefined;
    const value = this.#current.rowOf(key)?.slice();
    this.#preImages.set(key, value);
    return value;
  }

  keysOf(bucket: number): readonly ByteString[] {
    return this.#keys.get(bucket) ?? this.#current.keysOf(bucket);
  }

  rowOf(key: ByteString): Uint8Array | undefined {
    return this.#preImages.has(key) ? this.#preImages.get(key) : this.#current.rowOf(key);
  }

  range(query: RangeQuery): readonly StorageEntry[] {
    if (this.#failure !== undefined) throw this.#failure;
    return readRange(this, query);
  }

  close(): void {
    this.fail(new CodedError('unavailable', 'none', 'the snapshot was closed'));
  }

  /** Releases the pre-images. Later reads throw `error`. */
  fail(error: CodedError): void {
    if (this.#failure !== undefined) return;
    this.#failure = error;
    this.#keys.clear();
    this.#preImages.clear();
    this.#onClosed();
  }
}
