/**
 * Turns the net change of a collection into rows. A row is spliced (`splice.ts`) if only values change in it, and is
 * decoded and rewritten otherwise.
 */

import type { ByteString } from '../base/bytes.ts';
import type { TextMap } from '../base/sharded-map.ts';
import type { Steps } from '../base/steps.ts';
import { changeIn, type Sibling } from '../causality/version-set.ts';
import { fullNameOf } from './abbreviations.ts';
import { type CollectionWrite, hasExpired, isCollectionKind, siblingOf } from './collection-write.ts';
import { EncodedValues } from './encoded-values.ts';
import { abandonsSeries, digestsOf, markersOf } from './head-metadata.ts';
import type { RowKey } from './key.ts';
import type { IsAlive, NameSet } from './layout.ts';
import { ANCHOR_NAME, DELETED_NAME, EXPIRY_NAME, isSeriesName, KIND_CHUNKED, letterOf } from './names.ts';
import { compareFullNames, type NetChange } from './net-change.ts';
import type { Entry, NamedValue, Part } from './part.ts';
import type { Parts } from './parts.ts';
import type { Row, Timestamp } from './row.ts';
import { LazyVersions, type RowVersions, rowOfVersions, type SiblingValue } from './siblings.ts';
import { splicedRow, type ValueChange } from './splice.ts';
import { ALL_VISIBLE } from './visibility.ts';

/** What a write has removed because it had expired: nothing, some fields of a hash, or its last ones. */
export type ExpiredFields = 'none' | 'some' | 'last';

const noCopies: ReadonlyMap<Part, Entry[]> = new Map();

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

/**
 * Returns the new row of a collection without parts, if only values change in it, and its vector gains at most the
 * writer's entry.
 */
export function splicedWhole(
  write: CollectionWrite,
  encoded: EncodedValues,
  seen: RowVersions,
  { originals, written }: NetChange,
): Row | undefined {
  const { rowKey, event, prune, layout } = write;
  if (!(seen instanceof LazyVersions) || seen.row !== encoded.row) return undefined;
  if (layout.parts !== undefined || write.isWholeKeyChange) return undefined;
  const changes: ValueChange[] = [];
  for (const name of originals.keys()) {
    const entry = layout.entries.get(name);
    changes.push([name, entry && siblingOf(write, entry)]);
  }
  const row = splicedRow(rowKey, encoded, seen.vector, event, changes, prune);
  if (row !== undefined) layout.recordWholeWrite(written, originals.keys());
  return row;
}

/** Encodes one write, and reports what it has removed besides the changed values. */
export class RowEncoder {
  readonly #write: CollectionWrite;
  readonly #change: NetChange;
  readonly #copies: ReadonlyMap<Part, Entry[]>;
  #hasAbandonedSeries = false;
  #expiredFields: ExpiredFields;
  readonly #expiredNames: ByteString[] = [];

  constructor(write: CollectionWrite, change: NetChange) {
    this.#write = write;
    this.#change = change;
    this.#copies = change.staying.size === 0 ? noCopies : this.#copiesToRewrite(change);
    this.#expiredFields = change.isEmptied ? 'last' : 'none';
  }

  get hasAbandonedSeries(): boolean {
    return this.#hasAbandonedSeries;
  }

  get expiredFields(): ExpiredFields {
    return this.#expiredFields;
  }

  get expiredNames(): readonly ByteString[] {
    return this.#expiredNames;
  }

