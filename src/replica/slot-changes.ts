/**
 * Numbers the changes of this process's rows, and keeps the number of the last one in each slot. A reader that has noted `count`
 * can thus tell that a row was already there at that time, without having read it then.
 */

import { SLOT_COUNT } from '../ring/slots.ts';

export class SlotChanges {
  /** The number of the last change. */
  count = 0;
  readonly #last: Float64Array = new Float64Array(SLOT_COUNT);
  #lastOfAll = 0;

  record(slot: number): void {
    this.#last[slot] = ++this.count;
  }

  /** Records a change that may affect any slot. */
  recordAll(): void {
    this.#lastOfAll = ++this.count;
  }

  /** @param count an earlier value of `count` */
  isUnchangedSince(slot: number, count: number): boolean {
    return this.#last[slot]! <= count && this.#lastOfAll <= count;
  }
}
