/** How far a replica has applied the change feed, from the offsets that it acknowledges. */

import type { FeedPosition } from '../../rows/feed-position.ts';

/** A mark replaces the last one if it is within this time of the one before, or if there are too many. */
const markMs = 50;
const marksMax = 1024;

/** Up to `offset`, the stream has all records up to `cursor`, which are the writes until `time`, in Unix milliseconds. */
export interface Mark {
  readonly offset: number;
  readonly cursor: FeedPosition;
  readonly time: number;
}

export class Progress {
  sent: Mark;
  acknowledgedOffset = 0;
  /** The last mark that the replica has acknowledged. */
  applied: Mark | undefined;
  /** The later ones, in order. */
  readonly #marks: Mark[];

  constructor(offset: number, cursor: FeedPosition) {
    this.sent = { offset, cursor, time: cursor.time };
    this.#marks = [this.sent];
  }

  onSent(mark: Mark): void {
    const marks = this.#marks;
    const isClose = marks.length >= 2 && mark.time - marks.at(-2)!.time < markMs;
    if (isClose || marks.length >= marksMax) marks.pop();
    marks.push(mark);
    this.sent = mark;
    if (this.applied !== undefined) this.onAcknowledged(this.acknowledgedOffset);
  }

  onAcknowledged(offset: number): void {
    const marks = this.#marks;
    this.acknowledgedOffset = offset;
    while (marks.length > 0 && marks[0]!.offset <= offset) this.applied = marks.shift();
  }
}
