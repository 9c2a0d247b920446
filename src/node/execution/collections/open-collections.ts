/**
 * Maintains the in-memory index of each large collection that this node coordinates or reads: which part holds each
 * value, and their order (`src/rows/layout.ts`). Building it takes one scan of all parts. After that it
 * follows every local row change, whichever node wrote it.
 *
 * The local parts may be stale. The head row, read from a quorum, shows whether they are complete. If not,
 * `part-fetch.ts` compares them with the other replicas and reads those that differ.
 *
 * The wide leader may use a collection that it does not store. It fetches all parts that way, and keeps them in memory.
 */

import type { ByteReader, ByteString } from '../../../base/bytes.ts';
import { CodedError, caught } from '../../../base/errors.ts';
import type { Storage } from '../../../ports/storage.ts';
import { Collection } from '../../../rows/collection.ts';
import { isHeadKey, isRowKey, type RowKey, rowKeyElement, rowKeySlot } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import { seriesOf } from '../../../rows/part.ts';
import { isAliveInPart, type PartLimits } from '../../../rows/parts.ts';
import {
  compareRowTimestamp,
  type Row,
  rowTimestamp,
  TIMESTAMP_NONE,
  type Timestamp,
} from '../../../rows/row.ts';
import { FAMILY_PARTS, writeRefused } from '../../../wire/messages.ts';
import {
  CACHED,
  LIST,
  LIST_CHANGED,
  LIST_REPLY,
  PREPARE,
  PREPARED,
  readListed,
  writeListed,
} from '../../../wire/part-messages.ts';
import type { Link } from '../../cluster/peers/links.ts';
import { CachedCollection, CollectionCache } from './collection-cache.ts';
import {
  type Collections,
  type Head,
  newestOf,
  type PartReader,
  type PendingRows,
  withPending,
} from './collections.ts';
import type { CollectionsLane } from './dependencies.ts';
import { IndexBudget } from './index-budget.ts';
import { IndexHandover } from './index-handover.ts';
import { IndexViews } from './index-views.ts';
import { InternalRedirect } from './internal-redirect.ts';
import { PartFetch } from './part-fetch.ts';
import { NO_ROW, PartScan } from './part-scan.ts';
import { RecentParts } from './recent-parts.ts';
import { IDLE_MS, StandbyCollections } from './standby-collections.ts';

/** The limits on the parts that are read in one event-loop iteration: about a thousand values. */
const partsPerIterationDefault = 64;
const bytesPerIteration = 48 * 1024;
const headsPerIteration = 1000;
/** If more parts than this have changed, they are applied over several iterations. */
const changedMax = 256;
/** How often a collection that may lack parts is compared with the other replicas, in milliseconds. */
const compareAgainMs = 1000;

/** The batch that uses a slot's cached collections, and the calls of `open` that wait for it. */
interface SlotUser {
  readonly batch: object;
  readonly waiting: (() => void)[];
  /** The batch keeps these in memory, even if they are evicted. */
  readonly held: CachedCollection[];
}

export class OpenCollections implements Collections {
  readonly family: number = FAMILY_PARTS;
  readonly #lane: () => CollectionsLane;
  readonly #scanner: PartScan;
  readonly #partsPerIteration: number;
  readonly #cache: CollectionCache;
  readonly #budget: IndexBudget;
  readonly #standbys: StandbyCollections;
  readonly #handover: IndexHandover;
  readonly #views: IndexViews;
  readonly #recent = new RecentParts();
  readonly #users: Map<number, SlotUser> = new Map();
  /** The latest wall time at which cached values may have been expired, in milliseconds. */
  #wallMax = 0;
  onFieldsExpired: Collections['onFieldsExpired'];
  isBeingCopied: Collections['isBeingCopied'];

  /**
   * @param wake schedules a callback at the end of the event-loop iteration
   * @param other those of the node's other lane, whose memory budget and callbacks these share
   */
  constructor(
    lane: () => CollectionsLane,
    storage: Storage,
    wake: () => void,
    limits: PartLimits | undefined,
    other?: OpenCollections,
  ) {
    this.#lane = lane;
    this.#partsPerIteration = limits?.partsPerIteration ?? partsPerIterationDefault;
    this.#cache = new CollectionCache(limits);
    this.#budget = other === undefined ? new IndexBudget(limits?.indexBytesMax) : other.#budget;
    this.onFieldsExpired = other?.onFieldsExpired;
    this.isBeingCopied = other?.isBeingCopied;
    this.#scanner = new PartScan(() => lane().node.replica, storage, wake);
    this.#standbys = new StandbyCollections(lane, this, this.#cache);
    this.#handover = new IndexHandover(lane, this.#cache, this.#standbys);
    this.#views = new IndexViews(lane, this, this.#cache, this.#standbys);
  }

