/** Scans the local part rows of a collection, one page per event-loop iteration. */

import type { ByteString } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import { isPageFull, PAGE_BYTES, type Storage, type StorageEntry } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { RowKey } from '../../../rows/key.ts';
import { elementsOf } from '../../../rows/parts.ts';
import type { Row } from '../../../rows/row.ts';

/** A placeholder for a row that is not durable yet. */
export const NO_ROW: Row = new Uint8Array(0);

export interface PartScanOptions {
  /** The number of parts read per iteration. */
  readonly limit: number;
  /** Their size. Defaults to `PAGE_BYTES`. */
  readonly bytesMax?: number;
  readonly headsOnly: boolean;
  /** Checked before each further page. An error ends the scan. */
  readonly check?: () => CodedError | undefined;
}

/** Receives each page of parts, keyed by element, and finally either an error or `undefined` entries. */
export type PartsCallback = (
  error: CodedError | undefined,
  entries: readonly [ByteString, Row][] | undefined,
) => void;

/** The bytes that `readAtOnce` may read in one iteration, for all requests together. Indexing them takes about 10 ms. */
const atOnceBytesMax = 1024 * 1024;

export class PartScan {
  readonly #replica: () => Replica;
  readonly #storage: Storage;
  readonly #wake: () => void;
  #deferred: (() => void)[] = [];
  #atOnceBytes = 0;

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(replica: () => Replica, storage: Storage, wake: () => void) {
    this.#replica = replica;
    this.#storage = storage;
    this.#wake = wake;
  }

  /** Reports every part that the replica holds now. A part that changes during the scan may be reported in any of its versions. */
  scan(
    rowKey: RowKey,
    allSeries: readonly ByteString[],
    options: PartScanOptions,
    next: PartsCallback,
  ): void {
    const [series, ...others] = allSeries;
    if (series === undefined) {
      next(undefined, undefined);
      return;
    }
    const { limit, bytesMax = PAGE_BYTES, headsOnly } = options;
    const [first, end] = elementsOf(series);
    // Take the rows that storage has not received yet before the scan begins. By its end, storage may have received one of
    // them behind the cursor, and that row would be neither in a page nor pending.
    const unsubmitted = this.#replica().pendingRows(rowKey + series);
    const page = (from: RowKey): void => {
      const query = { from, to: rowKey + end, limit, bytesMax, headsOnly };
      this.#storage.range(query, (error, entries) => {
        if (error !== undefined) {
          // Storage may fail synchronously, before the caller is ready for the callback.
          this.later(() => next(error, undefined));
          return;
        }
        next(
          undefined,
          entries.map(({ key, value }) => [key.slice(rowKey.length), value]),
        );
        this.later(() => {
          const failure = options.check?.();
          if (failure !== undefined) next(failure, undefined);
          else if (isPageFull(query, entries)) page(`${entries.at(-1)!.key}\0`);
          else {
            next(
              undefined,
              unsubmitted.map(([key, row]) => [key.slice(rowKey.length), headsOnly ? NO_ROW : row]),
            );
            this.scan(rowKey, others, options, next);
          }
        });
      });
    };
    page(rowKey + first);
  }

  get mayReadAtOnce(): boolean {
    return this.#atOnceBytes < atOnceBytesMax;
  }

  /**
   * Returns all parts of a series if they fill less than a page, and storage need not wait. A part may occur twice, with its later
   * version last.
   */
  readAtOnce(
    rowKey: RowKey,
    series: ByteString,
    limit: number,
    bytesMax: number,
  ): [ByteString, Row][] | undefined {
    const [first, end] = elementsOf(series);
    const query = { from: rowKey + first, to: rowKey + end, limit, bytesMax };
    let stored: readonly StorageEntry[] | undefined;
    this.#storage.range(query, (error, entries) => {
      for (const { value } of entries) this.#atOnceBytes += value.length;
      if (error === undefined && !isPageFull(query, entries)) stored = entries;
    });
    this.#wake();
    if (stored === undefined) return undefined;
    const rows = stored.map(({ key, value }): [RowKey, Row] => [key, value]);
    rows.push(...this.#replica().pendingRows(rowKey + series));
    return rows.map(([key, row]) => [key.slice(rowKey.length), row]);
  }

  /** Defers `step` to the next iteration, so that other requests can run. */
  later(step: () => void): void {
    this.#deferred.push(step);
    this.#wake();
  }

  endIteration(): void {
    this.#atOnceBytes = 0;
    if (this.#deferred.length === 0) return;
    const steps = this.#deferred;
    this.#deferred = [];
    for (const step of steps) step();
  }
}
