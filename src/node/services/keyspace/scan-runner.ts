/**
 * What the listings (`local-scans.ts`) and counts (`local-counts.ts`) of local storage share: a limit on their number, one page
 * in each event-loop iteration, so that none blocks the loop, and the treatment of flushed and expired rows.
 */

import { CodedError } from '../../../base/errors.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import { peekStored } from '../../../replica/stored-bytes.ts';
import type { RowKey } from '../../../rows/key.ts';
import { isRowIntact, isRowLive, type Row, rowTime } from '../../../rows/row.ts';
import { isSiblingsRow, liveVersions } from '../../../rows/siblings.ts';

/** A page that follows skipped rows is short, because it may soon meet more, such as the change feed's rows of the next slot. */
export const ENTRIES_AFTER_SEEK = 32;
/** An upper bound on how long a write stays in flight, in milliseconds. */
const inFlightMaxMs = 65_536;
/** The most concurrent scans. Further ones are rejected. */
const scansMax = 256;

/** Returns true if the requester still waits for the scan's result. */
export type IsWanted = () => boolean;

export type Barrier = (proceed: (error?: CodedError) => void) => void;

export class ScanRunner {
  readonly #storage: Storage;
  readonly #replica: Replica;
  readonly #wall: () => number;
  readonly #wake: () => void;
  readonly #flushBarrier: Barrier | undefined;
  /** Scans that read their next page in the next event-loop iteration. */
  #ready: (() => void)[] = [];
  #activeScans = 0;

  constructor(
    storage: Storage,
    replica: Replica,
    wall: () => number,
    wake: () => void,
    flushBarrier: Barrier | undefined,
  ) {
    this.#storage = storage;
    this.#replica = replica;
    this.#wall = wall;
    this.#wake = wake;
    this.#flushBarrier = flushBarrier;
  }

  /** Reads one more page of every scan in progress. Call this once per event-loop iteration. */
  advance(): void {
    if (this.#ready.length === 0) return;
    const ready = this.#ready;
    this.#ready = [];
    for (const nextPage of ready) nextPage();
  }

  /** Calls `nextPage` in the next event-loop iteration. */
  later(nextPage: () => void): void {
    this.#ready.push(nextPage);
    this.#wake();
  }

  /** Admits a scan, or returns an error if too many are in progress. */
  admit(): CodedError | undefined {
    if (this.#activeScans >= scansMax) {
      return new CodedError('overloaded', 'none', `${scansMax} scans are already in progress at this node`);
    }
    this.#activeScans++;
    return undefined;
  }

  /** Ends a scan that was admitted. */
  release(): void {
    this.#activeScans--;
  }

  /** See `FlushBarrier`. */
  afterFlushes(proceed: (error?: CodedError) => void): void {
    if (this.#flushBarrier === undefined) proceed();
    else this.#flushBarrier(proceed);
  }

  /**
   * Returns a test of whether one of these databases has been flushed since now. A scan or count must then start again, because
   * the mark hides the old rows at once, while the rows of its transaction are stored later.
   */
  watchFlushes(databases: readonly number[]): () => boolean {
    return this.#replica.flushes.watch(databases);
  }

  /**
   * Returns true if a read would return a value.
   * @param row at least the row's header
   */
  isLive(rowKey: RowKey, row: Row, wall: number = this.#wall()): boolean {
    if (!isRowLive(row, wall) || this.#replica.isFlushed(rowKey, row)) return false;
    if (!isSiblingsRow(row)) return true;
    // If values were written concurrently with a flush, all may be dead although the row is not. The next
    // write drops them.
    const visibility = this.#replica.visibilityOf(rowKey, wall);
    if (!visibility.mayBeFlushed(rowTime(row) - inFlightMaxMs)) return true;
    const stored = peekStored(this.#storage, rowKey);
    if (stored === undefined || !isRowIntact(rowKey, stored)) return true;
    try {
      return liveVersions(stored, visibility).length > 0;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return true; // A peer sent a malformed row.
    }
  }
}
