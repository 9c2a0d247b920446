/**
 * Applies a size limit to rows without splitting a transaction.
 *
 * A transaction's rows share a slot and arrive consecutively, within one event-loop iteration. So the decision for the
 * first row of such a run holds for the rest of it. A limit can thus be exceeded by one run, and then admits no other.
 */

export class SlotAdmission {
  #slot = -1;
  #isAdmitted = false;

  /** @param hasRoom whether this row is within the limit */
  admits(slot: number, hasRoom: boolean): boolean {
    if (slot !== this.#slot) {
      this.#slot = slot;
      this.#isAdmitted = hasRoom;
    }
    return this.#isAdmitted;
  }

  endIteration(): void {
    this.#slot = -1;
  }
}
