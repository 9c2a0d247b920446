/** Passes each row that changes in the local replica to the parts that watch rows. It runs for every write: avoid allocation. */

import { isFeedRowKey } from '../../rows/feed-rows.ts';
import type { RowKey } from '../../rows/key.ts';
import { isTombstone, type Row } from '../../rows/row.ts';
import type { Lanes } from './lanes.ts';
import type { Services } from './services.ts';
import type { SharedParts } from './shared-parts.ts';

export class RowChanges {
  readonly #shared: SharedParts;
  readonly #lanes: Lanes;
  readonly #services: Services;

  constructor(shared: SharedParts, lanes: Lanes, services: Services) {
    this.#shared = shared;
    this.#lanes = lanes;
    this.#services = services;
  }

  /** @param row undefined if the row was removed from storage */
  rowChanged(rowKey: RowKey, row: Row | undefined): void {
    const shared = this.#shared;
    const lanes = this.#lanes;
    const { clusterLane, siteLane } = lanes;
    const services = this.#services;
    const isDeleted = row === undefined;
    if (isDeleted) shared.counters.rowsRemoved++;
    if (isDeleted || isTombstone(row)) clusterLane.node.accesses.forget(rowKey);
    services.repairMarks.rowChanged(rowKey, row);
    if (isFeedRowKey(rowKey)) {
      if (isDeleted) return;
      clusterLane.node.throttle.countWrites(1);
      shared.storedFeed.rowStored(rowKey, row);
      services.changes.retention.rowStored(rowKey, row);
      return;
    }
    services.replacedValues.rowChanged(rowKey, row);
    lanes.scans.indexes.rowChanged(rowKey);
    services.sweep.rowChanged(rowKey, row);
    clusterLane.node.throttle.countWrites(1);
    if (services.tracking.isWanted) services.tracking.rowChanged(rowKey, isDeleted);
    services.events.rowChanged(rowKey);
    services.expiries.observe(rowKey, row);
    services.reaper.observe(rowKey, row);
    services.prefixExpiries.rowChanged(rowKey, row);
    clusterLane.quorums.batches.rowChanged(rowKey);
    siteLane?.quorums.batches.rowChanged(rowKey);
    if (services.pubsub.hasNodeTopics) services.pubsub.rowChanged(rowKey);
  }

  /** See `RowWatcher.rowWillChange`. */
  rowWillChange(rowKey: RowKey, row: Row): void {
    this.#services.abandoned.rowWillChange(rowKey, row);
  }

  /** See `RowWatcher.partChanged`. */
  partChanged(rowKey: RowKey, row: Row | undefined): void {
    for (const lane of this.#lanes.all) lane.collections.partChanged(rowKey, row);
  }
}
