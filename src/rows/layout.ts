/**
 * Maps a collection's entries to the rows that hold them: the head row and, in a large collection, part rows
 * (`parts.ts`). A cached layout is updated as other nodes write. If a name occurs in several rows, its newest
 * value is visible, or the join of its values if one is a counter.
 */

import { type ByteString, equalBytes, flatSlice } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { SortedList } from '../base/sorted-list.ts';
import { type Spans, wholeSpan } from '../base/spans.ts';
import { STEP_ITEMS, type Steps } from '../base/steps.ts';
import type { Sibling } from '../causality/version-set.ts';
import { AbbreviatedEntry, Abbreviations } from './abbreviations.ts';
import { joinCounters } from './counter.ts';
import { EncodedValues } from './encoded-values.ts';
import {
  EntryIndex,
  type EntryOrders,
  EntrySorter,
  ordersOf,
  PLAIN_ORDERS,
  scoreOfEntry,
  scoreOfValue,
  valueOfScore,
} from './entry-index.ts';
import { ExpiryQueue } from './expiry-queue.ts';
import { KIND_HASH, KIND_SET, KIND_SORTED_SET, letterOf } from './names.ts';
import { type Entry, type NamedValue, Part, seriesOf, type ValuesOfPart } from './part.ts';
import { PartCache } from './part-cache.ts';
import { newestByName, PartValues } from './part-values.ts';
import { bytesOfEntry, indexTooLargeError, type PartLimits, Parts, type SeriesDigests } from './parts.ts';
import type { Row } from './row.ts';
import {
  compareNamed,
  lazyVersionsOfRow,
  type RowVersions,
  type SiblingValue,
  versionsOfRow,
} from './siblings.ts';

const noValue: NamedValue = { value: new Uint8Array(0), expireAt: 0 };

/** The heap bytes of an entry beside its name, and of a part beside its entries. */
const entryIndexBytes = 128;
const partIndexBytes = 320;

export function indexBytesOf(name: ByteString): number {
  return entryIndexBytes + name.length;
}

/** An abbreviation takes two bytes per character. */
function indexBytesOfEntry(entry: Entry): number {
  const bytes = indexBytesOf(entry.name);
  return entry instanceof AbbreviatedEntry
    ? bytes + entry.name.length + (entry.fullName?.length ?? 0)
    : bytes;
}

/** The join of a counter's concurrent values. No row holds it, so the index must. */
type JoinedValue = NamedValue & { readonly isJoined?: true };

/** Returns undefined unless one of the concurrent values of a name is a counter. */
function joinedValue(values: readonly NamedValue[], kind: number): JoinedValue | undefined {
  if (values.length < 2 || values.every(({ counter }) => counter === undefined)) return undefined;
  const joined = joinCounters(values, kind)!;
  return {
    ...joined,
    value: new Uint8Array(joined.value),
    counter: joined.counter && new Uint8Array(joined.counter),
    isJoined: true,
  };
}

function isJoined({ value }: Entry): boolean {
  return typeof value === 'object' && (value as JoinedValue).isJoined === true;
}

function entriesIn(parts: Iterable<Part> | undefined, name: ByteString): Entry[] {
  return [...(parts ?? [])].map(({ entries }) => entries.find((entry) => entry.name === name)!);
}

const noRow = (): undefined => undefined;

/** The part that was read last, so that a scan fetches and verifies each row once. */
let lastRead: { readonly part: Part; readonly version: ByteString; readonly values: PartValues } | undefined;

/** Equals no `Part.version`. */
const laterVersion = '+';

/** Returns true if two entries cache the same value. That of a head row is the same if the same write set it. */
function isSameValue(one: Entry['value'], other: Entry['value']): boolean {
  if (typeof one !== 'object' || typeof other !== 'object' || one === other) return Object.is(one, other);
  return (
    one.origin !== undefined &&
    one.origin.time === other.origin?.time &&
    one.origin.logical === other.origin.logical &&
    one.expireAt === other.expireAt &&
    one.counter === undefined &&
    other.counter === undefined &&
    equalBytes(one.value, other.value)
  );
}

export type NameSet = Pick<ReadonlySet<ByteString>, 'has'>;

/** Selects the live values of a row. */
export type IsAlive = (sibling: Sibling<SiblingValue>) => boolean;

