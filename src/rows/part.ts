/** What is kept in mind of a row of a collection, and of a value in it. */

import { type ByteString, byteString } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { HlcReading } from '../causality/hlc.ts';
import { isTombstone, type Row, rowStamp, STAMP_NONE, type Stamp } from './row.ts';

export interface NamedValue {
  readonly value: Uint8Array;
  /** Of this value alone, wall milliseconds; 0 never. */
  readonly expireAt: number;
  /**
   * When these bytes were written: a write that only gives them another time of expiry keeps that. It says which lifetime of the collection
   * they belong to. Left out: by the write to come.
   */
  readonly origin?: HlcReading | undefined;
}

export interface Entry {
  readonly name: ByteString;
  /** A score; undefined: it is looked up in its row. */
  value: NamedValue | number | undefined;
  /** Where it lies; undefined until it is written. */
  part: Part | undefined;
}

/** How long the name of a series is, with which the elements of its parts begin. */
export const SERIES_BYTES = 12;

export function seriesOf(element: ByteString): ByteString {
  return element.slice(0, SERIES_BYTES);
}

/** The two halves of a digest. */
export type Digest = [number, number];

/** A row of a collection, as far as it is kept in mind. */
export class Part {
  /** What follows the key in its row key; empty for the head. */
  readonly element: ByteString;
  stamp: Stamp = STAMP_NONE;
  /** Of its row. */
  bytes = 0;
  /** The newest value of each name in it. */
  entries: Entry[] = [];
  digest: Digest = [0, 0];

  constructor(element: ByteString) {
    this.element = element;
  }

  get series(): ByteString {
    return seriesOf(this.element);
  }

  /** Its row is another one. */
  wrote(row: Row | undefined): void {
    this.stamp = row === undefined ? STAMP_NONE : rowStamp(row).slice();
    this.bytes = row?.length ?? 0;
    this.digest = [0, 0];
    // When rows without values go is up to each replica.
    if (row === undefined || isTombstone(row)) return;
    const text = this.element + byteString(this.stamp);
    this.digest = [murmur3(text, 1), murmur3(text, 2)];
  }
}
