/**
 * Caches the keys of a large slot in scan order.
 *
 * A scan orders a slot's keys by hash and storage does not, so each page would have to read all of them. A
 * hash tag or a database may have a million keys. So the keys that do not fit a page are cached, kept
 * current, and used for the following pages. Only one slot is cached: of two concurrent scans in different
 * slots, the later one benefits.
 */

import { murmur3 } from '../../../base/murmur3.ts';
import { type RowKey, rowKeyElement, rowKeySlot, rowKeyUserKey } from '../../../rows/key.ts';
import type { ScanRow } from '../../../wire/messages.ts';

/** The number of scan positions in one slot. */
export const HASH_SPAN = 0x1_0000_0000;
/** Smaller slots are not cached. */
const cachedRowsMin = 1000;
/** The most cached rows, at about 250 bytes each. A larger slot is read again when they are used up. */
export const CACHED_ROWS_MAX = 20_000;
const changesMax = 20_000;
/** The cache is dropped after this long without use, in milliseconds. */
const cachedForMs = 60_000;

/** A scanned key with its expiry, which `live` ignores. */
export interface ScannedRow extends ScanRow {
  /** Wall-clock milliseconds; 0 for no expiry. */
  readonly expireAt: number;
}

/** A read of all keys of a slot. */
export interface Pass {
  /** The count of flush mark changes when the pass began. */
  readonly flushes: number;
  readonly slot: number;
  /** Row keys written since the pass began. */
  readonly changed: Set<RowKey>;
}

interface CachedOrder extends Pass {
  /** Sorted by position. */
  rows: readonly ScannedRow[];
  /** `rows` contains every key with a position in [from, end). */
  readonly from: number;
  readonly end: number;
}

export interface Page {
  readonly cursorNext: number;
  readonly rows: readonly ScanRow[];
}

/** Returns the rows as they are at a wall-clock time. */
export function rowsAt(rows: readonly ScannedRow[], wall: number): ScanRow[] {
  return rows.map((row) => (row.expireAt !== 0 && row.expireAt <= wall ? { ...row, live: false } : row));
}

/** Returns a key's position in scan order. */
export function scanPositionOf(slot: number, key: string): number {
  return slot * HASH_SPAN + murmur3(key);
}

/** Up to this many rows, insertion sort beats `Array.sort`, which copies its input and calls back for each comparison. */
const insertionSortMax = 24;

/** Sorts rows in place, and returns them. */
export function sortByPosition(rows: ScannedRow[]): ScannedRow[] {
  if (rows.length > insertionSortMax) return rows.sort((a, b) => a.position - b.position);
  for (let i = 1; i < rows.length; i++) {
    const row = rows[i]!;
    let at = i;
    for (; at > 0 && row.position < rows[at - 1]!.position; at--) rows[at] = rows[at - 1]!;
    rows[at] = row;
  }
  return rows;
}

export class SlotOrder {
  readonly #rowOf: (rowKey: RowKey) => ScannedRow | undefined;
  readonly #wall: () => number;
  #pass: Pass | undefined;
  #cached: CachedOrder | undefined;
  #usedAt = 0;

  /** @param rowOf returns the current row, or undefined if there is none */
  constructor(rowOf: (rowKey: RowKey) => ScannedRow | undefined, wall: () => number) {
    this.#rowOf = rowOf;
    this.#wall = wall;
  }

  /** Called for every row that is written. */
  rowChanged(rowKey: RowKey): void {
    if (this.#pass === undefined && this.#cached === undefined) return;
    const slot = rowKeySlot(rowKey);
    if (this.#pass?.slot === slot) this.#pass = withChange(this.#pass, rowKey);
    if (this.#cached?.slot === slot) this.#cached = withChange(this.#cached, rowKey);
  }

  /** Begins a pass over a slot, and starts tracking its changes. */
  begin(slot: number, flushes: number): Pass {
    this.#pass = { slot, flushes, changed: new Set() };
    return this.#pass;
  }

  /**
   * Ends a pass, and caches its rows if there are enough.
   * @param rows the sorted rows from position `from`: all of them, or at least the first `CACHED_ROWS_MAX`
   */
  end(pass: Pass, from: number, rows: readonly ScannedRow[]): void {
    if (this.#pass !== pass) return;
    this.#pass = undefined;
    if (rows.length < cachedRowsMin) return;
    // The last row may share its position with rows that were trimmed.
    const end = rows.length < CACHED_ROWS_MAX ? (pass.slot + 1) * HASH_SPAN : rows.at(-1)!.position;
    this.#cached = { ...pass, from, end, rows };
    this.#usedAt = this.#wall();
  }

  /**
   * Returns about `count` keys from a cursor, or undefined if they are not cached or a flush has happened
   * since.
   */
  page(
    cursor: number,
    count: number,
    bytesMax: number,
    flushes: number,
    wall: number = this.#wall(),
  ): Page | undefined {
    const cached = this.#cached;
    if (cached === undefined || cached.flushes !== flushes || cursor < cached.from || cursor >= cached.end)
      return undefined;
    this.#usedAt = this.#wall();
    if (cached.changed.size > 0) this.#applyChanges(cached);
    const { rows, end } = cached;
    const first = lowerBound(rows, cursor);
    let at = first;
    let bytes = 0;
    // A page never ends between two keys with the same position.
    const isFull = (): boolean => at - first >= count || bytes >= bytesMax;
    while (at < rows.length && !(isFull() && rows[at]!.position !== rows[at - 1]?.position)) {
      if (rows[at]!.position >= end) break;
      bytes += rows[at++]!.key.length;
    }
    const page = rowsAt(rows.slice(first, at), wall);
    return { cursorNext: Math.min(end, rows[at]?.position ?? end), rows: page };
  }

  /** Merges the rows written since the last page into the cache. */
  #applyChanges(cached: CachedOrder): void {
    const changed: ScannedRow[] = [];
    for (const rowKey of cached.changed) {
      const row = rowKeyElement(rowKey) === '' ? this.#rowOf(rowKey) : undefined;
      if (row !== undefined && row.position >= cached.from && row.position < cached.end) changed.push(row);
    }
    const gone = new Set([...cached.changed].map(rowKeyUserKey));
    cached.changed.clear();
    const rows = cached.rows.filter(({ key }) => !gone.has(key));
    cached.rows = sortByPosition([...rows, ...changed]);
  }

  /** Drops an unused cache. Call this periodically. */
  tick(): void {
    if (this.#cached !== undefined && Math.abs(this.#wall() - this.#usedAt) > cachedForMs)
      this.#cached = undefined;
  }
}

/** Records a change. Returns undefined if there are too many, in which case the slot must be read again. */
function withChange<T extends Pass>(pass: T, rowKey: RowKey): T | undefined {
  pass.changed.add(rowKey);
  return pass.changed.size > changesMax ? undefined : pass;
}

/** Returns the index of the first row at or after `position`. */
function lowerBound(rows: readonly ScannedRow[], position: number): number {
  let low = 0;
  let high = rows.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (rows[middle]!.position < position) low = middle + 1;
    else high = middle;
  }
  return low;
}
