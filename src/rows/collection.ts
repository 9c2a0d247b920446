/**
 * Collections (hashes, sets, sorted sets, lists and streams), represented as named values under one key.
 *
 * Each value carries the event of the write that added it, so replicas merge as an observed-remove set:
 * additions survive, and a removal affects only the values that it observed (`src/causality/version-set.ts`).
 * The commands define what a name means: a field, member, position or id. Names are sorted in byte order.
 *
 * A small collection is a single head row; a large one keeps most values in part rows (`parts.ts`). Commands
 * read and modify a `Collection`, and `rowsOfChange` turns the changes into rows. Until then they can be
 * rolled back.
 */

import { CommandAssertionError } from '../base/assert.ts';
import { BYTES_EMPTY, type ByteString, bytesOf } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { mapFor, type TextMap } from '../base/sharded-map.ts';
import type { SortedList } from '../base/sorted-list.ts';
import type { Spans } from '../base/spans.ts';
import {
  filterInSteps,
  forEachInSteps,
  mapInSteps,
  runToEnd,
  STEP_ITEMS,
  type Steps,
  sortInSteps,
} from '../base/steps.ts';
import type { HlcReading } from '../causality/hlc.ts';
import {
  changeIn,
  covers,
  mergeVectors,
  prunedByHorizon,
  type Sibling,
  type WriteEvent,
} from '../causality/version-set.ts';
import { AbbreviatedEntry, fullNameOf } from './abbreviations.ts';
import { changedCounter } from './counter.ts';
import { EncodedValues } from './encoded-values.ts';
import type { Bucketing, DerivedIndex } from './entry-index.ts';
import type { RowKey } from './key.ts';
import { type IsAlive, indexBytesOf, Layout, type NameSet } from './layout.ts';
import { isLoadMark } from './load-mark.ts';
import {
  ANCHOR_NAME,
  DELETED_NAME,
  EXPIRY_NAME,
  expiryValue,
  isSeriesName,
  KIND_CHUNKED,
  KIND_HASH,
  KIND_JSON,
  KIND_SORTED_SET,
  kindOfName,
  letterOf,
  partsLetterOf,
} from './names.ts';
import type { Entry, NamedValue, Part } from './part.ts';
import {
  bytesOfEntry,
  deletedIn,
  deletedValue,
  deletionFingerprintOf,
  digestValue,
  ENTRY_OVERHEAD_BYTES,
  headBytesOf,
  indexTooLargeError,
  isAliveInPart,
  isSameDigest,
  PART_LIMITS,
  type PartLimits,
  Parts,
  seriesIn,
  tooManyChangesError,
  tooManyDocumentsError,
  tooManyNamesError,
  UNKNOWN_DIGEST,
} from './parts.ts';
import { readSpans, readValues } from './read-values.ts';
import { KIND_STRING, type Row, type Timestamp } from './row.ts';
import { LazyVersions, liveSet, type RowVersions, rowOfVersions, type SiblingValue } from './siblings.ts';
import { type Prune, splicedRow, type ValueChange } from './splice.ts';
import { ALL_VISIBLE, type Visibility } from './visibility.ts';

export type { NamedValue } from './part.ts';
export type { Prune } from './splice.ts';

/** The size limit of a collection that must fit one row, and of a single value in any collection. */
export const COLLECTION_BYTES_MAX: number = 9 * 1024 * 1024;
/** The size limit of a field, member or position; the same as for a key. */
const nameBytesMax = 65_000;
/** A collection stops growing at this share of `PartLimits.indexBytesMax`, so that it can always be loaded again. */
const indexShareMax = 0.9;

/** A writer's clock reading and actor. Unique, and increasing for each actor. */
export interface WriterMark {
  readonly time: number;
  readonly logical: number;
  readonly actor: number;
}

const unpruned: Prune = (_, set) => set;
const noMark = (): never => {
  throw new CommandAssertionError('a read-only collection has no writer marks');
};

/** An entry of the undo log: a value was set or deleted. It has no closure, because a command may log millions. */
interface ValueUndo {
  readonly name: ByteString;
  readonly before: Entry | undefined;
  readonly after: Entry | undefined;
  /** See `reaffirm`. */
  readonly isReaffirmed: boolean;
  /** True if the change of a counter replaces it only in the row where it is. */
  readonly staysInRow: boolean;
}

/** An entry of the undo log: the collection was cleared, or its kind or expiry changed. */
interface WholeKeyUndo {
  readonly name?: undefined;
  readonly isReaffirmed?: undefined;
  readonly isClear: boolean;
  undo(): void;
}

/** An entry of the undo log: rows will be rewritten without their expired fields. No reader sees a difference. */
interface ExpiryUndo {
  readonly name?: undefined;
  readonly isReaffirmed?: undefined;
  readonly isClear?: undefined;
  /** The head row is always rewritten. */
  readonly parts: readonly Part[];
  /** True if the hash was cleared instead, because no field is left. */
  readonly isEmptied: boolean;
}

/** An element before and after some changes. At least one of the two exists. */
export interface ElementChange {
  /** As in `Entry`. */
  readonly name: ByteString;
  readonly before: Entry | undefined;
  readonly after: Entry | undefined;
}

/** What a write changes in the head row. */
interface HeadChange {
  /** All changed names, in whichever row. */
  readonly originals: TextMap<unknown>;
  /** Those that are replaced in the head row. */
  readonly changed: NameSet;
  /** The entries that the write adds to the head row. */
  readonly inHead: readonly Entry[];
  /** True if it adds an entry to any row. */
  readonly hasWritten: boolean;
}

/** What a write has removed because it had expired: nothing, some fields of a hash, or its last ones. */
export type ExpiredFields = 'none' | 'some' | 'last';

/** The heap bytes of a change until it is written: its undo entry, its value, and the tables of `rowsInSteps`. */
const changeBytes = 300;
/** The approximate number of bytes of long names that are read in one step. */
const stepBytes = 256 * 1024;

/** Counts the memory that a transaction takes in all its collections. */
export interface TransactionUsage {
  /** Of long names that it has read from part rows. */
  nameBytesRead: number;
  /** Of the documents that it has set. The undo log also keeps those that it has replaced again. */
  documentBytes: number;
}

