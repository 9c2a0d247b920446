/**
 * A write's only work for the Merkle trees: it marks its slot dirty (`src/merkle/merkle-forest.ts`). It also
 * marks the partition if the row is orphaned (`orphan-marks.ts`).
 */

import type { MerkleForest } from '../../../merkle/merkle-forest.ts';
import type { RowWatcher } from '../../../replica/replica.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';
import type { OrphanMarks } from './orphan-marks.ts';

export class RepairMarks implements RowWatcher {
  readonly #forest: MerkleForest;
  readonly #orphans: OrphanMarks | undefined;

  constructor(forest: MerkleForest, orphans?: OrphanMarks) {
    this.#forest = forest;
    this.#orphans = orphans;
  }

  rowChanged(rowKey: RowKey, row: Row | undefined): void {
    const slot = rowKeySlot(rowKey);
    if (row !== undefined) this.#orphans?.stored(slot);
    this.#forest.mark(slot);
  }
}
