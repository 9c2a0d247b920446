/** On-demand repair and anti-entropy statistics, for upper layers. */

import type { CodedError } from '../../base/errors.ts';
import type { NodeId } from '../../ports/transport.ts';

/** The scope of an on-demand repair. */
export interface RepairRequest {
  /** Defaults to all partitions. */
  readonly partitions?: readonly number[];
  /** The peers to compare with. Defaults to all. */
  readonly peers?: readonly NodeId[];
  /**
   * Also compares the replica pairs whose routine sessions the peer initiates. By default this node covers
   * only the pairs in which it is first, so that a repair on every node covers each pair once.
   */
  readonly all?: boolean;
}

/** The progress of a repair. A pair is one partition and one other replica of it. */
export interface RepairProgress {
  readonly pairs: number;
  /** Pairs that are in sync, and pairs that could not be synchronized. */
  readonly equal: number;
  readonly failed: number;
  /** Rows that differed, and how they were resolved. */
  readonly rowsDiffering: number;
  readonly rowsSent: number;
  readonly rowsTaken: number;
  readonly rowsDropped: number;
  /** Total bytes exchanged, and the part that was row data. */
  readonly bytes: number;
  readonly rowBytes: number;
  /** Why the last pair failed; empty when none did. */
  readonly failure: string;
  /** Monotonic start time, in milliseconds. */
  readonly beganAt: number;
}

export type RepairDone = (error: CodedError | undefined, progress: RepairProgress) => void;

/** Anti-entropy counters since startup, and gauges, for INFO and metrics. */
export interface RepairStats {
  readonly repairRowsSent: number;
  readonly repairRowsTaken: number;
  /** Rows deleted here because they were deleted and collected elsewhere. */
  readonly repairRowsDropped: number;
  readonly repairRowBytes: number;
  /** Bytes exchanged in both directions, excluding row data. */
  readonly repairMetadataBytes: number;
  /** Rows read from storage. */
  readonly repairRowsRead: number;
  /** Rounds completed, counted per peer, and the duration of the last one in milliseconds. */
  readonly repairRounds: number;
  readonly repairRoundMs: number;
  /** Sessions that were aborted. */
  readonly repairFailures: number;
  readonly repairSessions: number;
  /** Time spent, milliseconds. */
  readonly repairTimeMs: number;
}
