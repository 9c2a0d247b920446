/** The cached state of a collection's rows and entries. */

import { type ByteString, byteString, isTextAt, transientBytesOf } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { Spans } from '../base/spans.ts';
import type { HlcReading } from '../causality/hlc.ts';
import {
  isTombstone,
  type Row,
  rowExpireAt,
  rowLogical,
  rowTime,
  rowTimestamp,
  type Timestamp,
  timestampLogical,
  timestampTime,
} from './row.ts';

export interface NamedValue {
  readonly value: Uint8Array;
  /** This value's own expiry, in wall-clock milliseconds; 0 for never. */
  readonly expireAt: number;
  /**
   * When the value's bytes were written; a write that changes only the expiry preserves it. It determines
   * which lifetime of the collection the value belongs to. If omitted, it is the time of the upcoming write.
   */
  readonly origin?: HlcReading | undefined;
  /** Set if sites add to the value (`counter.ts`). */
  readonly counter?: Uint8Array | undefined;
}

export interface Entry {
  /** The name, or its abbreviation (`abbreviations.ts`). */
  readonly name: ByteString;
  /** The value, a score, or undefined if it must be read from its row. */
  value: NamedValue | number | undefined;
  /** The row that holds the entry; undefined until it is written. */
  part: Part | undefined;
}

/** The values in a part's row. `part-values.ts` implements and describes it. */
export interface ValuesOfPart {
  get(name: ByteString, likelyRank: number): NamedValue | undefined;
  spansBetween(first: ByteString, last: ByteString, count: number): Spans | undefined;
}

/** A place in the cache of `part-cache.ts`. */
export interface CachedValues {
  /** Undefined once it has been evicted. */
  values: ValuesOfPart | undefined;
  readonly bytes: number;
}

/** The length of a series id, which prefixes the elements of its parts. */
export const SERIES_BYTES = 12;

export function seriesOf(element: ByteString): ByteString {
  return element.slice(0, SERIES_BYTES);
}

/** A 64-bit digest, as two 32-bit halves. */
export type Digest = [number, number];

/** The `Part.lastExpiry` of a row with a value that never expires. A small integer, which V8 stores inline. */
export const NEVER = -1;

/** The cached state of one row of a collection. A large collection has millions, so each field is compact. */
export class Part {
  /** The suffix of its row key; empty for the head row. */
  readonly element: ByteString;
  /** The size of its row; 0 if it has none. */
  bytes = 0;
  /** The newest value of each name in the row. */
  entries: Entry[] = [];
  /** Its share of `Layout.indexBytes`. */
  indexBytes = 0;
  /** The halves of its `Digest`. Signed, so that V8 stores them inline. */
  digestHigh = 0;
  digestLow = 0;
  /** When its last value expires, in wall-clock milliseconds; `NEVER`, or 0 if it has no value. */
  lastExpiry = 0;
  /** The values of the loaded version; see `part-cache.ts`. */
  cached: CachedValues | undefined = undefined;
  /** As a typed array it would take seven times the memory. */
  #timestamp: ByteString = '';

  constructor(element: ByteString) {
    this.element = element;
  }

  get series(): ByteString {
    return seriesOf(this.element);
  }

  /** The timestamp of its row, which must exist. */
  get timestamp(): Timestamp {
    return transientBytesOf(this.#timestamp);
  }

  /** The timestamp as text, which is quicker to compare. It is empty if there is no row. */
  get version(): ByteString {
    return this.#timestamp;
  }

  hasTimestamp(timestamp: Timestamp): boolean {
    return this.bytes > 0 && isTextAt(timestamp, 0, this.#timestamp);
  }

  /** Returns true if this version of the row is the loaded one. */
  isVersion(row: Row | undefined): boolean {
    return row === undefined ? this.bytes === 0 : this.hasTimestamp(rowTimestamp(row));
  }

  /** Returns true if the loaded version was written after this one, as when a replica has not applied all parts of a write. */
  isLaterThan(row: Row): boolean {
    if (this.bytes === 0 || this.isVersion(row)) return false;
    const { timestamp } = this;
    return (timestampTime(timestamp) - rowTime(row) || timestampLogical(timestamp) - rowLogical(row)) > 0;
  }

  /** Updates timestamp, size and digest for a new version of the row. */
  update(row: Row | undefined): void {
    this.#timestamp = row === undefined ? '' : byteString(rowTimestamp(row));
    this.bytes = row?.length ?? 0;
    this.cached = undefined;
    this.digestHigh = this.digestLow = this.lastExpiry = 0;
    // Empty rows are excluded from the digest, because each replica collects them at its own time.
    if (row === undefined || isTombstone(row)) return;
    this.lastExpiry = rowExpireAt(row) || NEVER;
    const text = this.element + this.#timestamp;
    this.digestHigh = murmur3(text, 1) | 0;
    this.digestLow = murmur3(text, 2) | 0;
  }
}
