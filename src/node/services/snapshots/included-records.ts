/** Collects the records of the change feed that a snapshot has beyond a cursor. A record's row is in the entry of its writes, so it has both or neither. */

import { runToEnd } from '../../../base/steps.ts';
import { compareFeedPositions, type FeedPosition } from '../../../rows/feed-position.ts';
import { decodeFeedRow, fragmentOfRow, isLastFragment } from '../../../rows/feed-rows.ts';
import type { Row } from '../../../rows/row.ts';
import type { SnapshotChanges } from '../../api/snapshot.ts';

export class IncludedRecords {
  readonly after: FeedPosition;
  readonly #positions: FeedPosition[] = [];
  #fragments: Row[] = [];

  constructor(after: FeedPosition) {
    this.after = after;
  }

  /** Takes the feed's rows in the order of their keys. A log may end within the fragments of a row, whose writes it then lacks. */
  add(row: Row): void {
    if (fragmentOfRow(row) === 0) this.#fragments = [];
    if (fragmentOfRow(row) !== this.#fragments.length) return;
    this.#fragments.push(row);
    if (!isLastFragment(row)) return;
    for (const { position } of runToEnd(decodeFeedRow(this.#fragments)))
      if (compareFeedPositions(position, this.after) > 0) this.#positions.push(position);
    this.#fragments = [];
  }

  get changes(): SnapshotChanges {
    return { after: this.after, included: this.#positions.toSorted(compareFeedPositions) };
  }
}
