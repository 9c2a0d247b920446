/**
 * Keeps warm standby copies of the large collections that another node coordinates.
 *
 * Loading a collection of a million elements takes seconds, which would stall a failover. So the coordinator
 * announces the large collections it uses to the next live replica, which loads them and follows their
 * changes.
 *
 * A restarted node has an empty cache, and lacks the parts that were written meanwhile. The interim coordinator
 * announces its collections to it. The restarted node prolongs its warm-up until it has caught up
 * (`isCatchingUp`), and redirects any leaderless update that reaches it while one of the slot's collections is loading (`redirectFor`).
 */

import { CodedError, caughtOr } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { versionsOfRow } from '../../../rows/siblings.ts';
import { markLane } from '../../../wire/messages.ts';
import { CACHED, writeHeadKey } from '../../../wire/part-messages.ts';
import type { Link } from '../../cluster/peers/links.ts';
import type { CachedCollection, CollectionCache } from './collection-cache.ts';
import { type Head, newestOf, type PendingRows } from './collections.ts';
import type { CollectionsLane } from './dependencies.ts';
import { InternalRedirect } from './internal-redirect.ts';

/** How often a collection is announced, and for how long after its last use, in milliseconds. */
const announceEveryMs = 1000;
const announceForMs = 60_000;
/** A collection counts as in use at a peer for this long after its announcement, in milliseconds. */
const announcementValidMs = 2500;
/**
 * A collection that a peer announces becomes a standby copy after this long without local use, in
 * milliseconds.
 */
export const IDLE_MS = 5000;
/** The most changed parts that are reread per tick. */
const partsPerTick = 8;

const loadingMessage = 'this node is still loading a large collection into memory';

/** The subset of `open-collections.ts` that this file needs. */
interface CachedCollections {
  load(head: Head, pending: PendingRows | undefined): CachedCollection;
  isInUse(rowKey: RowKey): boolean;
}

export class StandbyCollections {
  readonly #lane: () => CollectionsLane;
  readonly #collections: CachedCollections;
  readonly #cache: CollectionCache;
  #announcedAt = 0;
  /** The collections that are being loaded, each with the peer that has it cached. */
  readonly #loading: Map<CachedCollection, NodeId> = new Map();
  /** The collections that peers have in use, each with the time of its latest announcement. */
  readonly #announced: Map<RowKey, number> = new Map();

  constructor(lane: () => CollectionsLane, collections: CachedCollections, cached: CollectionCache) {
    this.#lane = lane;
    this.#collections = collections;
    this.#cache = cached;
  }

