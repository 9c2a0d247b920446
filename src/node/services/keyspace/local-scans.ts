/**
 * Reads pages of keys for SCAN from local storage, in bounded steps (`scan-runner.ts`). A scan is dropped when its requester gives up.
 *
 * A page lists keys by position, which storage orders only by slot. So a small slot is read whole and sorted, and a large one is
 * read from an index (`slot-indexes.ts`).
 *
 * Each of databases 1 to 15 shares its slot with some keys of database 0. A scan of one database seeks past the rows of the other. An
 * index has the keys of both, so a scan that needs one passes over the other's keys too.
 */

import { flatSlice } from '../../../base/bytes.ts';
import { CodedError, caught } from '../../../base/errors.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import { ALL_DATABASES, databaseSlot } from '../../../ring/databases.ts';
import { POSITIONS_PER_SLOT } from '../../../ring/slots.ts';
import { databaseOfRow, rowRangeOf, seekTargetAfter } from '../../../rows/database-rows.ts';
import { isFeedRowKey, keyScanFrom } from '../../../rows/feed-rows.ts';
import { type RowKey, rowKeySlot, rowKeyUserKey, slotStart } from '../../../rows/key.ts';
import { ROW_HEADER_BYTES, type Row, rowTimestamp } from '../../../rows/row.ts';
import { visibleKind } from '../../../rows/siblings.ts';
import type { ScanRow } from '../../../wire/messages.ts';
import type { UnappliedWrites } from '../../logged/unapplied.ts';
import { type CountHost, LocalCounts } from './local-counts.ts';
import { type Barrier, ENTRIES_AFTER_SEEK, type IsWanted, ScanRunner } from './scan-runner.ts';
import { type PlacedKey, scanPositionOf, sortByPosition } from './slot-index.ts';
import { isListedRow, SlotIndexes } from './slot-indexes.ts';

const pageEntries = 512;
/** A page ends after this many bytes of keys, well below the frame limit. */
const pageKeyBytesMax = 4 * 1024 * 1024;
const pageRowsMax = 10_000;
/** A slot is read from an index if it has more rows than this, and four times those of the page. */
const unindexedRowsMax = 64;
/**
 * The same for the rows of database 0 in the slot of another database, where an index may cost far more than they do. Without hash
 * tags, database 0 has this many rows in a slot once it has over 30 million in all.
 */
const unindexedSharedRowsMax = 2048;
/** A page ends after it has passed over this many keys of other databases in an index. */
const skippedKeysMax = 10_000;

const sharedSlots: ReadonlySet<number> = new Set(ALL_DATABASES.slice(1).map(databaseSlot));

export type LocalScanDone = (
  error: CodedError | undefined,
  cursorNext: number,
  rows: readonly ScanRow[],
) => void;

interface ScanQuery {
  readonly cursor: number;
  readonly slotEnd: number;
  readonly count: number;
  readonly wall: number | undefined;
  readonly database: number | undefined;
}

interface ScanState extends ScanQuery {
  /** The row key at which reading ends. */
  readonly to: RowKey;
  readonly rows: StoredKey[];
  /** The keys that count towards the page, including those whose row has been removed, and the position of the last. */
  examined: number;
  position: number;
  keyBytes: number;
  /** The keys of other databases that an index has yielded. */
  skipped: number;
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

function isFull({ examined, count, keyBytes, skipped }: ScanState): boolean {
  return examined >= count || keyBytes >= pageKeyBytesMax || skipped >= skippedKeysMax;
}

function isInDatabase({ database }: ScanQuery, rowKey: RowKey): boolean {
  return database === undefined || databaseOfRow(rowKey) === database;
}

/** Returns true if a scan of database 0 is in the slot of another database. */
function isInSharedSlot({ database, slot }: ScanState): boolean {
  return database === 0 && sharedSlots.has(slot);
}

/** What scans ask of the node's other parts. */
export interface ScanHost extends CountHost {
  /** See `NodeLimits`. */
  readonly requestBytesMax: number;
  /** The monotonic clock. */
  now(): number;
  readonly afterApplied: UnappliedWrites['afterApplied'];
  readonly afterFlushes?: Barrier;
}

export class LocalScans {
  readonly indexes: SlotIndexes;
  /** Counts share the scans' limit and their turn in the event loop. */
  readonly counts: LocalCounts;
  readonly #storage: Storage;
  readonly #wall: () => number;
  readonly #host: ScanHost;
  readonly #runner: ScanRunner;
  /** The slots of other databases in which database 0 had enough rows for an index, when a scan last read them. */
  readonly #largeSharedSlots: Set<number> = new Set();

  constructor(storage: Storage, replica: Replica, wall: () => number, wake: () => void, host: ScanHost) {
    const runner = new ScanRunner(storage, replica, wall, wake, host.afterFlushes);
    this.#storage = storage;
    this.#wall = wall;
    this.#host = host;
    this.#runner = runner;
    const { requestBytesMax, now } = host;
    this.indexes = new SlotIndexes({ storage, requestBytesMax, now, later: (step) => runner.later(step) });
    this.counts = new LocalCounts(storage, runner, host);
  }

  /** See `ScanRunner.advance`. */
  advanceScans(): void {
    this.#runner.advance();
  }

