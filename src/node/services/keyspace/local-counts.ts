/** Counts the keys in local storage for DBSIZE, in bounded steps (`scan-runner.ts`). A count is dropped when its requester gives up. */

import type { CodedError } from '../../../base/errors.ts';
import type { Storage, StorageEntry } from '../../../ports/storage.ts';
import { ALL_DATABASES, DATABASE_COUNT, slotOfCountPosition } from '../../../ring/databases.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { databaseOfRow, rowRangeOf, seekTargetAfter } from '../../../rows/database-rows.ts';
import { keyScanFrom } from '../../../rows/feed-rows.ts';
import { isHeadKey, type RowKey, rowKeySlot, slotStart } from '../../../rows/key.ts';
import type { CountDone } from '../../api/api.ts';
import { type Barrier, ENTRIES_AFTER_SEEK, type IsWanted, type ScanRunner } from './scan-runner.ts';

const countEntries = 2048;
/** Above this many rows, a count uses storage's row counts instead of scanning. */
const countScannedMax = 10_000;

function isInRanges(position: number, ranges: readonly number[]): boolean {
  return ranges.some((from, i) => i % 2 === 0 && position >= from && position < ranges[i + 1]!);
}

/** Returns the count ranges of the databases that are stored within the given slot ranges. */
function databaseRangesIn(ranges: readonly number[]): readonly number[] {
  const databaseRanges: number[] = [];
  for (let countPosition = SLOT_COUNT + 1; countPosition < SLOT_COUNT + DATABASE_COUNT; countPosition++) {
    const slot = slotOfCountPosition(countPosition);
    if (isInRanges(slot, ranges)) {
      databaseRanges.push(countPosition, countPosition + 1);
    }
  }
  return databaseRanges;
}

/** What counts ask of the node's other parts. */
export interface CountHost {
  /** See `WriteBarrier`. */
  readonly afterBarrier: Barrier;
  /** See `Sweep.hasFlushedRows`. */
  hasFlushedRows(): boolean;
}

export class LocalCounts {
  readonly #storage: Storage;
  readonly #runner: ScanRunner;
  readonly #host: CountHost;

  constructor(storage: Storage, runner: ScanRunner, host: CountHost) {
    this.#storage = storage;
    this.#runner = runner;
    this.#host = host;
  }

