/** The pages of consensus records that have changed since a checkpoint. See `record-journal.ts`. */

import { SLOT_COUNT } from '../ring/slots.ts';

export const PAGE_SLOTS = 64;

export function pageOf(slot: number): number {
  return Math.floor(slot / PAGE_SLOTS);
}

export class DirtyPages {
  readonly pages: number[] = [];
  /** By page, the time of the oldest row that storage still holds in a record that is gone from memory. */
  readonly #times: Float64Array = new Float64Array(SLOT_COUNT / PAGE_SLOTS).fill(Number.POSITIVE_INFINITY);
  readonly #isDirty: Uint8Array = new Uint8Array(SLOT_COUNT / PAGE_SLOTS);

  /** @param time that of a row that only storage holds now, or Infinity */
  add(page: number, time: number): void {
    if (time < this.#times[page]!) this.#times[page] = time;
    if (this.#isDirty[page] === 1) return;
    this.#isDirty[page] = 1;
    this.pages.push(page);
  }

  oldestTime(page: number): number {
    return this.#times[page]!;
  }
}
