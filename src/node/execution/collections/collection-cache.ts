/**
 * The in-memory cache of large collections (`open-collections.ts`), and its entries.
 *
 * It is LRU, bounded by the heap bytes of the indexes. Collections that are quick to load have their own list, with at
 * most a third of the bytes, so that many small ones cannot evict all the others.
 */

import type { ByteString } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import type { Collection } from '../../../rows/collection.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { IsAlive } from '../../../rows/layout.ts';
import { PART_LIMITS, type PartLimits } from '../../../rows/parts.ts';
import { isRowIntact, type Row, rowTimestamp, type Timestamp } from '../../../rows/row.ts';
import type { PendingRows } from './collections.ts';

const cachedBytesDefault = 600_000_000;
/** The minimum weight of a collection, in bytes, to account for its head row. */
const weightMin = 50_000;
const changedSliceMs = 5;

function weightOf({ heapBytes }: CachedCollection): number {
  return Math.max(weightMin, heapBytes);
}

/** An LRU list. The most recently used entry is last. */
class LruList {
  readonly all: Map<RowKey, CachedCollection> = new Map();
  bytes = 0;

  add(cached: CachedCollection): void {
    cached.weight = 0;
    this.all.set(cached.rowKey, cached);
    this.reweigh(cached);
  }

  reweigh(cached: CachedCollection): void {
    this.bytes += weightOf(cached) - cached.weight;
    cached.weight = weightOf(cached);
  }

  /** Evicts entries other than `kept` until the list fits. */
  trim(bytesMax: number, kept?: CachedCollection): void {
    for (const oldest of this.all.values()) {
      if (this.bytes <= bytesMax) return;
      // Requests wait for a collection that is loading, and evicting one that a batch holds would free nothing.
      if (oldest !== kept && oldest.waiting === undefined && !oldest.isHeld) this.delete(oldest.rowKey);
    }
  }

  delete(rowKey: RowKey): void {
    this.bytes -= this.all.get(rowKey)?.weight ?? 0;
    this.all.delete(rowKey);
  }

  clear(): void {
    this.bytes = 0;
    this.all.clear();
  }
}

export class CollectionCache {
  readonly #slowBytes: number;
  readonly #bytesMax: number;
  readonly #slow: LruList = new LruList();
  readonly #quick: LruList = new LruList();

  constructor({ standbyBytes, cachedBytesMax = cachedBytesDefault }: PartLimits = PART_LIMITS) {
    this.#slowBytes = standbyBytes;
    this.#bytesMax = cachedBytesMax;
  }

  get isEmpty(): boolean {
    return this.#slow.bytes + this.#quick.bytes === 0;
  }

  /** The collections that are slow to load. */
  get slow(): Iterable<CachedCollection> {
    return this.#slow.all.values();
  }

