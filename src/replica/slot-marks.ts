/**
 * Per-slot high-water marks: a clock reading that no local row of the slot exceeds, durable or not.
 *
 * A row above its slot's mark is newer than anything stored under its key, so it is written without a lookup
 * (docs/internals/rows.md). That covers nearly all writes. A mark may be too high, but never too low.
 */

import type { HlcReading } from '../causality/hlc.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import type { Row } from '../rows/row.ts';
import { rowLogical, rowTime, type Timestamp, timestampLogical, timestampTime } from '../rows/row.ts';

const logicalMax = 0xffff;

export class SlotMarks {
  /** The time and the logical counter of each slot, side by side, so that a write loads one cache line. */
  readonly #marks: Float64Array = new Float64Array(2 * SLOT_COUNT).fill(Number.POSITIVE_INFINITY);

  /** Initializes all marks to an upper bound on the stored rows. Until then, every row is looked up. */
  set(mark: HlcReading): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      this.#marks[2 * slot] = mark.time;
      this.#marks[2 * slot + 1] = mark.logical;
    }
  }

  /** Returns true if the slot has a mark. */
  isKnown(slot: number): boolean {
    return this.#marks[2 * slot] !== Number.POSITIVE_INFINITY;
  }

  /** Returns true if the mark does not exceed the clock reading of `timestamp`. */
  isAtMost(slot: number, timestamp: Timestamp): boolean {
    const order = timestampTime(timestamp) - this.#marks[2 * slot]!;
    return order > 0 || (order === 0 && timestampLogical(timestamp) >= this.#marks[2 * slot + 1]!);
  }

  /** Raises the mark and returns true if the row is above it. */
  raise(slot: number, row: Row): boolean {
    const time = rowTime(row);
    const mark = this.#marks[2 * slot]!;
    if (time < mark) return false;
    const logical = rowLogical(row);
    if (time === mark && logical <= this.#marks[2 * slot + 1]!) return false;
    this.#marks[2 * slot] = time;
    this.#marks[2 * slot + 1] = logical;
    return true;
  }

  /** Forces a lookup for rows up to `time`, so that the fast path cannot bypass a fence. */
  raiseTo(slot: number, time: number): void {
    if (this.#marks[2 * slot]! > time) return;
    this.#marks[2 * slot] = time;
    this.#marks[2 * slot + 1] = logicalMax;
  }
}
