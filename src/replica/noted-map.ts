/**
 * Values that a replica goes by at once and notes in its storage. What turns out not to be stored was not said: the value
 * before it holds again.
 */

import type { ByteString } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import { youngCopy } from '../base/young-map.ts';
import type { Notes } from './notes.ts';
import type { StoredWaiter } from './write-batch.ts';

interface Version<V> {
  readonly value: V;
  /** The version that this one followed, until it is durable. */
  before: Version<V> | undefined;
  fate: 'laid' | 'durable' | 'lost';
}

export interface NotedMapOptions<V> {
  readonly notes: Notes;
  /** The name of the note of a key. */
  readonly nameOf: (key: number) => ByteString;
  readonly encode: (value: V) => Uint8Array;
  /** A value holds again, since the one after it was lost. */
  readonly returned?: (value: V) => void;
}

/** Each so many releases the map is copied: see `youngCopy`. */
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

  /** A value as it was read from storage; one that was set since is newer. */
  load(key: number, value: V): void {
    if (!this.#versions.has(key)) this.#versions.set(key, { value, before: undefined, fate: 'durable' });
  }

  /** @param done told when the value is durable, or that it is not; then with a later one, if there is one by now */
  set(key: number, value: V, done: (error: CodedError | undefined, later?: V) => void): void {
    const version: Version<V> = { value, before: this.#versions.get(key), fate: 'laid' };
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

  /** Tells `waiter` when the value is durable: at once if it is. */
  whenDurable(key: number, waiter: StoredWaiter): void {
    const { notes, nameOf } = this.#options;
    notes.whenDurable(nameOf(key), waiter);
  }

  /** Forgets a value and leaves its note, if it is durable. Says whether it was. */
  release(key: number): boolean {
    if (this.#versions.get(key)?.fate !== 'durable') return false;
    this.#versions.delete(key);
    if (++this.#releases % releasesPerCopy === 0) this.#versions = youngCopy(this.#versions);
    return true;
  }

  /** Deletes the note, also of a value that was released. */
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
