/**
 * The in-memory cache of large collections (`open-collections.ts`), and its entries.
 *
 * It is LRU, bounded by the total number of values. Collections that are slow to load have their own list, so
 * that many small ones cannot evict them.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { Collection } from '../../rows/collection.ts';
import type { RowKey } from '../../rows/key.ts';
import type { IsAlive } from '../../rows/layout.ts';
import { PART_LIMITS, type PartLimits } from '../../rows/parts.ts';
import type { Row, Timestamp } from '../../rows/row.ts';
import type { PendingRows } from '../shared/collections.ts';

/** The capacity of the list of slow collections, in values. The other list has half as much. */
const cachedValuesDefault = 4_000_000;
/** The minimum weight of a collection, in values, to account for its head row and its index of parts. */
const valuesMin = 500;

/** An LRU list. The most recently used entry is last. */
class LruList {
  readonly all: Map<RowKey, CachedCollection> = new Map();
  readonly valuesMax: number;
  values = 0;

  constructor(valuesMax: number) {
    this.valuesMax = valuesMax;
  }

  add(cached: CachedCollection): void {
    cached.values = Math.max(valuesMin, cached.collection.size);
    this.values += cached.values;
    this.all.set(cached.rowKey, cached);
    if (this.values <= this.valuesMax) return;
    for (const oldest of this.all.values()) {
      // Never evict a collection that is still loading: requests wait for it.
      if (this.values <= this.valuesMax || oldest === cached || oldest.waiting !== undefined) return;
      this.delete(oldest.rowKey);
    }
  }

  delete(rowKey: RowKey): void {
    this.values -= this.all.get(rowKey)?.values ?? 0;
    this.all.delete(rowKey);
  }

  clear(): void {
    this.values = 0;
    this.all.clear();
  }
}

export class CollectionCache {
  readonly #slowBytes: number;
  readonly #slow: LruList;
  readonly #quick: LruList;

  constructor({ standbyBytes, cachedValuesMax = cachedValuesDefault }: PartLimits = PART_LIMITS) {
    this.#slowBytes = standbyBytes;
    this.#slow = new LruList(cachedValuesMax);
    this.#quick = new LruList(cachedValuesMax / 2);
  }

  get isEmpty(): boolean {
    return this.#slow.values + this.#quick.values === 0;
  }

  /** The collections that are slow to load. */
  get slow(): Iterable<CachedCollection> {
    return this.#slow.all.values();
  }

  /** The other collections, the most recently used last. */
  get quick(): Iterable<CachedCollection> {
    return this.#quick.all.values();
  }

  /** True if there is room for another standby copy. */
  get hasRoom(): boolean {
    return this.#slow.values < this.#slow.valuesMax / 2;
  }

  get(rowKey: RowKey): CachedCollection | undefined {
    return this.#quick.all.get(rowKey) ?? this.#slow.all.get(rowKey);
  }

  /**
   * Returns true if the entry is still cached. An evicted entry has missed changes, and must never be used
   * again.
   */
  has(cached: CachedCollection): boolean {
    return this.get(cached.rowKey) === cached;
  }

  /** Inserts an entry as the most recently used, with its current size. May evict others. */
  set(cached: CachedCollection): void {
    this.delete(cached.rowKey);
    (cached.collection.bytes < this.#slowBytes ? this.#quick : this.#slow).add(cached);
  }

  delete(rowKey: RowKey): void {
    this.#quick.delete(rowKey);
    this.#slow.delete(rowKey);
  }

  clear(): void {
    this.#quick.clear();
    this.#slow.clear();
  }
}

/** A cached large collection. */
export class CachedCollection {
  readonly rowKey: RowKey;
  readonly collection: Collection;
  /** The count of flush mark changes when the entry was created. */
  readonly flushes: number;
  /**
   * The timestamp of the head row whose parts are known to be all present; undefined until that is verified.
   */
  timestamp: Timestamp | undefined = undefined;
  /** Parts whose rows have changed. */
  readonly changed: Set<ByteString> = new Set();
  /** Rows from quorum reads, or written on top of those, that this replica has not stored yet. */
  readonly fetched: Map<ByteString, Row | undefined> = new Map();
  /** Parts that are corrupt locally and have not been read from a quorum yet. */
  readonly damaged: Set<ByteString> = new Set();
  pending: PendingRows | undefined = undefined;
  /** The entry's weight in the cache. */
  values = 0;
  /** When a request last used it, in monotonic milliseconds. */
  usedAt: number = Number.NEGATIVE_INFINITY;
  /** When its parts were last compared with those of other replicas, in monotonic milliseconds. */
  comparedAt = 0;
  /**
   * True if another node coordinates the collection and this is a standby copy (`standby-collections.ts`).
   */
  isStandby = false;
  /** Callbacks for when loading the local parts succeeds or fails; undefined once it has. */
  waiting: ((error: CodedError | undefined) => void)[] | undefined = [];

  constructor(rowKey: RowKey, collection: Collection, flushes: number) {
    this.rowKey = rowKey;
    this.collection = collection;
    this.flushes = flushes;
  }

  /**
   * Indexes the row of a changed part. It may be older than the indexed one, if this replica failed to store a write, so the
   * parts must then be verified again.
   */
  applyChanged(element: ByteString, row: Row | undefined, isAlive: IsAlive): void {
    if (this.collection.loadPart(element, row, isAlive)) this.timestamp = undefined;
    this.changed.delete(element);
  }

  /** Returns the first `count` changed parts, without iterating over the rest. */
  firstChanged(count: number): ByteString[] {
    const first: ByteString[] = [];
    for (const element of this.changed) if (first.push(element) === count) break;
    return first;
  }
}
