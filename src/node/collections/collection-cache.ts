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
import { PART_LIMITS, type PartLimits } from '../../rows/parts.ts';
import type { Row, Stamp } from '../../rows/row.ts';
import type { Pending } from '../shared/collections.ts';

/** The capacity of the list of slow collections, in values. The other list has half as much. */
const valuesKeptDefault = 4_000_000;
/** The minimum weight of a collection, in values, to account for its head row and its index of parts. */
const valuesMin = 500;

/** An LRU list. The most recently used entry is last. */
class KeptList {
  readonly all: Map<RowKey, Kept> = new Map();
  readonly valuesMax: number;
  values = 0;

  constructor(valuesMax: number) {
    this.valuesMax = valuesMax;
  }

  add(kept: Kept): void {
    kept.values = Math.max(valuesMin, kept.collection.size);
    this.values += kept.values;
    this.all.set(kept.rowKey, kept);
    if (this.values <= this.valuesMax) return;
    for (const oldest of this.all.values()) {
      // Never evict a collection that is still loading: requests wait for it.
      if (this.values <= this.valuesMax || oldest === kept || oldest.waiting !== undefined) return;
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

export class KeptTable {
  readonly #slowBytes: number;
  readonly #slow: KeptList;
  readonly #quick: KeptList;

  constructor({ standbyBytes, valuesKept = valuesKeptDefault }: PartLimits = PART_LIMITS) {
    this.#slowBytes = standbyBytes;
    this.#slow = new KeptList(valuesKept);
    this.#quick = new KeptList(valuesKept / 2);
  }

  get isEmpty(): boolean {
    return this.#slow.values + this.#quick.values === 0;
  }

  /** The collections that are slow to load. */
  get slow(): Iterable<Kept> {
    return this.#slow.all.values();
  }

  /** True if there is room for another standby copy. */
  get hasRoom(): boolean {
    return this.#slow.values < this.#slow.valuesMax / 2;
  }

  get(rowKey: RowKey): Kept | undefined {
    return this.#quick.all.get(rowKey) ?? this.#slow.all.get(rowKey);
  }

  /**
   * Returns true if the entry is still cached. An evicted entry has missed changes, and must never be used
   * again.
   */
  has(kept: Kept): boolean {
    return this.get(kept.rowKey) === kept;
  }

  /** Inserts an entry as the most recently used, with its current size. May evict others. */
  set(kept: Kept): void {
    this.delete(kept.rowKey);
    (kept.collection.bytes < this.#slowBytes ? this.#quick : this.#slow).add(kept);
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
export class Kept {
  readonly rowKey: RowKey;
  readonly collection: Collection;
  /** The count of flush mark changes when the entry was created. */
  readonly flushes: number;
  /**
   * The timestamp of the head row whose parts are known to be all present; undefined until that is verified.
   */
  stamp: Stamp | undefined = undefined;
  /** Parts whose rows have changed. */
  readonly changed: Set<ByteString> = new Set();
  /** Rows from quorum reads that this replica has not stored yet. */
  readonly fetched: Map<ByteString, Row | undefined> = new Map();
  /** Parts that are corrupt locally and have not been read from a quorum yet. */
  readonly damaged: Set<ByteString> = new Set();
  pending: Pending | undefined = undefined;
  /** The entry's weight in the cache. */
  values = 0;
  /** When a request last used it, in monotonic milliseconds. */
  usedAt: number = Number.NEGATIVE_INFINITY;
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

  /** Returns the first `count` changed parts, without iterating over the rest. */
  firstChanged(count: number): ByteString[] {
    const first: ByteString[] = [];
    for (const element of this.changed) if (first.push(element) === count) break;
    return first;
  }
}
