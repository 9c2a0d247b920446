/**
 * Scans of local storage: pages of keys for SCAN, and counts for DBSIZE. Both read in bounded pages, so that neither
 * blocks the event loop. A scan is dropped when its requester gives up.
 *
 * A page lists keys by position, which storage orders only by slot. So a small slot is read whole and sorted, and a large one is
 * read from an index (`slot-indexes.ts`).
 */

import { flatSlice } from '../../../base/bytes.ts';
import { CodedError, caught } from '../../../base/errors.ts';
import type { Storage, StorageEntry } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import { peekStored } from '../../../replica/stored-bytes.ts';
import {
  ALL_DATABASES,
  DATABASE_COUNT,
  databaseOf,
  databasePrefix,
  databaseSlot,
  slotOfCountPosition,
} from '../../../ring/databases.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { POSITIONS_PER_SLOT, SLOT_COUNT } from '../../../ring/slots.ts';
import { isFeedRowKey, keyScanFrom } from '../../../rows/feed-rows.ts';
import { isHeadKey, type RowKey, rowKeySlot, rowKeyUserKey, slotStart } from '../../../rows/key.ts';
import {
  isRowIntact,
  isRowLive,
  ROW_HEADER_BYTES,
  type Row,
  rowTime,
  rowTimestamp,
  timestampTime,
} from '../../../rows/row.ts';
import { isSiblingsRow, liveVersions, visibleKind } from '../../../rows/siblings.ts';
import type { ScanRow } from '../../../wire/messages.ts';
import type { CountDone } from '../../api/api.ts';
import type { UnappliedWrites } from '../../logged/unapplied.ts';
import { type PlacedKey, scanPositionOf, sortByPosition } from './slot-index.ts';
import { isListedRow, SlotIndexes } from './slot-indexes.ts';

const pageEntries = 512;
const countEntries = 2048;
/** A page that follows the change feed's rows of a slot is short, because it may soon meet those of the next. */
const entriesAfterFeed = 32;
/** An upper bound on how long a write stays in flight, in milliseconds. */
const inFlightMaxMs = 65_536;

/** Above this many rows, a count uses storage's row counts instead of scanning. */
const countScannedMax = 10_000;
/** A page ends after this many bytes of keys, well below the frame limit. */
const pageKeyBytesMax = 4 * 1024 * 1024;
/** The most concurrent scans. Further ones are rejected. */
const scansMax = 256;
const pageRowsMax = 10_000;
/** A slot is read from an index if it has more rows than this, and four times those of the page. */
const unindexedRowsMax = 64;

export type LocalScanDone = (
  error: CodedError | undefined,
  cursorNext: number,
  rows: readonly ScanRow[],
) => void;

/** Returns true if the requester still waits for the scan's result. */
export type IsWanted = () => boolean;

interface ScanState {
  readonly slotEnd: number;
  readonly cursor: number;
  readonly count: number;
  readonly rows: StoredKey[];
  /** The keys that count towards the page, including those whose row has been removed, and the position of the last. */
  examined: number;
  position: number;
  keyBytes: number;
  /** The slot that is being read, its keys from the cursor on, unsorted, and the number of its rows that were read. */
  slot: number;
  slotKeys: PlacedKey[];
  slotRowCount: number;
  /** The number of entries to read next. */
  limit: number;
  readonly wanted: IsWanted;
  /** Ends the scan with the position of the next page. */
  readonly end: (result: number | CodedError) => void;
}

interface StoredKey extends PlacedKey {
  readonly header: Row;
}

function isFull({ examined, count, keyBytes }: ScanState): boolean {
  return examined >= count || keyBytes >= pageKeyBytesMax;
}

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

/** What scans ask of the node's other parts. */
export interface ScanHost {
  /** See `NodeLimits`. */
  readonly requestBytesMax: number;
  /** The monotonic clock. */
  now(): number;
  readonly afterApplied: UnappliedWrites['afterApplied'];
  /** See `FlushBarrier`. */
  afterFlushes?(proceed: (error?: CodedError) => void): void;
  /** See `WriteBarrier`. */
  afterBarrier(proceed: (error?: CodedError) => void): void;
  /** See `Sweep.hasFlushedRows`. */
  hasFlushedRows(): boolean;
}

