/**
 * Maintains the in-memory index of each large collection that this node coordinates: which part holds each
 * value, and their order (`src/rows/layout.ts`). Building it takes one scan of all parts. After that it
 * follows every local row change, whichever node wrote it.
 *
 * The local parts may be stale. The head row, read from a quorum, shows whether they are complete. If not,
 * `part-fetch.ts` compares them with the other replicas and reads those that differ.
 */

import type { ByteReader, ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Storage } from '../../ports/storage.ts';
import { Collection } from '../../rows/collection.ts';
import { isHeadKey, isRowKey, type RowKey, rowKeyElement, rowKeySlot } from '../../rows/key.ts';
import { mergeRows } from '../../rows/merge.ts';
import { seriesOf } from '../../rows/part.ts';
import { isAliveInPart, type PartLimits } from '../../rows/parts.ts';
import { compareRowStamp, isRowIntact, type Row, rowStamp, STAMP_NONE, type Stamp } from '../../rows/row.ts';
import { FAMILY_PARTS, writeRefused } from '../../wire/messages.ts';
import { KEPT, LIST, LISTED, readListed, writeListed } from '../../wire/part-messages.ts';
import type { Link } from '../peers/links.ts';
import {
  type Collections,
  type Head,
  newestOf,
  type PartReader,
  type Pending,
} from '../shared/collections.ts';
import type { NodeContext } from '../shared/context.ts';
import type { ServedByOther } from '../shared/served-by-other.ts';
import { Kept, KeptTable } from './collection-cache.ts';
import { PartsFlight } from './part-fetch.ts';
import { NO_ROW, PartWalk } from './part-scan.ts';
import { StandbyCollections } from './standby-collections.ts';

/** The number of parts read per event-loop iteration: a few thousand values. */
const partsPerTurn = 24;
const headsPerTurn = 1000;
/** If more parts than this have changed, they are applied over several iterations. */
const changedMax = 96;

export class OpenCollections implements Collections {
  readonly family: number = FAMILY_PARTS;
  readonly #context: () => NodeContext;
  readonly #walker: PartWalk;
  readonly #kept: KeptTable;
  readonly #standbys: StandbyCollections;
  /** The latest wall time at which cached values may have been expired, in milliseconds. */
  #wallMax = 0;
  onLeft: Collections['onLeft'] = undefined;

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(
    context: () => NodeContext,
    storage: Storage,
    wake: () => void,
    limits: PartLimits | undefined,
  ) {
    this.#context = context;
    this.#kept = new KeptTable(limits);
    this.#walker = new PartWalk(() => context().replica, storage, wake);
    this.#standbys = new StandbyCollections(context, this, this.#kept);
  }

  mayPart(rowKey: RowKey): boolean {
    const { replica, plans } = this.#context();
    return !replica.evicts && plans.of(rowKeySlot(rowKey)).selfIsReplica;
  }