export class Layout {
  kind: number;
  entries: EntryIndex;
  readonly head: Part = new Part('');
  parts: Parts | undefined = undefined;
  /** The estimated heap bytes of the parts' entries. Short names are kept in memory, and values are not. */
  indexBytes = 0;
  /** True once an entry has been abbreviated. The index order may then differ from the order of the names. */
  hasAbbreviations = false;
  /** True until the parts are loaded and indexed. Only whole-collection operations are possible meanwhile. */
  isClosed = false;
  /** True if the parts do not match the head row's digests, and the missing ones may be on unreachable replicas. */
  mayLackParts = false;
  /** True if the head row has the anchor of this layout's chunks (`ANCHOR_NAME`). */
  isAnchored = false;
  /** True once a loaded row had a value with an expiry of its own. One that had expired by then has no entry. */
  #hasLoadedExpiry = false;
  /** True if a loaded row has disappeared, because its write to storage failed. */
  isLost = false;
  /**
   * Called before the loss is reported to the reader. It may start fetching the row, and throw to make the
   * reader retry.
   */
  onLost: (() => void) | undefined = undefined;
  /** Returns a part's row, given its element. */
  rowOf: (element: ByteString) => Row | undefined = noRow;
  #expiring: ExpiryQueue | undefined = undefined;
  /** Sorts the entries of all parts while they are being loaded. */
  #sorter: EntrySorter | undefined = undefined;
  /** Deferred reloads of parts that changed during the sort. */
  #deferredLoads: (() => void)[] = [];
  /** Set only for a collection that was loaded with parts. */
  readonly #abbreviations: Abbreviations | undefined = undefined;
  readonly #limits: PartLimits;
  /** While a sorted set loads, an abbreviated entry for each hash of a score and a prefix. */
  #firstOfTie: Map<number, Entry> | undefined = undefined;

  /**
   * @param siblings the head row's values, in order
   * @param series the head row's part digests
   */
  constructor(
    limits: PartLimits,
    kind: number,
    siblings: readonly Sibling<SiblingValue>[] | EncodedValues = [],
    series?: SeriesDigests,
  ) {
    this.kind = kind;
    this.#limits = limits;
    if (series !== undefined && series.size > 0) {
      this.isClosed = true;
      this.#abbreviations = limits.abbreviations && new Abbreviations(limits.abbreviations);
      this.parts = new Parts(limits, kind);
      for (const name of series.keys()) this.parts.series.set(name, [0, 0]);
    }
    this.head.entries =
      siblings instanceof EncodedValues ? siblings.entries(this.head) : this.#entriesOf(siblings, this.head);
    const orders = this.#abbreviations === undefined ? PLAIN_ORDERS : this.#ordersOfFullNames();
    const entries = this.head.entries.slice();
    if (this.hasAbbreviations) entries.sort((one, other) => (one.name < other.name ? -1 : 1));
    this.entries = new EntryIndex(entries, orders);
    if (this.isClosed) {
      for (const entry of this.head.entries) this.#assignToPart(entry, this.head);
      this.#sorter = new EntrySorter(orders, kind === KIND_SORTED_SET);
      this.#sorter.add(this.head.entries);
    }
  }

  /** Returns a name as the index has it, in a collection of this kind. */
  keyOf(name: ByteString, kind: number): ByteString {
    return this.#abbreviations === undefined ? name : this.#abbreviations.keyOf(name, kind);
  }

  newEntry(name: ByteString, kind: number, value: NamedValue, part: Part | undefined): Entry {
    const key = this.keyOf(name, kind);
    if (key === name) return { name, value, part };
    this.hasAbbreviations = true;
    return new AbbreviatedEntry(key, name, value, part);
  }

