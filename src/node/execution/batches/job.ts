/** A transaction that waits for a batch, or runs in one. */

import type { Transaction } from '../transactions/transaction.ts';

/** Returns true once a waiting job should be tried again. */
export type Condition = () => boolean;

/**
 * What a batch may wait for before it commits.
 *
 * - `immediate`: nothing. Its jobs need only local rows.
 * - `fetching`: rows from other nodes or from a slow disk.
 * - `long`: also for large collections to load, and for jobs to finish in steps.
 */
export type BatchMode = 'immediate' | 'fetching' | 'long';

/**
 * - `pending`: it has had no effect, unless its batch is `writing`. Only a pending job runs.
 * - `parked`: it has found nothing, and becomes pending again when one of its keys is written. Only a leader parks jobs.
 * - `executed`: its result is final, but may not be sent before it is committed.
 * - `answered`: its result has been sent, or it was refused or has timed out.
 */
export type JobPhase = 'pending' | 'parked' | 'executed' | 'answered';

export interface BatchJob {
  /** Only its owner changes it. */
  readonly phase: JobPhase;
  /** Set before it runs. */
  readonly transaction: Transaction | undefined;
  /** Monotonic milliseconds. */
  deadline: number;
  /** The fastest kind of batch that can run it, as far as its runs have shown. */
  mode: BatchMode;
  /** The batch that has run it so far. */
  batch: RunningBatch | undefined;
  /** It was handed back, and should not run before this holds. */
  waitsFor: Condition | undefined;
  /** The batch whose end it waits for. */
  blockedBy: RunningBatch | undefined;
  /** How often its batch was given up. */
  restarts: number;
}

/** A batch, as its jobs see it. `batch.ts` describes the members. */
export interface RunningBatch {
  readonly mode?: BatchMode;
  readonly isProgressing: boolean;
  withdraw(job: BatchJob): void;
}

/** The deadline of a job that has had to start again more often is not extended. */
export const RESTARTS_MAX = 2;
