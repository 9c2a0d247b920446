/**
 * Factory methods for the collections of a space. Each returns a handle to a key without contacting the
 * cluster.
 */

import { jsonCodec } from './codec.ts';
import type { CollectionBinding, CollectionOptions } from './collection.ts';
import { invalid } from './errors.ts';
import { type FieldOf, Hash } from './hash.ts';
import { List } from './list.ts';
import type { NearCache } from './near-cache.ts';
import { COLLECTION_NAMES, checkOptionNames } from './option-names.ts';
import type { RequestPolicy } from './request-policy.ts';
import { SortedSet } from './sorted-set.ts';
import type { Store } from './store.ts';
import { Stream } from './stream.ts';
import { ValueSet } from './value-set.ts';

export class Collections {
  /** The prefix added to every key of this space. */
  readonly prefix: string;
  readonly #binding: Omit<CollectionBinding, 'key'>;

  /** @internal */
  constructor(store: Store, near: NearCache | undefined, prefix: string, requestPolicy: RequestPolicy) {
    this.prefix = prefix;
    this.#binding = { store, near, requestPolicy };
  }

  /**
   * Returns a handle to the list at `key`: an ordered sequence, such as a queue or the most recent N items.
   */
  list<V = unknown>(key: string, options?: CollectionOptions<V>): List<V> {
    return new List(this.bind(key, options), options?.codec ?? jsonCodec());
  }

  /** Returns a handle to the hash at `key`: an object whose fields are read and written individually. */
  hash<F extends object = Record<string, unknown>>(
    key: string,
    options?: CollectionOptions<F[FieldOf<F>]>,
  ): Hash<F> {
    return new Hash(this.bind(key, options), options?.codec ?? jsonCodec());
  }

  /** Returns a handle to the set at `key`: unordered, unique values. */
  set<V = unknown>(key: string, options?: CollectionOptions<V>): ValueSet<V> {
    return new ValueSet(this.bind(key, options), options?.codec ?? jsonCodec());
  }

  /** Returns a handle to the sorted set at `key`: unique values ordered by score. */
  sortedSet<V = unknown>(key: string, options?: CollectionOptions<V>): SortedSet<V> {
    return new SortedSet(this.bind(key, options), options?.codec ?? jsonCodec());
  }

  /** Returns a handle to the stream at `key`: an append-only log that many consumers can read. */
  stream<F extends object = Record<string, unknown>>(
    key: string,
    options?: CollectionOptions<F[FieldOf<F>]>,
  ): Stream<F> {
    return new Stream(this.bind(key, options), options?.codec ?? jsonCodec());
  }

  /** @internal */
  protected bind(key: string, options?: object): CollectionBinding {
    if (options !== undefined && typeof options !== 'object') {
      throw invalid('a collection takes an object with options; a value is written with `put`');
    }
    checkOptionNames(options, COLLECTION_NAMES);
    if (typeof key !== 'string') throw invalid('a key must be a string');
    return { ...this.#binding, key: this.prefix + key };
  }
}
