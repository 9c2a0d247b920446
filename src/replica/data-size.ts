/**
 * The size of a replica's rows, which the size limit applies to.
 *
 * It is kept only while there is a limit, because every write must then look up the row that it replaces. One scan counts
 * the existing rows. Until it ends, the totals cover the rows below its cursor, and so are never too high.
 *
 * A flush, or a write that abandons the parts of a collection, leaves garbage of any size in one step. Removing that takes time,
 * so its bytes are counted apart, and the limit does not apply to them.
 */

import type { Storage, StorageEntry, StorageWrite } from '../ports/storage.ts';
import { ALL_DATABASES, DATABASE_COUNT, databaseOf } from '../ring/databases.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { isFeedRowKey, keyScanFrom } from '../rows/feed-rows.ts';
import { isHeadKey, type RowKey, slotStart } from '../rows/key.ts';
import { isTombstone, type Row } from '../rows/row.ts';
import type { FlushMarks } from './flush-marks.ts';
import { peekHeader, peekSize, peekStored } from './stored-bytes.ts';

const pageRows = 1024;
const endOfRows = slotStart(SLOT_COUNT);

export class DataSize {
  /** The bytes of the rows that hold values, including expired and flushed ones that are still stored. */
  liveBytes = 0;
  /** The bytes of tombstones. Counted only for the memory engine. */
  tombstoneBytes = 0;
  /** The change that admitted writes and evictions will make. The next write batch or `put` resets it. */
  reservedBytes = 0;
  /** The bytes of parts that no head row references, and whether more are being measured. `AbandonedSeries` sets both. */
  abandonedBytes = 0;
  hasUnmeasuredGarbage = false;
  /** Called when the bytes of a part row change. */
  onPartChanged: (rowKey: RowKey, bytes: number) => void = () => {};
  /** Receives the headers of each page that the scan has counted. */
  onCounted: (entries: readonly StorageEntry[]) => void = () => {};
  /** `liveBytes` by database, and the share of each that is flushed. */
  readonly #bytesIn: Float64Array = new Float64Array(DATABASE_COUNT);
  readonly #flushedIn: Float64Array = new Float64Array(DATABASE_COUNT);
  #flushedBytes = 0;
  readonly #storage: Storage;
  readonly #flushes: FlushMarks;
  readonly #rowOverhead: number;
  /** The rows below this key are counted. Undefined while counting is off. */
  #cursor: RowKey | undefined = undefined;
  /** Rises with every write and restart, which make a page that is being read stale. */
  #changes = 0;
  #isReading = false;

  constructor(storage: Storage, flushes: FlushMarks) {
    this.#flushes = flushes;
    this.#storage = storage;
    this.#rowOverhead = storage.rowOverheadBytes ?? 0;
  }

  get isEnabled(): boolean {
    return this.#cursor !== undefined;
  }

  set isEnabled(isEnabled: boolean) {
    if (isEnabled === this.isEnabled) return;
    this.#cursor = isEnabled ? '' : undefined;
    this.recount();
  }

  /** True while the scan is incomplete. */
  get isCounting(): boolean {
    return this.#cursor !== undefined && this.#cursor !== endOfRows;
  }

