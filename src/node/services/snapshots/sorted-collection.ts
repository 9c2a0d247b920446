/**
 * A large collection of a snapshot, which is read-only and has only the order by name. A node's index takes about 200
 * bytes of heap for each element, so this class sorts the elements externally instead (`external-sort.ts`).
 *
 * ```
 * record: expireAt u48, origin (time u48, logical u16), event, counter (u16 length, bytes),
 *         then u8 0 and the value, or u8 1 and its handle u48
 * ```
 */

import { AssertionError } from '../../../base/assert.ts';
import { ByteReader, type ByteString, ByteWriter, bytesOf } from '../../../base/bytes.ts';
import type { Sibling, WriteEvent } from '../../../causality/version-set.ts';
import { Collection, type NamedValue } from '../../../rows/collection.ts';
import { joinCounters } from '../../../rows/counter.ts';
import type { IsAlive } from '../../../rows/layout.ts';
import { letterOf } from '../../../rows/names.ts';
import { seriesOf } from '../../../rows/part.ts';
import type { Row } from '../../../rows/row.ts';
import {
  compareNamed,
  liveSet,
  type RowVersions,
  readEvent,
  type SiblingValue,
  versionsOfRow,
  writeEvent,
} from '../../../rows/siblings.ts';
import type { Visibility } from '../../../rows/visibility.ts';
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

/** Holds one record at a time. */
const writer = new ByteWriter();

/** Load its parts, and call `open` until it returns true. Any method may throw the `CodedError` of the store. */
export class SortedCollection extends Collection {
  readonly #store: PartStore;
  readonly #sort: ExternalSort;
  readonly #merge: Generator<void, SortedTable>;
  readonly #series: ReadonlySet<ByteString> = new Set(this.series);
  #table: SortedTable | undefined = undefined;
  #bytes = 0;
  #hasExpiringValues = false;

  constructor(head: RowVersions, visibility: Visibility, store: PartStore, limits: SortLimits = SORT_LIMITS) {
    super(head, visibility);
    this.#store = store;
    this.#sort = new ExternalSort(store, limits);
    this.#merge = this.#sort.merge((one, other) => this.#visibleOf(one, other));
    this.#add(liveSet(head, visibility).siblings);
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
      this.#sort.add(name.slice(1), this.#encode(event, version));
      this.#bytes += name.length + version.value.length;
      this.#hasExpiringValues ||= version.expireAt !== 0;
    }
  }

  /** The result is valid until the next call. */
  #encode(event: WriteEvent, { value, expireAt, origin = event, counter }: NamedValue): Uint8Array {
    const isInline = value.length <= inlineBytesMax;
    writer.clear();
    writer.u48(expireAt);
    writer.u48(origin.time);
    writer.u16(origin.logical);
    writeEvent(writer, event);
    writer.u16(counter?.length ?? 0);
    if (counter !== undefined) writer.raw(counter);
    writer.u8(isInline ? 0 : 1);
    if (isInline) writer.raw(value);
    else writer.u48(this.#store.put(value));
    return writer.view();
  }

  #decode(bytes: Uint8Array): Sibling<SiblingValue> {
    const reader = new ByteReader(bytes);
    const expireAt = reader.u48();
    const origin = { time: reader.u48(), logical: reader.u16() };
    const event = readEvent(reader);
    const counterBytes = reader.u16();
    const counter = counterBytes === 0 ? undefined : reader.raw(counterBytes);
    const value = reader.u8() === 0 ? reader.raw(reader.remaining) : this.#store.get(reader.u48());
    return { event, value: { kind: this.kind, value, expireAt, origin, counter } };
  }

  /** Of the values of one name, in one row or in several, the newest is visible, unless one is a counter. */
  #visibleOf(one: NamedRecord, other: NamedRecord): NamedRecord {
    const a = this.#decode(one.bytes);
    const b = this.#decode(other.bytes);
    const [newer, { event }] = compareNamed(a, b) > 0 ? [one, a] : [other, b];
    if (a.value.counter === undefined && b.value.counter === undefined) return newer;
    const joined = joinCounters([a.value, b.value], this.kind)!;
    return { name: one.name, bytes: new Uint8Array(this.#encode(event, joined)) };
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
    return bytes && this.#decode(bytes).value;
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

  override get orders(): never {
    return this.byScore;
  }
}
