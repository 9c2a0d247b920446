/** Passes each row that changes in the local replica to the parts that watch rows. It runs for every write: avoid allocation. */

import type { RowKey } from '../../rows/key.ts';
import { isTombstone, type Row } from '../../rows/row.ts';
import type { Lanes } from './lanes.ts';
import type { Jobs } from './services.ts';
import type { SharedParts } from './shared-parts.ts';

export class RowChanges {
  readonly #shared: SharedParts;
  readonly #lanes: Lanes;
  readonly #jobs: Jobs;

  constructor(shared: SharedParts, lanes: Lanes, jobs: Jobs) {
    this.#shared = shared;
    this.#lanes = lanes;
    this.#jobs = jobs;
  }

  /** @param row undefined if the row was removed from storage */
  rowChanged(rowKey: RowKey, row: Row | undefined): void {
    const shared = this.#shared;
    const lanes = this.#lanes;
    const { clusterLane, siteLane } = lanes;
    const jobs = this.#jobs;
    const isDeleted = row === undefined;
    if (isDeleted) shared.counters.rowsRemoved++;
    if (isDeleted || isTombstone(row)) clusterLane.accesses.forget(rowKey);
    jobs.repairMarks.rowChanged(rowKey, row);
    jobs.replacedValues.rowChanged(rowKey, row);
    lanes.scans.rowChanged(rowKey);
    jobs.sweep.rowChanged(rowKey, row);
    clusterLane.throttle.countWrites(1);
    if (jobs.tracking.isWanted) jobs.tracking.rowChanged(rowKey, isDeleted);
    jobs.events.rowChanged(rowKey);
    jobs.expiries.observe(rowKey, row);
    jobs.reaper.observe(rowKey, row);
    jobs.prefixExpiries.rowChanged(rowKey, row);
    clusterLane.quorums.rowChanged(rowKey);
    siteLane?.quorums.rowChanged(rowKey);
    if (jobs.pubsub.hasNodeTopics) jobs.pubsub.rowChanged(rowKey);
  }

  /** See `RowWatcher.rowWillChange`. */
  rowWillChange(rowKey: RowKey, row: Row): void {
    this.#jobs.abandoned.rowWillChange(rowKey, row);
  }

  /** See `RowWatcher.partChanged`. */
  partChanged(rowKey: RowKey, row: Row | undefined): void {
    for (const lane of this.#lanes.all) lane.collections.partChanged(rowKey, row);
  }
}