  maySplit(rowKey: RowKey, isLeader: boolean): boolean {
    const lane = this.#lane();
    return isLeader || lane.plans.of(rowKeySlot(rowKey)).selfIsReplica;
  }

  isCached(rowKey: RowKey): boolean {
    return this.#cache.get(rowKey) !== undefined;
  }

  /** Reports that a part row has changed. @param row undefined if storage failed to store the previous change */
  partChanged(rowKey: RowKey, row: Row | undefined): void {
    if (row !== undefined) this.#recent.partChanged(rowKey, row);
    if (this.#cache.isEmpty) return;
    const element = rowKeyElement(rowKey);
    const head = rowKey.slice(0, -element.length);
    const cached = this.#cache.get(head);
    if (row === undefined || (cached !== undefined && this.#isAbandoned(cached))) this.#cache.delete(head);
    else cached?.partChanged(element, row);
  }

  /**
   * Returns true for a small copy with a long backlog. Only its next use would apply that, and a key that is deleted and written
   * again adds new parts to it without limit. Loading the collection again costs no more.
   */
  #isAbandoned(cached: CachedCollection): boolean {
    const { changed, isStandby, waiting } = cached;
    return changed.size > changedMax && isStandby && waiting === undefined && this.#cache.isQuick(cached);
  }

  /**
   * Drops the cache if the clock was set back. Cached collections lack the values that expired by the wrong
   * time, and the next write of a part would remove those on all replicas.
   */
  #checkClock(): void {
    const { wall, limits } = this.#lane().node;
    const now = wall();
    const isSetBack = now < this.#wallMax - limits.clockOffsetMaxMs;
    if (isSetBack) this.#cache.clear();
    if (isSetBack || now > this.#wallMax) this.#wallMax = now;
  }

  /** Makes the asking batch the user of the slot's collections, or else returns their current user. */
  #acquire({ rowKey, batch }: Head): SlotUser | undefined {
    const slot = rowKeySlot(rowKey);
    const user = this.#users.get(slot);
    if (user === undefined && batch !== undefined) this.#users.set(slot, { batch, waiting: [], held: [] });
    return user?.batch === batch ? undefined : user;
  }

  release(slot: number, batch: object): void {
    const user = this.#users.size === 0 ? undefined : this.#users.get(slot);
    if (user?.batch !== batch) return;
    this.#users.delete(slot);
    for (const cached of user.held) this.#budget.release(cached);
    for (const open of user.waiting) open();
  }

  isUsedBy(slot: number, batch: object): boolean {
    return this.#users.get(slot)?.batch === batch;
  }

  getIfLoaded(head: Head, pending?: PendingRows, mayLoad = false): Collection | undefined {
    if (this.#acquire(head) !== undefined) return undefined;
    this.#checkClock();
    const cached = this.#cache.get(head.rowKey) ?? (mayLoad ? this.loadAtOnce(head, pending) : undefined);
    if (cached === undefined || cached.waiting !== undefined || this.#isFarBehind(cached)) return undefined;
    if (!this.#tryFollow(cached, head, pending)) return undefined;
    if (cached.timestamp === undefined || cached.damaged.size > 0) return undefined;
    this.#hold(cached);
    return cached.collection;
  }

  view(rowKey: RowKey, row: Row, bytesMax: number = Number.POSITIVE_INFINITY): Collection | undefined {
    this.#checkClock();
    return this.#views.view(rowKey, row, bytesMax);
  }

  isLoading(rowKey: RowKey): boolean {
    const { now, limits } = this.#lane().node;
    const cached = this.#cache.get(rowKey);
    if (cached === undefined || (cached.waiting === undefined && !cached.isRemote)) return false;
    return now() - cached.advancedAt < limits.requestTimeoutMs / 4;
  }

  /** Returns true if a batch may be reading or changing the collection. */
  isInUse(rowKey: RowKey): boolean {
    return this.#users.has(rowKeySlot(rowKey));
  }

  /** Counts a collection against the budget until the batch that uses its slot ends. */
  #hold(cached: CachedCollection): void {
    const held = this.#users.get(rowKeySlot(cached.rowKey))?.held;
    if (held === undefined || held.includes(cached)) return;
    held.push(cached);
    this.#budget.hold(cached);
  }

  /** Like `follow`, but leaves locally corrupt parts to `PartFetch` instead of throwing. */
  #tryFollow(cached: CachedCollection, head: Head, pending: PendingRows | undefined): boolean {
    try {
      return this.follow(cached, head, pending);
    } catch (error) {
      if (error instanceof CodedError && cached.damaged.size > 0) return true;
      throw error;
    }
  }

  open(
    head: Head,
    pending: PendingRows | undefined,
    reader: PartReader,
    done: (error: CodedError | undefined) => void,
  ): void {
    const user = this.#acquire(head);
    if (user !== undefined) {
      user.waiting.push(() => this.open(head, pending, reader, done));
      return;
    }
    this.#checkClock();
    let cached = this.#cache.get(head.rowKey);
    if (cached !== undefined && cached.waiting === undefined && this.#isFarBehind(cached))
      this.#followChanged(cached, head, pending);
    if (cached === undefined || (cached.waiting === undefined && !this.#tryFollow(cached, head, pending)))
      cached = this.load(head, pending);
    if (!cached.collection.hasParts) {
      // It has expired since the head was read.
      this.evict(head.rowKey);
      done(undefined);
      return;
    }
    cached.isStandby = false;
    new PartFetch(this.#lane(), this, cached, head, pending, reader, done).start();
  }

  /** Returns true if other coordinators have changed more parts than one iteration should apply. */
  #isFarBehind({ changed, isStandby, isRemote, usedAt }: CachedCollection): boolean {
    if (changed.size <= changedMax) return false;
    return isStandby || (!isRemote && this.#lane().node.now() - usedAt > IDLE_MS);
  }

  /** Applies a backlog of changed parts, a few per iteration. Evicts an index that must be reloaded. */
  #followChanged(cached: CachedCollection, { versions }: Head, pending: PendingRows | undefined): void {
    const { rowKey, collection, changed } = cached;
    const { replica, now, wall } = this.#lane().node;
    collection.rollBack(0);
    const isAlive = collection.aliveInParts(versions, replica.visibilityOf(rowKey, wall()));
    if (isAlive === undefined) {
      this.evict(rowKey);
      return;
    }
    cached.setPending(pending);
    cached.waiting = [];
    const step = (): void => {
      cached.advancedAt = now();
      const failure = failureOf(() => {
        for (const element of cached.firstChanged(this.#partsPerIteration, now))
          cached.applyChanged(element, this.#rowOf(cached, element), isAlive);
      });
      if (cached.damaged.size > 0) this.#finishLoading(cached, undefined);
      else if (failure === undefined && changed.size > this.#partsPerIteration) this.#scanner.later(step);
      else this.#finishLoading(cached, failure);
    };
    this.#scanner.later(step);
  }

  /** Ends loading, successfully or not, and wakes the waiters. */
  #finishLoading(cached: CachedCollection, error: CodedError | undefined): void {
    const { waiting } = cached;
    cached.waiting = undefined;
    if (error !== undefined) this.#cache.delete(cached.rowKey);
    else if (this.#cache.has(cached)) this.#cache.set(cached);
    for (const waiter of waiting ?? []) waiter(error);
  }

  /**
   * Applies the changes since the last use. Afterwards, `timestamp` is set if all parts are present.
   * @returns false if the collection must be reloaded
   */
  follow(cached: CachedCollection, head: Head, pending: PendingRows | undefined): boolean {
    if (!this.#update(cached, head, pending)) return false;
    cached.usedAt = this.#lane().node.now();
    cached.isStandby = false;
    return true;
  }

  /** Like `follow`, for a read, which does not wait. It also returns false if the changes are many, and applies those later. */
  catchUp(cached: CachedCollection, head: Head, pending: PendingRows | undefined): boolean {
    if (cached.changed.size <= changedMax) return this.#update(cached, head, pending);
    this.#followChanged(cached, head, pending);
    return false;
  }

  #update(cached: CachedCollection, head: Head, pending: PendingRows | undefined): boolean {
    const { rowKey, collection, changed } = cached;
    const { replica, wall } = this.#lane().node;
    if (!this.#cache.has(cached)) return false;
    this.#cache.delete(rowKey);
    if (cached.isObsolete || head.row === undefined) return false;
    // The fetched rows may include some of an entry that another ballot has superseded.
    if (cached.isRemote && cached.pending !== pending) return false;
    // A restarted batch may have left uncommitted changes.
    collection.rollBack(0);
    const isSameLeader = cached.pending === pending;
    cached.setPending(pending);
    const now = wall();
    const visibility = replica.visibilityOf(rowKey, now);
    // The whole collection has expired. Values that a fast clock timestamped after the expiry survive,
    // scattered among the dead ones.
    if (collection.expireAt !== 0 && collection.expireAt <= now) return false;
    if (collection.mayLackParts && this.#lane().node.now() >= cached.comparedAt + compareAgainMs)
      cached.timestamp = undefined;
    const isSame = cached.timestamp !== undefined && compareRowTimestamp(head.row, cached.timestamp) === 0;
    if (!isSame) {
      cached.timestamp = undefined;
      if (!collection.refresh(head.versions, visibility)) return false;
    }
    this.#cache.set(cached);
    // A leader's own writes are in the index already. Any other pending part comes with a new head row.
    if (!isSame || !isSameLeader)
      for (const key of pending?.pendingParts(rowKey) ?? []) changed.add(key.slice(rowKey.length));
    if (changed.size > 0) {
      const isAlive = isAliveInPart(head.versions, visibility);
      const failure = failureOf(() => {
        for (const element of [...changed])
          cached.applyChanged(element, this.#rowOf(cached, element), isAlive);
      });
      // The index holds only a prefix of a long name, and reads the rest from the name's part. If a part has changed and no
      // longer has a name that the index needed, the index cannot be updated, and the collection is loaded again.
      if (collection.isLost && cached.damaged.size === 0) return false;
      if (failure !== undefined) throw failure;
    }
    if (cached.timestamp === undefined && collection.hasAll(head.versions, visibility)) {
      collection.mayLackParts = false;
      this.complete(cached, head);
    }
    if (cached.timestamp !== undefined) collection.expire(now);
    return true;
  }

  grew(cached: CachedCollection): CodedError | undefined {
    this.#budget.hold(cached);
    const refusal = this.#budget.grew(cached);
    this.#budget.release(cached);
    if (refusal !== undefined) this.evict(cached.rowKey);
    return refusal;
  }

  /** Records that all parts covered by a head row are present. */
  complete(cached: CachedCollection, { row }: Pick<Head, 'row'>): void {
    cached.timestamp = cached.lastTimestamp = rowTimestamp(row!).slice();
  }

  /**
   * Lets the collection read its parts. The callback lives as long as the index, so it is created here and not in `load`. V8
   * gives the closures of one function a shared context, and the callback would retain all that the others in `load` capture.
   */
  #readParts(cached: CachedCollection): void {
    cached.collection.readParts((element) => this.#rowOf(cached, element));
  }

  /** @throws CodedError if the row is corrupt */
  #rowOf(cached: CachedCollection, element: ByteString): Row | undefined {
    const { replica } = this.#lane().node;
    const rowKey = cached.rowKey + element;
    const fetched = cached.fetched.get(element);
    const pending = cached.pending?.pendingRow(rowKey);
    if (cached.isRemote) {
      const row = withPending(replica, rowKey, fetched, pending);
      if (row !== fetched) cached.fetched.set(element, row);
      return row;
    }
    let current: Row | undefined;
    try {
      current = newestOf(replica, rowKey, pending);
    } catch (error) {
      if (cached.fetched.has(element)) return withPending(replica, rowKey, fetched, pending);
      cached.damaged.add(element);
      throw error;
    }
    if (fetched === undefined) return current;
    const row = current === undefined ? fetched : mergeRows(rowKey, current, fetched);
    if (row === current) cached.fetched.delete(element);
    return row;
  }

  wrote(rowKey: RowKey, collection: Collection, rows: ReadonlyMap<RowKey, Row>): void {
    const { expiredFields } = collection;
    if (expiredFields !== 'none') this.onFieldsExpired?.(rowKey, expiredFields === 'last');
    // Only the head row changed.
    if (collection.isClosed) return;
    const cached = this.#cache.get(rowKey);
    // A replaced collection has neither abbreviations nor a score index. Loading builds both in steps.
    const isReplaced = collection.hasAbandonedSeries;
    if (cached?.collection !== collection || !collection.hasParts || isReplaced) {
      this.evict(rowKey);
      return;
    }
    // The replica cannot merge a write into a corrupt part, so the fetched copy must follow it.
    for (const [key, row] of cached.fetched.size > 0 || cached.isRemote ? rows : []) {
      const element = key.slice(rowKey.length);
      if (cached.fetched.has(element) || (cached.isRemote && element !== ''))
        cached.fetched.set(element, row);
    }
    this.#cache.set(cached);
    // Make the next reader verify the parts against the current head row.
    if (collection.isBehind) cached.timestamp = undefined;
    else this.complete(cached, { row: rows.get(rowKey) });
  }

  makeRoom(bytes: number): void {
    this.#cache.makeRoom(bytes);
  }

  evict(rowKey: RowKey): void {
    this.#cache.delete(rowKey);
  }

  /** Returns an entry for the cache, without its parts. */
  #newEntry({ rowKey, versions }: Head, pending: PendingRows | undefined): CachedCollection {
    const { plans } = this.#lane();
    const { limits, replica, wall } = this.#lane().node;
    const collection = new Collection(versions, replica.visibilityOf(rowKey, wall()), limits.parts);
    const cached = new CachedCollection(rowKey, collection, replica.flushes.watch());
    cached.pending = pending;
    cached.isRemote = pending !== undefined && !plans.of(rowKeySlot(rowKey)).selfIsTarget;
    this.#readParts(cached);
    return cached;
  }

  /** Indexes a collection in this iteration if its local parts are few. That saves a request the wait, and a batch its second run. */
  loadAtOnce(head: Head, pending: PendingRows | undefined): CachedCollection | undefined {
    const { plans } = this.#lane();
    const { replica, wall } = this.#lane().node;
    const { rowKey, versions } = head;
    if (!this.#scanner.mayReadAtOnce || !plans.of(rowKeySlot(rowKey)).selfIsTarget) return undefined;
    const cached = this.#newEntry(head, pending);
    const { collection } = cached;
    const [series, ...others] = collection.series;
    if (series === undefined || others.length > 0) return undefined;
    const rows = this.#scanner.readAtOnce(rowKey, series, this.#partsPerIteration, bytesPerIteration);
    if (rows === undefined) return undefined;
    const isAlive = isAliveInPart(versions, replica.visibilityOf(rowKey, wall()));
    const failure = failureOf(() => {
      cached.loadParts(rows, isAlive);
      while (!collection.open());
    });
    if (failure !== undefined || this.grew(cached) !== undefined) return undefined;
    cached.waiting = undefined;
    this.#cache.set(cached);
    return cached;
  }

  /** Loads all local parts, a few per iteration. */
  load(head: Head, pending: PendingRows | undefined): CachedCollection {
    const { replica, wall } = this.#lane().node;
    const { rowKey, versions } = head;
    const cached = this.#newEntry(head, pending);
    const { collection } = cached;
    this.#cache.set(cached);
    const isAlive = isAliveInPart(versions, replica.visibilityOf(rowKey, wall()));
    /** Set if an entry's name was needed, and its row had changed or is damaged. */
    let failure: CodedError | undefined;
    const onScanEnd = (scanError?: CodedError): void => {
      failure ??= scanError;
      failure ??= failureOf(() => collection.open()) ?? (collection.isClosed ? check() : undefined);
      const error = failure;
      if (error === undefined && collection.isClosed) {
        this.#scanner.later(onScanEnd);
        return;
      }
      if (error === undefined) this.#hold(cached);
      this.#budget.release(cached);
      this.#finishLoading(cached, error);
    };
    const check = (): CodedError | undefined => {
      cached.advancedAt = this.#lane().node.now();
      const refusal = failure ?? this.#budget.grew(cached);
      if (refusal === undefined) this.#cache.grew(cached);
      return refusal;
    };
    this.#budget.hold(cached);
    this.#scanner.scan(
      rowKey,
      collection.series,
      { limit: this.#partsPerIteration, bytesMax: bytesPerIteration, headsOnly: false, check },
      (error, entries) => {
        if (error !== undefined) onScanEnd(error);
        else if (entries === undefined) onScanEnd();
        // A remote collection ignores local rows. This node may have some from when it was a replica, and they may be
        // outdated.
        else if (!cached.isRemote) failure ??= failureOf(() => cached.loadParts(entries, isAlive));
      },
    );
    return cached;
  }

  redirectFor(slot: number): InternalRedirect | undefined {
    return this.#standbys.elsewhere(slot);
  }

  isCatchingUp(): boolean {
    return this.#standbys.isCatchingUp();
  }

  isHandedOver(): boolean {
    return this.#handover.isDone();
  }

  tick(now: number): void {
    this.#checkClock();
    this.#standbys.tick(now);
    this.#handover.tick(now);
  }

  livenessChanged(): void {
    this.#standbys.livenessChanged();
  }

  endIteration(): void {
    this.#scanner.endIteration();
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    const { inFlight } = this.#lane().node;
    if (type === CACHED) this.#standbys.announced(link, readHeadKey(reader));
    else if (type === PREPARE) this.#handover.prepare(link, readHeadKey(reader));
    else if (type === PREPARED) this.#handover.prepared(link, readHeadKey(reader));
    else if (type === LIST) this.#list(link, id, reader.u8() === 1, reader.text());
    else if (type === LIST_CHANGED) this.#list(link, id, reader.u8() === 1, reader.text(), reader.u48());
    else if (type === LIST_REPLY) {
      const parts = readListed(reader);
      const request = inFlight.get(id);
      if (request instanceof PartFetch) request.listedBy(link.member.id, parts);
    } else throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
  }

  /** Handles LIST and LIST_CHANGED: sends the timestamps of the local parts of a series. */
  #list(link: Link, id: number, linearizable: boolean, prefix: ByteString, since?: number): void {
    const { plans } = this.#lane();
    const { links, readiness } = this.#lane().node;
    const element = isRowKey(prefix) ? rowKeyElement(prefix) : '';
    if (element === '') throw new CodedError('protocol', 'none', 'a LIST with an invalid series');
    const slot = rowKeySlot(prefix);
    const { generation } = link;
    const answer = (write: (writer: NonNullable<ReturnType<typeof links.writer>>) => void): void => {
      const writer = link.generation === generation ? links.writer(link) : undefined;
      if (writer !== undefined) write(writer);
    };
    if (!plans.of(slot).selfIsTarget || !readiness.mayServeRead(slot, linearizable)) {
      answer((writer) => writeRefused(writer, id, 'unavailable'));
      return;
    }
    const parts: Map<ByteString, Timestamp> = new Map();
    const rowKey = prefix.slice(0, -element.length);
    this.#recent.watch(rowKey);
    if (since !== undefined) {
      answer((writer) =>
        writeListed(writer, id, this.#recent.changedSince(rowKey, seriesOf(element), since)),
      );
      return;
    }
    this.#scanner.scan(
      rowKey,
      [seriesOf(element)],
      { limit: headsPerIteration, headsOnly: true },
      (error, entries) => {
        if (error !== undefined) answer((writer) => writeRefused(writer, id, error.code));
        else if (entries === undefined) answer((writer) => writeListed(writer, id, parts));
        else
          for (const [name, row] of entries)
            parts.set(name, row === NO_ROW ? TIMESTAMP_NONE : rowTimestamp(row).slice());
      },
    );
  }

  /**
   * Keeps the indexes of the partitions that this node still stores. They stay current whichever node coordinates: every
   * change of a local part reaches `partChanged`, and `follow` checks them against the head row before each use.
   *
   * The rows of a partition that has left are deleted without notice, so its indexes go. So do the fetched copies of a
   * partition that has come, since they ignore local rows.
   */
  topologyChanged(): void {
    const { plans } = this.#lane();
    this.#standbys.topologyChanged();
    this.#handover.topologyChanged();
    const moved = this.#cache.all.filter(
      ({ rowKey, isRemote }) => plans.of(rowKeySlot(rowKey)).selfIsTarget === isRemote,
    );
    for (const { rowKey } of moved) this.#cache.delete(rowKey);
    // A request's deadline is extended only while `isLoading` finds its collection in the cache. The requests that wait for
    // these collections would now time out, so they are redirected at once.
    for (const waiter of moved.flatMap(({ waiting }) => waiting?.splice(0) ?? []))
      this.#scanner.later(() =>
        waiter(new InternalRedirect('a large collection has moved while it was loading')),
      );
  }
}

/** @throws CodedError `protocol` */
function readHeadKey(reader: ByteReader): RowKey {
  const rowKey = reader.text();
  if (isRowKey(rowKey) && isHeadKey(rowKey)) return rowKey;
  throw new CodedError('protocol', 'none', 'a message about a collection with an invalid key');
}

function failureOf(work: () => unknown): CodedError | undefined {
  const result = caught(work);
  return result instanceof CodedError ? result : undefined;
}