  /**
   * Lists about `count` keys at positions in [cursor, slotEnd * 2^32), with the next cursor. Calls `done`
   * once, unless the result is no longer wanted.
   * @param wall keys expire as of this time; by default, that of the reply
   * @param database by default, all. The slots of any other than 0 must be exactly its own slot.
   */
  scan(
    cursor: number,
    slotEnd: number,
    count: number,
    wanted: IsWanted,
    done: LocalScanDone,
    wall?: number,
    database?: number,
  ): void {
    const slot = Math.floor(cursor / POSITIONS_PER_SLOT);
    const isFlushed = this.#runner.watchFlushes(
      (database === undefined ? ALL_DATABASES : [database]).filter(
        (each) => each === 0 || (slot <= databaseSlot(each) && databaseSlot(each) < slotEnd),
      ),
    );
    const scanned: LocalScanDone = (error, cursorNext, rows) => {
      if (error !== undefined || !isFlushed()) done(error, cursorNext, rows);
      else if (wanted()) this.scan(cursor, slotEnd, count, wanted, done, wall, database);
    };
    const proceed = (error?: CodedError): void => {
      if (error === undefined) this.#scan({ cursor, slotEnd, count, wall, database }, wanted, scanned);
      else done(error, cursor, []);
    };
    this.#runner.afterFlushes((error) =>
      error === undefined ? this.#host.afterApplied(proceed, slot, slotEnd) : proceed(error),
    );
  }

  #scan(query: ScanQuery, wanted: IsWanted, done: LocalScanDone): void {
    const { cursor, slotEnd, count, wall, database } = query;
    const refusal = this.#runner.admit();
    if (refusal !== undefined) {
      done(refusal, cursor, []);
      return;
    }
    const rows: StoredKey[] = [];
    const end: ScanState['end'] = (result) => {
      this.#runner.release();
      if (result instanceof CodedError) done(result, cursor, []);
      else done(undefined, result, this.#scanRowsOf(rows, wall ?? this.#wall()));
    };
    const slot = Math.floor(cursor / POSITIONS_PER_SLOT);
    const pageRows = Math.max(1, Math.min(pageRowsMax, count));
    const [from, to] = (database ?? 0) === 0 ? [slotStart(slot), slotStart(slotEnd)] : rowRangeOf(database!);
    const state: ScanState = {
      slotEnd,
      cursor,
      count: pageRows,
      wall,
      database,
      to,
      rows,
      examined: 0,
      position: -1,
      keyBytes: 0,
      skipped: 0,
      slot,
      slotKeys: [],
      slotRowCount: 0,
      // The first and the last slot have further rows, outside the page.
      limit: Math.min(pageEntries, pageRows + (pageRows >> 3) + 16),
      wanted,
      end,
    };
    const isLarge = this.indexes.has(slot) && (!isInSharedSlot(state) || this.#largeSharedSlots.has(slot));
    // An index answers at once, so a caller that asks for page after page would otherwise block the event loop.
    if (isLarge) this.#runner.later(() => this.#scanIndex(state));
    else this.#scanPage(state, from);
  }

  #scanPage(state: ScanState, from: RowKey): void {
    if (!state.wanted()) {
      this.#runner.release();
      return;
    }
    // A slot must be read to its end, so start with a small read and grow.
    const limit = state.limit;
    state.limit = Math.min(pageEntries, limit * 4);
    this.#storage.range({ from, to: state.to, limit, headsOnly: true }, (error, entries) => {
      if (error !== undefined) {
        state.end(error);
        return;
      }
      for (const entry of entries) {
        const slot = rowKeySlot(entry.key);
        if (slot !== state.slot && this.#closeSlot(state)) return;
        state.slot = slot;
        if (!isInDatabase(state, entry.key)) continue;
        if (!isFeedRowKey(entry.key)) state.slotRowCount++;
        const position = isListedRow(entry) ? scanPositionOf(entry.key) : -1;
        if (position >= state.cursor)
          state.slotKeys.push({ position, rowKey: entry.key, header: entry.value });
      }
      if (entries.length < limit) {
        if (!this.#closeSlot(state)) state.end(state.slotEnd * POSITIONS_PER_SLOT);
        return;
      }
      const isShared = isInSharedSlot(state);
      if (state.slotRowCount > (isShared ? unindexedSharedRowsMax : unindexedRowsMax) + 4 * state.count) {
        if (isShared) this.#largeSharedSlots.add(state.slot);
        this.#scanIndex(state);
        return;
      }
      const last = entries.at(-1)!.key;
      const target = seekTargetAfter(last, state.database);
      if (target !== undefined) state.limit = ENTRIES_AFTER_SEEK;
      this.#runner.later(() => this.#scanPage(state, target ?? keyScanFrom(last)));
    });
  }

  /** Appends a completely read slot to the page. Returns true if that filled and ended the page. */
  #closeSlot(state: ScanState): boolean {
    if (isInSharedSlot(state)) this.#largeSharedSlots.delete(state.slot);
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
        if (index === undefined) this.#runner.release();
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
      state.position = position;
      if (!isInDatabase(state, rowKey)) {
        state.skipped++;
        continue;
      }
      state.examined++;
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
      live: this.#runner.isLive(rowKey, header, wall),
      timestamp: rowTimestamp(header),
    }));
  }
}