  get all(): readonly CachedCollection[] {
    return [...this.#quick.all.values(), ...this.slow];
  }

  /** True if there is room for another standby copy. */
  get hasRoom(): boolean {
    return this.#slow.bytes < this.#bytesMax / 3;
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

  isQuick({ rowKey }: CachedCollection): boolean {
    return this.#quick.all.has(rowKey);
  }

  /** Inserts an entry as the most recently used, with its current size. May evict others. */
  set(cached: CachedCollection): void {
    this.delete(cached.rowKey);
    this.#listOf(cached).add(cached);
    this.#trim(cached);
  }

  /** See `Collections.makeRoom`. */
  makeRoom(bytes: number): void {
    this.#quick.trim(this.#bytesMax - bytes - this.#slow.bytes);
    this.#slow.trim(this.#bytesMax - bytes - this.#quick.bytes);
  }

  #trim(kept: CachedCollection): void {
    this.#quick.trim(this.#bytesMax / 3, kept);
    this.#slow.trim(this.#bytesMax - this.#quick.bytes, kept);
  }

  /** Accounts for an entry that has grown without being used, as a standby copy does. May evict others. */
  grew(cached: CachedCollection): void {
    if (weightOf(cached) <= cached.weight || !this.has(cached)) return;
    const list = this.#listOf(cached);
    if (!list.all.has(cached.rowKey)) this.set(cached);
    else {
      list.reweigh(cached);
      this.#trim(cached);
    }
  }

  #listOf({ collection }: CachedCollection): LruList {
    return collection.bytes < this.#slowBytes ? this.#quick : this.#slow;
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
  readonly #isFlushed: () => boolean;
  /**
   * The timestamp of the head row whose parts are known to be all present; undefined until that is verified.
   */
  timestamp: Timestamp | undefined = undefined;
  /** The latest value of `timestamp` other than undefined. */
  lastTimestamp: Timestamp | undefined = undefined;
  /** Parts whose rows have changed. */
  readonly changed: Set<ByteString> = new Set();
  /** Rows from quorum reads, or written on top of those, that this replica has not stored yet. */
  readonly fetched: Map<ByteString, Row | undefined> = new Map();
  /** Parts that are corrupt locally and have not been read from a quorum yet. */
  readonly damaged: Set<ByteString> = new Set();
  pending: PendingRows | undefined = undefined;
  /** True if this node does not store the collection, so that `fetched` holds all its parts. */
  isRemote = false;
  /** The bytes that the cache counts for it. */
  weight = 0;
  /** True while `IndexBudget` counts it. */
  isHeld = false;
  /** When a batch last used it, and when a read last viewed it (`index-views.ts`), in monotonic milliseconds. */
  usedAt: number = Number.NEGATIVE_INFINITY;
  readAt: number = Number.NEGATIVE_INFINITY;
  /** When its load last advanced, in monotonic milliseconds. */
  advancedAt = 0;
  /** When its parts were last compared with those of other replicas, in monotonic milliseconds. */
  comparedAt = 0;
  /**
   * True if no batch of this node uses the collection, so that this is a copy for a failover (`standby-collections.ts`) or for reads.
   */
  isStandby = false;
  /** Callbacks for when loading the local parts succeeds or fails; undefined once it has. */
  waiting: ((error: CodedError | undefined) => void)[] | undefined = [];

  /** @param isFlushed tells whether there has been a flush since the entry was created */
  constructor(rowKey: RowKey, collection: Collection, isFlushed: () => boolean) {
    this.rowKey = rowKey;
    this.collection = collection;
    this.#isFlushed = isFlushed;
  }

  /** True if the index cannot be brought up to date, and must be loaded again. */
  get isObsolete(): boolean {
    return this.#isFlushed() || this.collection.isLost;
  }

  get heapBytes(): number {
    return this.collection.indexBytes + (this.isRemote ? this.collection.bytes : 0);
  }

  /**
   * Sets the pending rows of the collection's next user, which may be a batch without a leader or, after a membership change,
   * the leader of another group. The index may contain writes that the previous leader has not committed. Their parts are
   * marked as changed, so that they are read again and the next user does not see those writes.
   */
  setPending(pending: PendingRows | undefined): void {
    if (pending === this.pending) return;
    for (const key of this.pending?.pendingParts(this.rowKey) ?? [])
      this.changed.add(key.slice(this.rowKey.length));
    this.pending = pending;
  }

  /** Indexes rows of a scan. A corrupt one is read from a quorum later. */
  loadParts(rows: readonly (readonly [element: ByteString, row: Row])[], isAlive: IsAlive): void {
    for (const [element, row] of rows) {
      if (isRowIntact(this.rowKey + element, row)) this.collection.loadPart(element, row, isAlive);
      else this.changed.add(element);
    }
  }

  /** Notes a new local row of a part. The index already has those that this node wrote. */
  partChanged(element: ByteString, row: Row): void {
    const isLocal = this.fetched.size === 0 && this.damaged.size === 0;
    if (!isLocal || !this.collection.hasPart(element, rowTimestamp(row))) this.changed.add(element);
  }

  /**
   * Indexes the row of a changed part. It may be older than the indexed one, if this replica failed to store a write, so the
   * parts must then be verified again.
   */
  applyChanged(element: ByteString, row: Row | undefined, isAlive: IsAlive): void {
    if (this.collection.loadPart(element, row, isAlive)) this.timestamp = undefined;
    this.changed.delete(element);
  }

  /**
   * Yields the first `count` changed parts, or fewer once the caller has spent `changedSliceMs` on them.
   * @param now returns monotonic milliseconds
   */
  *firstChanged(count: number, now: () => number): Generator<ByteString> {
    const end = now() + changedSliceMs;
    let left = count;
    for (const element of this.changed) {
      yield element;
      if (--left === 0 || now() >= end) return;
    }
  }
}
