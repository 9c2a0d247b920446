/**
 * A map for millions of keys. A `Map` rehashes all its entries whenever it doubles, which blocks the node for about 100 ms at a
 * million. This one divides its keys among many small ones. It iterates in a deterministic order, but not that of insertion.
 */

import type { ByteString } from './bytes.ts';
import { murmur3 } from './murmur3.ts';

/** The operations that `Map` and `ShardedMap` share. */
export interface TextMap<T> extends Iterable<[ByteString, T]> {
  readonly size: number;
  has(key: ByteString): boolean;
  get(key: ByteString): T | undefined;
  set(key: ByteString, value: T): unknown;
  keys(): IterableIterator<ByteString>;
}

const shardCount = 256;
/** A `Map` of this size rehashes within a few milliseconds. */
const unshardedKeysMax = 32_768;

/** Returns an empty map that can grow to `keysMax` keys without a long pause. */
export function mapFor<T>(keysMax: number): TextMap<T> {
  return keysMax <= unshardedKeysMax ? new Map() : new ShardedMap();
}

class ShardedMap<T> implements TextMap<T> {
  size = 0;
  readonly #shards: readonly Map<ByteString, T>[] = Array.from({ length: shardCount }, () => new Map());

  #shardOf(key: ByteString): Map<ByteString, T> {
    return this.#shards[murmur3(key) & (shardCount - 1)]!;
  }

  has(key: ByteString): boolean {
    return this.#shardOf(key).has(key);
  }

  get(key: ByteString): T | undefined {
    return this.#shardOf(key).get(key);
  }

  set(key: ByteString, value: T): void {
    const shard = this.#shardOf(key);
    const before = shard.size;
    this.size += shard.set(key, value).size - before;
  }

  *keys(): IterableIterator<ByteString> {
    for (const shard of this.#shards) yield* shard.keys();
  }

  *[Symbol.iterator](): Iterator<[ByteString, T]> {
    for (const shard of this.#shards) yield* shard;
  }
}
