/**
 * The local rows in which something will expire, in the order of their times.
 *
 * An entry is a hint. It keeps the earliest time that it was given, and its user reads the row again when that comes. The
 * schedule is only in memory, so a scan of storage fills it after a start. If it is full, it drops the rows that expire last,
 * and another scan finds them before their time.
 */

import { caughtOr } from '../../../base/errors.ts';
import type { Storage, StorageEntry } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { ExpiryQueue } from '../../../rows/expiry-queue.ts';
import { keyScanFrom } from '../../../rows/feed-rows.ts';
import { type RowKey, slotStart } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';
import type { TombstonesContext } from './dependencies.ts';

const bytesMaxDefault = 8 * 1024 * 1024;
const entryOverheadBytes = 160;
const pageRows = 128;
/** The next scan starts this long before the first dropped row is due, in milliseconds. */
const scanAheadMs = 10_000;
/** The least pause after a scan or a failed read, in milliseconds. */
const scanPauseMs = 1000;

export interface ScheduleDependencies {
  readonly context: Pick<TombstonesContext, 'now' | 'wall' | 'throttle'>;
  readonly storage: Pick<Storage, 'range'>;
  /** Returns the wall-clock time at which a scanned row is due, or 0 for never. The entry may have only its header. */
  readonly timeOf: (entry: StorageEntry) => number;
  readonly bytesMax?: number;
}

/** Returns undefined also for a row that cannot be read. */
export function readableRowOf(replica: Pick<Replica, 'current'>, rowKey: RowKey): Row | undefined {
  return caughtOr(() => replica.current(rowKey), undefined);
}

export class ExpirySchedule {
  readonly #deps: ScheduleDependencies;
  readonly #queue: ExpiryQueue = new ExpiryQueue();
  readonly #bytesMax: number;
  #bytes = 0;
  /** Rows that are due at or after this wall-clock time may be missing. */
  #completeUntil = Number.POSITIVE_INFINITY;
  /** The scan in progress. It skips the rows that are due before `since`, because the schedule has had those. */
  #scan: { from: RowKey; readonly since: number } | undefined = undefined;
  #isReading = false;
  /** Monotonic milliseconds. */
  #scanAt = 0;

  constructor(deps: ScheduleDependencies) {
    this.#deps = deps;
    this.#bytesMax = deps.bytesMax ?? bytesMaxDefault;
  }

  /** True if no work depends on frequent ticks. */
  get isQuiet(): boolean {
    return this.#scan === undefined;
  }

  /** Has storage scanned for the rows that are due at or after a wall-clock time. */
  scanSince(time: number): void {
    this.#completeUntil = Math.min(this.#completeUntil, time);
  }

  add(rowKey: RowKey, time: number): void {
    const queue = this.#queue;
    const { size } = queue;
    queue.add(rowKey, time);
    if (queue.size > size) this.#bytes += rowKey.length + entryOverheadBytes;
    while (this.#bytes > this.#bytesMax) {
      const { name, at } = queue.last!;
      this.#remove(name);
      this.scanSince(at);
    }
  }

  /** Removes and returns the first row that is due by `wall`. */
  take(wall: number): RowKey | undefined {
    const rowKey = this.#queue.firstDue(wall);
    if (rowKey !== undefined) this.#remove(rowKey);
    return rowKey;
  }

  #remove(rowKey: RowKey): void {
    this.#queue.delete(rowKey);
    this.#bytes -= rowKey.length + entryOverheadBytes;
  }

  tick(now: number): void {
    if (this.#scan === undefined && this.#completeUntil === Number.POSITIVE_INFINITY) return;
    const { context } = this.#deps;
    const wall = context.wall();
    if (now < this.#scanAt || this.#isReading || !context.throttle.reclaiming.isOpen) return;
    // The scan waits for its user, or it would drop the due rows that it finds.
    if (2 * this.#bytes > this.#bytesMax && this.#queue.firstDue(wall) !== undefined) return;
    if (this.#scan === undefined) {
      if (this.#completeUntil - wall > scanAheadMs) return;
      this.#scan = { from: slotStart(0), since: this.#completeUntil };
      this.#completeUntil = Number.POSITIVE_INFINITY;
    }
    this.#readPage(this.#scan);
  }

  #readPage(scan: { from: RowKey; readonly since: number }): void {
    const { context, storage, timeOf } = this.#deps;
    const query = { from: scan.from, to: slotStart(SLOT_COUNT), limit: pageRows, headsOnly: true };
    this.#isReading = true;
    storage.range(query, (error, entries) => {
      const beganAt = context.now();
      this.#isReading = false;
      for (const entry of entries) {
        const time = timeOf(entry);
        if (time !== 0 && time >= scan.since) this.add(entry.key, time);
      }
      context.throttle.reclaimed(context.now() - beganAt, entries.length, 0);
      if (entries.length === pageRows) scan.from = keyScanFrom(entries.at(-1)!.key);
      else {
        this.#scanAt = beganAt + scanPauseMs;
        if (error === undefined) this.#scan = undefined;
      }
    });
  }
}
