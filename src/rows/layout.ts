/**
 * Where the values of a collection lie: in its head, and of a large one in parts (`parts.ts`). A layout may be kept for long, and then follows
 * what others write: the newest of all values of a name is shown.
 */

import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { Sibling } from '../causality/version-set.ts';
import { Entries, EntrySorter, scoreOfValue, valueOfScore } from './entries.ts';
import { Expiring } from './expiring.ts';
import { KIND_SET, KIND_SORTED_SET, letterOf } from './names.ts';
import { type Entry, type NamedValue, Part, seriesOf } from './part.ts';
import { bytesOfEntry, type PartLimits, Parts, type SeriesDigests } from './parts.ts';
import { compareRowStamp, compareStamps, type Row, rowStamp, STAMP_NONE, type Stamp } from './row.ts';
import { compareNamed, findInRow, type RowVersions, type Version, versionsOfRow } from './siblings.ts';

const noValue: NamedValue = { value: new Uint8Array(0), expireAt: 0 };

const noRow = (): undefined => undefined;

/** The part that was read last, and all that its row holds, if more than one value was asked of it. */
let lastRead: { part: Part; stamp: Stamp; values: Map<ByteString, Sibling<Version>> | undefined } | undefined;

/** A value in the row of a part. Most commands ask for one, or for one after the other: only then the row is read as a whole. */
function readNamed(part: Part, row: Row, name: ByteString): Sibling<Version> | undefined {
  if (lastRead?.part !== part || compareRowStamp(row, lastRead.stamp) !== 0) {
    lastRead = { part, stamp: rowStamp(row), values: undefined };
    return findInRow(row, name);
  }
  if (lastRead.values === undefined) {
    const values = new Map<ByteString, Sibling<Version>>();
    for (const sibling of versionsOfRow(row).siblings) {
      const other = values.get(sibling.name!);
      if (other === undefined || compareNamed(sibling, other) > 0) {
        values.set(sibling.name!, sibling);
      }
    }
    lastRead.values = values;
  }
  return lastRead.values.get(name);
}

/** Which values of a row count. */
export type IsAlive = (sibling: Sibling<Version>) => boolean;

export class Layout {
  kind: number;
  entries: Entries;
  readonly head: Part = new Part('');
  parts: Parts | undefined = undefined;
  /** There are parts that are not laid on yet: only what the collection is as a whole can be seen and changed. */
  isClosed = false;
  /** A row that was here is not any more: its storage did not take it. */
  isLost = false;
  /** Told of that before anybody is: they may have it looked for, and throw for whoever needs it to come again. */
  onLost: (() => void) | undefined = undefined;
  /** The row of a part, by its element. */
  rowOf: (element: ByteString) => Row | undefined = noRow;
  #expiring: Expiring | undefined = undefined;
  /** While it is closed: brings the values of all parts in order. */
  #sorter: EntrySorter | undefined = undefined;
  /** Parts that changed meanwhile. */
  #late: (() => void)[] = [];

  /** @param siblings the values in the head, in order @param series what the head tells of its parts */
  constructor(
    limits: PartLimits,
    kind: number,
    siblings: readonly Sibling<Version>[] = [],
    series?: SeriesDigests,
  ) {
    this.kind = kind;
    if (series !== undefined && series.size > 0) {
      this.isClosed = true;
      this.parts = new Parts(limits);
      for (const name of series.keys()) this.parts.series.set(name, [0, 0]);
    }
    this.head.entries = entriesOf(siblings, kind, this.head);
    this.entries = new Entries(this.head.entries.slice());
    if (this.isClosed) {
      for (const entry of this.head.entries) this.#settle(entry, this.head);
      this.#sorter = new EntrySorter(kind === KIND_SORTED_SET);
      this.#sorter.add(this.head.entries);
    }
  }

  /** What an entry adds to the head; what lies in a part does not count. */
  bytesInHead(entry: Entry | undefined): number {
    if (entry === undefined || (entry.part !== undefined && entry.part !== this.head)) return 0;
    return bytesOfEntry(entry);
  }

