/** Says which records of the change feed a snapshot lacks, so that the snapshot and the feed together hold each write once. */

import {
  compareFeedPositions,
  type FeedPosition,
  laterPosition,
  positionText,
} from '../../rows/feed-position.ts';
import { type SnapshotChanges, SnapshotOutdated } from './snapshot.ts';

export type { SnapshotChanges };

/** Returns the earliest position at which the snapshot and the records that it lacks give a state of the cluster. */
export function endOfSnapshot({ after, included }: SnapshotChanges): FeedPosition {
  return laterPosition(after, included.at(-1) ?? after);
}

/** Follows a reader of the feed from `SnapshotChanges.after` to the end of the snapshot. */
export class SnapshotFilter {
  readonly #included: readonly FeedPosition[];
  #next = 0;

  constructor({ included }: SnapshotChanges) {
    this.#included = included;
  }

  /** True once the feed has confirmed every record of the snapshot. Until then, the snapshot must not be trusted. */
  get isConfirmed(): boolean {
    return this.#next === this.#included.length;
  }

  /** Call it for each record, in order. Returns true if the snapshot lacks it. @throws SnapshotOutdated as `passed` */
  lacks(position: FeedPosition): boolean {
    const expected = this.#included[this.#next];
    const isIncluded = expected !== undefined && compareFeedPositions(expected, position) === 0;
    if (isIncluded) this.#next++;
    this.passed(position);
    return !isIncluded;
  }

  /**
   * Call it with the cursor of each page, after its records.
   * @throws SnapshotOutdated if the snapshot has a write that was in a log at its instant, and then failed
   */
  passed(cursor: FeedPosition): void {
    const expected = this.#included[this.#next];
    if (expected === undefined || compareFeedPositions(expected, cursor) > 0) return;
    throw new SnapshotOutdated(
      `the snapshot holds a write that was never committed (${positionText(expected)})`,
    );
  }
}
