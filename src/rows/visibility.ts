/**
 * Decides which values inside a row a reader sees. A row that is newer than a flush may still hold older values, so the
 * wall-clock time, which expires values, always comes together with the flush mark. `Replica.visibilityOf` returns it for a key.
 */

import type { WriteEvent } from '../causality/version-set.ts';
import type { RowKey } from './key.ts';
import { compareTimestamps, encodeTimestamp, TIMESTAMP_NONE, type Timestamp, timestampTime } from './row.ts';

export class Visibility {
  readonly wall: number;
  readonly #mark: Timestamp;
  readonly #markTime: number;

  constructor(wall: number, flushedUpTo: Timestamp = TIMESTAMP_NONE) {
    this.wall = wall;
    this.#mark = flushedUpTo;
    this.#markTime = timestampTime(flushedUpTo);
  }

  isFlushed(event: WriteEvent): boolean {
    return event.time <= this.#markTime && compareTimestamps(encodeTimestamp(event), this.#mark) <= 0;
  }

  /** Returns false if nothing that was written in this millisecond, or later, is flushed. */
  mayBeFlushed(time: number): boolean {
    return time <= this.#markTime && this.#markTime > 0;
  }
}

export interface VisibilitySource {
  visibilityOf(rowKey: RowKey, wall: number): Visibility;
}

/** Nothing has expired, and nothing is flushed. */
export const ALL_VISIBLE: Visibility = new Visibility(0);