  /** Builds a row's entries. Concurrent values of a name are adjacent. */
  #entriesOf(siblings: readonly Sibling<SiblingValue>[], part: Part): Entry[] {
    const { kind } = this;
    const letter = kind === 0 ? '' : letterOf(kind);
    const entries: Entry[] = [];
    for (let at = 0; at < siblings.length;) {
      const from = at;
      let newest = siblings[at]!;
      const { name = '' } = newest;
      while (++at < siblings.length && siblings[at]!.name === name)
        if (compareNamed(siblings[at]!, newest) > 0) newest = siblings[at]!;
      if (name[0] !== letter) continue;
      const concurrent = at - from === 1 ? undefined : siblings.slice(from, at).map(({ value }) => value);
      const value = (concurrent && joinedValue(concurrent, kind)) ?? newest.value;
      const own = this.parts === undefined ? name.slice(1) : flatSlice(name, 1);
      entries.push(this.newEntry(own, kind, value, part));
    }
    return entries;
  }

  /** Returns an entry's full name. @throws CodedError as `valueOf` */
  nameOf(entry: Entry): ByteString {
    if (!(entry instanceof AbbreviatedEntry)) return entry.name;
    return entry.fullName ?? this.#readAbbreviated(entry).name!.slice(1);
  }

  #ordersOfFullNames(): EntryOrders {
    const abbreviations = this.#abbreviations!;
    return ordersOf((one, other) =>
      abbreviations.areTied(one, other) ? this.#pin(one) < this.#pin(other) : one.name < other.name,
    );
  }

  /** Returns an entry's full name, and keeps it in memory from now on. @throws CodedError as `valueOf` */
  #pin(entry: Entry): ByteString {
    if (!(entry instanceof AbbreviatedEntry)) return entry.name;
    if (entry.fullName === undefined) {
      entry.fullName = this.nameOf(entry);
      entry.part!.indexBytes += entry.fullName.length;
      this.indexBytes += entry.fullName.length;
    }
    entry.isPinned = true;
    return entry.fullName;
  }

  /** Pins a new part's entries that tie with others in score order, so that sorting need not read them again. */
  #pinScoreTies(entries: readonly Entry[]): void {
    this.#firstOfTie ??= new Map();
    for (const entry of entries) {
      if (!(entry instanceof AbbreviatedEntry)) continue;
      const hash = murmur3(`${scoreOfEntry(entry)} ${this.#abbreviations!.prefixOf(entry.fullName!)}`) | 0;
      const first = this.#firstOfTie.get(hash);
      if (first === undefined) this.#firstOfTie.set(hash, entry);
      else for (const tied of [first, entry]) this.#pin(tied);
    }
  }

  /** Returns all entries in the order of their full names. @throws CodedError if the index would grow too large */
  *byFullName(): Steps<SortedList<Entry>> {
    const { entries } = this;
    return this.hasAbbreviations
      ? yield* entries.byFullName((all) => this.#pinNameTies(all))
      : entries.byName;
  }

  *#pinNameTies(entries: readonly Entry[]): Steps<void> {
    const bytesMax = this.#limits.indexBytesMax ?? Number.POSITIVE_INFINITY;
    for (let at = 1; at < entries.length; at++) {
      const isTied = this.#abbreviations!.areTied(entries[at - 1]!, entries[at]!);
      if (isTied) for (const tied of entries.slice(at - 1, at + 1)) this.#pin(tied);
      if (this.indexBytes > bytesMax) {
        // A new index has no such pins.
        this.isLost = true;
        throw indexTooLargeError(bytesMax);
      }
      if (isTied || at % STEP_ITEMS === 0) yield;
    }
  }

  /** Returns the bytes that an entry adds to the head row; 0 if it is in a part. */
  bytesInHead(entry: Entry | undefined): number {
    if (entry === undefined || (entry.part !== undefined && entry.part !== this.head)) return 0;
    return bytesOfEntry(entry);
  }

  /**
   * Returns an entry's value. @throws CodedError if its part row is damaged or being changed by another
   * writer
   */
  valueOf(entry: Entry): NamedValue {
    const { value } = entry;
    if (typeof value === 'object') return value;
    return typeof value === 'number' ? valueOfScore(value) : this.#read(entry);
  }

  /** Like `valueOf`, but a score also has its origin and counter. */
  storedValueOf(entry: Entry): NamedValue {
    return typeof entry.value === 'object' ? entry.value : this.#read(entry);
  }

  /** Reads an entry's value from its part row. @throws CodedError as `valueOf` */
  #read(entry: Entry): NamedValue {
    if (entry instanceof AbbreviatedEntry) return this.#readAbbreviated(entry).value;
    const part = entry.part!;
    // A part's entries are mostly in the order of its row.
    const likelyRank = Math.max(0, part.entries.indexOf(entry));
    return this.#valuesIn(part).get(entry.name, likelyRank) ?? this.#throwLost();
  }

  /** Returns the values of entries that follow each other in the index, and that are all in one part. @throws CodedError as `valueOf` */
  spansOf(entries: readonly Entry[]): Spans[] {
    const first = entries[0]!;
    const isInRow = first.value === undefined && !this.hasAbbreviations;
    const spans =
      isInRow && this.#valuesIn(first.part!).spansBetween(first.name, entries.at(-1)!.name, entries.length);
    return spans ? [spans] : entries.map((entry) => wholeSpan(this.valueOf(entry).value));
  }

  #valuesIn(part: Part): ValuesOfPart {
    const cached = part.cached?.values;
    if (cached !== undefined) return cached;
    if (lastRead?.part !== part || lastRead.version !== part.version) {
      const row = this.#currentRowOf(part);
      // A later row than the indexed one is read again each time.
      lastRead = part.isVersion(row)
        ? { part, version: part.version, values: PartCache.of(this.#limits).read(part, row, this.kind) }
        : { part, version: laterVersion, values: new PartValues(row, this.kind) };
    }
    return lastRead.values;
  }

  #readAbbreviated(entry: AbbreviatedEntry): Sibling<SiblingValue> {
    return this.#findIn(this.#currentRowOf(entry.part!), entry) ?? this.#throwLost();
  }

  #currentRowOf(part: Part): Row {
    const row = this.#rowAt(part);
    return row === undefined || part.isLaterThan(row) ? this.#throwLost() : row;
  }

  /** Returns the newest value of an entry's name in a row. */
  #findIn(row: Row, entry: Entry): Sibling<SiblingValue> | undefined {
    if (!(entry instanceof AbbreviatedEntry)) return newestByName(row, this.kind).get(entry.name);
    const letter = letterOf(this.kind);
    const prefix = letter + this.#abbreviations!.prefixOf(entry.name);
    let found: Sibling<SiblingValue> | undefined;
    for (const sibling of versionsOfRow(row).siblings) {
      const { name = '' } = sibling;
      if (!name.startsWith(prefix) || this.keyOf(name.slice(1), this.kind) !== entry.name) continue;
      if (found === undefined || compareNamed(sibling, found) > 0) found = sibling;
    }
    return found;
  }

  #rowAt({ element }: Part): Row | undefined {
    try {
      return this.rowOf(element);
    } catch (error) {
      if (error instanceof CodedError && (error.code === 'corrupt' || error.code === 'storage-failed'))
        this.#throwLost();
      throw error;
    }
  }

  #throwLost(): never {
    this.isLost = true;
    this.onLost?.();
    throw new CodedError(
      'unavailable',
      'fail',
      'a part of the collection is no longer on this node; try again',
    );
  }

  /** Returns a part's versions for modification. @throws CodedError if the row differs from the one loaded */
  versionsOf(part: Part): RowVersions {
    const row = this.#rowAt(part);
    return part.isVersion(row) || part.entries.length === 0 ? lazyVersionsOfRow(row) : this.#throwLost();
  }

  /** Returns true if each of so many values in a row has an entry: none is dead, hidden or expired. */
  hasEntryForEveryValue(part: Part, values: number): boolean {
    return this.#expiring === undefined && values === part.entries.length;
  }

  /** False if no value in a row has an expiry of its own. Reads no part row. */
  get mayHaveExpiry(): boolean {
    const expires = ({ value }: Entry): boolean => typeof value === 'object' && value.expireAt > 0;
    return this.#hasLoadedExpiry || this.#expiring !== undefined || this.head.entries.some(expires);
  }

  /** Call it with all values of a row that is loaded, including the dead ones. */
  noteExpiries(siblings: RowVersions['siblings']): void {
    this.#hasLoadedExpiry ||= this.kind === KIND_HASH && siblings.some(({ value }) => value.expireAt > 0);
  }

  /** Returns what the index caches of a value in a part: a score, a set's empty value, or nothing. */
  #cachedValue(value: NamedValue): Entry['value'] {
    if (this.kind === KIND_SORTED_SET) return scoreOfValue(value);
    return this.kind === KIND_SET ? noValue : undefined;
  }

  /**
   * Records that entries were written to a part or to the head row. @param origins the names that the write
   * changed there
   */
  recordWrite(part: Part, entries: readonly Entry[], origins: NameSet): void {
    if (this.#expiring !== undefined)
      for (const { name } of part.entries) if (origins.has(name)) this.#expiring.changed(name);
    part.entries = part.entries.filter(({ name }) => !origins.has(name)).concat(entries);
    for (const entry of entries) this.#assignToPart(entry, part);
    this.#compact(part);
  }

  /**
   * Forgets the entries of the expired fields that a write removes from a row. `expire` takes them only out of the index.
   * @param set the row before the write
   * @param hasExpired selects the removed ones
   */
  forgetExpired(part: Part, set: RowVersions, hasExpired: IsAlive): void {
    if (this.#expiring === undefined || !set.siblings.some(hasExpired)) return;
    const keyOf = ({ name = '' }: Sibling<SiblingValue>): ByteString => this.keyOf(name.slice(1), this.kind);
    const remaining = new Set(set.siblings.filter((sibling) => !hasExpired(sibling)).map(keyOf));
    const duplicates = this.parts?.duplicates;
    part.entries = part.entries.filter((entry) => {
      const { name } = entry;
      if (remaining.has(name) || this.entries.get(name) === entry) return true;
      const others = duplicates?.get(name);
      if (others?.delete(part) && others.size === 0) duplicates!.delete(name);
      return false;
    });
  }

  /** Drops the full names that a part's row holds, and counts the memory that remains. */
  #compact(part: Part): void {
    if (part === this.head) return;
    let bytes = partIndexBytes;
    for (const entry of part.entries) {
      if (entry instanceof AbbreviatedEntry && !entry.isPinned) entry.fullName = undefined;
      bytes += indexBytesOfEntry(entry);
    }
    this.indexBytes += bytes - part.indexBytes;
    part.indexBytes = bytes;
  }

  /** Like `recordWrite`, for a collection without parts. It decodes no other entry. */
  recordWholeWrite(entries: readonly Entry[], names: Iterable<ByteString>): void {
    if (this.#expiring !== undefined) for (const name of names) this.#expiring.changed(name);
    this.head.entries = this.entries.byName.slice();
    for (const entry of entries) this.#assignToPart(entry, this.head);
  }

  #assignToPart(entry: Entry, part: Part): void {
    const value = entry.value as JoinedValue;
    if (value.expireAt > 0) {
      this.#expiring ??= new ExpiryQueue();
      this.#expiring.add(entry.name, value.expireAt);
    }
    entry.part = part;
    if (value.isJoined) return;
    if (part !== this.head) entry.value = this.#cachedValue(value);
    // Copy the value, or it would pin the whole slab that it was cut from.
    else if (this.parts !== undefined)
      entry.value = {
        ...value,
        value: new Uint8Array(value.value),
        counter: value.counter && new Uint8Array(value.counter),
      };
  }

  /** Loads the current row of a part. Returns false if that changes nothing. */
  loadPart(element: ByteString, row: Row | undefined, isAlive: IsAlive): boolean {
    const parts = this.parts!;
    // A part may arrive before the head row that names its series, or long after the series was deleted.
    if (!parts.series.has(seriesOf(element))) return false;
    const part = parts.part(element);
    if (part.isVersion(row)) return false;
    if (this.#sorter !== undefined && part.bytes > 0) {
      this.#deferredLoads.push(() => this.loadPart(element, row, isAlive));
      return true;
    }
    const stored = row === undefined ? [] : versionsOfRow(row).siblings;
    this.noteExpiries(stored);
    const siblings = stored.filter(isAlive);
    parts.recordWrite(part, row);
    if (this.#sorter === undefined) {
      try {
        this.reindex(part, siblings);
      } catch (error) {
        // A conflicting row was unreadable, so this part counts as loaded but is only partly indexed.
        this.isLost = true;
        throw error;
      }
      return true;
    }
    // A copy has no spare capacity.
    part.entries = this.#entriesOf(siblings, part).slice();
    for (const entry of part.entries) this.#assignToPart(entry, part);
    if (this.hasAbbreviations && this.kind === KIND_SORTED_SET) this.#pinScoreTies(part.entries);
    this.#compact(part);
    this.#sorter.add(part.entries);
    return true;
  }

  /**
   * Continues sorting the entries of all parts, which is ten times faster than inserting them one by one.
   * @returns true once the index is complete
   * @throws CodedError if a row that it needs has changed or is damaged
   */
  open(): boolean {
    const sorter = this.#sorter;
    if (sorter === undefined) return true;
    const entries = sorter.step();
    if (entries === undefined) return false;
    this.entries = entries;
    this.#sorter = this.#firstOfTie = undefined;
    this.isClosed = false;
    for (const name of sorter.duplicates) this.#resolveDuplicate(name);
    for (const loadPart of this.#deferredLoads) loadPart();
    this.#deferredLoads = [];
    return true;
  }

  /** Resolves a name that occurs in several parts to its visible value. */
  #resolveDuplicate(name: ByteString): void {
    const all: Entry[] = [];
    for (let entry = this.entries.get(name); entry !== undefined; entry = this.entries.get(name)) {
      all.push(entry);
      this.entries.swap(entry, undefined);
    }
    this.parts!.duplicates.set(name, new Set(all.map(({ part }) => part!)));
    this.entries.swap(undefined, this.#visibleAmong(all));
  }

  /** Replaces a row's entries in the index with its current values. */
  reindex(part: Part, siblings: readonly Sibling<SiblingValue>[]): void {
    const { duplicates } = this.parts!;
    const removed = new Map(part.entries.map((entry) => [entry.name, entry]));
    const added: Entry[] = [];
    // Most writes change one value of many, so skip the costly index updates for the others.
    part.entries = this.#entriesOf(siblings, part).map((entry) => {
      this.#assignToPart(entry, part);
      const before = removed.get(entry.name);
      if (before !== undefined && this.#canReuseEntry(before, entry)) {
        removed.delete(entry.name);
        // A value that the entry does not cache may differ.
        this.entries.derived?.changed(entry.name, true);
        return before;
      }
      added.push(entry);
      return entry;
    });
    for (const name of removed.keys()) {
      this.#expiring?.changed(name);
      const others = duplicates.get(name);
      if (others?.delete(part) && others.size === 0) duplicates.delete(name);
      const visible = this.entries.get(name);
      if (visible === undefined || (visible.part !== part && !(isJoined(visible) && others))) continue;
      const copy = this.#visibleAmong(entriesIn(others, name));
      this.entries.swap(visible, copy);
      // The copy may have expired while the removed value hid it.
      if (copy !== undefined) this.#expiring?.add(name, 0);
    }
    for (const entry of added) {
      const { name } = entry;
      const visible = this.entries.get(name);
      if (visible !== undefined)
        duplicates.set(name, (duplicates.get(name) ?? new Set()).add(visible.part!).add(part));
      const all = visible === undefined ? [entry] : [visible, entry];
      this.entries.swap(visible, this.#visibleAmong(all));
    }
    this.#compact(part);
  }

  /**
   * Returns true if the old entry can stand for the new one: it is visible, has no duplicate, and caches the
   * same value.
   */
  #canReuseEntry(before: Entry, { name, value }: Entry): boolean {
    if (!isSameValue(before.value, value) || this.parts!.duplicates.has(name)) return false;
    return this.#expiring === undefined || this.entries.get(name) === before;
  }

  /** Returns the most recently written of several entries with the same name, or a new entry for their join. */
  #visibleAmong(entries: readonly Entry[]): Entry | undefined {
    if (entries.length < 2) return entries[0];
    let newest: Entry | undefined;
    let visible: Sibling<SiblingValue> | undefined;
    const values: NamedValue[] = [];
    for (const entry of entries) {
      const row = this.rowOf(entry.part!.element);
      const found = row === undefined ? undefined : this.#findIn(row, entry);
      if (found !== undefined) values.push(isJoined(entry) ? (entry.value as NamedValue) : found.value);
      // A row that has changed and is about to be reloaded may no longer contain the name.
      const isNewer = found !== undefined && (visible === undefined || compareNamed(found, visible) > 0);
      if (newest !== undefined && !isNewer) continue;
      newest = entry;
      visible = found;
    }
    const joined = joinedValue(values, this.kind);
    return joined === undefined
      ? newest
      : this.newEntry(visible!.name!.slice(1), this.kind, joined, newest!.part);
  }

  /** Removes the fields that have expired by `wall`. */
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
