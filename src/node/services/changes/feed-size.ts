/** The bytes of this node's rows of the change feed, by time. From them, the node chooses how far the floor must rise. */

import { compareFeedPositions, type FeedPosition, laterPosition } from '../../../rows/feed-position.ts';

/** Rows of about the same time. */
interface Bucket {
  bytes: number;
  /** The position of the last. */
  last: FeedPosition;
}

/** A bucket spans about one part in this many of the time that the feed holds. */
const bucketsWanted = 1024;
const bucketMsMin = 16;

export class FeedSize {
  bytes = 0;
  /** By the end of their interval. */
  readonly #buckets: Map<number, Bucket> = new Map();
  #oldestTime = Number.POSITIVE_INFINITY;
  #latestTime = 0;

  add(position: FeedPosition, bytes: number): void {
    const { time } = position;
    this.#oldestTime = Math.min(this.#oldestTime, time);
    this.#latestTime = Math.max(this.#latestTime, time);
    const spanMs = Math.max(bucketMsMin, (this.#latestTime - this.#oldestTime) / bucketsWanted);
    const widthMs = 2 ** Math.ceil(Math.log2(spanMs));
    const bucket = this.#buckets.getOrInsertComputed(Math.ceil(time / widthMs) * widthMs, () => ({
      bytes: 0,
      last: position,
    }));
    bucket.bytes += bytes;
    bucket.last = laterPosition(bucket.last, position);
    this.bytes += bytes;
  }

  /** Forgets the rows up to a floor. A bucket that it divides counts until the floor has passed all of it. */
  dropUpTo(floor: FeedPosition): void {
    this.#oldestTime = Number.POSITIVE_INFINITY;
    for (const [end, { bytes, last }] of this.#buckets) {
      if (compareFeedPositions(last, floor) > 0) {
        this.#oldestTime = Math.min(this.#oldestTime, last.time);
        continue;
      }
      this.#buckets.delete(end);
      this.bytes -= bytes;
    }
  }

  /** No row is older than this time, apart from those of the first bucket. */
  get oldestTime(): number {
    return this.#oldestTime;
  }

  /**
   * Returns a floor that leaves at most `bytesMax`, and few rows before a time, or undefined if there is nothing to drop. It is the
   * position of a row, so a reader that has got that row keeps a valid cursor, however long the feed stays idle.
   */
  floorFor(bytesMax: number, time: number): FeedPosition | undefined {
    let floor: FeedPosition | undefined;
    let left = this.bytes;
    for (const { bytes, last } of [...this.#buckets.values()].sort((a, b) =>
      compareFeedPositions(a.last, b.last),
    )) {
      if (left <= bytesMax && last.time >= time) break;
      floor = last;
      left -= bytes;
    }
    return floor;
  }
}
