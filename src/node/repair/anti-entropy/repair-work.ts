/**
 * The repair handler's queued and running work: comparisons that other handlers requested, partitions of
 * on-demand repairs, and sessions in progress.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { PartitionOutcome } from './outcome.ts';
import type { PeerRepairState } from './peer-state.ts';
import type { RepairRun } from './repair-run.ts';
import type { RepairSession } from './session.ts';

export const defaultMode: CompareMode = {};

/** The result of comparing one partition with one peer. */
export type CompareResult = Pick<
  PartitionOutcome,
  | 'equal'
  | 'differing'
  | 'oldestDifferenceTime'
  | 'rowsSent'
  | 'rowsTaken'
  | 'rowBytesTaken'
  | 'horizonTheirs'
>;

/** The mode of an exact session: see `SessionOptions`. */
export interface CompareMode {
  readonly isPushOnly?: boolean;
  readonly moves?: boolean;
}

/** After an error, `compared` (if present) describes what was exchanged before it. */
export type CompareDone = (error: CodedError | undefined, compared: CompareResult | undefined) => void;

/** A queued exact session of one partition. */
export interface ExactTask {
  readonly partition: number;
  readonly done: CompareDone | undefined;
  readonly onDemand: OnDemandTask | undefined;
  readonly mode: CompareMode;
}

/** A partition of an on-demand repair, and the number of attempts so far. */
export interface OnDemandTask {
  readonly run: RepairRun;
  readonly partition: number;
  readonly attempt: number;
}

export interface PeerWork {
  readonly state: PeerRepairState;
  readonly exact: ExactTask[];
  readonly onDemandTasks: OnDemandTask[];
  /** Sessions in progress with this peer. Rebalancing sessions are counted separately in `moves`. */
  sessions: number;
  moves: number;
  unavailableSince: number;
}

export interface ActiveSession {
  readonly session: RepairSession;
  readonly peer: PeerWork;
  readonly kind: 'round' | 'soon' | 'demand' | 'exact';
  readonly partitions: readonly number[];
  bytes: number;
}