  /** Starts again, because storage may hold other rows than those that were counted. */
  recount(): void {
    if (this.#cursor !== undefined) this.#cursor = '';
    this.liveBytes = this.tombstoneBytes = this.reservedBytes = 0;
    this.#bytesIn.fill(0);
    this.flushedRowsRemoved();
    this.#changes++;
  }

  /** The share of `liveBytes` that is known to be garbage. */
  get garbageBytes(): number {
    return Math.min(this.liveBytes, this.abandonedBytes + this.#flushedBytes);
  }

  /** False for the memory engine. */
  get isOnDisk(): boolean {
    return this.#storage.durable;
  }

  /**
   * Counts all rows of a database, or of all, as flushed. Any that are later than the mark count so by mistake, until
   * `flushedRowsRemoved`.
   */
  flushed(database: number | undefined): void {
    for (const each of database === undefined ? ALL_DATABASES : [database]) {
      this.#flushedBytes += this.#bytesIn[each]! - this.#flushedIn[each]!;
      this.#flushedIn[each] = this.#bytesIn[each]!;
    }
  }

  /** Call it when the sweep has read all rows since the last flush, and its removals are stored. */
  flushedRowsRemoved(): void {
    this.#flushedIn.fill(0);
    this.#flushedBytes = 0;
  }

  /** Returns the bytes that a row of this length counts as. */
  bytesOf(rowKey: RowKey, rowLength: number): number {
    return rowKey.length + rowLength + this.#rowOverhead;
  }

  bytesOfEntry({ key, value, valueLength = value.length }: StorageEntry): number {
    return this.bytesOf(key, valueLength);
  }

  /** Returns the bytes of the stored row, or 0 if it is missing or a tombstone. */
  liveBytesOf(rowKey: RowKey): number {
    const header = this.#headerOf(rowKey);
    return header === undefined || isTombstone(header) ? 0 : this.#storedBytesOf(rowKey);
  }

  #headerOf(rowKey: RowKey): Row | undefined {
    return (this.#storage.head === undefined ? peekStored : peekHeader)(this.#storage, rowKey);
  }

  #storedBytesOf(rowKey: RowKey): number {
    return this.bytesOf(rowKey, peekSize(this.#storage, rowKey));
  }

  /** Counts one more page. No write batch may be in flight. */
  scan(): void {
    if (!this.isCounting || this.#isReading) return;
    const changes = this.#changes;
    this.#isReading = true;
    const query = { from: this.#cursor!, to: endOfRows, limit: pageRows, headsOnly: true };
    this.#storage.range(query, (error, entries) => {
      this.#isReading = false;
      if (error !== undefined || changes !== this.#changes) return;
      for (const entry of entries) this.#add(entry.key, entry.value, this.bytesOfEntry(entry));
      this.#cursor = entries.length < pageRows ? endOfRows : keyScanFrom(entries.at(-1)!.key);
      this.onCounted(entries);
    });
  }

  /** Call it just before a write batch is written, while no other is in flight. */
  beforeWriteBatch(writes: readonly StorageWrite[]): void {
    if (this.#cursor === undefined) return;
    // A row may be deleted and written again in one write batch.
    const latest = new Map<RowKey, Row | undefined>();
    for (const { key, value } of writes) latest.set(key, value);
    for (const [key, value] of latest) this.beforeWrite(key, value);
  }

  /** Call it just before one row is stored or deleted. */
  beforeWrite(rowKey: RowKey, row: Row | undefined): void {
    if (this.#cursor === undefined) return;
    this.#changes++;
    this.reservedBytes = 0;
    if (rowKey >= this.#cursor) return;
    const before = this.liveBytes - this.#flushedBytes;
    const old = this.#headerOf(rowKey);
    if (old !== undefined && this.#isCounted(old)) this.#add(rowKey, old, -this.#storedBytesOf(rowKey));
    if (row !== undefined) this.#add(rowKey, row, this.bytesOf(rowKey, row.length));
    const change = this.liveBytes - this.#flushedBytes - before;
    if (change !== 0 && !isHeadKey(rowKey)) this.onPartChanged(rowKey, change);
  }

  #isCounted(header: Row): boolean {
    return !isTombstone(header) || !this.#storage.durable;
  }

  #add(rowKey: RowKey, header: Row, bytes: number): void {
    // The change feed has a limit of its own. Each eviction adds to it, so eviction could never make room for it.
    if (isFeedRowKey(rowKey)) return;
    if (isTombstone(header)) {
      if (this.#isCounted(header)) this.tombstoneBytes += bytes;
      return;
    }
    const database = databaseOf(rowKey, 2);
    this.liveBytes += bytes;
    this.#bytesIn[database]! += bytes;
    if (!this.#flushes.covers(rowKey, header)) return;
    const flushed = Math.max(bytes, -this.#flushedIn[database]!);
    this.#flushedIn[database]! += flushed;
    this.#flushedBytes += flushed;
  }
}
