/**
 * The in-memory index of a collection's entries: by name, and on demand by score, hash, full name or bucket. A write replaces an
 * entry instead of modifying it, so that a rollback can restore the old one.
 */

import { type ByteString, readF64, writeF64 } from '../base/bytes.ts';
import { MergeSort } from '../base/merge-sort.ts';
import { type ListPosition, SortedList } from '../base/sorted-list.ts';
import { forEachInSteps, mapInSteps, type Steps, sortInSteps } from '../base/steps.ts';
import { hashOfEntry } from './abbreviations.ts';
import type { Entry, NamedValue } from './part.ts';

export function scoreOfValue({ value }: NamedValue): number {
  return readF64(value, 0);
}

export function valueOfScore(score: number): NamedValue {
  const value = new Uint8Array(8);
  writeF64(value, 0, score);
  return { value, expireAt: 0 };
}

/** Returns the score of a sorted set member. */
export function scoreOfEntry({ value }: Entry): number {
  return typeof value === 'number' ? value : scoreOfValue(value!);
}

/** Returns true if the first entry sorts before the second. */
export type IsBefore = (one: Entry, other: Entry) => boolean;

/** The orders that depend on full names. */
export interface EntryOrders {
  readonly byFullName: IsBefore;
  readonly byScore: IsBefore;
}

export function ordersOf(byFullName: IsBefore): EntryOrders {
  const byScore: IsBefore = (one, other) => {
    const a = scoreOfEntry(one);
    const b = scoreOfEntry(other);
    return a < b || (a === b && byFullName(one, other));
  };
  return { byFullName, byScore };
}

/** For an index without abbreviations. */
export const PLAIN_ORDERS: EntryOrders = ordersOf((one, other) => one.name < other.name);

/** Orders by hash, then by name. */
const isBeforeByHash: IsBefore = (one, other) => {
  const a = hashOfEntry(one);
  const b = hashOfEntry(other);
  return a < b || (a === b && one.name < other.name);
};

/** An order by a function of the name, then by name. Only for an index without abbreviations. */
export interface Bucketing {
  bucketOf(name: ByteString): ByteString;
  readonly isBefore: IsBefore;
}

export function bucketingBy(bucketOf: Bucketing['bucketOf']): Bucketing {
  const isBefore: IsBefore = (one, other) => {
    const a = bucketOf(one.name);
    const b = bucketOf(other.name);
    return a < b || (a === b && one.name < other.name);
  };
  return { bucketOf, isBefore };
}

/** Orders the positions of entries by a number for each. The entries are in name order, so no names need comparing. */
function byNumber(numbers: Float64Array): (a: number, b: number) => number {
  return (a, b) => (numbers[a]! < numbers[b]! ? -1 : numbers[a] === numbers[b] ? a - b : 1);
}

/** @param entries in name order, none abbreviated */
function sortedByScore(entries: readonly Entry[]): Entry[] {
  const indexes = Uint32Array.from(entries.keys()).sort(byNumber(Float64Array.from(entries, scoreOfEntry)));
  return Array.from(indexes, (index) => entries[index]!);
}

function comparing(isBefore: IsBefore): (one: Entry, other: Entry) => number {
  return (one, other) => (isBefore(one, other) ? -1 : 1);
}

function* sortedByFullName(
  entries: Entry[],
  isBefore: IsBefore,
  pinTies: (entries: readonly Entry[]) => Steps<void>,
): Steps<Entry[]> {
  yield* pinTies(entries);
  return yield* sortInSteps(entries, comparing(isBefore));
}

/** @param entries in name order */
function* sortedByHash(entries: readonly Entry[]): Steps<Entry[]> {
  const hashes = new Float64Array(entries.length);
  const unsorted = yield* mapInSteps(entries, (entry, index) => {
    hashes[index] = hashOfEntry(entry);
    return index;
  });
  const indexes = yield* sortInSteps(unsorted, byNumber(hashes));
  return yield* mapInSteps(indexes, (index) => entries[index]!);
}

