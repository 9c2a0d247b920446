/**
 * Reads a partition's rows from storage for a bulk copy, one message at a time (`RepairRows.page`).
 *
 * All requests share one round-robin queue: a few rows are read for the first request, which then goes to the
 * back until its page is full. Only one storage read is outstanding at a time, so client requests are barely
 * delayed.
 */

import { CodedError } from '../../../base/errors.ts';
import { isPageFull, PAGE_BYTES, type Storage } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import { type RowKey, slotStart } from '../../../rows/key.ts';
import { isRowIntact, ROW_HEADER_BYTES, type Row } from '../../../rows/row.ts';
import type { Throttle } from '../../runtime/throttle.ts';
import type { CopiedRow, PageDone } from './ports.ts';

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
interface PendingPage {
  readonly to: RowKey;
  readonly bytesMax: number;
  readonly urgent: boolean;
  readonly done: PageDone;
  readonly rows: CopiedRow[];
  from: RowKey;
  bytes: number;
}

export class RowCopier {
  readonly #options: RowCopierOptions;
  readonly #waiting: PendingPage[] = [];
  #isReading = false;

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
  isTransferable(rowKey: RowKey, row: Row): boolean {
    const { storage, replica } = this.#options;
    if (row.length < ROW_HEADER_BYTES || (storage.durable && !isRowIntact(rowKey, row))) return false;
    return !replica.isGone(rowKey, row);
  }

  #next(): void {
    const page = this.#isReading ? undefined : this.#waiting.shift();
    if (page === undefined) return;
    this.#isReading = true;
    this.#options.throttle.time(page.urgent).whenOpen(() => this.#fetch(page));
  }

  #fetch(page: PendingPage): void {
    const { storage, now, spent } = this.#options;
    const query = { from: page.from, to: page.to, limit: entriesMax, bytesMax: PAGE_BYTES };
    storage.range(query, (error, entries) => {
      const began = now();
      const isFull = error === undefined && entries.some(({ key, value }) => !this.#append(page, key, value));
      spent(page.urgent, entries.length, now() - began);
      this.#isReading = false;
      const isComplete = error !== undefined || isFull || !isPageFull(query, entries);
      if (!isComplete) {
        page.from = `${entries.at(-1)!.key}\x00`;
        this.#waiting.push(page);
      }
      this.#next();
      if (isComplete) page.done(error, page.rows, isFull);
    });
  }

  /** @returns false if the row does not fit */
  #append(page: PendingPage, rowKey: RowKey, row: Row): boolean {
    if (!this.isTransferable(rowKey, row)) return true;
    page.bytes += rowKey.length + row.length;
    if (page.rows.length > 0 && page.bytes > page.bytesMax) return false;
    page.rows.push({ rowKey, row: row.slice() });
    return true;
  }
}
