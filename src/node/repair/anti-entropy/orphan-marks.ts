/**
 * Tracks the partitions in which this node may hold orphaned rows.
 *
 * Storing a row of a foreign partition marks that partition. For the node's own partitions, the usual case,
 * this costs one array lookup. Marks are not persisted: after a start, or after storage finds damage, every
 * foreign partition is probed once (`src/node/repair/rebalancing/orphaned-rows.ts`).
 */

import { SLOT_COUNT } from '../../../ring/slots.ts';

export class OrphanMarks {
  readonly #isHeld: Uint8Array;
  readonly #shift: number;
  /** Rows stored in each foreign partition since startup, modulo 2^32. */
  readonly #arrivals: Uint32Array;
  readonly #marked: Set<number> = new Set();

  /**
   * @param partitionCount a power of two; all partitions count as replicated here until `setOwnership` is
   *   called
   */
  constructor(partitionCount: number) {
    this.#isHeld = new Uint8Array(partitionCount).fill(1);
    this.#shift = Math.log2(SLOT_COUNT / partitionCount);
    this.#arrivals = new Uint32Array(partitionCount);
  }

  /** Partitions that may hold orphaned rows. */
  get marked(): ReadonlySet<number> {
    return this.#marked;
  }

  /** Updates which partitions this node replicates, and marks those that it no longer does. */
  setOwnership(isHolder: (partition: number) => boolean): void {
    for (let partition = 0; partition < this.#isHeld.length; partition++) {
      const isHeld = isHolder(partition) ? 1 : 0;
      if (isHeld === this.#isHeld[partition]) continue;
      this.#isHeld[partition] = isHeld;
      if (isHeld === 1) this.#marked.delete(partition);
      else this.#marked.add(partition);
    }
  }

  /** Records that a row of the slot is being stored. This is on the write path. */
  stored(slot: number): void {
    const partition = slot >> this.#shift;
    if (this.#isHeld[partition] === 1) return;
    this.#arrivals[partition]!++;
    this.#marked.add(partition);
  }

  /**
   * Marks all foreign partitions. Deleted rows may have reappeared if a damaged block held their deletions.
   */
  storageReopened(): void {
    for (let partition = 0; partition < this.#isHeld.length; partition++)
      this.stored(partition << this.#shift);
  }

  /** Returns a counter that changes with each row stored in a foreign partition. */
  arrivals(partition: number): number {
    return this.#arrivals[partition]!;
  }

  /** Unmarks a partition that was found empty. */
  clear(partition: number): void {
    this.#marked.delete(partition);
  }
}
