/** Rebalancing statistics; see `src/node/repair/rebalancing/rebalance-handler.ts`. */

/** This node's progress in the current topology change. Zeros if there is none. */
export interface RebalanceStats {
  /** The epoch that these statistics describe. */
  readonly epoch: number;
  /** Partitions that this node must copy, and those that it has copied. */
  readonly partitions: number;
  readonly partitionsDone: number;
  readonly rows: number;
  readonly bytes: number;
  /** Remaining bytes, extrapolated from the partitions copied so far; 0 while unknown. */
  readonly bytesLeft: number;
  readonly bytesPerSecond: number;
  /** The rate limit for copying to this node. */
  readonly bytesPerSecondMax: number;
  /** Unreachable members that block the copy. */
  readonly waitsFor: readonly string[];
  /** Partitions with orphaned rows on this node. The rows are deleted once their replicas hold them. */
  readonly strays: number;
  /** Since startup: rows and bytes copied, and partitions cleaned up. */
  readonly rowsTotal: number;
  readonly bytesTotal: number;
  readonly partitionsCleaned: number;
}

export const NO_REBALANCING: RebalanceStats = {
  epoch: 0,
  partitions: 0,
  partitionsDone: 0,
  rows: 0,
  bytes: 0,
  bytesLeft: 0,
  bytesPerSecond: 0,
  bytesPerSecondMax: 0,
  waitsFor: [],
  strays: 0,
  rowsTotal: 0,
  bytesTotal: 0,
  partitionsCleaned: 0,
};