/** @param entries in name order; overwritten with the result */
function* sortedByBucket(entries: Entry[], bucketOf: Bucketing['bucketOf']): Steps<Entry[]> {
  const buckets: Map<ByteString, Entry[]> = new Map();
  yield* forEachInSteps(entries, (entry) => {
    const bucket = bucketOf(entry.name);
    if (buckets.get(bucket)?.push(entry) === undefined) buckets.set(bucket, [entry]);
  });
  let at = 0;
  for (const bucket of [...buckets.keys()].sort()) {
    yield* forEachInSteps(buckets.get(bucket)!, (entry) => {
      entries[at++] = entry;
    });
  }
  return entries;
}

/** An index that a data type builds from the values of its entries, and keeps current itself (`stream-index.ts`). */
export interface DerivedIndex {
  /** Its estimated heap bytes. */
  readonly bytes: number;
  /** Reports that a value was added or removed, or may have been replaced, also by a rollback. It must not read values. */
  changed(name: ByteString, exists: boolean): void;
}

export class EntryIndex {
  readonly byName: SortedList<Entry>;
  derived: DerivedIndex | undefined = undefined;
  /** Secondary indexes, built on first use and maintained from then on. */
  #secondary: Map<IsBefore, SortedList<Entry>> | undefined = undefined;
  readonly #orders: EntryOrders;
  /** Set during `prepareByHash`: an entry for each name that has changed since it began. */
  #changed: Map<ByteString, Entry> | undefined = undefined;

  /**
   * @param entries sorted by name
   * @param byScore the same entries, sorted by score
   */
  constructor(entries: Entry[], orders: EntryOrders, byScore?: Entry[]) {
    this.byName = new SortedList(entries);
    this.#orders = orders;
    if (byScore !== undefined) this.#secondary = new Map([[orders.byScore, new SortedList(byScore)]]);
  }

