/**
 * Scans of what this node itself holds: pages of keys for SCAN, counts for DBSIZE, and the clean-up of
 * rows that a flush declared dead. All walk storage in bounded pages, so that a long walk never holds
 * up a turn, and a walk whose asker gave up is dropped.
 */

import { CodedError } from '../../../base/errors.ts';
import type { Storage, StorageEntry } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import { peekStored } from '../../../replica/stored-bytes.ts';
import { DATABASE_COUNT, databaseOf, databasePrefix, slotCounted } from '../../../ring/databases.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import type { RowKey } from '../../../rows/key.ts';
import { rowKeyElement, rowKeySlot, rowKeyUserKey, slotStart } from '../../../rows/key.ts';
import {
  isRowIntact,
  isRowLive,
  ROW_HEADER_BYTES,
  type Row,
  rowExpireAt,
  rowStamp,
  rowTime,
  stampTime,
} from '../../../rows/row.ts';
import { isSiblingsRow, liveVersions, shownKind } from '../../../rows/siblings.ts';
import type { ScanRow } from '../../../wire/messages.ts';
import { type MetRow, type Pass, positionOf, ROWS_KEPT_MAX, SlotOrder } from './slot-order.ts';

const hashSpan = 0x1_0000_0000;
const pageEntries = 512;
const countEntries = 2048;
/** A write may be under way for so long, milliseconds. */
const underwayMaxMs = 65_536;

/** More keys than this are not looked at to be counted. */
const countWalkedMax = 10_000;
/** Bytes of keys after which a page ends, so that any page fits a frame many times over. */
const pageKeyBytesMax = 4 * 1024 * 1024;
/** Walks under way beyond this are refused. */
const walksMax = 256;
const pageRowsMax = 10_000;
/** Between two pages of the slow walk, and between two walks, milliseconds. */
const sweepPauseMs = 250;
/** The same after a page with nothing to clean: a node that rests is not to be kept busy by it. */
const sweepLookMs = 1000;
const roundPauseMs = 30_000;
/** A flush stamp that could not be stored is laid on again after so long, milliseconds. */
const flushAgainMs = 1000;
/**
 * Expired rows are left alone for so long that all clocks agree they are dead, milliseconds, and for as
 * long as most other clocks do not agree with ours: what a clock that jumped ahead took away is gone.
 */
const expiredForMs = 60_000;

export type LocalScanDone = (
  error: CodedError | undefined,
  cursorNext: number,
  rows: readonly ScanRow[],
) => void;

/** Whether somebody still waits for the result of a walk. */
export type Wanted = () => boolean;

interface Walk {
  readonly slotEnd: number;
  readonly cursor: number;
  readonly count: number;
  readonly rows: ScanRow[];
  /** Rows of the slot being read, not yet in position order. */
  slotRows: MetRow[];
  /** The look at the first slot: what the page has no room for is kept for those after it. */
  pass: Pass | undefined;
  slot: number;
  /** Entries to read next. */
  limit: number;
  keyBytes: number;
  readonly wanted: Wanted;
  readonly done: LocalScanDone;
}

/** Ranges of the databases that lie in ranges of slots. */
function placesOfDatabases(ranges: readonly number[]): readonly number[] {
  const places: number[] = [];
  for (let place = SLOT_COUNT + 1; place < SLOT_COUNT + DATABASE_COUNT; place++) {
    const slot = slotCounted(place);
    if (ranges.some((from, i) => i % 2 === 0 && slot >= from && slot < ranges[i + 1]!)) {
      places.push(place, place + 1);
    }
  }
  return places;
}

export class LocalScans {
  readonly #storage: Storage;
  readonly #replica: Replica;
  readonly #wall: () => number;
  readonly #clockConfirmed: () => boolean;
  readonly #wake: () => void;
  readonly #rowDamaged: (rowKey: RowKey) => void;
  /** Shown all rows, as the regular walk reads them. */
  met: (entries: readonly StorageEntry[]) => void = () => {};
  readonly #order: SlotOrder;
  /** Walks that wait for the next turn to read their next page. */
  #ready: (() => void)[] = [];
  #walks = 0;
  #sweepFrom: RowKey = slotStart(0);
  #sweepAt = 0;
  #flushNotedAt = 0;
  #sweepFast = false;
  /** How many changes of the flush marks there were at the last look; undefined before the first. */
  #flushesSwept: number | undefined = undefined;
  #sweeping = false;

