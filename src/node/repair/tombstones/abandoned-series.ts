/**
 * Finds the series of parts that this replica stores and its head row does not reference, and counts their bytes as garbage
 * (`DataSize.garbageBytes`). `part-cleaner.ts` empties them.
 *
 * It watches the rows on their way to storage, so it does not matter which command, node or leader abandoned a series:
 *
 * - A head row replaces one that named the series.
 * - The first part of a series arrives, and the head row does not name it. The series was replaced at once, or its head row
 *   is still to come, and may never.
 * - Its collection expires (`expiry-reaper.ts`).
 * - A scan of storage meets one of its parts. That finds the rest, such as those from before a restart.
 *
 * All this rests on one replica's view and clock, which is enough for counting. Deleting needs more evidence.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { murmur3 } from '../../../base/murmur3.ts';
import type { Storage, StorageEntry } from '../../../ports/storage.ts';
import { peekHeader, peekStored } from '../../../replica/stored-bytes.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { isHeadKey, isRowKey, type RowKey, rowKeyElement, rowKeySlot } from '../../../rows/key.ts';
import { isCollectionKind } from '../../../rows/names.ts';
import { SERIES_BYTES, seriesOf } from '../../../rows/part.ts';
import { elementsOf, isFirstPart, seriesIn } from '../../../rows/parts.ts';
import { isTombstone, type Row, rowKind, rowTime } from '../../../rows/row.ts';
import { partsDeletedAt, registerTimeOf, seriesNamedBy } from '../../../rows/row-summary.ts';
import { isSiblingsRow, liveSet, versionsOfRow } from '../../../rows/siblings.ts';
import { isActingReplica } from './acting-replica.ts';
import type { TombstonesContext } from './dependencies.ts';
import { readableRowOf } from './expiry-schedule.ts';

const tableBytesMax = 8 * 1024 * 1024;
const entryOverheadBytes = 250;
const pageRows = 1024;
/** The pause before a series is measured again doubles between these milliseconds. */
const pauseMinMs = 250;
const pauseMaxMs = 4000;
const filterBits = 2 ** 20;

export class Series {
  readonly head: RowKey;
  readonly id: ByteString;
  /** The bytes of its parts that are not empty. */
  bytes = 0;
  /** The time of the oldest of them, in milliseconds. */
  oldestTime = 0;
  /** The measurements that have ended since it was last found. */
  passes = 0;
  /** When it is measured again, in monotonic milliseconds; infinite while it is being measured or emptied. */
  dueAt: number = Number.POSITIVE_INFINITY;
  /** The measurement in progress, which has counted the parts below `cursor`. */
  count: { cursor: RowKey; bytes: number; oldestTime: number; isReading: boolean } | undefined = undefined;

  constructor(head: RowKey, id: ByteString) {
    this.head = head;
    this.id = id;
  }
}

export class AbandonedSeries {
  /** The measured series that this node should empty. The cleaner takes them, and calls `pause` for each. */
  readonly ready: Set<Series> = new Set();
  /** Called with the head row of each series that is found. */
  onFound: (head: RowKey) => void = () => {};
  readonly #context: TombstonesContext;
  readonly #storage: Storage;
  readonly #requestScan: () => void;
  /** By the common prefix of their row keys. */
  readonly #all: Map<RowKey, Series> = new Map();
  #tableBytes = 0;
  /** True if a series did not fit the table. */
  #hasOverflowed = false;
  /** Those that are being measured: for the first time, and again. */
  readonly #unmeasured: Set<Series> = new Set();
  readonly #due: Set<Series> = new Set();
  #reviewAt = 0;
  /**
   * The slots and the hashes of the keys that may have parts. A SET reads nothing, and these two filters spare nearly every
   * one the lookup of the row that it replaces.
   */
  readonly #slotsWithParts: Uint8Array = new Uint8Array(SLOT_COUNT);
  #keysWithParts: Uint8Array | undefined = undefined;

  /** @param requestScan has all rows passed to `onScanned` soon */
  constructor(context: TombstonesContext, storage: Storage, requestScan: () => void) {
    this.#context = context;
    this.#storage = storage;
    this.#requestScan = requestScan;
    const { size } = context.replica;
    size.onPartChanged = (rowKey, bytes) => this.#partChanged(rowKey, bytes);
    size.onCounted = (entries) => this.onScanned(entries);
  }

  /** True if no work depends on frequent ticks. */
  get isQuiet(): boolean {
    return this.#unmeasured.size + this.#due.size + this.ready.size === 0;
  }

  // Finding.