export class LocalScans {
  readonly indexes: SlotIndexes;
  readonly #storage: Storage;
  readonly #replica: Replica;
  readonly #wall: () => number;
  readonly #wake: () => void;
  readonly #host: ScanHost;
  /** Scans that read their next page in the next event-loop iteration. */
  #ready: (() => void)[] = [];
  #activeScans = 0;

  constructor(storage: Storage, replica: Replica, wall: () => number, wake: () => void, host: ScanHost) {
    this.#storage = storage;
    this.#replica = replica;
    this.#wall = wall;
    this.#wake = wake;
    this.#host = host;
    const { requestBytesMax, now } = host;
    this.indexes = new SlotIndexes({ storage, requestBytesMax, now, later: (step) => this.#later(step) });
  }

  /** Reads one more page of every scan in progress. Call this once per event-loop iteration. */
  advanceScans(): void {
    if (this.#ready.length === 0) return;
    const ready = this.#ready;
    this.#ready = [];
    for (const nextPage of ready) nextPage();
  }

  #later(nextPage: () => void): void {
    this.#ready.push(nextPage);
    this.#wake();
  }

  /** Admits a scan, or returns an error if too many are in progress. */
  #admitScan(): CodedError | undefined {
    if (this.#activeScans >= scansMax) {
      return new CodedError('overloaded', 'none', `${scansMax} scans are already in progress at this node`);
    }
    this.#activeScans++;
    return undefined;
  }

  /**
   * Lists about `count` keys at positions in [cursor, slotEnd * 2^32), with the next cursor. Calls `done`
   * once, unless the result is no longer wanted.
   * @param wall keys expire as of this time; by default, that of the reply
   */
  scan(
    cursor: number,
    slotEnd: number,
    count: number,
    wanted: IsWanted,
    done: LocalScanDone,
    wall?: number,
  ): void {
    const slot = Math.floor(cursor / POSITIONS_PER_SLOT);
    const isFlushed = this.#watchFlushes(
      ALL_DATABASES.filter(
        (each) => each === 0 || (slot <= databaseSlot(each) && databaseSlot(each) < slotEnd),
      ),
    );
    const scanned: LocalScanDone = (error, cursorNext, rows) => {
      if (error !== undefined || !isFlushed()) done(error, cursorNext, rows);
      else if (wanted()) this.scan(cursor, slotEnd, count, wanted, done, wall);
    };
    const proceed = (error?: CodedError): void => {
      if (error === undefined) this.#scan(cursor, slotEnd, count, wanted, scanned, wall);
      else done(error, cursor, []);
    };
    this.#afterFlushes((error) =>
      error === undefined ? this.#host.afterApplied(proceed, slot, slotEnd) : proceed(error),
    );
  }

  #afterFlushes(proceed: (error?: CodedError) => void): void {
    if (this.#host.afterFlushes === undefined) proceed();
    else this.#host.afterFlushes(proceed);
  }

  /**
   * Returns a test of whether one of these databases has been flushed since now. A scan or count must then start again, because
   * the mark hides the old rows at once, while the rows of its transaction are stored later.
   */
  #watchFlushes(databases: readonly number[]): () => boolean {
    const { flushes } = this.#replica;
    const marks = databases.map((database) => flushes.ofDatabase(database));
    return () => databases.some((database, at) => flushes.ofDatabase(database) !== marks[at]);
  }

  #scan(
    cursor: number,
    slotEnd: number,
    count: number,
    wanted: IsWanted,
    done: LocalScanDone,
    wall: number | undefined,
  ): void {
    const refusal = this.#admitScan();
    if (refusal !== undefined) {
      done(refusal, cursor, []);
      return;
    }
    const rows: StoredKey[] = [];
    const end: ScanState['end'] = (result) => {
      this.#activeScans--;
      if (result instanceof CodedError) done(result, cursor, []);
      else done(undefined, result, this.#scanRowsOf(rows, wall ?? this.#wall()));
    };
    const slot = Math.floor(cursor / POSITIONS_PER_SLOT);
    const pageRows = Math.max(1, Math.min(pageRowsMax, count));
    const state: ScanState = {
      slotEnd,
      cursor,
      count: pageRows,
      rows,
      examined: 0,
      position: -1,
      keyBytes: 0,
      slot,
      slotKeys: [],
      slotRowCount: 0,
      // The first and the last slot have further rows, outside the page.
      limit: Math.min(pageEntries, pageRows + (pageRows >> 3) + 16),
      wanted,
      end,
    };
    // An index answers at once, so a caller that asks for page after page would otherwise block the event loop.
    if (this.indexes.has(slot)) this.#later(() => this.#scanIndex(state));
    else this.#scanPage(state, slotStart(slot));
  }

  #scanPage(state: ScanState, from: RowKey): void {
    if (!state.wanted()) {
      this.#activeScans--;
      return;
    }
    // A slot must be read to its end, so start with a small read and grow.
    const limit = state.limit;
    state.limit = Math.min(pageEntries, limit * 4);
    this.#storage.range({ from, to: slotStart(state.slotEnd), limit, headsOnly: true }, (error, entries) => {
      if (error !== undefined) {
        state.end(error);
        return;
      }
      for (const entry of entries) {
        const slot = rowKeySlot(entry.key);
        if (slot !== state.slot && this.#closeSlot(state)) return;
        state.slot = slot;
        if (!isFeedRowKey(entry.key)) state.slotRowCount++;
        const position = isListedRow(entry) ? scanPositionOf(entry.key) : -1;
        if (position >= state.cursor)
          state.slotKeys.push({ position, rowKey: entry.key, header: entry.value });
      }
      if (entries.length < limit) {
        if (!this.#closeSlot(state)) state.end(state.slotEnd * POSITIONS_PER_SLOT);
      } else if (state.slotRowCount > unindexedRowsMax + 4 * state.count) this.#scanIndex(state);
      else {
        const last = entries.at(-1)!.key;
        if (isFeedRowKey(last)) state.limit = entriesAfterFeed;
        this.#later(() => this.#scanPage(state, keyScanFrom(last)));
      }
    });
  }

  /** Appends a completely read slot to the page. Returns true if that filled and ended the page. */
  #closeSlot(state: ScanState): boolean {
    const next = this.#append(state, sortByPosition(state.slotKeys));
    state.slotKeys = [];
    state.slotRowCount = 0;
    if (next === undefined && !isFull(state)) return false;
    state.end(next ?? (state.slot + 1) * POSITIONS_PER_SLOT);
    return true;
  }

  /** Takes the rest of the page from the index of the current slot. The page ends with that index at the latest. */
  #scanIndex(state: ScanState): void {
    const position = Math.max(state.cursor, state.slot * POSITIONS_PER_SLOT);
    this.indexes.request({
      position,
      wanted: state.wanted,
      done: (index) => {
        if (index === undefined) this.#activeScans--;
        else if (index instanceof CodedError) state.end(index);
        else state.end(caught(() => this.#append(state, index.keysFrom(position)) ?? index.end));
      },
    });
  }

  /**
   * Appends sorted keys to the page. Returns the position of the first that does not fit, if there is one.
   * @throws CodedError if the row of a changed key is unreadable
   */
  #append(state: ScanState, keys: Iterable<PlacedKey>): number | undefined {
    for (const { position, rowKey, header: known } of keys) {
      // A page never ends between two keys with the same position.
      if (isFull(state) && position !== state.position) return position;
      state.examined++;
      state.position = position;
      state.keyBytes += rowKey.length;
      const header = known ?? this.#headerOf(rowKey);
      if (header !== undefined) state.rows.push({ position, rowKey, header });
    }
    return undefined;
  }

  #headerOf(rowKey: RowKey): Row | undefined {
    const storage = this.#storage;
    const value = storage.head === undefined ? storage.get(rowKey) : storage.head(rowKey);
    if (value === undefined || !isListedRow({ key: rowKey, value })) return undefined;
    // The engine may reuse the bytes.
    return new Uint8Array(value.subarray(0, ROW_HEADER_BYTES));
  }

  #scanRowsOf(keys: readonly StoredKey[], wall: number): ScanRow[] {
    return keys.map(({ position, rowKey, header }) => ({
      position,
      // The key is hashed, compared and copied.
      key: flatSlice(rowKeyUserKey(rowKey), 0),
      kind: visibleKind(header),
      live: this.#isLive(rowKey, header, wall),
      timestamp: rowTimestamp(header),
    }));
  }

  /**
   * Returns true if a read would return a value.
   * @param row at least the row's header
   */
  #isLive(rowKey: RowKey, row: Row, wall: number = this.#wall()): boolean {
    if (!isRowLive(row, wall) || this.#replica.isFlushed(rowKey, row)) return false;
    const { flushes } = this.#replica;
    if (flushes.changes === 0 || !isSiblingsRow(row)) return true;
    // If values were written concurrently with a flush, all may be dead although the row is not. The next
    // write drops them.
    const flushedUpTo = flushes.of(rowKey);
    if (rowTime(row) > timestampTime(flushedUpTo) + inFlightMaxMs) return true;
    const stored = peekStored(this.#storage, rowKey);
    if (stored === undefined || !isRowIntact(rowKey, stored)) return true;
    try {
      return liveVersions(stored, wall, flushedUpTo).length > 0;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return true; // A peer sent a malformed row.
    }
  }

  /**
   * Counts the live keys of database 0 in ranges of slots, or those of other databases (`slotOfCountPosition`). Calls
   * `done` as `scan` does.
   *
   * Small ranges are scanned. Large ones use storage's row counts, if it keeps them; those include recently
   * expired keys until they are swept.
   */
  count(ranges: readonly number[], wanted: IsWanted, done: CountDone): void {
    const refusal = ranges.length === 0 ? undefined : this.#admitScan();
    if (ranges.length === 0 || refusal !== undefined) {
      done(refusal, 0);
      return;
    }
    const isFlushed = this.#watchFlushes(
      ALL_DATABASES.filter((each) =>
        each === 0 ? ranges[0]! < SLOT_COUNT : isInRanges(SLOT_COUNT + each, ranges),
      ),
    );
    const counted: CountDone = (error, count) => {
      if (error !== undefined || !isFlushed()) done(error, count);
      else if (wanted()) this.count(ranges, wanted, done);
    };
    const proceed = (error?: CodedError): void => {
      this.#activeScans--;
      if (error !== undefined) done(error, 0);
      else if (wanted()) this.#count(ranges, wanted, counted);
    };
    this.#afterFlushes((error) => (error === undefined ? this.#host.afterBarrier(proceed) : proceed(error)));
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
    const refusal = this.#admitScan();
    if (refusal !== undefined) {
      done(refusal, 0);
      return;
    }
    this.#countPage(ranges, 0, slotStart(ranges[0] ?? 0), 0, wanted, (error, count) => {
      this.#activeScans--;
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
    const own = from + databasePrefix(countPosition - SLOT_COUNT);
    const ownEnd = `${own.slice(0, -1)}~`;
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
        this.#later(() => this.#countBetween(next, to, sum + found, wanted, done));
      }
    });
  }

  #isLiveKey({ key, value }: StorageEntry): boolean {
    return isHeadKey(key) && !isInternalKey(key, 2) && this.#isLive(key, value);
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
      this.#activeScans--;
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
        if (slot >= ranges[range]! && databaseOf(entry.key, 2) === 0 && this.#isLiveKey(entry)) live++;
      }
      if (entries.length < limit) {
        done(undefined, live);
        return;
      }
      const last = entries.at(-1)!.key;
      const start = slotStart(ranges[range]!);
      const next = last < start ? start : keyScanFrom(last);
      const nextLimit = isFeedRowKey(last) ? entriesAfterFeed : Math.min(countEntries, 4 * limit);
      this.#later(() => this.#countPage(ranges, range, next, live, wanted, done, nextLimit));
    });
  }
}