  /**
   * Adds the changed part rows to `rows`, and records them in the layout.
   * @param bases see `Collection.rowsInSteps`
   * @throws CodedError if a loaded part has disappeared
   */
  *addParts(rows: Map<RowKey, Row>, parts: Parts, bases: Map<RowKey, Timestamp> | undefined): Steps<void> {
    const { rowKey, event, layout, wall } = this.#write;
    const { written, originals, staying, partsWithExpired } = this.#change;
    const assigned = yield* parts.assign(written, originals, staying, event);
    for (const part of this.#copies.keys())
      if (part !== layout.head) assigned.set(part, this.#withCopies(part, assigned.get(part) ?? []));
    for (const part of partsWithExpired) if (!assigned.has(part)) assigned.set(part, []);
    for (const [part, entries] of assigned) {
      const own = rowKey + part.element;
      const before = layout.versionsOf(part);
      // Only a non-empty part is certain to have been loaded from this row.
      if (part.entries.length > 0) bases?.set(own, part.timestamp);
      const changed = this.#changedIn(part);
      const row =
        this.#splicePart(own, part, before, changed, entries) ??
        this.#rewritePart(own, part, before, changed, entries);
      rows.set(own, row);
      parts.recordWrite(part, row);
      layout.forgetExpired(part, before, (sibling) => hasExpired(sibling, wall));
      layout.recordWrite(part, entries, changed);
      yield;
    }
  }

  /** Like `addParts`, for the head row. It comes last, because it has the digests of the parts. */
  addHead(rows: Map<RowKey, Row>, seen: RowVersions, current: RowVersions): void {
    const { rowKey, layout, kind, wall, isWholeKeyChange } = this.#write;
    const { written, staying } = this.#change;
    const { parts, head } = layout;
    let inHead = written;
    if (parts !== undefined) {
      const counters = staying.size === 0 ? [] : written.filter(({ name }) => staying.get(name) === head);
      inHead = this.#withCopies(head, counters);
    }
    const changed = this.#changedIn(head);
    const maySplice = current === seen && rows.size > 0 && staying.size === 0 && !isWholeKeyChange;
    const spliced = maySplice ? this.#spliceHead(seen, changed) : undefined;
    rows.set(rowKey, spliced ?? this.#rewriteHead(seen, current, changed, inHead));
    layout.forgetExpired(head, seen, (sibling) => hasExpired(sibling, wall));
    layout.recordWrite(head, inHead, changed);
    layout.isAnchored = kind === KIND_CHUNKED;
  }

  /** Returns the names whose values in a row are replaced. */
  #changedIn(row: Part): NameSet {
    const { originals, staying } = this.#change;
    if (staying.size === 0) return originals;
    const copied = new Set(this.#copies.get(row)?.map(({ name }) => name));
    return { has: (name) => copied.has(name) || (originals.has(name) && (staying.get(name) ?? row) === row) };
  }

  #withCopies(row: Part, entries: Entry[]): Entry[] {
    const copies = this.#copies.get(row);
    return copies === undefined ? entries : [...entries, ...copies].sort(compareFullNames);
  }

  /** @param inHead the entries that the write adds to the head row */
  #rewriteHead(seen: RowVersions, current: RowVersions, changed: NameSet, inHead: readonly Entry[]): Row {
    const { rowKey, event, prune } = this.#write;
    const { originals, written } = this.#change;
    const isAllKept =
      this.#write.isAllVisible && isCollectionKind(this.#write.kind) && !this.#write.isWholeKeyChange;
    const keeps = isAllKept
      ? keepsAllBut(letterOf(this.#write.kind), originals)
      : this.#keepPredicate(changed, this.#write.layout.head, seen);
    // Any node may change the expiry of a chunked string, but only the writer of its chunks knows their digest.
    const digests =
      this.#write.kind === KIND_CHUNKED && written.length === 0
        ? []
        : digestsOf(this.#write, seen.siblings, inHead, changed);
    const metadata = [...digests, ...markersOf(this.#write, seen)];
    this.#hasAbandonedSeries = abandonsSeries(this.#write, seen);
    const next = inHead.map((entry) => siblingOf(this.#write, entry));
    let keepsInHead = keeps;
    if (metadata.length > 0) {
      next.push(...metadata);
      next.sort((a, b) => (a.name! < b.name! ? -1 : 1));
      keepsInHead = (sibling) => keeps(sibling) && !metadata.some(({ name }) => name === sibling.name);
    }
    return rowOfVersions(rowKey, prune(rowKey, changeIn(current, seen, event, keepsInHead, next)))!;
  }

  /**
   * Like `splicedWhole`, for the head row of a collection whose parts the write has changed. A collection that has grown by small
   * writes keeps its first values in that row, and decoding them would cost more than the rest of the write.
   */
  #spliceHead(seen: RowVersions, changed: NameSet): Row | undefined {
    const { rowKey, event, prune, layout } = this.#write;
    const [digest, other] = digestsOf(this.#write, [], [], changed);
    if (digest === undefined || other !== undefined) return undefined;
    if (!(seen instanceof LazyVersions) || layout.hasAbbreviations) return undefined;
    const encoded = EncodedValues.ofHead(seen.row, digest.name!.slice(1));
    if (encoded?.kind !== this.#write.kind || !layout.hasEntryForEveryValue(layout.head, encoded.size))
      return undefined;
    const changes: ValueChange[] = [];
    for (const { name } of layout.head.entries) if (changed.has(name)) changes.push([name, undefined]);
    return splicedRow(rowKey, encoded, seen.vector, event, changes, prune, digest);
  }

  /**
   * Returns, by row, new values for the other copies of each counter that has an expiry. An old copy would outlive the expiry.
   * Removing it instead would lose increments at a site that receives that row first, and goes on from an outdated share.
   */
  #copiesToRewrite({ written, staying }: NetChange): Map<Part, Entry[]> {
    const copies = new Map<Part, Entry[]>();
    const { layout } = this.#write;
    for (const entry of written) {
      const value = entry.value as NamedValue;
      const own = staying.get(entry.name);
      if (own === undefined || value.expireAt === 0) continue;
      for (const row of layout.parts?.duplicates.get(entry.name) ?? []) {
        const copy = layout.newEntry(fullNameOf(entry), this.#write.kind, value, undefined);
        if (row !== own) copies.set(row, [...(copies.get(row) ?? []), copy]);
      }
    }
    return copies;
  }

  /** Like `splicedWhole`, for a part that keeps at least one value. @param entries those that the write adds to it */
  #splicePart(
    rowKey: RowKey,
    part: Part,
    before: RowVersions,
    changed: NameSet,
    entries: readonly Entry[],
  ): Row | undefined {
    const { event, prune, layout } = this.#write;
    if (!(before instanceof LazyVersions) || layout.hasAbbreviations) return undefined;
    const encoded = EncodedValues.of(before.row, ALL_VISIBLE);
    if (encoded?.kind !== this.#write.kind || !layout.hasEntryForEveryValue(part, encoded.size))
      return undefined;
    const changes = new Map<ByteString, ValueChange[1]>();
    for (const { name } of part.entries) if (changed.has(name)) changes.set(name, undefined);
    if (entries.length === 0 && changes.size === encoded.size) return undefined;
    for (const entry of entries) changes.set(entry.name, siblingOf(this.#write, entry));
    return splicedRow(rowKey, encoded, before.vector, event, [...changes], prune);
  }

  #rewritePart(
    rowKey: RowKey,
    part: Part,
    before: RowVersions,
    changed: NameSet,
    entries: readonly Entry[],
  ): Row {
    const { event, prune } = this.#write;
    const next = entries.map((entry) => siblingOf(this.#write, entry));
    const keeps = this.#keepPredicate(changed, part, before);
    return rowOfVersions(rowKey, prune(rowKey, changeIn(before, before, event, keeps, next)))!;
  }

  /** Returns a predicate for the values that a rewritten row keeps: those that are live and unchanged. */
  #keepPredicate(changed: NameSet, row: Part, { siblings }: RowVersions): IsAlive {
    const { layout, isWholeKeyChange } = this.#write;
    const { entries, parts } = layout;
    const letter = isCollectionKind(this.#write.kind) ? letterOf(this.#write.kind) : '';
    const letterOfSeries = letter.toUpperCase();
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
      if (hasExpired(sibling, this.#write.wall)) {
        this.#noteRemoved(sibling);
        return false;
      }
      if (letter === '' || name[0] !== letter) return false;
      const key = layout.keyOf(own, this.#write.kind);
      return !changed.has(key) && (areAllIndexed || entries.get(key) !== undefined);
    };
  }

  /** Sets `expiredFields`, unless the field had already gone with its key. */
  #noteRemoved({ name = '', event, value: { origin = event } }: Sibling<SiblingValue>): void {
    const isGone = origin.time < this.#write.begunAt || this.#write.visibility.mayBeFlushed(event.time);
    if (isGone || this.#expiredFields === 'last') return;
    this.#expiredFields = this.#write.wasMissing ? 'last' : 'some';
    if (!isSeriesName(name)) this.#expiredNames.push(name.slice(1));
  }
}
