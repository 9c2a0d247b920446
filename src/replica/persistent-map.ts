/**
 * An in-memory map that is persisted as metadata records. A new value takes effect at once, and is rolled
 * back to the previous one if its write fails.
 */

import type { ByteString } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import type { MetadataStore } from './metadata-store.ts';
import type { StoredWaiter } from './write-batch.ts';

interface Version<V> {
  readonly value: V;
  /** The previous version, retained until this one is durable. */
  previous: Version<V> | undefined;
  isLost: boolean;
}

export interface PersistentMapOptions<V> {
  readonly metadata: MetadataStore;
  /** The keys are the integers below this number. */
  readonly keyCount: number;
  /** Returns the storage key for a map key. */
  readonly storageKeyOf: (key: number) => ByteString;
  readonly encode: (value: V) => Uint8Array;
}

export class PersistentMap<V> {
  readonly #options: PersistentMapOptions<V>;
  readonly #versions: (Version<V> | undefined)[];

  constructor(options: PersistentMapOptions<V>) {
    this.#options = options;
    this.#versions = new Array(options.keyCount).fill(undefined);
  }

  keys(): readonly number[] {
    return this.#versions.flatMap((version, key) => (version === undefined ? [] : key));
  }

  get(key: number): V | undefined {
    return this.#versions[key]?.value;
  }

  /** Adds a value read from storage, unless a newer one has been set since. */
  load(key: number, value: V): void {
    this.#versions[key] ??= { value, previous: undefined, isLost: false };
  }

  /** Sets a value, and notifies `waiter` once it is durable. */
  set(key: number, value: V, waiter: StoredWaiter): void {
    const version: Version<V> = { value, previous: this.#versions[key], isLost: false };
    this.#versions[key] = version;
    const { metadata, storageKeyOf, encode } = this.#options;
    const stored = (error: CodedError | undefined): void => {
      version.isLost = error !== undefined;
      if (!version.isLost) version.previous = undefined;
      else if (this.#versions[key] === version) this.#rollBack(key, version);
      waiter.stored(error);
    };
    const rejection = metadata.put(storageKeyOf(key), encode(value), { stored });
    if (rejection !== undefined) stored(rejection);
  }

  /** Notifies `waiter` once the key's value is durable, synchronously if it already is. */
  whenDurable(key: number, waiter: StoredWaiter): void {
    const { metadata, storageKeyOf } = this.#options;
    metadata.whenDurable(storageKeyOf(key), waiter);
  }

  /** Deletes a value from memory and storage. */
  delete(key: number): void {
    const { metadata, storageKeyOf } = this.#options;
    this.#versions[key] = undefined;
    metadata.put(storageKeyOf(key), undefined, undefined);
  }

  #rollBack(key: number, { previous }: Version<V>): void {
    let last = previous;
    while (last?.isLost) last = last.previous;
    this.#versions[key] = last;
  }
}
