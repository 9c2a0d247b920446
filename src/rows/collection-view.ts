/** The reads of a collection: values by name, rank, score or hash. They never change its contents. */

import { type ByteString, bytesOf } from '../base/bytes.ts';
import type { SortedList } from '../base/sorted-list.ts';
import type { Spans } from '../base/spans.ts';
import { mapInSteps, runToEnd, STEP_ITEMS, type Steps, sortInSteps } from '../base/steps.ts';
import { AbbreviatedEntry } from './abbreviations.ts';
import { isCollectionKind } from './collection-write.ts';
import type { DerivedIndex, EntryIndex } from './entry-index.ts';
import type { Layout } from './layout.ts';
import type { Entry, NamedValue } from './part.ts';
import { isSameDigest, type PartLimits, seriesIn, tooManyNamesError } from './parts.ts';
import { readSpans, readValues } from './read-values.ts';
import type { Timestamp } from './row.ts';
import { liveSet, type RowVersions } from './siblings.ts';
import type { Visibility } from './visibility.ts';

/** The approximate number of bytes of long names that are read in one step. */
const stepBytes = 256 * 1024;

/** Counts the memory that a transaction takes in all its collections. */
export interface TransactionUsage {
  /** Of long names that it has read from part rows. */
  nameBytesRead: number;
  /** Of the documents that it has set. The undo log also keeps those that it has replaced again. */
  documentBytes: number;
}

export abstract class CollectionView {
  /** The transaction that uses the collection, if any. */
  reader: TransactionUsage | undefined = undefined;
  protected readonly partLimits: PartLimits;

  constructor(limits: PartLimits) {
    this.partLimits = limits;
  }

  /** `KIND_STRING`, the kind of the collection, or 0 if the key does not exist. */
  abstract get kind(): number;
  /** Total bytes of names and values. */
  abstract get bytes(): number;
  protected abstract get layout(): Layout;

  get isCollection(): boolean {
    return isCollectionKind(this.kind);
  }

  /** True if the parts are not loaded, so only whole-collection operations are possible. */
  get isClosed(): boolean {
    return this.layout.isClosed;
  }

  get size(): number {
    return this.layout.entries.byName.size;
  }

  /** @throws CodedError if the row that holds the value cannot be read */
  get(name: ByteString): NamedValue | undefined {
    const entry = this.entryOf(name);
    return entry === undefined ? undefined : this.valueOfEntry(entry);
  }

  /** Like `get`, without the lookup. */
  valueOfEntry(entry: Entry): NamedValue {
    return this.layout.valueOf(entry);
  }

  entryOf(name: ByteString): Entry | undefined {
    const layout = this.layout;
    return layout.entries.get(layout.keyOf(name, this.kind));
  }

  /** Returns an entry's full name. @throws CodedError as `get`, or if the transaction has read too many long names */
  nameOf(entry: Entry): ByteString {
    if (!(entry instanceof AbbreviatedEntry)) return entry.name;
    if (entry.fullName !== undefined) return entry.fullName;
    const name = this.layout.nameOf(entry);
    const { reader } = this;
    if (reader === undefined) return name;
    reader.nameBytesRead += name.length;
    if (reader.nameBytesRead > this.#readBytesMax) throw tooManyNamesError(this.#readBytesMax);
    return name;
  }

  /** The limit on the memory of a command's changes, or of its reply. */
  get temporaryBytesMax(): number {
    return Math.floor((this.partLimits.indexBytesMax ?? Number.POSITIVE_INFINITY) / 2);
  }

  /** What a command reads is copied once more, into its reply or its changes. */
  get #readBytesMax(): number {
    return Math.floor(this.temporaryBytesMax / 2);
  }

  /** How many names to read in one step. */
  get stepItems(): number {
    if (!this.layout.hasAbbreviations) return STEP_ITEMS;
    return Math.min(STEP_ITEMS, Math.ceil((stepBytes * (this.size + 1)) / (this.bytes + 1)));
  }

  /** Returns all names and values in byte order. @throws CodedError as `get` */
  pairs(): [Uint8Array, Uint8Array][] {
    const layout = this.layout;
    if (layout.hasAbbreviations) return this.names().map((name) => [bytesOf(name), this.get(name)!.value]);
    return layout.entries.byName.slice().map((entry) => [bytesOf(entry.name), layout.valueOf(entry).value]);
  }

  /** Returns all names in byte order. */
  names(): ByteString[] {
    return runToEnd(this.namesInSteps());
  }

  /**
   * Returns the names with ranks in [`from`, `to`). Ranks follow byte order, except among fields or members that share
   * the prefix of an abbreviation.
   */
  namesBetween(from: number, to: number): ByteString[] {
    return this.entriesBetween(from, to).map((entry) => this.nameOf(entry));
  }

  /** Returns the entries of `namesBetween`. */
  entriesBetween(from: number, to: number): Entry[] {
    return this.layout.entries.byName.slice(from, to);
  }