  /** Ordered by score, then by name. Only for sorted sets. */
  get byScore(): SortedList<Entry> {
    this.#secondary ??= new Map();
    const { byScore } = this.#orders;
    return this.#secondary.getOrInsertComputed(byScore, () => {
      const entries = this.byName.slice();
      const isPlain = this.#orders === PLAIN_ORDERS;
      return new SortedList(isPlain ? sortedByScore(entries) : entries.sort(comparing(byScore)));
    });
  }

  /** Returns the rank of a member's entry in `byScore`. */
  scoreRankOf(entry: Entry): number {
    const { byScore } = this;
    return byScore.rankOf(byScore.find((other) => this.#orders.byScore(other, entry)));
  }

  /** Returns a secondary index, which is built if necessary. @param sort is given a copy of all entries, in index order */
  *#indexBy(isBefore: IsBefore, sort: (entries: Entry[]) => Steps<Entry[]>): Steps<SortedList<Entry>> {
    const known = this.#secondary?.get(isBefore);
    if (known !== undefined) return known;
    const order = new SortedList(yield* sort(yield* this.byName.sliceInSteps()));
    this.#secondary ??= new Map();
    this.#secondary.set(isBefore, order);
    return order;
  }

  /** Ordered by full name. @param pinTies pins the entries whose order depends on it, given all in index order */
  byFullName(pinTies: (entries: readonly Entry[]) => Steps<void>): Steps<SortedList<Entry>> {
    const { byFullName } = this.#orders;
    return this.#indexBy(byFullName, (entries) => sortedByFullName(entries, byFullName, pinTies));
  }

  /** Ordered by the name's hash (`murmur3`): a pseudo-random order that is the same on every node. */
  byHash(): Steps<SortedList<Entry>> {
    return this.#indexBy(isBeforeByHash, sortedByHash);
  }

  /** True if `byHash` takes no steps. */
  get hasByHash(): boolean {
    return this.#secondary?.has(isBeforeByHash) === true;
  }

  /** Builds `byHash`, unless that is under way. Unlike in a transaction, the entries may change between the steps. */
  *prepareByHash(): Steps<void> {
    if (this.#changed !== undefined) return;
    const changed: Map<ByteString, Entry> = new Map();
    this.#changed = changed;
    try {
      const order = new SortedList(yield* sortedByHash(yield* this.#copyInSteps()));
      if (this.hasByHash || changed.size > stepItems) return;
      for (const [name, probe] of changed) {
        const spotOfName = (): ListPosition => order.find((entry) => isBeforeByHash(entry, probe));
        if (order.get(spotOfName())?.name === name) order.remove(spotOfName());
        const current = this.get(name);
        if (current !== undefined) order.insert(spotOfName(), current);
      }
      this.#secondary ??= new Map();
      this.#secondary.set(isBeforeByHash, order);
    } finally {
      this.#changed = undefined;
    }
  }

  /** Returns, in name order, at least the entries that do not change meanwhile. */
  *#copyInSteps(): Steps<Entry[]> {
    const { byName } = this;
    const entries: Entry[] = [];
    for (let from = 0; from < byName.size;) {
      entries.push(...byName.slice(from, from + stepItems));
      const last = entries.at(-1)!;
      yield;
      from = byName.rankOf(byName.find(({ name }) => name <= last.name));
    }
    return entries;
  }

  /** Returns all entries of a list or stream, ordered by their bucket and then by name. */
  byBucket({ bucketOf, isBefore }: Bucketing): Steps<SortedList<Entry>> {
    return this.#indexBy(isBefore, (entries) => sortedByBucket(entries, bucketOf));
  }

  /** Builds the score index, which is maintained from then on. */
  indexByScore(): void {
    void this.byScore;
  }

  /** Drops the secondary indexes. */
  dropSecondaryIndexes(): void {
    this.#secondary = this.derived = undefined;
  }

  spotOf(name: ByteString): ListPosition {
    return this.byName.find((entry) => entry.name < name);
  }

  get(name: ByteString): Entry | undefined {
    const entry = this.byName.get(this.spotOf(name));
    return entry?.name === name ? entry : undefined;
  }

  /** Reads the full names that inserting an entry would compare. That may throw, and `swap` must not stop halfway. */
  prepareInsert(entry: Entry): void {
    for (const [isBefore, order] of this.#secondary ?? []) order.find((other) => isBefore(other, entry));
  }

  /** Replaces an entry with another of the same name. Omit `before` to insert, or `after` to delete. */
  swap(before: Entry | undefined, after: Entry | undefined): void {
    const changed = (before ?? after)!;
    const spot = this.spotOf(changed.name);
    // Beyond this number, `prepareByHash` gives up.
    if (this.#changed !== undefined && this.#changed.size <= stepItems)
      this.#changed.set(changed.name, changed);
    if (before === undefined) this.byName.insert(spot, after!);
    else if (after === undefined) this.byName.remove(spot);
    else this.byName.replace(spot, after);
    this.derived?.changed(changed.name, after !== undefined);
    if (this.#secondary === undefined) return;
    for (const [isBefore, order] of this.#secondary) {
      if (before !== undefined) order.remove(order.find((entry) => isBefore(entry, before)));
      if (after !== undefined)
        order.insert(
          order.find((entry) => isBefore(entry, after)),
          after,
        );
    }
  }
}

/** Entries sorted per step, which takes about a millisecond. */
const stepItems = 4096;

/** Sorts the entries of a large collection incrementally. */
export class EntrySorter {
  /** Names that occurred more than once. */
  readonly duplicates: Set<ByteString> = new Set();
  readonly #names: MergeSort<Entry>;
  readonly #scores: MergeSort<Entry> | undefined;
  readonly #orders: EntryOrders;
  #byName: Entry[] | undefined = undefined;

  constructor(orders: EntryOrders, withScores: boolean) {
    this.#orders = orders;
    this.#names = new MergeSort((one, other) => {
      if (one.name < other.name) return -1;
      if (one.name === other.name) this.duplicates.add(one.name);
      return 1;
    });
    if (withScores) this.#scores = new MergeSort(comparing(orders.byScore));
  }

  add(entries: readonly Entry[]): void {
    this.#names.add(entries);
    this.#scores?.add(entries);
  }

  /** Runs one step. Returns the index once sorting is complete. */
  step(): EntryIndex | undefined {
    this.#byName ??= this.#names.step(stepItems);
    if (this.#byName === undefined) return undefined;
    const byScore = this.#scores?.step(stepItems);
    return byScore === undefined && this.#scores !== undefined
      ? undefined
      : new EntryIndex(this.#byName, this.#orders, byScore);
  }
}
