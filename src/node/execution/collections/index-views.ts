/**
 * Lets a read use this node's index of a large collection, so that it needs no transaction at the leader.
 *
 * The read has already obtained a head row, in the way that its policy demands. That row identifies one version of the whole
 * collection, because it holds a digest of the parts' timestamps. An index that matches the digest therefore gives the answers
 * that the leader gave at that version. One that does not match is behind or ahead, and the read goes to the leader.
 */

import { CodedError } from '../../../base/errors.ts';
import type { Collection } from '../../../rows/collection.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { compareRowTimestamp, compareRowTimestamps, type Row } from '../../../rows/row.ts';
import { lazyVersionsOfRow } from '../../../rows/siblings.ts';
import type { CachedCollection, CollectionCache } from './collection-cache.ts';
import type { Head, PendingRows } from './collections.ts';
import type { CollectionsLane } from './dependencies.ts';
import { IDLE_MS, type StandbyCollections } from './standby-collections.ts';

/** The subset of `open-collections.ts` that this file needs. */
interface CachedCollections {
  isInUse(rowKey: RowKey): boolean;
  loadAtOnce(head: Head, pending: PendingRows | undefined): CachedCollection | undefined;
  catchUp(cached: CachedCollection, head: Head, pending: PendingRows | undefined): boolean;
}

/** How often reads make an index the most recently used one, in milliseconds. */
const renewalMs = 250;

export class IndexViews {
  readonly #lane: () => CollectionsLane;
  readonly #collections: CachedCollections;
  readonly #cache: CollectionCache;
  readonly #standbys: StandbyCollections;
  /** Reads start one long load at a time, because each takes from the memory that a leader's loads need. */
  #loading: RowKey | undefined = undefined;

  constructor(
    lane: () => CollectionsLane,
    collections: CachedCollections,
    cache: CollectionCache,
    standbys: StandbyCollections,
  ) {
    this.#lane = lane;
    this.#collections = collections;
    this.#cache = cache;
    this.#standbys = standbys;
  }

  /** See `Collections.view`. */
  view(rowKey: RowKey, row: Row, bytesMax: number): Collection | undefined {
    // A batch changes its collections in place, before anything is committed.
    if (this.#collections.isInUse(rowKey) || !this.#lane().plans.of(rowKeySlot(rowKey)).selfIsTarget)
      return undefined;
    const known = this.#cache.get(rowKey);
    if (known !== undefined && this.#isUnchanged(known, row))
      return exceeds(known, bytesMax) ? undefined : lend(known);
    const head = { rowKey, row, versions: lazyVersionsOfRow(row) };
    try {
      const cached = known ?? this.#load(head, bytesMax);
      if (cached === undefined || exceeds(cached, bytesMax) || !this.#matches(cached, head, row))
        return undefined;
      cached.readAt = this.#lane().node.now();
      return lend(cached);
    } catch (error) {
      // A part is corrupt or lost here. The leader reads it from another replica.
      if (error instanceof CodedError) return undefined;
      throw error;
    }
  }

  /** Returns true if `#matches` would find nothing to do, except to renew the index's place in the cache, as a recent read has. */
  #isUnchanged(cached: CachedCollection, row: Row): boolean {
    const { collection, timestamp } = cached;
    const { now } = this.#lane().node;
    if (timestamp === undefined || compareRowTimestamp(row, timestamp) !== 0) return false;
    if (cached.changed.size > 0 || cached.damaged.size > 0 || cached.isObsolete) return false;
    if (cached.waiting !== undefined || cached.isRemote || collection.mayLackParts) return false;
    // The last test also finds uncommitted changes.
    return (
      now() - cached.readAt < renewalMs && collection.expireAt === 0 && !collection.mayHaveExpiringValues
    );
  }

  /** Returns the index if it takes only a moment to build. Otherwise a later read may find it. */
  #load(head: Head, bytesMax: number): CachedCollection | undefined {
    const cached = this.#collections.loadAtOnce(head, undefined);
    if (cached !== undefined) {
      cached.isStandby = true;
      return cached;
    }
    const isBusy = this.#loading !== undefined && this.#cache.get(this.#loading)?.waiting !== undefined;
    if (bytesMax < Number.POSITIVE_INFINITY || isBusy || !this.#cache.hasRoom) return undefined;
    this.#loading = head.rowKey;
    this.#standbys.standBy(head.rowKey);
    return undefined;
  }

  /** Applies the local changes to an index, and returns true if it then has exactly the version of the head row. */
  #matches(cached: CachedCollection, head: Head, row: Row): boolean {
    if (cached.waiting !== undefined || cached.isRemote) return false;
    let { pending } = cached;
    const written = pending?.pendingRow(head.rowKey);
    if (written !== undefined && compareRowTimestamps(written, row) !== 0) {
      // This node has indexed a write as the leader. Taking the index back would cost each later write the same work again. But
      // if no write has followed for long, the node has probably been deposed.
      if (this.#lane().node.now() - cached.usedAt <= IDLE_MS) return false;
      pending = undefined;
    }
    if (!this.#collections.catchUp(cached, head, pending)) return false;
    return cached.timestamp !== undefined && cached.damaged.size === 0 && !cached.collection.mayLackParts;
  }
}

function exceeds({ collection }: CachedCollection, bytesMax: number): boolean {
  return bytesMax < Number.POSITIVE_INFINITY && collection.bytes > bytesMax;
}

function lend({ collection }: CachedCollection): Collection {
  collection.reader = { nameBytesRead: 0, documentBytes: 0 };
  collection.onLost = undefined;
  return collection;
}
