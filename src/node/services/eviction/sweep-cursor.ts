/**
 * The position of the sweep, which visits every row once per pass.
 *
 * Each pass visits the ranges of slots in another random order. In key order, a replica would find nothing to evict behind
 * another one and catch up with it, and all would then read the same pages.
 */

import type { Random } from '../../../ports/random.ts';
import type { RangeQuery, StorageEntry } from '../../../ports/storage.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { keyScanFrom } from '../../../rows/feed-rows.ts';
import { type RowKey, slotStart } from '../../../rows/key.ts';

const pageRows = 256;
/** Ranges have at least this many rows on average, so that most pages are full. */
const rangeRowsMin = 2 * pageRows;
const rangesMax = 1024;

export class SweepCursor {
  readonly #random: Random;
  /** A power of two. Every odd stride therefore visits all ranges. */
  #rangeCount = 1;
  #stride = 1;
  #range = 0;
  #rangesLeft = 1;
  #from: RowKey = slotStart(0);
  #rowsOfPass = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  get query(): RangeQuery {
    return { from: this.#from, to: this.#startOf(this.#range + 1), limit: pageRows, headsOnly: true };
  }

  #startOf(range: number): RowKey {
    return slotStart((range * SLOT_COUNT) / this.#rangeCount);
  }

  /** Moves past the result of `query`, and returns what has ended with it. */
  advance(entries: readonly StorageEntry[]): 'page' | 'range' | 'pass' {
    this.#rowsOfPass += entries.length;
    if (entries.length === pageRows) {
      this.#from = keyScanFrom(entries.at(-1)!.key);
      return 'page';
    }
    const endsPass = --this.#rangesLeft === 0;
    if (endsPass) this.#beginPass();
    this.#range = (this.#range + this.#stride) % this.#rangeCount;
    this.#from = this.#startOf(this.#range);
    return endsPass ? 'pass' : 'range';
  }

  #beginPass(): void {
    const wanted = Math.max(1, Math.min(rangesMax, this.#rowsOfPass / rangeRowsMin));
    this.#rangeCount = this.#rangesLeft = 2 ** Math.floor(Math.log2(wanted));
    this.#stride = (this.#random.u32() % this.#rangeCount) | 1;
    this.#range = this.#random.u32() % this.#rangeCount;
    this.#rowsOfPass = 0;
  }
}
