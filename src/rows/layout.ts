/**
 * Maps a collection's entries to the rows that hold them: the head row and, in a large collection, part rows
 * (`parts.ts`). A cached layout is updated as other nodes write. If a name occurs in several rows, its newest
 * value is visible.
 */

import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { Sibling } from '../causality/version-set.ts';
import { EncodedValues } from './encoded-values.ts';
import { EntryIndex, EntrySorter, scoreOfValue, valueOfScore } from './entry-index.ts';
import { ExpiryQueue } from './expiry-queue.ts';
import { KIND_SET, KIND_SORTED_SET, letterOf } from './names.ts';
import { type Entry, type NamedValue, Part, seriesOf } from './part.ts';
import { bytesOfEntry, type PartLimits, Parts, type SeriesDigests } from './parts.ts';
import {
  compareRowTimestamp,
  compareTimestamps,
  type Row,
  rowTimestamp,
  TIMESTAMP_NONE,
  type Timestamp,
} from './row.ts';
import { compareNamed, findInRow, type RowVersions, type SiblingValue, versionsOfRow } from './siblings.ts';

const noValue: NamedValue = { value: new Uint8Array(0), expireAt: 0 };

/** The heap bytes of an entry beside its name, and of a part beside its entries. */
const entryIndexBytes = 128;
const partIndexBytes = 512;

export function indexBytesOf(name: ByteString): number {
  return entryIndexBytes + name.length;
}

const noRow = (): undefined => undefined;

/** The part read last, with its decoded values once more than one has been requested. */
let lastRead:
  | { part: Part; timestamp: Timestamp; values: Map<ByteString, Sibling<SiblingValue>> | undefined }
  | undefined;

/**
 * Reads a value from a part row. The first read searches the encoded row; only a second one decodes all of
 * it.
 */