  tick(now: number): void {
    // Forget the loads that have ended. Otherwise this map would keep their indexes in memory after the cache has evicted
    // them.
    for (const cached of this.#loading.keys()) if (cached.waiting === undefined) this.#loading.delete(cached);
    for (const [rowKey, at] of this.#announced) {
      const cached = this.#cache.get(rowKey);
      if (now - at > announcementValidMs) this.#announced.delete(rowKey);
      else if (cached?.isStandby && cached.changed.size > 0) this.#followSome(cached);
    }
    if (this.#cache.isEmpty) return;
    for (const cached of this.#cache.slow) {
      if (cached.isStandby && cached.changed.size > 0 && !this.#announced.has(cached.rowKey))
        this.#followSome(cached);
    }
    if (now - this.#announcedAt < announceEveryMs) return;
    this.#announcedAt = now;
    for (const cached of this.active(now)) this.#announce(cached, this.#standbysOf(cached));
  }

  /** Returns the collections that are slow to load, and that this node has used lately. */
  active(now: number): readonly CachedCollection[] {
    return [...this.#cache.slow].filter(
      ({ isStandby, usedAt, readAt }) => !isStandby && now - Math.max(usedAt, readAt) < announceForMs,
    );
  }

  /** Announces on the next tick, since the coordinator or its successor may have changed. */
  livenessChanged(): void {
    this.#announcedAt = -announceEveryMs;
  }

  /** Returns the peers among the first two live replicas: the coordinator and its successor. */
  #standbysOf({ rowKey, pending }: CachedCollection): readonly NodeId[] {
    const { plans, groups, scope } = this.#lane();
    const { links, self } = this.#lane().node;
    const slot = rowKeySlot(rowKey);
    const live =
      pending !== undefined
        ? groups.directory.leadersOf(scope, slot)
        : plans.of(slot).replicas.filter((id) => links.isLive(id));
    return live.slice(0, 2).filter((id) => id !== self);
  }

  #announce({ rowKey, waiting }: CachedCollection, peers: readonly NodeId[]): void {
    if (waiting !== undefined) return;
    for (const id of peers) {
      const writer = this.#lane().node.links.writerTo(id);
      if (writer !== undefined) writeHeadKey(markLane(writer, this.#lane().scope), CACHED, rowKey);
    }
  }

  /** Handles CACHED: a peer announces a collection that it has cached. */
  announced(link: Link, rowKey: RowKey): void {
    const { plans } = this.#lane();
    const { now } = this.#lane().node;
    const { selfIsReplica, replicas } = plans.of(rowKeySlot(rowKey));
    const mayCache = this.#cache.hasRoom && selfIsReplica;
    if (!mayCache && this.#cache.get(rowKey) === undefined) return;
    this.#announced.set(rowKey, now());
    const cached = this.standBy(rowKey);
    const peer = link.member.id;
    // While this node loads the collection, it redirects updates to the peer that has it cached. A former replica goes on
    // announcing the collections that it used last, but origins no longer try it, so a redirect would not help.
    if (cached?.waiting === undefined || !replicas.includes(peer)) return;
    this.#loading.set(cached, peer);
    for (const waiter of cached.waiting.splice(0)) waiter(new InternalRedirect(loadingMessage));
  }

  /** Starts to load a collection, or makes its index a standby copy if this node no longer uses it. */
  standBy(rowKey: RowKey): CachedCollection | undefined {
    const cached = this.#cache.get(rowKey);
    if (cached === undefined) return this.#startLoading(rowKey);
    if (cached.waiting === undefined && this.#lane().node.now() - cached.usedAt > IDLE_MS)
      cached.isStandby = true;
    return cached;
  }

  #startLoading(rowKey: RowKey): CachedCollection | undefined {
    const { replica } = this.#lane().node;
    if (replica.isDamaged(rowKey)) return undefined;
    const row = newestOf(replica, rowKey, undefined);
    const cached = this.#collections.load({ rowKey, row, versions: versionsOfRow(row) }, undefined);
    if (!cached.collection.hasParts) {
      this.#cache.delete(rowKey);
      return undefined;
    }
    cached.isStandby = true;
    return cached;
  }

  /** Applies some of the changed parts, so that few remain at failover. */
  #followSome(cached: CachedCollection): void {
    const { replica, now, wall } = this.#lane().node;
    const { rowKey, collection } = cached;
    // Only the next batch may roll back uncommitted changes: the batch that made them may still be running.
    if (cached.waiting !== undefined || collection.changes > 0 || this.#collections.isInUse(rowKey)) return;
    try {
      const head = newestOf(replica, rowKey, undefined);
      const isAlive = collection.aliveInParts(versionsOfRow(head), replica.visibilityOf(rowKey, wall()));
      if (isAlive === undefined) {
        this.#cache.delete(rowKey);
        return;
      }
      for (const element of cached.firstChanged(partsPerTick, now))
        cached.applyChanged(element, newestOf(replica, rowKey + element, undefined), isAlive);
      this.#cache.grew(cached);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      // A part is corrupt. The next command that needs the collection repairs it.
      cached.isStandby = false;
    }
  }

  /** See `Collections.isCatchingUp`. */
  isCatchingUp(): boolean {
    return [...this.#announced.keys()].some((rowKey) => !this.#isComplete(rowKey));
  }

  /** Returns true if the index has all parts that the local head row covers. Hints bring the missing ones. */
  #isComplete(rowKey: RowKey): boolean {
    const { replica, wall } = this.#lane().node;
    const cached = this.#cache.get(rowKey);
    if (cached === undefined || cached.waiting !== undefined) return false;
    return caughtOr(() => {
      const versions = versionsOfRow(newestOf(replica, rowKey, undefined));
      return cached.collection.hasAll(versions, replica.visibilityOf(rowKey, wall()));
    }, false);
  }

  /** See `Collections.redirectFor`. */
  elsewhere(slot: number): InternalRedirect | undefined {
    if (this.#loading.size === 0) return undefined;
    for (const [cached, peer] of this.#loading) {
      if (
        cached.waiting !== undefined &&
        rowKeySlot(cached.rowKey) === slot &&
        this.#lane().node.links.isLive(peer)
      )
        return new InternalRedirect(loadingMessage);
    }
    return undefined;
  }

  topologyChanged(): void {
    this.#loading.clear();
  }
}