  /**
   * @param clockConfirmed whether most other nodes agree with our wall clock at this moment
   * @param rowDamaged told of every row that fails its checksum
   */
  constructor(
    storage: Storage,
    replica: Replica,
    wall: () => number,
    clockConfirmed: () => boolean,
    wake: () => void,
    rowDamaged: (rowKey: RowKey) => void,
  ) {
    this.#storage = storage;
    this.#replica = replica;
    this.#wall = wall;
    this.#clockConfirmed = clockConfirmed;
    this.#wake = wake;
    this.#rowDamaged = rowDamaged;
    this.#order = new SlotOrder((rowKey) => this.#rowNow(rowKey), wall);
  }

  /** Reads one more page of every walk under way. Call once a turn. */
  turn(): void {
    if (this.#ready.length === 0) return;
    const ready = this.#ready;
    this.#ready = [];
    for (const nextPage of ready) nextPage();
  }

  #later(nextPage: () => void): void {
    this.#ready.push(nextPage);
    this.#wake();
  }

  /** Told of every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    this.#order.rowChanged(rowKey);
  }

  #rowNow(rowKey: RowKey): MetRow | undefined {
    try {
      const value = this.#replica.held(rowKey);
      return value === undefined ? undefined : this.#scanRow({ key: rowKey, value }, rowKeySlot(rowKey));
    } catch (error) {
      // A damaged row, which is counted and mended where it is read.
      if (error instanceof CodedError) return undefined;
      throw error;
    }
  }

  /** Takes up a walk, or gives the error for one too many. */
  #beginWalk(): CodedError | undefined {
    if (this.#walks >= walksMax) {
      return new CodedError('overloaded', 'none', `${walksMax} scans are under way at this node already`);
    }
    this.#walks++;
    return undefined;
  }

  /**
   * Keys at positions in [cursor, slotEnd * 2^32), about `count` of them, and where to go on. `done` is
   * called once, unless nobody wants it any more.
   */
  scan(cursor: number, slotEnd: number, count: number, wanted: Wanted, done: LocalScanDone): void {
    const refusal = this.#beginWalk();
    if (refusal !== undefined) {
      done(refusal, cursor, []);
      return;
    }
    const slot = Math.floor(cursor / hashSpan);
    const rows = Math.max(1, Math.min(pageRowsMax, count));
    const { changes } = this.#replica.flushes;
    const kept = this.#order.page(cursor, rows, pageKeyBytesMax, changes);
    if (kept !== undefined) {
      this.#walks--;
      done(undefined, kept.cursorNext, kept.rows);
      return;
    }
    const ended: LocalScanDone = (error, cursorNext, page) => {
      this.#walks--;
      done(error, cursorNext, page);
    };
    const limit = Math.min(pageEntries, Math.max(16, rows * 2));
    const walk: Walk = {
      slotEnd,
      cursor,
      count: rows,
      rows: [],
      slotRows: [],
      pass: this.#order.begin(slot, changes),
      slot,
      limit,
      keyBytes: 0,
      wanted,
      done: ended,
    };
    this.#scanPage(walk, slotStart(slot));
  }

  #scanPage(walk: Walk, from: RowKey): void {
    if (!walk.wanted()) {
      this.#walks--;
      return;
    }
    // A slot of many keys has to be read to its end: after a small first bite, larger ones.
    const limit = walk.limit;
    walk.limit = Math.min(pageEntries, limit * 4);
    this.#storage.range({ from, to: slotStart(walk.slotEnd), limit, headsOnly: true }, (error, entries) => {
      if (error !== undefined) {
        walk.done(error, walk.cursor, []);
        return;
      }
      for (const entry of entries) {
        const slot = rowKeySlot(entry.key);
        if (slot !== walk.slot && this.#closeSlot(walk)) return;
        walk.slot = slot;
        const row = this.#scanRow(entry, slot);
        if (row !== undefined && row.position >= walk.cursor) walk.slotRows.push(row);
      }
      this.#trimSlot(walk);
      if (entries.length === limit) {
        this.#later(() => this.#scanPage(walk, `${entries.at(-1)!.key}\x00`));
      } else if (!this.#closeSlot(walk)) {
        walk.done(undefined, walk.slotEnd * hashSpan, walk.rows);
      }
    });
  }

  /**
   * All keys of one hash tag lie in one slot: of a slot with more keys than the page can take only the
   * first by position are kept, and one beyond them, where the next page begins.
   */
  #trimSlot(walk: Walk): void {
    const enough = walk.pass === undefined ? walk.count - walk.rows.length + 1 : ROWS_KEPT_MAX;
    if (walk.slotRows.length < 2 * (enough + pageEntries)) return;
    // Numbers alone are sorted ten times as fast as rows.
    const last = Float64Array.from(walk.slotRows, ({ position }) => position).sort()[enough]!;
    walk.slotRows = walk.slotRows.filter(({ position }) => position <= last);
  }

  /** A slot is complete: its rows join the page in order. True when that filled and ended the page. */
  #closeSlot(walk: Walk): boolean {
    const sorted = walk.slotRows.sort((a, b) => a.position - b.position);
    walk.slotRows = [];
    if (walk.pass !== undefined) this.#order.end(walk.pass, walk.cursor, sorted);
    walk.pass = undefined;
    for (const row of sorted) {
      // A page ends between two positions, never between two keys at one position.
      const full = walk.rows.length >= walk.count || walk.keyBytes >= pageKeyBytesMax;
      if (full && row.position !== walk.rows.at(-1)?.position) {
        walk.done(undefined, row.position, walk.rows);
        return true;
      }
      walk.rows.push(row);
      walk.keyBytes += row.key.length;
    }
    if (walk.rows.length < walk.count && walk.keyBytes < pageKeyBytesMax) return false;
    walk.done(undefined, (walk.slot + 1) * hashSpan, walk.rows);
    return true;
  }

  #scanRow({ key: rowKey, value }: StorageEntry, slot: number): MetRow | undefined {
    if (rowKeyElement(rowKey) !== '' || value.length < ROW_HEADER_BYTES) return undefined;
    const key = rowKeyUserKey(rowKey);
    const live = this.#isLive(rowKey, value);
    const [stamp, expireAt] = [rowStamp(value), rowExpireAt(value)];
    return { position: positionOf(slot, key), key, kind: shownKind(value), live, stamp, expireAt };
  }

  /** Whether a reader is shown something. @param row at least its head */
  #isLive(rowKey: RowKey, row: Row): boolean {
    if (!isRowLive(row, this.#wall()) || this.#replica.isFlushed(rowKey, row)) return false;
    const { flushes } = this.#replica;
    if (flushes.changes === 0 || !isSiblingsRow(row)) return true;
    // Values that a flush met while they were written may all be dead, though the row is not: the next write leaves them out.
    const flushedUpTo = flushes.of(rowKey);
    if (rowTime(row) > stampTime(flushedUpTo) + underwayMaxMs) return true;
    const held = peekStored(this.#storage, rowKey);
    if (held === undefined || !isRowIntact(rowKey, held)) return true;
    try {
      return liveVersions(held, this.#wall(), flushedUpTo).length > 0;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return true; // A peer made it up.
    }
  }

  /**
   * Live keys of database 0 in ranges of slots, or those of other databases (`slotCounted`). `done` as for `scan`.
   *
   * Few are looked at one by one. Of many the storage knows the number, if it keeps count; then those that expired lately
   * are counted too, until they are cleaned up.
   */
  count(
    ranges: readonly number[],
    wanted: Wanted,
    done: (error: CodedError | undefined, count: number) => void,
  ): void {
    if (ranges.length > 0 && ranges[0]! >= SLOT_COUNT) {
      this.#countDatabases(ranges, 0, wanted, done);
      return;
    }
    const known = this.#knownRows(ranges);
    if (known > countWalkedMax) {
      const places = placesOfDatabases(ranges);
      this.#countDatabases(places, 0, wanted, (error, others) => done(error, Math.max(0, known - others)));
      return;
    }
    const refusal = this.#beginWalk();
    if (refusal !== undefined) {
      done(refusal, 0);
      return;
    }
    this.#countPage(ranges, 0, slotStart(ranges[0] ?? 0), 0, wanted, (error, count) => {
      this.#walks--;
      done(error, count);
    });
  }

  /** How many rows storage knows of; 0 if it does not count. */
  #knownRows(ranges: readonly number[]): number {
    return (this.#sweepFast ? undefined : this.#storage.countRows?.(ranges)?.rows) ?? 0;
  }

  /**
   * Live keys of databases, one after the other. Of a large one storage knows how many rows its slot has, and the few in it that
   * are of database 0 are looked at.
   */
  #countDatabases(
    ranges: readonly number[],
    sum: number,
    wanted: Wanted,
    done: (error: CodedError | undefined, count: number) => void,
  ): void {
    const [place = 0, end = 0, ...others] = ranges;
    if (ranges.length === 0) {
      done(undefined, sum);
      return;
    }
    const slot = slotCounted(place);
    const [from, to] = [slotStart(slot), slotStart(slot + 1)];
    const own = from + databasePrefix(place - SLOT_COUNT);
    const ownEnd = `${own.slice(0, -1)}~`;
    const known = this.#knownRows([slot, slot + 1]);
    const isLarge = known > countWalkedMax;
    const left = place + 1 < end ? [place + 1, end, ...others] : others;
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

  /** Live keys whose rows lie between two row keys. */
  #countBetween(
    from: RowKey,
    to: RowKey,
    sum: number,
    wanted: Wanted,
    done: (error: CodedError | undefined, count: number) => void,
  ): void {
    if (!wanted()) return;
    this.#storage.range({ from, to, limit: countEntries, headsOnly: true }, (error, entries) => {
      const found = error === undefined ? entries.filter((entry) => this.#isLiveKey(entry)).length : 0;
      if (error !== undefined || entries.length < countEntries) done(error, sum + found);
      else {
        const next = `${entries.at(-1)!.key}\x00`;
        this.#later(() => this.#countBetween(next, to, sum + found, wanted, done));
      }
    });
  }

  #isLiveKey({ key, value }: StorageEntry): boolean {
    return rowKeyElement(key) === '' && this.#isLive(key, value);
  }

  /** Counts on from `from`, which lies in the range at `at` or in a gap before it. */
  #countPage(
    ranges: readonly number[],
    at: number,
    from: RowKey,
    sum: number,
    wanted: Wanted,
    done: (error: CodedError | undefined, count: number) => void,
  ): void {
    if (!wanted()) {
      this.#walks--;
      return;
    }
    // One walk over all ranges: reading what lies between them costs less than an iterator for each.
    const to = slotStart(ranges.at(-1) ?? 0);
    this.#storage.range({ from, to, limit: countEntries, headsOnly: true }, (error, entries) => {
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
      if (entries.length < countEntries) {
        done(undefined, live);
        return;
      }
      const next = `${entries.at(-1)!.key}\x00`;
      const start = slotStart(ranges[range]!);
      this.#later(() => this.#countPage(ranges, range, start > next ? start : next, live, wanted, done));
    });
  }

  /** After a flush: cleans up at full speed, from the beginning. */
  #heedFlushes(): void {
    const { changes } = this.#replica.flushes;
    this.#flushesSwept ??= changes;
    if (changes === this.#flushesSwept) return;
    this.#flushesSwept = changes;
    this.#sweepFrom = slotStart(0);
    this.#sweepFast = true;
  }

  /** A flush stamp that met a full disk is stored once there is space: until it is, no row is dropped here. */
  #noteFlush(now: number): void {
    const replica = this.#replica;
    if (replica.isFlushDurable || now < this.#flushNotedAt) return;
    this.#flushNotedAt = now + flushAgainMs;
    replica.flushUpTo(replica.flushes.least, undefined);
  }

  /**
   * Cleans up one more page: deletes rows that a flush declared dead, and takes the value out of rows
   * that expired long ago (the tombstone that is left keeps them dead). Call every tick; it walks all
   * of storage over and over, slowly unless there was a flush.
   */
  sweep(now: number): void {
    this.#noteFlush(now);
    this.#heedFlushes();
    this.#order.tick();
    if (this.#sweeping || (!this.#sweepFast && now < this.#sweepAt)) return;
    const from = this.#sweepFrom;
    this.#sweeping = true;
    this.#storage.range({ from, to: slotStart(SLOT_COUNT), limit: pageEntries }, (error, entries) => {
      this.#sweeping = false;
      this.#sweepAt = now + sweepPauseMs;
      // A flush while this page was read starts over: leave its mark alone.
      if (error !== undefined || this.#sweepFrom !== from) return;
      const expiredBefore = this.#clockConfirmed() ? this.#wall() - expiredForMs : Number.NEGATIVE_INFINITY;
      // The walk meets every row sooner or later: a damaged one is mended without anybody asking for it.
      if (this.#storage.durable) {
        for (const { key, value } of entries) if (!isRowIntact(key, value)) this.#rowDamaged(key);
      }
      this.met(entries);
      const cleaned = this.#replica.cleanUp(entries, expiredBefore);
      if (cleaned === 0) this.#sweepAt = now + sweepLookMs;
      const more = entries.length === pageEntries;
      this.#sweepFrom = more ? `${entries.at(-1)!.key}\x00` : slotStart(0);
      if (!more) {
        this.#sweepFast = false;
        this.#sweepAt = now + roundPauseMs;
      }
    });
  }
}