  /** Like `entriesBetween`, for a range of any size. */
  entriesByRank(from: number, to: number): Steps<Entry[]> {
    return this.layout.entries.byName.sliceInSteps(Math.max(from, 0), Math.min(to, this.size));
  }

  /** Returns all entries, in the byte order of their names. @throws CodedError as `nameOf` */
  *entriesInSteps(): Steps<Entry[]> {
    if (!this.layout.hasAbbreviations) return yield* this.entriesByRank(0, this.size);
    return yield* mapInSteps(yield* this.namesInSteps(), (name) => this.entryOf(name)!);
  }

  /** Like `namesBetween`, for a range of any size. */
  *namesByRank(from = 0, to: number = this.size): Steps<ByteString[]> {
    const names: ByteString[] = [];
    const end = Math.min(to, this.size);
    const { stepItems } = this;
    for (let at = Math.max(from, 0); at < end; at += stepItems) {
      for (const name of this.namesBetween(at, Math.min(at + stepItems, end))) names.push(name);
      yield;
    }
    return names;
  }

  /** Returns all names in byte order. */
  *namesInSteps(): Steps<ByteString[]> {
    return yield* this.inByteOrder(yield* this.namesByRank());
  }

  /** Sorts names that are in the order of their ranks. */
  *inByteOrder(names: ByteString[]): Steps<ByteString[]> {
    return this.layout.hasAbbreviations ? yield* sortInSteps(names, (a, b) => (a < b ? -1 : 1)) : names;
  }

  /** Returns the full names of entries. */
  *namesOf(entries: readonly Entry[]): Steps<ByteString[]> {
    const names: ByteString[] = [];
    const { stepItems } = this;
    for (const entry of entries) if (names.push(this.nameOf(entry)) % stepItems === 0) yield;
    return names;
  }

  /**
   * Reads the values of existing names, and returns a lookup by position in `names`. Unlike `get` in a loop, it reads
   * each part once.
   * @throws CodedError as `get`, or if the values exceed `bytesMax`
   */
  *valuesOf(names: readonly ByteString[], bytesMax: number): Steps<(at: number) => NamedValue> {
    return yield* this.valuesOfEntries(yield* mapInSteps(names, (name) => this.entryOf(name)!), bytesMax);
  }

  /** Like `valuesOf`, without the lookups. */
  valuesOfEntries(entries: readonly Entry[], bytesMax: number): Steps<(at: number) => NamedValue> {
    return readValues(this.layout, entries, Math.min(bytesMax, this.#readBytesMax));
  }

  /**
   * Returns where the values with ranks in [`from`, `to`) are stored, or undefined if they exceed `bytesMax`. It suits lists, whose
   * parts hold consecutive values. @throws CodedError as `get`
   */
  spansBetween(from: number, to: number, bytesMax: number): Spans[] | undefined {
    return readSpans(this.layout, this.entriesBetween(from, to), bytesMax);
  }

  /** Returns the name at a rank; a negative rank counts from the end. */
  nameAt(rank: number): ByteString | undefined {
    const entry = this.layout.entries.byName.at(rank);
    return entry && this.nameOf(entry);
  }

  /** Returns the rank that a list position or stream id has, or would have if inserted. */
  rankOf(name: ByteString): number {
    const { entries } = this.layout;
    return entries.byName.rankOf(entries.spotOf(name));
  }

  /** The members of a sorted set, ordered by score. */
  get byScore(): SortedList<Entry> {
    return this.layout.entries.byScore;
  }

  /** Returns all entries in the byte order of their names. @throws CodedError if that takes too much memory */
  byFullName(): Steps<SortedList<Entry>> {
    return this.layout.byFullName();
  }

  /** It lasts as long as the index of the entries. */
  get derivedIndex(): DerivedIndex | undefined {
    return this.layout.entries.derived;
  }

  set derivedIndex(index: DerivedIndex | undefined) {
    this.layout.entries.derived = index;
  }

  /** The orders of the entries other than by name. */
  get orders(): Pick<EntryIndex, 'scoreRankOf' | 'byBucket' | 'byHash' | 'hasByHash' | 'prepareByHash'> {
    return this.layout.entries;
  }

  /** See `Layout.indexBytes`. */
  get indexBytes(): number {
    return this.layout.indexBytes + (this.derivedIndex?.bytes ?? 0);
  }

  /** True if the collection has part rows. */
  get hasParts(): boolean {
    return this.layout.parts !== undefined;
  }

  /** The series that the parts belong to. */
  get series(): readonly ByteString[] {
    return [...(this.layout.parts?.series.keys() ?? [])];
  }

  /** Returns true if this version of a part is the loaded one. */
  hasPart(element: ByteString, timestamp: Timestamp): boolean {
    return this.layout.parts?.has(element, timestamp) === true;
  }

  /** Returns true if the loaded parts match the digests in the head row. */
  hasAll(set: RowVersions, visibility: Visibility): boolean {
    const { kind, siblings } = liveSet(set, visibility);
    const own = this.layout.parts?.series;
    return [...seriesIn(siblings, kind)].every(([series, digest]) => isSameDigest(digest, own?.get(series)));
  }
}