  /** @throws CodedError where the row of a part is damaged, or is being changed by somebody else */
  valueOf({ name, value, part }: Entry): NamedValue {
    if (typeof value === 'object') return value;
    if (typeof value === 'number') return valueOfScore(value);
    const own = letterOf(this.kind) + name;
    // Who goes from value to value does not have the row fetched and checked for each.
    const isRead = lastRead?.part === part && compareStamps(lastRead!.stamp, part!.stamp) === 0;
    const known = isRead ? lastRead!.values?.get(own) : undefined;
    if (known !== undefined) return known.value;
    const row = this.#rowAt(part!);
    const found = row === undefined ? undefined : readNamed(part!, row, own);
    return found === undefined ? this.#lost() : found.value;
  }

  #rowAt({ element }: Part): Row | undefined {
    try {
      return this.rowOf(element);
    } catch (error) {
      if (error instanceof CodedError && error.code === 'corrupt') this.#lost();
      throw error;
    }
  }

  #lost(): never {
    this.isLost = true;
    this.onLost?.();
    throw new CodedError('unavailable', 'fail', 'a part of the collection is not here any more; try again');
  }

  /** What a part holds, to be changed. @throws CodedError if that is not what was laid on */
  versionsOf(part: Part): RowVersions {
    const row = this.#rowAt(part);
    const isSame = row === undefined ? part.stamp === STAMP_NONE : compareRowStamp(row, part.stamp) === 0;
    return isSame || part.entries.length === 0 ? versionsOfRow(row) : this.#lost();
  }

  /** Whether each value in the row of a part has an entry: none is dead, hidden or expired. @param set what `versionsOf` gave */
  knowsAll(part: Part, set: RowVersions): boolean {
    return this.#expiring === undefined && set.siblings.length === part.entries.length;
  }

  /** What is kept in mind of a value that lies in a part. */
  #kept(value: NamedValue): Entry['value'] {
    if (this.kind === KIND_SORTED_SET) return scoreOfValue(value);
    return this.kind === KIND_SET ? noValue : undefined;
  }

  /** Entries are written to the row of a part, or to the head. @param origins all names that were written */
  wrote(part: Part, entries: readonly Entry[], origins: ReadonlyMap<ByteString, unknown>): void {
    if (this.#expiring !== undefined)
      for (const { name } of part.entries) if (origins.has(name)) this.#expiring.changed(name);
    part.entries = part.entries.filter(({ name }) => !origins.has(name)).concat(entries);
    for (const entry of entries) this.#settle(entry, part);
  }

  #settle(entry: Entry, part: Part): void {
    const value = entry.value as NamedValue;
    if (value.expireAt > 0) {
      this.#expiring ??= new Expiring();
      this.#expiring.add(entry.name, value.expireAt);
    }
    entry.part = part;
    if (part !== this.head) entry.value = this.#kept(value);
    // Its bytes lie in memory that is cut into many pieces, all of which they would keep.
    else if (this.parts !== undefined) entry.value = { ...value, value: new Uint8Array(value.value) };
  }

  /** Lays on the row of a part, as it is now. */
  lay(element: ByteString, row: Row | undefined, isAlive: IsAlive): void {
    const parts = this.parts!;
    // A part may come before the head that tells of its series, or long after all of it was deleted.
    if (!parts.series.has(seriesOf(element))) return;
    const part = parts.part(element);
    if (row === undefined ? part.stamp === STAMP_NONE : compareRowStamp(row, part.stamp) === 0) return;
    if (this.#sorter !== undefined && part.stamp !== STAMP_NONE) {
      this.#late.push(() => this.lay(element, row, isAlive));
      return;
    }
    const siblings = row === undefined ? [] : versionsOfRow(row).siblings.filter(isAlive);
    parts.wrote(part, row);
    if (this.#sorter === undefined) {
      try {
        this.show(part, siblings);
      } catch (error) {
        // The row of a rival could not be read: this one counts as laid on, and is only half shown.
        this.isLost = true;
        throw error;
      }
      return;
    }
    part.entries = entriesOf(siblings, this.kind, part);
    for (const entry of part.entries) this.#settle(entry, part);
    this.#sorter.add(part.entries);
  }

  /**
   * Goes on putting the values of all parts in order, which takes a tenth of the time that it takes one by one.
   * @returns whether that is done, and it is open
   */
  open(): boolean {
    const sorter = this.#sorter;
    if (sorter === undefined) return true;
    const entries = sorter.step();
    if (entries === undefined) return false;
    this.entries = entries;
    this.#sorter = undefined;
    this.isClosed = false;
    for (const name of sorter.doubles) this.#showNewest(name);
    for (const lay of this.#late) lay();
    this.#late = [];
    return true;
  }

  /** Of a name that lies in several parts. */
  #showNewest(name: ByteString): void {
    const all: Entry[] = [];
    for (let entry = this.entries.get(name); entry !== undefined; entry = this.entries.get(name)) {
      all.push(entry);
      this.entries.swap(entry, undefined);
    }
    this.parts!.doubles.set(name, new Set(all.map(({ part }) => part!)));
    this.entries.swap(undefined, this.#newest(all));
  }

  /** Shows what a row holds in the place of what it held. */
  show(part: Part, siblings: readonly Sibling<Version>[]): void {
    const { doubles } = this.parts!;
    const gone = new Map(part.entries.map((entry) => [entry.name, entry]));
    const come: Entry[] = [];
    // Most writes change one value of many: the others are not looked for in the orders, which is what takes time.
    part.entries = entriesOf(siblings, this.kind, part).map((entry) => {
      this.#settle(entry, part);
      const before = gone.get(entry.name);
      if (before !== undefined && this.#mayStay(before, entry)) {
        gone.delete(entry.name);
        return before;
      }
      come.push(entry);
      return entry;
    });
    for (const name of gone.keys()) {
      this.#expiring?.changed(name);
      const others = doubles.get(name);
      if (others?.delete(part) && others.size === 0) doubles.delete(name);
      const shown = this.entries.get(name);
      if (shown?.part !== part) continue;
      const left = [...(others ?? [])].map((other) => other.entries.find((one) => one.name === name)!);
      this.entries.swap(shown, this.#newest(left));
    }
    for (const entry of come) {
      const { name } = entry;
      const shown = this.entries.get(name);
      if (shown !== undefined) doubles.set(name, (doubles.get(name) ?? new Set()).add(shown.part!).add(part));
      this.entries.swap(shown, shown === undefined ? entry : this.#newest([shown, entry]));
    }
  }

  /** Whether an entry is shown, without a rival, and tells all that a later one of its name and its row would. */
  #mayStay(before: Entry, { name, value }: Entry): boolean {
    if (!Object.is(before.value, value) || this.parts!.doubles.has(name)) return false;
    return this.#expiring === undefined || this.entries.get(name) === before;
  }

  /** Of entries of one name that lie in several rows the one that was written last. */
  #newest(entries: readonly Entry[]): Entry | undefined {
    let newest: Entry | undefined;
    let shown: Sibling<Version> | undefined;
    for (const entry of entries) {
      const row = this.rowOf(entry.part!.element);
      const found = row === undefined ? undefined : findInRow(row, letterOf(this.kind) + entry.name);
      // A row that has changed, and is laid on in a moment, may not hold it any more.
      const isNewer = found !== undefined && (shown === undefined || compareNamed(found, shown) > 0);
      if (newest !== undefined && !isNewer) continue;
      newest = entry;
      shown = found;
    }
    return newest;
  }

  /** Time has passed: fields expire. */
  expire(wall: number): void {
    const expiring = this.#expiring;
    if (expiring === undefined) return;
    for (let name = expiring.firstDue(wall); name !== undefined; name = expiring.firstDue(wall)) {
      const entry = this.entries.get(name);
      const { expireAt } = entry === undefined ? noValue : this.valueOf(entry);
      expiring.delete(name);
      if (expireAt > wall) expiring.add(name, expireAt);
      else if (expireAt > 0) this.entries.swap(entry, undefined);
    }
  }
}

/** Of several values that were written at once the last by the clock is shown: they stand side by side. */
function entriesOf(siblings: readonly Sibling<Version>[], kind: number, part: Part): Entry[] {
  const letter = kind === 0 ? '' : letterOf(kind);
  const entries: Entry[] = [];
  let shown: Sibling<Version> | undefined;
  for (const sibling of siblings) {
    const { name = '', value } = sibling;
    if (name[0] !== letter) continue;
    const own = name.slice(1);
    const isAnother = own !== entries.at(-1)?.name;
    if (!isAnother && compareNamed(sibling, shown!) < 0) continue;
    if (!isAnother) entries.pop();
    entries.push({ name: own, value, part });
    shown = sibling;
  }
  return entries;
}
