/**
 * The keys of a large slot in the order of a scan.
 *
 * A scan goes through a slot by the hashes of its keys, which storage does not know, so that a page takes a look at all of them. A hash tag
 * or a database may have a million. So what the page has no room for is kept, with whatever changes meanwhile, and the
 * pages after it are taken from that. One slot is kept at a time: of two scans in different ones the later is quick.
 */

import { murmur3 } from '../../../base/murmur3.ts';
import { type RowKey, rowKeyElement, rowKeySlot, rowKeyUserKey } from '../../../rows/key.ts';
import type { ScanRow } from '../../../wire/messages.ts';

const hashSpan = 0x1_0000_0000;
/** Fewer keys are not worth it. */
const rowsLeast = 1000;
/** So many are kept, some 250 bytes each; a larger slot is looked at again after that. */
export const ROWS_KEPT_MAX = 20_000;
const changesMax = 20_000;
/** Unused for so long it is given up, milliseconds. */
const keptForMs = 60_000;

/** A key as a scan met it, and until when that is so. */
export interface MetRow extends ScanRow {
  /** Wall time, milliseconds; 0 for ever. */
  readonly expireAt: number;
}

/** A look at all keys of a slot. */
export interface Pass {
  /** How many flushes were known when it began. */
  readonly flushes: number;
  readonly slot: number;
  /** Row keys that were written since it began. */
  readonly changed: Set<RowKey>;
}

interface Kept extends Pass {
  /** In order of their positions. */
  rows: readonly MetRow[];
  /** All keys at positions from `from` up to `end` are among the rows. */
  readonly from: number;
  readonly end: number;
}

export interface Page {
  readonly cursorNext: number;
  readonly rows: readonly ScanRow[];
}

/** The position of a key: its place in the order of scans. */
export function positionOf(slot: number, key: string): number {
  return slot * hashSpan + murmur3(key);
}

export class SlotOrder {
  readonly #rowOf: (rowKey: RowKey) => MetRow | undefined;
  readonly #wall: () => number;
  #pass: Pass | undefined;
  #kept: Kept | undefined;
  #usedAt = 0;

  /** @param rowOf a row as it is now; undefined if there is none */
  constructor(rowOf: (rowKey: RowKey) => MetRow | undefined, wall: () => number) {
    this.#rowOf = rowOf;
    this.#wall = wall;
  }

  /** Told of every row that is written. */
  rowChanged(rowKey: RowKey): void {
    if (this.#pass === undefined && this.#kept === undefined) return;
    const slot = rowKeySlot(rowKey);
    if (this.#pass?.slot === slot) this.#pass = noted(this.#pass, rowKey);
    if (this.#kept?.slot === slot) this.#kept = noted(this.#kept, rowKey);
  }

  /** A look at all keys of a slot begins: what changes from now on is noted. */
  begin(slot: number, flushes: number): Pass {
    this.#pass = { slot, flushes, changed: new Set() };
    return this.#pass;
  }

  /**
   * The look is over.
   * @param rows in order; all there are from `from` on, or if they are `ROWS_KEPT_MAX` or more, the first ones
   */
  end(pass: Pass, from: number, rows: readonly MetRow[]): void {
    if (this.#pass !== pass) return;
    this.#pass = undefined;
    if (rows.length < rowsLeast) return;
    // The last one may share its position with others that are not here.
    const end = rows.length < ROWS_KEPT_MAX ? (pass.slot + 1) * hashSpan : rows.at(-1)!.position;
    this.#kept = { ...pass, from, end, rows };
    this.#usedAt = this.#wall();
  }

  /** About `count` keys from a cursor on; undefined if they are not kept, or there was a flush since. */
  page(cursor: number, count: number, bytesMax: number, flushes: number): Page | undefined {
    const kept = this.#kept;
    if (kept === undefined || kept.flushes !== flushes || cursor < kept.from || cursor >= kept.end)
      return undefined;
    this.#usedAt = this.#wall();
    if (kept.changed.size > 0) this.#renew(kept);
    const { rows, end } = kept;
    const first = placeOf(rows, cursor);
    let [at, bytes] = [first, 0];
    // A page ends between two positions, never between two keys at one position.
    const isFull = (): boolean => at - first >= count || bytes >= bytesMax;
    while (at < rows.length && !(isFull() && rows[at]!.position !== rows[at - 1]?.position)) {
      if (rows[at]!.position >= end) break;
      bytes += rows[at++]!.key.length;
    }
    const wall = this.#wall();
    const isOver = ({ expireAt }: MetRow): boolean => expireAt !== 0 && expireAt <= wall;
    const page = rows.slice(first, at).map((row) => (isOver(row) ? { ...row, live: false } : row));
    return { cursorNext: Math.min(end, rows[at]?.position ?? end), rows: page };
  }

  /** Puts what was written meanwhile in its place. */
  #renew(kept: Kept): void {
    const changed: MetRow[] = [];
    for (const rowKey of kept.changed) {
      const row = rowKeyElement(rowKey) === '' ? this.#rowOf(rowKey) : undefined;
      if (row !== undefined && row.position >= kept.from && row.position < kept.end) changed.push(row);
    }
    const gone = new Set([...kept.changed].map(rowKeyUserKey));
    kept.changed.clear();
    const rows = kept.rows.filter(({ key }) => !gone.has(key));
    kept.rows = [...rows, ...changed].sort((a, b) => a.position - b.position);
  }

  /** Gives up what nobody uses. Call now and then. */
  tick(): void {
    if (this.#kept !== undefined && Math.abs(this.#wall() - this.#usedAt) > keptForMs) this.#kept = undefined;
  }
}

/** Undefined if it is too much: then all keys are to be looked at again. */
function noted<T extends Pass>(pass: T, rowKey: RowKey): T | undefined {
  pass.changed.add(rowKey);
  return pass.changed.size > changesMax ? undefined : pass;
}

/** The place of the first row that is not before `position`. */
function placeOf(rows: readonly MetRow[], position: number): number {
  let [low, high] = [0, rows.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (rows[middle]!.position < position) low = middle + 1;
    else high = middle;
  }
  return low;
}
