/**
 * Collections: hashes, sets, sorted sets, lists and streams, as values with names under one key.
 *
 * Each value has the mark of the write that it came with, so two replicas merge as an observed-remove set does: what one side added
 * stays, what the other side removed of what it saw goes (`src/causality/version-set.ts`). What a name means is up to the commands:
 * a field, a member, a position, an id. Names are in byte order.
 *
 * A small collection is one row, its head. Of a large one most lies in parts (`parts.ts`). Commands read and change a `Collection`;
 * `rowsOfChange` makes the rows of it. Until then changes can be taken back.
 */

import { unreachable } from '../base/assert.ts';
import { type ByteString, bytesOf } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { Ordered } from '../base/ordered.ts';
import type { HlcReading } from '../causality/hlc.ts';
import {
  changeIn,
  covers,
  mergeVectors,
  prunedByHorizon,
  type Sibling,
  type WriteEvent,
} from '../causality/version-set.ts';
import type { RowKey } from './key.ts';
import { type IsAlive, Layout } from './layout.ts';
import {
  DELETED_NAME,
  EXPIRY_NAME,
  expiryValue,
  isSeriesName,
  KIND_SORTED_SET,
  letterOf,
  partsLetterOf,
} from './names.ts';
import type { Entry, NamedValue } from './part.ts';
import {
  bytesOfEntry,
  deletedIn,
  deletedValue,
  digestValue,
  headBytesOf,
  isSameDigest,
  limitsOf,
  PART_LIMITS,
  type PartLimits,
  Parts,
  seriesIn,
} from './parts.ts';
import { KIND_STRING, type Row, type Stamp } from './row.ts';
import { liveSet, type RowVersions, rowOfVersions, type Version } from './siblings.ts';

export type { NamedValue } from './part.ts';

/** Where a collection has to lie in one row, that has so many bytes; and so many has a value in any. */
export const COLLECTION_BYTES_MAX: number = 4 * 1024 * 1024;
/** A field, a member, a position: as a key. */
const nameBytesMax = 65_000;

/** A reading of the clock of who writes, and their actor: no two are the same, and those of an actor rise. */
export interface WriterMark {
  readonly time: number;
  readonly logical: number;
  readonly actor: number;
}

/** Shortens the version vector of a row that is about to be written. */
export type Prune = (rowKey: RowKey, set: RowVersions) => RowVersions;

const unpruned: Prune = (_, set) => set;
const noMark = (): never => unreachable('who only looks at a collection gives no marks' as never);
const noSeries: readonly ByteString[] = [];

/** A change that can be taken back. */
interface Step {
  /** Left out for a change of the collection as a whole. */
  readonly name?: ByteString;
  /** The entry that was there. */
  readonly before?: Entry | undefined;
  readonly isClear?: boolean;
  /** See `reaffirm`. */
  readonly isReaffirmed?: boolean;
  undo(): void;
}

export class Collection {
  /** What becomes of a key that is not there, once a value is set. */
  kindNew = 0;
  /** When it expires then, by its policy: wall milliseconds; 0 never. */
  expireAtNew = 0;
  /** The next mark of who changes it. Only where it can be changed. */
  mark: () => WriterMark = noMark;
  /** Whether it may lie in several rows: not where a storage drops some of them by itself. */
  mayPart = false;
  /** Whether `reaffirm` writes: only where somebody may remove a value at the same time. */
  mayReaffirm = false;
  /** Series that the head told of before the last change, and does not now: their parts can go. */
  seriesLeft: readonly ByteString[] = noSeries;
  /** The head that was written last has values of others, too, that are not shown here. */
  isBehind = false;
  #kind = 0;
  #expireAt = 0;
  #begunAt: number;
  /** See `Lifetime.offsetMs`. */
  #offsetMs: number;
  #layout: Layout;
  /** Names and values in the head, and what is to be written. */
  #bytes = 0;
  /** Of that what was written since the last rows were made. */
  #bytesChanged = 0;
  #steps: Step[] = [];
  #state: Uint8Array | undefined = undefined;
  /** All that the set held when it was read is shown: nothing else, nothing dead. */
  #isAllShown: boolean;
  /** What the head said to be dead in its parts when they were laid on. */
  readonly #limits: string;

