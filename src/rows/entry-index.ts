/**
 * The in-memory index of a collection's entries: by name, and on demand by score or hash. A write replaces an
 * entry instead of modifying it, so that a rollback can restore the old one.
 */

import { type ByteString, readF64, writeF64 } from '../base/bytes.ts';
import { MergeSort } from '../base/merge-sort.ts';
import { murmur3 } from '../base/murmur3.ts';
import { type ListPosition, SortedList } from '../base/sorted-list.ts';
import { mapInSteps, type Steps, sortInSteps } from '../base/steps.ts';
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
type IsBefore = (one: Entry, other: Entry) => boolean;

const isBeforeByScore: IsBefore = (one, other) => {
  const a = scoreOfEntry(one);
  const b = scoreOfEntry(other);
  return a < b || (a === b && one.name < other.name);
};

/** Orders by hash, then by name. */
const isBeforeByHash: IsBefore = (one, other) => {
  const [a, b] = [murmur3(one.name), murmur3(other.name)];
  return a < b || (a === b && one.name < other.name);
};

/** Orders the positions of entries by a number for each. The entries are in name order, so no names need comparing. */
function byNumber(numbers: Float64Array): (a: number, b: number) => number {
  return (a, b) => (numbers[a]! < numbers[b]! ? -1 : numbers[a] === numbers[b] ? a - b : 1);
}

export class EntryIndex {
  readonly byName: SortedList<Entry>;
  /** Secondary indexes, built on first use and maintained from then on. */
  #secondary: Map<IsBefore, SortedList<Entry>> | undefined = undefined;

  /**
   * @param entries sorted by name
   * @param byScore the same entries, sorted by score
   */
  constructor(entries: Entry[] = [], byScore?: Entry[]) {
    this.byName = new SortedList(entries);
    if (byScore !== undefined) this.#secondary = new Map([[isBeforeByScore, new SortedList(byScore)]]);
  }

  /** Ordered by score, then by name. Only for sorted sets. */
  get byScore(): SortedList<Entry> {
    this.#secondary ??= new Map();
    let order = this.#secondary.get(isBeforeByScore);
    if (order === undefined) {
      const entries = this.byName.slice();
      const indexes = Uint32Array.from(entries.keys()).sort(
        byNumber(Float64Array.from(entries, scoreOfEntry)),
      );
      order = new SortedList(Array.from(indexes, (index) => entries[index]!));
      this.#secondary.set(isBeforeByScore, order);
    }
    return order;
  }

  /** Ordered by the name's hash (`murmur3`): a pseudo-random order that is the same on every node. */
  *byHash(): Steps<SortedList<Entry>> {
    const known = this.#secondary?.get(isBeforeByHash);
    if (known !== undefined) return known;
    const entries = this.byName.slice();
    const hashes = new Float64Array(entries.length);
    const unsorted = yield* mapInSteps(entries, ({ name }, index) => {
      hashes[index] = murmur3(name);
      return index;
    });
    const indexes = yield* sortInSteps(unsorted, byNumber(hashes));
    const order = new SortedList(yield* mapInSteps(indexes, (index) => entries[index]!));
    this.#secondary ??= new Map();
    this.#secondary.set(isBeforeByHash, order);
    return order;
  }

  /** Builds the score index, which is maintained from then on. */
  indexByScore(): void {
    void this.byScore;
  }

  /** Drops the secondary indexes. */
  dropSecondaryIndexes(): void {
    this.#secondary = undefined;
  }

  spotOf(name: ByteString): ListPosition {
    return this.byName.find((entry) => entry.name < name);
  }

  get(name: ByteString): Entry | undefined {
    const entry = this.byName.get(this.spotOf(name));
    return entry?.name === name ? entry : undefined;
  }

  /** Replaces an entry with another of the same name. Omit `before` to insert, or `after` to delete. */
  swap(before: Entry | undefined, after: Entry | undefined): void {
    const spot = this.spotOf((before ?? after)!.name);
    if (before === undefined) this.byName.insert(spot, after!);
    else if (after === undefined) this.byName.remove(spot);
    else this.byName.replace(spot, after);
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
const stepItems = 10_000;

/** Sorts the entries of a large collection incrementally. */
export class EntrySorter {
  /** Names that occurred more than once. */
  readonly duplicates: Set<ByteString> = new Set();
  readonly #names: MergeSort<Entry>;
  readonly #scores: MergeSort<Entry> | undefined;
  #byName: Entry[] | undefined = undefined;

  constructor(withScores: boolean) {
    this.#names = new MergeSort((one, other) => {
      if (one.name < other.name) return -1;
      if (one.name === other.name) this.duplicates.add(one.name);
      return 1;
    });
    if (withScores) this.#scores = new MergeSort((one, other) => (isBeforeByScore(one, other) ? -1 : 1));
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
      : new EntryIndex(this.#byName, byScore);
  }
}
