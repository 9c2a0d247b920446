/**
 * Reads a partition's rows from storage for a bulk copy, one message at a time (`RepairRows.page`).
 *
 * All requests share one round-robin queue: a few rows are read for the first request, which then goes to the
 * back until its page is full. Only one storage read is outstanding at a time, so client requests are barely
 * delayed.
 */

import { CodedError } from '../../base/errors.ts';
import type { Storage } from '../../ports/storage.ts';
import type { Replica } from '../../replica/replica.ts';
import { type RowKey, slotStart } from '../../rows/key.ts';
import { isRowIntact, ROW_HEADER_BYTES, type Row } from '../../rows/row.ts';
import type { Throttle } from '../shared/throttle.ts';
import type { CarriedRow, PageDone } from './ports.ts';

/** Rows per storage read. It is small, so that little is wasted when large rows fill the page. */
const entriesMax = 64;
const waitingMax = 256;

export interface RowCopierOptions {
  readonly storage: Storage;
  readonly replica: Replica;
  readonly throttle: Throttle;
  /** Reports the rows read and the milliseconds spent processing them. */
  spent(urgent: boolean, rows: number, ms: number): void;
  now(): number;
}

/** A page being filled. */
interface Load {
  readonly to: RowKey;
  readonly bytesMax: number;
  readonly urgent: boolean;
  readonly done: PageDone;
  readonly rows: CarriedRow[];
  from: RowKey;
  bytes: number;
}

export class RowCopier {
  readonly #options: RowCopierOptions;
  readonly #waiting: Load[] = [];
  #isAway = false;

  constructor(options: RowCopierOptions) {
    this.#options = options;
  }

  /** See `LocalRows.page`. */
  page(partition: number, after: RowKey, bytesMax: number, urgent: boolean, done: PageDone): void {
    if (this.#waiting.length >= waitingMax) {
      done(new CodedError('overloaded', 'none', 'too many bulk copies are queued on this node'), [], false);
      return;
    }
    const { slotFirst, slotEnd } = this.#options.replica.horizons.slotsOf(partition);
    const from = after === '' ? slotStart(slotFirst) : `${after}\x00`;
    this.#waiting.push({ to: slotStart(slotEnd), bytesMax, urgent, done, rows: [], from, bytes: 0 });
    this.#next();
  }

  /** Returns true if a stored row may be sent: it is intact, and neither flushed nor collected. */
  isCarried(rowKey: RowKey, row: Row): boolean {
    const { storage, replica } = this.#options;
    if (row.length < ROW_HEADER_BYTES || (storage.durable && !isRowIntact(rowKey, row))) return false;
    return !replica.isGone(rowKey, row);
  }

  #next(): void {
    const load = this.#isAway ? undefined : this.#waiting.shift();
    if (load === undefined) return;
    this.#isAway = true;
    this.#options.throttle.time(load.urgent).whenOpen(() => this.#fetch(load));
  }

  #fetch(load: Load): void {
    const { storage, now, spent } = this.#options;
    storage.range({ from: load.from, to: load.to, limit: entriesMax }, (error, entries) => {
      const began = now();
      const isFull = error === undefined && entries.some(({ key, value }) => !this.#lay(load, key, value));
      spent(load.urgent, entries.length, now() - began);
      this.#isAway = false;
      const isWhole = error !== undefined || isFull || entries.length < entriesMax;
      if (!isWhole) {
        load.from = `${entries.at(-1)!.key}\x00`;
        this.#waiting.push(load);
      }
      this.#next();
      if (isWhole) load.done(error, load.rows, isFull);
    });
  }

  /** @returns false if the row does not fit */
  #lay(load: Load, rowKey: RowKey, row: Row): boolean {
    if (!this.isCarried(rowKey, row)) return true;
    load.bytes += rowKey.length + row.length;
    if (load.rows.length > 0 && load.bytes > load.bytesMax) return false;
    load.rows.push({ rowKey, row: row.slice() });
    return true;
  }
}
