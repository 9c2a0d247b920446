/**
 * The background sweep: deletes flushed rows and those behind the horizon, and replaces long-expired values with
 * tombstones. See "Pacing" in docs/internals/background-deletion.md.
 *
 * Two cursors cycle through storage. The scrub reads whole rows on a timer, and verifies them. The other cursor reads only
 * headers, and only while there is a backlog: each byte that dies adds `scanPerDeadByte` bytes to it. A pass therefore ends
 * before a quarter of the store has died, wherever the dead rows lie, and a store in which nothing dies is only scrubbed.
 * Reclaimed rows add to the backlog too, so that the sweep continues through garbage that it did not see arise.
 */

import { Fifo } from '../../../base/fifo.ts';
import { isPageFull, PAGE_BYTES, type Storage, type StorageEntry } from '../../../ports/storage.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { type RowKey, slotStart } from '../../../rows/key.ts';
import { isRowIntact, isRowLive, isTombstone, type Row } from '../../../rows/row.ts';
import type { TombstonesContext } from './dependencies.ts';

const scanPerDeadByte = 4;
const scanPerReclaimedByte = 8;
/** The bytes that a row counts as beyond its key and value. */
const rowOverheadBytes = 64;
const pageRows = 128;
/** The least time between the ends of two passes, so that a small store is not read again and again. In milliseconds. */
const passIntervalMs = 250;
/** The maximum number of rows that the sweep has changed and storage has not stored yet. The sweep waits at this limit. */
const unstoredRowsMax = 16_384;

const scrubPageRows = 512;
/** The scrub's pause after a page that had garbage, after one that had none, and after a pass. In milliseconds. */
const scrubPauseMs = 250;
const scrubIdlePauseMs = 1000;
const scrubPassPauseMs = 30_000;

/** The retry interval for a flush mark that could not be stored, in milliseconds. */
const flushRetryMs = 1000;
/**
 * Expired values are kept for this many milliseconds, so that all clocks agree that they are dead. They are also kept
 * while most peers disagree with this node's clock, because deletion after a clock jump is irreversible.
 */
const expiredForMs = 60_000;
/** The same above half of the size limit. */
export const EXPIRED_UNDER_PRESSURE_MS = 1000;
/** Above this share of dead rows, horizons advance more often. */
const manyTombstonesShare = 1 / 4;

const firstKey = slotStart(0);
const endKey = slotStart(SLOT_COUNT);

export interface SweepDependencies {
  readonly context: Pick<TombstonesContext, 'replica' | 'throttle' | 'now' | 'wall'>;
  readonly storage: Pick<Storage, 'range' | 'durable'>;
  /** Returns true if most peers currently agree with this node's wall clock. */
  readonly isClockConfirmed: () => boolean;
  /** Returns true above half of the size limit. */
  readonly isUnderPressure: () => boolean;
  /** Called for every row that fails its checksum. */
  readonly rowDamaged: (rowKey: RowKey) => void;
  /** Receives at least the headers of every page. */
  readonly onSwept: (entries: readonly StorageEntry[], isScrub: boolean) => void;
}

/** Returns the bytes that a row counts as in the backlog. */
export function sweptBytesOf(rowKey: RowKey, rowLength: number): number {
  return rowKey.length + rowLength + rowOverheadBytes;
}

export class Sweep {
  readonly #deps: SweepDependencies;
  readonly #context: SweepDependencies['context'];
  #from: RowKey = firstKey;
  #isReading = false;
  /** True while `#advance` loops. Storage may call back before `range` returns. */
  #isAdvancing = false;
  #backlogBytes = 0;
  #bytesOfPass = 0;
  /** The rows whose removal is not stored yet. Range reads still return them. */
  readonly #unstored: Set<RowKey> = new Set();
  /** The recent share of tombstones and expired rows. */
  #deadShare = 0;
  /** The bytes that expired between two ticks, with the wall time of the second. Oldest first. */
  readonly #expired: Fifo<{ readonly wall: number; readonly bytes: number }> = new Fifo();
  #expiredBytes = 0;
  /** The count of flush mark changes that the sweep has acted on; undefined before the first tick. */
  #flushesSeen: number | undefined = undefined;
  /** The passes that must end before every row has been read since the last flush. */
  #flushPassesLeft = 0;
  /** The same since `requestPass`. */
  #requestedPassesLeft = 0;
  #scrubFrom: RowKey = firstKey;
  /** Monotonic milliseconds. */
  #scrubAt = 0;
  #resumeAt = 0;
  #flushRetryAt = 0;

