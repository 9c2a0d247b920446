/**
 * In-memory indexes of a stream's pending entries, which are stored only in ID order. They are built on first use, and follow
 * the changes of the collection from then on, so that a command visits only the pending entries that it needs.
 */

import type { ByteString } from '../base/bytes.ts';
import { SortedList } from '../base/sorted-list.ts';
import { STEP_ITEMS, type Steps } from '../base/steps.ts';
import type { DerivedIndex } from './entry-index.ts';
import {
  groupOfPendingName,
  ID_MIN,
  idOfName,
  type PendingEntry,
  type Stream,
  type StreamId,
} from './stream.ts';

/** The heap bytes of an indexed pending entry, and of a bare ID. */
const pendingIndexBytes = 240;
const idIndexBytes = 64;

type IsBefore<T> = (one: T, other: T) => boolean;

/** A set in an order in which no two items are equal. */
class OrderedSet<T> {
  readonly #list: SortedList<T> = new SortedList();
  readonly #isBefore: IsBefore<T>;

  constructor(isBefore: IsBefore<T>) {
    this.#isBefore = isBefore;
  }

  get size(): number {
    return this.#list.size;
  }

  add(item: T): void {
    // Most items come in order, and then need only one comparison.
    const last = this.#list.at(-1);
    const isLast = last === undefined || this.#isBefore(last, item);
    const spot = this.#list.find(isLast ? () => true : (other) => this.#isBefore(other, item));
    if (this.#list.get(spot) !== item) this.#list.insert(spot, item);
  }

  delete(item: T): boolean {
    const spot = this.#list.find((other) => this.#isBefore(other, item));
    if (this.#list.get(spot) !== item) return false;
    this.#list.remove(spot);
    return true;
  }

  /** Returns the first item that is not skipped. @param isSkipped true for a prefix of the items */
  first(isSkipped: (item: T) => boolean = () => false): T | undefined {
    return this.#list.get(this.#list.find(isSkipped));
  }

  /** @param isCounted true for a prefix of the items */
  count(isCounted: (item: T) => boolean): number {
    return this.#list.rankOf(this.#list.find(isCounted));
  }
}

const isEarlier: IsBefore<PendingEntry> = (one, other) =>
  one.deliveredAt < other.deliveredAt || (one.deliveredAt === other.deliveredAt && one.id < other.id);

const isBeforeByConsumer: IsBefore<PendingEntry> = (one, other) =>
  one.consumer < other.consumer || (one.consumer === other.consumer && one.id < other.id);

/**
 * One consumer group's pending entries by delivery time and by consumer. An entry that changes leaves the index, and returns with the
 * next `update`. A caller can therefore change entries while it visits them, and meets each once.
 */
export class PendingIndex {
  readonly #byId: Map<StreamId, PendingEntry> = new Map();
  readonly #byConsumer = new OrderedSet(isBeforeByConsumer);
  readonly #byTime = new OrderedSet(isEarlier);
  /** Those that `oldestClaimable` has found deleted from the stream. They stay pending, and would otherwise be passed every time. */
  readonly #deletedByTime = new OrderedSet(isEarlier);
  /** The entries that have changed since they were read. */
  readonly #unread: Set<StreamId> = new Set();
  /** The first scan has read the entries below this ID. Undefined once it has read all. */
  #scanFrom: StreamId | undefined = ID_MIN;

  get bytes(): number {
    return this.#byId.size * pendingIndexBytes + this.#unread.size * idIndexBytes;
  }

  pendingChanged(id: StreamId, exists: boolean): void {
    if (this.#scanFrom !== undefined && id >= this.#scanFrom) return;
    const before = this.#byId.get(id);
    if (before !== undefined) {
      this.#byId.delete(id);
      this.#byConsumer.delete(before);
      if (!this.#byTime.delete(before)) this.#deletedByTime.delete(before);
    }
    if (exists) this.#unread.add(id);
    else this.#unread.delete(id);
  }

  /** A deleted entry returns with a rollback, and a missing one may arrive from another replica. */
  entryAdded(id: StreamId): void {
    const pending = this.#deletedByTime.size === 0 ? undefined : this.#byId.get(id);
    if (pending !== undefined && this.#deletedByTime.delete(pending)) this.#byTime.add(pending);
  }

  /** Reads the entries that the index lacks. If it is abandoned or throws, the next call goes on from there. */
  *update(stream: Stream, group: ByteString): Steps<void> {
    while (this.#scanFrom !== undefined) {
      const page = stream.pendingPage(group, this.#scanFrom, STEP_ITEMS);
      for (const pending of page) this.#add(pending);
      this.#scanFrom = page.length < STEP_ITEMS ? undefined : `${page.at(-1)!.id}\0`;
      if (this.#scanFrom !== undefined) yield;
    }
    let count = 0;
    for (const id of this.#unread) {
      const pending = stream.pendingOf(group, id);
      if (pending !== undefined) this.#add(pending);
      this.#unread.delete(id);
      if (++count % STEP_ITEMS === 0) yield;
    }
  }

  #add(pending: PendingEntry): void {
    this.#byId.set(pending.id, pending);
    this.#byConsumer.add(pending);
    this.#byTime.add(pending);
  }

  /** Returns the pending entry that was delivered first, among those that the stream still has. */
  *oldestClaimable(stream: Stream): Steps<PendingEntry | undefined> {
    for (let count = 1; ; count++) {
      const pending = this.#byTime.first();
      if (pending === undefined || stream.range(pending.id, pending.id, 1).length > 0) return pending;
      this.#byTime.delete(pending);
      this.#deletedByTime.add(pending);
      if (count % STEP_ITEMS === 0) yield;
    }
  }

  /** Counts the entries that were delivered at or before a time. */
  countDeliveredBy(wall: number): number {
    const isCounted = ({ deliveredAt }: PendingEntry): boolean => deliveredAt <= wall;
    return this.#byTime.count(isCounted) + this.#deletedByTime.count(isCounted);
  }

  /** Lazily yields a consumer's entries from an ID on. */
  *ofConsumer(consumer: ByteString, from: StreamId): Generator<PendingEntry> {
    for (let id = from; ;) {
      const next = this.#byConsumer.first(
        (one) => one.consumer < consumer || (one.consumer === consumer && one.id < id),
      );
      if (next?.consumer !== consumer) return;
      yield next;
      id = `${next.id}\0`;
    }
  }

  /** Returns the number of entries of each consumer that has any, in the order of their names. */
  countsByConsumer(): Map<ByteString, number> {
    const counts: Map<ByteString, number> = new Map();
    let before = 0;
    for (let next = this.#byConsumer.first(); next !== undefined;) {
      const { consumer } = next;
      const isPassed = (one: PendingEntry): boolean => one.consumer <= consumer;
      const end = this.#byConsumer.count(isPassed);
      counts.set(consumer, end - before);
      before = end;
      next = this.#byConsumer.first(isPassed);
    }
    return counts;
  }
}

/**
 * Remembers which entries a trim has found pending, so that the next trim need not visit them. Every entry up to `#last` is
 * pending in some consumer group, or its ID is among the candidates.
 */
export class PendingPrefix {
  #last: StreamId = ID_MIN;
  readonly #candidates: OrderedSet<StreamId> = new OrderedSet((one, other) => one < other);

  get bytes(): number {
    return this.#candidates.size * idIndexBytes;
  }

  /** Reports that an entry may not be pending in any consumer group. */
  release(id: StreamId): void {
    if (id <= this.#last) this.#candidates.add(id);
  }

  /** Returns the lowest ID above `after` whose entry may not be pending. The caller must `settle` it before it goes on. */
  next(stream: Stream, after: StreamId): StreamId | undefined {
    return this.#candidates.first((id) => id <= after) ?? stream.idAbove(this.#last);
  }

  /** @param isCandidate an entry with the ID remains, and is not pending */
  settle(id: StreamId, isCandidate: boolean): void {
    if (id > this.#last) this.#last = id;
    if (isCandidate) this.#candidates.add(id);
    else this.#candidates.delete(id);
  }
}

class StreamIndex implements DerivedIndex {
  readonly groups: Map<ByteString, PendingIndex> = new Map();
  prefix: PendingPrefix | undefined = undefined;

  get bytes(): number {
    let bytes = this.prefix?.bytes ?? 0;
    for (const index of this.groups.values()) bytes += index.bytes;
    return bytes;
  }

  changed(name: ByteString, exists: boolean): void {
    if (name[0] === 'p') {
      this.groups.get(groupOfPendingName(name))?.pendingChanged(idOfName(name), exists);
      if (!exists) this.prefix?.release(idOfName(name));
    } else if (name[0] === 'e' && exists) {
      const id = idOfName(name);
      for (const index of this.groups.values()) index.entryAdded(id);
      this.prefix?.release(id);
    } else if (name[0] === 'g' && !exists) {
      this.groups.delete(name.slice(1));
      // After a network partition, pending entries may outlast their consumer group, and keep nothing.
      this.prefix = undefined;
    }
  }
}

function indexOf({ values }: Stream): StreamIndex {
  const index = values.derivedIndex instanceof StreamIndex ? values.derivedIndex : new StreamIndex();
  values.derivedIndex = index;
  return index;
}

/** Returns the current index of a consumer group, which must exist. */
export function* pendingIndexOf(stream: Stream, group: ByteString): Steps<PendingIndex> {
  const { groups } = indexOf(stream);
  const index = groups.getOrInsertComputed(group, () => new PendingIndex());
  yield* index.update(stream, group);
  return index;
}

export function pendingPrefixOf(stream: Stream): PendingPrefix {
  const index = indexOf(stream);
  index.prefix ??= new PendingPrefix();
  return index.prefix;
}
