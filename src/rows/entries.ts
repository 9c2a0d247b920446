/**
 * The names of a collection in byte order, and of a sorted set in the order of scores too. An entry is never changed: whoever writes a
 * name puts another in its place, so that what was there can be put back.
 */

import { type ByteString, readF64, writeF64 } from '../base/bytes.ts';
import { MergeSort } from '../base/merge-sort.ts';
import { murmur3 } from '../base/murmur3.ts';
import { Ordered, type Spot } from '../base/ordered.ts';
import type { Entry, NamedValue } from './part.ts';

export function scoreOfValue({ value }: NamedValue): number {
  return readF64(value, 0);
}

export function valueOfScore(score: number): NamedValue {
  const value = new Uint8Array(8);
  writeF64(value, 0, score);
  return { value, expireAt: 0 };
}

/** Of a member of a sorted set. */
export function scoreOfEntry({ value }: Entry): number {
  return typeof value === 'number' ? value : scoreOfValue(value!);
}

/** Whether one entry comes before another. */
type IsBefore = (one: Entry, other: Entry) => boolean;

const isLower: IsBefore = (one, other) => {
  const a = scoreOfEntry(one);
  const b = scoreOfEntry(other);
  return a < b || (a === b && one.name < other.name);
};

/** Of equal hashes the order of names decides. */
const isHashedBefore: IsBefore = (one, other) => {
  const [a, b] = [murmur3(one.name), murmur3(other.name)];
  return a < b || (a === b && one.name < other.name);
};

export class Entries {
  readonly byName: Ordered<Entry>;
  /** Other orders that somebody asked for: from then on they are kept up to date. */
  #others: Map<IsBefore, Ordered<Entry>> | undefined = undefined;

  /** @param entries by name @param byScore the same, by score */
  constructor(entries: Entry[] = [], byScore?: Entry[]) {
    this.byName = new Ordered(entries);
    if (byScore !== undefined) this.#others = new Map([[isLower, new Ordered(byScore)]]);
  }

  /** Of a sorted set: by score, then by name. */
  get byScore(): Ordered<Entry> {
    return this.#ordered(isLower, scoreOfEntry);
  }

  /** By the hash of the name (`murmur3`): an order that is the same everywhere and in which neighbours have nothing in common. */
  get byHash(): Ordered<Entry> {
    return this.#ordered(isHashedBefore, ({ name }) => murmur3(name));
  }

  #ordered(isBefore: IsBefore, numberOf: (entry: Entry) => number): Ordered<Entry> {
    this.#others ??= new Map();
    let order = this.#others.get(isBefore);
    if (order === undefined) {
      // The order of names is there: numbers alone are sorted, which takes a tenth of the time.
      const entries = this.byName.slice();
      const numbers = Float64Array.from(entries, numberOf);
      const places = Uint32Array.from(entries.keys()).sort((a, b) =>
        numbers[a]! < numbers[b]! ? -1 : numbers[a] === numbers[b] ? a - b : 1,
      );
      order = new Ordered(Array.from(places, (place) => entries[place]!));
      this.#others.set(isBefore, order);
    }
    return order;
  }

  /** From now on the order by score is kept up to date. */
  keepScores(): void {
    this.#ordered(isLower, scoreOfEntry);
  }

  /** From now on only the order of names is kept up to date. */
  forgetOrders(): void {
    this.#others = undefined;
  }

  spotOf(name: ByteString): Spot {
    return this.byName.find((entry) => entry.name < name);
  }

  get(name: ByteString): Entry | undefined {
    const entry = this.byName.get(this.spotOf(name));
    return entry?.name === name ? entry : undefined;
  }

  /** Puts an entry in the place of another of that name; either may be left out. */
  swap(before: Entry | undefined, after: Entry | undefined): void {
    const spot = this.spotOf((before ?? after)!.name);
    if (before === undefined) this.byName.insert(spot, after!);
    else if (after === undefined) this.byName.remove(spot);
    else this.byName.replace(spot, after);
    if (this.#others === undefined) return;
    for (const [isBefore, order] of this.#others) {
      if (before !== undefined) order.remove(order.find((entry) => isBefore(entry, before)));
      if (after !== undefined)
        order.insert(
          order.find((entry) => isBefore(entry, after)),
          after,
        );
    }
  }
}

/** So many entries are put in their place in one step: about a millisecond. */
const stepItems = 10_000;

/** Puts the many entries of a large collection in order, some at a time. */
export class EntrySorter {
  /** Names that came more than once. */
  readonly doubles: Set<ByteString> = new Set();
  readonly #names: MergeSort<Entry>;
  readonly #scores: MergeSort<Entry> | undefined;
  #byName: Entry[] | undefined = undefined;

  constructor(withScores: boolean) {
    this.#names = new MergeSort((one, other) => {
      if (one.name < other.name) return -1;
      if (one.name === other.name) this.doubles.add(one.name);
      return 1;
    });
    if (withScores) this.#scores = new MergeSort((one, other) => (isLower(one, other) ? -1 : 1));
  }

  add(entries: readonly Entry[]): void {
    this.#names.add(entries);
    this.#scores?.add(entries);
  }

  /** @returns all of them, once they are in order */
  step(): Entries | undefined {
    this.#byName ??= this.#names.step(stepItems);
    if (this.#byName === undefined) return undefined;
    const byScore = this.#scores?.step(stepItems);
    return byScore === undefined && this.#scores !== undefined
      ? undefined
      : new Entries(this.#byName, byScore);
  }
}
