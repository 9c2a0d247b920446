/**
 * A large collection of a snapshot, which is read-only and has only the order by name. A node's index takes about 200
 * bytes of heap for each element, so this class sorts the elements externally instead (`external-sort.ts`).
 *
 * ```
 * record: expireAt u48, origin (time u48, logical u16), event, then u8 0 and the value, or u8 1 and its handle u48
 * ```
 */

import { AssertionError } from '../../base/assert.ts';
import { ByteReader, type ByteString, ByteWriter, bytesOf, readU48 } from '../../base/bytes.ts';
import type { Sibling } from '../../causality/version-set.ts';
import { Collection, type NamedValue } from '../../rows/collection.ts';
import type { IsAlive } from '../../rows/layout.ts';
import { letterOf } from '../../rows/names.ts';
import { seriesOf } from '../../rows/part.ts';
import type { Row, Timestamp } from '../../rows/row.ts';
import {
  compareNamed,
  liveSet,
  type RowVersions,
  readEvent,
  type SiblingValue,
  versionsOfRow,
  writeEvent,
} from '../../rows/siblings.ts';
import {
  ExternalSort,
  type NamedRecord,
  type PartStore,
  SORT_LIMITS,
  type SortedTable,
  type SortLimits,
} from './external-sort.ts';

/** A longer value is stored by itself, so that sorting neither copies nor holds it. */
const inlineBytesMax = 4096;
const [tagOffset, valueOffset] = [34, 35];

/** Holds one record at a time. */
const writer = new ByteWriter();

/** Decodes what `compareNamed` needs. */
function versionOf({ bytes }: NamedRecord): Sibling<SiblingValue> {
  const reader = new ByteReader(bytes);
  const expireAt = reader.u48();
  const origin = { time: reader.u48(), logical: reader.u16() };
  return { event: readEvent(reader), value: { kind: 0, value: bytes, expireAt, origin } };
}

/** Of the values of one name, in one row or in several, the newest is visible. */
function newer(one: NamedRecord, other: NamedRecord): NamedRecord {
  return compareNamed(versionOf(one), versionOf(other)) > 0 ? one : other;
}

/** Load its parts, and call `open` until it returns true. Any method may throw the `CodedError` of the store. */
export class SortedCollection extends Collection {
  readonly #store: PartStore;
  readonly #sort: ExternalSort;
  readonly #merge: Generator<void, SortedTable>;
  readonly #series: ReadonlySet<ByteString> = new Set(this.series);
  #table: SortedTable | undefined = undefined;
  #bytes = 0;
  #hasExpiringValues = false;

  constructor(
    head: RowVersions,
    wall: number,
    flushedUpTo: Timestamp,
    store: PartStore,
    limits: SortLimits = SORT_LIMITS,
  ) {
    super(head, wall, flushedUpTo);
    this.#store = store;
    this.#sort = new ExternalSort(store, limits);
    this.#merge = this.#sort.merge(newer);
    this.#add(liveSet(head, wall, flushedUpTo).siblings);
  }

  /** Each part may be loaded only once. */
  override loadPart(element: ByteString, row: Row | undefined, isAlive: IsAlive): boolean {
    // The parts of a deleted series may remain for a while.
    if (!this.#series.has(seriesOf(element))) return false;
    this.#add(versionsOfRow(row).siblings.filter(isAlive));
    return true;
  }

  #add(siblings: readonly Sibling<SiblingValue>[]): void {
    const letter = letterOf(this.kind);
    for (const { event, name = '', value: version } of siblings) {
      if (name[0] !== letter) continue;
      const { value, expireAt, origin = event } = version;
      const isInline = value.length <= inlineBytesMax;
      writer.clear();
      writer.u48(expireAt);
      writer.u48(origin.time);
      writer.u16(origin.logical);
      writeEvent(writer, event);
      writer.u8(isInline ? 0 : 1);
      if (isInline) writer.raw(value);
      else writer.u48(this.#store.put(value));
      this.#sort.add(name.slice(1), writer.view());
      this.#bytes += name.length + value.length;
      this.#hasExpiringValues ||= expireAt !== 0;
    }
  }

  override open(): boolean {
    this.#table ??= this.#merge.next().value ?? undefined;
    return !this.isClosed;
  }

  override get isClosed(): boolean {
    return this.#table === undefined;
  }

  override get size(): number {
    return this.#table!.size;
  }

  override get bytes(): number {
    return this.#bytes;
  }

  override get mayHaveExpiringValues(): boolean {
    return this.#hasExpiringValues;
  }

  override get(name: ByteString): NamedValue | undefined {
    const bytes = this.#table!.get(name);
    if (bytes === undefined) return undefined;
    const value =
      bytes[tagOffset] === 0 ? bytes.subarray(valueOffset) : this.#store.get(readU48(bytes, valueOffset));
    return { value, expireAt: readU48(bytes, 0) };
  }

  override pairs(): [Uint8Array, Uint8Array][] {
    return this.names().map((name) => [bytesOf(name), this.get(name)!.value]);
  }

  override namesBetween(from: number, to: number): ByteString[] {
    const names: ByteString[] = [];
    for (let rank = Math.max(from, 0); rank < Math.min(to, this.size); rank++) names.push(this.nameAt(rank)!);
    return names;
  }

  override nameAt(rank: number): ByteString | undefined {
    return this.#table!.nameAt(rank < 0 ? this.size + rank : rank);
  }

  override rankOf(name: ByteString): number {
    return this.#table!.rankOf(name);
  }

  override get byScore(): never {
    throw new AssertionError('a collection of a snapshot is read by name');
  }

  override byHash(): never {
    return this.byScore;
  }
}