  constructor(deps: SweepDependencies) {
    this.#deps = deps;
    this.#context = deps.context;
  }

  /** True while storage may hold flushed rows. */
  get hasFlushedRows(): boolean {
    const { changes } = this.#context.replica.flushes;
    return this.#flushPassesLeft > 0 || changes !== (this.#flushesSeen ?? changes);
  }

  /** True if many rows wait for the horizon. */
  get hasManyTombstones(): boolean {
    return this.#deadShare > manyTombstonesShare;
  }

  /** True if no work depends on ticks. */
  get isQuiet(): boolean {
    const passesLeft = this.#flushPassesLeft + this.#requestedPassesLeft;
    return (this.#backlogBytes <= 0 && passesLeft === 0) || this.#context.now() < this.#resumeAt;
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey, row: Row | undefined): void {
    if (row !== undefined && isTombstone(row))
      this.#backlogBytes += scanPerDeadByte * sweptBytesOf(rowKey, row.length);
  }

  /** Has every row read once more, whatever the backlog. */
  requestPass(): void {
    this.#requestedPassesLeft = this.#from === firstKey ? 1 : 2;
  }

  /** Reports rows that have just expired. They add to the backlog once their values may be removed. */
  expired(bytes: number): void {
    this.#expiredBytes += bytes;
  }

  /** Reports garbage that the sweep has found and that has been removed. */
  reclaimed(bytes: number): void {
    // On a full disk nothing is removed, and the same rows would keep the sweep running.
    if (!this.#context.replica.isLastBatchLost) this.#backlogBytes += scanPerReclaimedByte * bytes;
  }

  tick(now: number): void {
    this.#followFlushes(now);
    this.#releaseExpired();
    if (now >= this.#scrubAt) this.#scrub(now);
    this.#advance();
  }

  /** No row is dropped until its flush mark is durable, so a mark that met a full disk is stored again. */
  #followFlushes(now: number): void {
    const { flushes } = this.#context.replica;
    const { changes } = flushes;
    this.#flushesSeen ??= changes;
    if (!flushes.isDurable) {
      if (now < this.#flushRetryAt) return;
      this.#flushRetryAt = now + flushRetryMs;
      flushes.store();
    } else if (changes !== this.#flushesSeen) {
      this.#flushesSeen = changes;
      // The cursor stays, or frequent flushes would keep it from ever reaching the last slots.
      this.#flushPassesLeft = this.#from === firstKey ? 1 : 2;
    }
  }

  /** How long an expired value is kept, in milliseconds. */
  get expiredForMs(): number {
    return this.#deps.isUnderPressure() ? EXPIRED_UNDER_PRESSURE_MS : expiredForMs;
  }

  #releaseExpired(): void {
    const queue = this.#expired;
    if (this.#expiredBytes === 0 && queue.length === 0) return;
    const wall = this.#context.wall();
    if (this.#expiredBytes > 0) queue.push({ wall, bytes: this.#expiredBytes });
    this.#expiredBytes = 0;
    // After the clock was set back, entries of the future would hold up the queue.
    while (queue.length > 0 && Math.abs(wall - queue.peek()!.wall) > this.expiredForMs)
      this.#backlogBytes += scanPerDeadByte * queue.shift()!.bytes;
  }

  /** Reads the next page of whole rows, so that corrupt ones are repaired even if no client reads them. */
  #scrub(now: number): void {
    const { storage, rowDamaged, onSwept } = this.#deps;
    const query = { from: this.#scrubFrom, to: endKey, limit: scrubPageRows, bytesMax: PAGE_BYTES };
    this.#scrubAt = Number.POSITIVE_INFINITY;
    storage.range(query, (error, entries) => {
      this.#scrubAt = now + scrubPauseMs;
      if (error !== undefined) return;
      if (storage.durable)
        for (const { key, value } of entries) if (!isRowIntact(key, value)) rowDamaged(key);
      onSwept(entries, true);
      const { cleaned } = this.#clean(entries, Number.POSITIVE_INFINITY);
      // Pages of large rows have fewer entries, and follow each other sooner.
      const share = Math.max(entries.length / scrubPageRows, 1 / 4);
      const pauseMs = share * (cleaned === 0 ? scrubIdlePauseMs : scrubPauseMs);
      const hasMore = isPageFull(query, entries);
      this.#scrubFrom = hasMore ? `${entries.at(-1)!.key}\x00` : firstKey;
      this.#scrubAt = now + (hasMore ? pauseMs : scrubPassPauseMs);
    });
  }

  /** Reads pages of headers while there is a backlog and a budget. */
  #advance(): void {
    if (this.#isAdvancing) return;
    const { reclaiming } = this.#context.throttle;
    this.#isAdvancing = true;
    while (!this.#isReading && !this.isQuiet && reclaiming.isOpen && this.#unstored.size < unstoredRowsMax)
      this.#readPage();
    this.#isAdvancing = false;
  }

  #readPage(): void {
    const { now, throttle } = this.#context;
    const query = { from: this.#from, to: endKey, limit: pageRows, bytesMax: PAGE_BYTES, headsOnly: true };
    const requestedAt = now();
    this.#isReading = true;
    this.#deps.storage.range(query, (error, entries) => {
      this.#isReading = false;
      if (error !== undefined) {
        this.#resumeAt = now() + passIntervalMs;
        return;
      }
      // The wait for earlier write batches is not the sweep's time.
      const beganAt = this.#isAdvancing ? requestedAt : now();
      this.#deps.onSwept(entries, false);
      const { rows, bytes, cleaned } = this.#clean(entries, PAGE_BYTES);
      this.#backlogBytes -= bytes;
      this.#bytesOfPass += bytes;
      if (rows < entries.length || isPageFull(query, entries)) this.#from = `${entries[rows - 1]!.key}\x00`;
      else this.#endPass();
      throttle.reclaimed(now() - beganAt, entries.length, cleaned);
      this.#advance();
    });
  }

  #endPass(): void {
    // One more pass finds everything that has died so far.
    this.#backlogBytes = Math.min(this.#backlogBytes, this.#bytesOfPass);
    this.#bytesOfPass = 0;
    this.#from = firstKey;
    this.#requestedPassesLeft = Math.max(0, this.#requestedPassesLeft - 1);
    if (this.#flushPassesLeft > 0 && --this.#flushPassesLeft === 0) {
      const { replica } = this.#context;
      replica.afterWrites((error) => {
        if (error === undefined && !this.hasFlushedRows) replica.size.flushedRowsRemoved();
      });
    }
    if (this.#flushPassesLeft === 0) this.#resumeAt = this.#context.now() + passIntervalMs;
  }

  /**
   * Removes the garbage among the rows. Returns how many it has examined, their bytes, and how many it has removed.
   * @param cleanedBytesMax it stops once the removed rows reach this size, because it reads each of those rows in full
   */
  #clean(
    entries: readonly StorageEntry[],
    cleanedBytesMax: number,
  ): { readonly rows: number; readonly bytes: number; readonly cleaned: number } {
    const { replica, throttle } = this.#context;
    const wall = this.#context.wall();
    const expiredBefore = this.#deps.isClockConfirmed() ? wall - this.expiredForMs : Number.NEGATIVE_INFINITY;
    const cleaned: RowKey[] = [];
    let rows = 0;
    let bytes = 0;
    let dead = 0;
    let cleanedBytes = 0;
    for (; rows < entries.length && cleanedBytes < cleanedBytesMax; rows++) {
      const entry = entries[rows]!;
      const { key, value, valueLength = value.length } = entry;
      const rowBytes = sweptBytesOf(key, valueLength);
      bytes += rowBytes;
      if (!isRowLive(value, wall)) dead++;
      else if (!replica.isGone(key, value)) continue;
      if (this.#unstored.has(key) || replica.cleaner.cleanUp([entry], expiredBefore) === 0) continue;
      this.#unstored.add(key);
      cleaned.push(key);
      cleanedBytes += rowBytes;
    }
    // A short page counts as filled with live rows, so that a few tombstones in a small store are not many.
    this.#deadShare += (dead / Math.max(pageRows, rows) - this.#deadShare) / 8;
    if (cleaned.length > 0) {
      this.reclaimed(cleanedBytes);
      throttle.countWrites(-cleaned.length);
      replica.afterWrites(() => {
        for (const key of cleaned) this.#unstored.delete(key);
      });
    }
    return { rows, bytes, cleaned: cleaned.length };
  }
}
