/**
 * Finds the slots that this client reads often under `PA/EL`, and does not write. Their reads go to any node, which
 * serves a hot key from a copy. See docs/concepts/weaker-policies.md#other-commands.
 */

const windowMs = 200;
/** A slot is hot from this many reads in the current or the previous window. */
const readsMin = 40;

export class HotSlots {
  #reads: Map<number, number> = new Map();
  #previous: Map<number, number> = new Map();
  #windowEnd = 0;

  /**
   * Counts a read, and returns true if its slot is hot.
   * @param now monotonic milliseconds
   */
  read(slot: number, now: number): boolean {
    if (now >= this.#windowEnd) {
      this.#previous = now < this.#windowEnd + windowMs ? this.#reads : new Map();
      this.#reads = new Map();
      this.#windowEnd = now + windowMs;
    }
    const reads = (this.#reads.get(slot) ?? 0) + 1;
    this.#reads.set(slot, reads);
    return reads >= readsMin || (this.#previous.get(slot) ?? 0) >= readsMin;
  }

  /** The next reads then go to the replica that has the write. */
  written(slot: number): void {
    this.#reads.delete(slot);
    this.#previous.delete(slot);
  }
}
