/** A space of an embedded node. It adds `peek`, a synchronous read of the local replica. */

import { type Codec, decodeWith } from '../client/codec.ts';
import type { Consistency } from '../client/consistency.ts';
import { Space, type SpaceOptions } from '../client/space.ts';
import type { LocalStore } from './local-store.ts';

/** The result of `peek`. `value` is undefined if the key does not exist. */
export interface Peeked<T> {
  readonly value: T | undefined;
}

const oneReplica: readonly string[] = ['R=1', 'W=1', 'SLOPPY'];

/** A `Space` of an embedded node, which can also read the local replica synchronously with `peek`. */
export class LocalSpace<T> extends Space<T> {
  readonly #store: LocalStore;
  readonly #codec: Codec<T>;

  constructor(store: LocalStore, prefix: string, options: SpaceOptions<T>, consistency?: Consistency) {
    super(store, store.cache?.near, prefix, options, consistency);
    this.#store = store;
    this.#codec = options.codec;
  }

  /**
   * Synchronously reads a key from the replica in this process, like a `get` with R=1, regardless of the
   * key's policy. The value may be stale: it can miss an acknowledged write.
   * @returns undefined if the local replica cannot answer, in which case use `get`. This happens if the node
   *   is not a replica of the key, a write of it is not yet durable, it has siblings, or the node may have
   *   lost data.
   */
  peek(key: string): Peeked<T> | undefined {
    const bytes = this.#store.peek(oneReplica, this.prefix + key);
    if (bytes === undefined) return undefined;
    return { value: bytes === null ? undefined : decodeWith(this.#codec, bytes) };
  }
}
