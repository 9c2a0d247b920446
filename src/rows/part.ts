/** The cached state of a collection's rows and entries. */

import { type ByteString, byteString } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { HlcReading } from '../causality/hlc.ts';
import { isTombstone, type Row, rowTimestamp, TIMESTAMP_NONE, type Timestamp } from './row.ts';

export interface NamedValue {
  readonly value: Uint8Array;
  /** This value's own expiry, in wall-clock milliseconds; 0 for never. */
  readonly expireAt: number;
  /**
   * When the value's bytes were written; a write that changes only the expiry preserves it. It determines
   * which lifetime of the collection the value belongs to. If omitted, it is the time of the upcoming write.
   */
  readonly origin?: HlcReading | undefined;
}

export interface Entry {
  readonly name: ByteString;
  /** The value, a score, or undefined if it must be read from its row. */
  value: NamedValue | number | undefined;
  /** The row that holds the entry; undefined until it is written. */
  part: Part | undefined;
}

/** The length of a series id, which prefixes the elements of its parts. */
export const SERIES_BYTES = 12;

export function seriesOf(element: ByteString): ByteString {
  return element.slice(0, SERIES_BYTES);
}

/** A 64-bit digest, as two 32-bit halves. */
export type Digest = [number, number];

/** The cached state of one row of a collection. */
export class Part {
  /** The suffix of its row key; empty for the head row. */
  readonly element: ByteString;
  timestamp: Timestamp = TIMESTAMP_NONE;
  /** The size of its row. */
  bytes = 0;
  /** The newest value of each name in the row. */
  entries: Entry[] = [];
  /** Its share of `Layout.indexBytes`. */
  indexBytes = 0;
  digest: Digest = [0, 0];

  constructor(element: ByteString) {
    this.element = element;
  }

  get series(): ByteString {
    return seriesOf(this.element);
  }

  /** Updates timestamp, size and digest for a new version of the row. */
  update(row: Row | undefined): void {
    this.timestamp = row === undefined ? TIMESTAMP_NONE : rowTimestamp(row).slice();
    this.bytes = row?.length ?? 0;
    this.digest = [0, 0];
    // Empty rows are excluded from the digest, because each replica collects them at its own time.
    if (row === undefined || isTombstone(row)) return;
    const text = this.element + byteString(this.timestamp);
    this.digest = [murmur3(text, 1), murmur3(text, 2)];
  }
}