  /**
   * Counts the live keys of database 0 in ranges of slots, or those of other databases (`slotOfCountPosition`). Calls
   * `done` once, unless the result is no longer wanted.
   *
   * Small ranges are scanned. Large ones use storage's row counts, if it keeps them; those include recently
   * expired keys until they are swept.
   */
  count(ranges: readonly number[], wanted: IsWanted, done: CountDone): void {
    const refusal = ranges.length === 0 ? undefined : this.#runner.admit();
    if (ranges.length === 0 || refusal !== undefined) {
      done(refusal, 0);
      return;
    }
    const isFlushed = this.#runner.watchFlushes(
      ALL_DATABASES.filter((each) =>
        each === 0 ? ranges[0]! < SLOT_COUNT : isInRanges(SLOT_COUNT + each, ranges),
      ),
    );
    const counted: CountDone = (error, count) => {
      if (error !== undefined || !isFlushed()) done(error, count);
      else if (wanted()) this.count(ranges, wanted, done);
    };
    const proceed = (error?: CodedError): void => {
      this.#runner.release();
      if (error !== undefined) done(error, 0);
      else if (wanted()) this.#count(ranges, wanted, counted);
    };
    this.#runner.afterFlushes((error) =>
      error === undefined ? this.#host.afterBarrier(proceed) : proceed(error),
    );
  }

  #count(ranges: readonly number[], wanted: IsWanted, done: CountDone): void {
    if (ranges[0]! >= SLOT_COUNT) {
      this.#countDatabases(ranges, 0, wanted, done);
      return;
    }
    const known = this.#knownRows(ranges);
    if (known > countScannedMax) {
      const databaseRanges = databaseRangesIn(ranges);
      this.#countDatabases(databaseRanges, 0, wanted, (error, others) =>
        done(error, Math.max(0, known - others)),
      );
      return;
    }
    const refusal = this.#runner.admit();
    if (refusal !== undefined) {
      done(refusal, 0);
      return;
    }
    this.#countPage(ranges, 0, slotStart(ranges[0] ?? 0), 0, wanted, (error, count) => {
      this.#runner.release();
      done(error, count);
    });
  }

  /** Returns storage's row count for the ranges, or 0 if none is available. */
  #knownRows(ranges: readonly number[]): number {
    return (this.#host.hasFlushedRows() ? undefined : this.#storage.countRows?.(ranges)?.rows) ?? 0;
  }

  /**
   * Counts the live keys of each database in turn. For a large one, takes storage's row count of its slot and
   * subtracts the slot's few keys of database 0.
   */
  #countDatabases(ranges: readonly number[], sum: number, wanted: IsWanted, done: CountDone): void {
    const [countPosition = 0, end = 0, ...others] = ranges;
    if (ranges.length === 0) {
      done(undefined, sum);
      return;
    }
    const slot = slotOfCountPosition(countPosition);
    const from = slotStart(slot);
    const to = slotStart(slot + 1);
    const [own, ownEnd] = rowRangeOf(countPosition - SLOT_COUNT);
    const known = this.#knownRows([slot, slot + 1]);
    const isLarge = known > countScannedMax;
    const left = countPosition + 1 < end ? [countPosition + 1, end, ...others] : others;
    const counted = (error: CodedError | undefined, found: number): void => {
      if (error !== undefined) done(error, 0);
      else this.#countDatabases(left, sum + (isLarge ? known - found : found), wanted, done);
    };
    if (!isLarge) this.#countBetween(own, ownEnd, 0, wanted, counted);
    else {
      this.#countBetween(from, own, 0, wanted, (error, before) => {
        if (error !== undefined) done(error, 0);
        else this.#countBetween(ownEnd, to, before, wanted, counted);
      });
    }
  }

  /** Counts the live keys between two row keys. */
  #countBetween(from: RowKey, to: RowKey, sum: number, wanted: IsWanted, done: CountDone): void {
    if (!wanted()) return;
    this.#storage.range({ from, to, limit: countEntries, headsOnly: true }, (error, entries) => {
      const found = error === undefined ? entries.filter((entry) => this.#isLiveKey(entry)).length : 0;
      if (error !== undefined || entries.length < countEntries) done(error, sum + found);
      else {
        const next = keyScanFrom(entries.at(-1)!.key);
        this.#runner.later(() => this.#countBetween(next, to, sum + found, wanted, done));
      }
    });
  }

  #isLiveKey({ key, value }: StorageEntry): boolean {
    return isHeadKey(key) && !isInternalKey(key, 2) && this.#runner.isLive(key, value);
  }

  /** Continues a count at `from`, which is in the range at index `at` or in the gap before it. */
  #countPage(
    ranges: readonly number[],
    at: number,
    from: RowKey,
    sum: number,
    wanted: IsWanted,
    done: CountDone,
    limit: number = countEntries,
  ): void {
    if (!wanted()) {
      this.#runner.release();
      return;
    }
    // Scan all ranges in one pass: reading the gaps costs less than an iterator per range.
    const to = slotStart(ranges.at(-1) ?? 0);
    this.#storage.range({ from, to, limit, headsOnly: true }, (error, entries) => {
      if (error !== undefined) {
        done(error, 0);
        return;
      }
      let live = sum;
      let range = at;
      for (const entry of entries) {
        const slot = rowKeySlot(entry.key);
        while (slot >= ranges[range + 1]!) range += 2;
        if (slot >= ranges[range]! && databaseOfRow(entry.key) === 0 && this.#isLiveKey(entry)) live++;
      }
      if (entries.length < limit) {
        done(undefined, live);
        return;
      }
      const last = entries.at(-1)!.key;
      const start = slotStart(ranges[range]!);
      const target = seekTargetAfter(last, 0);
      const next = last < start ? start : (target ?? keyScanFrom(last));
      const nextLimit = target !== undefined ? ENTRIES_AFTER_SEEK : Math.min(countEntries, 4 * limit);
      this.#runner.later(() => this.#countPage(ranges, range, next, live, wanted, done, nextLimit));
    });
  }
}