  partChanged(rowKey: RowKey, isLost = false): void {
    if (this.#kept.isEmpty) return;
    const element = rowKeyElement(rowKey);
    const head = rowKey.slice(0, -element.length);
    if (isLost) this.#kept.delete(head);
    else this.#kept.get(head)?.changed.add(element);
  }

  /**
   * Drops the cache if the clock was set back. Cached collections lack the values that expired by the wrong
   * time, and the next write of a part would remove those on all replicas.
   */
  #checkClock(): void {
    const { wall, limits } = this.#context();
    const now = wall();
    const isSetBack = now < this.#wallMax - limits.clockOffsetMaxMs;
    if (isSetBack) this.#kept.clear();
    if (isSetBack || now > this.#wallMax) this.#wallMax = now;
  }

  take(head: Head, pending?: Pending): Collection | undefined {
    this.#checkClock();
    const kept = this.#kept.get(head.rowKey);
    if (kept === undefined || kept.waiting !== undefined || isFarBehind(kept)) return undefined;
    if (!this.#isOf(kept, head, pending)) return undefined;
    return kept.stamp === undefined || kept.damaged.size > 0 ? undefined : kept.collection;
  }

  /** Like `follow`, but leaves locally corrupt parts to `PartFetch` instead of throwing. */
  #isOf(kept: Kept, head: Head, pending: Pending | undefined): boolean {
    try {
      return this.follow(kept, head, pending);
    } catch (error) {
      if (error instanceof CodedError && kept.damaged.size > 0) return true;
      throw error;
    }
  }

  open(
    head: Head,
    pending: Pending | undefined,
    reader: PartReader,
    done: (error: CodedError | undefined) => void,
  ): void {
    this.#checkClock();
    let kept = this.#kept.get(head.rowKey);
    if (kept !== undefined && kept.waiting === undefined && isFarBehind(kept))
      this.#followChanged(kept, head, pending);
    if (kept === undefined || (kept.waiting === undefined && !this.#isOf(kept, head, pending)))
      kept = this.load(head, pending);
    if (!kept.collection.hasParts) {
      // It has expired since the head was read.
      this.forget(head.rowKey);
      done(undefined);
      return;
    }
    kept.isStandby = false;
    new PartsFlight(this.#context(), this, kept, head, pending, reader, done).start();
  }

  #use(kept: Kept): void {
    kept.usedAt = this.#context().now();
    kept.isStandby = false;
  }

  /** Applies a backlog of changed parts, a few per iteration. */
  #followChanged(kept: Kept, { versions }: Head, pending: Pending | undefined): void {
    const { rowKey, collection, changed } = kept;
    const { replica, wall } = this.#context();
    const isAlive = isAliveInPart(versions, wall(), replica.flushes.of(rowKey));
    collection.rollBack(0);
    kept.pending = pending;
    kept.waiting = [];
    const step = (): void => {
      let failure: CodedError | undefined;
      try {
        for (const element of kept.firstChanged(partsPerTurn)) {
          collection.lay(element, this.rowOf(kept, element), isAlive);
          changed.delete(element);
        }
      } catch (error) {
        if (!(error instanceof CodedError)) throw error;
        failure = error;
      }
      if (kept.damaged.size > 0) this.#goOn(kept, undefined);
      else if (failure === undefined && changed.size > partsPerTurn) this.#walker.later(step);
      else this.#goOn(kept, failure);
    };
    this.#walker.later(step);
  }

  /** Ends loading, successfully or not, and wakes the waiters. */
  #goOn(kept: Kept, error: CodedError | undefined): void {
    const { waiting } = kept;
    kept.waiting = undefined;
    if (error !== undefined) this.#kept.delete(kept.rowKey);
    else if (this.#kept.has(kept)) this.#kept.set(kept);
    for (const waiter of waiting ?? []) waiter(error);
  }

  /**
   * Applies the changes since the last use. Afterwards, `stamp` is set if all parts are present.
   * @returns false if the collection must be reloaded
   */
  follow(kept: Kept, head: Head, pending: Pending | undefined): boolean {
    const { rowKey, collection, changed } = kept;
    const { replica, wall } = this.#context();
    if (!this.#kept.has(kept)) return false;
    this.#kept.delete(rowKey);
    if (kept.flushes !== replica.flushes.changes || head.row === undefined || collection.isLost) return false;
    // A restarted batch may have left uncommitted changes.
    collection.rollBack(0);
    kept.pending = pending;
    const flushedUpTo = replica.flushes.of(rowKey);
    const now = wall();
    // The whole collection has expired. Values that a fast clock timestamped after the expiry survive,
    // scattered among the dead ones.
    if (collection.expireAt !== 0 && collection.expireAt <= now) return false;
    const isSame = kept.stamp !== undefined && compareRowStamp(head.row, kept.stamp) === 0;
    if (!isSame) {
      kept.stamp = undefined;
      if (!collection.renew(head.versions, now, flushedUpTo)) return false;
    }
    this.#kept.set(kept);
    for (const key of pending?.().keys() ?? []) {
      if (!isHeadKey(key) && key.startsWith(rowKey)) changed.add(key.slice(rowKey.length));
    }
    if (changed.size > 0) {
      const isAlive = isAliveInPart(head.versions, now, flushedUpTo);
      for (const element of [...changed]) {
        collection.lay(element, this.rowOf(kept, element), isAlive);
        changed.delete(element);
      }
    }
    if (!isSame && collection.hasAll(head.versions, now, flushedUpTo)) this.complete(kept, head);
    if (kept.stamp !== undefined) collection.expire(now);
    this.#use(kept);
    return true;
  }

  /** Records that all parts covered by a head row are present. */
  complete(kept: Kept, { row }: Pick<Head, 'row'>): void {
    kept.stamp = rowStamp(row!).slice();
  }

  /** A separate method, because a closure retains every variable that its sibling closures capture. */
  #readParts(kept: Kept): void {
    kept.collection.readParts((element) => this.rowOf(kept, element));
  }

  /** @throws CodedError if the row is corrupt */
  rowOf(kept: Kept, element: ByteString): Row | undefined {
    const { replica } = this.#context();
    const rowKey = kept.rowKey + element;
    const fetched = kept.fetched.get(element);
    let held: Row | undefined;
    try {
      held = newestOf(replica, rowKey, kept.pending?.().get(rowKey));
    } catch (error) {
      if (kept.fetched.has(element)) return fetched;
      kept.damaged.add(element);
      throw error;
    }
    if (fetched === undefined) return held;
    const row = held === undefined ? fetched : mergeRows(rowKey, held, fetched);
    if (row === held) kept.fetched.delete(element);
    return row;
  }

  wrote(rowKey: RowKey, collection: Collection, head: Row): void {
    for (const series of collection.seriesLeft) this.onLeft?.(rowKey, series);
    // Only the head row changed.
    if (collection.isClosed) return;
    const kept = this.#kept.get(rowKey);
    if (kept?.collection !== collection || !collection.hasParts) {
      this.forget(rowKey);
      return;
    }
    // A collection that was cleared and refilled has lost its part reader.
    this.#readParts(kept);
    this.#kept.set(kept);
    // Make the next reader verify the parts against the current head row.
    if (collection.isBehind) kept.stamp = undefined;
    else this.complete(kept, { row: head });
  }

  forget(rowKey: RowKey): void {
    this.#kept.delete(rowKey);
  }

  /** Loads all local parts, a few per iteration. */
  load(head: Head, pending: Pending | undefined): Kept {
    const { limits, replica, wall } = this.#context();
    const { rowKey, versions } = head;
    const flushedUpTo = replica.flushes.of(rowKey);
    const collection = new Collection(versions, wall(), flushedUpTo, limits.parts);
    const kept = new Kept(rowKey, collection, replica.flushes.changes);
    kept.pending = pending;
    this.#readParts(kept);
    this.#kept.set(kept);
    const isAlive = isAliveInPart(versions, wall(), flushedUpTo);
    const over = (error?: CodedError): void => {
      if (error === undefined && !collection.open()) {
        this.#walker.later(over);
        return;
      }
      this.#goOn(kept, error);
    };
    this.#walker.walk(
      rowKey,
      collection.series,
      { limit: partsPerTurn, headsOnly: false },
      (error, entries) => {
        if (error !== undefined) over(error);
        else if (entries === undefined) over();
        else {
          for (const [element, row] of entries) {
            // A corrupt part is read from a quorum later.
            if (isRowIntact(rowKey + element, row)) collection.lay(element, row, isAlive);
            else kept.changed.add(element);
          }
        }
      },
    );
    return kept;
  }

  elsewhere(slot: number): ServedByOther | undefined {
    return this.#standbys.elsewhere(slot);
  }

  tick(now: number): void {
    this.#checkClock();
    this.#standbys.tick(now);
  }

  livenessChanged(): void {
    this.#standbys.livenessChanged();
  }

  endTurn(): void {
    this.#walker.endTurn();
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    const { flights } = this.#context();
    if (type === KEPT) this.#standbys.message(link, reader);
    else if (type === LIST) this.#list(link, id, reader.u8() === 1, reader.text());
    else if (type === LISTED) {
      const parts = readListed(reader);
      const flight = flights.get(id);
      if (flight instanceof PartsFlight) flight.listedBy(link.member.id, parts);
    } else throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
  }

  /** Handles LIST: sends the timestamps of the local parts of a series. */
  #list(link: Link, id: number, isStrict: boolean, prefix: ByteString): void {
    const { links, readiness, plans } = this.#context();
    const element = isRowKey(prefix) ? rowKeyElement(prefix) : '';
    if (element === '') throw new CodedError('protocol', 'none', 'a LIST with an invalid series');
    const slot = rowKeySlot(prefix);
    const { generation } = link;
    const answer = (write: (writer: NonNullable<ReturnType<typeof links.writer>>) => void): void => {
      const writer = link.generation === generation ? links.writer(link) : undefined;
      if (writer !== undefined) write(writer);
    };
    if (!plans.of(slot).selfIsTarget || !readiness.mayAnswer(slot, isStrict)) {
      answer((writer) => writeRefused(writer, id, 'unavailable'));
      return;
    }
    const parts: Map<ByteString, Stamp> = new Map();
    const rowKey = prefix.slice(0, -element.length);
    this.#walker.walk(
      rowKey,
      [seriesOf(element)],
      { limit: headsPerTurn, headsOnly: true },
      (error, entries) => {
        if (error !== undefined) answer((writer) => writeRefused(writer, id, error.code));
        else if (entries === undefined) answer((writer) => writeListed(writer, id, parts));
        else
          for (const [name, row] of entries)
            parts.set(name, row === NO_ROW ? STAMP_NONE : rowStamp(row).slice());
      },
    );
  }

  /** A slot's rows may have moved to other nodes. */
  topologyChanged(): void {
    this.#kept.clear();
    this.#standbys.topologyChanged();
  }
}

function isFarBehind({ isStandby, changed }: Kept): boolean {
  return isStandby && changed.size > changedMax;
}