  readonly #partLimits: PartLimits;

  /** @param set what a key holds. Values in parts are laid on later (`lay`) */
  constructor(set: RowVersions, wall: number, flushedUpTo: Stamp, limits: PartLimits = PART_LIMITS) {
    this.#partLimits = limits;
    const { kind, expireAt, begunAt, offsetMs, siblings } = liveSet(set, wall, flushedUpTo);
    this.#kind = kind;
    this.#expireAt = expireAt;
    this.#begunAt = begunAt;
    this.#offsetMs = offsetMs;
    const series = seriesIn(siblings, kind);
    this.#layout = this.isCollection ? new Layout(limits, kind, siblings, series) : new Layout(limits, 0);
    this.#limits = series.size === 0 ? '' : limitsOf(set);
    const shown = this.#layout.head.entries.length;
    this.#isAllShown = series.size === 0 && set.register === undefined && set.siblings.length === shown;
    this.#countHead();
  }

  #countHead(): void {
    this.#bytes = 0;
    for (const entry of this.#layout.head.entries) this.#bytes += bytesOfEntry(entry);
  }

  /** `KIND_STRING` or the kind of the collection; 0 for no such key. */
  get kind(): number {
    return this.#kind;
  }

  get isCollection(): boolean {
    return this.#kind !== 0 && this.#kind !== KIND_STRING;
  }

  /** It has parts that are not known here: only what it is as a whole can be seen and changed. */
  get isClosed(): boolean {
    return this.#layout.isClosed;
  }

  get size(): number {
    return this.#layout.entries.byName.size;
  }

  /** When all of it expires, wall milliseconds; 0 never. */
  get expireAt(): number {
    return this.#expireAt;
  }

