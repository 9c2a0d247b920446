/**
 * What a path supplies to its batches: an owner that queues the jobs, a way to fetch rows, and a way to commit. A leader
 * (`logged/leader/`) and a coordinator without a leader (`leaderless/updates/`) each implement all three.
 */

import type { ByteString } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import type { Stepwise } from '../../../base/steps.ts';
import type { Policy } from '../../../policy/policy.ts';
import type { ListingRequests, UpdateReply } from '../../api/api.ts';
import type { ExecutionLane } from '../dependencies.ts';
import type { Records } from '../effects/effect-writer.ts';
import type { DatabaseLock, KeyState, TransactionView } from '../transactions/transaction-view.ts';
import type { BatchJob, BatchMode, Condition, RunningBatch } from './job.ts';

/** A batch, as its path sees it. `batch.ts` describes the members. */
export interface BatchHandle<J extends BatchJob, L extends ExecutionLane> extends RunningBatch {
  readonly lane: L;
  readonly mode: BatchMode;
  readonly isPaused: boolean;
  readonly jobs: readonly J[];
  readonly states: readonly KeyState[];
  readonly wall: number;
  readonly bytes: number;
  /** The bytes of the rows that it has loaded. */
  readonly rowBytes: number;
  readonly deadline: number;
  readonly hasWaited: boolean;
  readonly isStale: boolean;
  readonly hasTurn: boolean;
  readonly lock: DatabaseLock | undefined;
  /** Its owner sets it in `record`. */
  wakeups: Wakeups<J> | undefined;
  /** What the jobs of the current run add to the change feed, in order. Its owner adds to it in `record`. */
  readonly records: Records[];
  holds(key: ByteString): boolean;
  noteFetched(): void;
  invalidate(): void;
  end(): void;
}

/** The jobs of blocked clients that the writes of a run may serve. The batch runs them before its next job. */
export interface Wakeups<J extends BatchJob> {
  add(key: ByteString): void;
  /** Returns the next job, which is pending. It may have run in this batch before, and found nothing. */
  next(): J | undefined;
  /** Leaves the remaining jobs to a later batch. */
  defer(): void;
}

/** Queues jobs, starts batches for them, and takes their results. */
export interface BatchOwner<J extends BatchJob, L extends ExecutionLane> {
  readonly source: RowSource<J, L>;
  readonly committer: Committer<J, L>;
  /** The batches that have had to wait. Each locks its keys. Batches add and remove themselves. */
  readonly running: Set<BatchHandle<J, L>>;
  /** True if no job may overtake another, so that a run ends at the first job that is handed back. */
  readonly keepsOrder: boolean;

  /** Returns false if a batch of this size should take no more jobs; see `RunLimit`. */
  hasRoom(bytes: number): boolean;
  /** Decides whether a job runs now, is handed back, or fails without running. */
  admit(job: J, batch: BatchHandle<J, L>): 'run' | 'wait' | CodedError;
  /** Called while the job can still be rolled back. @throws CodedError if the reply cannot be delivered */
  checkReply?(job: J, reply: UpdateReply): void;
  /** Notes the result of a job. A later run of the job replaces it. */
  record(job: J, view: TransactionView, reply: UpdateReply, error: CodedError | undefined): void;
  /** Takes back a job that has had no effect, for another batch. */
  handBack(job: J): void;
  /** Called for each job of a run that is discarded. Returns true if the job came from `Wakeups`, and waits again. */
  parkAgain?(job: J): boolean;

  /**
   * Calls `proceed` at the end of an iteration, or ends the batch if this node can no longer execute it.
   * @param isDue it waits for this too; given only by a batch that locks databases
   */
  later(batch: BatchHandle<J, L>, proceed: () => void, isDue?: Condition): void;
  /** Asked after each wait. Returns false if the batch must start again, because its keys may have changed hands or been flushed. */
  isCurrent(batch: BatchHandle<J, L>): boolean;
  /**
   * Reports that the recorded results of the batch's jobs are final.
   * @param error replaces them, if the rows could not be built
   */
  finish(batch: BatchHandle<J, L>, error: CodedError | undefined): void;
  /** Reports that the batch has released its keys, whether or not it has committed. */
  ended?(batch: BatchHandle<J, L>): void;
}

/**
 * - `loaded`: the state is ready for transactions.
 * - `remote`: `RowSource.fetch` can load it.
 * - a condition: the job must wait for that outside the batch.
 */
export type Lookup = 'loaded' | 'remote' | Condition;

/** The way to fetch rows. No method reports an error through `done`; it sets `KeyState.error` instead. */
export interface RowSource<J extends BatchJob, L extends ExecutionLane> {
  /**
   * Loads a key that is new to the batch, if that takes no waiting.
   * @param isDeclared false if the job has begun to run, so that a wait costs another run
   * @throws CodedError if the job must not access the key here
   */
  lookUp(batch: BatchHandle<J, L>, job: J, state: KeyState, isDeclared: boolean): Lookup;
  /**
   * Returns what a job must wait for, unless this node alone may execute requests for all keys of its databases. Only a
   * leader has this method.
   * @throws CodedError if the job must run elsewhere
   */
  claimDatabases?(batch: BatchHandle<J, L>, job: J): Condition | undefined;
  /** Returns true if a key that the batch reads and writes under one policy also satisfies another. */
  satisfies(used: Policy, wanted: Policy, lane: L): boolean;
  /** Loads the keys that were `remote`. */
  fetch(batch: BatchHandle<J, L>, states: readonly KeyState[], done: () => void): void;
  /** @throws CodedError if the job should not load this large collection here */
  checkCollection?(batch: BatchHandle<J, L>, job: J, state: KeyState): void;
  /**
   * Called before a job continues in steps.
   * @param pausedCount the other batches that do
   * @throws CodedError if the job should not
   */
  checkPause?(job: J, pausedCount: number): void;
  /** Loads all parts of at least one of these large collections. The next run asks for the others again. */
  loadCollections(batch: BatchHandle<J, L>, states: readonly KeyState[], done: () => void): void;
  /** Returns further reads that the results of a complete run call for, or undefined if the batch may commit. */
  recheckOf?(batch: BatchHandle<J, L>): Recheck | undefined;
  /** Returns the scans and counts for the batch's scripts. */
  listings(batch: BatchHandle<J, L>): ListingRequests;
}

/** Reads keys of the batch again, into their states. */
export type Recheck = (done: (hasChanged: boolean) => void) => void;

/** The way to commit. */
export interface Committer<J extends BatchJob, L extends ExecutionLane> {
  /** Returns true if a batch that has waited must start again when the key's local row is later than the one that it read. */
  mustNotUndo(batch: BatchHandle<J, L>, state: KeyState): boolean;
  /**
   * Builds and timestamps all rows, without writing any that a reader could see.
   * @returns undefined if the batch must start again
   * @throws CodedError with which its jobs fail
   */
  build(batch: BatchHandle<J, L>): Stepwise<Write | undefined>;
}

/** Writes the rows that were built. The batch keeps its keys until `done`, which may be called at once. */
export type Write = (done: () => void) => void;
