/**
 * Collections (hashes, sets, sorted sets, lists and streams), represented as named values under one key.
 *
 * Each value carries the event of the write that added it, so replicas merge as an observed-remove set:
 * additions survive, and a removal affects only the values that it observed (`src/causality/version-set.ts`).
 * The commands define what a name means: a field, member, position or id. Names are sorted in byte order.
 *
 * A small collection is a single head row; a large one keeps most values in part rows (`parts.ts`). Commands
 * read a `Collection` (`collection-view.ts`) and modify it. The changes can be rolled back (`undo-log.ts`) until
 * `rowsOfChange` turns them into rows (`row-encoder.ts`).
 */

import { CommandAssertionError } from '../base/assert.ts';
import { BYTES_EMPTY, type ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { forEachInSteps, runToEnd, STEP_ITEMS, type Steps } from '../base/steps.ts';
import { covers, type WriteEvent } from '../causality/version-set.ts';
import { CollectionView } from './collection-view.ts';
import { type CollectionWrite, hasExpired } from './collection-write.ts';
import { changedCounter } from './counter.ts';
import { EncodedValues } from './encoded-values.ts';
import { storedExpiryOf } from './head-metadata.ts';
import type { RowKey } from './key.ts';
import { type IsAlive, indexBytesOf, Layout } from './layout.ts';
import { KIND_CHUNKED, KIND_JSON, KIND_SORTED_SET } from './names.ts';
import { NetChange } from './net-change.ts';
import type { Entry, NamedValue } from './part.ts';
import {
  bytesOfEntry,
  deletionFingerprintOf,
  ENTRY_OVERHEAD_BYTES,
  headBytesOf,
  indexTooLargeError,
  isAliveInPart,
  PART_LIMITS,
  type PartLimits,
  Parts,
  seriesIn,
  tooManyChangesError,
  tooManyDocumentsError,
} from './parts.ts';
import type { Row, Timestamp } from './row.ts';
import { type ExpiredFields, RowEncoder, splicedWhole } from './row-encoder.ts';
import { LazyVersions, liveSet, type RowVersions } from './siblings.ts';
import type { Prune } from './splice.ts';
import { type ChangesSince, UndoLog, type UndoStep } from './undo-log.ts';
import type { Visibility } from './visibility.ts';

export type { TransactionUsage } from './collection-view.ts';
export type { NamedValue } from './part.ts';
export type { Prune } from './splice.ts';
export type { ElementChange } from './undo-log.ts';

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

/** Shared by all collections without changes, so that a read allocates no log. */
const emptyLog = new UndoLog();
const noNames: readonly ByteString[] = [];
const unpruned: Prune = (_, set) => set;
const noMark = (): never => {
  throw new CommandAssertionError('a read-only collection has no writer marks');
};

/** The heap bytes of a change until it is written: its undo entry, its value, and the tables of `rowsInSteps`. */
const changeBytes = 300;
/** Stands in the undo log for a document that has been replaced. */
const forgottenDocument: Entry = { name: '', value: { value: BYTES_EMPTY, expireAt: 0 }, part: undefined };

export class Collection extends CollectionView {
  /** The kind that a missing key gets when its first value is set. */
  kindNew = 0;
  /** The expiry that it then gets from its policy, in wall-clock milliseconds; 0 for none. */
  expireAtNew = 0;
  /** Returns the writer's next mark. Set only on writable collections. */
  mark: () => WriterMark = noMark;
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
  expiredNames: readonly ByteString[] = noNames;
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
  #undoLog = emptyLog;
  /** The savepoint of the running transaction. */
  #transactionAt = 0;
  /** The sum of `takeUncountedBytes` since the last write. */
  #bytesCounted = 0;
  #state: Uint8Array | undefined = undefined;
  /** Every value in the version set that was read is a visible entry; none is dead or metadata. */
  #isAllVisible: boolean;
  /** The head row's deletion and expiry bounds at the time the parts were loaded. */
  readonly #limits: string;
  /** Set until the first write, if the values are read in place. */
  #encoded: EncodedValues | undefined;

  /** @param source the versions of the head row, or its values if all are visible. Parts are loaded later (`loadPart`) */
  constructor(source: RowVersions | EncodedValues, visibility: Visibility, limits: PartLimits = PART_LIMITS) {
    super(limits);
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

  protected get layout(): Layout {
    return this.#layout;
  }

  get kind(): number {
    return this.#kind;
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

  /** False if certainly no value has an expiry of its own. Reads no part row. */
  get mayHaveExpiringValues(): boolean {
    return this.changes > 0 || this.#layout.mayHaveExpiry;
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

  /** Call it when a transaction opens the collection. It frees the documents that the earlier ones have replaced. */
  beginTransaction(): void {
    for (let at = this.#transactionAt; at < this.changes; at++) this.#forgetDocumentAt(at);
    this.#transactionAt = this.changes;
  }

  /** Call it before a command. It frees the document that the previous command of the transaction has replaced. */
  forgetReplacedDocument(): void {
    const at = this.changes - 1;
    if (at > this.#transactionAt && this.reader !== undefined)
      this.reader.documentBytes -= this.#forgetDocumentAt(at);
  }

  /**
   * Returns the bytes that a transaction on a document adds to its batch. The batch writes the document once, but keeps each version
   * that cannot be freed, such as one that is followed by a new expiry or a delete.
   */
  takeUncountedBytes(): number {
    const counted = this.#bytesCounted;
    this.#bytesCounted = Math.max(counted, this.bytesToWrite, this.#bytesChanged);
    return this.#bytesCounted - counted;
  }

  /** Returns the bytes that it frees. */
  #forgetDocumentAt(changes: number): number {
    const entry =
      this.#kind === KIND_JSON ? this.#undoLog.forgetEntryAt(changes, forgottenDocument) : undefined;
    const bytes = entry === undefined || entry === forgottenDocument ? 0 : bytesOfEntry(entry);
    this.#bytesChanged -= bytes;
    return bytes;
  }

  /** @throws CodedError `pair-too-large` */
  #checkIndexRoom(name: ByteString): void {
    const { indexBytesMax } = this.partLimits;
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
    this.#layout = new Layout(this.partLimits, 0);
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
      .filter((part) => layout.versionsOf(part).siblings.some((sibling) => hasExpired(sibling, this.#wall)));
    if (parts.length === 0 && !hasExpiredInHead) return false;
    const isEmptied = this.#kind === 0 && this.hasParts && !this.mayLackParts;
    if (isEmptied) this.clear();
    this.#logUndo({ parts: isEmptied ? [] : parts, isEmptied });
    for (const { bytes } of isEmptied ? [] : parts) this.#bytesChanged += bytes;
    return true;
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

  /** See `UndoLog.differsSince`. */
  differsSince(changes: number): boolean {
    return this.#undoLog.differsSince(changes);
  }

  /** See `UndoLog.changesSince`. */
  changesSince(changes: number): Steps<ChangesSince> {
    return this.#undoLog.changesSince(changes);
  }

  get bytes(): number {
    return this.#bytes + (this.#layout.parts?.bytes ?? 0);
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

  #logUndo(step: UndoStep): void {
    if (this.#undoLog === emptyLog) this.#undoLog = new UndoLog();
    this.#undoLog.push(step);
    this.#state = undefined;
  }

  /** Rolls back to a savepoint (see `changes`). */
  rollBack(changes: number): void {
    if (this.#undoLog.length > changes) this.#state = undefined;
    while (this.#undoLog.length > changes) {
      const step = this.#undoLog.pop();
      if (step.name !== undefined) this.#replace(step.after, step.before);
      else if (step.isClear !== undefined) step.undo();
    }
    if (changes === 0) this.#bytesChanged = this.#indexBytesAdded = this.#bytesCounted = 0;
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
    const { isWholeKeyChange } = this.#undoLog;
    if (isWholeKeyChange) this.#offsetMs = offsetMs;
    const layout = this.#layout;
    // Deleting the key with its last visible value would delete those in the missing parts too.
    if (this.#kind === 0 && layout.mayLackParts) this.#kind = layout.kind;
    const change = new NetChange(this.changes);
    for (let at = 0; at < this.changes; at++) {
      change.add(this.#undoLog.at(at));
      if ((at + 1) % STEP_ITEMS === 0) yield;
    }
    if (change.needsSettling) yield* change.settle(layout.entries);
    layout.kind = this.#kind;
    const isTooLarge =
      this.maySplit &&
      this.#bytes > headBytesOf(this.partLimits, this.#kind, this.size) &&
      change.written.length > change.staying.size;
    if (isTooLarge) layout.parts ??= new Parts(this.partLimits, this.#kind);
    const write: CollectionWrite = {
      rowKey,
      event,
      prune,
      layout,
      kind: this.#kind,
      expireAt: this.#expireAt,
      begunAt: this.#begunAt,
      offsetMs: this.#offsetMs,
      isWholeKeyChange,
      wall: this.#wall,
      visibility: this.#visibility,
      wasMissing: this.#wasMissing,
      isAllVisible: this.#isAllVisible,
    };
    const rows: Map<RowKey, Row> = new Map();
    const spliced =
      current === seen && this.#encoded !== undefined
        ? splicedWhole(write, this.#encoded, seen, change)
        : undefined;
    if (spliced !== undefined) {
      this.#endWrite();
      return rows.set(rowKey, spliced);
    }
    const encoder = new RowEncoder(write, change);
    if (layout.parts !== undefined) yield* encoder.addParts(rows, layout.parts, bases);
    encoder.addHead(rows, seen, current);
    this.hasAbandonedSeries = encoder.hasAbandonedSeries;
    this.expiredFields = encoder.expiredFields;
    this.expiredNames = encoder.expiredNames;
    this.isBehind =
      current !== seen && current.siblings.some((sibling) => !covers(seen.vector, sibling.event));
    this.#expireAt = storedExpiryOf(write);
    if (!this.isCollection) this.#layout = new Layout(this.partLimits, 0);
    this.#countHead();
    this.#endWrite();
    return rows;
  }

  #endWrite(): void {
    this.#bytesChanged = this.#indexBytesAdded = this.#bytesCounted = 0;
    this.#undoLog = emptyLog;
    this.#wasMissing = this.#kind === 0;
    this.#isAllVisible = false;
    this.#encoded = undefined;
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
}
