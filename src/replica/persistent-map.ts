/**
 * An in-memory map that is persisted as metadata records. A new value takes effect at once, and is rolled
 * back to the previous one if its write fails.
 */

import type { ByteString } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import { youngCopy } from '../base/young-map.ts';
import type { MetadataStore } from './metadata-store.ts';
import type { StoredWaiter } from './write-batch.ts';

interface Version<V> {
  readonly value: V;
  /** The previous version, retained until this one is durable. */
  previous: Version<V> | undefined;
  state: 'pending' | 'durable' | 'lost';
}

export interface PersistentMapOptions<V> {
  readonly metadata: MetadataStore;
  /** Returns the storage key for a map key. */
  readonly storageKeyOf: (key: number) => ByteString;
  readonly encode: (value: V) => Uint8Array;
  /** Called with the restored value after a rollback. */
  readonly onRollback?: (value: V) => void;
}

/** The map is copied after this many releases; see `youngCopy`. */
const releasesPerCopy = 64;

export class PersistentMap<V> {
  readonly #options: PersistentMapOptions<V>;
  #versions: Map<number, Version<V>> = new Map();
  #releases = 0;

  constructor(options: PersistentMapOptions<V>) {
    this.#options = options;
  }

  get size(): number {
    return this.#versions.size;
  }

  keys(): Iterable<number> {
    return this.#versions.keys();
  }

  get(key: number): V | undefined {
    return this.#versions.get(key)?.value;
  }

  /** Adds a value read from storage, unless a newer one has been set since. */
  load(key: number, value: V): void {
    if (!this.#versions.has(key)) this.#versions.set(key, { value, previous: undefined, state: 'durable' });
  }

  /**
   * Sets and persists a value.
   * @param done called once the value is durable, or with the error and the value that has superseded it, if
   *   any
   */
  set(key: number, value: V, done: (error: CodedError | undefined, later?: V) => void): void {
    const version: Version<V> = { value, previous: this.#versions.get(key), state: 'pending' };
    this.#versions.set(key, version);
    const { metadata, storageKeyOf, encode } = this.#options;
    const stored = (error: CodedError | undefined): void => {
      if (error === undefined) {
        version.previous = undefined;
        version.state = 'durable';
        done(undefined);
        return;
      }
      version.state = 'lost';
      const current = this.#versions.get(key);
      if (current === version) this.#rollBack(key, version);
      done(error, current === version ? undefined : current?.value);
    };
    const rejection = metadata.put(storageKeyOf(key), encode(value), { stored });
    if (rejection !== undefined) stored(rejection);
  }

  /** Notifies `waiter` once the key's value is durable, synchronously if it already is. */
  whenDurable(key: number, waiter: StoredWaiter): void {
    const { metadata, storageKeyOf } = this.#options;
    metadata.whenDurable(storageKeyOf(key), waiter);
  }

  /**
   * Drops a value from memory and leaves it in storage. Returns false, doing nothing, if it is not durable
   * yet.
   */
  release(key: number): boolean {
    if (this.#versions.get(key)?.state !== 'durable') return false;
    this.#versions.delete(key);
    if (++this.#releases % releasesPerCopy === 0) this.#versions = youngCopy(this.#versions);
    return true;
  }

  /** Deletes a value from memory and storage, even if it was released. */
  delete(key: number): void {
    const { metadata, storageKeyOf } = this.#options;
    this.#versions.delete(key);
    metadata.put(storageKeyOf(key), undefined, undefined);
  }

  #rollBack(key: number, { previous }: Version<V>): void {
    let last = previous;
    while (last?.state === 'lost') last = last.previous;
    if (last === undefined) {
      this.#versions.delete(key);
      return;
    }
    this.#options.onRollback?.(last.value);
    this.#versions.set(key, last);
  }
}