/** Returns a predicate for a single row in which all values are visible. It needs no lookup in the index. */
function keepsAllBut(letter: string, changed: TextMap<unknown>): IsAlive {
  if (changed.size === 1) {
    const only = letter + changed.keys().next().value;
    return ({ name }) => name !== only;
  }
  const names: Set<ByteString> = new Set();
  for (const own of changed.keys()) names.add(letter + own);
  return ({ name = '' }) => !names.has(name);
}

function compareFullNames(a: Entry, b: Entry): number {
  return fullNameOf(a) < fullNameOf(b) ? -1 : 1;
}

export class Collection {
  /** The kind that a missing key gets when its first value is set. */
  kindNew = 0;
  /** The expiry that it then gets from its policy, in wall-clock milliseconds; 0 for none. */
  expireAtNew = 0;
  /** Returns the writer's next mark. Set only on writable collections. */
  mark: () => WriterMark = noMark;
  /** The transaction that uses the collection, if any. */
  reader: TransactionUsage | undefined = undefined;
  /** The memory that the running transaction has been charged for its arguments. Its changes may use that too. */
  argumentBytes = 0;
  /** Whether the collection may be split into part rows. */
  maySplit = false;
  /** Whether `reaffirm` writes. Needed only where a concurrent removal is possible. */
  mayReaffirm = false;
  /** The writer's site, if other sites may add to the same values. */
  site: string | undefined = undefined;
  /** True if the last write removed a series from the head row. */
  hasAbandonedSeries = false;
  /** Of the last write. */
  expiredFields: ExpiredFields = 'none';
  /** Their names. */
  expiredNames: ByteString[] = [];
  /** The last head row written also contains other writers' values that this view lacks. */
  isBehind = false;
  #kind = 0;
  #expireAt = 0;
  #begunAt: number;
  /** See `Lifetime.offsetMs`. */
  #offsetMs: number;
  /** The wall-clock time by which fields count as expired. */
  #wall: number;
  readonly #visibility: Visibility;
  /** True if the key did not exist before the pending changes. */
  #wasMissing = false;
  #layout: Layout;
  /** Bytes of names and values that are in the head row or not written yet. */
  #bytes = 0;
  /** Bytes changed since the last `rowsOfChange`. */
  #bytesChanged = 0;
  /** What the names added since then will add to `indexBytes`. */
  #indexBytesAdded = 0;
  #undoLog: (ValueUndo | WholeKeyUndo | ExpiryUndo)[] = [];
  #wholeKeyChanges = 0;
  #state: Uint8Array | undefined = undefined;
  /** Every value in the version set that was read is a visible entry; none is dead or metadata. */
  #isAllVisible: boolean;
  /** The head row's deletion and expiry bounds at the time the parts were loaded. */
  readonly #limits: string;
  /** Set until the first write, if the values are read in place. */
  #encoded: EncodedValues | undefined;

  readonly #partLimits: PartLimits;

