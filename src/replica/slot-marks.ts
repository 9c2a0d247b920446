/**
 * Per-slot high-water marks: a clock reading that no local row of the slot exceeds, durable or not.
 *
 * A row above its slot's mark is newer than anything stored under its key, so it is written without a lookup
 * (docs/internals/rows.md). That covers nearly all writes. A mark may be too high, but never too low.
 */

import type { HlcReading } from '../causality/hlc.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import type { Row } from '../rows/row.ts';
import { rowLogical, rowTime } from '../rows/row.ts';

const logicalMax = 0xffff;

export class SlotMarks {
  readonly #times: Float64Array = new Float64Array(SLOT_COUNT).fill(Number.POSITIVE_INFINITY);
  readonly #logicals: Uint16Array = new Uint16Array(SLOT_COUNT);

  /** Initializes all marks to an upper bound on the stored rows. Until then, every row is looked up. */
  set(mark: HlcReading): void {
    this.#times.fill(mark.time);
    this.#logicals.fill(mark.logical);
  }

  /** Returns true if the slot has a mark. */
  isKnown(slot: number): boolean {
    return this.#times[slot] !== Number.POSITIVE_INFINITY;
  }

  /** Raises the mark and returns true if the row is above it. */
  raise(slot: number, row: Row): boolean {
    const time = rowTime(row);
    const mark = this.#times[slot]!;
    if (time < mark) return false;
    const logical = rowLogical(row);
    if (time === mark && logical <= this.#logicals[slot]!) return false;
    this.#times[slot] = time;
    this.#logicals[slot] = logical;
    return true;
  }

  /** Forces a lookup for rows up to `time`, so that the fast path cannot bypass a fence. */
  raiseTo(slot: number, time: number): void {
    if (this.#times[slot]! > time) return;
    this.#times[slot] = time;
    this.#logicals[slot] = logicalMax;
  }
}
