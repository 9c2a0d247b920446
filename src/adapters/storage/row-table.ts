/**
 * The memory engine's per-row metadata: three words per row in one typed array, indexed by row number.
 *
 * An object per row would add marking and copying work for the garbage collector. An entry here is 12 bytes,
 * and is invisible to the collector. Entries of deleted rows are reused through
 * a free list.
 */

/** Words per row. */
export const ROW_WORDS = 3;
/** The row's slab number; in a free entry, the next free entry. */
export const ROW_SLAB = 0;
/** The offset in the slab, in 4-byte words. */
export const ROW_OFFSET = 1;
/** See `Storage.touch`. */
export const ROW_TOUCHED = 2;

const rowsInitial = 64;

export class RowTable {
  /**
   * Indexed as `words[row * ROW_WORDS + ROW_…]`. Replaced when the table grows, so do not retain it across
   * `add`.
   */
  words: Int32Array = new Int32Array(rowsInitial * ROW_WORDS);
  /** The next unused row number. 0 means no row. */
  #next = 1;
  #free = 0;

  /** Allocates a row number (1 or more). Its fields are uninitialized. */
  add(): number {
    const row = this.#free;
    if (row !== 0) {
      this.#free = this.words[row * ROW_WORDS + ROW_SLAB]!;
      return row;
    }
    if ((this.#next + 1) * ROW_WORDS > this.words.length) this.#grow();
    return this.#next++;
  }

  /** Frees a row number. */
  remove(row: number): void {
    this.words[row * ROW_WORDS + ROW_SLAB] = this.#free;
    this.#free = row;
    // Invalidate the offset, so that arena compaction treats the record as garbage.
    this.words[row * ROW_WORDS + ROW_OFFSET] = -1;
  }

  clear(): void {
    this.words = new Int32Array(rowsInitial * ROW_WORDS);
    this.#next = 1;
    this.#free = 0;
  }

  #grow(): void {
    const words = new Int32Array(this.words.length * 2);
    words.set(this.words);
    this.words = words;
  }
}