  /** @param source the versions of the head row, or its values if all are visible. Parts are loaded later (`loadPart`) */
  constructor(source: RowVersions | EncodedValues, visibility: Visibility, limits: PartLimits = PART_LIMITS) {
    this.#partLimits = limits;
    this.#wall = visibility.wall;
    this.#visibility = visibility;
    const set = (source instanceof LazyVersions && EncodedValues.of(source.row, visibility)) || source;
    this.#encoded = set instanceof EncodedValues ? set : undefined;
    if (set instanceof EncodedValues) {
      this.#kind = set.kind;
      ({ expireAt: this.#expireAt, begunAt: this.#begunAt, offsetMs: this.#offsetMs } = set.lifetime);
      this.#layout = new Layout(limits, set.kind, set);
      this.#limits = '';
      this.#isAllVisible = false;
      this.#bytes = set.bytes + set.size * ENTRY_OVERHEAD_BYTES;
      return;
    }
    const { kind, expireAt, begunAt, offsetMs, siblings } = liveSet(set, visibility);
    this.#kind = kind;
    this.#wasMissing = kind === 0;
    this.#expireAt = expireAt;
    this.#begunAt = begunAt;
    this.#offsetMs = offsetMs;
    const series = seriesIn(siblings, kind);
    this.#layout = this.isCollection ? new Layout(limits, kind, siblings, series) : new Layout(limits, 0);
    this.#layout.isAnchored = kind === KIND_CHUNKED;
    if (series.size > 0) this.#layout.noteExpiries(set.siblings);
    this.#limits = series.size === 0 ? '' : deletionFingerprintOf(set);
    const visible = this.#layout.head.entries.length;
    this.#isAllVisible = series.size === 0 && set.register === undefined && set.siblings.length === visible;
    this.#countHead();
  }

  #countHead(): void {
    this.#bytes = 0;
    for (const entry of this.#layout.head.entries) this.#bytes += bytesOfEntry(entry);
  }

  /** `KIND_STRING`, the kind of the collection, or 0 if the key does not exist. */
  get kind(): number {
    return this.#kind;
  }

  get isCollection(): boolean {
    return this.#kind !== 0 && this.#kind !== KIND_STRING;
  }

  /** True if the parts are not loaded, so only whole-collection operations are possible. */
  get isClosed(): boolean {
    return this.#layout.isClosed;
  }

  get size(): number {
    return this.#layout.entries.byName.size;
  }

  /** The expiry of the whole collection, in wall-clock milliseconds; 0 for none. */
  get expireAt(): number {
    return this.#expireAt;
  }

  set expireAt(at: number) {
    if (at !== this.#expireAt) this.#setKindAndExpiry(this.#kind, at);
  }

  /** When the key or a value in its head row next expires, in wall-clock milliseconds; 0 for never. */
  get nextExpiry(): number {
    if (this.#encoded !== undefined) return this.#encoded.nextExpiry;
    let next = this.#kind === 0 ? 0 : this.#expireAt;
    for (const { value } of this.#layout.head.entries) {
      const { expireAt } = value as NamedValue;
      if (expireAt !== 0 && (next === 0 || expireAt < next)) next = expireAt;
    }
    return next;
  }

  /** @throws CodedError if the row that holds the value cannot be read */
  get(name: ByteString): NamedValue | undefined {
    const entry = this.entryOf(name);
    return entry === undefined ? undefined : this.valueOfEntry(entry);
  }

  /** Like `get`, without the lookup. */
  valueOfEntry(entry: Entry): NamedValue {
    return this.#layout.valueOf(entry);
  }

  entryOf(name: ByteString): Entry | undefined {
    const layout = this.#layout;
    return layout.entries.get(layout.keyOf(name, this.#kind));
  }

  /** Returns an entry's full name. @throws CodedError as `get`, or if the transaction has read too many long names */
  nameOf(entry: Entry): ByteString {
    if (!(entry instanceof AbbreviatedEntry)) return entry.name;
    if (entry.fullName !== undefined) return entry.fullName;
    const name = this.#layout.nameOf(entry);
    const { reader } = this;
    if (reader === undefined) return name;
    reader.nameBytesRead += name.length;
    if (reader.nameBytesRead > this.#readBytesMax) throw tooManyNamesError(this.#readBytesMax);
    return name;
  }

  /** The limit on the memory of a command's changes, or of its reply. */
  get temporaryBytesMax(): number {
    return Math.floor((this.#partLimits.indexBytesMax ?? Number.POSITIVE_INFINITY) / 2);
  }

  /** What a command reads is copied once more, into its reply or its changes. */
  get #readBytesMax(): number {
    return Math.floor(this.temporaryBytesMax / 2);
  }

  /** How many names to read in one step. */
  get stepItems(): number {
    if (!this.#layout.hasAbbreviations) return STEP_ITEMS;
    return Math.min(STEP_ITEMS, Math.ceil((stepBytes * (this.size + 1)) / (this.bytes + 1)));
  }

  /** False if certainly no value has an expiry of its own. Reads no part row. */
  get mayHaveExpiringValues(): boolean {
    return this.changes > 0 || this.#layout.mayHaveExpiry;
  }

  /** Returns all names and values in byte order. @throws CodedError as `get` */
  pairs(): [Uint8Array, Uint8Array][] {
    const layout = this.#layout;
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
    return this.#layout.entries.byName.slice(from, to);
  }

  /** Like `entriesBetween`, for a range of any size. */
  entriesByRank(from: number, to: number): Steps<Entry[]> {
    return this.#layout.entries.byName.sliceInSteps(Math.max(from, 0), Math.min(to, this.size));
  }

  /** Returns all entries, in the byte order of their names. @throws CodedError as `nameOf` */
  *entriesInSteps(): Steps<Entry[]> {
    if (!this.#layout.hasAbbreviations) return yield* this.entriesByRank(0, this.size);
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
    return this.#layout.hasAbbreviations ? yield* sortInSteps(names, (a, b) => (a < b ? -1 : 1)) : names;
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
    return readValues(this.#layout, entries, Math.min(bytesMax, this.#readBytesMax));
  }

  /**
   * Returns where the values with ranks in [`from`, `to`) are stored, or undefined if they exceed `bytesMax`. It suits lists, whose
   * parts hold consecutive values. @throws CodedError as `get`
   */
  spansBetween(from: number, to: number, bytesMax: number): Spans[] | undefined {
    return readSpans(this.#layout, this.entriesBetween(from, to), bytesMax);
  }

  /** Deletes values, as `delete` does. */
  deleteAll(names: readonly ByteString[]): Steps<void> {
    return forEachInSteps(names, (name) => void this.delete(name));
  }

  /** Deletes all visible values. Unlike `clear`, it keeps those in missing parts. */
  *deleteVisible(): Steps<void> {
    if (this.mayLackParts) yield* this.deleteAll(yield* this.namesByRank());
    else if (this.size > 0) this.clear();
  }

  /** Returns the name at a rank; a negative rank counts from the end. */
  nameAt(rank: number): ByteString | undefined {
    const entry = this.#layout.entries.byName.at(rank);
    return entry && this.nameOf(entry);
  }

  /** Returns the rank that a list position or stream id has, or would have if inserted. */
  rankOf(name: ByteString): number {
    const { entries } = this.#layout;
    return entries.byName.rankOf(entries.spotOf(name));
  }

  /** The members of a sorted set, ordered by score. */
  get byScore(): SortedList<Entry> {
    return this.#layout.entries.byScore;
  }

  /** Returns all entries in the byte order of their names. @throws CodedError if that takes too much memory */
  byFullName(): Steps<SortedList<Entry>> {
    return this.#layout.byFullName();
  }

  /** Returns the rank of a member's entry in `byScore`. */
  scoreRankOf(entry: Entry): number {
    return this.#layout.entries.scoreRankOf(entry);
  }

  /** Returns all entries of a list or stream, ordered by their bucket and then by name. */
  byBucket(bucketing: Bucketing): Steps<SortedList<Entry>> {
    return this.#layout.entries.byBucket(bucketing);
  }

  /** It lasts as long as the index of the entries. */
  get derivedIndex(): DerivedIndex | undefined {
    return this.#layout.entries.derived;
  }

  set derivedIndex(index: DerivedIndex | undefined) {
    this.#layout.entries.derived = index;
  }

  /** Returns all entries, ordered by the hash of their names. */
  byHash(): Steps<SortedList<Entry>> {
    return this.#layout.entries.byHash();
  }

  /** True if `byHash` takes no steps. */
  get hasByHash(): boolean {
    return this.#layout.entries.hasByHash;
  }

  /** See `EntryIndex.prepareByHash`. */
  prepareByHash(): Steps<void> {
    return this.#layout.entries.prepareByHash();
  }

  /**
   * Sets a value. A missing key becomes a collection of kind `kindNew`.
   * @throws CodedError `pair-too-large`
   */
  set(name: ByteString, value: Uint8Array, expireAt = 0): void {
    this.#set(name, { value, expireAt, origin: undefined });
  }

  /** Like `set`, for the result of an increment, which adds up with those at other sites. */
  setSum(name: ByteString, value: Uint8Array, expireAt = 0): void {
    const after = { value, expireAt, origin: undefined };
    if (this.site === undefined) this.#set(name, after);
    else this.#setCounter(name, after, this.site);
  }

  /** Changes the expiry of an existing value. @throws CodedError as `get` */
  setExpiry(name: ByteString, expireAt: number): void {
    const { value, origin, counter } = this.get(name)!;
    if (counter === undefined) this.#set(name, { value, expireAt, origin });
    else this.#setCounter(name, { value, expireAt, origin }, undefined);
  }

  #setCounter(name: ByteString, after: NamedValue, site: string | undefined): void {
    const entry = this.entryOf(name);
    const before = entry && this.#layout.storedValueOf(entry);
    const kind = this.#kind === 0 ? this.kindNew : this.#kind;
    const counter = changedCounter({ kind, before, after, site, now: this.mark() });
    this.#set(name, { ...after, counter }, counter !== undefined && before?.counter !== undefined);
  }

  #set(name: ByteString, value: NamedValue, staysInRow = false): void {
    if (name.length > nameBytesMax) {
      const message = `a field, member or position of ${name.length} bytes, and the limit is ${nameBytesMax}; nothing was written`;
      throw new CodedError('pair-too-large', 'fail', message);
    }
    if (this.#kind === 0) {
      this.#setKindAndExpiry(this.kindNew, this.expireAtNew);
      // The key may have been a sorted set before.
      this.#layout.entries.dropSecondaryIndexes();
    }
    const after = this.#layout.newEntry(name, this.#kind, value, undefined);
    const before = this.#layout.entries.get(after.name);
    const bytes = bytesOfEntry(after);
    const isOneRow = this.#layout.parts === undefined && !this.maySplit;
    const total = isOneRow ? this.#bytes + bytes - this.#layout.bytesInHead(before) : bytes;
    if (total > COLLECTION_BYTES_MAX && (!isOneRow || total > this.#bytes)) {
      const what = isOneRow ? 'the collection' : 'the value';
      const message = `${what} would be ${total} bytes and the limit is ${COLLECTION_BYTES_MAX}; nothing was written; spread it over several keys`;
      throw new CodedError('pair-too-large', 'fail', message);
    }
    if (before === undefined && this.#layout.parts !== undefined) this.#checkIndexRoom(name);
    if (this.#kind === KIND_JSON) this.#countDocument(bytes);
    this.#swap(before, after, false, staysInRow);
    this.#bytesChanged += bytes;
    if (before === undefined) this.#indexBytesAdded += indexBytesOf(name);
  }

  /** A short command can make a large document, so a transaction's arguments do not bound them. @throws CodedError `invalid` */
  #countDocument(bytes: number): void {
    const { reader, temporaryBytesMax } = this;
    if (reader === undefined) return;
    if (reader.documentBytes > temporaryBytesMax) throw tooManyDocumentsError(temporaryBytesMax);
    reader.documentBytes += bytes;
  }

  /** @throws CodedError `pair-too-large` */
  #checkIndexRoom(name: ByteString): void {
    const { indexBytesMax } = this.#partLimits;
    if (indexBytesMax === undefined) return;
    if (this.indexBytes + this.#indexBytesAdded + indexBytesOf(name) > indexShareMax * indexBytesMax)
      throw indexTooLargeError(indexBytesMax);
  }

  /**
   * Rewrites an existing value unchanged, so that it survives a concurrent removal. Invisible to readers.
   * @throws CodedError as `get`
   */
  reaffirm(name: ByteString): void {
    if (!this.mayReaffirm) return;
    const before = this.entryOf(name);
    // A value that is not in a row yet will be written anyway.
    if (before?.part === undefined) return;
    const { value, expireAt } = this.#layout.valueOf(before);
    const after = this.#layout.newEntry(name, this.#kind, { value, expireAt }, undefined);
    this.#swap(before, after, true);
    this.#bytesChanged += bytesOfEntry(after);
  }

  /** Deletes a value, and the key if it was the last one. Returns true if the value existed. */
  delete(name: ByteString): boolean {
    const before = this.entryOf(name);
    if (before === undefined) return false;
    this.#swap(before, undefined);
    this.#bytesChanged += name.length;
    if (this.size === 0) this.#setKindAndExpiry(0, 0);
    return true;
  }

  /** Deletes the key, with any values that this view lacks. */
  clear(): void {
    const layout = this.#layout;
    const bytes = this.#bytes;
    const undo = (): void => {
      this.#layout = layout;
      this.#bytes = bytes;
    };
    this.#logUndo({ isClear: true, undo });
    this.#layout = new Layout(this.#partLimits, 0);
    this.#bytes = 0;
    this.#setKindAndExpiry(0, 0);
  }

  /**
   * Has the head row and some parts rewritten without their expired fields. Returns false if none of them has any.
   * @throws CodedError as `get`
   */
  removeExpiredFields(elements: readonly ByteString[], hasExpiredInHead: boolean): boolean {
    const layout = this.#layout;
    const parts = elements
      .flatMap((element) => layout.parts?.find(element) ?? [])
      .filter((part) => layout.versionsOf(part).siblings.some((sibling) => this.#hasExpired(sibling)));
    if (parts.length === 0 && !hasExpiredInHead) return false;
    const isEmptied = this.#kind === 0 && this.hasParts && !this.mayLackParts;
    if (isEmptied) this.clear();
    this.#logUndo({ parts: isEmptied ? [] : parts, isEmptied });
    for (const { bytes } of isEmptied ? [] : parts) this.#bytesChanged += bytes;
    return true;
  }

  /** Returns true for a field with an expiry of its own that has passed, and for a digest whose fields all have one. */
  #hasExpired({ name, value: { expireAt } }: Sibling<SiblingValue>): boolean {
    return expireAt !== 0 && expireAt <= this.#wall && kindOfName(name) === KIND_HASH;
  }

  #setKindAndExpiry(kind: number, expireAt: number): void {
    const kindBefore = this.#kind;
    const expireAtBefore = this.#expireAt;
    const undo = (): void => {
      this.#kind = kindBefore;
      this.#expireAt = expireAtBefore;
    };
    this.#logUndo({ isClear: false, undo });
    this.#kind = kind;
    this.#expireAt = expireAt;
  }

  #swap(before: Entry | undefined, after: Entry | undefined, isReaffirmed = false, staysInRow = false): void {
    if (
      this.#undoLog.length * changeBytes + this.#indexBytesAdded + this.#bytesChanged >
      this.temporaryBytesMax + this.argumentBytes
    )
      throw tooManyChangesError(this.#undoLog.length);
    if (after !== undefined && this.#layout.hasAbbreviations) this.#layout.entries.prepareInsert(after);
    this.#logUndo({ name: (before ?? after)!.name, before, after, isReaffirmed, staysInRow });
    this.#replace(before, after);
  }

  #replace(before: Entry | undefined, after: Entry | undefined): void {
    const layout = this.#layout;
    layout.entries.swap(before, after);
    this.#bytes += layout.bytesInHead(after) - layout.bytesInHead(before);
  }

  /** The number of changes so far: a savepoint for `rollBack`. */
  get changes(): number {
    return this.#undoLog.length;
  }

  /** Returns true if any change other than `reaffirm` was made since the savepoint. */
  differsSince(changes: number): boolean {
    return this.#undoLog.findLastIndex(({ isReaffirmed }) => isReaffirmed !== true) >= changes;
  }

  /** Returns the net changes since a savepoint. If the collection was cleared meanwhile, they are those since then. */
  changesSince(changes: number): {
    readonly isCleared: boolean;
    readonly elements: readonly ElementChange[];
  } {
    const elements = new Map<ByteString, ElementChange>();
    let isCleared = false;
    for (const step of this.#undoLog.slice(changes)) {
      if (step.name !== undefined) {
        const { name, after } = step;
        const { before } = elements.get(name) ?? step;
        if (before === undefined && after === undefined) elements.delete(name);
        else elements.set(name, { name, before, after });
      } else if (step.isClear === true) {
        isCleared = true;
        elements.clear();
      }
    }
    return { isCleared, elements: [...elements.values()] };
  }

  /** Total bytes of names and values. */
  get bytes(): number {
    return this.#bytes + (this.#layout.parts?.bytes ?? 0);
  }

  /** See `Layout.indexBytes`. */
  get indexBytes(): number {
    return this.#layout.indexBytes + (this.derivedIndex?.bytes ?? 0);
  }

  /** The approximate size of the next write, in bytes. */
  get bytesToWrite(): number {
    return this.#layout.parts === undefined ? this.#bytes : this.#bytesChanged;
  }

  /** An identity token: an empty array that is replaced on every change. */
  get state(): Uint8Array {
    this.#state ??= new Uint8Array(0);
    return this.#state;
  }

  #logUndo(step: ValueUndo | WholeKeyUndo | ExpiryUndo): void {
    this.#undoLog.push(step);
    if (step.name === undefined && step.isClear !== undefined) this.#wholeKeyChanges++;
    this.#state = undefined;
  }

  /** Rolls back to a savepoint (see `changes`). */
  rollBack(changes: number): void {
    if (this.#undoLog.length > changes) this.#state = undefined;
    while (this.#undoLog.length > changes) {
      const step = this.#undoLog.pop()!;
      if (step.name !== undefined) this.#replace(step.after, step.before);
      else if (step.isClear !== undefined) {
        step.undo();
        this.#wholeKeyChanges--;
      }
    }
    if (changes === 0) this.#bytesChanged = this.#indexBytesAdded = 0;
  }

  /** `rowsInSteps` without pauses. */
  rowsOfChange(...change: Parameters<Collection['rowsInSteps']>): Map<RowKey, Row> {
    return runToEnd(this.rowsInSteps(...change));
  }

  /**
   * Converts the pending changes into the rows of one write, head row last, and discards the undo log.
   * @param seen the versions that this view was built from; the changes supersede those that they touched
   * @param current the writer's current versions of the head row
   * @param bases receives the timestamp of each part row that a new row is derived from
   * @param offsetMs the cluster's timestamp offset
   * @throws CodedError if a loaded part has disappeared
   */
  *rowsInSteps(
    rowKey: RowKey,
    seen: RowVersions,
    current: RowVersions,
    event: WriteEvent,
    prune: Prune = unpruned,
    bases?: Map<RowKey, Timestamp>,
    offsetMs = 0,
  ): Steps<Map<RowKey, Row>> {
    if (this.#isWholeKeyChange) this.#offsetMs = offsetMs;
    const layout = this.#layout;
    // Deleting the key with its last visible value would delete those in the missing parts too.
    if (this.#kind === 0 && layout.mayLackParts) this.#kind = layout.kind;
    const rows: Map<RowKey, Row> = new Map();
    /** The changed names, each with its original entry. */
    const originals = mapFor<Entry | undefined>(this.#undoLog.length);
    /** The counters among them, each with the only row in which it is replaced. See "Counters" in docs/internals/sites.md. */
    const staying = new Map<ByteString, Part>();
    let written: Entry[] = [];
    /** True if a change may have been overwritten by a later one. */
    let hasOverwrites = false;
    let partsWithExpired: readonly Part[] = [];
    let count = 0;
    this.expiredFields = 'none';
    if (this.expiredNames.length > 0) this.expiredNames = [];
    for (const step of this.#undoLog) {
      if (step.name !== undefined) {
        if (originals.has(step.name)) {
          hasOverwrites = true;
          if (!step.staysInRow) staying.delete(step.name);
        } else {
          originals.set(step.name, step.before);
          if (step.staysInRow) staying.set(step.name, step.before!.part!);
        }
        if (step.after !== undefined) written.push(step.after);
      } else if (step.isClear === undefined) {
        partsWithExpired = [...partsWithExpired, ...step.parts];
        if (step.isEmptied) this.expiredFields = 'last';
      } else if (step.isClear) {
        partsWithExpired = [];
        hasOverwrites ||= originals.size > 0;
        // The parts that held these entries are abandoned unchanged.
        for (const cleared of originals.keys()) originals.set(cleared, undefined);
        staying.clear();
      }
      if (++count % STEP_ITEMS === 0) yield;
    }
    if (hasOverwrites)
      written = yield* filterInSteps(written, (entry) => layout.entries.get(entry.name) === entry);
    if (written.length > 1) written = yield* sortInSteps(written, compareFullNames);
    layout.kind = this.#kind;
    const isTooLarge = this.maySplit && !this.#fitsHead && written.length > staying.size;
    if (isTooLarge) layout.parts ??= new Parts(this.#partLimits, this.#kind);
    const { parts, head } = layout;
    const spliced = current === seen ? this.#splice(rowKey, seen, originals, event, prune) : undefined;
    if (spliced !== undefined) {
      layout.recordWholeWrite(written, originals.keys());
      this.#endWrite();
      return rows.set(rowKey, spliced);
    }
    const copies = this.#copiesToRewrite(written, staying);
    /** Returns the names whose values in a row are replaced. */
    const changedIn = (row: Part): NameSet => {
      if (staying.size === 0) return originals;
      const copied = new Set(copies.get(row)?.map(({ name }) => name));
      return {
        has: (name) => copied.has(name) || (originals.has(name) && (staying.get(name) ?? row) === row),
      };
    };
    const withCopies = (row: Part, entries: Entry[]): Entry[] =>
      copies.has(row) ? [...entries, ...copies.get(row)!].sort(compareFullNames) : entries;
    if (parts !== undefined) {
      const assigned = yield* parts.assign(written, originals, staying, event);
      for (const part of copies.keys())
        if (part !== head) assigned.set(part, withCopies(part, assigned.get(part) ?? []));
      for (const part of partsWithExpired) if (!assigned.has(part)) assigned.set(part, []);
      for (const [part, entries] of assigned) {
        const own = rowKey + part.element;
        const before = layout.versionsOf(part);
        // Only a non-empty part is certain to have been loaded from this row.
        if (part.entries.length > 0) bases?.set(own, part.timestamp);
        const changed = changedIn(part);
        const row =
          this.#splicePart(own, part, before, changed, entries, event, prune) ??
          this.#rewritePart(own, part, before, changed, entries, event, prune);
        rows.set(own, row);
        parts.recordWrite(part, row);
        layout.forgetExpired(part, before, (sibling) => this.#hasExpired(sibling));
        layout.recordWrite(part, entries, changed);
        yield;
      }
    }
    let inHead = written;
    if (parts !== undefined)
      inHead =
        staying.size === 0
          ? []
          : withCopies(
              head,
              written.filter(({ name }) => staying.get(name) === head),
            );
    const changed = changedIn(head);
    const change = { originals, changed, inHead, hasWritten: written.length > 0 };
    const maySplice = current === seen && rows.size > 0 && staying.size === 0 && !this.#isWholeKeyChange;
    const row =
      (maySplice ? this.#spliceHead(rowKey, seen, changed, event, prune) : undefined) ??
      this.#rewriteHead(rowKey, seen, current, change, event, prune);
    rows.set(rowKey, row);
    this.isBehind =
      current !== seen && current.siblings.some((sibling) => !covers(seen.vector, sibling.event));
    layout.forgetExpired(head, seen, (sibling) => this.#hasExpired(sibling));
    layout.recordWrite(head, inHead, changed);
    layout.isAnchored = this.#kind === KIND_CHUNKED;
    if (!this.isCollection) this.#layout = new Layout(this.#partLimits, 0);
    this.#countHead();
    this.#endWrite();
    return rows;
  }

  #rewriteHead(
    rowKey: RowKey,
    seen: RowVersions,
    current: RowVersions,
    { originals, changed, inHead, hasWritten }: HeadChange,
    event: WriteEvent,
    prune: Prune,
  ): Row {
    const isAllKept = this.#isAllVisible && this.isCollection && !this.#isWholeKeyChange;
    const keeps = isAllKept
      ? keepsAllBut(letterOf(this.#kind), originals)
      : this.#keepPredicate(changed, this.#layout.head, seen);
    // Any node may change the expiry of a chunked string, but only the writer of its chunks knows their digest.
    const digests =
      this.#kind === KIND_CHUNKED && !hasWritten ? [] : this.#digests(seen.siblings, event, inHead, changed);
    const metadata = [...digests, ...this.#markers(seen, event)];
    const next = inHead.map((entry) => this.#sibling(entry, event));
    let keepsInHead = keeps;
    if (metadata.length > 0) {
      next.push(...metadata);
      next.sort((a, b) => (a.name! < b.name! ? -1 : 1));
      keepsInHead = (sibling) => keeps(sibling) && !metadata.some(({ name }) => name === sibling.name);
    }
    return rowOfVersions(rowKey, prune(rowKey, changeIn(current, seen, event, keepsInHead, next)))!;
  }

  /**
   * Like `#splice`, for the head row of a collection whose parts the write has changed. A collection that has grown by small
   * writes keeps its first values in that row, and decoding them would cost more than the rest of the write.
   */
  #spliceHead(
    rowKey: RowKey,
    seen: RowVersions,
    changed: NameSet,
    event: WriteEvent,
    prune: Prune,
  ): Row | undefined {
    const layout = this.#layout;
    const [digest, other] = this.#digests([], event, [], changed);
    if (digest === undefined || other !== undefined) return undefined;
    if (!(seen instanceof LazyVersions) || layout.hasAbbreviations) return undefined;
    const encoded = EncodedValues.ofHead(seen.row, digest.name!.slice(1));
    if (encoded?.kind !== this.#kind || !layout.hasEntryForEveryValue(layout.head, encoded.size))
      return undefined;
    const changes: ValueChange[] = [];
    for (const { name } of layout.head.entries) if (changed.has(name)) changes.push([name, undefined]);
    this.hasAbandonedSeries = false;
    return splicedRow(rowKey, encoded, seen.vector, event, changes, prune, digest);
  }

  /**
   * Returns, by row, new values for the other copies of each counter that has an expiry. An old copy would outlive the expiry.
   * Removing it instead would lose increments at a site that receives that row first, and goes on from an outdated share.
   */
  #copiesToRewrite(written: readonly Entry[], staying: ReadonlyMap<ByteString, Part>): Map<Part, Entry[]> {
    const copies = new Map<Part, Entry[]>();
    const layout = this.#layout;
    for (const entry of staying.size === 0 ? [] : written) {
      const value = entry.value as NamedValue;
      const own = staying.get(entry.name);
      if (own === undefined || value.expireAt === 0) continue;
      for (const row of layout.parts?.duplicates.get(entry.name) ?? []) {
        const copy = layout.newEntry(fullNameOf(entry), this.#kind, value, undefined);
        if (row !== own) copies.set(row, [...(copies.get(row) ?? []), copy]);
      }
    }
    return copies;
  }

  #endWrite(): void {
    this.#bytesChanged = this.#indexBytesAdded = 0;
    this.#undoLog = [];
    this.#wholeKeyChanges = 0;
    this.#wasMissing = this.#kind === 0;
    this.#isAllVisible = false;
    this.#encoded = undefined;
  }

  /** Returns the new head row if only values change in it, and its vector gains at most the writer's entry. */
  #splice(
    rowKey: RowKey,
    seen: RowVersions,
    originals: TextMap<unknown>,
    event: WriteEvent,
    prune: Prune,
  ): Row | undefined {
    const encoded = this.#encoded;
    if (encoded === undefined || !(seen instanceof LazyVersions) || seen.row !== encoded.row)
      return undefined;
    if (this.hasParts || this.#isWholeKeyChange) return undefined;
    const changes: ValueChange[] = [];
    for (const name of originals.keys()) {
      const entry = this.#layout.entries.get(name);
      changes.push([name, entry && this.#sibling(entry, event)]);
    }
    return splicedRow(rowKey, encoded, seen.vector, event, changes, prune);
  }

  /** Like `#splice`, for a part that keeps at least one value. @param entries those that the write adds to it */
  #splicePart(
    rowKey: RowKey,
    part: Part,
    before: RowVersions,
    changed: NameSet,
    entries: readonly Entry[],
    event: WriteEvent,
    prune: Prune,
  ): Row | undefined {
    const layout = this.#layout;
    if (!(before instanceof LazyVersions) || layout.hasAbbreviations) return undefined;
    const encoded = EncodedValues.of(before.row, ALL_VISIBLE);
    if (encoded?.kind !== this.#kind || !layout.hasEntryForEveryValue(part, encoded.size)) return undefined;
    const changes = new Map<ByteString, ValueChange[1]>();
    for (const { name } of part.entries) if (changed.has(name)) changes.set(name, undefined);
    if (entries.length === 0 && changes.size === encoded.size) return undefined;
    for (const entry of entries) changes.set(entry.name, this.#sibling(entry, event));
    return splicedRow(rowKey, encoded, before.vector, event, [...changes], prune);
  }

  #rewritePart(
    rowKey: RowKey,
    part: Part,
    before: RowVersions,
    changed: NameSet,
    entries: readonly Entry[],
    event: WriteEvent,
    prune: Prune,
  ): Row {
    const next = entries.map((entry) => this.#sibling(entry, event));
    const keeps = this.#keepPredicate(changed, part, before);
    return rowOfVersions(rowKey, prune(rowKey, changeIn(before, before, event, keeps, next)))!;
  }

  get #fitsHead(): boolean {
    return this.#bytes <= headBytesOf(this.#partLimits, this.#kind, this.size);
  }

  /** Returns a predicate for the values that a rewritten row keeps: those that are live and unchanged. */
  #keepPredicate(changed: NameSet, row: Part, { siblings }: RowVersions): IsAlive {
    const layout = this.#layout;
    const { entries, parts } = layout;
    const letter = this.isCollection ? letterOf(this.#kind) : '';
    const letterOfSeries = letter.toUpperCase();
    const isWholeKeyChange = this.#isWholeKeyChange;
    // Looking up each of the row's names in the index would cost more than the rest of the write.
    const valueCount = siblings.reduce((count, { name = '' }) => count + Number(name[0] === letter), 0);
    const areAllIndexed = parts !== undefined && layout.hasEntryForEveryValue(row, valueCount);
    return (sibling) => {
      const { name = '' } = sibling;
      if (name === EXPIRY_NAME) return !isWholeKeyChange;
      if (name === DELETED_NAME) return true;
      if (name === ANCHOR_NAME) return layout.isAnchored;
      const own = name.slice(1);
      if (name[0] === letterOfSeries && parts?.series.has(own) === true) return true;
      // The index may have the same name, from a later write to another row.
      if (this.#hasExpired(sibling)) {
        this.#noteRemoved(sibling);
        return false;
      }
      if (letter === '' || name[0] !== letter) return false;
      const key = layout.keyOf(own, this.#kind);
      return !changed.has(key) && (areAllIndexed || entries.get(key) !== undefined);
    };
  }

  /** Sets `expiredFields`, unless the field had already gone with its key. */
  #noteRemoved({ name = '', event, value: { origin = event } }: Sibling<SiblingValue>): void {
    const isGone = origin.time < this.#begunAt || this.#visibility.mayBeFlushed(event.time);
    if (isGone || this.expiredFields === 'last') return;
    this.expiredFields = this.#wasMissing ? 'last' : 'some';
    if (!isSeriesName(name)) this.expiredNames.push(name.slice(1));
  }

  #sibling(entry: Entry, event: WriteEvent): Sibling<SiblingValue> {
    const { value: bytes, expireAt, origin = this.#originOf(event), counter } = entry.value as NamedValue;
    const kind = this.#kind;
    return {
      event,
      name: letterOf(kind) + fullNameOf(entry),
      value: { kind, expireAt, value: bytes, origin, counter },
    };
  }

  /**
   * Returns the origin for a value added to a live collection, so that it expires with the collection.
   * Timestamps can run ahead of the wall clock, so the origin is capped at the collection's last live moment.
   */
  #originOf({ time }: WriteEvent): HlcReading | undefined {
    const endsAt = this.#expireAt + this.#offsetMs;
    if (this.#expireAt === 0 || time < endsAt || this.#isWholeKeyChange) return undefined;
    return { time: Math.max(endsAt - 1, this.#begunAt), logical: 0 };
  }

  /** True if the whole collection changed: it was created, emptied, or given a new expiry. */
  get #isWholeKeyChange(): boolean {
    return this.#wholeKeyChanges > 0;
  }

  #metadataSibling(
    name: ByteString,
    value: Uint8Array,
    event: WriteEvent,
    expireAt = 0,
  ): Sibling<SiblingValue> {
    return { event, name, value: { kind: this.#kind, expireAt, value, origin: this.#originOf(event) } };
  }

  /** Returns the series digests that differ from those among `siblings`, as head row entries. See `#lastFieldExpiry` for the last parameters. */
  #digests(
    siblings: RowVersions['siblings'],
    event: WriteEvent,
    inHead: readonly Entry[],
    changed: NameSet,
  ): Sibling<SiblingValue>[] {
    const metadata: Sibling<SiblingValue>[] = [];
    const { parts } = this.#layout;
    if (parts === undefined || !this.isCollection || this.isClosed) return metadata;
    const declared = seriesIn(siblings, this.#kind);
    const expireAt = this.#lastFieldExpiry(parts, inHead, changed);
    for (const [series, digest] of parts.series) {
      const name = partsLetterOf(this.#kind) + series;
      const isSame = isSameDigest(declared.get(series), digest);
      if (isSame && siblings.find((sibling) => sibling.name === name)?.value.expireAt === expireAt) continue;
      const value = this.mayLackParts ? UNKNOWN_DIGEST : digestValue(digest);
      metadata.push(this.#metadataSibling(name, value, event, expireAt));
    }
    return metadata;
  }

  /**
   * Returns when the last field of a large hash expires, or 0 if one may stay. The digests get that expiry, so that the head
   * row alone shows when the key is gone. The header of an unfinished load must show its mark instead.
   * @param inHead the entries that the write adds to the head row
   * @param changed the names that it removes there
   */
  #lastFieldExpiry(parts: Parts, inHead: readonly Entry[], changed: NameSet): number {
    if (this.#kind !== KIND_HASH || this.mayLackParts || isLoadMark(this.#expireAt)) return 0;
    let last = parts.lastExpiry;
    if (last === Number.POSITIVE_INFINITY) return 0;
    for (const { value } of [
      ...inHead,
      ...this.#layout.head.entries.filter(({ name }) => !changed.has(name)),
    ]) {
      const { expireAt } = value as NamedValue;
      if (expireAt === 0) return 0;
      last = Math.max(last, expireAt);
    }
    return last;
  }

  /** Returns the markers that changed, as head row entries. */
  #markers(seen: RowVersions, event: WriteEvent): Sibling<SiblingValue>[] {
    const metadata: Sibling<SiblingValue>[] = [];
    // An existing expiry marker is always rewritten, because the latest one wins.
    const needsExpiryMarker = this.#expireAt !== 0 || seen.siblings.some(({ name }) => name === EXPIRY_NAME);
    const isWholeKeyChange = this.#isWholeKeyChange;
    // After an expiry, write the marker even for an empty key: other replicas may still deliver expired
    // values.
    if (isWholeKeyChange && ((needsExpiryMarker && this.isCollection) || this.#begunAt !== 0)) {
      // A value timestamped after the expiry time would outlive it, and timestamps follow the fastest clock.
      if (this.#expireAt !== 0) this.#expireAt = Math.max(this.#expireAt, event.time + 1 - this.#offsetMs);
      const lifetime = { expireAt: this.#expireAt, begunAt: this.#begunAt, offsetMs: this.#offsetMs };
      metadata.push(this.#metadataSibling(EXPIRY_NAME, expiryValue(lifetime), event));
    }
    if (this.#kind === KIND_CHUNKED && !this.#layout.isAnchored)
      metadata.push(this.#metadataSibling(ANCHOR_NAME, BYTES_EMPTY, event));
    const declared = seen.siblings.filter(({ name = '' }) => isSeriesName(name));
    this.hasAbandonedSeries = false;
    if (declared.length === 0) return metadata;
    const isRetained = ({ name, value }: Sibling<SiblingValue>): boolean =>
      value.kind === this.#kind && this.#layout.parts?.series.has(name!.slice(1)) === true;
    this.hasAbandonedSeries = !declared.every(isRetained);
    if (!declared.some(isRetained)) {
      const deleted = deletedValue(prunedByHorizon(mergeVectors(deletedIn(seen), seen.vector), []));
      metadata.push(this.#metadataSibling(DELETED_NAME, deleted, event));
    }
    return metadata;
  }

  /** True if the collection has part rows. */
  get hasParts(): boolean {
    return this.#layout.parts !== undefined;
  }

  /** The series that the parts belong to. */
  get series(): readonly ByteString[] {
    return [...(this.#layout.parts?.series.keys() ?? [])];
  }

  /** @param rowOf returns a part's row, given its element */
  readParts(rowOf: (element: ByteString) => Row | undefined): void {
    this.#layout.rowOf = rowOf;
    // Index members by score as they load, because sorting them all later would be slow.
    if (this.#kind === KIND_SORTED_SET) this.#layout.entries.indexByScore();
  }

  /** True if a loaded part has disappeared or cannot be read. */
  get isLost(): boolean {
    return this.#layout.isLost;
  }

  /** See `Layout.mayLackParts`. */
  get mayLackParts(): boolean {
    return this.#layout.mayLackParts;
  }

  set mayLackParts(mayLack: boolean) {
    this.#layout.mayLackParts = mayLack;
  }

  /** See `Layout.onLost`. */
  set onLost(declared: (() => void) | undefined) {
    this.#layout.onLost = declared;
  }

  /** See `Layout.open`. */
  open(): boolean {
    return this.#layout.open();
  }

  /**
   * Loads the current row of a part. Returns false if that changes nothing.
   * @param isAlive selects its live values (`isAliveInPart`)
   */
  loadPart(element: ByteString, row: Row | undefined, isAlive: IsAlive): boolean {
    return this.#layout.parts !== undefined && this.#layout.loadPart(element, row, isAlive);
  }

  /**
   * Refreshes the view for the current time and head row, which another writer may have changed.
   * @returns false if the head row describes its parts differently now, so they must be reloaded
   */
  refresh(set: RowVersions, visibility: Visibility): boolean {
    const live = liveSet(set, visibility);
    if (!this.#isDescribedBy(set, live)) return false;
    this.#expireAt = live.expireAt;
    this.#offsetMs = live.offsetMs;
    this.#layout.noteExpiries(set.siblings);
    this.#layout.reindex(this.#layout.head, live.siblings);
    this.#countHead();
    return true;
  }

  /**
   * Returns the predicate for `loadPart`, or undefined if `refresh` would fail. Such a head row would hide values of the loaded
   * collection. The digests cover only timestamps, so the index would then lack those values and still match a later head row.
   */
  aliveInParts(set: RowVersions, visibility: Visibility): IsAlive | undefined {
    const isDescribed = this.#isDescribedBy(set, liveSet(set, visibility));
    return isDescribed ? isAliveInPart(set, visibility) : undefined;
  }

  #isDescribedBy(set: RowVersions, { kind, begunAt, siblings }: ReturnType<typeof liveSet>): boolean {
    const series = this.#layout.parts?.series;
    const declared = seriesIn(siblings, kind);
    return (
      kind === this.#kind &&
      declared.size === series?.size &&
      declared.keys().every((one) => series.has(one)) &&
      deletionFingerprintOf(set) === this.#limits &&
      begunAt === this.#begunAt
    );
  }

  /** Hides the fields that have expired. Their rows keep them until `removeExpiredFields`, or another write. */
  expire(wall: number): void {
    this.#layout.expire(wall);
    this.#wall = wall;
    // The key disappears with its last field, but concurrent writers may still add others.
    this.#kind = this.size === 0 ? 0 : this.#layout.kind;
    this.#wasMissing = this.#kind === 0 && !this.mayLackParts;
  }

  /** Returns true if this version of a part is the loaded one. */
  hasPart(element: ByteString, timestamp: Timestamp): boolean {
    return this.#layout.parts?.has(element, timestamp) === true;
  }

  /** Returns true if the loaded parts match the digests in the head row. */
  hasAll(set: RowVersions, visibility: Visibility): boolean {
    const { kind, siblings } = liveSet(set, visibility);
    const own = this.#layout.parts?.series;
    return [...seriesIn(siblings, kind)].every(([series, digest]) => isSameDigest(digest, own?.get(series)));
  }
}
