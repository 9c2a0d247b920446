/** The options and results of an anti-entropy session, shared by the initiator's modules. */

import type { NodeId } from '../../../ports/transport.ts';
import type { LocalRows, RepairCall } from './ports.ts';

export interface RepairSessionOptions {
  readonly peer: NodeId;
  /** In ascending order. An exact session takes exactly one. */
  readonly partitions: readonly number[];
  readonly exact: boolean;
  readonly urgent: boolean;
  readonly rescan: boolean;
  /** The peer is in another site. */
  readonly isFar?: boolean;
  /** The peer speaks `PROTOCOL_VERSION_REPAIR_RANGES`. */
  readonly takesRanges: boolean;
  /**
   * Only pushes orphaned rows to a replica, and fetches nothing. This node may lack rows, so the peer infers
   * no deletions and no horizon is adopted. Exact sessions only.
   */
  readonly isPushOnly?: boolean;
  /**
   * The session is part of rebalancing: rows are fetched at the rebalancing rate, and in bulk if this node
   * has none yet. Exact sessions only.
   */
  readonly moves?: boolean;
  /**
   * Returns the timestamp time at which an earlier session began that repaired the partition; Infinity if this is
   * no recheck. See `PartitionOutcome.isCaughtUp`. Approximate sessions only.
   */
  readonly repairedUpTo?: (partition: number) => number;
  /** 16 bits, different in each session. */
  readonly salt: number;
  /** Timeout for a scan of local storage, in milliseconds. */
  readonly scanTimeoutMs: number;
  readonly local: LocalRows;
  readonly call: RepairCall;
}

/** What one side of an exchange has sent, taken and deleted. */
export interface RowTraffic {
  rowsSent: number;
  rowsTaken: number;
  rowsDropped: number;
  rowBytesSent: number;
  rowBytesTaken: number;
}

/** The result for one partition. */
export interface PartitionOutcome extends RowTraffic {
  readonly partition: number;
  /** True if the peer replied about this partition. */
  compared: boolean;
  /** Both replicas had the same rows and horizon. */
  equal: boolean;
  /**
   * They differed only in rows written since the previous session repaired them, and these were exchanged. Under
   * continuous writes a partition is never `equal`, because some write is always in flight.
   */
  isCaughtUp: boolean;
  horizonOurs: number;
  horizonTheirs: number;
  /** Rows that differed, including those deleted. */
  differing: number;
  /** Differences left for a later session. */
  unresolved: number;
  /** Rows that fail their checksum on either side. Row repair handles them. */
  damaged: number;
  /**
   * The lowest timestamp time among the winning versions of differing rows; Infinity for none, 0 if one is
   * unknown.
   */
  oldestDifferenceTime: number;
  /** The lowest timestamp time among the rows to exchange, each counted by its newer version; Infinity for none. */
  oldestChangeTime: number;
  /** The lowest timestamp time among the rows that the peer lacked; Infinity for none. */
  oldestLackingTime: number;
  /** The lower horizon was raised to the higher one. */
  settled: boolean;
  /** For each level, the first leaves of a few differing tree nodes. Omitted if none was compared. */
  descent?: number[][];
}