  set expireAt(at: number) {
    if (at !== this.#expireAt) this.#become(this.#kind, at);
  }

  /** @throws CodedError where the row that it lies in cannot be read */
  get(name: ByteString): NamedValue | undefined {
    const entry = this.#layout.entries.get(name);
    return entry === undefined ? undefined : this.#layout.valueOf(entry);
  }

  /** All names and their values, in byte order. @throws CodedError as `get` */
  pairs(): [Uint8Array, Uint8Array][] {
    const layout = this.#layout;
    return layout.entries.byName.slice().map((entry) => [bytesOf(entry.name), layout.valueOf(entry).value]);
  }

  /** All names, in byte order. */
  names(): ByteString[] {
    return this.namesBetween(0, this.size);
  }

  /** The names from one place to another, the end left out. */
  namesBetween(from: number, to: number): ByteString[] {
    return this.#layout.entries.byName.slice(from, to).map(({ name }) => name);
  }

  /** The name at a place; below 0 it counts from the end. */
  nameAt(place: number): ByteString | undefined {
    return this.#layout.entries.byName.at(place)?.name;
  }

  /** Where a name stands among all, or would. */
  placeOf(name: ByteString): number {
    const { entries } = this.#layout;
    return entries.byName.placeOf(entries.spotOf(name));
  }

  /** The members of a sorted set by their scores. */
  get byScore(): Ordered<Entry> {
    return this.#layout.entries.byScore;
  }

  /** All names in the order of their hashes. */
  get byHash(): Ordered<Entry> {
    return this.#layout.entries.byHash;
  }

  /**
   * A key that is not there becomes a collection of the kind that `kindNew` says.
   * @param origin of the value that was there, where only its time of expiry is another one
   * @throws CodedError `pair-too-large`
   */
  set(name: ByteString, value: Uint8Array, expireAt = 0, origin?: HlcReading): void {
    if (name.length > nameBytesMax) {
      const message = `a field, member or position of ${name.length} bytes, and the limit is ${nameBytesMax}; nothing was written`;
      throw new CodedError('pair-too-large', 'fail', message);
    }
    if (this.#kind === 0) {
      this.#become(this.kindNew, this.expireAtNew);
      // It may have been a sorted set before.
      this.#layout.entries.forgetOrders();
    }
    const before = this.#layout.entries.get(name);
    const after: Entry = { name, value: { value, expireAt, origin }, part: undefined };
    const bytes = bytesOfEntry(after);
    const isOneRow = this.#layout.parts === undefined && !this.mayPart;
    const total = isOneRow ? this.#bytes + bytes - this.#layout.bytesInHead(before) : bytes;
    if (total > COLLECTION_BYTES_MAX && (!isOneRow || total > this.#bytes)) {
      const what = isOneRow ? 'the collection' : 'the value';
      const message = `${what} would be ${total} bytes and the limit is ${COLLECTION_BYTES_MAX}; nothing was written; spread it over several keys`;
      throw new CodedError('pair-too-large', 'fail', message);
    }
    this.#swap(before, after);
    this.#bytesChanged += bytes;
  }

  /**
   * Writes a value that is there again, as it is: a remove that has not seen this does not take it. No reader sees a change.
   * @throws CodedError as `get`
   */
  reaffirm(name: ByteString): void {
    if (!this.mayReaffirm) return;
    const before = this.#layout.entries.get(name);
    // What lies in no row yet is written anyway.
    if (before?.part === undefined) return;
    const { value, expireAt } = this.#layout.valueOf(before);
    const after: Entry = { name, value: { value, expireAt }, part: undefined };
    this.#swap(before, after, true);
    this.#bytesChanged += bytesOfEntry(after);
  }

  /** The last value takes the key with it. @returns whether it was there */
  delete(name: ByteString): boolean {
    const before = this.#layout.entries.get(name);
    if (before === undefined) return false;
    this.#swap(before, undefined);
    this.#bytesChanged += name.length;
    if (this.size === 0) this.#become(0, 0);
    return true;
  }

  clear(): void {
    const [layout, bytes] = [this.#layout, this.#bytes];
    const undo = (): void => {
      this.#layout = layout;
      this.#bytes = bytes;
    };
    this.#note({ isClear: true, undo });
    this.#layout = new Layout(this.#partLimits, 0);
    this.#bytes = 0;
    this.#become(0, 0);
  }

  #become(kind: number, expireAt: number): void {
    const [kindBefore, expireAtBefore] = [this.#kind, this.#expireAt];
    const undo = (): void => {
      this.#kind = kindBefore;
      this.#expireAt = expireAtBefore;
    };
    this.#note({ undo });
    this.#kind = kind;
    this.#expireAt = expireAt;
  }

  #swap(before: Entry | undefined, after: Entry | undefined, isReaffirmed = false): void {
    const { entries } = this.#layout;
    const { name } = (before ?? after)!;
    const bytes = this.#bytes;
    const undo = (): void => {
      entries.swap(after, before);
      this.#bytes = bytes;
    };
    this.#note({ name, before, isReaffirmed, undo });
    entries.swap(before, after);
    this.#bytes += this.#layout.bytesInHead(after) - this.#layout.bytesInHead(before);
  }

  /** How many changes there were: for `rollBack`. */
  get changes(): number {
    return this.#steps.length;
  }

  /** Whether more than `reaffirm` was done since there were so many changes. */
  differsSince(changes: number): boolean {
    return this.#steps.findLastIndex(({ isReaffirmed }) => isReaffirmed !== true) >= changes;
  }

  /** Names and values, bytes. */
  get bytes(): number {
    return this.#bytes + (this.#layout.parts?.bytes ?? 0);
  }

  /** Of that what the next rows will have, about. */
  get bytesToWrite(): number {
    return this.#layout.parts === undefined ? this.#bytes : this.#bytesChanged;
  }

  /** An empty array that equals nothing but itself, and is another one after each change. */
  get state(): Uint8Array {
    this.#state ??= new Uint8Array(0);
    return this.#state;
  }

  #note(step: Step): void {
    this.#steps.push(step);
    this.#state = undefined;
  }

  /** Takes changes back, down to so many. */
  rollBack(changes: number): void {
    if (this.#steps.length > changes) this.#state = undefined;
    while (this.#steps.length > changes) this.#steps.pop()!.undo();
    if (changes === 0) this.#bytesChanged = 0;
  }

  /**
   * The rows after these changes, by a write of which `event` is the mark; the head comes last. They cannot be taken back any more.
   * @param seen what this was made from: of that the changes replace what they touched
   * @param held what the writer holds of the head
   * @param bases is given the stamps of the rows that parts are made from
   * @param offsetMs the timestamp offset of the cluster
   * @throws CodedError if a part is gone that was here
   */
  rowsOfChange(
    rowKey: RowKey,
    seen: RowVersions,
    held: RowVersions,
    event: WriteEvent,
    prune: Prune = unpruned,
    bases?: Map<RowKey, Stamp>,
    offsetMs = 0,
  ): Map<RowKey, Row> {
    if (this.#isAnew) this.#offsetMs = offsetMs;
    const layout = this.#layout;
    const rows: Map<RowKey, Row> = new Map();
    const origins = this.#origins();
    const written: Entry[] = [];
    for (const name of origins.keys()) {
      const entry = layout.entries.get(name);
      if (entry !== undefined && entry.part === undefined) written.push(entry);
    }
    written.sort((a, b) => (a.name < b.name ? -1 : 1));
    layout.kind = this.#kind;
    const isTooLarge = this.mayPart && !this.#fitsHead && written.length > 0;
    if (isTooLarge) layout.parts ??= new Parts(this.#partLimits);
    const { parts, head } = layout;
    const keeps = this.#keeper(origins);
    if (parts !== undefined) {
      for (const [part, entries] of parts.place(written, origins, event)) {
        const own = rowKey + part.element;
        const before = layout.versionsOf(part);
        // Only of one with values is it sure that its row is the one that was laid on.
        if (part.entries.length > 0) bases?.set(own, part.stamp);
        const next = entries.map((entry) => this.#sibling(entry, event));
        // To look for each of its names among all would cost more than the rest of the write.
        const stays: IsAlive = layout.knowsAll(part, before)
          ? ({ name = '' }) => !origins.has(name.slice(1))
          : keeps;
        const row = rowOfVersions(own, prune(own, changeIn(before, before, event, stays, next)))!;
        rows.set(own, row);
        parts.wrote(part, row);
        layout.wrote(part, entries, origins);
      }
    }
    const inHead = parts === undefined ? written : [];
    const said = [...this.#digests(seen, event), ...this.#asides(seen, event)];
    const next = inHead.map((entry) => this.#sibling(entry, event));
    let keepsInHead = keeps;
    if (said.length > 0) {
      next.push(...said);
      next.sort((a, b) => (a.name! < b.name! ? -1 : 1));
      keepsInHead = (sibling) => keeps(sibling) && !said.some(({ name }) => name === sibling.name);
    }
    const row = rowOfVersions(rowKey, prune(rowKey, changeIn(held, seen, event, keepsInHead, next)))!;
    rows.set(rowKey, row);
    this.isBehind = held !== seen && held.siblings.some((sibling) => !covers(seen.vector, sibling.event));
    layout.wrote(head, inHead, origins);
    if (!this.isCollection) this.#layout = new Layout(this.#partLimits, 0);
    this.#countHead();
    this.#bytesChanged = 0;
    this.#steps = [];
    this.#isAllShown = false;
    return rows;
  }

  /** Whether it is one row before these changes and after them: then nobody keeps it in mind. @param seen what it was made from */
  staysSmall(seen: RowVersions): boolean {
    if (this.hasParts || !this.#fitsHead) return false;
    return !seen.siblings.some(({ name = '' }) => isSeriesName(name));
  }

  get #fitsHead(): boolean {
    return this.#bytes <= headBytesOf(this.#partLimits, this.#kind, this.size);
  }

  /** The names that were changed, and the entry that each had. */
  #origins(): Map<ByteString, Entry | undefined> {
    const origins = new Map<ByteString, Entry | undefined>();
    for (const { name, before, isClear } of this.#steps) {
      if (name !== undefined && !origins.has(name)) origins.set(name, before);
      // The parts that they lay in are left behind as they are.
      if (isClear) for (const cleared of origins.keys()) origins.set(cleared, undefined);
    }
    return origins;
  }

  /** Which values of the rows that are written stay: all that were not changed, and are there. */
  #keeper(origins: ReadonlyMap<ByteString, unknown>): IsAlive {
    const { entries, parts } = this.#layout;
    const letter = this.isCollection ? letterOf(this.#kind) : '';
    const letterOfSeries = letter.toUpperCase();
    const isAnew = this.#isAnew;
    if (this.#isAllShown && !isAnew) {
      if (origins.size === 1) {
        const only = letter + origins.keys().next().value;
        return ({ name }) => name !== only;
      }
      const changed: Set<ByteString> = new Set();
      for (const own of origins.keys()) changed.add(letter + own);
      return ({ name = '' }) => !changed.has(name);
    }
    return ({ name = '' }) => {
      if (name === EXPIRY_NAME) return !isAnew;
      if (name === DELETED_NAME) return true;
      const own = name.slice(1);
      if (isSeriesName(name)) return name[0] === letterOfSeries && parts?.series.has(own) === true;
      return letter !== '' && name[0] === letter && !origins.has(own) && entries.get(own) !== undefined;
    };
  }

  #sibling({ name, value }: Entry, event: WriteEvent): Sibling<Version> {
    const { value: bytes, expireAt, origin = this.#originOf(event) } = value as NamedValue;
    const kind = this.#kind;
    return { event, name: letterOf(kind) + name, value: { kind, expireAt, value: bytes, origin } };
  }

  /**
   * What is added to a living collection expires with it, although stamps may be ahead of the clock by which it was alive: its origin is
   * then the last moment of that.
   */
  #originOf({ time }: WriteEvent): HlcReading | undefined {
    const endsAt = this.#expireAt + this.#offsetMs;
    if (this.#expireAt === 0 || time < endsAt || this.#isAnew) return undefined;
    return { time: Math.max(endsAt - 1, this.#begunAt), logical: 0 };
  }

  /** It was changed as a whole: made, emptied, or given another time. */
  get #isAnew(): boolean {
    return this.#steps.some(({ name }) => name === undefined);
  }

  #said(name: ByteString, value: Uint8Array, event: WriteEvent): Sibling<Version> {
    return { event, name, value: { kind: this.#kind, expireAt: 0, value, origin: this.#originOf(event) } };
  }

  /** What the head says of its series, where it is news. */
  #digests(seen: RowVersions, event: WriteEvent): Sibling<Version>[] {
    const said: Sibling<Version>[] = [];
    const { parts } = this.#layout;
    if (parts === undefined || !this.isCollection || this.isClosed) return said;
    const told = seriesIn(seen.siblings, this.#kind);
    for (const [series, digest] of parts.series) {
      if (isSameDigest(told.get(series), digest)) continue;
      said.push(this.#said(partsLetterOf(this.#kind) + series, digestValue(digest), event));
    }
    return said;
  }

  /** What the head says beside its values, where it is news. */
  #asides(seen: RowVersions, event: WriteEvent): Sibling<Version>[] {
    const said: Sibling<Version>[] = [];
    // Said anew where it was said before: who says it last is right.
    const isTold = this.#expireAt !== 0 || seen.siblings.some(({ name }) => name === EXPIRY_NAME);
    const isAnew = this.#isAnew;
    // After one that expired, of a key without values too: others may hand in more of that.
    if (isAnew && ((isTold && this.isCollection) || this.#begunAt !== 0)) {
      // What is stamped later than the time of expiry outlives it, and stamps follow the clock that is furthest ahead.
      if (this.#expireAt !== 0) this.#expireAt = Math.max(this.#expireAt, event.time + 1 - this.#offsetMs);
      const lifetime = { expireAt: this.#expireAt, begunAt: this.#begunAt, offsetMs: this.#offsetMs };
      said.push(this.#said(EXPIRY_NAME, expiryValue(lifetime), event));
    }
    const told = seen.siblings.filter(({ name = '' }) => isSeriesName(name));
    this.seriesLeft = noSeries;
    if (told.length === 0) return said;
    const isLeft = ({ name, value }: Sibling<Version>): boolean =>
      value.kind === this.#kind && this.#layout.parts?.series.has(name!.slice(1)) === true;
    this.seriesLeft = told.filter((one) => !isLeft(one)).map(({ name }) => name!.slice(1));
    if (!told.some(isLeft)) {
      const deleted = deletedValue(prunedByHorizon(mergeVectors(deletedIn(seen), seen.vector), []));
      said.push(this.#said(DELETED_NAME, deleted, event));
    }
    return said;
  }

  // What lies in other rows, or is changed by others.

  get hasParts(): boolean {
    return this.#layout.parts !== undefined;
  }

  /** The series that its parts belong to. */
  get series(): readonly ByteString[] {
    return [...(this.#layout.parts?.series.keys() ?? [])];
  }

  /** @param rowOf gives the row of a part, by its element */
  readParts(rowOf: (element: ByteString) => Row | undefined): void {
    this.#layout.rowOf = rowOf;
    // Members are put in order as they come: later it would take long.
    if (this.#kind === KIND_SORTED_SET) this.#layout.entries.keepScores();
  }

  /** A part is gone that was here, or cannot be read. */
  get isLost(): boolean {
    return this.#layout.isLost;
  }

  /** See `Layout.onLost`. */
  set onLost(told: (() => void) | undefined) {
    this.#layout.onLost = told;
  }

  /** All parts are laid on: they are put in order, some at a time. @returns whether that is done */
  open(): boolean {
    return this.#layout.open();
  }

  /**
   * Lays on the row of a part, as it is now.
   * @param isAlive which of its values count (`isAliveInPart`)
   */
  lay(element: ByteString, row: Row | undefined, isAlive: IsAlive): void {
    if (this.#layout.parts !== undefined) this.#layout.lay(element, row, isAlive);
  }

  /**
   * Time has passed, and the head may be another one, that somebody else wrote.
   * @returns false if what it says of its parts is not what was said before: they are to be laid on anew
   */
  renew(set: RowVersions, wall: number, flushedUpTo: Stamp): boolean {
    const layout = this.#layout;
    const { kind, expireAt, begunAt, offsetMs, siblings } = liveSet(set, wall, flushedUpTo);
    const told = seriesIn(siblings, kind);
    const isSame =
      told.size === layout.parts?.series.size &&
      [...told.keys()].every((one) => layout.parts!.series.has(one));
    if (kind !== this.#kind || !isSame || limitsOf(set) !== this.#limits || begunAt !== this.#begunAt)
      return false;
    this.#expireAt = expireAt;
    this.#offsetMs = offsetMs;
    layout.show(layout.head, siblings);
    this.#countHead();
    return true;
  }

  /** Fields whose time has come go. */
  expire(wall: number): void {
    this.#layout.expire(wall);
    // The last one takes the key with it; and yet others may come, from those who did not see it go.
    this.#kind = this.size === 0 ? 0 : this.#layout.kind;
  }

  /** Whether the parts that are laid on are those that a head tells of. */
  hasAll(set: RowVersions, wall: number, flushedUpTo: Stamp): boolean {
    const { kind, siblings } = liveSet(set, wall, flushedUpTo);
    const own = this.#layout.parts?.series;
    return [...seriesIn(siblings, kind)].every(([series, digest]) => isSameDigest(digest, own?.get(series)));
  }
}