  /** See `RowWatcher.rowWillChange`. It runs for every write. */
  rowWillChange(rowKey: RowKey, row: Row): void {
    if (isHeadKey(rowKey)) {
      if (isSiblingsRow(row)) this.#headWillChange(rowKey, row);
      else if (this.#mayHaveParts(rowKey)) this.#checkReplaced(rowKey, Number.POSITIVE_INFINITY);
      return;
    }
    const element = rowKeyElement(rowKey);
    if (isTombstone(row) || !isFirstPart(element)) return;
    const head = rowKey.slice(0, -element.length);
    const id = seriesOf(element);
    if (!seriesNamedBy(readableRowOf(this.#context.replica, head)).includes(id)) this.check(head, id);
  }

  #headWillChange(head: RowKey, row: Row): void {
    const named = seriesNamedBy(row);
    const registerTime = this.#mayHaveParts(head) ? registerTimeOf(row) : 0;
    const replacedAt = Math.max(partsDeletedAt(row), registerTime);
    if (replacedAt > 0) this.#checkReplaced(head, replacedAt, named);
    if (named.length > 0) this.#noteParts(head);
    // Its parts have arrived before it, or its expiry was extended.
    for (const id of this.#all.size === 0 ? [] : named) {
      const series = this.#all.get(head + id);
      if (series !== undefined && this.isReferenced(series, this.#context.wall())) this.#remove(series);
    }
  }

  /**
   * Adds the series of the stored head row, if a write at `time` may have replaced it.
   * @param kept the series that the new row names
   */
  #checkReplaced(head: RowKey, time: number, kept: readonly ByteString[] = []): void {
    const storage = this.#storage;
    const header = (storage.head === undefined ? peekStored : peekHeader)(storage, head);
    if (header === undefined || !isCollectionKind(rowKind(header)) || rowTime(header) > time) return;
    for (const id of seriesNamedBy(peekStored(storage, head))) {
      if (kept.includes(id)) continue;
      // One that was found when it expired may now be emptied.
      const known = this.#all.get(head + id);
      if (known !== undefined) this.#remove(known);
      this.#add(head, id);
    }
  }

  #noteParts(head: RowKey): void {
    const bit = murmur3(head) & (filterBits - 1);
    this.#slotsWithParts[rowKeySlot(head)] = 1;
    this.#keysWithParts ??= new Uint8Array(filterBits / 8);
    this.#keysWithParts[bit >> 3]! |= 1 << (bit & 7);
  }

  #mayHaveParts(head: RowKey): boolean {
    if (this.#slotsWithParts[rowKeySlot(head)] !== 1) return false;
    const bit = murmur3(head) & (filterBits - 1);
    return (this.#keysWithParts![bit >> 3]! & (1 << (bit & 7))) !== 0;
  }

  /** Called with each page of rows that a scan reads. Their headers suffice. */
  onScanned(entries: readonly StorageEntry[]): void {
    let checked: RowKey | undefined;
    for (const { key, value } of entries) {
      if (isHeadKey(key) || isTombstone(value) || (checked !== undefined && key.startsWith(checked)))
        continue;
      if (!isRowKey(key) || this.#context.replica.isFlushed(key, value)) continue;
      const element = rowKeyElement(key);
      const head = key.slice(0, -element.length);
      checked = head + seriesOf(element);
      this.#noteParts(head);
      this.check(head, seriesOf(element));
    }
  }

  /** Adds a series unless the local head row references it. Returns true if it is abandoned. */
  check(head: RowKey, id: ByteString): boolean {
    if (this.#all.has(head + id)) return true;
    if (this.isReferenced({ head, id }, this.#context.wall())) return false;
    this.#add(head, id);
    return true;
  }

  /** Returns true if the local head row references the series at a wall-clock time, or cannot be read. */
  isReferenced({ head, id }: Pick<Series, 'head' | 'id'>, time: number): boolean {
    const { replica } = this.#context;
    try {
      const row = replica.current(head);
      if (!seriesNamedBy(row).includes(id)) return false;
      const { kind, siblings } = liveSet(versionsOfRow(row), replica.visibilityOf(head, time));
      return seriesIn(siblings, kind).has(id);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return true;
    }
  }

  #add(head: RowKey, id: ByteString): void {
    this.onFound(head);
    if (this.#tableBytes >= tableBytesMax) {
      this.#hasOverflowed = true;
      return;
    }
    const series = new Series(head, id);
    this.#all.set(head + id, series);
    this.#tableBytes += 2 * head.length + entryOverheadBytes;
    this.#beginCount(series, this.#unmeasured);
    // The very next write may need the room.
    if (this.#context.replica.size.isEnabled) this.#countPage(series);
  }

  #remove(series: Series): void {
    this.#setBytes(series, 0);
    this.#endCount(series);
    this.#all.delete(series.head + series.id);
    this.#tableBytes -= 2 * series.head.length + entryOverheadBytes;
    this.ready.delete(series);
  }

  // Measuring.

  #setBytes(series: Series, bytes: number): void {
    this.#context.replica.size.abandonedBytes += bytes - series.bytes;
    series.bytes = bytes;
  }

  #partChanged(rowKey: RowKey, bytes: number): void {
    if (this.#all.size === 0) return;
    const series = this.#all.get(
      rowKey.slice(0, rowKey.length - rowKeyElement(rowKey).length + SERIES_BYTES),
    );
    if (series === undefined) return;
    if (series.count !== undefined) {
      if (rowKey >= series.count.cursor) return;
      series.count.bytes += bytes;
    }
    this.#setBytes(series, Math.max(0, series.bytes + bytes));
    if (series.bytes === 0 && series.count === undefined) this.#remove(series);
  }

  #beginCount(series: Series, queue: Set<Series>): void {
    const cursor = series.head + elementsOf(series.id)[0];
    series.dueAt = Number.POSITIVE_INFINITY;
    series.count = { cursor, bytes: 0, oldestTime: Number.POSITIVE_INFINITY, isReading: false };
    queue.add(series);
    this.#context.replica.size.hasUnmeasuredGarbage = this.#unmeasured.size > 0;
  }

  #endCount(series: Series): void {
    series.count = undefined;
    this.#unmeasured.delete(series);
    this.#due.delete(series);
    this.#context.replica.size.hasUnmeasuredGarbage = this.#unmeasured.size > 0;
  }

  #countPage(series: Series): void {
    const { replica, plans, throttle, now } = this.#context;
    const { count } = series;
    if (count === undefined || count.isReading) return;
    const to = series.head + elementsOf(series.id)[1];
    count.isReading = true;
    this.#storage.range({ from: count.cursor, to, limit: pageRows, headsOnly: true }, (error, entries) => {
      const beganAt = now();
      count.isReading = false;
      if (series.count !== count) return;
      for (const entry of entries) {
        if (isTombstone(entry.value) || replica.isFlushed(entry.key, entry.value)) continue;
        count.bytes += replica.size.bytesOfEntry(entry);
        count.oldestTime = Math.min(count.oldestTime, rowTime(entry.value));
      }
      throttle.reclaimed(now() - beganAt, entries.length, 0);
      if (entries.length === pageRows) {
        count.cursor = `${entries.at(-1)!.key}\0`;
        this.#setBytes(series, Math.max(series.bytes, count.bytes));
        return;
      }
      this.#endCount(series);
      this.#setBytes(series, Math.max(0, count.bytes));
      series.oldestTime = count.oldestTime;
      // At the first measurement, the parts may be in the write batch that storage has not received yet.
      const isFirst = series.passes++ === 0;
      if (error !== undefined) this.pause(series);
      else if (series.bytes === 0 && !isFirst) this.#remove(series);
      else if (isActingReplica(this.#context, plans.of(rowKeySlot(series.head)))) this.ready.add(series);
      else this.pause(series);
    });
  }

  /** Has a series measured again later. It is forgotten once it is empty. */
  pause(series: Series): void {
    series.dueAt = this.#context.now() + Math.min(pauseMinMs * 2 ** (series.passes - 1), pauseMaxMs);
  }

  tick(now: number): void {
    if (this.#hasOverflowed && 2 * this.#tableBytes < tableBytesMax) {
      this.#hasOverflowed = false;
      this.#requestScan();
    }
    if (this.#all.size === 0) return;
    const { throttle, plans, wall } = this.#context;
    if (now >= this.#reviewAt) {
      this.#reviewAt = now + pauseMinMs;
      for (const series of this.#all.values()) if (now >= series.dueAt) this.#beginCount(series, this.#due);
    }
    for (const series of this.#unmeasured) {
      if (!throttle.reclaiming.isOpen) return;
      this.#countPage(series);
    }
    // Measuring again must not take the budget that emptying needs.
    for (const series of this.ready.size > 0 ? [] : this.#due) {
      if (!throttle.reclaiming.isOpen) return;
      const isStored = plans.of(rowKeySlot(series.head)).selfIsTarget;
      if (!isStored || this.isReferenced(series, wall())) this.#remove(series);
      else this.#countPage(series);
    }
  }
}
