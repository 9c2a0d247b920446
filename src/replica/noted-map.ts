/**
 * An in-memory map that is persisted as metadata records. A new value takes effect at once, and is rolled
 * back to the previous one if its write fails.
 */

import type { ByteString } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import { youngCopy } from '../base/young-map.ts';
import type { Notes } from './notes.ts';
import type { StoredWaiter } from './write-batch.ts';

interface Version<V> {
  readonly value: V;
  /** The previous version, retained until this one is durable. */
  before: Version<V> | undefined;
  fate: 'pending' | 'durable' | 'lost';
}

export interface NotedMapOptions<V> {
  readonly notes: Notes;
  /** Returns the storage key for a map key. */
  readonly nameOf: (key: number) => ByteString;
  readonly encode: (value: V) => Uint8Array;
  /** Called with the restored value after a rollback. */
  readonly returned?: (value: V) => void;
}

/** The map is copied after this many releases; see `youngCopy`. */
const releasesPerCopy = 64;

export class NotedMap<V> {
  readonly #options: NotedMapOptions<V>;
  #versions: Map<number, Version<V>> = new Map();
  #releases = 0;

  constructor(options: NotedMapOptions<V>) {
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
    if (!this.#versions.has(key)) this.#versions.set(key, { value, before: undefined, fate: 'durable' });
  }

  /**
   * Sets and persists a value.
   * @param done called once the value is durable, or with the error and the value that has superseded it, if
   *   any
   */
  set(key: number, value: V, done: (error: CodedError | undefined, later?: V) => void): void {
    const version: Version<V> = { value, before: this.#versions.get(key), fate: 'pending' };
    this.#versions.set(key, version);
    const { notes, nameOf, encode } = this.#options;
    const stored = (error: CodedError | undefined): void => {
      if (error === undefined) {
        version.before = undefined;
        version.fate = 'durable';
        done(undefined);
        return;
      }
      version.fate = 'lost';
      const now = this.#versions.get(key);
      if (now === version) this.#goBack(key, version);
      done(error, now === version ? undefined : now?.value);
    };
    const refusal = notes.lay(nameOf(key), encode(value), { stored });
    if (refusal !== undefined) stored(refusal);
  }

  /** Notifies `waiter` once the key's value is durable, synchronously if it already is. */
  whenDurable(key: number, waiter: StoredWaiter): void {
    const { notes, nameOf } = this.#options;
    notes.whenDurable(nameOf(key), waiter);
  }

  /**
   * Drops a value from memory and leaves it in storage. Returns false, doing nothing, if it is not durable
   * yet.
   */
  release(key: number): boolean {
    if (this.#versions.get(key)?.fate !== 'durable') return false;
    this.#versions.delete(key);
    if (++this.#releases % releasesPerCopy === 0) this.#versions = youngCopy(this.#versions);
    return true;
  }

  /** Deletes a value from memory and storage, even if it was released. */
  delete(key: number): void {
    const { notes, nameOf } = this.#options;
    this.#versions.delete(key);
    notes.lay(nameOf(key), undefined, undefined);
  }

  #goBack(key: number, { before }: Version<V>): void {
    let last = before;
    while (last?.fate === 'lost') last = last.before;
    if (last === undefined) {
      this.#versions.delete(key);
      return;
    }
    this.#options.returned?.(last.value);
    this.#versions.set(key, last);
  }
}