function readNamed(part: Part, row: Row, name: ByteString): Sibling<SiblingValue> | undefined {
  if (lastRead?.part !== part || compareRowTimestamp(row, lastRead.timestamp) !== 0) {
    lastRead = { part, timestamp: rowTimestamp(row), values: undefined };
    return findInRow(row, name);
  }
  if (lastRead.values === undefined) {
    const values = new Map<ByteString, Sibling<SiblingValue>>();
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

/** Selects the live values of a row. */
export type IsAlive = (sibling: Sibling<SiblingValue>) => boolean;

export class Layout {
  kind: number;
  entries: EntryIndex;
  readonly head: Part = new Part('');
  parts: Parts | undefined = undefined;
  /** The estimated heap bytes of the parts' entries. Names are kept in memory, and values are not. */
  indexBytes = 0;
  /** True until the parts are loaded and indexed. Only whole-collection operations are possible meanwhile. */
  isClosed = false;
  /** True if the parts do not match the head row's digests, and the missing ones may be on unreachable replicas. */
  mayLackParts = false;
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
    if (series !== undefined && series.size > 0) {
      this.isClosed = true;
      this.parts = new Parts(limits);
      for (const name of series.keys()) this.parts.series.set(name, [0, 0]);
    }
    this.head.entries =
      siblings instanceof EncodedValues ? siblings.entries(this.head) : entriesOf(siblings, kind, this.head);
    this.entries = new EntryIndex(this.head.entries.slice());
    if (this.isClosed) {
      for (const entry of this.head.entries) this.#assignToPart(entry, this.head);
      this.#sorter = new EntrySorter(kind === KIND_SORTED_SET);
      this.#sorter.add(this.head.entries);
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
  valueOf({ name, value, part }: Entry): NamedValue {
    if (typeof value === 'object') return value;
    if (typeof value === 'number') return valueOfScore(value);
    const own = letterOf(this.kind) + name;
    // Avoid fetching and verifying the row again for each value of a scan.
    const isRead = lastRead?.part === part && compareTimestamps(lastRead!.timestamp, part!.timestamp) === 0;
    const known = isRead ? lastRead!.values?.get(own) : undefined;
    if (known !== undefined) return known.value;
    const row = this.#rowAt(part!);
    const found = row === undefined ? undefined : readNamed(part!, row, own);
    return found === undefined ? this.#throwLost() : found.value;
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
    const isSame =
      row === undefined ? part.timestamp === TIMESTAMP_NONE : compareRowTimestamp(row, part.timestamp) === 0;
    return isSame || part.entries.length === 0 ? versionsOfRow(row) : this.#throwLost();
  }

  /**
   * Returns true if every value in the part's row has an entry: none is dead, hidden or expired.
   * @param set the result of `versionsOf`
   */
  hasEntryForEveryValue(part: Part, set: RowVersions): boolean {
    return this.#expiring === undefined && set.siblings.length === part.entries.length;
  }

  /** False if no value in a row has an expiry of its own. Reads no part row. */
  get mayHaveExpiry(): boolean {
    const expires = ({ value }: Entry): boolean => typeof value === 'object' && value.expireAt > 0;
    return this.#expiring !== undefined || this.head.entries.some(expires);
  }

  /** Returns what the index caches of a value in a part: a score, a set's empty value, or nothing. */
  #cachedValue(value: NamedValue): Entry['value'] {
    if (this.kind === KIND_SORTED_SET) return scoreOfValue(value);
    return this.kind === KIND_SET ? noValue : undefined;
  }

  /**
   * Records that entries were written to a part or to the head row. @param origins all names that the write
   * changed
   */
  recordWrite(part: Part, entries: readonly Entry[], origins: ReadonlyMap<ByteString, unknown>): void {
    if (this.#expiring !== undefined)
      for (const { name } of part.entries) if (origins.has(name)) this.#expiring.changed(name);
    part.entries = part.entries.filter(({ name }) => !origins.has(name)).concat(entries);
    for (const entry of entries) this.#assignToPart(entry, part);
    this.#countIndexBytes(part);
  }

  #countIndexBytes(part: Part): void {
    if (part === this.head) return;
    let bytes = partIndexBytes;
    for (const { name } of part.entries) bytes += indexBytesOf(name);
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
    const value = entry.value as NamedValue;
    if (value.expireAt > 0) {
      this.#expiring ??= new ExpiryQueue();
      this.#expiring.add(entry.name, value.expireAt);
    }
    entry.part = part;
    if (part !== this.head) entry.value = this.#cachedValue(value);
    // Copy the value, or it would pin the whole slab that it was cut from.
    else if (this.parts !== undefined) entry.value = { ...value, value: new Uint8Array(value.value) };
  }

  /** Loads the current row of a part. Returns false if that changes nothing. */
  loadPart(element: ByteString, row: Row | undefined, isAlive: IsAlive): boolean {
    const parts = this.parts!;
    // A part may arrive before the head row that names its series, or long after the series was deleted.
    if (!parts.series.has(seriesOf(element))) return false;
    const part = parts.part(element);
    if (
      row === undefined ? part.timestamp === TIMESTAMP_NONE : compareRowTimestamp(row, part.timestamp) === 0
    )
      return false;
    if (this.#sorter !== undefined && part.timestamp !== TIMESTAMP_NONE) {
      this.#deferredLoads.push(() => this.loadPart(element, row, isAlive));
      return true;
    }
    const siblings = row === undefined ? [] : versionsOfRow(row).siblings.filter(isAlive);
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
    part.entries = entriesOf(siblings, this.kind, part);
    for (const entry of part.entries) this.#assignToPart(entry, part);
    this.#countIndexBytes(part);
    this.#sorter.add(part.entries);
    return true;
  }

  /**
   * Continues sorting the entries of all parts, which is ten times faster than inserting them one by one.
   * @returns true once the index is complete
   */
  open(): boolean {
    const sorter = this.#sorter;
    if (sorter === undefined) return true;
    const entries = sorter.step();
    if (entries === undefined) return false;
    this.entries = entries;
    this.#sorter = undefined;
    this.isClosed = false;
    for (const name of sorter.duplicates) this.#resolveDuplicate(name);
    for (const loadPart of this.#deferredLoads) loadPart();
    this.#deferredLoads = [];
    return true;
  }

  /** Resolves a name that occurs in several parts to its newest value. */
  #resolveDuplicate(name: ByteString): void {
    const all: Entry[] = [];
    for (let entry = this.entries.get(name); entry !== undefined; entry = this.entries.get(name)) {
      all.push(entry);
      this.entries.swap(entry, undefined);
    }
    this.parts!.duplicates.set(name, new Set(all.map(({ part }) => part!)));
    this.entries.swap(undefined, this.#newest(all));
  }

  /** Replaces a row's entries in the index with its current values. */
  reindex(part: Part, siblings: readonly Sibling<SiblingValue>[]): void {
    const { duplicates } = this.parts!;
    const removed = new Map(part.entries.map((entry) => [entry.name, entry]));
    const added: Entry[] = [];
    // Most writes change one value of many, so skip the costly index updates for the others.
    part.entries = entriesOf(siblings, this.kind, part).map((entry) => {
      this.#assignToPart(entry, part);
      const before = removed.get(entry.name);
      if (before !== undefined && this.#canReuseEntry(before, entry)) {
        removed.delete(entry.name);
        return before;
      }
      added.push(entry);
      return entry;
    });
    this.#countIndexBytes(part);
    for (const name of removed.keys()) {
      this.#expiring?.changed(name);
      const others = duplicates.get(name);
      if (others?.delete(part) && others.size === 0) duplicates.delete(name);
      const visible = this.entries.get(name);
      if (visible?.part !== part) continue;
      const left = [...(others ?? [])].map((other) => other.entries.find((one) => one.name === name)!);
      this.entries.swap(visible, this.#newest(left));
    }
    for (const entry of added) {
      const { name } = entry;
      const visible = this.entries.get(name);
      if (visible !== undefined)
        duplicates.set(name, (duplicates.get(name) ?? new Set()).add(visible.part!).add(part));
      this.entries.swap(visible, visible === undefined ? entry : this.#newest([visible, entry]));
    }
  }

  /**
   * Returns true if the old entry can stand for the new one: it is visible, has no duplicate, and caches the
   * same value.
   */
  #canReuseEntry(before: Entry, { name, value }: Entry): boolean {
    if (!Object.is(before.value, value) || this.parts!.duplicates.has(name)) return false;
    return this.#expiring === undefined || this.entries.get(name) === before;
  }

  /** Returns the most recently written of several entries with the same name. */
  #newest(entries: readonly Entry[]): Entry | undefined {
    let newest: Entry | undefined;
    let visible: Sibling<SiblingValue> | undefined;
    for (const entry of entries) {
      const row = this.rowOf(entry.part!.element);
      const found = row === undefined ? undefined : findInRow(row, letterOf(this.kind) + entry.name);
      // A row that has changed and is about to be reloaded may no longer contain the name.
      const isNewer = found !== undefined && (visible === undefined || compareNamed(found, visible) > 0);
      if (newest !== undefined && !isNewer) continue;
      newest = entry;
      visible = found;
    }
    return newest;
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

/** Builds a row's entries. Concurrent values of a name are adjacent, and the latest one is used. */
function entriesOf(siblings: readonly Sibling<SiblingValue>[], kind: number, part: Part): Entry[] {
  const letter = kind === 0 ? '' : letterOf(kind);
  const entries: Entry[] = [];
  let visible: Sibling<SiblingValue> | undefined;
  for (const sibling of siblings) {
    const { name = '', value } = sibling;
    if (name[0] !== letter) continue;
    const own = name.slice(1);
    const isAnother = own !== entries.at(-1)?.name;
    if (!isAnother && compareNamed(sibling, visible!) < 0) continue;
    if (!isAnother) entries.pop();
    entries.push({ name: own, value, part });
    visible = sibling;
  }
  return entries;
}
